//! A request that meets a transaction's lock waits. After the lock's deadline, the request finishes or aborts that transaction.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_message::attempt::{Commit, Lock, Note};
use starling_planted::Flaw;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::Mutation;

use super::gate::Place;
use super::round::Round;
use super::step::{Action, Ends, Step};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// The longest random pause between two looks at a lock, in milliseconds.
const POLL_MS_MAX: u64 = 16;

/// The abandoned locks that this node is removing.
#[derive(Default)]
pub(super) struct Recoveries(Mutex<BTreeSet<(u128, Place)>>);

impl Proposer {
    /// Ends a round that has found another attempt's lock, and tries again later. The request must leave the queue, or it would
    /// keep this node from unlocking.
    pub(super) fn wait_for_lock(&self, round: Box<Round>, lock: Lock, is_clean: bool, turn: &mut WorkBatch) {
        self.release(&round, is_clean, turn);
        let mut transaction = round.transaction;
        self.note_wait(&mut transaction);
        if self.is_abandoned(&lock) {
            self.recover(&transaction.table, (transaction.token, &transaction.key), lock, turn);
        }
        transaction.polls += 1;
        let pause_ms = 1 + self.context.platform.random() % (1 << transaction.polls.min(16)).min(POLL_MS_MAX);
        if Flaw::WaiterKeepsQueue.is_planted() {
            return self.dispatcher.pause(pause_ms, turn, |this, turn| this.proposer.prepare(transaction, turn));
        }
        self.leave_queue(&mut transaction, turn);
        self.dispatcher.pause(pause_ms, turn, |this, turn| this.proposer.enqueue(transaction, turn));
    }

    /// Whether the coordinator of a lock has had its time. Ending an attempt is safe at any time, so a wrong clock does no harm.
    pub(super) fn is_abandoned(&self, lock: &Lock) -> bool {
        self.context.clock.stamp_now() > lock.deadline || !self.context.clock.is_plausible(lock.began)
    }

    /// Aborts an attempt unless it is decided, and carries out the decision for one partition. A failure is left to the next
    /// waiter, or to the sweep.
    pub(super) fn recover(&self, table: &Arc<Table>, (token, key): (Token, &Bytes), lock: Lock, turn: &mut WorkBatch) {
        let entry = (lock.attempt, (table.table.id, token, key.clone()));
        if !self.recoveries.0.lock().insert(entry.clone()) {
            return;
        }
        let (owner, key) = (table.clone(), key.clone());
        let then = Box::new(move |this: &Proposer, ends: Ends, turn: &mut WorkBatch| {
            let decided = ends.result.ok().and_then(|seen| match seen.note? {
                Note::Committed(commit) => Some((commit.stamp, Some(part_of(&commit, &owner, &key)?))),
                _ => Some((0, None)),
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
                if ends.result.is_ok_and(|seen| seen.note == Some(Note::Locked(lock))) {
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
        self.decide_attempt(table, &lock, step, self.dispatcher.write_deadline_ms(), turn);
    }

    /// Runs a step on the decision of an attempt that has locked a partition of `table`.
    pub(super) fn decide_attempt(
        &self,
        table: &Table,
        lock: &Lock,
        step: Step,
        deadline_ms: u64,
        turn: &mut WorkBatch,
    ) {
        let cluster = self.context.cluster_state();
        let Some(decisions) = cluster.as_ref().and_then(|cluster| cluster.table(table.decisions_id()?)) else {
            return step.fail(self, super::dropped(), turn);
        };
        let key = Bytes::copy_from_slice(&lock.attempt.to_be_bytes());
        let transaction: Box<Transaction> =
            step.at(decisions.clone(), (lock.token, key), ConsistencyLevel::Quorum, deadline_ms);
        self.enqueue(transaction, turn);
    }
}

/// The mutations of a commit for one partition; `None` if they are damaged.
pub(super) fn part_of(commit: &Commit, table: &Table, key: &[u8]) -> Option<Vec<Mutation>> {
    let encoded = commit.mutations_of((table.table.id.0, table.table.incarnation), key);
    encoded.iter().map(|mutation| Mutation::decode(&mutation.0).ok()).collect()
}
