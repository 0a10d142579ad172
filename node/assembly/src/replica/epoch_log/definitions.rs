//! The latest definitions of captured tables, as this node has adopted them.
//!
//! A table may change several times between two rounds of its publisher, or be dropped before the next round. The schema then has
//! only the stamps of those changes, and a restore to a point in time needs their definitions.

use std::collections::BTreeSet;

use bytes::Bytes;
use starling_catalog::schema::ChangeStream;
use starling_cluster::Metadata;
use starling_format::record::encode;
use starling_storage::engine::Durability;
use starling_storage::model::TableId;
use starling_storage::store::Store;

/// The stream's id and the stamp of the change follow this prefix. The checkpoint of an automatic snapshot keeps these keys.
/// The id is a u32 and the stamp a u64, big-endian. The value is a record: a schema with only the captured table, as it was defined
/// from that stamp on.
const PREFIX: &[u8] = b"node/definition/";

fn stream_prefix(stream: TableId) -> Vec<u8> {
    [PREFIX, &stream.0.to_be_bytes()].concat()
}

fn key(stream: TableId, stamp: u64) -> Vec<u8> {
    [&stream_prefix(stream)[..], &stamp.to_be_bytes()].concat()
}

/// Stores the new definitions in `after`, and deletes the definitions whose stamps it has forgotten. The entry of the epoch log is
/// synced right afterwards, and these records with it.
pub(super) fn record(store: &Store, before: &Metadata, after: &Metadata) {
    let has_changed = before.schema_position != after.schema_position || before.snapshots.len() > after.snapshots.len();
    if has_changed && let Err(error) = try_record(store, after) {
        tracing::warn!("cannot record the definitions of captured tables for restores: {error}");
    }
}

fn try_record(store: &Store, metadata: &Metadata) -> Result<(), Box<dyn std::error::Error>> {
    let mut obsolete: BTreeSet<Bytes> = store.meta().keys(PREFIX)?.into_iter().collect();
    let mut new = Vec::new();
    for (table, stream) in metadata.schema.tables().filter_map(|table| Some((table, table.stream.as_ref()?))) {
        for stamp in &stream.alterations {
            let key = key(stream.id(), *stamp);
            if !obsolete.remove(&key[..]) && *stamp == stream.altered_at() {
                new.push((key, encode(metadata.format_version, &metadata.schema.only(table))?));
            }
        }
    }
    let kept: BTreeSet<_> =
        metadata.snapshots.iter().flat_map(|snapshot| snapshot.kept_streams()).map(stream_prefix).collect();
    let deleted =
        obsolete.iter().filter(|key| !kept.contains(&key[..key.len() - size_of::<u64>()])).map(|key| (&key[..], None));
    let changes: Vec<_> = deleted.chain(new.iter().map(|(key, value)| (&key[..], Some(&value[..])))).collect();
    if !changes.is_empty() {
        store.meta().put_all(&changes, Durability::NoSync)?;
    }
    Ok(())
}

/// The encoded schemas of a stream's table after a stamp, with their stamps, but without the latest. A node lacks the definitions
/// from while it was down. A restore notices such gaps, so an unreadable record is left out too.
pub(crate) fn replaced_since(store: &Store, stream: &ChangeStream, after: u64) -> Vec<(u64, Bytes)> {
    let stamps = stream.alterations.iter().filter(|stamp| after < **stamp && **stamp < stream.altered_at());
    stamps.filter_map(|stamp| Some((*stamp, store.meta().get(&key(stream.id(), *stamp)).ok()??))).collect()
}
