//! Keeps stored timestamps from the future from hiding a write. While the cluster may have such data, a write first reads the rows that
//! it changes. If it would lose there, it is *lifted*: it gets a timestamp just above that data.
//!
//! The read needs a quorum, and so does a lifted write. So each lifted write is above the lifted writes before it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_coordinate::paxos::timestamp_us;
use starling_coordinate::{Gather, Voters};
use starling_cql_lite::protocol::error::CqlError;
use starling_ordering::time::Stamp;
use starling_query::plan::{TableMutation, for_each_conflict, lift, read_of_written};
use starling_ring::{ConsistencyLevel, HostId};
use starling_storage::model::Position;

use super::legs::{requirements, written_replicas};
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::Dispatcher;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::shared::context::Context;

/// How long the read waits for the replicas beyond a quorum, in milliseconds. They may have a write at ONE.
const PATIENCE_MS: u64 = 100;
/// Pause before a read is repeated that has not reached a quorum, in milliseconds.
const PAUSE_MS: u64 = 20;
/// Maximum number of partitions that one write reads at a time.
const READS_MAX: usize = 32;

/// A deletion that cannot read all its rows is lifted this far above the latest stored stamp, in microseconds. That covers the lifted
/// writes that other nodes have not told yet.
const UNREAD_LEAD_US: i64 = 100_000;
/// After a jump of the clocks, a deletion is lifted in that way only if it has read this many rows.
/// A slow network alone must not give a driver's deletion a wrong timestamp.
const MANY_ROWS: usize = 1_000;

/// The timestamps of a write that may be lifted.
#[derive(Clone, Copy)]
pub(super) enum Liftable {
    /// All timestamps are from USING TIMESTAMP.
    None,
    /// The stamp, and this timestamp of the driver. A timestamp from USING TIMESTAMP stays.
    Defaults(Option<i64>),
    /// All timestamps, as of the entries of views.
    All,
}

/// A write that has to look at the stored data.
pub(super) struct Lifting {
    pub liftable: Liftable,
    pub level: ConsistencyLevel,
    /// The driver's time, if the cluster has jumped away from it. The future then begins there.
    pub since: Option<Stamp>,
    /// An upper bound of the servers' timestamps. Later timestamps are the choice of clients.
    pub until: Stamp,
    /// The monotonic time at which the write times out, in milliseconds.
    pub deadline_ms: u64,
    /// The timeout from which that deadline was computed.
    pub timeout_ms: u64,
}

/// The mutations to write, with the level that they need; or a definite refusal.
type Lifted = Result<(Vec<TableMutation>, ConsistencyLevel), CqlError>;
type Then = Box<dyn FnOnce(&Coordinator, Lifted, &mut WorkBatch) + Send>;

/// The state that the reads of one write share.
struct Progress {
    waiting: Vec<TableMutation>,
    done: Vec<TableMutation>,
    remaining: usize,
    needs_quorum: bool,
    then: Option<Then>,
}

/// The read for one mutation.
struct Lookup {
    write: Arc<(Lifting, Mutex<Progress>)>,
    part: TableMutation,
    /// The stored timestamps that count as being from the future.
    future_us: RangeInclusive<i64>,
    /// For each timestamp of the mutation that would lose: the newest stored timestamp that it loses to.
    conflicts: BTreeMap<i64, i64>,
    /// The start of the present page, and its earliest end in the answers so far.
    resume: Option<Position>,
    cut_at: Option<Position>,
    /// The replicas that have answered for the present page; `None` before all have been asked.
    answered: Option<Vec<HostId>>,
    has_quorum: bool,
    /// The number of rows in all answers.
    rows_read: usize,
}

/// The quorum that goes with a level.
fn quorum_of(level: ConsistencyLevel) -> ConsistencyLevel {
    use ConsistencyLevel::{LocalOne, LocalQuorum, Quorum};
    if matches!(level, LocalOne | LocalQuorum) { LocalQuorum } else { Quorum }
}

impl Dispatcher {
    /// Reads the rows of at least one mutation, and continues with mutations that no stored data hides.
    #[cold]
    pub(super) fn lift_if_hidden(
        &self,
        waiting: Vec<TableMutation>,
        lifting: Lifting,
        turn: &mut WorkBatch,
        then: Then,
    ) {
        let progress =
            Progress { remaining: waiting.len(), waiting, done: Vec::new(), needs_quorum: false, then: Some(then) };
        let write = Arc::new((lifting, Mutex::new(progress)));
        (0..READS_MAX).for_each(|_| self.begin_lookup(write.clone(), turn));
    }

    fn begin_lookup(&self, write: Arc<(Lifting, Mutex<Progress>)>, turn: &mut WorkBatch) {
        let Some(part) = write.1.lock().waiting.pop() else { return };
        let now = self.context.clock.stamp_now().min(part.mutation.issue_stamp.saturating_sub(1));

        let (future_us, conflicts) = (timestamp_us(now)..=timestamp_us(write.0.until), BTreeMap::new());
        let lookup = Lookup {
            write,
            part,
            future_us,
            conflicts,
            resume: None,
            cut_at: None,
            answered: None,
            has_quorum: false,
            rows_read: 0,
        };
        self.pause(0, turn, |this, turn| this.continue_lookup(lookup, turn));
    }

    /// A timestamp above `stored_us` that no other write gets, so that the cells of concurrent writes do not mix.
    fn timestamp_above(&self, stored_us: i64, lifting: &Lifting) -> i64 {
        let place =
            self.context.cluster_state().map(|cluster| (cluster.local_index, cluster.topology().members().len()));
        // A write uses two timestamps, because it deletes a collection just before it sets the elements.
        let (offset, stride) = place.map_or((0, 2), |(index, nodes)| (2 * i64::from(index), 2 * nodes as i64));
        let next = |last_us: i64| {
            (last_us.max(stored_us).saturating_add(1) / stride + 1).saturating_mul(stride).saturating_add(offset)
        };
        let clock = &self.context.clock;
        if clock
            .future_until()
            .max(lifting.since.map(|_| clock.reachable()))
            .is_none_or(|until| timestamp_us(until) < stored_us)
        {
            // Only the client's stamp has announced this data, and a client must not affect other writes.
            return next(stored_us);
        }
        let (Ok(last_us) | Err(last_us)) =
            self.lifted_us.try_update(Ordering::Relaxed, Ordering::Relaxed, |last_us| Some(next(last_us)));
        self.context.clock.note_write(next(last_us).unsigned_abs(), || false);
        next(last_us)
    }
}

impl Coordinator {
    fn continue_lookup(&self, mut lookup: Lookup, turn: &mut WorkBatch) {
        let cluster = self.context.cluster_state().expect("a node keeps its cluster state");
        let (TableMutation { table, mutation }, Lifting { level, deadline_ms, .. }) = (&lookup.part, &lookup.write.0);
        let known = cluster.schema().keyspaces.get(&table.keyspace).zip(cluster.ranges(&table.keyspace));
        // The write itself reports a table that was dropped or truncated.
        let Some((keyspace, ranges)) = known.filter(|_| self.context.store.check_table(mutation.table).is_ok()) else {
            return self.end_lookup(lookup, Ok(()), turn);
        };
        let (token, now_ms) = (mutation.partition.token, self.dispatcher.now_ms());
        let voters = requirements(&cluster, keyspace, ranges.movement(token), quorum_of(*level)).map(|(old, new)| {
            let new = new.filter(|_| ranges.movement(token).is_some_and(|movement| movement.is_joint));
            Voters::new(written_replicas(&cluster, ranges, token), old, new)
        });
        let Some(voters) = voters.ok().filter(|_| now_ms < *deadline_ms) else {
            return self.give_up_lookup(lookup, turn);
        };
        if let Some(answered) = &lookup.answered {
            // A small cluster may have fewer replicas than a quorum. Each read then covers all of them, so any level is enough.
            let has_all = voters.replicas.iter().all(|replica| answered.contains(&replica.host));
            lookup.has_quorum = Gather::quorum(&voters, answered, now_ms).is_met();
            if has_all || lookup.has_quorum {
                (lookup.resume, lookup.answered) = (lookup.cut_at.take(), None);
                if lookup.resume.is_none() {
                    return self.end_lookup(lookup, Ok(()), turn);
                }
            } else if voters.alive().all(|replica| answered.contains(&replica.host)) {
                return self.give_up_lookup(lookup, turn);
            }
        }
        let is_late = deadline_ms - now_ms < lookup.write.0.timeout_ms / 2;
        if is_late
            && lookup.resume.is_some()
            && let Some(conflicts) = self.conflicts_of_unread_rows(&lookup)
        {
            for (written_us, stored_us) in conflicts {
                note_conflict(&mut lookup.conflicts, written_us, stored_us);
            }
            return self.end_lookup(lookup, Ok(()), turn);
        }
        let gather = match &lookup.answered {
            Some(answered) => Gather::quorum(&voters, answered, (now_ms + deadline_ms).div_ceil(2)),
            None => {
                let responsive = voters.alive().filter(|replica| !self.context.troubles.is_silent(replica.host));
                Gather::all(responsive.copied().collect(), now_ms + PATIENCE_MS)
            }
        };
        let command = read_of_written(table, mutation, lookup.resume.clone());
        let fence = cluster.read_fence(ranges, &command.target);
        self.dispatcher.read_step(gather, fence, command, turn, |this, gather, turn| {
            gather.stale.into_iter().for_each(|(replica, position)| this.epoch_log.fetch_if_newer(replica, position));
            let pause_ms = if lookup.answered.is_some() && !gather.is_met() { PAUSE_MS } else { 0 };
            lookup.follow_former_time(&this.context);
            lookup.take(gather);
            this.dispatcher.pause(pause_ms, turn, |this, turn| this.continue_lookup(lookup, turn));
        });
    }

    /// The conflicts that a deletion of many rows may have; `None` for other writes.
    fn conflicts_of_unread_rows(&self, lookup: &Lookup) -> Option<Vec<(i64, i64)>> {
        let (written, since) =
            (&lookup.part.mutation.partition, lookup.write.0.since.filter(|_| lookup.rows_read >= MANY_ROWS));
        self.context.clock.future_until().or(since).filter(|_| written.rows.is_empty())?;
        let stored_us = timestamp_us(self.context.clock.latest_stored()).saturating_add(UNREAD_LEAD_US);
        let deletions = written.range_tombstones.iter().map(|range| range.deletion).chain(written.deletion);
        Some(deletions.filter(|one| one.timestamp_us <= stored_us).map(|one| (one.timestamp_us, stored_us)).collect())
    }

    fn give_up_lookup(&self, lookup: Lookup, turn: &mut WorkBatch) {
        let reason = "stored timestamps from the future could hide it, and no quorum of its replicas has answered a read of \
                      its rows in time. Start any replicas that are down, and run `starling admin accept-clocks`";
        let after_jump = "most nodes' clocks have jumped ahead of this driver's clock, and no quorum of its replicas has answered a \
                          read of its rows in time. Start any replicas that are down, and correct the clocks";
        let reason = if lookup.write.0.since.is_some() { after_jump } else { reason };
        self.end_lookup(lookup, Err(reason), turn);
    }

    fn end_lookup(&self, mut lookup: Lookup, outcome: Result<(), &str>, turn: &mut WorkBatch) {
        let outcome = outcome.and_then(|()| lookup.lift(&self.dispatcher));
        let Lookup { write, part, has_quorum, .. } = lookup;
        let mut progress = write.1.lock();
        progress.done.push(part);
        progress.remaining -= 1;
        progress.needs_quorum |= has_quorum && outcome == Ok(true);
        if outcome.is_ok() && progress.remaining > 0 {
            drop(progress);
            return self.dispatcher.begin_lookup(write, turn);
        }
        progress.waiting.clear();
        let Some(then) = progress.then.take() else { return };
        let is_weak =
            matches!(write.0.level, ConsistencyLevel::Any | ConsistencyLevel::One | ConsistencyLevel::LocalOne);
        let level = if progress.needs_quorum && is_weak { quorum_of(write.0.level) } else { write.0.level };
        let lifted = outcome.map(|_| (std::mem::take(&mut progress.done), level));
        drop(progress);
        then(self, lifted.map_err(|reason| self.context.clock.refuse(reason)), turn);
    }
}

fn note_conflict(conflicts: &mut BTreeMap<i64, i64>, written_us: i64, stored_us: i64) {
    let newest_us = conflicts.entry(written_us).or_insert(stored_us);
    *newest_us = stored_us.max(*newest_us);
}

impl Lookup {
    /// The driver's time goes on during the read. The writes of other drivers meanwhile are not from the future.
    fn follow_former_time(&mut self, context: &Context) {
        let Lifting { since: Some(since), deadline_ms, timeout_ms, .. } = self.write.0 else { return };
        let began_us = (deadline_ms - timeout_ms) * 1_000;
        self.future_us = timestamp_us(since + context.now().us.saturating_sub(began_us))..=*self.future_us.end();
    }

    fn take(&mut self, gather: Gather) {
        self.answered.get_or_insert_default().extend(gather.succeeded.iter().map(|(host, _)| *host));
        for found in gather.rows {
            for stored in &found.partitions {
                self.rows_read += stored.rows.len();
                for_each_conflict(&self.part.table, stored, &self.part.mutation, |written_us, stored_us| {
                    if self.future_us.contains(&stored_us) {
                        note_conflict(&mut self.conflicts, written_us, stored_us);
                    }
                });
            }
            let cut_at = found.truncated_at.filter(|end| end.clustering.is_some());
            self.cut_at = self.cut_at.take().into_iter().chain(cut_at).min();
        }
    }

    /// Lifts the mutation if it has conflicts, and returns whether it had. The error is the reason for a refusal.
    fn lift(&mut self, dispatcher: &Dispatcher) -> Result<bool, &'static str> {
        let (context, since) = (&dispatcher.context, self.write.0.since);
        let skew_us = context.settings.max_clock_skew.ms * 1_000;
        let reachable_us = timestamp_us(since.map_or(context.clock.reachable(), |since| since + skew_us));
        let lifted: Vec<i64> = match self.write.0.liftable {
            Liftable::None => {
                self.conflicts.retain(|_, stored_us| *stored_us > reachable_us);
                Vec::new()
            }
            Liftable::All => self.conflicts.keys().copied().collect(),
            Liftable::Defaults(driver_us) => {
                let stamp_us = timestamp_us(self.part.mutation.issue_stamp);
                self.conflicts.retain(|written_us, stored_us| {
                    let is_from = |at_us: i64| (at_us.saturating_sub(1)..=at_us).contains(written_us);
                    // USING TIMESTAMP may lose to a timestamp that a good clock can have given.
                    is_from(stamp_us) || driver_us.is_some_and(is_from) || *stored_us > reachable_us
                });
                let newest_us = self.conflicts.values().max().copied();
                driver_us
                    .filter(|at_us| Some(at_us.saturating_sub(1)) <= newest_us)
                    .into_iter()
                    .chain([stamp_us])
                    .collect()
            }
        };
        let is_lifted =
            |written_us: &i64| lifted.contains(written_us) || lifted.contains(&written_us.saturating_add(1));
        if !self.conflicts.keys().all(is_lifted) {
            return Err("with its USING TIMESTAMP it would lose to a value that was written while a clock was ahead. \
                        Leave out USING TIMESTAMP");
        }
        let Some(newest_us) = self.conflicts.values().max() else { return Ok(false) };
        lift(&self.part.table, &mut self.part.mutation, &lifted, dispatcher.timestamp_above(*newest_us, &self.write.0));
        Ok(true)
    }
}
