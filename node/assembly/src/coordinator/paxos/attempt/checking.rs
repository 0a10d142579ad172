//! Reads the partitions that an attempt does not write, without locks, and checks that they have not changed.
//!
//! The check begins when the attempt has all its locks and has read everything. If it finds each partition unchanged and without a
//! write lock, all that the attempt has read was current when the check began. The transaction takes effect at that moment.
//! These steps never wait for a lock, because their attempt holds locks.

use starling_cql_lite::protocol::error::CqlError;
use starling_message::attempt::LaterLock;
use starling_planted::Flaw;

use super::state::{Attempt, ClaimState};
use super::{Results, join};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::step::{Action, AfterStep, Seen};
use crate::coordinator::paxos::{Proposer, Transaction};

/// Why an attempt cannot go on.
pub(super) enum Obstacle {
    Changed,
    /// Another attempt has locked this participant.
    Locked(usize),
    Failed(CqlError),
}

impl Attempt {
    /// The step that runs a participant's next command, and locks the participant if it needs that.
    pub(super) fn next_step(&self, at: usize) -> impl FnOnce(AfterStep) -> Box<Transaction> + use<> {
        let lock = LaterLock { is_read_lock: !self.may_write(at), ..self.lock.clone() };
        let (command, request_id) = (self.reading.next_command(at), self.request_id_at(at));
        let action = match self.needs_lock(at) {
            true => Action::Lock { lock, command, request_id },
            false => Action::Read(command),
        };
        self.request.step(at, action)
    }

    /// One partition that was read under all locks needs no check.
    pub(super) fn needs_check(&self) -> bool {
        (self.has_read_early || self.unlocked().count() > 1) && !Flaw::ReadsAreNotChecked.is_planted()
    }
}

impl Proposer {
    /// Runs the remaining commands of an attempt that has all its locks, and then concludes it.
    pub(super) fn read_rest(&self, mut attempt: Box<Attempt>, turn: &mut WorkBatch) {
        let unfinished = (0..attempt.claims.len()).filter(|at| attempt.reading.next_command(*at).is_some());
        let steps = Vec::from_iter(unfinished.map(|at| (at, attempt.next_step(at))));
        if steps.is_empty() {
            return self.conclude(attempt, turn);
        }
        if let Some(open) = attempt.open.take() {
            return self.lock_decider(attempt, open, turn);
        }
        self.run_pass(attempt, steps, turn, |this, attempt, passed, turn| match passed {
            Ok(()) => this.read_rest(attempt, turn),
            Err(obstacle) => this.give_way(attempt, obstacle, turn),
        });
    }

    /// Checks the partitions that an attempt has read without locks. The attempt must [need](Attempt::needs_check) that.
    pub(super) fn check(
        &self,
        attempt: Box<Attempt>,
        turn: &mut WorkBatch,
        then: impl FnOnce(&Proposer, Box<Attempt>, Result<(), Obstacle>, &mut WorkBatch) + Send + 'static,
    ) {
        let steps = Vec::from_iter(attempt.unlocked().map(|at| (at, attempt.request.step(at, Action::Read(None)))));
        self.run_pass(attempt, steps, turn, then);
    }

    fn run_pass(
        &self,
        mut attempt: Box<Attempt>,
        steps: Vec<(usize, impl FnOnce(AfterStep) -> Box<Transaction>)>,
        turn: &mut WorkBatch,
        then: impl FnOnce(&Proposer, Box<Attempt>, Result<(), Obstacle>, &mut WorkBatch) + Send + 'static,
    ) {
        let after = join(steps.len(), move |this, results, turn| {
            let passed = this.take_pass(&mut attempt, results);
            then(this, attempt, passed, turn);
        });
        for (at, step) in steps {
            let mut transaction = step(after(at));
            transaction.set_waits(false);
            self.enqueue(transaction, turn);
        }
    }

    fn take_pass(&self, attempt: &mut Attempt, results: Results) -> Result<(), Obstacle> {
        for (at, ended) in results {
            let seen = ended.map_err(Obstacle::Failed)?;
            if seen.is_blocked {
                return Err(Obstacle::Locked(at));
            }
            if !attempt.needs_lock(at) && attempt.versions.has_changed(at, &seen) {
                return Err(Obstacle::Changed);
            }
            self.take_read(attempt, at, seen).map_err(Obstacle::Failed)?;
        }
        Ok(())
    }

    /// Takes what a step has read of a participant.
    pub(super) fn take_read(&self, attempt: &mut Attempt, at: usize, seen: Seen) -> Result<(), CqlError> {
        if attempt.needs_lock(at) {
            match attempt.claims[at].is_some_and(|claim| claim.state == ClaimState::Deciding) {
                true => attempt.versions.note(at, &seen),
                false => attempt.ballot = attempt.ballot.max(seen.ballot),
            }
            attempt.covers_level &= seen.covers_level;
            attempt.stored = attempt.stored.take().or(seen.stored);
        } else {
            attempt.versions.note(at, &seen);
            // A restore to a time must not have a transaction without the writes that it has read.
            if seen.last_write <= self.exceedable(&attempt.participant(at).table) {
                attempt.ballot = attempt.ballot.max(seen.last_write);
            }
        }
        seen.data.map_or(Ok(()), |data| attempt.reading.feed(at, data))
    }

    pub(super) fn give_way(&self, attempt: Box<Attempt>, obstacle: Obstacle, turn: &mut WorkBatch) {
        match obstacle {
            Obstacle::Changed => self.try_again(attempt, None, turn),
            Obstacle::Locked(at) => self.try_again(attempt, Some(at), turn),
            Obstacle::Failed(error) => self.abort(attempt, error, turn),
        }
    }
}
