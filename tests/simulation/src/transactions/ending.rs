//! The end of a run: the work that must finish by itself, the final reads, the oracles, and the purge of the Paxos state.

use std::collections::BTreeSet;

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::{CellContent, Partition};
use starling_storage::trees::Interval;

use super::calls::Call;
use super::load::home_of;
use super::model::{Answer, Operation};
use super::reply::Reply;
use super::request::{Request, Work};
use super::{Totals, batches, counters, partitions};
use crate::machine::Machine;
use crate::world::World;

/// How much longer a run may take that waits for empty companion tables, in microseconds. Outcomes of requests with an id are
/// kept for ten minutes.
const PURGE_WAIT_US: u64 = 900_000_000;

/// The stages after the replicas have converged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    NotBegun,
    /// Everything is read without Paxos. No proposal is unfinished, so these reads must be as good as serial reads.
    PlainReads,
    SerialReads,
    Purge,
    Done,
}

/// Progress of the end of a run.
#[derive(Debug, Default)]
pub(super) struct Ending {
    stage: Stage,
    /// The number of the first call after the replicas have converged.
    first_final: usize,
}

impl World {
    /// The first work that has to finish before the replicas can converge.
    pub(crate) fn unfinished_transactions(&self) -> Option<String> {
        if let Some(call) = self.transactions.open_call() {
            let reply = call.attempts.iter().rev().find_map(|attempt| attempt.end.as_ref());
            return Some(format!("{:?} does not succeed: {reply:?}", call.request));
        }
        let with_batches = self.machines.iter().enumerate().find_map(|(number, machine)| {
            let batches = machine.life.as_ref()?.node.logged_batches();
            (batches > 0).then(|| format!("node {number} has {batches} entries in its batch log"))
        });
        with_batches.or_else(|| self.unfinished_proposal())
    }

    /// The first proposal or lock that is left to the sweep.
    pub(crate) fn unfinished_proposal(&self) -> Option<String> {
        self.machines.iter().enumerate().find_map(|(number, machine)| {
            Some(format!("node {number} has an unfinished proposal {}", companion_data(machine, never_expires)?))
        })
    }

    /// Begins the next stage, once all requests of the present one have succeeded.
    pub(super) fn advance_ending(&mut self) {
        if self.transactions.open_call().is_some() {
            return;
        }
        self.transactions.ending.stage = match self.transactions.ending.stage {
            Stage::NotBegun => {
                self.transactions.ending.first_final = self.transactions.calls.len();
                self.queue_final_reads(false);
                Stage::PlainReads
            }
            Stage::PlainReads => {
                self.queue_final_reads(true);
                Stage::SerialReads
            }
            Stage::SerialReads => {
                let (calls, first_final) = (&self.transactions.calls, self.transactions.ending.first_final);
                let problem = partitions::problem(calls)
                    .or_else(|| counters::problem(calls, first_final))
                    .or_else(|| batches::problem(calls, first_final));
                let problem = problem.or_else(|| self.restore_problem());
                problem.into_iter().for_each(|problem| self.violation(problem));
                if self.awaits_purge() { Stage::Purge } else { Stage::Done }
            }
            Stage::Purge if self.unpurged_companion().is_some() => Stage::Purge,
            Stage::Purge | Stage::Done => Stage::Done,
        };
    }

    /// Queues a read of everything that a request has addressed.
    pub(super) fn queue_final_reads(&mut self, is_serial: bool) {
        let (mut keys, mut counters, mut places) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::<i32>::new());
        for call in &self.transactions.calls {
            match &call.request.work {
                Work::Partition(key, _) => _ = keys.insert(*key),
                Work::Count(increments) if !is_serial => counters.extend(increments.iter().map(|of| of.key)),
                Work::Batch(_, written) if !is_serial => places.extend(written),
                _ => {}
            }
        }
        let reads = keys.into_iter().map(|key| Work::Partition(key, Operation::Read));
        let reads = reads.chain(counters.into_iter().map(Work::ReadCounters));
        for work in reads.chain(places.into_iter().map(Work::ReadPlace)) {
            let level = match work {
                Work::Partition(key, _) if is_serial && home_of(&self.shape, key).is_some() => {
                    ConsistencyLevel::LocalSerial
                }
                _ if is_serial => ConsistencyLevel::Serial,
                _ if self.has_lost_disk() => ConsistencyLevel::Quorum,
                _ => ConsistencyLevel::All,
            };
            let call = self.transactions.add(Request::new(work).at(level));
            self.transactions.retries.push_back(call);
        }
    }

    /// A member that is down for good stops the repair watermark, and with it all purging.
    fn awaits_purge(&self) -> bool {
        self.transactions.profile.awaits_purge && !self.machines.iter().any(|machine| machine.is_wiped)
    }

    /// How much later than usual the run may end, in microseconds.
    pub(crate) fn purge_wait_us(&self) -> u64 {
        if self.transactions.ending.stage == Stage::Purge { PURGE_WAIT_US } else { 0 }
    }

    /// The first companion table that still has data, if the run waits for that.
    pub(crate) fn unpurged_companion(&self) -> Option<String> {
        let mut machines = self.machines.iter().enumerate().filter(|_| self.transactions.ending.stage == Stage::Purge);
        machines.find_map(|(number, machine)| {
            Some(format!("node {number} still has data {}", companion_data(machine, |_| true)?))
        })
    }

    pub(crate) fn transactions_are_done(&self) -> bool {
        self.transactions.ending.stage == Stage::Done
    }

    /// Counts the calls by their outcome; `None` in other scenarios.
    pub(crate) fn transaction_totals(&self) -> Option<Totals> {
        self.shape.transactions.as_ref()?;
        let mut totals = Totals::default();
        self.transactions.calls.iter().for_each(|call| count(&mut totals, call));
        Some(totals)
    }
}

/// In companion tables, only a proposal that is accepted and not known to be decided has no expiry.
fn never_expires(partition: &Partition) -> bool {
    let mut cells = partition.rows.iter().flat_map(|(_, row)| &row.columns).flat_map(|column| &column.cells);
    cells.any(|cell| matches!(cell.content, CellContent::Live { expiry: None, .. }))
}

/// Describes the first partition of a machine's companion tables that `is_wanted`.
pub(super) fn companion_data(machine: &Machine, is_wanted: fn(&Partition) -> bool) -> Option<String> {
    let life = machine.life.as_ref()?;
    let view = life.node.cluster_state()?;
    // Publishers never stop appending.
    let is_of_stream =
        |id| view.stream_tables().flat_map(|table| table.with_companions()).any(|stored| stored.id == id);
    let mut companions = view.stored_tables().filter(|table| table.is_companion() && !is_of_stream(table.table.id));
    companions.find_map(|table| {
        let mut first = None;
        let everything = Interval::of_tokens(Token::MIN, Token::MAX);
        let visited = life.store.trees().visit_items(table.table, &everything, i64::MIN, |item| {
            first = Some(item.into_fragment()).filter(|data| data.as_ref().map_or(true, is_wanted));
            first.is_none()
        });
        let found = visited.map_or_else(|error| Some(error.to_string()), |()| first.map(|data| format!("{data:?}")))?;
        Some(format!("in the table {}: {found}", table.name))
    })
}

fn count(totals: &mut Totals, call: &Call) {
    let reply = call.success().map(|(_, reply)| reply);
    match (&call.request.work, reply) {
        (Work::Partition(_, operation), Some(reply)) if operation.is_write() => {
            totals.conditional_writes += 1;
            totals.applied += u64::from(*reply == Reply::Answer(Answer::Applied));
        }
        (Work::Partition(_, operation), None) => {
            totals.unknown += u64::from(operation.is_write() && call.began().is_some());
        }
        (Work::Partition(..), Some(_)) => totals.serial_reads += u64::from(call.request.is_serial_read()),
        (Work::Count(_), Some(_)) => totals.counter_updates += 1,
        (Work::Batch(..), Some(_)) => totals.batches += 1,
        _ => {}
    }
    if call.request.id.is_some() {
        totals.retries += call.attempts.len().saturating_sub(1) as u64;
    }
    // Any other Invalid is a violation.
    let ends = call.attempts.iter().filter_map(|attempt| attempt.end.as_ref());
    totals.refused_before_upgrade +=
        ends.filter(|end| matches!(end.1, Reply::Error(CqlError::Invalid(_)))).count() as u64;
}
