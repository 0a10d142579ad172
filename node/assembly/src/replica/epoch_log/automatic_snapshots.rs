//! This node's share of the [automatic snapshots](starling_cluster::automatic_snapshots).
//!
//! The rows stay in the store. The node also keeps the tables' definitions and the ring as they were. It makes a checkpoint of
//! both only when somebody wants to restore or verify the snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_cluster::snapshots::ClusterSnapshot;
use starling_cluster::{LogPosition, Metadata, journal};
use starling_format::record;
use starling_storage::engine::Durability;
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::StoreError;

use super::EpochLog;
use crate::replica::resync::LOST_TAIL_KEY;

/// Prefix of the keys that store the metadata from before each automatic snapshot. The snapshot's position follows it.
/// The value is a record, and has only the snapshot's tables.
const METADATA_PREFIX: &[u8] = b"automatic-snapshot/";
/// Prefix of the keys that describe the node itself, which a checkpoint has to keep.
const NODE_PREFIX: &[u8] = b"node/";

fn metadata_key(position: LogPosition) -> Vec<u8> {
    [METADATA_PREFIX, &position.to_bytes()].concat()
}

impl EpochLog {
    /// Stores the metadata `before` for each automatic snapshot that is new in the metadata `after`. The entry is synced right
    /// afterwards, and this record with it.
    pub(super) fn record_automatic_snapshots(&self, before: &Metadata, after: &Metadata) {
        for snapshot in after.automatic_snapshots().rev().take_while(|snapshot| snapshot.position > before.position) {
            if let Err(error) = self.record_automatic_snapshot(before, snapshot) {
                tracing::warn!(name = snapshot.name, "this node cannot contribute to an automatic snapshot: {error}");
            }
        }
    }

    fn record_automatic_snapshot(&self, before: &Metadata, snapshot: &ClusterSnapshot) -> Result<(), String> {
        let (store, text) = (&self.context.store, |error: StoreError| error.to_string());
        if store.meta().get(LOST_TAIL_KEY).map_err(text)?.is_some() {
            return Err("it may have lost writes, and has not caught up yet".into());
        }
        let kept: BTreeSet<TableRef> = snapshot.kept_tables().collect();
        let mut then = Metadata { roles: Arc::default(), snapshots: Vec::new(), ..before.clone() };
        for keyspace in then.schema.keyspaces.values_mut().filter(|keyspace| !keyspace.is_virtual) {
            Arc::make_mut(keyspace).tables.retain(|_, table| kept.contains(&table.table));
        }
        if then.schema.tables().filter(|table| kept.contains(&table.table)).count()
            < kept.len() - snapshot.kept_streams().count()
        {
            return Err("it was down while the tables existed".into());
        }
        let encoded = record::encode(then.format_version, &then).map_err(|error| error.to_string())?;
        store.meta().put_all(&[(&metadata_key(snapshot.position), Some(&encoded))], Durability::NoSync).map_err(text)
    }

    /// Deletes the records of the automatic snapshots that `metadata` no longer has.
    pub(super) fn forget_automatic_snapshots(&self, metadata: &Metadata) -> Result<(), StoreError> {
        let store = &self.context.store;
        let kept: BTreeSet<Vec<u8>> = metadata.automatic_snapshots().map(|one| metadata_key(one.position)).collect();
        // A later key belongs to an entry that is being adopted right now.
        let last = metadata_key(metadata.position);
        let stored = store.meta().keys(METADATA_PREFIX)?;
        let dropped = stored.iter().filter(|key| key[..] <= last[..] && !kept.contains(&key[..]));
        let dropped: Vec<(&[u8], Option<&[u8]>)> = dropped.map(|key| (&key[..], None)).collect();
        if dropped.is_empty() { Ok(()) } else { store.meta().put_all(&dropped, Durability::NoSync) }
    }

    /// Makes a checkpoint of an automatic snapshot, like the checkpoint of any other snapshot of some tables. Returns false if
    /// this node has no share of the snapshot.
    ///
    /// # Errors
    /// If the disk fails or is full. The call can be repeated.
    pub fn checkpoint_automatic_snapshot(&self, snapshot: &ClusterSnapshot) -> Result<bool, StoreError> {
        let store = &self.context.store;
        let metadata = {
            // The record is deleted under this lock, and before the rows.
            let mut changes = self.checkpoint_changes.lock();
            let Some(metadata) = store.meta().get(&metadata_key(snapshot.position))? else { return Ok(false) };
            *changes += 1;
            store.checkpointer().create(&snapshot.name, &[])?;
            metadata
        };
        let tables: Vec<TableId> = snapshot.kept_tables().map(|table| table.id).collect();
        store.checkpointer().strip(&snapshot.name, &tables, NODE_PREFIX, &[(journal::SNAPSHOT_KEY, &metadata)])?;
        Ok(true)
    }
}
