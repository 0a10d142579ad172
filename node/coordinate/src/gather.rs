//! Collects the answers to one step of Paxos, of a counter update or of the batch log.

use starling_cluster::LogPosition;
use starling_cql_lite::protocol::error::{CqlError, FailedReplica, WriteType};
use starling_message::{Ballot, PartitionAnswer, ReplicaFailure};
use starling_model::model::ReadResult;
use starling_ring::{HostId, Requirement};

use super::joint_tally::JointTally;
use super::replicas::{Replica, check_joint};
use super::{Order, ReplicaPart, ReplicaResponse, errors};

/// The replicas that vote on a partition, and how many of them are a quorum.
#[derive(Clone, Debug)]
pub struct Voters {
    /// The replicas whose answers count, including dead ones.
    pub replicas: Vec<Replica>,
    /// The quorum; of the old replicas, if the range is moving.
    pub requirement: Requirement,
    /// The quorum of the new replicas, in the second step of a movement.
    pub new_requirement: Option<Requirement>,
}

impl Voters {
    /// The voters among all replicas of a partition.
    pub fn new(mut replicas: Vec<Replica>, requirement: Requirement, new_requirement: Option<Requirement>) -> Self {
        let is_joint = new_requirement.is_some();
        replicas.retain(|replica| {
            requirement.counts(replica.datacenter) && (is_joint || replica.part != ReplicaPart::Comes)
        });
        Voters { replicas, requirement, new_requirement }
    }

    /// Fails with Unavailable if too few voters are alive.
    pub fn check_available(&self) -> Result<(), CqlError> {
        let checked = match &self.new_requirement {
            Some(new) => check_joint(&self.replicas, &self.requirement, new),
            None => self.requirement.check_available(self.alive().map(|replica| replica.datacenter)),
        };
        checked.map_err(errors::unavailable)?;
        self.alive().next().map(|_| ()).ok_or_else(|| errors::nobody_alive(&self.requirement))
    }

    /// The voters that are alive.
    pub fn alive(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().filter(|replica| replica.alive)
    }
}

/// One step in flight.
pub struct Gather {
    /// The replicas that have not answered, including the spare replicas.
    awaited: Vec<Replica>,
    /// `None`: all replicas have to succeed.
    tally: Option<JointTally>,
    until_ms: u64,
    /// The replicas that have succeeded, with their answers if those have content.
    pub succeeded: Vec<(HostId, Option<PartitionAnswer>)>,
    /// The answers to a read.
    pub rows: Vec<ReadResult>,
    /// The replicas that have failed. A replica whose range has changed has no reason.
    pub failures: Vec<(Replica, Option<ReplicaFailure>)>,
    /// The highest ballot that a replica wants exceeded.
    pub rejected: Option<Ballot>,
    /// A replica that has a newer change of the range, and its position in the epoch log.
    pub stale: Option<(HostId, LogPosition)>,
    /// A rejection that asks for no more than this ballot ends the step.
    yields_up_to: Ballot,
    /// The orders for awaited replicas that have not been sent, because the other replicas are a quorum.
    spare_orders: Vec<Order>,
    /// The monotonic time at which those orders are sent, in milliseconds.
    spares_at_ms: u64,
}

impl Gather {
    /// Waits for all of these replicas, until a monotonic time in milliseconds.
    pub fn all(awaited: Vec<Replica>, until_ms: u64) -> Self {
        Gather {
            awaited,
            tally: None,
            until_ms,
            succeeded: Vec::new(),
            rows: Vec::new(),
            failures: Vec::new(),
            rejected: None,
            stale: None,
            yields_up_to: 0,
            spare_orders: Vec::new(),
            spares_at_ms: u64::MAX,
        }
    }

    /// Waits until a monotonic time in milliseconds.
    pub fn pause(until_ms: u64) -> Self {
        Gather::all(Vec::new(), until_ms)
    }

    /// Waits for a quorum of the voters. Those in `done` have succeeded already; the others that are alive are awaited.
    pub fn quorum(voters: &Voters, done: &[HostId], until_ms: u64) -> Self {
        let mut tally = JointTally::new(voters.requirement.clone(), voters.new_requirement.clone());
        let mut awaited = Vec::new();
        for replica in voters.replicas.iter().filter(|replica| replica.alive || done.contains(&replica.host)) {
            tally.contacted(replica);
            if done.contains(&replica.host) { tally.succeeded(replica) } else { awaited.push(*replica) }
        }
        Gather { tally: Some(tally), ..Gather::all(awaited, until_ms) }
    }

    /// Lets the first rejection end the step: a proposer that went on would keep its turn at some replicas from a higher ballot.
    /// That does not hold for a rejection beyond `reachable`, the highest ballot that the proposer's clock can adopt. It comes from
    /// a wrong clock, and the other replicas may still be a quorum.
    pub fn yielding(self, reachable: Ballot) -> Self {
        Gather { yields_up_to: reachable, ..self }
    }

    /// Holds back the orders for some awaited replicas until a monotonic time in milliseconds, or until another replica has failed.
    pub fn with_spares(self, spare_orders: Vec<Order>, spares_at_ms: u64) -> Self {
        Gather { spare_orders, spares_at_ms, ..self }
    }

    /// The awaited replicas that have not been asked.
    pub fn unasked(&self) -> impl Iterator<Item = HostId> {
        self.spare_orders.iter().map(|order| order.to)
    }

    /// Adds the orders for the spare replicas to `orders`, if they are needed now.
    pub fn ask_spares(&mut self, now_ms: u64, orders: &mut Vec<Order>) {
        if now_ms >= self.spares_at_ms || !self.failures.is_empty() || self.rejected.is_some() {
            orders.append(&mut self.spare_orders);
        }
    }

    /// The monotonic time at which the step ends or asks its spare replicas, in milliseconds.
    pub fn next_deadline_ms(&self) -> u64 {
        if self.spare_orders.is_empty() { self.until_ms } else { self.until_ms.min(self.spares_at_ms) }
    }

    /// The replicas that have yet to answer.
    pub fn awaited(&self) -> impl Iterator<Item = HostId> {
        self.awaited.iter().map(|replica| replica.host)
    }

    /// Whether enough replicas have succeeded.
    pub fn is_met(&self) -> bool {
        let has_all = || self.awaited.is_empty() && self.failures.is_empty() && self.rejected.is_none();
        self.tally.as_ref().map_or_else(has_all, JointTally::is_met)
    }

    /// Takes a replica's answer. Returns whether the step has ended.
    pub fn on_answer(&mut self, now_ms: u64, from: HostId, answer: ReplicaResponse) -> bool {
        let Some(index) = self.awaited.iter().position(|replica| replica.host == from) else { return false };
        let replica = self.awaited.swap_remove(index);
        let before = self.succeeded.len();
        match answer {
            ReplicaResponse::Applied => self.succeeded.push((from, None)),
            ReplicaResponse::Packed(found) => {
                self.succeeded.push((from, None));
                self.rows.push(found.into_result());
            }
            ReplicaResponse::Partition(answer) => match *answer {
                PartitionAnswer::Rejected(ballot) => {
                    self.rejected = self.rejected.max(Some(ballot));
                    self.until_ms = if ballot <= self.yields_up_to { now_ms } else { self.until_ms };
                }
                answer => self.succeeded.push((from, Some(answer))),
            },
            ReplicaResponse::Failed(reason) => self.failures.push((replica, Some(reason))),
            ReplicaResponse::Stale(position) => {
                self.stale = Some((from, position));
                self.failures.push((replica, None));
                self.until_ms = now_ms;
            }
            _ => self.failures.push((replica, Some(ReplicaFailure::Malformed))),
        }
        match &mut self.tally {
            Some(tally) if self.succeeded.len() > before => tally.succeeded(&replica),
            Some(tally) => _ = tally.failed(&replica),
            None => {}
        }
        let is_hopeless = self.tally.as_ref().is_some_and(|tally| !tally.can_still_be_met());
        self.is_met() || is_hopeless || self.awaited.is_empty() || now_ms >= self.until_ms
    }

    /// The monotonic time at which the step ends without further answers, in milliseconds.
    pub fn until_ms(&self) -> u64 {
        self.until_ms
    }

    /// Whether the step has failed in a way that asking again would not change.
    fn has_failed_for_good(&self) -> bool {
        use ReplicaFailure::{DiskFull, Gone, Malformed, Storage};
        let is_lasting =
            |reason: &Option<ReplicaFailure>| matches!(reason, Some(Gone | Storage | DiskFull | Malformed));
        let is_hopeless = self.tally.as_ref().is_some_and(|tally| !tally.can_still_be_met());
        is_hopeless
            && self.rejected.is_none()
            && !self.failures.is_empty()
            && self.failures.iter().all(|(_, reason)| is_lasting(reason))
    }

    /// Whether a replica has truncated or dropped the table.
    #[doc(hidden)]
    pub fn has_found_table_gone(&self) -> bool {
        self.failures.iter().any(|(_, reason)| *reason == Some(ReplicaFailure::Gone))
    }

    /// The error for the client, if asking again would not bring a quorum: that of a write of this kind, or that of a read.
    pub fn failure(&self, kind: Option<WriteType>) -> Option<CqlError> {
        let tally = self.tally.as_ref().filter(|_| self.has_failed_for_good())?.unmet();
        let failures =
            self.failures.iter().map(|(replica, reason)| (errors::failed_replica(replica, *reason), *reason));
        Some(match kind {
            Some(kind) => errors::write_failure(tally, &failures.collect::<Vec<_>>(), kind),
            None => {
                errors::read_failure(tally, &failures.map(|(failed, _)| failed).collect::<Vec<FailedReplica>>(), false)
            }
        })
    }
}
