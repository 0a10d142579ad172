//! Removes a lock whose coordinator is gone. It aborts the lock's attempt unless that is decided, and carries out the decision for one
//! partition. A failure is left to the next waiter, or to the sweep.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_catalog::schema::{Companion, Table};
use starling_coordinate::paxos::note;
use starling_message::attempt::{Commit, Decided, Decider, LaterLock};
use starling_planted::Flaw;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::Mutation;

use super::gate::Place;
use super::step::{Action, AfterStep, Step};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// The abandoned locks that this node is removing.
#[derive(Default)]
pub(super) struct Recoveries(Mutex<BTreeSet<(u128, Place)>>);

/// An abandoned lock, and its partition.
struct Recovery {
    table: Arc<Table>,
    token: Token,
    key: Bytes,
    lock: LaterLock,
}

impl Recovery {
    fn entry(&self) -> (u128, Place) {
        (self.lock.attempt, (self.table.table.id, self.token, self.key.clone()))
    }

    /// The mutations of a commit for this partition; `None` if they are damaged.
    fn part_of(&self, commit: &Commit) -> Option<Vec<Mutation>> {
        let encoded = commit.mutations_of((self.table.table.id.0, self.table.table.incarnation), &self.key);
        encoded.iter().map(|mutation| Mutation::decode(&mutation.0).ok()).collect()
    }
}

impl Proposer {
    /// Whether the coordinator of a lock has had its time. Ending an attempt is safe at any time, so a wrong clock does no harm.
    pub(super) fn is_abandoned(&self, lock: &LaterLock) -> bool {
        self.context.clock.stamp_now() > lock.deadline || !self.context.clock.is_plausible(lock.began)
    }

    /// Begins to remove a lock, unless this node is doing that already.
    pub(super) fn recover(
        &self,
        table: &Arc<Table>,
        (token, key): (Token, &Bytes),
        lock: LaterLock,
        turn: &mut WorkBatch,
    ) {
        let recovery = Recovery { table: table.clone(), token, key: key.clone(), lock };
        if !self.recoveries.0.lock().insert(recovery.entry()) {
            return;
        }
        match recovery.lock.decider.clone().filter(|_| !Flaw::RecoveryIgnoresDecider.is_planted()) {
            Some(decider) => self.ask_decider(recovery, decider, turn),
            None => self.propose_abort(recovery, turn),
        }
    }

    /// Without a commit at its deciding partition, the attempt may still have locked that partition and used the table of decisions.
    fn ask_decider(&self, recovery: Recovery, decider: Decider, turn: &mut WorkBatch) {
        let Some(state) = recovery.table.companion(Companion::Paxos) else { return self.end_recovery(&recovery) };
        let (table, commit) = (recovery.table.clone(), note::slot_of_commit(state, &decider, recovery.lock.attempt));
        let then: AfterStep = Box::new(move |this, ended, turn| {
            let record = ended.map(|seen| seen.data.and_then(|mut data| data.partitions.pop()));
            match record.map(|record| record.as_ref().map_or(Ok(None), note::commit_of)) {
                Ok(Ok(None)) => this.propose_abort(recovery, turn),
                Ok(Ok(Some(commit))) => this.carry_out(recovery, Decided::Commit(&commit), turn),
                Ok(Err(_)) | Err(_) => this.end_recovery(&recovery),
            }
        });
        let step = Step::new(Action::Fence { commit, ballot_max: decider.ballot_max }, None, then);
        let (place, deadline_ms) = ((decider.token, decider.key.0), self.dispatcher.write_deadline_ms());
        self.enqueue(step.at(table, place, ConsistencyLevel::Quorum, deadline_ms), turn);
    }

    fn propose_abort(&self, recovery: Recovery, turn: &mut WorkBatch) {
        let Some(decisions) = self.decisions_of(&recovery.table) else { return self.end_recovery(&recovery) };
        let lock = recovery.lock.clone();
        let then: AfterStep = Box::new(move |this, ended, turn| {
            let decided = ended.as_ref().map_or(Decided::NotYet, |seen| seen.decision_for(&recovery.lock));
            this.carry_out(recovery, decided, turn);
        });
        let step = Step::new(Action::Decide { lock: lock.clone(), commit: None }, None, then);
        self.enqueue(step.at_decision(decisions, &lock, self.dispatcher.write_deadline_ms()), turn);
    }

    fn carry_out(&self, recovery: Recovery, decided: Decided<'_>, turn: &mut WorkBatch) {
        let writes = match decided {
            Decided::Commit(commit) => recovery.part_of(commit).map(|mutations| (commit.stamp, mutations)),
            Decided::NoWrites => Some((0, Vec::new())),
            Decided::NotYet => None,
        };
        let Some((stamp, mutations)) = writes else { return self.end_recovery(&recovery) };
        let (attempt, is_committed) = (recovery.lock.attempt, matches!(decided, Decided::Commit(_)));
        let (table, place) = (recovery.table.clone(), (recovery.token, recovery.key.clone()));
        let then: AfterStep = Box::new(move |this, ended, _| {
            this.end_recovery(&recovery);
            if ended.is_ok_and(|seen| seen.is_locked_by(attempt)) {
                let (attempts, Recovery { table, token, key, .. }) = (&this.context.attempts, recovery);
                (if is_committed { &attempts.finished } else { &attempts.aborted }).fetch_add(1, Ordering::Relaxed);
                attempts.note_contended(this.context.now().us, (table.table.id, token, &key), true);
            }
        });
        let step = Step::new(Action::Unlock { attempt, stamp, mutations, is_recovery: true }, None, then);
        self.enqueue(step.at(table, place, ConsistencyLevel::Quorum, self.dispatcher.write_deadline_ms()), turn);
    }

    fn end_recovery(&self, recovery: &Recovery) {
        self.recoveries.0.lock().remove(&recovery.entry());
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
