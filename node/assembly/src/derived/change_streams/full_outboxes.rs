//! Spreads the news of full outboxes by gossip, so that all coordinators refuse writes to their tables.

use std::collections::BTreeMap;

use starling_ring::HostId;
use starling_storage::model::TableId;

use crate::derived::change_streams::Tick;
use crate::replica::epoch_log::EpochLog;

/// Gossips this node's full outboxes, and reads those of the other nodes.
pub(super) fn gossip(Tick { context, cluster: cluster_state, .. }: &Tick, epoch_log: &EpochLog) {
    let outboxes = context.store.outboxes().all();
    if outboxes.is_empty() && !context.admission.has_full() {
        return;
    }
    let own = outboxes.values().filter(|outbox| outbox.size_bytes() >= context.outbox_bytes_max());
    let own: Vec<u32> = own.map(|outbox| outbox.stream().0).collect();
    let live = (0..).zip(cluster_state.topology().members()).filter(|(index, _)| cluster_state.is_alive(*index));
    let mut cluster = epoch_log.cluster.lock();
    cluster.publish_full_outboxes(&own);
    let of_node = |host: HostId| cluster.gossiped_full_outboxes(host).into_iter().map(move |id| (TableId(id), host));
    let full: BTreeMap<TableId, HostId> = live.flat_map(|(_, member)| of_node(member.host_id)).collect();
    drop(cluster);
    context.admission.set_full(full);
}
