//! The two jobs that look after the disk: one watches its free space, the other reclaims the space of deleted data and
//! of old commit logs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use starling_assembly::background::{Step, left};
use starling_assembly::{ClusterState, Node};
use starling_cluster::{ChangeError, ChangeRequest, LogPosition};
use starling_storage::engine::EngineError;
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;

use super::upkeep::Upkeep;
use crate::server::machine::disk::disk_space::volume_of;
use crate::server::management::reports::Reports;
use crate::server::platform::job_runner::Job;

/// Pause between two checks of the free space: usually, and while writes are about to reach the reserve.
const WATCH_PAUSE: Duration = Duration::from_millis(100);
const NEAR_WATCH_PAUSE: Duration = Duration::from_millis(25);
/// Pause between two looks at the queue of ranges to reclaim.
const RECLAIM_PAUSE: Duration = Duration::from_millis(200);
/// The first and the longest pause before a postponed range is tried again.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Automatic snapshots are dropped when less than this fraction of the volume is left for writes, or less than this many bytes
/// if that is smaller.
const SNAPSHOTS_SPARE_SHARE: u64 = 10;
const SNAPSHOTS_SPARE_BYTES_MAX: u64 = 2 << 30;
/// They are also dropped for this long after writes were refused: a table that is dropped then is dropped to make room.
const SNAPSHOTS_AFTER_LOW: Duration = Duration::from_secs(60);

/// Follows the free space, and gives up automatic snapshots before writes have to be refused.
pub fn watcher(reports: &Arc<Reports>) -> Box<dyn Job> {
    let (node, world, is_dropping) = (reports.node.clone(), reports.world.clone(), Arc::new(AtomicBool::new(false)));
    let volume_bytes = volume_of(world.disk.folder()).map_or(u64::MAX, |volume| volume.size_bytes);
    let least_spare_bytes = (volume_bytes / SNAPSHOTS_SPARE_SHARE).min(SNAPSHOTS_SPARE_BYTES_MAX);
    let mut low_at: Option<Instant> = None;
    Box::new(move || {
        let disk = &world.disk;
        disk.adjust(&**world.store.engine());
        if disk.is_low() {
            low_at = Some(Instant::now());
        }
        if disk.spare_bytes() < least_spare_bytes || low_at.is_some_and(|at| at.elapsed() < SNAPSHOTS_AFTER_LOW) {
            give_up_automatic_snapshots(&node, &is_dropping);
        }
        Step::Idle(if disk.is_near() && !disk.is_low() { NEAR_WATCH_PAUSE } else { WATCH_PAUSE })
    })
}

/// Drops all automatic snapshots, oldest first, unless that is in progress. It happens on a thread of its own, because storing an
/// entry of the epoch log may have to wait for the watcher to make room.
fn give_up_automatic_snapshots(node: &Arc<Node>, is_dropping: &Arc<AtomicBool>) {
    let Some(cluster) = node.cluster_state().filter(|cluster| cluster.metadata.automatic_snapshots().next().is_some())
    else {
        return;
    };
    if is_dropping.swap(true, Ordering::Relaxed) {
        return;
    }
    let (node, flag) = (Arc::downgrade(node), is_dropping.clone());
    let drop_all = move || {
        for name in cluster.metadata.automatic_snapshots().map(|snapshot| &snapshot.name) {
            let (tell, told) = std::sync::mpsc::channel();
            let Some(node) = node.upgrade() else { return };
            if node.is_snapshot_leased(name) {
                continue;
            }
            node.epoch_log
                .change(ChangeRequest::drop_snapshot(name.clone()), Box::new(move |outcome| _ = tell.send(outcome)));
            // A node that stops drops its listeners, which ends the wait.
            drop(node);
            match told.recv() {
                Ok(Ok(_)) => tracing::warn!(name, "dropped an automatic snapshot, because the disk is nearly full"),
                // Another node has dropped it.
                Ok(Err(ChangeError::Invalid(_))) => {}
                _ => {
                    std::thread::sleep(RETRY_PAUSE_MIN);
                    break;
                }
            }
        }
        flag.store(false, Ordering::Relaxed);
    };
    if let Err(error) = std::thread::Builder::new().name("snapshot-dropper".into()).spawn(drop_all) {
        tracing::warn!("cannot start the thread that drops automatic snapshots: {error}");
        is_dropping.store(false, Ordering::Relaxed);
    }
}

pub fn reclaimer(reports: &Arc<Reports>) -> Box<dyn Job> {
    Box::new(Reclaimer {
        reports: reports.clone(),
        retry_pause: RETRY_PAUSE_MIN,
        retry_at: Instant::now(),
        deletions: 0,
        tables: Tables::default(),
        // A table may have been dropped just before the last process ended.
        has_obsolete_hints: true,
        upkeep: RefCell::new(Upkeep::new()),
    })
}

struct Reclaimer {
    reports: Arc<Reports>,
    retry_pause: Duration,
    retry_at: Instant,
    /// The store's count of deletions at the last step.
    deletions: u64,
    tables: Tables,
    has_obsolete_hints: bool,
    upkeep: RefCell<Upkeep>,
}

impl Job for Reclaimer {
    fn step(&mut self, must_stop: &dyn Fn() -> bool) -> Result<Step> {
        // On a nearly full disk, deleted data gets the remaining room first.
        let served = self.serve_queue(must_stop);
        let upkeep = self.upkeep.get_mut();
        if !must_stop() {
            upkeep.step(&self.reports.world.store);
        }
        served.and_then(|step| upkeep.take_failure().map(|()| step))
    }

    fn progress(&self) -> Option<String> {
        left("ranges", self.reports.world.store.reclaimer().backlog().ranges)
    }
}

impl Reclaimer {
    fn serve_queue(&mut self, must_stop: &dyn Fn() -> bool) -> Result<Step> {
        let Reports { node, world, .. } = &*self.reports;
        // Before the node has a cluster state, the store does not know which tables are dropped.
        let Some(cluster) = node.cluster_state() else { return Ok(Step::Idle(RECLAIM_PAUSE)) };
        let (backlog, has_lost_table) = (world.store.reclaimer().backlog(), self.tables.follow(&cluster));
        self.has_obsolete_hints =
            (self.has_obsolete_hints || has_lost_table) && !world.store.hints().pending().is_empty();
        if std::mem::replace(&mut self.deletions, backlog.deletions) != backlog.deletions || has_lost_table {
            (self.retry_pause, self.retry_at) = (RETRY_PAUSE_MIN, Instant::now());
        }
        if backlog.ranges == 0 && !self.has_obsolete_hints {
            return Ok(Step::Idle(RECLAIM_PAUSE));
        } else if Instant::now() < self.retry_at {
            return Ok(Step::Waiting(RECLAIM_PAUSE));
        }
        // A disk that takes writes again may still have too little room for the compaction.
        let lacks_room = world.disk.is_low() || self.retry_pause > RETRY_PAUSE_MIN;
        let needs_ballast = (backlog.has_deleted_data || self.has_obsolete_hints) && lacks_room;
        // A pass can take hours. The space of the ballast is only for the deleted data.
        let between_steps = || {
            if !needs_ballast && !must_stop() {
                self.upkeep.borrow_mut().step(&world.store);
            }
            must_stop()
        };
        let mut pass = || {
            let is_all_served = world.store.reclaimer().reclaim_queued(world.disk.is_near(), &between_steps)?;
            if self.has_obsolete_hints {
                node.handoff.discard_obsolete(must_stop)?;
                self.has_obsolete_hints = false;
            }
            Ok::<_, StoreError>(is_all_served)
        };
        let outcome = if needs_ballast { world.disk.lend_ballast(&**world.store.engine(), pass) } else { pass() };
        let pause = self.retry_pause;
        (self.retry_pause, self.retry_at) = ((pause * 3 / 2).min(RETRY_PAUSE_MAX), Instant::now() + pause);
        match outcome {
            Ok(true) => (self.retry_pause, self.retry_at) = (RETRY_PAUSE_MIN, Instant::now()),
            Ok(false) | Err(StoreError::Engine(EngineError::Full(_))) if pause < RETRY_PAUSE_MAX => {}
            Ok(false) => bail!("deleted data stays on the disk for now: there is no room to compact it"),
            Err(error) => bail!("the disk space of deleted data cannot be reclaimed now: {error}"),
        }
        Ok(Step::Waiting(RECLAIM_PAUSE))
    }
}

/// The tables as of an entry of the epoch log.
#[derive(Default)]
struct Tables {
    position: LogPosition,
    tables: BTreeSet<TableRef>,
}

impl Tables {
    /// Takes the tables of `cluster`. Returns whether a table was dropped or truncated since the last call.
    fn follow(&mut self, cluster: &ClusterState) -> bool {
        if std::mem::replace(&mut self.position, cluster.metadata.position) == cluster.metadata.position {
            return false;
        }
        let before = std::mem::replace(&mut self.tables, cluster.stored_tables().map(|table| table.table).collect());
        !before.is_subset(&self.tables)
    }
}
