//! Reports the progress of repair to operators. The methods of [`AntiEntropy`](crate::replica::anti_entropy::AntiEntropy) that forward here
//! document the results.

use std::collections::BTreeMap;

use starling_query::system::RangeInSync;
use starling_repair::schedule::Pair;
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::trees::Interval;

use super::{RangeMetrics, SharedRepairState};
use crate::replica::anti_entropy::replicas::{is_alive, peers};
use crate::replica::anti_entropy::{AntiEntropyStatus, RepairProgress};
use crate::shared::cluster_state::ClusterState;

impl SharedRepairState {
    /// `verifying` is the length of the verify queue.
    pub fn status(&self, verifying: usize) -> AntiEntropyStatus {
        let (now_us, cluster) = (self.context.now().us, self.context.cluster_state());
        let records = self.records.lock();
        let pairs = records.pairs.iter().map(|(pair, status)| (*pair, status.clone())).collect();
        let is_peer_alive = |pair: &Pair| cluster.as_ref().is_some_and(|cluster| is_alive(cluster, pair.peer));
        let (led, due) = records.schedule.count(now_us, is_peer_alive);
        AntiEntropyStatus { pairs, led, due, verifying }
    }

    pub fn ranges(&self, which: impl Fn(TableRef) -> bool) -> Vec<RangeInSync> {
        let Some(cluster) = self.context.cluster_state() else { return Vec::new() };
        let (now_ms, mut by_keyspace, mut ranges) = (self.context.wall_ms(), BTreeMap::new(), Vec::new());
        for table in cluster.user_tables().filter(|table| which(table.table)) {
            let own = by_keyspace.entry(&table.keyspace).or_insert_with(|| own_ranges(&cluster, &table.keyspace));
            let records = self.records.lock();
            for (start, end, others) in own.iter().cloned() {
                let in_sync_at_ms = |peer: &HostId| {
                    let pair = Pair { table: table.table, peer: *peer };
                    records.pairs.get(&pair).and_then(|status| status.level_at_ms)
                };
                // A range with one replica is always in sync.
                let in_sync_at_ms = others.iter().map(in_sync_at_ms).min().unwrap_or(Some(now_ms));
                let key = (table.table, Interval::of_tokens(start, end).start);
                let RangeMetrics { exchanged, effort } = records.ranges.get(&key).copied().unwrap_or_default();
                ranges.push(RangeInSync {
                    keyspace: table.keyspace.clone(),
                    table: table.name.clone(),
                    start,
                    end,
                    others,
                    level_at_ms: in_sync_at_ms.map(|at_ms| i64::try_from(at_ms).unwrap_or(i64::MAX)),
                    rows_sent: exchanged.rows_sent,
                    rows_received: exchanged.rows_received,
                    row_bytes: exchanged.row_bytes,
                    busy_us: effort.busy_us,
                    cpu_us: effort.cpu_us,
                });
            }
        }
        ranges
    }

    pub fn repair_progress(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> RepairProgress {
        let mut progress = RepairProgress::default();
        let Some(cluster) = self.context.cluster_state() else { return progress };
        let records = self.records.lock();
        for keyspace in cluster.metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            let Some(ranges) = cluster.ranges(&keyspace.name) else { continue };
            let peers = peers(&cluster, ranges);
            let tables = keyspace.stored_tables().filter(|table| which(*table));
            for pair in tables.flat_map(|table| peers.iter().map(move |peer| Pair { table, peer: *peer })) {
                let is_in_sync = records.pairs.get(&pair).and_then(|status| status.level_us) >= Some(asked_us);
                if is_in_sync || is_alive(&cluster, pair.peer) {
                    progress.done += usize::from(is_in_sync);
                    progress.all += 1;
                } else {
                    progress.down.insert(pair.peer);
                }
            }
        }
        progress
    }

    pub fn repaired_bytes(&self, table: TableRef) -> u64 {
        self.records.lock().repaired_bytes.get(&table.id).copied().unwrap_or_default()
    }

    /// Number of pairs of these tables whose session was due at `at_us` and has not ended, and whose peer is alive.
    pub fn count_due(&self, at_us: u64, which: impl Fn(TableRef) -> bool) -> usize {
        let Some(cluster) = self.context.cluster_state() else { return 0 };
        self.records.lock().schedule.count(at_us, |pair| is_alive(&cluster, pair.peer) && which(pair.table)).1
    }
}

/// This node's ranges of a keyspace, each with its other replicas.
fn own_ranges(cluster: &ClusterState, keyspace: &str) -> Vec<(Token, Token, Vec<HostId>)> {
    let own = cluster.ranges(keyspace).map_or(&[][..], |ranges| ranges.of_member(cluster.local_index));
    own.iter()
        .map(|(start, end, replicas)| {
            let others = replicas.iter().filter(|index| **index != cluster.local_index);
            (*start, *end, others.filter_map(|index| Some(cluster.topology().member(*index)?.host_id)).collect())
        })
        .collect()
}
