//! One round of Paxos: prepare and read, and finish what the last round has left.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_coordinate::paxos::acceptor::Seen;
use starling_coordinate::paxos::{Findings, Previous};
use starling_coordinate::{Gather, Replica, Voters};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{
    Ballot, Fence, PartitionAnswer, PartitionRequest, PartitionStep, Payload, Prepare, ReplicaRequest,
};
use starling_planted::{Bug, is_planted};
use starling_ring::requirement::Scope;
use starling_ring::{HostId, ReplicationStrategy, Requirement};
use starling_storage::model::ReadCommand;

use super::purpose::Purpose;
use super::{Proposer, Transaction, dropped};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::write::legs::{requirements, written_replicas};
use crate::shared::cluster_state::ClusterState;
use crate::shared::traces::TraceKey;

/// A step may take half of the remaining time, but at least this many milliseconds. Then the round starts again, because a
/// message may be lost or a new replica may have died.
const STEP_MS_MIN: u64 = 250;
/// Number of rounds that are repeated at once when their ballot was too low.
const QUICK_RETRIES: u32 = 3;
/// The longest random pause before a round is repeated, in milliseconds.
const PAUSE_MS_MAX: u64 = 32;
/// Pause between two looks at whether the table has its companions, in milliseconds.
const COMPANIONS_PAUSE_MS: u64 = 5;

/// A transaction during one round. The round keeps its cluster state; replicas refuse it if the range has changed.
pub(super) struct Round {
    pub transaction: Box<Transaction>,
    pub setting: Setting,
    /// The state of this node's replica, if the round counts on its promise and that is not stored.
    pub deferred: Option<Seen>,
    /// The voters that were not asked to prepare.
    pub unasked: Vec<HostId>,
    /// The voter that accepts before the others, if there is one.
    pub first_acceptor: Option<Replica>,
}

/// The cluster state, voters and ballot that a round keeps from start to end.
pub(super) struct Setting {
    pub cluster: Arc<ClusterState>,
    pub fence: Fence,
    pub voters: Voters,
    /// The replicas that are alive, whether they vote or not.
    pub live_replicas: Vec<HostId>,
    /// Whether all replicas are alive and vote.
    pub all_vote: bool,
    pub is_moving: bool,
    /// Whether a write that a quorum of the voters has applied has met the consistency level of the commit.
    pub covers_level: bool,
    pub ballot: Ballot,
    /// The lowest timestamp for the round's writes. It is below the ballot only if riders write.
    pub first_stamp: Ballot,
    /// The present time, in seconds since 1970.
    pub clock_s: i64,
    pub command: Option<ReadCommand>,
    /// Whether the round began with riders. Each request then has its own command, for which `command` was widened.
    pub is_shared: bool,
}

impl Round {
    /// Of the requests that share a round, only one can trace it.
    pub fn trace(&self) -> Option<TraceKey> {
        self.transaction.purpose.trace().or_else(|| self.transaction.riders.iter().find_map(|one| one.purpose.trace()))
    }

    pub fn request(&self, step: PartitionStep) -> ReplicaRequest {
        let Transaction { table, token, key, .. } = &*self.transaction;
        let table = (table.table.id.0, table.table.incarnation);
        ReplicaRequest::Partition(Box::new(PartitionRequest { table, token: *token, key: Payload(key.clone()), step }))
    }

    /// The voters that were asked to prepare.
    pub fn asked(&self) -> impl Iterator<Item = &Replica> {
        self.setting.voters.alive().filter(|replica| !self.unasked.contains(&replica.host))
    }

    /// The end of a step that begins now, in monotonic milliseconds.
    pub fn until_ms(&self, now_ms: u64) -> u64 {
        let deadline_ms = self.transaction.deadline_ms;
        deadline_ms.min(now_ms + (deadline_ms.saturating_sub(now_ms) / 2).max(STEP_MS_MIN))
    }
}

impl Proposer {
    /// Begins a round.
    pub(super) fn prepare(&self, mut transaction: Box<Transaction>, turn: &mut WorkBatch) {
        self.return_riders(&mut transaction);
        let setting = match self.setting(&mut transaction) {
            Ok(Some(setting)) => setting,
            Ok(None) => {
                return self
                    .dispatcher
                    .pause(COMPANIONS_PAUSE_MS, turn, |this, turn| this.proposer.prepare(transaction, turn));
            }
            Err(error) => return self.fail(transaction, error, turn),
        };
        let prepare = Prepare {
            ballot: setting.ballot,
            promises: transaction.promises,
            command: setting.command.as_ref().map(|command| Payload(command.encode())),
            request_ids: transaction.request_ids(),
        };
        let is_first = !std::mem::replace(&mut transaction.has_prepared, true);
        let round = Box::new(Round { transaction, setting, deferred: None, unasked: Vec::new(), first_acceptor: None });
        let gather = Gather::quorum(&round.setting.voters, &[], round.until_ms(self.dispatcher.now_ms()))
            .yielding(self.context.clock.reachable());
        let (fence, request) = (round.setting.fence, round.request(PartitionStep::Prepare(prepare)));
        if is_first && self.may_be_short(&round) {
            return self.prepare_short(round, gather, request, turn);
        }
        self.dispatcher.step(gather, fence, &request, round.trace(), turn, |this, gather, turn| {
            this.proposer.on_promises(round, gather, turn)
        });
    }

    /// Begins the next round in the present turn.
    pub(super) fn begin_again(&self, transaction: Box<Transaction>, turn: &mut WorkBatch) {
        self.dispatcher.pause(0, turn, |this, turn| this.proposer.prepare(transaction, turn));
    }

    /// Chooses the voters, the riders and the ballot. `None`: the table has no companions yet.
    fn setting(&self, transaction: &mut Transaction) -> Result<Option<Setting>, CqlError> {
        let cluster = self.context.cluster_state().ok_or_else(dropped)?;
        let table = cluster.table(transaction.table.table.id).ok_or_else(dropped)?;
        let name = &table.keyspace;
        let (keyspace, ranges) = cluster.schema().keyspaces.get(name).zip(cluster.ranges(name)).ok_or_else(dropped)?;
        let (token, movement) = (transaction.token, ranges.movement(transaction.token));
        let replicas = written_replicas(&cluster, ranges, token);
        let quorum = |replication: &ReplicationStrategy| {
            let datacenter = transaction.datacenter.as_ref().unwrap_or(&cluster.local_datacenter);
            Requirement::for_serial(transaction.serial(), replication, cluster.topology(), datacenter)
                .map_err(|error| CqlError::Invalid(error.to_string()))
        };
        let old = quorum(movement.map_or(&keyspace.replication, |movement| &movement.from.replication))?;
        let new = movement
            .filter(|movement| movement.is_joint)
            .map(|movement| quorum(&movement.to.replication))
            .transpose()?;
        let voters = Voters::new(replicas.clone(), old, new);
        transaction.quorum = voters.requirement.required();
        // TRUNCATE has removed the Paxos state, which would have told what became of the earlier proposals.
        // A lock is simply taken again.
        if table.table != transaction.table.table && transaction.purpose.is_lock() {
            transaction.proposed.clear();
        }
        let is_truncated = table.table != transaction.table.table && !transaction.proposed.is_empty();
        if self.dispatcher.now_ms() >= transaction.deadline_ms || is_truncated {
            return Err(self.timeout_of(transaction));
        }
        voters.check_available()?;
        let (commit, new_commit) = requirements(&cluster, keyspace, movement, transaction.level)?;
        let covers_level = movement.is_none()
            && commit.required() <= voters.requirement.required()
            && !matches!(commit.scope(), Scope::Each(_))
            && voters.replicas.iter().all(|replica| commit.counts(replica.datacenter));
        if !covers_level {
            Voters::new(replicas.clone(), commit, new_commit).check_available()?;
        }
        if table.first_companion.is_none() {
            return self.request_companions(table).map(|()| None);
        }
        transaction.table = table.clone();
        if transaction.proposed.is_empty() {
            self.queues.absorb(transaction);
        }
        self.take_riders(transaction);
        let (stamps, clock_s) = self.next_ballot(transaction)?;
        let live_replicas: Vec<HostId> =
            replicas.iter().filter(|replica| replica.alive).map(|replica| replica.host).collect();
        Ok(Some(Setting {
            fence: cluster.fence(ranges, token),
            all_vote: live_replicas.len() == replicas.len() && voters.replicas.len() == replicas.len(),
            is_moving: movement.is_some(),
            is_shared: !transaction.riders.is_empty(),
            command: self.command_of_round(transaction, clock_s),
            cluster: cluster.clone(),
            voters,
            live_replicas,
            covers_level,
            ballot: *stamps.end(),
            first_stamp: *stamps.start(),
            clock_s,
        }))
    }

    pub(super) fn on_promises(&self, mut round: Box<Round>, gather: Gather, turn: &mut WorkBatch) {
        if !gather.is_met() {
            return self.retry(round.transaction, &gather, turn);
        }
        round.first_acceptor = self.first_acceptor(&round.setting, &gather);
        let promise = |(host, answer)| match answer {
            Some(PartitionAnswer::Promise(promise)) => Some((host, promise)),
            _ => None,
        };
        let Some(findings) = gather.succeeded.into_iter().map(promise).collect::<Option<_>>().map(Findings::new) else {
            return self.fail(round.transaction, CqlError::Server("a replica has not answered a prepare".into()), turn);
        };
        let previous = findings.previous();
        if !round.transaction.promises && (matches!(previous, Previous::Unfinished(_)) || !findings.is_clean()) {
            self.context.metrics.transactions.disturbed_reads.fetch_add(1, Ordering::Relaxed);
            round.transaction.promises = true;
            return self.begin_again(round.transaction, turn);
        }
        match previous {
            Previous::Settled => {}
            Previous::Unfinished(proposal) => {
                self.context.metrics.transactions.proposed_again.fetch_add(1, Ordering::Relaxed);
                return self.propose_again(round, proposal.clone(), turn);
            }
            Previous::Decided(ballot, proposal, applied_by) => {
                let gather =
                    Gather::quorum(&round.setting.voters, &applied_by, round.until_ms(self.dispatcher.now_ms()));
                if !gather.is_met() && !is_planted(Bug::SkipRefresh) {
                    let request = round.request(PartitionStep::Commit { ballot, proposal: proposal.clone() });
                    // A rival may have read these replicas before the commit reaches them. If this round went on to replace the
                    // proposal, that rival would find neither the proposal nor its data. A new round's promises exclude that.
                    let fence = round.setting.fence;
                    return self.dispatcher.step(
                        gather,
                        fence,
                        &request,
                        round.trace(),
                        turn,
                        move |this, gather, turn| match gather.is_met() {
                            true => this.proposer.begin_again(round.transaction, turn),
                            false => this.proposer.retry(round.transaction, &gather, turn),
                        },
                    );
                }
            }
        }
        self.on_prepared(round, findings, turn);
    }

    /// Brings the data that the round has read to a quorum, before anything depends on it. A plain write may have reached only
    /// one replica, and a later round with other replicas would miss it.
    pub(super) fn repair_and_decide(&self, round: Box<Round>, findings: Findings, turn: &mut WorkBatch) {
        // A counter update and a fence depend only on what Paxos writes.
        let repairs = (round.transaction.table.options.repairs_reads() || round.transaction.table.is_transactional())
            && !matches!(round.transaction.purpose, Purpose::Count(_))
            && !round.transaction.purpose.is_fence()
            && !is_planted(Bug::SerialReadWithoutRepair);
        let repair = round.setting.command.as_ref().filter(|_| repairs).and_then(|command| findings.repair(command));
        let Some((mutation, complete)) = repair else { return self.decide_or_leave_open(round, findings, turn) };
        self.context.metrics.read_repairs.fetch_add(1, Ordering::Relaxed);
        let gather = Gather::quorum(&round.setting.voters, &complete, round.until_ms(self.dispatcher.now_ms()));
        self.dispatcher.repair_step(
            gather,
            round.setting.fence,
            &mutation,
            round.trace(),
            turn,
            move |this, gather, turn| match gather.is_met() {
                true => this.proposer.decide_or_leave_open(round, findings, turn),
                false => this.proposer.retry(round.transaction, &gather, turn),
            },
        );
    }

    /// Ends a round without a proposal, so that other coordinators need not wait for it.
    pub(super) fn release(&self, round: &Round, is_clean: bool, turn: &mut WorkBatch) {
        if !round.transaction.promises {
            return;
        }
        let Setting { fence, ballot, .. } = &round.setting;
        match round.deferred.filter(|_| is_clean && !is_planted(Bug::ReleaseWithoutOwnPromise)) {
            Some(seen) => self.release_short(round, seen, turn),
            None => {
                let request = round.request(PartitionStep::Release { ballot: *ballot, is_clean });
                self.dispatcher.tell(round.asked().map(|replica| replica.host), *fence, &request, turn);
            }
        }
    }

    /// Begins the next round after a step has failed, unless that cannot help.
    pub(super) fn retry(&self, mut transaction: Box<Transaction>, gather: &Gather, turn: &mut WorkBatch) {
        // The replicas may know of a TRUNCATE before this node does.
        let is_truncated = gather.has_found_table_gone() || self.is_truncated(&transaction);
        if let Some(error) = gather.failure(transaction.purpose.write_type()).filter(|_| !is_truncated) {
            return self.fail(transaction, error, turn);
        }
        if let Some((replica, position)) = gather.stale {
            self.epoch_log.fetch_if_newer(replica, position);
        }

        transaction.retries += 1;
        if !matches!(transaction.purpose, Purpose::Append(_) | Purpose::Finish) {
            self.context.metrics.transactions.retries.fetch_add(1, Ordering::Relaxed);
        }
        let can_outbid = gather.rejected.is_some_and(|ballot| self.outbid(&mut transaction, ballot));
        let pause_ms = match can_outbid && transaction.retries <= QUICK_RETRIES {
            true => 0,
            false => 1 + self.context.platform.random() % (1 << transaction.retries.min(16)).min(PAUSE_MS_MAX),
        };
        self.dispatcher.pause(pause_ms, turn, |this, turn| this.proposer.prepare(transaction, turn));
    }

    fn is_truncated(&self, transaction: &Transaction) -> bool {
        self.context.store.check_table(transaction.table.table).is_err()
    }
}
