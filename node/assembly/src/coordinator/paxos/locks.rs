//! A request that meets a transaction's lock waits. After the lock's deadline, the request finishes or aborts that transaction.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_coordinate::paxos::outcome::Outcome;
use starling_message::attempt::{Commit, Decided, LaterLock};
use starling_planted::Flaw;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::Mutation;

use super::gate::Place;
use super::purpose::Purpose;
use super::riders::Line;
use super::round::Round;
use super::step::{Action, Ends, Seen, Step};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// The longest pause between two looks at a lock, in milliseconds.
const POLL_MS_MAX: u64 = 16;

/// The abandoned locks that this node is removing.
#[derive(Default)]
pub(super) struct Recoveries(Mutex<BTreeSet<(u128, Place)>>);

impl Proposer {
    /// Ends a round that has found another attempt's lock, and tries again later. The request must leave the queue, or it would
    /// keep this node from unlocking.
    pub(super) fn wait_for_lock(&self, round: Box<Round>, lock: LaterLock, is_clean: bool, turn: &mut WorkBatch) {
        self.release(&round, is_clean, turn);
        let mut transaction = round.transaction;
        self.met_locks.note(transaction.token, self.dispatcher.now_ms());
        if self.is_abandoned(&lock) {
            self.recover(&transaction.table, (transaction.token, &transaction.key), lock, turn);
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
        let waiters = Vec::from_iter(all.filter_map(|request| self.unless_blocked(request, lock, turn)));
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
        lock: LaterLock,
        turn: &mut WorkBatch,
    ) -> Option<Box<Transaction>> {
        if let Purpose::Step(step) = &mut request.purpose
            && !step.waits
        {
            step.seen = Some(Seen::blocked(request.table.table, Some(lock)));
            self.end(request, Ok(Outcome::Applied(None)), turn);
            return None;
        }
        self.note_wait(&mut request);
        // Without a promise, a read would lose its turn to the next lock.
        request.promises = true;
        Some(request)
    }

    /// Whether the coordinator of a lock has had its time. Ending an attempt is safe at any time, so a wrong clock does no harm.
    pub(super) fn is_abandoned(&self, lock: &LaterLock) -> bool {
        self.context.clock.stamp_now() > lock.deadline || !self.context.clock.is_plausible(lock.began)
    }

    /// Aborts an attempt unless it is decided, and carries out the decision for one partition. A failure is left to the next
    /// waiter, or to the sweep.
    pub(super) fn recover(
        &self,
        table: &Arc<Table>,
        (token, key): (Token, &Bytes),
        lock: LaterLock,
        turn: &mut WorkBatch,
    ) {
        let entry = (lock.attempt, (table.table.id, token, key.clone()));
        if !self.recoveries.0.lock().insert(entry.clone()) {
            return;
        }
        let (owner, key) = (table.clone(), key.clone());
        let then = Box::new(move |this: &Proposer, ends: Ends, turn: &mut WorkBatch| {
            let decided = ends.ok().and_then(|seen| match seen.decision_for(&lock) {
                Decided::Commit(commit) => Some((commit.stamp, Some(part_of(commit, &owner, &key)?))),
                Decided::NoWrites => Some((0, None)),
                Decided::NotYet => None,
            });
            let Some((stamp, mutations)) = decided else {
                this.recoveries.0.lock().remove(&entry);
                return;
            };
            let is_committed = mutations.is_some();
            let action = Action::Unlock {
                attempt: lock.attempt,
                stamp,
                mutations: mutations.unwrap_or_default(),
                is_recovery: true,
            };
            let then = Box::new(move |this: &Proposer, ends: Ends, _: &mut WorkBatch| {
                this.recoveries.0.lock().remove(&entry);
                if ends.is_ok_and(|seen| seen.is_locked_by(lock.attempt)) {
                    let (attempts, (table, token, key)) = (&this.context.attempts, entry.1);
                    (if is_committed { &attempts.finished } else { &attempts.aborted }).fetch_add(1, Ordering::Relaxed);
                    attempts.note_contended(this.context.now().us, (table, token, &key), true);
                }
            });
            let deadline_ms = this.dispatcher.write_deadline_ms();
            this.enqueue(
                Step::new(action, None, then).at(owner, (token, key), ConsistencyLevel::Quorum, deadline_ms),
                turn,
            );
        });
        let step = Step::new(Action::Decide { lock, commit: None }, None, then);
        match self.decisions_of(table) {
            Some(decisions) => {
                self.enqueue(step.at_decision(decisions, &lock, self.dispatcher.write_deadline_ms()), turn)
            }
            None => step.fail(self, super::dropped(), turn),
        }
    }

    /// The table with the decisions of the attempts that lock partitions of `table`.
    pub(super) fn decisions_of(&self, table: &Table) -> Option<Arc<Table>> {
        self.context.cluster_state()?.table(table.decisions_id()?).cloned()
    }
}

impl Step {
    /// The request that runs this step on the decision of a lock's attempt.
    pub fn at_decision(self, decisions: Arc<Table>, lock: &LaterLock, deadline_ms: u64) -> Box<Transaction> {
        let key = Bytes::copy_from_slice(&lock.decision_key.to_be_bytes());
        self.at(decisions, (lock.token, key), ConsistencyLevel::Quorum, deadline_ms)
    }
}

/// The mutations of a commit for one partition; `None` if they are damaged.
pub(super) fn part_of(commit: &Commit, table: &Table, key: &[u8]) -> Option<Vec<Mutation>> {
    let encoded = commit.mutations_of((table.table.id.0, table.table.incarnation), key);
    encoded.iter().map(|mutation| Mutation::decode(&mutation.0).ok()).collect()
}
