//! The requests that wait for a partition share the next round. The round belongs to the first request, its *leader*. The other
//! requests are its *riders*: they leave their line when the round begins, and return to it if the round gives them no outcome.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;

use starling_coordinate::paxos::outcome::Outcome;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Ballot;
use starling_planted::{Flaw, Limit, limit};
use starling_storage::model::ReadCommand;

use super::purpose::Purpose;
use super::shared_read::widen;
use super::step::Action;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// Maximum number of riders of a round. Further requests wait for the next round.
pub(super) const RIDERS_MAX: usize = 255;

/// Requests that wait for a partition. A request stays in its box from arrival to answer.
pub(super) type Line = VecDeque<Box<Transaction>>;

/// The result of a rider, once the round's proposal is decided.
pub(super) struct Verdict {
    pub result: Result<Outcome, CqlError>,
    /// Whether the proposal has mutations of this rider.
    pub is_in_proposal: bool,
}

impl Purpose {
    /// Whether it is a client's write that can share a proposal.
    pub fn is_client_write(&self) -> bool {
        matches!(self, Purpose::Write { .. }) || matches!(self.action(), Some(Action::Whole { .. }))
    }
}

impl Transaction {
    /// Whether another request may ride in this request's round.
    fn can_carry(&self, rider: &Transaction, now_ms: u64) -> bool {
        let writes_alike =
            || self.purpose.is_client_write() && rider.purpose.is_client_write() && rider.level == self.level;
        // TRUNCATE has removed the Paxos state, which would have told what became of the rider's proposals.
        let is_truncated = rider.table.table != self.table.table && !rider.proposed.is_empty();
        (rider.purpose.is_read() || writes_alike())
            && rider.key == self.key
            && rider.datacenter == self.datacenter
            && now_ms < rider.deadline_ms
            && !(rider.is_alone || rider.holds_gate || is_truncated)
    }

    /// Moves the requests that can share this request's round out of their line. Returns their number.
    pub(super) fn take_riders_from(&mut self, line: &mut Line, now_ms: u64) -> usize {
        if line.is_empty() {
            return 0;
        }
        let before = self.riders.len();
        // A retry must not share a round with its original, because it would not find the original's outcome.
        let mut ids = BTreeSet::from_iter(self.request_ids());
        let mut is_new = |id: u128| ids.insert(id) || Flaw::RetrySharesRound.is_planted();
        let (mut passed, max) = (Vec::new(), limit(Limit::CommitBatch, RIDERS_MAX).min(self.riders_max));
        while self.riders.len() < max
            && let Some(mut next) = line.pop_front()
        {
            if self.can_carry(&next, now_ms) && next.purpose.request_ids().into_iter().all(&mut is_new) {
                (next.table, next.quorum, next.holds_queue) = (self.table.clone(), self.quorum, false);
                self.riders.push_back(next);
            } else {
                passed.push(next);
            }
        }
        passed.into_iter().rev().for_each(|other| line.push_front(other));
        self.riders.len() - before
    }

    /// The request ids of this request and of its riders.
    pub(super) fn request_ids(&self) -> Vec<u128> {
        let mut ids = self.purpose.request_ids();
        ids.extend(self.riders.iter().flat_map(|rider| rider.purpose.request_ids()));
        ids
    }

    /// Gives the round to a rider, because this request needs it no more. Returns this request, or `None` if it has to keep the round.
    pub(super) fn hand_over(self: &mut Box<Self>) -> Option<Box<Transaction>> {
        // An attempt keeps the gate of a partition that it has tried to lock.
        if self.purpose.is_lock() {
            return None;
        }
        // The round has the consistency level of its writes.
        let writer = self.riders.iter().position(|rider| rider.purpose.is_client_write());
        let mut next = self.riders.remove(writer.unwrap_or(0))?;
        next.riders = std::mem::take(&mut self.riders);
        next.holds_queue = std::mem::take(&mut self.holds_queue);
        next.holds_gate = writer.is_some() && std::mem::take(&mut self.holds_gate);
        (next.promises, next.has_prepared, next.ballot_min) = (self.promises, true, self.ballot_min);
        Some(std::mem::replace(self, next))
    }

    /// Takes note that replicas may accept the riders' mutations under this origin.
    pub(super) fn note_riders_proposed(&mut self, origin: Ballot) {
        for rider in &mut self.riders {
            if let Some(Verdict { result: Ok(outcome), is_in_proposal: true }) = &rider.verdict {
                rider.proposed.push((origin, outcome.clone()));
            }
        }
    }
}

impl Proposer {
    /// Lets waiting requests ride in the round that a request begins.
    pub(super) fn take_riders(&self, leader: &mut Transaction) {
        let purpose = &leader.purpose;
        let takes_riders = purpose.is_read() || purpose.is_client_write() || purpose.is_lock();
        if !takes_riders || leader.is_alone || Flaw::RoundsAreNotShared.is_planted() {
            return;
        }
        // The gate has the writes of a transactional table. All other requests wait in the queue.
        self.queues.take_riders(leader, self.dispatcher.now_ms());
        if leader.holds_gate && leader.purpose.is_client_write() {
            self.gates.take_riders(leader, self.dispatcher.now_ms());
        }
    }

    /// The read that travels with the prepare. A rider that it cannot serve returns to its line.
    pub(super) fn command_of_round(&self, leader: &mut Transaction, clock_s: i64) -> Option<ReadCommand> {
        let mut shared = leader.read_command(&self.context, clock_s);
        if leader.riders.is_empty() {
            return shared;
        }
        leader.command.clone_from(&shared);
        let mut unserved = Line::new();
        for mut rider in std::mem::take(&mut leader.riders) {
            rider.command = rider.read_command(&self.context, clock_s);
            let is_served = rider.command.as_ref().is_none_or(|command| widen(&mut shared, command));
            (if is_served { &mut leader.riders } else { &mut unserved }).push_back(rider);
        }
        self.context.attempts.riders.fetch_add(leader.riders.len() as u64, Ordering::Relaxed);
        self.return_to_line(leader, unserved);
        shared
    }

    /// Puts riders back into the line from which their leader has taken them.
    pub(super) fn return_to_line(&self, leader: &Transaction, mut riders: Line) {
        if riders.is_empty() {
            return;
        }
        debug_assert!(leader.holds_queue, "a request has riders only while it runs a round");
        riders.iter_mut().for_each(|rider| rider.verdict = None);
        let (writes, others): (Line, Line) =
            riders.into_iter().partition(|rider| leader.holds_gate && !rider.purpose.is_read());
        self.queues.put_back(leader, others);
        if !writes.is_empty() {
            self.gates.put_back(leader, writes);
        }
    }

    /// Puts all riders of a round back into their line.
    pub(super) fn return_riders(&self, leader: &mut Transaction) {
        let riders = std::mem::take(&mut leader.riders);
        self.return_to_line(leader, riders);
    }

    /// Answers the riders of a decided proposal that has none of their writes.
    pub(super) fn end_riders(&self, leader: &mut Transaction, turn: &mut WorkBatch) {
        for mut rider in std::mem::take(&mut leader.riders) {
            let Verdict { result, .. } = rider.verdict.take().expect("a proposal has a verdict for each rider");
            self.conclude_request(rider, result, turn);
        }
    }
}
