//! Makes a proposal once its preparation as a write has ended.

use starling_coordinate::paxos::outcome::Outcome;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Proposal;
use starling_planted::Flaw;
use starling_ring::ConsistencyLevel::{LocalQuorum, Quorum};

use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::round::Round;
use crate::coordinator::paxos::step::Action;
use crate::coordinator::write::preparation::{Origin, Prepared, Ready};

impl Round {
    /// The origin of this round's own proposal.
    pub fn origin(&self) -> Origin {
        if matches!(self.transaction.purpose.action(), Some(Action::Unlock { .. } | Action::Commit { .. }))
            && !Flaw::ApplyChecksViewKeys.is_planted()
        {
            return Origin::UnfinishedProposal;
        }
        let voters = if self.transaction.datacenter.is_some() { LocalQuorum } else { Quorum };
        Origin::Proposal { voters, commit: (!self.setting.covers_level).then_some(self.transaction.level) }
    }
}

impl Proposer {
    /// Proposes the round's own outcome. `is_in_proposal` says whether the proposal has mutations of the leader.
    pub(super) fn propose_own(
        &self,
        round: Box<Round>,
        proposal: Prepared<Proposal>,
        (outcome, is_in_proposal): (Outcome, bool),
        turn: &mut WorkBatch,
    ) {
        self.when_ready(round, proposal, turn, move |this, mut round, proposal, turn| match proposal {
            Ok(proposal) => {
                if is_in_proposal {
                    round.transaction.proposed.push((round.setting.ballot, outcome.clone()));
                }
                round.transaction.note_riders_proposed(round.setting.ballot);
                this.propose(round, proposal, Some(outcome), turn);
            }
            Err(error) => this.give_up_round(*round, error, turn),
        });
    }

    /// Proposes again what an earlier round has left.
    pub(super) fn propose_again(&self, round: Box<Round>, proposal: Proposal, turn: &mut WorkBatch) {
        let proposal = match self.dispatcher.prepare_write(&round.setting.cluster, proposal, Origin::UnfinishedProposal)
        {
            Ok(proposal) => proposal,
            Err(error) => return self.give_up_round(*round, error, turn),
        };
        self.when_ready(round, proposal, turn, |this, round, proposal, turn| match proposal {
            Ok(proposal) => this.propose(round, proposal, None, turn),
            Err(_) => {
                let timeout = round.transaction.timeout();
                this.give_up_round(*round, timeout, turn);
            }
        });
    }

    fn when_ready(
        &self,
        round: Box<Round>,
        proposal: Prepared<Proposal>,
        turn: &mut WorkBatch,
        then: impl FnOnce(&Proposer, Box<Round>, Result<Ready<Proposal>, CqlError>, &mut WorkBatch) + Send + 'static,
    ) {
        if let Prepared::Ready(proposal) = proposal {
            return then(self, round, Ok(proposal), turn);
        }
        let limits = (round.transaction.deadline_ms, round.trace());
        self.dispatcher
            .when_ready(proposal, limits, turn, |this, proposal, turn| then(&this.proposer, round, proposal, turn));
    }

    fn give_up_round(&self, round: Round, error: CqlError, turn: &mut WorkBatch) {
        self.release(&round, false, turn);
        self.fail(round.transaction, error, turn);
    }
}
