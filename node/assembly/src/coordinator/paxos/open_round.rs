//! A step that is about to lock a partition can pause instead, with its promises and its data. Its attempt then decides what the round
//! proposes: the lock, or the commit. The promises do the work of a lock, because the proposal fails if another round has come between.

use starling_coordinate::paxos::Findings;
use starling_coordinate::paxos::outcome::Outcome;
use starling_message::Ballot;
use starling_planted::Flaw;
use starling_storage::model::Mutation;

use super::purpose::Purpose;
use super::round::{Round, Setting};
use super::step::{Action, AfterStep, Seen, Step};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// It must be continued or cancelled, because it holds its partition's queue.
pub(super) struct OpenRound {
    round: Box<Round>,
    findings: Findings,
}

impl Transaction {
    fn step(&mut self) -> &mut Step {
        let Purpose::Step(step) = &mut self.purpose else { unreachable!("only the round of a step is left open") };
        step
    }

    /// Whether this is a commit that no replica may have accepted, after its proposal was rejected.
    pub(super) fn has_lost_commit(&self) -> bool {
        matches!(self.purpose.action(), Some(Action::Commit { .. }))
            && self.proposed.is_empty()
            && !Flaw::RejectedCommitPreparesAgain.is_planted()
    }
}

impl OpenRound {
    pub fn ballot(&self) -> Ballot {
        self.round.setting.ballot
    }

    /// Proposes the lock after all.
    pub fn lock(mut self, proposer: &Proposer, then: AfterStep, turn: &mut WorkBatch) {
        self.round.transaction.step().then = then;
        proposer.decide(self.round, &self.findings, turn);
    }

    /// Proposes mutations whose timestamp is the round's ballot.
    pub fn commit(mut self, proposer: &Proposer, mutations: Vec<Mutation>, then: AfterStep, turn: &mut WorkBatch) {
        let action = Action::Commit { ballot: self.ballot(), mutations };
        let step = self.round.transaction.step();
        (step.action, step.then, self.round.setting.command) = (action, then, None);
        proposer.decide(self.round, &self.findings, turn);
    }

    /// Ends the round without a proposal.
    pub fn cancel(self, proposer: &Proposer, turn: &mut WorkBatch) {
        proposer.cancel_round(self.round, &self.findings, turn);
    }
}

impl Proposer {
    /// Evaluates a round whose data is at a quorum, or hands it to the attempt of its step.
    pub(super) fn decide_or_leave_open(&self, mut round: Box<Round>, findings: Findings, turn: &mut WorkBatch) {
        let Some(mut seen) = seen_by_open_round(&mut round, &findings) else {
            return self.decide(round, &findings, turn);
        };
        let then = std::mem::replace(&mut round.transaction.step().then, Box::new(|_, _, _| {}));
        seen.open = Some(OpenRound { round, findings });
        self.dispatcher.pause(0, turn, move |this, turn| then(&this.proposer, Ok(seen), turn));
    }

    /// Ends a [lost](Transaction::has_lost_commit) commit. Another round could wait for a rival that waits for the attempt's other partitions.
    pub(super) fn give_up_commit(&self, mut round: Box<Round>, turn: &mut WorkBatch) {
        self.release(&round, false, turn);
        round.transaction.step().seen.iter_mut().for_each(|seen| seen.has_committed = false);
        self.end(round.transaction, Ok(Outcome::Applied(None)), turn);
    }

    /// Ends a round that has its promises, and fails its step.
    pub(super) fn cancel_round(&self, round: Box<Round>, findings: &Findings, turn: &mut WorkBatch) {
        self.release(&round, findings.is_clean(), turn);
        let timeout = round.transaction.timeout();
        self.fail(round.transaction, timeout, turn);
    }
}

/// `None` if the round cannot stay open. A commit waits only for a quorum, and stores no hints.
fn seen_by_open_round(round: &mut Round, findings: &Findings) -> Option<Seen> {
    let Purpose::Step(step) = &mut round.transaction.purpose else { return None };
    let Setting { ballot, all_vote, covers_level, is_shared, ref command, .. } = round.setting;
    let is_late = ballot > step.open_until.take()? && !Flaw::OpenRoundIgnoresFence.is_planted();
    if is_late || !all_vote || !covers_level || is_shared {
        return None;
    }
    let data = if let Some(command) = command { Some(findings.data(command)?) } else { None };
    let seen = Seen::of(step, round.transaction.table.table, (&round.setting, findings), data).ok()?;
    seen.note.is_none().then_some(seen)
}
