//! A batch of work on one view: a chain of reads and writes. Each continues on the job's thread, in the step after it has ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_cluster::ChangeRequest;
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{NewEntries, TableMutation, ViewPlan};
use starling_ring::ConsistencyLevel;
use starling_storage::model::{CellContent, Expiry, Mutation, Partition, Position, ReadCommand, ReadResult, Row};

use super::build::{self, Build};
use super::check::{self, Checks};
use super::sweep::{self, Sweep};
use super::{MaterializedViews, ViewCounts};
use crate::coordinator::write::entries::EntryLevel;
use crate::shared::background::NodeJob;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::statements::schema_change::refusal;

/// Average pause after a batch has failed, in milliseconds. It varies, or batches that have overloaded a replica together would do so
/// again.
const RETRY_MS: u64 = 1_000;

/// The next step of a batch.
pub(crate) type Continuation = Box<dyn FnOnce(&mut Work<'_>) + Send>;

/// This node's state of one view.
pub(super) struct Upkeep {
    /// The epoch of the view's build. A new build begins with a new state.
    pub since_epoch: u64,
    /// Whether a batch is in flight.
    pub is_busy: bool,
    pub build: Option<Build>,
    pub sweep: Sweep,
    pub check: Checks,
    pub counts: ViewCounts,
    pub last_error: Option<String>,
    /// No batch begins before this monotonic time, in milliseconds.
    retry_at_ms: u64,
    /// The number of batches so far. The kinds of work take turns by it.
    batches: usize,
}

impl Upkeep {
    pub fn new(plan: &ViewPlan, check: Checks) -> Self {
        let (sweep, counts) = Default::default();
        let since_epoch = plan.definition.build.since_epoch;
        Upkeep {
            since_epoch,
            is_busy: false,
            build: None,
            sweep,
            check,
            counts,
            last_error: None,
            retry_at_ms: 0,
            batches: 0,
        }
    }
}

/// The view and the state for one step of a batch.
pub(super) struct Work<'a> {
    pub job: &'a MaterializedViews,
    pub cluster: &'a Arc<ClusterState>,
    pub plan: &'a Arc<ViewPlan>,
    pub upkeep: &'a mut Upkeep,
    /// The size of the rows that this step has handled, in bytes.
    pub size_bytes: u64,
}

impl Work<'_> {
    pub fn context(&self) -> &Context {
        &self.job.context
    }

    /// The monotonic time, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.context().now().us / 1_000
    }

    /// The view's name for the log.
    pub fn name(&self) -> String {
        self.cluster.table_name(self.plan.table.table.id)
    }

    /// Adds to the view's counters and to the node's totals.
    pub fn count(&mut self, add: impl Fn(&mut ViewCounts)) {
        add(&mut self.upkeep.counts);
        add(&mut self.job.totals.lock());
    }

    /// Begins the next batch, if any work is due.
    pub fn begin_batch(&mut self) {
        let context = self.context();
        let now_s = context
            .confirmed_now_s(self.cluster)
            .filter(|_| context.clock.is_open() && self.now_ms() >= self.upkeep.retry_at_ms);
        // A value that has expired by this time has expired by the clocks of all readers.
        let Some(now_s) = now_s.map(|now_s| now_s.saturating_sub(context.watermark.margin_s)) else { return };
        if !self.plan.definition.build.is_complete() {
            check::refuse_verification(self);
            return build::begin_batch(self, now_s);
        }
        self.upkeep.build = None;
        let kinds: [fn(&mut Work<'_>, i64); 3] = [sweep::remove_reported, check::begin_batch, sweep::begin_batch];
        for _ in 0..kinds.len() {
            self.upkeep.batches += 1;
            kinds[self.upkeep.batches % kinds.len()](self, now_s);
            if self.upkeep.is_busy {
                return;
            }
        }
    }

    /// Continues the batch, unless it belongs to an earlier build.
    pub fn resume(&mut self, since_epoch: u64, next: Option<Continuation>) {
        if let Some(next) = next.filter(|_| since_epoch == self.upkeep.since_epoch) {
            (self.upkeep.is_busy, self.upkeep.last_error) = (false, None);
            next(self);
        }
    }

    /// Ends the batch with an error. It is repeated after a pause.
    pub fn fail(&mut self, error: &CqlError) {
        self.upkeep.retry_at_ms = self.now_ms() + RETRY_MS / 2 + self.context().platform.random() % RETRY_MS;
        self.upkeep.last_error = Some(error.to_string());
        // The sweep may have passed entries without judging them.
        self.upkeep.sweep.come_back_by(0);
        check::note_failure(self, error);
        // Missing replicas have alerts of their own. The view may have been dropped or truncated during this step.
        if matches!(error, CqlError::Server(_)) && self.context().store.check_table(self.plan.table.table).is_ok() {
            self.context()
                .platform
                .on_job_error(NodeJob::Views, format!("the work on the view {} has failed: {error}", self.name()));
        }
    }

    /// A function that takes the outcome of a read or a write on any thread, and has `then` continue with it.
    fn continuation<T: Send + 'static>(
        &mut self,
        then: impl FnOnce(&mut Work<'_>, T) + Send + 'static,
    ) -> impl FnOnce(Result<T, CqlError>) + Send + 'static {
        self.upkeep.is_busy = true;
        let (mailbox, id, since_epoch) = (self.job.mailbox.clone(), self.plan.table.table.id, self.upkeep.since_epoch);
        move |outcome| {
            let next: Continuation = Box::new(|work| match outcome {
                Ok(found) => then(work, found),
                Err(error) => work.fail(&error),
            });
            mailbox.post((id, since_epoch, next));
        }
    }

    pub fn read(
        &mut self,
        command: ReadCommand,
        level: ConsistencyLevel,
        then: impl FnOnce(&mut Work<'_>, ReadResult) + Send + 'static,
    ) {
        let then = self.continuation(|work, found: ReadResult| {
            work.size_bytes += found.encode().len() as u64;
            then(work, found);
        });
        self.job.coordinator.read_stored_at(self.cluster, command, level, Box::new(then));
    }

    /// Writes entries, or deletions of entries.
    pub fn write(
        &mut self,
        rows: Vec<(Position, Row)>,
        level: EntryLevel,
        then: impl FnOnce(&mut Work<'_>) + Send + 'static,
    ) {
        let entries =
            self.plan.mutations(rows, self.plan.table.table.incarnation, self.context().present_stamp(self.cluster));
        self.send(entries, level, then);
    }

    /// Continues once all replicas have committed the writes to these rows of the base table that they have received so far.
    pub fn await_commits<'a>(
        &mut self,
        rows: impl Iterator<Item = &'a Position>,
        then: impl FnOnce(&mut Work<'_>) + Send + 'static,
    ) {
        let (partitions, base) = (BTreeSet::from_iter(rows.map(|row| (row.token, row.key.clone()))), &self.plan.base);
        let empty = |(token, key)| TableMutation {
            table: base.clone(),
            mutation: Mutation { table: base.table, issue_stamp: 0, partition: Partition::empty(token, key) },
        };
        self.send(partitions.into_iter().map(empty).collect(), EntryLevel::Barrier, then);
    }

    fn send(
        &mut self,
        entries: Vec<TableMutation>,
        level: EntryLevel,
        then: impl FnOnce(&mut Work<'_>) + Send + 'static,
    ) {
        let (then, dispatcher) = (self.continuation(|work, ()| then(work)), &self.job.coordinator.dispatcher);
        let write = dispatcher.own_entry_write(entries, level);
        self.job
            .coordinator
            .in_turn(|turn| dispatcher.write_entries(write, turn, Box::new(|_, outcome, _| then(outcome))));
    }

    /// Proposes a change to the epoch log.
    pub fn propose(&mut self, request: ChangeRequest, then: impl FnOnce(&mut Work<'_>) + Send + 'static) {
        let then = self.continuation(|work, ()| then(work));
        self.job.epoch_log.change(request, Box::new(|outcome| then(outcome.map(drop).map_err(refusal))));
    }

    /// The entries that stored rows of the base table need. Values that have expired by `now_s` need none.
    pub fn entries_of(&mut self, mut partitions: Vec<Partition>, now_s: i64) -> NewEntries {
        let has_expired = |expiry: Option<Expiry>| expiry.is_some_and(|expiry| expiry.expires_at_s <= now_s);
        for (_, row) in partitions.iter_mut().flat_map(|partition| &mut partition.rows) {
            row.marker.take_if(|marker| has_expired(marker.expiry));
            for column in &mut row.columns {
                column
                    .cells
                    .retain(|cell| matches!(cell.content, CellContent::Live { expiry, .. } if !has_expired(expiry)));
            }
        }
        let (mut entries, stamp) = (NewEntries::default(), self.context().present_stamp(self.cluster));
        partitions.iter().for_each(|partition| self.plan.add_entries(partition, stamp, &mut entries));
        if let Some(refusal) = entries.refusals.first() {
            self.count(|counts| counts.rows_left_out += entries.refusals.len() as u64);
            let error =
                format!("{} rows of {} are not in its view: {refusal}", entries.refusals.len(), self.plan.base.name);
            self.context().platform.on_job_error(NodeJob::Views, error);
        }
        entries
    }
}
