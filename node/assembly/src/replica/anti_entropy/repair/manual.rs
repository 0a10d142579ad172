//! Repairs that an operator requests.
//!
//! The node repeats the request until the repair is done. The request may be lost on its way to the initiator of a
//! session, or arrive while that node is still starting, and the result may be lost on its way back.

use std::collections::{BTreeMap, BTreeSet};

use starling_message::SyncAsk;
use starling_storage::model::TableRef;

use super::{SharedRepairState, notify_all};
use crate::replica::anti_entropy::replicas::is_alive;
use crate::shared::background::NodeJob;
use crate::shared::cluster_state::ClusterState;

/// Age at which a request is first repeated, in microseconds. After that it is repeated whenever its age has doubled,
/// so that a session that keeps failing still backs off.
const FIRST_REPEAT_US: u64 = 5_000_000;

/// The latest request for a table. Times are monotonic microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct ManualRepair {
    asked_us: u64,
    repeat_at_us: u64,
}

impl SharedRepairState {
    /// See [`AntiEntropy::repair_now`](crate::replica::anti_entropy::AntiEntropy::repair_now).
    pub fn repair_now(&self, asked_us: Option<u64>, which: impl Fn(TableRef) -> bool) -> u64 {
        let now_us = self.context.now().us;
        let as_of_us = asked_us.map_or(now_us, |asked_us| asked_us.min(now_us));
        let Some(cluster) = self.context.cluster_state() else { return as_of_us };
        let unfinished: BTreeSet<TableRef> = {
            let mut records = self.records.lock();
            records.schedule.request(now_us, as_of_us, |pair| which(pair.table));
            let alive = records.pairs.iter().filter(|(pair, _)| is_alive(&cluster, pair.peer));
            alive.filter(|(_, status)| status.level_us < Some(as_of_us)).map(|(pair, _)| pair.table).collect()
        };
        let tables = cluster.stored_tables().map(|table| table.table).filter(|table| which(*table));
        let age_ms = (now_us - as_of_us) / 1_000;
        let tables = Vec::from_iter(tables.filter(|table| asked_us.is_none() || unfinished.contains(table)));
        notify_all(&self.context, &cluster, &tables, &SyncAsk::Hurry { age_ms });
        self.context.platform.wake_job(NodeJob::Repair);
        as_of_us
    }

    /// Requests a repair of these tables, and remembers to repeat the request. Returns the time of the request.
    pub fn begin_manual_repair(&self, tables: &[TableRef]) -> u64 {
        let asked_us = self.repair_now(None, |table| tables.contains(&table));
        let request = ManualRepair { asked_us, repeat_at_us: asked_us + FIRST_REPEAT_US };
        self.records.lock().manual.extend(tables.iter().map(|table| (*table, request)));
        asked_us
    }

    /// Repeats the requests that are due, and forgets the requests that no longer wait for a live peer.
    pub fn repeat_manual_repairs(&self, cluster: &ClusterState, now_us: u64) {
        let mut records = self.records.lock();
        let due: BTreeMap<TableRef, ManualRepair> =
            records.manual.extract_if(.., |_, request| request.repeat_at_us <= now_us).collect();
        if due.is_empty() {
            return;
        }
        let mut unfinished: BTreeMap<u64, BTreeSet<TableRef>> = BTreeMap::new();
        for (pair, status) in records.pairs.iter().filter(|(pair, _)| is_alive(cluster, pair.peer)) {
            if let Some(request) = due.get(&pair.table).filter(|request| status.level_us < Some(request.asked_us)) {
                unfinished.entry(request.asked_us).or_default().insert(pair.table);
            }
        }
        for (&asked_us, tables) in &unfinished {
            let request = ManualRepair { asked_us, repeat_at_us: now_us + (now_us - asked_us) };
            records.manual.extend(tables.iter().map(|table| (*table, request)));
        }
        drop(records);
        for (asked_us, tables) in unfinished {
            self.repair_now(Some(asked_us), |table| tables.contains(&table));
        }
    }
}
