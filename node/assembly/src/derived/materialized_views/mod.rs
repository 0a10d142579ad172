//! The background work on materialized views (docs/MATERIALIZED-VIEWS.md). One job does all of it:
//!
//! - [`build`] writes the entries of the rows that a table had before its view. It begins after each replica's barrier.
//! - [`sweep`] looks for stale entries, which [`judging`] removes.
//! - [`check`] looks for missing entries.
//!
//! Each view has at most one batch of such [`work`] in flight. Other threads only add to the job's mailbox and to its requests.

mod batches;
mod build;
mod check;
mod judging;
mod sweep;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_query::plan::ViewPlan;
use starling_storage::model::TableId;

use crate::coordinator::Coordinator;
use crate::replica::epoch_log::EpochLog;
use crate::shared::background::{NodeJob, POLL_INTERVAL, Step};
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::shared::depths::Depth;
use crate::shared::mailbox::Mailbox;
use work::{Continuation, Upkeep, Work};

/// Maximum number of views that have a batch in flight.
const BUSY_VIEWS_MAX: usize = 4;
/// Time between two steps while there are no views. A new view wakes the job.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Counters of this node's work on one view, since the node's start.
#[derive(Clone, Copy, Debug, Default)]
pub struct ViewCounts {
    /// Stale entries that were deleted.
    pub entries_removed: u64,
    /// Entries that a check has found missing, and has written.
    pub entries_missing: u64,
    /// Rows from before the view whose key would be too long. Each build or check counts them again.
    pub rows_left_out: u64,
}

/// A view, and this node's work on it.
#[derive(Clone, Debug)]
pub struct ViewStatus {
    /// The view's table.
    pub table: Arc<Table>,
    /// Whether the view is built.
    pub is_built: bool,
    /// How much of this node's share of the build is done, from 0 to 100.
    pub build_percent: u64,
    /// The counters.
    pub counts: ViewCounts,
    /// Why the last batch has failed, if it has.
    pub last_error: Option<String>,
}

/// The background work on the materialized views of this node.
pub struct MaterializedViews {
    context: Arc<Context>,
    epoch_log: Arc<EpochLog>,
    coordinator: Arc<Coordinator>,
    /// The next steps of the batches whose reads or writes have ended, each with its view and the epoch of that view's build.
    mailbox: Arc<Mailbox<(TableId, u64, Continuation)>>,
    state: Mutex<State>,
    totals: Mutex<ViewCounts>,
}

#[derive(Default)]
struct State {
    views: BTreeMap<TableId, Upkeep>,
    /// The view that has last begun a batch. The next views get the first turn.
    last_begun: Option<TableId>,
    /// The checks that are owed, as they are stored.
    saved_checks: Vec<i64>,
}

impl MaterializedViews {
    /// `has_lost_tail`: whether the node may have lost the end of its commit log, and so entries of rows on other nodes.
    pub(crate) fn new(
        context: Arc<Context>,
        epoch_log: Arc<EpochLog>,
        coordinator: Arc<Coordinator>,
        has_lost_tail: bool,
    ) -> Self {
        if has_lost_tail {
            context.view_requests.check_all();
        }
        let mailbox = Arc::new(Mailbox::new(context.platform.clone(), NodeJob::Views));
        let state = Mutex::new(State { saved_checks: check::load(&context), ..State::default() });
        MaterializedViews { context, epoch_log, coordinator, mailbox, state, totals: Mutex::default() }
    }

    /// The state of each view.
    pub fn status(&self) -> Vec<ViewStatus> {
        let Some(cluster) = self.context.cluster_state() else { return Vec::new() };
        let state = self.state.lock();
        let status = cluster.view_plans().map(|plan| {
            let upkeep = state.views.get(&plan.table.table.id);
            ViewStatus {
                table: plan.table.clone(),
                is_built: plan.definition.build.is_complete(),
                build_percent: build::percent(&cluster, plan, upkeep.and_then(|upkeep| upkeep.build.as_ref())),
                counts: upkeep.map(|upkeep| upkeep.counts).unwrap_or_default(),
                last_error: upkeep.and_then(|upkeep| upkeep.last_error.clone()),
            }
        });
        status.collect()
    }

    /// Whether this node has yet to finish a check of a view. Until then, the view may lack rows whose entries were lost.
    pub fn is_check_pending(&self, view: TableId) -> bool {
        self.state.lock().views.get(&view).is_some_and(|upkeep| upkeep.check.is_pending())
    }

    /// The number of stale entries that reads have reported and that wait for the sweep, and its limit.
    pub fn stale_entries_waiting(&self) -> Depth {
        self.context.view_requests.stale_depth()
    }

    /// The size of the received hints that wait for their entries to be written, and its limit, in bytes.
    pub fn hints_waiting(&self) -> Depth {
        self.coordinator.hints_waiting()
    }

    /// The counters of all views together, including views that were dropped.
    pub fn totals(&self) -> ViewCounts {
        *self.totals.lock()
    }

    /// The number of requested checks that could not be completed since the node's start.
    pub fn checks_failed(&self) -> u64 {
        self.context.view_requests.checks_failed.load(Ordering::Relaxed)
    }

    /// The number of views that this node builds or checks.
    pub fn unfinished(&self) -> usize {
        self.state.lock().views.values().filter(|upkeep| upkeep.build.is_some() || upkeep.check.is_pending()).count()
    }

    /// The rate and the time left of the newest view that this node builds.
    pub(crate) fn outlook(&self) -> String {
        self.state
            .lock()
            .views
            .values()
            .rev()
            .find_map(|upkeep| Some(upkeep.build.as_ref()?.outlook(&self.context)))
            .unwrap_or_default()
    }

    /// Takes one step of the job.
    pub(crate) fn step(&self, cluster: &Arc<ClusterState>) -> Step {
        let (context, requests) = (&*self.context, &self.context.view_requests);
        let State { views, last_begun, saved_checks } = &mut *self.state.lock();
        let plans: BTreeMap<TableId, &Arc<ViewPlan>> =
            cluster.view_plans().map(|plan| (plan.table.table.id, plan)).collect();
        views.retain(|id, upkeep| {
            plans.get(id).is_some_and(|plan| plan.definition.build.since_epoch == upkeep.since_epoch)
        });
        context.view_barrier.step(&*context.platform, &context.store, cluster);
        let continuations = self.mailbox.take();
        let requested = requests.take(|id| plans.contains_key(&id));
        if plans.is_empty() {
            return Step::Idle(IDLE_INTERVAL);
        }
        for base in cluster.base_tables().values() {
            let writes = base.writes.swap(0, Ordering::Relaxed);
            for plan in base.plans.iter().flatten() {
                let upkeep = views
                    .entry(plan.table.table.id)
                    .or_insert_with(|| Upkeep::new(plan, check::Checks::new(plan, saved_checks)));
                upkeep.sweep.note_writes(writes);
                upkeep.check.note_requests(cluster, plan, &requested);
            }
        }
        let (mut size_bytes, has_worked) = (0, !continuations.is_empty());
        let mut work_on = |id: TableId, views: &mut BTreeMap<TableId, Upkeep>, step: &mut dyn FnMut(&mut Work<'_>)| {
            if let Some((plan, upkeep)) = plans.get(&id).zip(views.get_mut(&id)) {
                let mut work = Work { job: self, cluster, plan, upkeep, size_bytes: 0 };
                step(&mut work);
                size_bytes += work.size_bytes;
            }
        };
        for (id, since_epoch, next) in continuations {
            let mut next = Some(next);
            work_on(id, views, &mut |work| work.resume(since_epoch, next.take()));
        }
        let (earlier, later): (Vec<TableId>, Vec<TableId>) = plans.keys().partition(|id| Some(**id) <= *last_begun);
        let mut busy = views.values().filter(|upkeep| upkeep.is_busy).count();
        for id in later.into_iter().chain(earlier) {
            if busy < BUSY_VIEWS_MAX && views.get(&id).is_some_and(|upkeep| !upkeep.is_busy) {
                work_on(id, views, &mut |work| work.begin_batch());
                if views.get(&id).is_some_and(|upkeep| upkeep.is_busy) {
                    (busy, *last_begun) = (busy + 1, Some(id));
                }
            }
        }
        build::save_progress(context, views);
        check::save(context, views, saved_checks);
        match (has_worked, busy) {
            (true, _) => Step::Worked { bytes: size_bytes, is_urgent: false },
            (false, 0) => Step::Idle(POLL_INTERVAL),
            (false, _) => Step::Waiting(POLL_INTERVAL),
        }
    }
}
