//! Invariants of the metadata that every log entry preserves. Only debug assertions call these functions.

use std::collections::BTreeSet;

use starling_ring::HostId;

use crate::entry::Change;
use crate::metadata::Metadata;
use crate::movements::RangeMovement;

impl Metadata {
    /// The first invariant that does not hold; `None` if the metadata is well-formed.
    pub(super) fn broken_invariant(&self) -> Option<&'static str> {
        let is_member = |host: &HostId| self.member(*host).is_some();
        let joiners: BTreeSet<HostId> = self.joining.iter().map(|joiner| joiner.member.host_id).collect();
        let movements = || self.movements.values().flatten();
        let invariants = [
            (self.members.is_sorted_by(|a, b| a.host_id < b.host_id), "members are distinct and sorted by host id"),
            (joiners.len() == self.joining.len(), "no node joins twice"),
            (!joiners.iter().any(is_member), "a joining node is not a member yet"),
            (self.leaving.iter().chain(&self.lost).all(is_member), "only members are leaving or lost"),
            (self.schema_position <= self.position, "the last schema change is not in the future"),
            (
                self.ownership.values().all(|history| history.last_change() <= self.position),
                "no change of replicas is in the future",
            ),
            (movements().all(|movement| movement.since <= self.position), "no step of a movement is in the future"),
            (movements().all(|movement| movement.start < movement.end), "a moving range is not empty"),
            (
                self.movements.values().all(|moving| moving.is_sorted_by(|a, b| a.end <= b.start)),
                "moving ranges are sorted and do not overlap",
            ),
            (
                movements().all(|movement| is_replica_set(&movement.from.hosts) && is_replica_set(&movement.to.hosts)),
                "the replica sets of a movement are not empty and have no duplicates",
            ),
            (
                movements().all(|movement| movement.incomplete.iter().all(|host| movement.to.hosts.contains(host))),
                "a movement waits only for its new replicas",
            ),
        ];
        invariants.into_iter().find(|(holds, _)| !holds).map(|(_, invariant)| invariant)
    }

    /// Whether `change` has taken each movement of `before` at most one step forward or back, and has begun new movements
    /// with step 1.
    pub(super) fn has_steps_in_order(&self, before: &Metadata, change: &Change) -> bool {
        self.all_movements().all(|(keyspace, now)| match before.same_movement(keyspace, now) {
            Some(was) if was.is_joint == now.is_joint => was.since == now.since,
            Some(_) if now.is_joint => now.since == self.position && matches!(change, Change::RangesFilled(_)),
            Some(_) => now.since == self.position && matches!(change, Change::RangesReset(_)),
            None => !now.is_joint && now.since == self.position,
        })
    }

    /// The movement that contains the last token of `other`, if it has the same old and new replicas.
    fn same_movement(&self, keyspace: &str, other: &RangeMovement) -> Option<&RangeMovement> {
        let movements = self.movements.get(keyspace)?;
        let found = movements.get(movements.partition_point(|movement| movement.end < other.end))?;
        (found.start < other.end && found.from == other.from && found.to == other.to).then_some(found)
    }
}

fn is_replica_set(hosts: &[HostId]) -> bool {
    !hosts.is_empty() && hosts.iter().enumerate().all(|(place, host)| !hosts[..place].contains(host))
}
