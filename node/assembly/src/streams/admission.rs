//! Refuses clients' writes to a table while its outbox is full at some node.
//!
//! The coordinator refuses, before it sends anything. So the refusal is definite, and the writes that empty an outbox always pass.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use starling_catalog::schema::Table;
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Limit, limit};
use starling_ring::HostId;
use starling_storage::model::TableId;

use super::{StreamMetrics, Tick};
use crate::context::Context;
use crate::{EpochLog, View};

/// The full outboxes of the live nodes, as gossip reports them.
#[derive(Default)]
pub(crate) struct Admission {
    /// Whether `full` has an entry, so that requests need no lock otherwise.
    has_full: AtomicBool,
    /// For each stream with a full outbox, one node that has such an outbox.
    full: RwLock<BTreeMap<TableId, HostId>>,
    pub(super) metrics: StreamMetrics,
}

impl Admission {
    /// Whether any write may be refused.
    #[inline]
    pub fn has_full(&self) -> bool {
        self.has_full.load(Ordering::Relaxed)
    }

    /// Refuses a write to a table whose outbox is full.
    pub fn check(&self, view: &View, table: &Table) -> Result<(), CqlError> {
        let Some(host) = table.stream.as_ref().and_then(|stream| self.full_at(stream.id())) else { return Ok(()) };
        self.metrics.refused_writes.fetch_add(1, Ordering::Relaxed);
        Err(CqlError::CdcWriteFailure(format!(
            "The changes of {}.{} cannot be published fast enough, and have filled cdc_outbox_size on node {}. Nothing was written. \
             `starling admin streams` shows the backlog",
            table.keyspace,
            table.name,
            view.node_name(host)
        )))
    }

    /// A live node at which a stream's outbox is full.
    pub(super) fn full_at(&self, stream: TableId) -> Option<HostId> {
        self.full.read().get(&stream).copied()
    }

    /// Gossips this node's full outboxes, and reads those of the other nodes.
    pub(super) fn update(&self, Tick { context, view, .. }: &Tick, log: &EpochLog) {
        let outboxes = context.store.outboxes().all();
        if outboxes.is_empty() && !self.has_full() {
            return;
        }
        let own = outboxes.values().filter(|outbox| outbox.size_bytes() >= context.outbox_bytes_max());
        let own: Vec<u32> = own.map(|outbox| outbox.stream().0).collect();
        let live = (0..).zip(view.topology().members()).filter(|(index, _)| view.is_alive(*index));
        let mut cluster = log.cluster.lock();
        cluster.publish_full_outboxes(&own);
        let of_node =
            |host: HostId| cluster.gossiped_full_outboxes(host).into_iter().map(move |id| (TableId(id), host));
        let full: BTreeMap<TableId, HostId> = live.flat_map(|(_, member)| of_node(member.host_id)).collect();
        drop(cluster);
        self.has_full.store(!full.is_empty(), Ordering::Relaxed);
        *self.full.write() = full;
    }
}

impl Context {
    /// The size from which an outbox is full, in bytes.
    pub(super) fn outbox_bytes_max(&self) -> u64 {
        limit(Limit::OutboxBytes, self.config.settings.cdc_outbox_size.bytes)
    }

    /// Whether a hint for a table has to wait. Hints may fill only half of an outbox, so that they never cause a client's write to be
    /// refused.
    pub(crate) fn postpones_hints(&self, table: TableId) -> bool {
        self.store.outboxes().of(table).is_some_and(|outbox| outbox.size_bytes() >= self.outbox_bytes_max() / 2)
    }
}
