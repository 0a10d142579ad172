//! The second phase of Paxos: a quorum of the voters accepts a proposal.
//!
//! If a quorum is two voters, a voter near the coordinator accepts first. Each other voter then completes a quorum, and can commit
//! as it accepts. That saves the third round trip.

use starling_coordinate::paxos::outcome::Outcome;
use starling_coordinate::{Gather, Replica};
use starling_message::{PartitionStep, Proposal};
use starling_planted::{Bug, Flaw, is_planted};

use super::round::{Round, Setting};
use super::{Proposer, Transaction};
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::step::order;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::write::preparation::Ready;
use crate::replica::partition::Deferred;

impl Proposer {
    /// This node, or else the only voter in its datacenter, if that voter has just promised.
    pub(super) fn first_acceptor(&self, setting: &Setting, promises: &Gather) -> Option<Replica> {
        let Setting { voters, is_moving, cluster, .. } = setting;
        if voters.requirement.required() != 2 || *is_moving {
            return None;
        }
        let only_near_voter = || {
            let mut near = voters.alive().filter(|voter| voter.datacenter == cluster.local_datacenter_index());
            let only =
                near.next().filter(|_| near.next().is_none() && !Flaw::OnlyOwnReplicaAcceptsFirst.is_planted())?;
            promises.succeeded.iter().any(|(host, _)| *host == only.host).then_some(only)
        };
        voters.alive().find(|voter| voter.host == self.context.local).or_else(only_near_voter).copied()
    }

    /// Has a proposal accepted and committed. `outcome` is what it means for the client; `None` if it is an earlier round's.
    pub(super) fn propose(
        &self,
        round: Box<Round>,
        proposal: Ready<Proposal>,
        outcome: Option<Outcome>,
        turn: &mut WorkBatch,
    ) {
        let Setting { voters, is_moving, ballot, fence, .. } = &round.setting;
        let (until_ms, required) = (round.until_ms(self.dispatcher.now_ms()), voters.requirement.required());
        let Some(first) = round.first_acceptor else {
            let decides = required == 1 && voters.replicas.len() == 1 && !is_moving;
            debug_assert!(decides || round.deferred.is_none(), "a deferred promise is confirmed before others accept");
            let gather = Gather::quorum(voters, &[], until_ms);
            return self.ask_to_accept(round, proposal, outcome, (gather, decides), turn);
        };
        let request =
            round.request(PartitionStep::Accept { ballot: *ballot, proposal: proposal.clone(), decides: false });
        let (gather, fence) = (Gather::all(vec![first], until_ms), *fence);
        let (deferred, trace) = (round.deferred.map(Deferred::Confirm), round.trace());
        let then = move |this: &Coordinator, gather: Gather, turn: &mut WorkBatch| {
            let mut round = round;
            if gather.rejected.is_some() {
                let ballot = round.setting.ballot;
                let forget = |request: &mut Transaction| request.proposed.retain(|(origin, _)| *origin != ballot);
                forget(&mut round.transaction);
                round.transaction.riders.iter_mut().for_each(|rider| forget(rider));
                if round.transaction.has_lost_commit() {
                    return this.proposer.give_up_commit(round, turn);
                }
                return this.proposer.retry(round.transaction, &gather, turn);
            }
            // If the first voter cannot accept, as when its disk is full, the other voters may still be a quorum. That is
            // not safe after a deferred promise: nothing would keep this node from promising a lower ballot.
            if round.deferred.take().is_some() && !gather.is_met() && !is_planted(Bug::ProposeWithoutOwnPromise) {
                return this.proposer.retry(round.transaction, &gather, turn);
            }
            let done = if gather.is_met() { vec![first.host] } else { Vec::new() };
            let next = Gather::quorum(&round.setting.voters, &done, round.until_ms(this.dispatcher.now_ms()));
            this.proposer.ask_to_accept(round, proposal, outcome, (next, gather.is_met()), turn);
        };
        match first.host == self.context.local {
            true => self.dispatcher.step_here(gather, order(first.host, fence, request), deferred, trace, turn, then),
            false => self.dispatcher.step(gather, fence, &request, trace, turn, then),
        }
    }

    fn ask_to_accept(
        &self,
        round: Box<Round>,
        proposal: Ready<Proposal>,
        outcome: Option<Outcome>,
        (gather, decides): (Gather, bool),
        turn: &mut WorkBatch,
    ) {
        let request =
            round.request(PartitionStep::Accept { ballot: round.setting.ballot, proposal: proposal.clone(), decides });
        let (fence, trace, deferred) = (round.setting.fence, round.trace(), round.deferred.map(Deferred::Confirm));
        let then = move |this: &Coordinator, gather: Gather, turn: &mut WorkBatch| match gather.is_met() {
            true => this.proposer.commit(round, proposal.into_inner(), outcome, decides.then_some(&gather), turn),
            false => this.proposer.retry(round.transaction, &gather, turn),
        };
        if deferred.is_none() {
            return self.dispatcher.step(gather, fence, &request, trace, turn, then);
        }
        // This node is the only voter.
        self.dispatcher.step_here(gather, order(self.context.local, fence, request), deferred, trace, turn, then);
    }
}
