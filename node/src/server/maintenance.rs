//! Upkeep of the store in the background: data of dropped and truncated tables leaves the disk, so do hints that were
//! delivered, and deletions older than `gc_grace_seconds` are purged, at a budget.

use std::sync::Arc;
use std::time::Duration;

use starling_assembly::{Node, View};
use starling_catalog::schema::Table;
use starling_cluster::LogPosition;
use starling_storage::store::{Store, StoreError};

use super::background::{BackgroundThread, Stop};
use super::clock;

/// Between two looks at the schema.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Partitions visited by a purge between two pauses, and the pause: about 10,000 partitions a second at most.
const PARTITIONS_PER_STEP: usize = 100;
const PAUSE: Duration = Duration::from_millis(10);

/// Starts the thread that does it. `purge_interval_s`: seconds between two purges of all tables.
pub fn start(node: Arc<Node>, store: Arc<Store>, purge_interval_s: u64) -> std::io::Result<BackgroundThread> {
    BackgroundThread::start("maintenance", move |stop| {
        Work {
            node,
            store,
            stop,
            purged_epoch_s: 0,
            known: LogPosition::ZERO,
            moved: LogPosition::ZERO,
            purge_interval_s,
        }
        .run();
    })
}

struct Work<'a> {
    node: Arc<Node>,
    store: Arc<Store>,
    stop: &'a Stop,
    /// When the last purge began, in seconds of monotonic time; 0: not yet.
    purged_epoch_s: u64,
    /// Entry of the log whose tables have been compared with the disk's.
    known: LogPosition,
    /// The last change of replicas after which the data that others have now was removed.
    moved: LogPosition,
    purge_interval_s: u64,
}

impl Work<'_> {
    fn run(&mut self) {
        while !self.stop.comes_within(LOOK_INTERVAL) {
            let Some(view) = self.node.view() else { continue };
            self.drop_gone_tables(&view);
            self.drop_moved_data(&view);
            if let Err(error) = self.node.log.trim_checkpoints() {
                tracing::warn!("parts of snapshots cannot be looked at: {error}");
            }
            if let Err(error) = self.store.hints().reclaim_space() {
                tracing::warn!("the disk that delivered hints held is not given back: {error}");
            }
            let now_s = clock::monotonic_us() / 1_000_000;
            if now_s >= self.purged_epoch_s + self.purge_interval_s {
                self.purged_epoch_s = now_s;
                self.purge_all(&view);
            }
        }
    }

    /// Removes the data of tables that are gone, or whose incarnation is, and of dropped snapshots.
    fn drop_gone_tables(&mut self, view: &View) {
        if view.metadata.position == self.known {
            return;
        }
        if let Err(error) = self.node.log.drop_old_snapshots() {
            tracing::warn!("dropped snapshots cannot be deleted: {error}");
        }
        // The store knows the tables of this epoch: it is told before the view is there to be seen.
        match self.store.drop_gone_tables() {
            Ok(_) => self.known = view.metadata.position,
            Err(error) => tracing::warn!("data of dropped tables cannot be removed: {error}"),
        }
    }

    /// Removes the data of ranges that others have now: after each change of replicas, and before each purge.
    fn drop_moved_data(&mut self, view: &View) {
        let changed_at = view.ranges_changed_at();
        let is_due = clock::monotonic_us() / 1_000_000 >= self.purged_epoch_s + self.purge_interval_s;
        if changed_at == self.moved && !is_due {
            return;
        }
        match self.node.drop_moved_data() {
            Ok(()) => self.moved = changed_at,
            Err(error) => tracing::warn!("data that others have now cannot be removed: {error}"),
        }
    }

    fn purge_all(&mut self, view: &View) {
        for table in view.user_tables() {
            match self.purge(table) {
                Ok(keys) if keys > 0 => tracing::debug!(table = %table.name, keys, "purged"),
                Ok(_) | Err(StoreError::Refused(_)) => {}
                Err(error) => tracing::warn!(table = %table.name, "purge failed: {error}"),
            }
        }
    }

    /// Purges a table. It may take hours: `gc_grace_seconds` is looked up at each step, and what is dropped meanwhile
    /// does not wait.
    fn purge(&mut self, table: &Table) -> Result<usize, StoreError> {
        let (mut keys, mut resume) = (0, None);
        loop {
            let Some(view) = self.node.view() else { return Ok(keys) };
            self.drop_gone_tables(&view);
            let Some(known) = view.table(table.table.id) else { return Ok(keys) };
            let progress = self.node.purge(known, resume, PARTITIONS_PER_STEP)?;
            keys += progress.keys;
            if progress.damaged > 0 {
                tracing::error!(partitions = progress.damaged, "stored values do not decode; not purged");
            }
            if progress.resume.is_none() || self.stop.comes_within(PAUSE) {
                return Ok(keys);
            }
            resume = progress.resume;
        }
    }
}
