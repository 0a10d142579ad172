//! Look-ups in the cluster state: which ranges this node shares with which other replicas.

use std::collections::BTreeSet;

use starling_cluster::LogPosition;
use starling_message::Fence;
use starling_planted::{Bug, is_planted};
use starling_repair::sync::Partner;
use starling_ring::HostId;
use starling_storage::trees::Interval;

use crate::shared::cluster_state::{ClusterState, Ranges};

pub(super) fn is_alive(cluster: &ClusterState, host: HostId) -> bool {
    cluster.topology().index_of(host).is_some_and(|index| cluster.is_alive(index))
}

/// The rules for the repair of this node with another member.
pub(super) fn partner(cluster: &ClusterState, host: HostId) -> Partner {
    Partner::new(cluster.local, host, cluster.metadata.format_version)
}

pub(super) fn live_members(cluster: &ClusterState) -> BTreeSet<HostId> {
    let members = cluster.topology().members().iter().zip(0..);
    members.filter(|(_, index)| cluster.is_alive(*index)).map(|(member, _)| member.host_id).collect()
}

/// The other members that are replicas of at least one of this node's ranges.
pub(super) fn peers(cluster: &ClusterState, ranges: &Ranges) -> BTreeSet<HostId> {
    let own = ranges.of_member(cluster.local_index).iter();
    let indexes: BTreeSet<u16> = own.flat_map(|(.., replicas)| replicas.iter().copied()).collect();
    let others = indexes.into_iter().filter(|index| *index != cluster.local_index);
    others.filter_map(|index| Some(cluster.topology().member(index)?.host_id)).collect()
}

/// The last log entry that changed the replicas of any range that this node shares with `peer`.
pub(super) fn shared_since(cluster: &ClusterState, ranges: &Ranges, peer: HostId) -> LogPosition {
    cluster.topology().index_of(peer).map_or(LogPosition::ZERO, |peer| ranges.shared_since(cluster.local_index, peer))
}

/// The ranges that both this node and the member with index `peer` are replicas of. This node's own index gives all
/// its ranges.
pub(super) fn shared_ranges(cluster: &ClusterState, ranges: &Ranges, peer: u16) -> Vec<Interval> {
    let is_shared = |replicas: &[u16]| {
        let replicas = if replicas.len() == 4 && is_planted(Bug::SyncFormerOwners) { &replicas[..3] } else { replicas };
        replicas.contains(&cluster.local_index) && replicas.contains(&peer)
    };
    let shared = ranges.of_member(cluster.local_index).iter().filter(|(.., replicas)| is_shared(replicas));
    shared.map(|(start, end, _)| Interval::of_tokens(*start, *end)).collect()
}

/// Whether a moving range waits until this node is in sync with another replica.
pub(super) fn is_repair_awaited(cluster: &ClusterState) -> bool {
    let is_gone = |host| cluster.metadata.is_gone(host);
    cluster.metadata.all_movements().any(|(_, movement)| {
        let mut peers = movement.from.hosts.iter().filter(|peer| **peer != cluster.local);
        peers.any(|peer| movement.compares(cluster.local, *peer, is_gone))
    })
}

/// The fence for a request about a table with these ranges. The receiver checks that it knows the same replicas
/// and snapshots.
pub(super) fn table_fence(cluster: &ClusterState, ranges: &Ranges) -> Fence {
    let changed_at = ranges.history.last_change().max(cluster.metadata.last_snapshot());
    Fence { position: cluster.metadata.position, changed_at }
}
