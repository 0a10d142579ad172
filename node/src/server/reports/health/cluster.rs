//! The problems of the whole cluster: nodes that are down, and what no longer works without them.

use starling_assembly::{Node, View};
use starling_catalog::schema::Keyspace;
use starling_cluster::MemberState;
use starling_ring::ReplicationStrategy;

use super::{Problem, Severity};

pub(super) fn problems(node: &Node) -> Vec<Problem> {
    // A node that is starting has not heard from the others yet.
    let Some((log, view)) = node.log.status().zip(node.view()).filter(|_| node.is_ready()) else { return Vec::new() };
    let is_member = |state| !matches!(state, MemberState::Left | MemberState::Replaced | MemberState::Unknown);
    let down = log.nodes.iter().filter(|member| !member.alive && is_member(member.standing)).map(|member| Problem {
        summary: format!("Node {} is down", member.address),
        detail: "Start it again, or replace it if its data is lost.".to_owned(),
        severity: Severity::Warning,
        is_own: false,
        host_id: Some(member.host_id.to_string()),
    });
    let no_majority = (!log.has_majority).then(|| {
        critical("Schema and membership cannot change".to_owned(), "Half or more of the voters are down.".to_owned())
    });
    let keyspaces = view.metadata.schema.keyspaces.values().filter_map(|keyspace| unavailability(&view, keyspace));
    down.chain(no_majority).chain(keyspaces).collect()
}

fn critical(summary: String, detail: String) -> Problem {
    Problem { summary, detail, severity: Severity::Critical, is_own: false, host_id: None }
}

/// The weakest consistency level that fails for a part of the keyspace.
fn unavailability(view: &View, keyspace: &Keyspace) -> Option<Problem> {
    let (placement, factor) = (view.placement(&keyspace.name)?, keyspace.replication.replication_factor());
    if keyspace.is_virtual || factor == 0 {
        return None;
    }
    let quorum = |factor: u32| factor as usize / 2 + 1;
    let mut levels = vec![("at every level".to_owned(), None, 1)];
    if let ReplicationStrategy::NetworkTopology { datacenters } = &keyspace.replication
        && datacenters.len() > 1
    {
        let used = datacenters.iter().filter(|(_, factor)| **factor > 0);
        levels.extend(used.map(|(name, factor)| (format!("at LOCAL_QUORUM in {name}"), Some(name), quorum(*factor))));
    }
    levels.push(("at QUORUM".to_owned(), None, quorum(factor)));
    levels.into_iter().find_map(|(level, datacenter, needed)| {
        let counts = |index: &&u16| {
            let is_there = |name| view.topology().member(**index).is_some_and(|member| member.datacenter == name);
            view.is_alive(**index) && datacenter.map(String::as_str).is_none_or(is_there)
        };
        let failing = placement.ranges().filter(|(.., replicas)| replicas.iter().filter(counts).count() < needed);
        let sizes = failing.map(|(start, end, _)| start.distance_to(end) as f64 / u64::MAX as f64);
        let percent = (100.0 * sizes.reduce(|sum, size| sum + size)?).max(1.0);
        let running =
            if needed == 1 { "no replica is".to_owned() } else { format!("fewer than {needed} replicas are") };
        Some(critical(
            format!("Keyspace {} fails {level}", keyspace.name),
            format!("For {percent:.0}% of its data, {running} up. Its replication factor is {factor}."),
        ))
    })
}
