//! Look-ups in the view: which ranges this node shares with which other replicas.

use std::collections::BTreeSet;

use starling_cluster::LogPosition;
use starling_message::Fence;
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;
use starling_ring::placement::Placement;
use starling_storage::trees::Interval;

use crate::shared::cluster_state::{Ranges, View};

pub(super) fn is_alive(view: &View, host: HostId) -> bool {
    view.topology().index_of(host).is_some_and(|index| view.is_alive(index))
}

pub(super) fn live_members(view: &View) -> BTreeSet<HostId> {
    let members = view.topology().members().iter().zip(0..);
    members.filter(|(_, index)| view.is_alive(*index)).map(|(member, _)| member.host_id).collect()
}

/// The other members that are replicas of at least one of this node's ranges.
pub(super) fn peers(view: &View, placement: &Placement) -> BTreeSet<HostId> {
    let ranges = placement.ranges().filter(|(.., replicas)| replicas.contains(&view.local_index));
    let indexes: BTreeSet<u16> = ranges.flat_map(|(.., replicas)| replicas.iter().copied()).collect();
    let others = indexes.into_iter().filter(|index| *index != view.local_index);
    others.filter_map(|index| Some(view.topology().member(index)?.host_id)).collect()
}

/// The last log entry that changed the replicas of any range that this node shares with `peer`.
pub(super) fn shared_since(view: &View, ranges: &Ranges, peer: HostId) -> LogPosition {
    let Some(peer) = view.topology().index_of(peer) else { return LogPosition::ZERO };
    let is_shared = |replicas: &[u16]| replicas.contains(&view.local_index) && replicas.contains(&peer);
    let shared = ranges.written().scan_ranges().into_iter().filter(|(.., replicas)| is_shared(replicas));
    shared.map(|(start, end, _)| ranges.history.changed_within(start, end)).max().unwrap_or_default()
}

/// The ranges that both this node and the member with index `peer` are replicas of. This node's own index gives all
/// its ranges.
pub(super) fn shared_ranges(view: &View, placement: &Placement, peer: u16) -> Vec<Interval> {
    let mut ranges = placement.scan_ranges();
    if is_planted(Bug::SyncFormerOwners) {
        ranges
            .iter_mut()
            .filter(|(.., replicas)| replicas.len() == 4)
            .for_each(|(.., replicas)| *replicas = &replicas[..3]);
    }
    let ranges = ranges.into_iter();
    let shared = ranges.filter(|(.., replicas)| replicas.contains(&view.local_index) && replicas.contains(&peer));
    shared.map(|(start, end, _)| Interval::of_tokens(start, end)).collect()
}

/// Whether a moving range waits until this node is in sync with another replica.
pub(super) fn is_repair_awaited(view: &View) -> bool {
    let is_gone = |host| view.metadata.is_gone(host);
    view.metadata.all_movements().any(|(_, movement)| {
        let mut peers = movement.from.hosts.iter().filter(|peer| **peer != view.local);
        peers.any(|peer| movement.compares(view.local, *peer, is_gone))
    })
}

/// The fence for a request about a table with these ranges. The receiver checks that it knows the same replicas
/// and snapshots.
pub(super) fn table_fence(view: &View, ranges: &Ranges) -> Fence {
    let changed_at = ranges.history.last_change().max(view.metadata.last_snapshot());
    Fence { position: view.metadata.position, changed_at }
}
