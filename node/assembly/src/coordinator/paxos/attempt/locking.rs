//! Locks and reads the partitions that an attempt writes, all at once if possible.
//!
//! A step waits for a lock only if its attempt holds no later lock, in the order of the participants. So there is no deadlock. A batch
//! of several steps does not wait. If one of them is blocked, the attempt gives back the locks after it, and waits there.

use starling_planted::Flaw;
use starling_query::plan::transaction::Reading;

use super::state::{Attempt, Claim, ClaimState};
use super::{Request, Results, Versions, join};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::purpose::Purpose;
use crate::coordinator::paxos::step::Seen;

impl Proposer {
    /// Begins an attempt. See [`Attempt::conflicts`].
    pub(super) fn begin_locking(&self, request: Request, conflicts: u32, turn: &mut WorkBatch) {
        let participants = request.bound.participants();
        debug_assert!(
            participants.is_sorted_by_key(|one| (one.table.table.id, one.token, &one.key)),
            "all attempts wait in one order, or they could deadlock"
        );
        let Some((lock, key_group)) = self.new_lock(&request) else { return self.read_twice(request, 0, turn) };
        let attempt = Attempt {
            lock,
            key_group,
            reading: Reading::new(&request.bound, self.read_time_s(&request)),
            claims: vec![None; participants.len()],
            versions: Versions::new(participants.len()),
            request,
            has_read_early: false,
            conflicts,
            has_begun: false,
            blocked_at: None,
            ballot: 0,
            covers_level: true,
            stored: None,
            open: None,
        };
        self.take_gates(Box::new(attempt), turn);
    }

    /// Takes the gates that an attempt lacks, in order, then its [room](super::admission), and then its locks.
    fn take_gates(&self, mut attempt: Box<Attempt>, turn: &mut WorkBatch) {
        for at in 0..attempt.claims.len() {
            if !attempt.needs_lock(at) || attempt.claims[at].is_some() {
                continue;
            }
            let claim = Some(Claim { table: attempt.participant(at).table.table, state: ClaimState::Unlocked });
            if self.gates.try_to_take(attempt.place(at), self.context.now().us) {
                attempt.claims[at] = claim;
                continue;
            }
            let has_other_gates = attempt.claims.iter().any(Option::is_some);
            let mut waiting = attempt.next_step(at)(Box::new(move |this, ended, turn| match ended {
                Ok(seen) if seen.has_gate => {
                    attempt.claims[at] = claim;
                    this.take_gates(attempt, turn);
                }
                Ok(_) => {
                    this.unlock_all(&mut attempt, turn);
                    this.read_once_more(attempt.request, turn);
                }
                Err(error) => this.abort(attempt, error, turn),
            }));
            if let Purpose::Step(step) = &mut waiting.purpose {
                step.has_other_gates = has_other_gates;
            }
            return self.admit(waiting, turn);
        }
        let partitions = if attempt.conflicts == 0 { attempt.claims.len() } else { 0 };
        self.when_admitted((partitions, attempt.request.deadline_ms), turn, |this, room, turn| match room {
            Ok(room) => {
                attempt.request.room = room;
                this.lock_next(attempt, turn);
            }
            Err(error) => this.abort(attempt, error, turn),
        });
    }

    /// Locks the next batch of participants. The first batch of a transaction also reads the participants that need no lock.
    fn lock_next(&self, mut attempt: Box<Attempt>, turn: &mut WorkBatch) {
        let is_missing = |at: &usize| {
            attempt.claims[*at].is_some_and(|claim| !matches!(claim.state, ClaimState::Locked | ClaimState::Deciding))
        };
        let mut locks = Vec::from_iter((0..attempt.claims.len()).filter(is_missing));
        if locks.is_empty() {
            // Other readers of these partitions need no locks of their own while they cannot change.
            if attempt.request.bound.is_read_only() && !Flaw::ReadsAreLocked.is_planted() {
                (0..attempt.claims.len()).for_each(|at| self.wake_readers(&attempt.place(at), turn));
            }
            return self.read_rest(attempt, turn);
        }
        // The first batch ends at a partition that was lately found locked, because the locks after it would probably be wasted.
        let (is_first, now_ms) = (!std::mem::replace(&mut attempt.has_begun, true), self.dispatcher.now_ms());
        let is_busy = |at: &usize| {
            attempt.blocked_at == Some(*at)
                || is_first && self.met_locks.is_recent(attempt.participant(*at).token, now_ms)
                || Flaw::LocksOneByOne.is_planted()
        };
        locks.truncate(locks.iter().position(is_busy).map_or(usize::MAX, |busy| busy + 1));
        let waits = locks.len() == 1 || Flaw::WaitsWithLaterLocks.is_planted();
        if is_first && locks.last() == Some(&attempt.last()) {
            attempt.lock.decider = self.decider_of(&attempt);
        }
        let (last, decider) = (attempt.last(), attempt.lock.decider.as_ref().filter(|_| is_first));
        let ballot_max = decider.map(|decider| decider.ballot_max);
        let reads_early = is_first && attempt.conflicts == 0;
        let batch = locks.into_iter().chain(attempt.unlocked().filter(|_| reads_early));
        let steps = Vec::from_iter(batch.map(|at| (at, attempt.needs_lock(at), attempt.next_step(at))));
        let after = join(steps.len(), |this, results, turn| this.on_locked(attempt, results, turn));
        for (at, is_lock, step) in steps {
            let mut transaction = step(after(at));
            transaction.set_waits(is_lock && waits);
            transaction.set_open_until(ballot_max.filter(|_| at == last));
            self.enqueue(transaction, turn);
        }
    }

    fn on_locked(&self, mut attempt: Box<Attempt>, results: Results, turn: &mut WorkBatch) {
        let mut failure = None;
        attempt.blocked_at = None;
        for (at, mut result) in results {
            let is_lock = attempt.needs_lock(at);
            if let Some(claim) = &mut attempt.claims[at] {
                match &mut result {
                    Ok(seen) if seen.is_blocked => {}
                    Ok(Seen { open: open @ Some(_), table, .. }) => {
                        (*claim, attempt.open) = (Claim { table: *table, state: ClaimState::Deciding }, open.take());
                    }
                    Ok(seen) => *claim = Claim { table: seen.table, state: ClaimState::Locked },
                    Err(_) => claim.state = ClaimState::Unknown,
                }
            }
            match result {
                Err(error) => failure = failure.or(Some(error)),
                Ok(_) if is_lock && attempt.blocked_at.is_some() => self.unlock(&mut attempt, at, turn),
                Ok(seen) if seen.is_blocked && is_lock => attempt.blocked_at = Some(at),
                // A participant that needs no lock is read again when the attempt has all locks.
                Ok(seen) if seen.is_blocked => {}
                Ok(seen) => {
                    attempt.has_read_early |= !is_lock;
                    failure = failure.or(self.take_read(&mut attempt, at, seen).err());
                }
            }
        }
        if attempt.blocked_at.is_some() {
            self.leave_window(&mut attempt.request, turn);
        }
        match failure {
            None => self.lock_next(attempt, turn),
            Some(error) => self.abort(attempt, error, turn),
        }
    }
}
