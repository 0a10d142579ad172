//! Evaluates an attempt that has its locks, stores the decision, and then applies and unlocks all partitions at once.
//!
//! The decision collects its promises during the check, and the applying rounds collect theirs during the decision.

use starling_cql_lite::protocol::error::CqlError;
use starling_message::Payload;
use starling_message::attempt::{Commit, Decided, LaterLock, Part};
use starling_ordering::time::Stamp;
use starling_query::plan::transaction::{Effects, Participant};
use starling_ring::ConsistencyLevel;
use starling_storage::model::{Mutation, TableRef};

use super::admission::with_room;
use super::checking::Obstacle;
use super::result::stored_result;
use super::state::{Attempt, ClaimState};
use super::{Results, join};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::ballots::STAMP_STEP;
use crate::coordinator::paxos::early_step::EarlyStep;
use crate::coordinator::paxos::open_round::OpenRound;
use crate::coordinator::paxos::step::{Action, AfterStep, Step};
use crate::coordinator::paxos::{Proposer, dropped};
use crate::coordinator::write::legs::{mutation_bytes_max, too_large};
use crate::coordinator::write::preparation::Origin;

/// The result and the writes of an attempt that commits.
struct Changes {
    stamp: Stamp,
    effects: Effects,
    /// The mutations of each participant.
    mutations: Vec<Vec<Mutation>>,
}

/// The step that applies the mutations of a participant.
struct Application {
    at: usize,
    step: EarlyStep,
    /// Whether it changes rows, so that the client has to wait for it.
    is_awaited: bool,
}

impl Proposer {
    /// Evaluates an attempt that holds all locks and has read everything, and decides it.
    pub(super) fn conclude(&self, mut attempt: Box<Attempt>, turn: &mut WorkBatch) {
        if let Some(stored) = attempt.stored.take() {
            // The earlier attempt has no lock any more, so it is applied everywhere.
            attempt.request.charge(&attempt.reading);
            self.unlock_all(&mut attempt, turn);
            return self.repeat_result(attempt.request, &stored, attempt.covers_level, turn);
        }
        let is_outdated = attempt.reading.is_outdated_at(self.read_time_s(&attempt.request));
        let locked = attempt.claims.iter().flatten().map(|claim| claim.table);
        if is_outdated || locked.chain(attempt.versions.tables()).any(|table| self.is_gone(table)) {
            return self.try_again(attempt, None, turn);
        }
        let (level, cluster) = (attempt.request.level, self.context.cluster_state());
        let origin =
            Origin::Proposal { voters: ConsistencyLevel::Quorum, commit: (!attempt.covers_level).then_some(level) };
        let evaluated = self.commit_of(&attempt);
        let can_propose = |open| evaluated.as_ref().is_ok_and(|(commit, _)| self.can_propose(&attempt, open, commit));
        let can_propose = attempt.open.as_ref().is_some_and(can_propose);
        let prepared = evaluated.and_then(|(commit, changes)| {
            Ok((self.dispatcher.prepare_write(&*cluster.ok_or_else(dropped)?, commit, origin)?, changes))
        });
        // An error counts only if it comes from values that were current together.
        if let Some(open) = attempt.open.take_if(|_| !can_propose || prepared.is_err()) {
            return self.lock_decider(attempt, open, turn);
        }
        let (commit, changes) = match prepared {
            Ok(prepared) => prepared,
            // The error may come from values that were never current together.
            Err(error) if attempt.needs_check() => {
                return self.check(attempt, turn, |this, attempt, checked, turn| {
                    this.give_way(attempt, checked.err().unwrap_or(Obstacle::Failed(error)), turn);
                });
            }
            Err(error) => return self.abort(attempt, error, turn),
        };
        let limits = (attempt.request.deadline_ms, attempt.request.call.trace);
        self.dispatcher.when_ready(commit, limits, turn, move |this, commit, turn| match commit {
            Ok(commit) if can_propose => this.proposer.commit_at_decider(attempt, commit.into_inner(), changes, turn),
            Ok(commit) => this.proposer.begin_decision(attempt, commit.into_inner(), changes, turn),
            Err(error) => this.proposer.abort(attempt, error, turn),
        });
    }

    /// The decision to commit, the result, and the mutations of each participant. Whatever may refuse a write happens here.
    fn commit_of(&self, attempt: &Attempt) -> Result<(Commit, Changes), CqlError> {
        let (Attempt { request, reading, .. }, clock) = (attempt, &self.context.clock);
        let (issued, participants) = (clock.issue()?, request.bound.participants());
        let clock_s = clock.stamp_time.issued_s(issued);
        let lowest = || issued.max(attempt.ballot.saturating_add(STAMP_STEP)).max(self.above_future_data());
        let mut stamp = attempt.open.as_ref().map_or_else(lowest, OpenRound::ballot);
        let evaluate = |stamp| request.bound.evaluate(reading, stamp, request.now_s.unwrap_or(clock_s), clock_s);
        let (mut effects, first_stamp) = (evaluate(stamp)?, stamp);
        for (at, mutation) in &effects.mutations {
            let hiding = self.hiding_timestamp(&participants[*at].table, reading.data(*at), mutation)?;
            stamp = stamp.max(hiding.map_or(0, |timestamp| timestamp.saturating_add(STAMP_STEP)));
        }
        if stamp > first_stamp {
            effects = evaluate(stamp)?;
        }
        let mut mutations = vec![Vec::new(); participants.len()];
        for (at, mut mutation) in std::mem::take(&mut effects.mutations) {
            mutation.table = attempt.locked_table(at);
            self.context.watermark.date_deletions(&mut mutation.partition, participants[at].table.options.gc_grace_s);
            mutations[at].push(mutation);
        }
        if let Some(id) = request.request_id {
            let (home, kept) = (request.bound.home(), mutations.iter().flatten().filter(|_| !attempt.covers_level));
            let mut record =
                stored_result(&self.context, (&participants[home].table, &request.bound), (id, stamp), &effects, kept)?;
            record.table.incarnation = attempt.locked_table(home).incarnation;
            mutations[home].push(record);
        }
        let mut parts = Vec::new();
        for (at, own) in mutations.iter().enumerate().filter(|(_, own)| !own.is_empty()) {
            let (participant, table) = (&participants[at], attempt.locked_table(at));
            let (encoded, max) = (
                Vec::from_iter(own.iter().map(|one| Payload(one.encode()))),
                mutation_bytes_max(&self.context, &participant.table),
            );
            if let Some(large) = encoded.iter().find(|one| one.0.len() > max) {
                return Err(too_large(large.0.len(), max));
            }
            parts.push(Part {
                table: (table.id.0, table.incarnation),
                key: Payload(participant.key.clone()),
                mutations: encoded,
            });
        }
        Ok((Commit { stamp, parts }, Changes { stamp, effects, mutations }))
    }

    fn begin_decision(&self, attempt: Box<Attempt>, commit: Commit, changes: Changes, turn: &mut WorkBatch) {
        let Some(decisions) = self.decisions_of(&attempt.participant(0).table) else {
            return self.abort(attempt, dropped(), turn);
        };
        let (lock, trace, deadline_ms) = (&attempt.lock, attempt.request.call.trace, attempt.request.deadline_ms);
        let action = Action::Decide { lock: lock.clone(), commit: Some(commit) };
        let (decision, step) =
            EarlyStep::new(|then| Step::new(action, trace, then).at_decision(decisions, lock, deadline_ms));
        self.enqueue(step, turn);
        if !attempt.needs_check() {
            return self.propose_commit(attempt, decision, changes, turn);
        }
        self.check(attempt, turn, |this, attempt, checked, turn| match checked {
            Ok(()) => this.propose_commit(attempt, decision, changes, turn),
            Err(obstacle) => {
                decision.cancel(this, turn);
                this.give_way(attempt, obstacle, turn);
            }
        });
    }

    /// The applying rounds begin only after the check. They hold up their partitions' queues, in which the check of another attempt may wait.
    fn propose_commit(&self, attempt: Box<Attempt>, decision: EarlyStep, changes: Changes, turn: &mut WorkBatch) {
        let pending = self.begin_applying(&attempt, changes, turn);
        let then: AfterStep = Box::new(move |this, ended, turn| {
            let is_committed = ended.map(|seen| {
                let decided = seen.decision_for(&attempt.lock);
                debug_assert_ne!(decided, Decided::NotYet, "the step has stored a decision, or has found one");
                matches!(decided, Decided::Commit(_))
            });
            this.on_decided(attempt, pending, is_committed, turn);
        });
        decision.go_on(self, then, 0, turn);
    }

    /// Proposes the commit in the open round of the deciding partition, together with that partition's writes.
    fn commit_at_decider(&self, mut attempt: Box<Attempt>, commit: Commit, mut changes: Changes, turn: &mut WorkBatch) {
        let mut mutations = std::mem::take(&mut changes.mutations[attempt.last()]);
        let Some(record) = self.commit_record(&attempt, commit) else {
            return self.abort(
                attempt,
                CqlError::Server("the commit of the transaction cannot be stored".into()),
                turn,
            );
        };
        // Replicas look for the commit in the last mutation.
        mutations.push(record);
        let open = attempt.open.take().expect("the attempt has kept the round since its evaluation");
        let pending = self.begin_applying(&attempt, changes, turn);
        let then: AfterStep = Box::new(move |this, ended, turn| {
            this.on_decided(attempt, pending, ended.map(|seen| seen.has_committed), turn);
        });
        open.commit(self, mutations, then, turn);
    }

    /// Lets the steps that apply a commit collect their promises.
    fn begin_applying(&self, attempt: &Attempt, changes: Changes, turn: &mut WorkBatch) -> (Effects, Vec<Application>) {
        let (Changes { stamp, effects, mutations }, mut applications) = (changes, Vec::new());
        debug_assert!(stamp > attempt.ballot, "a commit is later than all that its attempt has read");
        for (at, own) in mutations.into_iter().enumerate().filter(|(_, own)| !own.is_empty()) {
            let is_awaited = own.iter().any(|mutation| mutation.table == attempt.locked_table(at));
            let (step, transaction) = EarlyStep::new(|then| self.unlocking(attempt, at, (stamp, own), then));
            self.enqueue(transaction, turn);
            applications.push(Application { at, step, is_awaited });
        }
        (effects, applications)
    }

    fn on_decided(
        &self,
        mut attempt: Box<Attempt>,
        (effects, applications): (Effects, Vec<Application>),
        is_committed: Result<bool, CqlError>,
        turn: &mut WorkBatch,
    ) {
        let has_decider = attempt.claims[attempt.last()].is_some_and(|claim| claim.state == ClaimState::Deciding);
        if let Ok(true) = is_committed {
            attempt.request.charge(&attempt.reading);
            return self.apply(attempt, effects, applications, turn);
        }
        applications.into_iter().for_each(|application| application.step.cancel(self, turn));
        let error = match is_committed {
            // Another round has come between the read and the proposal.
            Ok(_) if has_decider => return self.try_again(attempt, None, turn),
            Ok(_) => attempt.request.timeout(),
            Err(error) => error,
        };
        attempt.request.charge(&attempt.reading);
        if !matches!(error, CqlError::CasWriteUnknown { .. }) {
            return self.abort(attempt, error, turn);
        }
        for (at, claim) in attempt.claims.iter().enumerate().filter_map(|(at, claim)| Some((at, (*claim)?))) {
            if claim.state != ClaimState::Deciding {
                self.recover_later(attempt.participant(at), claim.table, &attempt.lock, turn);
            }
            self.leave_gate(&attempt.place(at), turn);
        }
        self.leave_window(&mut attempt.request, turn);
        let error = if attempt.request.bound.is_read_only() { attempt.request.timeout() } else { error };
        self.answer(attempt.request, Err(error));
    }

    /// Has the lock of a partition removed as if its coordinator were gone.
    fn recover_later(&self, participant: &Participant, locked: TableRef, lock: &LaterLock, turn: &mut WorkBatch) {
        let cluster = self.context.cluster_state();
        if let Some(table) =
            cluster.as_ref().and_then(|cluster| cluster.table(locked.id)).filter(|table| table.table == locked)
        {
            self.recover(table, (participant.token, &participant.key), lock.clone(), turn);
        }
    }

    /// Applies a committed attempt. The client waits for the partitions whose rows change.
    fn apply(&self, mut attempt: Box<Attempt>, effects: Effects, applications: Vec<Application>, turn: &mut WorkBatch) {
        let claims = attempt.claims.clone();
        for Application { at, .. } in &applications {
            attempt.claims[*at] = None;
            self.leave_gate(&attempt.place(*at), turn);
        }
        // Above a quorum, one silent replica would make all applications slow.
        let mut room = if attempt.covers_level {
            attempt.request.room.as_mut().map(|room| room.split(applications.len()))
        } else {
            None
        };
        self.give_up_claims(&mut attempt, turn);
        let written = Vec::from_iter(applications.iter().map(|one| one.at));
        let (Attempt { request, lock, key_group, .. }, deadline_ms) = (*attempt, self.dispatcher.write_deadline_ms());
        let done = move |this: &Proposer, results: Results, turn: &mut WorkBatch| {
            let mut result = Ok((effects.is_applied, effects.cells));
            for (at, error) in results.into_iter().filter_map(|(at, ended)| Some((at, ended.err()?))) {
                let Some(claim) = claims[at].filter(|claim| !this.is_gone(claim.table)) else { continue };
                this.recover_later(&request.bound.participants()[at], claim.table, &lock, turn);
                result = Err(this.missed_level(&request, Some(error)));
            }
            if let Some(group) = key_group {
                this.free_key_when_applied((&request, lock, group), &written, turn);
            }
            this.answer(request, result);
        };
        let (awaited, others): (Vec<_>, Vec<_>) = applications.into_iter().partition(|one| one.is_awaited);
        others
            .into_iter()
            .for_each(|one| one.step.go_on(self, with_room(&mut room, Box::new(|_, _, _| {})), deadline_ms, turn));
        if awaited.is_empty() {
            return done(self, Vec::new(), turn);
        }
        let after = join(awaited.len(), done);
        awaited
            .into_iter()
            .for_each(|one| one.step.go_on(self, with_room(&mut room, after(one.at)), deadline_ms, turn));
    }
}
