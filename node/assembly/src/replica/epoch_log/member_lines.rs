//! Logs a line for operators when a node joins, goes down, returns or leaves.

use starling_cluster::{Cluster, MemberState};
use starling_ring::HostId;

use crate::shared::cluster_state::ClusterState;

/// Logs the differences between two successive cluster states.
pub(super) fn log_changes(cluster: &Cluster, before: &ClusterState, after: &ClusterState) {
    let gone = before.topology().members().iter().filter(|member| is_alive(after, member.host_id).is_none());
    for member in after.topology().members().iter().chain(gone) {
        let (host_id, address) = (member.host_id, member.listen_address);
        if before.metadata.position != after.metadata.position
            && let Some(change) = describe(before.metadata.member_state(host_id), after.metadata.member_state(host_id))
        {
            tracing::info!(%host_id, "node {address} {change}");
        }
        match is_alive(before, host_id).zip(is_alive(after, host_id)) {
            Some((false, true)) => tracing::info!(%host_id, "node {address} is up"),
            Some((true, false)) if cluster.has_announced_stop(host_id) => {
                tracing::info!(%host_id, "node {address} is down: it is being stopped");
            }
            Some((true, false)) => tracing::warn!(%host_id, "node {address} is down: it does not answer"),
            _ => {}
        }
    }
}

/// `None` if the cluster state does not have the node.
fn is_alive(cluster_state: &ClusterState, host: HostId) -> Option<bool> {
    cluster_state.topology().index_of(host).map(|index| cluster_state.is_alive(index))
}

fn describe(before: MemberState, after: MemberState) -> Option<&'static str> {
    use MemberState::{Joining, Leaving, Left, Lost, Normal, Replaced, Unknown};
    Some(match (before, after) {
        _ if before == after => return None,
        (_, Joining) => "is joining the cluster",
        (Leaving | Lost, Normal) => "stays in the cluster",
        (_, Normal) => "has joined the cluster",
        (_, Leaving) => "is leaving the cluster",
        (_, Lost) => "is given up as dead",
        (_, Replaced) => "was replaced",
        (Joining, Left | Unknown) => "was removed before it had joined",
        (_, Left | Unknown) => "has left the cluster",
    })
}
