//! The first round of a transaction without contention, whose coordinator is one of at most three voters. It prepares at a bare
//! quorum, and stores no promise at its own replica. See docs/TRANSACTIONS.md, "The short round".

use std::sync::atomic::Ordering;

use starling_coordinate::paxos::acceptor::Seen;
use starling_coordinate::{Gather, Order};
use starling_message::{PartitionAnswer, PartitionStep, ReplicaRequest};
use starling_ring::HostId;

use super::Proposer;
use super::purpose::Purpose;
use super::round::{Round, Setting};
use crate::coordinator::dispatcher::shard::InFlight;
use crate::coordinator::dispatcher::step::{AfterStep, order};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::replica::partition::Deferred;

/// If the other voter has not promised after so many milliseconds, the third is asked too. It should be longer than most syncs.
const SPARE_AFTER_MS: u64 = 20;
/// After the third voter has overtaken the other, all voters are asked at once for so many milliseconds.
const ASK_ALL_MS: u64 = 1_000;

impl Proposer {
    /// Whether a transaction's first round may be short. This node must be the first to accept its proposal.
    pub(super) fn may_be_short(&self, Round { transaction, setting, .. }: &Round) -> bool {
        let voters = &setting.voters;
        let accepts_first = match voters.requirement.required() {
            1 => voters.replicas.len() == 1,
            2 => true,
            _ => false,
        };
        accepts_first
            // Turns are fair only if all coordinators wait at the same replicas.
            && !self.dispatcher.locks.is_contended(transaction.token, self.dispatcher.now_ms())
            // A refused promise tells the client that nothing was written. A refused accept does not.
            && self.context.platform.takes_writes()
            && !self.dispatcher.locks.has_failed_accepts()
            && !setting.is_moving
            && !matches!(transaction.purpose, Purpose::Append(_) | Purpose::Finish)
            && voters.alive().any(|replica| replica.host == self.context.local)
    }

    /// Sends the prepare of a short round.
    pub(super) fn prepare_short(
        &self,
        mut round: Box<Round>,
        gather: Gather,
        request: ReplicaRequest,
        turn: &mut WorkBatch,
    ) {
        let (local, fence, trace) = (self.context.local, round.setting.fence, round.trace());
        let now_ms = self.dispatcher.now_ms();
        let partner = partner(&round.setting, local, round.transaction.token.0.unsigned_abs())
            .filter(|_| now_ms >= self.asks_all_until_ms.load(Ordering::Relaxed));
        let others = gather.awaited().filter(|host| *host != local).map(|host| order(host, fence, request.clone()));
        let (orders, spares): (Vec<Order>, Vec<Order>) =
            others.partition(|order| partner.is_none_or(|partner| order.to == partner));
        let gather = gather.with_spares(spares, now_ms + SPARE_AFTER_MS);
        let then: AfterStep = Box::new(move |this, gather, turn| {
            if partner.is_some_and(|partner| gather.is_met() && gather.awaited().any(|host| host == partner)) {
                let until_ms = this.proposer.dispatcher.now_ms() + ASK_ALL_MS;
                this.proposer.asks_all_until_ms.store(until_ms, Ordering::Relaxed);
            }
            round.unasked = gather.unasked().collect();
            round.deferred = gather.succeeded.iter().find_map(|(host, answer)| match answer {
                Some(PartitionAnswer::Promise(promise)) if *host == local => Some(Seen::of(&promise.state)),
                _ => None,
            });
            this.proposer.on_promises(round, gather, turn);
        });
        let operation = self.dispatcher.register(InFlight::Step(Box::new(gather), then), trace);
        self.dispatcher.carry_out(operation, orders, turn);
        self.dispatcher.carry_out_deferred(operation, order(local, fence, request), Deferred::Promise, turn);
    }

    /// Ends a clean short round without a proposal. The other voters record that all earlier rounds are finished only after this
    /// node has. Until then, a round with a lower ballot could still get a quorum of promises. The voter that was not asked to
    /// prepare records it too, because repair would otherwise have to copy the state.
    pub(super) fn release_short(&self, round: &Round, seen: Seen, turn: &mut WorkBatch) {
        let (local, Setting { fence, ballot, .. }) = (self.context.local, &round.setting);
        let [clean, unclean] =
            [true, false].map(|is_clean| round.request(PartitionStep::Release { ballot: *ballot, is_clean }));
        let (own, others): (Vec<_>, Vec<_>) =
            round.setting.voters.alive().copied().partition(|replica| replica.host == local);
        let (gather, fence) = (Gather::all(own, round.until_ms(self.dispatcher.now_ms())), *fence);
        let own_order = order(local, fence, clean.clone());
        let deferred = Some(Deferred::Confirm(seen));
        self.dispatcher.step_here(gather, own_order, deferred, None, turn, move |this, gather, turn| {
            let request = if gather.is_met() { clean } else { unclean };
            this.proposer.dispatcher.tell(others.iter().map(|replica| replica.host), fence, &request, turn);
        });
    }
}

/// The voter in this datacenter that completes the quorum. `spread` chooses among several. `None`: all voters are to be asked,
/// because the coordinator does not know which of them is nearest.
fn partner(setting: &Setting, local: HostId, spread: u64) -> Option<HostId> {
    let datacenter = setting.cluster.local_datacenter_index();
    let mut near = setting.voters.alive().filter(|replica| replica.host != local && replica.datacenter == datacenter);
    let chosen = spread.checked_rem(near.clone().count() as u64)?;
    near.nth(chosen as usize).map(|replica| replica.host)
}
