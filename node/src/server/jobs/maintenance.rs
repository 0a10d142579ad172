//! The thread that deletes the data of dropped tables, moved ranges, dropped snapshots and delivered hints.

use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_assembly::{Node, View};
use starling_cluster::LogPosition;
use starling_storage::store::Store;

use crate::server::process::background::{BackgroundThread, Stop};

/// Interval between two checks of the schema.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread. Moved ranges are checked after each change of replicas, and at least every `recheck_interval`.
pub fn start(node: Arc<Node>, store: Arc<Store>, recheck_interval: Duration) -> std::io::Result<BackgroundThread> {
    BackgroundThread::start("maintenance", move |stop| {
        let (known, moved) = (LogPosition::ZERO, LogPosition::ZERO);
        Work { node, store, stop, known, moved, moved_at: Instant::now(), recheck_interval }.run();
    })
}

struct Work<'a> {
    node: Arc<Node>,
    store: Arc<Store>,
    stop: &'a Stop,
    /// The log entry whose tables have been compared with the tables on disk.
    known: LogPosition,
    /// The last change of replicas after which the moved ranges were deleted, and when that was done.
    moved: LogPosition,
    moved_at: Instant,
    recheck_interval: Duration,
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
        }
    }

    /// Removes the data of tables that are gone, or whose incarnation is, and of dropped snapshots.
    fn drop_gone_tables(&mut self, view: &View) {
        if view.metadata.position == self.known {
            return;
        }
        // First the snapshots, so that no checkpoint is made of an automatic snapshot whose rows are gone.
        if let Err(error) = self.node.log.drop_old_snapshots() {
            tracing::warn!("dropped snapshots cannot be deleted: {error}");
        }
        // The store knows the tables of this epoch: it is told before the view is there to be seen.
        match self.store.drop_gone_tables() {
            Ok(_) => self.known = view.metadata.position,
            Err(error) => tracing::warn!("data of dropped tables cannot be removed: {error}"),
        }
    }

    /// Deletes the ranges that this node is no longer a replica of.
    fn drop_moved_data(&mut self, view: &View) {
        let changed_at = view.ranges_changed_at();
        if changed_at == self.moved && self.moved_at.elapsed() < self.recheck_interval {
            return;
        }
        match self.node.drop_moved_data() {
            Ok(true) => (self.moved, self.moved_at) = (changed_at, Instant::now()),
            // The next turn tries again.
            Ok(false) => {}
            Err(error) => tracing::warn!("data that others have now cannot be removed: {error}"),
        }
    }
}
