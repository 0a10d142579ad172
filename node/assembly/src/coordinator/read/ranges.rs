//! The commands of a read that cover token ranges: scans, index lookups and reads of candidates. Each command is one *round*, in
//! which the replicas of a window of ranges are asked in parallel.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_coordinate::{
    Latencies, PlannedRange, RangeCoordination, RangeOutcome, ReadPlan, Widening, Window, WindowPlan, errors,
};
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Limit, limit};
use starling_query::plan::Operation;
use starling_ring::Token;
use starling_storage::index::{LookupPath, Narrowing, SearchGoal};
use starling_storage::model::{ReadCommand, ReadTarget};
use starling_storage::range_read::RangeRead;

use super::{Purpose, ReadRun};
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::shard::InFlight;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::shared::cluster_state::{ClusterState, Ranges};
use crate::shared::context::Context;

/// Maximum number of ranges in a window. Each takes about 1 KiB of the coordinator's memory during its round.
const WINDOW_RANGES_MAX: usize = 2_048;
/// Number of steps, of about 2 ms each, for which EXPLAIN probes this node's indexes.
const PROBE_STEPS: usize = 4;

/// The state of a scan that is kept between the rounds of one page.
#[derive(Default)]
pub(super) struct Rounds {
    /// For scans, and for lookups.
    widening: [Widening; 2],
    /// The place in `widening`, the first token and the limits of the round in flight, if its width was chosen.
    present: Option<(usize, Token, (u32, u32))>,
    /// The error for a range that the last round has waited for in vain.
    pub timeout: Option<CqlError>,
}

impl ReadRun {
    /// Adds up the speculative reads and mismatches of a round that has ended.
    pub fn note_ranges(&mut self, read: &RangeCoordination) {
        self.speculated += read.speculated;
        self.differing = read.mismatched.then_some(read.table()).or(self.differing);
    }

    fn window(&mut self, command: &ReadCommand, start: Token) -> Window {
        let rounds = self.rounds.get_or_insert_default();
        let kind = match command.narrowing.as_deref() {
            None => Some(0),
            Some(Narrowing::Search(search)) if search.goal == SearchGoal::Page => Some(1),
            Some(_) => None,
        };
        rounds.present = kind.map(|kind| (kind, start, (command.row_limit, command.size_limit_bytes)));
        let reads_to_end = match &self.purpose {
            Purpose::Rows(progress, _) => progress.reads_to_end(),
            Purpose::Lists(..) | Purpose::Stored(_) => true,
        };
        // Most queries by index match few rows. A query that needs a second page does not.
        let begins_wide = command.asks_for_candidates() && command.resume.is_none();
        kind.map_or_else(Window::whole, |kind| rounds.widening[kind].window(command, begins_wide, reads_to_end))
    }

    /// The ranges of the window, each with its replicas. The window ends before a range that is unavailable, because the page
    /// may be full without it.
    fn plan_window(
        &mut self,
        command: &ReadCommand,
        (tokens, mut window): ((Token, Token), Window),
        (liveness, ranges): (&ClusterState, &Ranges),
        (latencies, spread): (&Latencies, u64),
    ) -> Result<Vec<PlannedRange>, CqlError> {
        let repairs = self.repairs(self.cluster.table(command.table.id).map(|table| &table.options));
        let mut listed =
            if let Some(Narrowing::Listed(listed)) = command.narrowing.as_deref() { Some(&listed[..]) } else { None };
        let (mut planned, mut is_joint) = (Vec::new(), false);
        let members = self.cluster.topology().members().len() as u64;
        for (start, end) in same_replica_spans(ranges, tokens.0, tokens.1) {
            if let Some(rows) = &mut listed {
                let within = rows.split_off(..rows.partition_point(|rows| rows.token <= end));
                if within.is_some_and(<[_]>::is_empty) && end < tokens.1 {
                    continue;
                }
            }
            self.follow_movement(ranges, end)?;
            // All ranges prefer the same replicas, so that few nodes are asked.
            let mut replicas = ranges.read().replicas(end).to_vec();
            replicas.sort_unstable_by_key(|index| (u64::from(*index) + spread % members) % members);
            let unrotated = spread - spread % replicas.len().max(1) as u64;
            let plan = match self.plan(liveness, ranges, (end, &replicas), latencies, unrotated) {
                Ok(plan) if !plan.contacts.is_empty() => ReadPlan { repairs, ..plan },
                _ if !planned.is_empty() => break,
                // A keyspace with a replication factor of 0 here has no replicas that could answer.
                Ok(_) => return Err(CqlError::unavailable(self.requirement.level(), 1, 0)),
                Err(unavailable) => return Err(errors::unavailable(unavailable)),
            };
            let Some(end) = window.take((start, end), &plan.contacts) else { break };
            is_joint |= self.is_joint;
            planned.push(PlannedRange { tokens: (start, end), plan, requirement: self.requirement.clone() });
            if planned.len() >= limit(Limit::WindowRanges, WINDOW_RANGES_MAX) {
                break;
            }
        }
        self.is_joint = is_joint;
        Ok(planned)
    }
}

impl Coordinator {
    /// Begins a round. `liveness` is the cluster state that tells who is alive.
    pub(super) fn read_ranges(
        &self,
        mut run: Box<ReadRun>,
        mut command: ReadCommand,
        (liveness, ranges): (&ClusterState, &Ranges),
        turn: &mut WorkBatch,
    ) {
        let ReadTarget::TokenRange { start, end } = command.target else { unreachable!("the command is a scan") };
        let (latencies, speculation) = {
            let shard = self.dispatcher.lock_shard(self.dispatcher.pick_shard());
            (shard.latencies.clone(), shard.speculation)
        };
        run.count_arrival(&self.context, ranges.read().replicas(end).contains(&liveness.local_index));
        let window = run.window(&command, start);
        let (answers, choice) = (window.answers, (&latencies, self.context.platform.random()));
        let planned = match run.plan_window(&command, ((start, end), window), (liveness, ranges), choice) {
            Ok(planned) => planned,
            Err(error) => return self.finish_read(run, Err(error)),
        };
        let end = planned.last().map_or(end, |last| last.tokens.1);
        command.target = ReadTarget::TokenRange { start, end };
        let policy =
            run.cluster.table(command.table.id).map(|table| table.options.speculative_retry()).unwrap_or_default();
        let delay_ms = planned.iter().map(|range| range.plan.speculation_delay_ms(&latencies, &speculation)).max();
        let mut fence = run.cluster.read_fence(ranges, &command.target);
        if run.purpose.needs_all(run.level()) {
            // A failed write from before the view may have reached only the new replica. Its row would show later, without an entry.
            if ranges.is_transferring_within(start, end) {
                let reason = "a new replica is still streaming the table's data";
                return self.finish_read(run, Err(CqlError::IsBootstrapping(reason.into())));
            }
            fence.changed_at = fence.position;
        }
        let plan = WindowPlan {
            fence,
            speculation: (policy, delay_ms.unwrap_or(speculation.delay_ms_max)),
            deadline_ms: run.deadline_ms,
            ranges: planned,
            answers,
        };
        self.context.metrics.range_rounds.fetch_add(1, Ordering::Relaxed);
        let mut orders = Vec::new();
        let read = Box::new(RangeCoordination::start(command, plan, self.context.now(), &mut orders));
        run.tag(&mut orders);
        if let Err(InFlight::Ranges(_, run)) = self.dispatcher.start(InFlight::Ranges(read, run), orders, turn) {
            self.finish_read(run, Err(self.dispatcher.overloaded()));
        }
    }

    /// Takes the result of a round that has ended.
    pub(in crate::coordinator) fn on_ranges_read(
        &self,
        mut run: Box<ReadRun>,
        outcome: Result<Box<RangeOutcome>, CqlError>,
        turn: &mut WorkBatch,
    ) {
        let RangeOutcome { found, covered_to, timeout } = match outcome {
            Ok(outcome) => *outcome,
            Err(error) => return self.finish_read(run, Err(error)),
        };
        let rounds = run.rounds.get_or_insert_default();
        rounds.timeout = timeout;
        match found {
            Ok(found) => {
                if let Some((kind, start, limits)) = rounds.present {
                    rounds.widening[kind].note((start, covered_to), limits, &found);
                }
                run.covered_to = Some(covered_to);
                self.on_command_read(run, Ok(found), turn);
            }
            Err(redirect) => {
                if let Purpose::Rows(progress, _) = &mut run.purpose {
                    progress.redirect(redirect);
                }
                self.next_read(run, turn);
            }
        }
    }
}

/// Divides the tokens `start < token <= end` into at least one span, each with one set of replicas. A range that needs its old and
/// its new replicas is a span of its own: its neighbour may have the same replicas, but others of them are old or new.
pub(super) fn same_replica_spans(
    ranges: &Ranges,
    mut start: Token,
    end: Token,
) -> impl Iterator<Item = (Token, Token)> {
    let mut later = ranges.read().ranges().skip_while(move |(_, to, _)| *to <= start).peekable();
    let joint = move |token| ranges.movement(token).filter(|movement| movement.is_joint).map(|movement| movement.end);
    let mut is_first = true;
    std::iter::from_fn(move || {
        if !std::mem::take(&mut is_first) && start >= end {
            return None;
        }
        let (_, first_end, replicas) = later.next().unwrap_or((start, end, &[]));
        let is_same =
            |others: &[u16]| others.len() == replicas.len() && others.iter().all(|one| replicas.contains(one));
        let same =
            || later.next_if(|(from, to, others)| *from < end && is_same(others) && joint(*to) == joint(first_end));
        let last = std::iter::from_fn(same).last().map_or(first_end, |(_, to, _)| to).min(end);
        Some((std::mem::replace(&mut start, last), last))
    })
}

/// How this node would answer the first lookup of a statement from its own data, for EXPLAIN. `None` if the statement needs no
/// lookup, or if the answer takes too long.
pub(crate) fn probe(context: &Context, cluster: &ClusterState, operation: &Operation) -> Option<LookupPath> {
    let Operation::Read(read) = operation else { return None };
    let command = read.first_lookup().filter(|_| cluster.metadata.can_read_ranges())?;
    let mut lookup = Some(context.store.indexer().look_up(Arc::new(RangeRead::whole(Arc::new(command), true)?)));
    let mut path = None;
    context.platform.wait_for_disk(&mut || {
        for _ in 0..PROBE_STEPS {
            match lookup.take().map(|lookup| lookup.step()) {
                Some(Ok(answer)) => path = answer.ok().and_then(|answer| answer.path),
                Some(Err(rest)) => lookup = Some(rest),
                None => break,
            }
        }
    });
    path
}
