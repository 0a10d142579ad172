//! Members and metadata as this node sees them.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Node;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    page.gauge("ready", "1 once the node is open for clients.", u64::from(node.is_ready()))?;
    page.gauge(
        "replica_level",
        "0 while this node may lack what it had acknowledged, and answers no reads as a replica.",
        u64::from(node.resync.is_complete()),
    )?;
    page.counter(
        "levelled_pages",
        "Answers of other replicas that were compared with this node's data for that.",
        node.resync.pages(),
    )?;
    page.counter("gossip_rounds", "Gossip rounds that this node began.", node.epoch_log.gossip_rounds())?;
    page.bounded("operations_parked", "Operations that wait for the log, to begin anew.", node.depths().parked)?;
    page.bounded(
        "snapshot_held_bytes",
        "Messages that wait until this node has taken its checkpoint.",
        node.held_for_snapshot(),
    )?;
    page.counter(
        "operations_begun_anew",
        "Operations that began anew, because the owners of their data had changed.",
        node.metrics().begun_anew.load(Ordering::Relaxed),
    )?;
    write_log(page, node)?;
    let Some(cluster) = node.cluster_state() else { return Ok(()) };
    let members = cluster.metadata.members.iter();
    let is_alive = |host| cluster.topology().index_of(host).is_some_and(|index| cluster.is_alive(index));
    let alive = members.clone().filter(|member| is_alive(member.host_id)).count();
    page.gauge("metadata_epoch", "Epoch of the cluster metadata.", cluster.metadata.epoch())?;
    page.gauge("members", "Members of the cluster.", members.len() as u64)?;
    page.gauge("members_alive", "Members that this node sees alive, itself included.", alive as u64)?;
    let moving = cluster.metadata.all_movements().count();
    page.gauge("ranges_moving", "Token ranges whose replicas are being changed.", moving as u64)
}

fn write_log(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let Some(log) = node.epoch_log.status() else { return Ok(()) };
    let deciders = log.nodes.iter().filter(|node| node.decides);
    let alive = deciders.filter(|node| node.alive).count();
    let generation = log.metadata.position.generation.number();
    page.gauge("metadata_generation", "Generation of the log; one more with every recovery.", generation)?;
    page.gauge("deciders", "Number of voters on the epoch log's next entry.", log.metadata.deciders.len() as u64)?;
    page.gauge("deciders_alive", "Those that this node sees alive, itself included.", alive as u64)
}
