//! Read repair, the last round of a read whose replicas disagree: the merged data goes to the replicas that lack some of it.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::CqlError;
use starling_message::Fence;
use starling_model::model::{Mutation, Partition, ReadCommand, ReadResult};
use starling_planted::{Bug, is_planted};
use starling_repair::reconcile::reconcile;
use starling_ring::HostId;
use starling_ring::requirement::Scope;

use super::{ContactState, Instant, LEG_REPAIR, ReadCoordination, Round};
use crate::received::Received;
use crate::replicas::Replica;
use crate::{Order, ReplicaResponse, Work, errors};

/// A replica that lacks part of the merged data, or a spare replica that gets the repairs which others have not
/// acknowledged.
pub(super) struct Lagging {
    replica: Replica,
    /// Number of partitions that it has yet to acknowledge; `None` if it has refused one.
    left: Option<usize>,
    is_spare: bool,
}

/// The repair of one partition on one replica.
pub(super) struct Repair {
    /// Index of the replica in `lagging`.
    place: usize,
    partition: Partition,
    state: Repaired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repaired {
    Open,
    Acknowledged,
    Refused,
}

impl ReadCoordination {
    pub(super) fn reconcile(&mut self, now: Instant, orders: &mut Vec<Order>) -> Option<Result<ReadResult, CqlError>> {
        let mut answers = Vec::new();
        for (place, contact) in self.contacts.iter_mut().enumerate() {
            match std::mem::replace(&mut contact.state, ContactState::Failed) {
                ContactState::Replied(Received::Data(read) | Received::LiveData(read)) => {
                    answers.push((place, read.into_result()))
                }
                // It may take a repair in the place of one that answered and is away now.
                ContactState::Asked { .. } | ContactState::Behind { .. } => self.spares.push(contact.replica),
                ContactState::Replied(Received::Digest(_)) | ContactState::Failed => {}
            }
        }
        let whole: Vec<usize> = answers.iter().map(|(place, _)| *place).collect();
        let reconciled = reconcile(&self.command, answers);
        self.mismatched |= !reconciled.diffs.is_empty();
        let mut lacking: BTreeMap<usize, Vec<Partition>> = reconciled.diffs.into_iter().collect();
        self.begin_tally();
        let (mut lagging, mut repairs) = (Vec::new(), Vec::new());
        for place in whole {
            let replica = self.contacts[place].replica;
            self.tally.contacted(&replica);
            let Some(partitions) = lacking.remove(&place) else {
                self.tally.succeeded(&replica);
                continue;
            };
            let left = Some(partitions.len());
            for partition in partitions {
                let leg = LEG_REPAIR + repairs.len() as u32;
                orders.push(repair_order(&self.command, self.fence, replica.host, leg, &partition));
                repairs.push(Repair { place: lagging.len(), partition, state: Repaired::Open });
            }
            lagging.push(Lagging { replica, left, is_spare: false });
        }
        debug_assert!(lacking.is_empty(), "only replicas that have sent data are found to lack some");
        if !self.repairs || is_planted(Bug::NoReadRepair) {
            orders.clear();
            return Some(Ok(reconciled.result));
        }
        if is_planted(Bug::AnswerBeforeRepair) {
            return Some(Ok(reconciled.result));
        }
        self.round = Round::Repair { merged: reconciled.result, lagging, repairs };
        self.speculate_ms = self.speculate_next_ms(now);
        self.finish_if_repaired()
    }

    pub(super) fn on_repaired(
        &mut self,
        leg: u32,
        from: HostId,
        answer: &ReplicaResponse,
        orders: &mut Vec<Order>,
    ) -> Option<Result<ReadResult, CqlError>> {
        let Round::Repair { lagging, repairs, .. } = &mut self.round else {
            return None;
        };
        let repair = repairs.get_mut(leg.checked_sub(LEG_REPAIR)? as usize)?;
        let lagging = lagging.get_mut(repair.place).filter(|lagging| lagging.replica.host == from)?;
        // An acknowledgement that arrives twice counts once.
        if repair.state != Repaired::Open {
            return None;
        }
        let is_applied = matches!(answer, ReplicaResponse::Applied);
        repair.state = if is_applied { Repaired::Acknowledged } else { Repaired::Refused };
        let left = lagging.left?;
        if !is_applied {
            lagging.left = None;
            let reason = if let ReplicaResponse::Failed(reason) = answer { Some(*reason) } else { None };
            let replica = lagging.replica;
            self.note_failure(&replica, reason);
            if !self.tally.is_met() && !self.tally.can_still_be_met() {
                self.repair_a_spare(orders);
            }
        } else if left == 1 {
            lagging.left = Some(0);
            self.tally.succeeded(&lagging.replica);
        } else {
            lagging.left = Some(left - 1);
            return None;
        }
        self.finish_if_repaired()
    }

    fn finish_if_repaired(&mut self) -> Option<Result<ReadResult, CqlError>> {
        let Round::Repair { merged, .. } = &mut self.round else {
            return None;
        };
        if self.tally.is_met() {
            return Some(Ok(std::mem::take(merged)));
        }
        (!self.tally.can_still_be_met()).then(|| Err(errors::read_failure(self.tally.unmet(), &self.failures, true)))
    }

    /// Sends a spare replica the repairs that nobody has acknowledged yet, because another replica is slow or has
    /// refused them. The spare then counts in its place: all replicas that answered the read hold the rest of the
    /// merged data.
    pub(super) fn repair_a_spare(&mut self, orders: &mut Vec<Order>) -> bool {
        let Round::Repair { lagging, repairs, .. } = &mut self.round else {
            return false;
        };
        let is_open = |one: &&Lagging| one.left != Some(0);
        let slow: Vec<u16> = lagging.iter().filter(is_open).map(|one| one.replica.datacenter).collect();
        let anywhere = !matches!(self.requirement.scope(), Scope::Each(_));
        let Some(spare) = self.spares.iter().position(|spare| anywhere || slow.contains(&spare.datacenter)) else {
            return false;
        };
        let is_lacking = |repair: &&Repair| {
            repair.state != Repaired::Acknowledged && lagging.get(repair.place).is_some_and(|one| !one.is_spare)
        };
        let partitions: Vec<Partition> = repairs.iter().filter(is_lacking).map(|one| one.partition.clone()).collect();
        let replica = self.spares.remove(spare);
        self.tally.contacted(&replica);
        let place = lagging.len();
        lagging.push(Lagging { replica, left: Some(partitions.len()), is_spare: true });
        for partition in partitions {
            let leg = LEG_REPAIR + repairs.len() as u32;
            orders.push(repair_order(&self.command, self.fence, replica.host, leg, &partition));
            repairs.push(Repair { place, partition, state: Repaired::Open });
        }
        true
    }
}

fn repair_order(command: &ReadCommand, fence: Fence, to: HostId, leg: u32, partition: &Partition) -> Order {
    let mutation = Mutation { table: command.table, issue_stamp: 0, partition: partition.clone() };
    let encoded = mutation.encode();
    Order { to, leg, fence, work: Work::Mutate { mutation: Some(mutation), encoded, forward_to: Vec::new() } }
}
