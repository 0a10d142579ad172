//! Counts the answers to a pull against the replicas of a shard's ranges.

use std::collections::BTreeSet;

use starling_catalog::schema::Table;
use starling_cluster::ownership::factors;
use starling_coordinate::publisher::{Quorums, RangeAnswers, Reach};
use starling_coordinate::{Replica, ReplicaPart};
use starling_ring::{HostId, ReplicationStrategy, Token};
use starling_storage::changes::block::Drained;

use crate::coordinator::write::legs::written_replicas;
use crate::shared::cluster_state::ClusterState;

/// The nodes that have answered a pull for one shard.
pub(super) struct Answered {
    pub all: BTreeSet<HostId>,
    /// The nodes that have listed no barrier.
    pub reliable: BTreeSet<HostId>,
}

fn majority(replicas: u32) -> u32 {
    replicas / 2 + 1
}

fn quorums(replication: &ReplicationStrategy) -> Quorums {
    quorums_of(factors(replication))
}

fn quorums_of((total, local): (u32, u32)) -> Quorums {
    Quorums { quorum: majority(total), local_quorum: majority(local) }
}

fn lower(a: Quorums, b: Quorums) -> Quorums {
    Quorums { quorum: a.quorum.min(b.quorum), local_quorum: a.local_quorum.min(b.local_quorum) }
}

/// Whether a write that a quorum of these replicas has acknowledged is at one that has answered.
fn reach_in_range(
    cluster: &ClusterState,
    replication: &ReplicationStrategy,
    replicas: &[Replica],
    answered: &Answered,
) -> Reach {
    // The old replicas of a moving range acknowledge each write until the movement ends.
    let missing = || {
        replicas
            .iter()
            .filter(|replica| replica.part != ReplicaPart::Comes && !answered.reliable.contains(&replica.host))
    };
    let is_ordered = (missing().count() as u32) < quorums(replication).quorum;
    let ReplicationStrategy::NetworkTopology { datacenters } = replication else {
        return Reach { is_ordered, is_complete: is_ordered };
    };
    let has_answer = |(name, replicas): (&String, &u32)| {
        let index = cluster.topology().datacenter_index(name);
        (missing().filter(|replica| Some(replica.datacenter) == index).count() as u32) < majority(*replicas)
    };
    Reach { is_ordered, is_complete: is_ordered && datacenters.iter().all(has_answer) }
}

/// Counts the answers for the shard with these first and last tokens, which was last drained in `drained_epoch`.
pub(super) fn count(
    cluster: &ClusterState,
    table: &Table,
    (first, last): (Token, Token),
    drained_epoch: u64,
    answered: &Answered,
) -> Option<RangeAnswers> {
    let (metadata, ranges) = (&cluster.metadata, cluster.table_ranges(table.table.id)?);
    let replication = &cluster.schema().keyspace(&table.keyspace)?.replication;
    let have_all_answered = metadata.admitted().all(|node| answered.all.contains(&node.host_id));
    let mut of_current_replicas = Reach { is_ordered: true, is_complete: true };
    // With all answers the ranges need no look, which is the usual case.
    let within = ranges.written().ranges().take_while(|(start, ..)| !have_all_answered && *start < last);
    for (_, end, _) in within.filter(|(_, end, _)| *end >= first) {
        let replication = ranges.movement(end).map_or(replication, |movement| &movement.from.replication);
        let reach = reach_in_range(cluster, replication, &written_replicas(cluster, ranges, end), answered);
        of_current_replicas.is_ordered &= reach.is_ordered;
        of_current_replicas.is_complete &= reach.is_complete;
    }
    let missing = missing_nodes(cluster, |host| answered.reliable.contains(&host));
    let left = metadata.former.iter().filter(|former| former.since.epoch > drained_epoch).count();
    Some(RangeAnswers {
        have_all_answered,
        of_current_replicas,
        missing_nodes: missing + left as u32,
        changed_epoch: ranges.history.last_change().epoch,
        quorums: lowest_quorums(cluster, table)?,
    })
}

/// Lowers the quorums of `drained` to the smallest that the table has had since then.
pub(super) fn with_former_quorums(cluster: &ClusterState, table: &Table, drained: Drained) -> Drained {
    let ranges = cluster.table_ranges(table.table.id).into_iter();
    let former = ranges.flat_map(|ranges| ranges.history.former_factors_since(drained.epoch)).map(quorums_of);
    let Quorums { quorum, local_quorum } =
        former.fold(Quorums { quorum: drained.quorum, local_quorum: drained.local_quorum }, lower);
    Drained { quorum, local_quorum, ..drained }
}

/// The smallest quorums of a table, also by the former replication of ranges that move.
pub(super) fn lowest_quorums(cluster: &ClusterState, table: &Table) -> Option<Quorums> {
    let movements = cluster.table_ranges(table.table.id)?.movements();
    let present = quorums(&cluster.schema().keyspace(&table.keyspace)?.replication);
    Some(movements.iter().map(|movement| quorums(&movement.from.replication)).fold(present, lower))
}

/// The number of members and joining nodes that have not answered.
pub(super) fn missing_nodes(cluster: &ClusterState, has_answered: impl Fn(HostId) -> bool) -> u32 {
    let nodes = cluster.metadata.members.iter().chain(cluster.metadata.joining.iter().map(|joiner| &joiner.member));
    nodes.filter(|node| !has_answered(node.host_id)).count() as u32
}
