//! How far the copying of ranges to this node is, for whoever runs it.

use std::collections::{BTreeMap, BTreeSet};

use starling_query::system::TableTransfer;
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::AntiEntropy;
use super::streams::Streaming;

/// The ranges of a table that come here.
#[derive(Clone, Debug, Default)]
pub(super) struct Planned {
    /// The replicas that they are copied from.
    pub sources: BTreeSet<HostId>,
    pub ranges: usize,
    /// Those that are not copied yet.
    pub ranges_left: usize,
    /// Part of their tokens that is copied, from 0 to 1.
    pub done: f64,
}

/// What has come of them.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    planned: Planned,
    /// When the first range was planned, in monotonic microseconds.
    began_us: u64,
    bytes: u64,
    /// When the last of them came.
    at_us: u64,
}

impl AntiEntropy {
    /// Takes over which ranges come here.
    pub(super) fn plan_transfers(&self, streaming: &Streaming) {
        let now_us = self.context.now().us;
        let mut known = self.known.lock();
        let before = std::mem::take(&mut known.transfers);
        for table in streaming.tables() {
            let begun = before.get(&table).map(|known| (known.began_us, known.bytes, known.at_us));
            let (began_us, bytes, at_us) = begun.unwrap_or((now_us, 0, now_us));
            known.transfers.insert(table, Transfer { planned: streaming.planned(table), began_us, bytes, at_us });
        }
    }

    /// Counts data that has come.
    pub(super) fn count_transfer(&self, streaming: &Streaming, table: TableRef, bytes: u64) {
        let now_us = self.context.now().us;
        if let Some(transfer) = self.known.lock().transfers.get_mut(&table) {
            transfer.planned = streaming.planned(table);
            transfer.bytes += bytes;
            transfer.at_us = now_us;
        }
    }

    /// The tables whose ranges come here, as this node becomes a replica of them.
    pub fn transfers(&self) -> Vec<TableTransfer> {
        let Some(view) = self.context.view() else { return Vec::new() };
        let transfers: BTreeMap<TableRef, Transfer> = self.known.lock().transfers.clone();
        let named = transfers.into_iter().filter_map(|(table, transfer)| Some((view.table(table.id)?, transfer)));
        let address = |host| Some(view.topology().member(view.topology().index_of(host)?)?.listen_address.to_string());
        named
            .map(|(table, Transfer { planned, began_us, bytes, at_us })| TableTransfer {
                keyspace: table.keyspace.clone(),
                table: table.name.clone(),
                sources: planned.sources.into_iter().filter_map(address).collect(),
                ranges: planned.ranges as u64,
                ranges_left: planned.ranges_left as u64,
                done: planned.done,
                bytes,
                elapsed_us: at_us.saturating_sub(began_us),
            })
            .collect()
    }
}
