//! This node's parts of snapshots of the whole cluster, each a checkpoint of its store.

use std::sync::atomic::Ordering;

use starling_cluster::snapshots::tables_of;
use starling_cluster::{Cluster, LogPosition, Metadata};
use starling_storage::store::StoreError;

use super::log::EpochLog;

impl EpochLog {
    /// Keeps this node's part of new snapshots.
    pub(super) fn keep_snapshots(&self, cluster: &mut Cluster, metadata: &Metadata, known: LogPosition) {
        // A node that joins later was not there.
        let is_member = metadata.member(cluster.host_id()).is_some();
        for snapshot in metadata.snapshots.iter().filter(|snapshot| is_member && snapshot.position > known) {
            let tables = tables_of(&metadata.schema, &snapshot.of);
            if let Err(error) = self.context.store.checkpoint(&snapshot.name, &tables) {
                // Whoever asked for the snapshot learns that this part is missing.
                tracing::error!(name = snapshot.name, "no snapshot of this node's data: {error}");
                continue;
            }
            if !tables.is_empty() {
                self.has_wide_parts.store(true, Ordering::Relaxed);
            }
            if !self.has_wide_parts() {
                cluster.publish_snapshot(snapshot.position);
            }
        }
    }

    /// Whether there may be parts that have more tables than they are to have. They change soon.
    pub fn has_wide_parts(&self) -> bool {
        self.has_wide_parts.load(Ordering::Relaxed)
    }

    /// Removes the tables that parts are not to have, and then tells that they are there. Takes a while, without holding up the
    /// log.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn narrow_parts(&self) -> Result<(), StoreError> {
        let store = &self.context.store;
        while self.has_wide_parts() {
            let next = {
                // With the log locked none of that name is taken anew meanwhile.
                let mut cluster = self.cluster.lock();
                let next = store.next_wide_checkpoint()?;
                if next.is_none() {
                    self.has_wide_parts.store(false, Ordering::Relaxed);
                    let kept = store.checkpoints()?;
                    let snapshots = cluster.metadata().map(|metadata| metadata.snapshots.clone()).unwrap_or_default();
                    let newest = snapshots.iter().rfind(|snapshot| kept.contains(&snapshot.name));
                    newest.into_iter().for_each(|snapshot| cluster.publish_snapshot(snapshot.position));
                }
                next
            };
            if let Some((name, tables)) = next
                && let Err(error) = store.narrow_checkpoint(&name, &tables)
            {
                tracing::warn!(name, "this part of a snapshot has all tables, as they cannot be removed: {error}");
            }
        }
        Ok(())
    }

    /// Deletes this node's part of snapshots that were dropped.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn drop_old_snapshots(&self) -> Result<(), StoreError> {
        let cluster = self.cluster.lock();
        let Some(metadata) = cluster.metadata() else { return Ok(()) };
        for name in self.context.store.checkpoints()? {
            if !metadata.snapshots.iter().any(|snapshot| snapshot.name == name) {
                self.context.store.remove_checkpoint(&name)?;
                tracing::info!(name, "deleted a snapshot");
            }
        }
        Ok(())
    }
}
