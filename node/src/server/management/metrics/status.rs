//! The members of the cluster as this node sees them, for `starling admin status`.

use serde_json::{Value, json};
use starling_assembly::{ClusterState, LogStatus, Node, NodeStatus};
use starling_cluster::MemberState;
use starling_cluster::movements::RangeMovement;
use starling_format::record;
use starling_links::private_addresses::AddressPair;
use starling_ring::gossip::StateKey;
use starling_ring::{HostId, Member};

use crate::server::platform::operations::OperationId;

/// Members and nodes on their way in. There is no cluster state before this node is a member; shares of the ring are not known
/// then.
pub fn status_of(log: &LogStatus, cluster: Option<&ClusterState>, is_level: bool) -> Value {
    let metadata = &log.metadata;
    let shares = cluster.map(|cluster| cluster.topology().ownership()).unwrap_or_default();
    let local_shares = cluster.map(|cluster| cluster.topology().datacenter_ownership()).unwrap_or_default();
    let share = |shares: &[f64], host: HostId| shares.get(usize::from(cluster?.topology().index_of(host)?)).copied();
    let nodes: Vec<Value> = listed(log)
        .map(|(node, state, member)| {
            json!({
                "state": state,
                "address": member.listen_address.to_string(),
                "host_id": member.host_id.to_string(),
                "datacenter": member.datacenter,
                "rack": member.rack,
                "tokens": member.tokens.len(),
                "weight": metadata.weight_of(member),
                "absent": metadata.absence().is_some_and(|absence| absence.host == node.host_id),
                "share": share(&shares, node.host_id).unwrap_or_default(),
                "datacenter_share": share(&local_shares, node.host_id).unwrap_or_default(),
                "ranges_moving": metadata.all_movements().filter(|(_, m)| is_moved(m, node.host_id)).count(),
            })
        })
        .collect();
    json!({
        "cluster": {
            "name": metadata.cluster_name,
            "id": metadata.cluster_id.to_string(),
            "generation": metadata.position.generation.number(),
            "epoch": metadata.epoch(),
            "schema_version": metadata.schema_version().to_string(),
        },
        "nodes": nodes,
        "level": is_level,
        "rebalance": metadata.rebalance().filter(|rebalance| !rebalance.has_ended).map(|rebalance| {
            let operation = OperationId::Rebalance { epoch: rebalance.epoch }.to_string();
            json!({ "operation": operation, "aborted": rebalance.is_aborted })
        }),
    })
}

/// Adds to each node of a status whether its disk is full. What a node last said is not shown while that node is down.
pub fn with_full_disks(mut status: Value, node: &Node, is_own_disk_full: bool) -> Value {
    for shown in status["nodes"].as_array_mut().into_iter().flatten() {
        let host = shown["host_id"].as_str().and_then(|id| id.parse().ok()).map(HostId);
        let is_up = shown["state"].as_str().is_some_and(|state| state.starts_with('U'));
        let is_full =
            |host| if host == node.host_id() { is_own_disk_full } else { node.epoch_log.gossiped_disk_full(host) };
        shown["disk_full"] = (is_up && host.is_some_and(is_full)).into();
    }
    status
}

/// Adds the private addresses that the nodes with `prefer_local` have gossiped.
pub fn with_private_addresses(mut status: Value, node: &Node) -> Value {
    for shown in status["nodes"].as_array_mut().into_iter().flatten() {
        let host = shown["host_id"].as_str().and_then(|id| id.parse().ok()).map(HostId);
        let value = host.and_then(|host| node.epoch_log.gossiped_value(host, StateKey::PRIVATE_ADDRESS)?);
        let pair = value.and_then(|value| record::decode::<AddressPair>(&value).ok());
        shown["private_address"] = pair.map(|pair| pair.private.to_string()).into();
    }
    status
}

/// The members' tokens.
pub fn ring_of(log: &LogStatus) -> Value {
    let nodes = listed(log).map(|(node, state, member)| {
        json!({
            "state": state,
            "address": member.listen_address.to_string(),
            "host_id": node.host_id.to_string(),
            "datacenter": member.datacenter,
            "rack": member.rack,
            // As text, because JSON's numbers are not exact everywhere.
            "tokens": member.tokens.iter().map(|token| token.0.to_string()).collect::<Vec<_>>(),
        })
    });
    json!({ "nodes": nodes.collect::<Vec<Value>>() })
}

/// The nodes with their states, by datacenter and address. The commands and the web page keep this order.
fn listed(log: &LogStatus) -> impl Iterator<Item = (&NodeStatus, String, &Member)> {
    let nodes = log.nodes.iter().filter_map(|node| Some((node, state_of(node)?, log.metadata.node(node.host_id)?)));
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|&(_, _, member)| (&member.datacenter, member.listen_address));
    nodes.into_iter()
}

/// Whether a node gets or gives a range.
fn is_moved(movement: &RangeMovement, host: HostId) -> bool {
    movement.from.hosts.contains(&host) != movement.to.hosts.contains(&host)
}

/// As nodetool has it; nothing for nodes that are not there any more.
fn state_of(node: &NodeStatus) -> Option<String> {
    let standing = match node.standing {
        MemberState::Normal => 'N',
        MemberState::Leaving => 'L',
        MemberState::Joining => 'J',
        // Cassandra has no such state.
        MemberState::Lost => 'X',
        MemberState::Left | MemberState::Replaced | MemberState::Unknown => return None,
    };
    Some(format!("{}{standing}", if node.alive { 'U' } else { 'D' }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_two_letters() {
        let state = |standing, alive| {
            let address = std::net::IpAddr::from([10, 0, 0, 1]);
            let host_id = HostId(uuid::Uuid::nil());
            state_of(&NodeStatus { host_id, address, standing, alive, decides: false, position: None })
        };
        let cases = [
            (MemberState::Normal, "N"),
            (MemberState::Leaving, "L"),
            (MemberState::Joining, "J"),
            (MemberState::Lost, "X"),
        ];
        for (standing, letter) in cases {
            assert_eq!(state(standing, true), Some(format!("U{letter}")));
            assert_eq!(state(standing, false), Some(format!("D{letter}")));
        }
        assert_eq!((state(MemberState::Left, false), state(MemberState::Replaced, false)), (None, None));
    }
}
