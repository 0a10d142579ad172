//! The two threads that look after the disk: one watches its free space, the other reclaims the space of deleted data.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_assembly::{Node, View};
use starling_cluster::LogPosition;
use starling_storage::engine::EngineError;
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;

use super::background::{BackgroundThread, Stop};
use super::world::World;

/// Pause between two checks of the free space: usually, and while writes are about to reach the reserve.
const WATCH_PAUSE: Duration = Duration::from_millis(100);
const NEAR_WATCH_PAUSE: Duration = Duration::from_millis(25);
/// Pause between two looks at the queue of ranges to reclaim.
const RECLAIM_PAUSE: Duration = Duration::from_millis(200);
/// The first and the longest pause before a postponed range is tried again.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Starts both threads. They have the priority of requests, because they hold locks that requests wait for, and leave
/// the heavy work to RocksDB's threads.
pub fn start(node: &Arc<Node>, world: &Arc<World>) -> std::io::Result<[BackgroundThread; 2]> {
    let (node, watched, reclaimed) = (node.clone(), world.clone(), world.clone());
    Ok([
        // Threads are stopped in this order, and a running compaction still needs the watcher.
        BackgroundThread::start_for_clients("disk-reclaimer", move |stop| reclaim(&node, &reclaimed, stop))?,
        BackgroundThread::start_for_clients("disk-watcher", move |stop| watch(&watched, stop))?,
    ])
}

/// This is where the node learns that its disk runs low: [`super::disk_space::DiskSpace::spare_bytes`] is up to date after
/// each turn. Whatever the node can give up to make room belongs here.
fn watch(world: &World, stop: &Stop) {
    let disk = &world.disk;
    while !stop.comes_within(if disk.is_near() && !disk.is_low() { NEAR_WATCH_PAUSE } else { WATCH_PAUSE }) {
        disk.adjust(&**world.store.engine());
    }
}

fn reclaim(node: &Node, world: &World, stop: &Stop) {
    let must_stop = || stop.comes_within(Duration::ZERO);
    let (mut retry_pause, mut retry_at, mut deletions) = (RETRY_PAUSE_MIN, Instant::now(), 0);
    // A table may have been dropped just before the last process ended.
    let (mut tables, mut has_obsolete_hints) = (Tables::default(), true);
    while !stop.comes_within(RECLAIM_PAUSE) {
        // Before the node has a view, the store does not know which tables are dropped.
        let Some(view) = node.view() else { continue };
        let (backlog, has_lost_table) = (world.store.reclaim_backlog(), tables.follow(&view));
        has_obsolete_hints = (has_obsolete_hints || has_lost_table) && !world.store.hints().pending().is_empty();
        if std::mem::replace(&mut deletions, backlog.deletions) != backlog.deletions || has_lost_table {
            (retry_pause, retry_at) = (RETRY_PAUSE_MIN, Instant::now());
        }
        if (backlog.ranges == 0 && !has_obsolete_hints) || Instant::now() < retry_at {
            continue;
        }
        let needs_ballast = (backlog.has_deleted_data || has_obsolete_hints) && world.disk.is_low();
        let mut pass = || {
            let is_all_served = world.store.reclaim_queued(world.disk.is_near(), &must_stop)?;
            if has_obsolete_hints {
                node.handoff.discard_obsolete(&must_stop)?;
                has_obsolete_hints = false;
            }
            Ok::<_, StoreError>(is_all_served)
        };
        match if needs_ballast { world.disk.lend_ballast(&**world.store.engine(), pass) } else { pass() } {
            Ok(true) => {
                retry_pause = RETRY_PAUSE_MIN;
                continue;
            }
            Ok(false) | Err(StoreError::Engine(EngineError::Full(_))) if retry_pause < RETRY_PAUSE_MAX => {}
            Ok(false) => tracing::warn!("deleted data stays on the disk for now: there is no room to compact it"),
            Err(error) => tracing::warn!("the disk space of deleted data cannot be reclaimed now: {error}"),
        }
        retry_at = Instant::now() + retry_pause;
        retry_pause = (retry_pause * 3 / 2).min(RETRY_PAUSE_MAX);
    }
}

/// The tables as of an entry of the epoch log.
#[derive(Default)]
struct Tables {
    position: LogPosition,
    tables: BTreeSet<TableRef>,
}

impl Tables {
    /// Takes the tables of `view`. Returns whether a table was dropped or truncated since the last call.
    fn follow(&mut self, view: &View) -> bool {
        if std::mem::replace(&mut self.position, view.metadata.position) == view.metadata.position {
            return false;
        }
        let before = std::mem::replace(&mut self.tables, view.user_tables().map(|table| table.table).collect());
        !before.is_subset(&self.tables)
    }
}
