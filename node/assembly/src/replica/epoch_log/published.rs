//! Records in a checkpoint how far each change stream was published. A quorum had all those changes before the snapshot, so a restore
//! does not need them, even if no clock can prove that.

use std::collections::BTreeMap;

use starling_cluster::Metadata;
use starling_format::record;
use starling_storage::changes::log;
use starling_storage::engine::Durability;
use starling_storage::model::TableRef;
use starling_storage::store::{Store, StoreError};

/// Key of a record with each shard's start and last sequence number at the node's last checkpoint.
const KEY: &[u8] = b"node/published";

/// The last sequence numbers, by the id of the log, the shard and the shard's start.
type Sequences = BTreeMap<(u32, u16, i64), u64>;

/// Saves the sequence numbers of the heads that this node can read.
pub(super) fn save(store: &Store, metadata: &Metadata) -> Result<(), StoreError> {
    let mut sequences = Sequences::new();
    for stream in metadata.schema.tables().filter_map(|table| table.stream.as_ref()) {
        sequences.extend((0..stream.shards).filter_map(|shard| {
            let command =
                log::read_command(TableRef { id: stream.id(), incarnation: 0 }, shard, vec![log::no_blocks()], 0);
            let head = log::head(store.read(&command).ok()?.partitions.first()?).ok()??;
            Some(((stream.id().0, shard, head.started_us), head.last_sequence))
        }));
    }
    if sequences.is_empty() {
        return Ok(());
    }
    let encoded = record::encode(metadata.format_version, &sequences).expect("a shard takes a few bytes");
    store.meta().put_all(&[(KEY, Some(&encoded))], Durability::NoSync)
}

/// The sequence numbers in a checkpoint. Those of earlier releases have none.
pub(crate) fn published_sequences(checkpoint: &Store) -> Result<Sequences, String> {
    let saved = checkpoint.meta().get(KEY).map_err(|error| error.to_string())?;
    saved.map_or(Ok(Sequences::new()), |saved| record::decode(&saved).map_err(|error| error.to_string()))
}
