//! The state of one attempt at a transaction that takes locks, and the ways in which it ends without a commit.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::attempt::LaterLock;
use starling_ordering::time::Stamp;
use starling_planted::Flaw;
use starling_query::plan::transaction::{Participant, Reading};
use starling_ring::ConsistencyLevel;
use starling_storage::model::{Mutation, TableRef};

use super::admission::with_room;
use super::decision_keys::KeyGroup;
use super::{Request, Versions};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::gate::Place;
use crate::coordinator::paxos::open_round::OpenRound;
use crate::coordinator::paxos::step::{Action, AfterStep};
use crate::coordinator::paxos::{Proposer, Transaction};

/// After so many attempts have found a partition changed or locked that they only read, the next attempt locks all partitions.
pub(super) const CONFLICTS_MAX: u32 = 3;

pub(super) struct Attempt {
    pub request: Request,
    pub lock: LaterLock,
    /// Where the key of its decision returns to, if keys are being used again.
    pub key_group: Option<KeyGroup>,
    pub reading: Reading,
    /// For each participant whose gate this attempt holds.
    pub claims: Vec<Option<Claim>>,
    /// Of the participants that it has read without a lock.
    pub versions: Versions,
    /// Whether it has read such a participant before it had all locks.
    pub has_read_early: bool,
    /// Number of the earlier attempts that have met a conflict at such a participant.
    pub conflicts: u32,
    /// Whether it has sent its first batch of locks.
    pub has_begun: bool,
    /// The first participant at which the last batch was blocked.
    pub blocked_at: Option<usize>,
    /// The commit must be later than this: the ballots of the locks, and the writes that the attempt has read.
    pub ballot: Stamp,
    /// Whether a quorum meets the client's consistency level for all partitions.
    pub covers_level: bool,
    /// The result of an earlier attempt with the same request id.
    pub stored: Option<Bytes>,
    /// The round of its [deciding](super::deciding) partition, which is the last participant.
    pub open: Option<OpenRound>,
}

#[derive(Clone, Copy)]
pub(super) struct Claim {
    /// The incarnation that is locked.
    pub table: TableRef,
    pub state: ClaimState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimState {
    /// The attempt has only the gate.
    Unlocked,
    /// The step that locks has failed.
    Unknown,
    /// The partition's round is open, or has proposed the commit.
    Deciding,
    Locked,
}

impl Attempt {
    pub fn participant(&self, at: usize) -> &Participant {
        &self.request.bound.participants()[at]
    }

    /// The index of the last participant.
    pub fn last(&self) -> usize {
        self.claims.len() - 1
    }

    pub fn set_claim(&mut self, at: usize, state: ClaimState) {
        self.claims[at].iter_mut().for_each(|claim| claim.state = state);
    }

    pub fn place(&self, at: usize) -> Place {
        let Participant { table, token, key, .. } = self.participant(at);
        (table.table.id, *token, key.clone())
    }

    /// The request id, if this participant stores it.
    pub fn request_id_at(&self, at: usize) -> Option<u128> {
        self.request.request_id.filter(|_| at == self.request.bound.home())
    }

    pub fn may_write(&self, at: usize) -> bool {
        self.participant(at).is_written || self.request_id_at(at).is_some() || Flaw::ReadsAreLocked.is_planted()
    }

    pub fn needs_lock(&self, at: usize) -> bool {
        self.may_write(at) || self.conflicts >= CONFLICTS_MAX
    }

    /// The participants that it reads without a lock.
    pub fn unlocked(&self) -> impl Iterator<Item = usize> {
        (0..self.claims.len()).filter(|at| !self.needs_lock(*at))
    }

    pub fn locked_table(&self, at: usize) -> TableRef {
        self.claims[at].expect("an attempt writes only what it has locked").table
    }
}

impl Proposer {
    /// The step that writes a participant's mutations and unlocks it. `stamp` is 0 unless the attempt commits.
    pub(super) fn unlocking(
        &self,
        attempt: &Attempt,
        at: usize,
        (stamp, mutations): (Stamp, Vec<Mutation>),
        then: AfterStep,
    ) -> Box<Transaction> {
        let action = Action::Unlock { attempt: attempt.lock.attempt, stamp, mutations, is_recovery: false };
        let mut transaction = attempt.request.step(at, action)(then);
        transaction.deadline_ms = self.dispatcher.write_deadline_ms();
        transaction.level = if stamp > 0 { transaction.level } else { ConsistencyLevel::Quorum };
        transaction
    }

    /// Unlocks a participant without a write, and keeps its gate.
    pub(super) fn unlock(&self, attempt: &mut Attempt, at: usize, turn: &mut WorkBatch) {
        match attempt.claims[at].map(|claim| claim.state) {
            None | Some(ClaimState::Unlocked) => {}
            Some(ClaimState::Deciding) => attempt.open.take().into_iter().for_each(|open| open.cancel(self, turn)),
            Some(ClaimState::Unknown | ClaimState::Locked) => {
                let then = with_room(&mut attempt.request.room, Box::new(|_, _, _| {}));
                self.enqueue(self.unlocking(attempt, at, (0, Vec::new()), then), turn);
            }
        }
        attempt.set_claim(at, ClaimState::Unlocked);
    }

    /// Gives up the room, the locks and the gates that an attempt still has. A gate opens at once, because the next request queues behind the unlock.
    pub(super) fn give_up_claims(&self, attempt: &mut Attempt, turn: &mut WorkBatch) {
        for at in 0..attempt.claims.len() {
            self.unlock(attempt, at, turn);
            if attempt.claims[at].take().is_some() {
                self.leave_gate(&attempt.place(at), turn);
            }
        }
        self.leave_window(&mut attempt.request, turn);
    }

    /// Unlocks an attempt that has never proposed to commit, or whose abort is decided.
    pub(super) fn unlock_all(&self, attempt: &mut Attempt, turn: &mut WorkBatch) {
        self.free_key(attempt);
        self.give_up_claims(attempt, turn);
    }

    pub(super) fn abort(&self, mut attempt: Box<Attempt>, error: CqlError, turn: &mut WorkBatch) {
        self.unlock_all(&mut attempt, turn);
        let is_misleading = attempt.request.bound.is_read_only() && matches!(error, CqlError::WriteTimeout { .. });
        let error = if is_misleading { attempt.request.timeout() } else { error };
        self.answer(attempt.request, Err(error));
    }

    /// Gives up an attempt, and begins the next. If another attempt has locked the participant `blocked`, it first waits for that lock.
    pub(super) fn try_again(&self, mut attempt: Box<Attempt>, blocked: Option<usize>, turn: &mut WorkBatch) {
        self.context.attempts.restarts.fetch_add(1, Ordering::Relaxed);
        self.unlock_all(&mut attempt, turn);
        let Attempt { request, reading, conflicts, .. } = *attempt;
        request.charge(&reading);
        let Some(at) = blocked.filter(|_| conflicts + 1 < CONFLICTS_MAX) else {
            return self.begin_locking(request, conflicts + 1, turn);
        };
        let step = request.step(at, Action::Read(None));
        let waiting = step(Box::new(move |this, ended, turn| match ended {
            Ok(_) => this.begin_locking(request, conflicts + 1, turn),
            Err(error) => this.answer(request, Err(error)),
        }));
        self.admit(waiting, turn);
    }
}
