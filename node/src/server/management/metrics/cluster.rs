//! Members and metadata as this node sees them.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Node;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    page.gauge("ready", "1 once the node serves clients.", u64::from(node.is_ready()))?;
    page.gauge(
        "replica_level",
        "0 while this node may have lost acknowledged writes and is catching up. Until a range has caught up, \
         the node serves no reads as its replica.",
        u64::from(node.resync.is_complete()),
    )?;
    page.counter(
        "levelled_pages",
        "Responses of other replicas that this node has compared with its own data while catching up.",
        node.resync.pages(),
    )?;
    page.counter(
        "gossip_rounds",
        "Gossip rounds, normally about 4 in 3 seconds. A lower rate means that the machine is overloaded, and \
         other nodes may mark this node as down.",
        node.epoch_log.gossip_rounds(),
    )?;
    page.bounded(
        "operations_parked",
        "Requests that wait for this node to fetch newer log entries, because a replica reported that the \
         data has moved. At the limit, further requests time out.",
        node.depths().parked,
    )?;
    page.bounded(
        "snapshot_held_bytes",
        "Size of the messages from other nodes that wait until this node has taken its checkpoint for a \
         snapshot. At the limit, further messages are dropped, and their requests use other replicas or time \
         out.",
        node.held_for_snapshot(),
    )?;
    page.counter(
        "operations_begun_anew",
        "Requests that this node restarted because their data had moved to other replicas.",
        node.metrics().begun_anew.load(Ordering::Relaxed),
    )?;
    write_log(page, node)?;
    let Some(cluster) = node.cluster_state() else { return Ok(()) };
    let members = cluster.metadata.members.iter();
    let is_alive = |host| cluster.topology().index_of(host).is_some_and(|index| cluster.is_alive(index));
    let alive = members.clone().filter(|member| is_alive(member.host_id)).count();
    page.gauge(
        "metadata_epoch",
        "This node's epoch in the epoch log. If it differs between nodes for long, a node is cut off.",
        cluster.metadata.epoch(),
    )?;
    page.gauge("members", "Nodes in the cluster.", members.len() as u64)?;
    page.gauge(
        "members_alive",
        "Nodes that this node sees as up, including itself. If this is too low or differs between nodes, \
         check `starling admin status`.",
        alive as u64,
    )?;
    let moving = cluster.metadata.all_movements().count();
    page.gauge(
        "ranges_moving",
        "Token ranges that are moving to other replicas. If this stays above 0 for hours, check `starling \
         admin status` for a node that is down.",
        moving as u64,
    )
}

fn write_log(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let Some(log) = node.epoch_log.status() else { return Ok(()) };
    let deciders = log.nodes.iter().filter(|node| node.decides);
    let alive = deciders.filter(|node| node.alive).count();
    let generation = log.metadata.position.generation.number();
    page.gauge("metadata_generation", "Generation of the epoch log. Each recovery of the log adds one.", generation)?;
    page.gauge("deciders", "Voters of the epoch log.", log.metadata.deciders.len() as u64)?;
    page.gauge(
        "deciders_alive",
        "Voters that this node sees as up. With half or fewer, membership and schema cannot change.",
        alive as u64,
    )
}
