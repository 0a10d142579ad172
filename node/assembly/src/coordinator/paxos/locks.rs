//! A request that meets a transaction's lock waits. After the lock's deadline, it starts the [`recovery`](super::recovery) of that lock.

use starling_coordinate::paxos::outcome::Outcome;
use starling_message::attempt::LaterLock;
use starling_planted::Flaw;

use super::purpose::Purpose;
use super::riders::Line;
use super::round::Round;
use super::step::Seen;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// The longest pause between two looks at a lock, in milliseconds.
const POLL_MS_MAX: u64 = 16;

impl Proposer {
    /// Ends a round that has found another attempt's lock, and tries again later. The request must leave the queue, or it would
    /// keep this node from unlocking.
    pub(super) fn wait_for_lock(&self, round: Box<Round>, lock: LaterLock, is_clean: bool, turn: &mut WorkBatch) {
        self.release(&round, is_clean, turn);
        let mut transaction = round.transaction;
        self.met_locks.note(transaction.token, self.dispatcher.now_ms());
        if self.is_abandoned(&lock) {
            self.recover(&transaction.table, (transaction.token, &transaction.key), lock.clone(), turn);
        }
        // The riders of a read have all found the lock. Other riders may not have to wait for it.
        let riders = if transaction.purpose.is_read() { std::mem::take(&mut transaction.riders) } else { Line::new() };
        // The pauses begin anew with each lock, so that a request which has waited long is not absent when its turn comes.
        let polls = transaction.polls.filter(|(attempt, _)| *attempt == lock.attempt).map_or(1, |(_, polls)| polls + 1);
        (transaction.polls, transaction.retries) = (Some((lock.attempt, polls)), 0);
        let pause_ms = POLL_MS_MAX.min(1 << polls.min(16));
        if Flaw::WaiterKeepsQueue.is_planted() {
            transaction.riders = riders;
            return self.dispatcher.pause(pause_ms, turn, |this, turn| this.proposer.prepare(transaction, turn));
        }
        self.leave_queue(&mut transaction, turn);
        let all = std::iter::once(transaction).chain(riders);
        let waiters = Vec::from_iter(all.filter_map(|request| self.unless_blocked(request, &lock, turn)));
        if !waiters.is_empty() {
            self.dispatcher.pause(pause_ms, turn, |this, turn| {
                waiters.into_iter().for_each(|request| this.proposer.enqueue(request, turn));
            });
        }
    }

    /// Returns a request that has found a lock, if it may wait. Otherwise ends it.
    fn unless_blocked(
        &self,
        mut request: Box<Transaction>,
        lock: &LaterLock,
        turn: &mut WorkBatch,
    ) -> Option<Box<Transaction>> {
        if let Purpose::Step(step) = &mut request.purpose
            && !step.waits
        {
            step.seen = Some(Seen::blocked(request.table.table, Some(lock.clone())));
            self.end(request, Ok(Outcome::Applied(None)), turn);
            return None;
        }
        self.note_wait(&mut request);
        // Without a promise, a read would lose its turn to the next lock.
        request.promises = true;
        Some(request)
    }
}
