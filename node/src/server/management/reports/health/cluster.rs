//! The problems of the whole cluster: nodes that are down, and what no longer works without them.

use std::collections::BTreeMap;

use starling_assembly::{ClusterState, Node};
use starling_catalog::schema::Keyspace;
use starling_cluster::MemberState;
use starling_ring::ReplicationStrategy;

use super::{Problem, Reports, Severity};
use crate::server::platform::operations::rebalance;

pub(super) fn problems(node: &Node) -> Vec<Problem> {
    // A node that is starting has not heard from the others yet.
    let Some((log, cluster)) = node.epoch_log.status().zip(node.cluster_state()).filter(|_| node.is_ready()) else {
        return Vec::new();
    };
    let is_member = |state| !matches!(state, MemberState::Left | MemberState::Replaced | MemberState::Unknown);
    let others = log.nodes.iter().filter(|member| member.host_id != cluster.local && is_member(member.standing));
    let faulty = others.filter_map(|member| {
        let (state, detail) = match (member.alive, node.has_gossiped_slow_disk(member.host_id)) {
            (true, false) => return None,
            (true, true) => ("has a slow or failing disk", "Its own health report has the details."),
            (false, true) => {
                ("is down", "Its disk was slow or failing before that. Check that disk, and the node's log.")
            }
            (false, false) => (
                "is down",
                "Start it again, or replace it if its data is lost. If it still runs, check its network and its disk.",
            ),
        };
        Some(Problem {
            summary: format!("Node {} {state}", member.address),
            detail: detail.to_owned(),
            manual: if member.alive { super::own::FAULTY_DISK } else { "procedures/replace-a-dead-node.md" },
            severity: Severity::Warning,
            is_own: false,
            host_id: Some(member.host_id.to_string()),
        })
    });
    let no_majority = (!log.has_majority).then(|| {
        let (summary, detail) = ("Schema and membership cannot change", "Half or more of the voters are down.");
        critical(summary.to_owned(), detail.to_owned(), "procedures/lost-majority.md")
    });
    let keyspaces =
        cluster.metadata.schema.keyspaces.values().filter_map(|keyspace| unavailability(&cluster, keyspace));
    let stalled_rebalance = rebalance::stall(&log).map(|cause| Problem {
        summary: "The rebalance cannot continue".to_owned(),
        detail: format!("Its ranges do not move, because {cause}."),
        manual: "procedures/rebalance.md",
        severity: Severity::Warning,
        is_own: false,
        host_id: None,
    });
    faulty.chain(no_majority).chain(keyspaces).chain(stalled_rebalance).collect()
}

/// Only the member that has made the last plan reports this problem.
pub(super) fn uneven_ring(reports: &Reports) -> Option<Problem> {
    let advice = reports.rebalancer.advice(&*reports.node.cluster_state()?)?;
    let (percent, moved_mib) = (100.0 * advice.ratio, advice.moved_bytes.div_ceil(1 << 20));
    Some(Problem {
        summary: "The ring is uneven".to_owned(),
        detail: format!(
            "Node {} stores {percent:.0}% of its share. `starling admin rebalance` would correct that by moving about {moved_mib} MiB.",
            advice.fullest
        ),
        manual: "procedures/rebalance.md",
        severity: Severity::Warning,
        is_own: false,
        host_id: None,
    })
}

fn critical(summary: String, detail: String, manual: &'static str) -> Problem {
    Problem { summary, detail, manual, severity: Severity::Critical, is_own: false, host_id: None }
}

/// A consistency level that a keyspace should serve.
struct Level<'a> {
    name: String,
    /// Only the replicas in this datacenter count.
    datacenter: Option<&'a str>,
    factor: u32,
    needed: usize,
}

/// The levels to check, weakest first.
fn levels<'a>(cluster: &'a ClusterState, replication: &'a ReplicationStrategy) -> Vec<Level<'a>> {
    let total = replication.replication_factor();
    let mut local_factors: BTreeMap<&str, u32> = match replication {
        ReplicationStrategy::NetworkTopology { datacenters } => {
            datacenters.iter().map(|(name, factor)| (name.as_str(), *factor)).collect()
        }
        // SimpleStrategy ignores datacenters, so LOCAL_QUORUM needs a quorum of all replicas in one datacenter.
        _ => cluster.topology().members().iter().map(|member| (member.datacenter.as_str(), total)).collect(),
    };
    local_factors.retain(|_, factor| *factor > 0);
    let quorum = |name, datacenter, factor: u32| Level { name, datacenter, factor, needed: factor as usize / 2 + 1 };
    let mut levels = vec![Level { name: "every level".to_owned(), datacenter: None, factor: total, needed: 1 }];
    if local_factors.len() > 1 {
        levels.extend(
            local_factors
                .into_iter()
                .map(|(name, factor)| quorum(format!("LOCAL_QUORUM in {name}"), Some(name), factor)),
        );
    }
    levels.push(quorum("QUORUM".to_owned(), None, total));
    levels
}

/// The weakest consistency level that fails for a part of the keyspace.
fn unavailability(cluster: &ClusterState, keyspace: &Keyspace) -> Option<Problem> {
    let placement = cluster.placement(&keyspace.name).filter(|_| !keyspace.is_virtual)?;
    levels(cluster, &keyspace.replication).into_iter().find_map(|Level { name, datacenter, factor, needed }| {
        let is_there = |index: u16| {
            datacenter
                .is_none_or(|name| cluster.topology().member(index).is_some_and(|member| member.datacenter == name))
        };
        let running =
            |replicas: &[u16]| replicas.iter().filter(|index| is_there(**index) && cluster.is_alive(**index)).count();
        let failing = placement.ranges().filter(|(.., replicas)| running(replicas) < needed);
        let shares = failing.map(|(start, end, _)| start.distance_to(end) as f64 / u64::MAX as f64);
        let percent = (100.0 * shares.reduce(|sum, share| sum + share)?).max(1.0);
        let has_too_few =
            placement.ranges().any(|(.., replicas)| replicas.iter().filter(|index| is_there(**index)).count() < needed);
        let remedy = if has_too_few { " Add nodes, or change the keyspace's replication." } else { "" };
        let lacking =
            if needed == 1 { "no running replica".to_owned() } else { format!("fewer than {needed} running replicas") };
        Some(critical(
            format!("Keyspace {} fails at {name}", keyspace.name),
            format!("With a replication factor of {factor}, {percent:.0}% of its data has {lacking}.{remedy}"),
            "availability.md",
        ))
    })
}
