//! Takes, trims and deletes this node's checkpoints for cluster-wide snapshots.
//!
//! A checkpoint always starts with all tables. If the snapshot covers only some tables, the checkpoint is trimmed
//! later: the other tables are removed from it. The node announces its checkpoints by gossip only when none is left to
//! trim.

use std::sync::atomic::Ordering;

use starling_cluster::snapshots::tables_of;
use starling_cluster::{Cluster, LogPosition, Metadata};
use starling_storage::store::StoreError;

use super::log::EpochLog;

impl EpochLog {
    /// Takes a checkpoint for each snapshot whose log entry comes after the position `known`.
    pub(super) fn keep_snapshots(&self, cluster: &mut Cluster, metadata: &Metadata, known: LogPosition) {
        // A node that joins later replays the entry, but was not a member then and takes no checkpoint.
        let is_member = metadata.member(cluster.host_id()).is_some();
        for snapshot in metadata.snapshots.iter().filter(|snapshot| is_member && snapshot.position > known) {
            let tables = tables_of(&metadata.schema, &snapshot.of);
            if let Err(error) = self.context.store.checkpoint(&snapshot.name, &tables) {
                // The checkpoint is not announced, so the node that requested the snapshot reports it as missing.
                tracing::error!(name = snapshot.name, "cannot take this node's checkpoint for a snapshot: {error}");
                continue;
            }
            if !tables.is_empty() {
                self.has_untrimmed_checkpoints.store(true, Ordering::Relaxed);
            }
            if !self.has_untrimmed_checkpoints() {
                cluster.publish_snapshot(snapshot.position);
            }
        }
    }

    /// Whether some checkpoint may still contain tables that its snapshot does not cover. The files of such a
    /// checkpoint are about to change.
    pub fn has_untrimmed_checkpoints(&self) -> bool {
        self.has_untrimmed_checkpoints.load(Ordering::Relaxed)
    }

    /// Former name of [`EpochLog::has_untrimmed_checkpoints`].
    #[doc(hidden)]
    pub fn has_wide_parts(&self) -> bool {
        self.has_untrimmed_checkpoints()
    }

    /// Removes from each checkpoint the tables that its snapshot does not cover, and then announces the newest
    /// checkpoint by gossip. Trimming takes a while, so it runs without the lock on the epoch log.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn trim_checkpoints(&self) -> Result<(), StoreError> {
        let store = &self.context.store;
        while self.has_untrimmed_checkpoints() {
            let next = {
                // While the epoch log is locked, no new checkpoint of the same name can be taken.
                let mut cluster = self.cluster.lock();
                let next = store.next_untrimmed_checkpoint()?;
                if next.is_none() {
                    self.has_untrimmed_checkpoints.store(false, Ordering::Relaxed);
                    let kept = store.checkpoints()?;
                    let snapshots = cluster.metadata().map(|metadata| metadata.snapshots.clone()).unwrap_or_default();
                    let newest = snapshots.iter().rfind(|snapshot| kept.contains(&snapshot.name));
                    newest.into_iter().for_each(|snapshot| cluster.publish_snapshot(snapshot.position));
                }
                next
            };
            if let Some((name, tables)) = next
                && let Err(error) = store.trim_checkpoint(&name, &tables)
            {
                tracing::warn!(name, "cannot trim this checkpoint, so it keeps all tables: {error}");
            }
        }
        Ok(())
    }

    /// Former name of [`EpochLog::trim_checkpoints`].
    #[doc(hidden)]
    pub fn narrow_parts(&self) -> Result<(), StoreError> {
        self.trim_checkpoints()
    }

    /// Deletes this node's checkpoints of snapshots that were dropped.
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
