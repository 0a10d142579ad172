//! The part of the facade that the admin API, the metrics page and the system tables use.

use std::collections::BTreeSet;

use starling_query::system::{RangeInSync, TableTransfer};
use starling_repair::schedule::Pair;
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::{AntiEntropy, PairStatus};
use crate::shared::background::NodeJob;

/// The progress of repair on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AntiEntropyStatus {
    /// The status of each pair of a table and another replica of that table.
    pub pairs: Vec<(Pair, PairStatus)>,
    /// Number of pairs whose repair sessions this node initiates.
    pub led: usize,
    /// Number of the `led` pairs whose session is due or in flight, and whose peer is alive.
    pub due: usize,
    /// Number of tables whose requested verification has not finished.
    pub verifying: usize,
}

/// The progress of a repair that an operator has requested. It counts pairs of a table and another replica of that table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairProgress {
    /// Number of pairs that have been in sync since the request.
    pub done: usize,
    /// Number of pairs that are done or whose peer is alive.
    pub all: usize,
    /// The replicas that are down and have not been repaired since the request.
    pub down: BTreeSet<HostId>,
}

impl AntiEntropy {
    /// The progress of repair on this node.
    pub fn status(&self) -> AntiEntropyStatus {
        self.shared.repairs.status(self.shared.verify_queue.len().max(self.shared.context.view_requests.verifying()))
    }

    /// For each of this node's ranges of each table: when its replicas were last in sync, and what repairing it cost.
    pub fn ranges(&self) -> Vec<RangeInSync> {
        self.ranges_of(|_| true)
    }

    /// Like [`AntiEntropy::ranges`], for some tables.
    #[doc(hidden)]
    pub fn ranges_of(&self, which: impl Fn(TableRef) -> bool) -> Vec<RangeInSync> {
        self.shared.repairs.ranges(which)
    }

    /// The tables whose ranges are being streamed to this node, because it is becoming a replica of them.
    pub fn transfers(&self) -> Vec<TableTransfer> {
        let (context, progress) = (&self.shared.context, &self.shared.transfer_progress);
        context.cluster_state().map_or_else(Vec::new, |cluster| progress.transfers(&cluster, context.now().us))
    }

    /// Postpones the repair of a table while a restore fills it.
    #[doc(hidden)]
    pub fn set_restoring(&self, table: TableRef, is_restoring: bool) {
        let mut restored = self.shared.transfer_progress.restored.lock();
        _ = if is_restoring { restored.insert(table) } else { restored.remove(&table) };
    }

    /// The streamed bytes that this node has stored without decoding them.
    #[doc(hidden)]
    pub fn spliced_bytes(&self) -> u64 {
        self.shared.transfer_progress.spliced_bytes.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Makes the repair sessions that this node initiates for these tables due now. Returns the time of the request, to
    /// be passed to [`AntiEntropy::awaited`].
    pub fn compare_now(&self, which: impl Fn(TableRef) -> bool) -> u64 {
        let now_us = self.shared.context.now().us;
        self.shared.repairs.schedule_now(now_us, |pair| which(pair.table));
        now_us
    }

    /// Number of sessions for these tables that this node initiates and that have not ended since the call of
    /// [`AntiEntropy::compare_now`] that returned `asked_us`. Sessions with a peer that is down do not count.
    pub fn awaited(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> usize {
        self.shared.repairs.count_due(asked_us, which)
    }

    /// Asks this node and all other members to repair these tables now, like `nodetool repair`. Returns the time of the
    /// request. Messages can be lost, so call it again with that time as `asked_us`: pairs that were repaired since
    /// then are not repaired again.
    pub fn repair_now(&self, asked_us: Option<u64>, which: impl Fn(TableRef) -> bool) -> u64 {
        self.shared.repairs.repair_now(asked_us, which)
    }

    /// Like [`AntiEntropy::repair_now`], but the node itself repeats the request until the repair is done.
    pub fn begin_repair(&self, tables: &[TableRef]) -> u64 {
        self.shared.repairs.begin_manual_repair(tables)
    }

    /// Counts the pairs of these tables with live peers. Returns how many have been in sync since the call of
    /// [`AntiEntropy::repair_now`] that returned `asked_us`, and the total.
    pub fn repair_progress(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> (usize, usize) {
        let RepairProgress { done, all, .. } = self.progress_since(asked_us, which);
        (done, all)
    }

    /// Like [`AntiEntropy::repair_progress`], but also names the replicas that cannot be repaired because they are down.
    pub fn progress_since(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> RepairProgress {
        self.shared.repairs.repair_progress(asked_us, which)
    }

    /// The size of the rows of a table that repair has sent or received since this node started, in sessions of either side.
    #[doc(hidden)]
    pub fn repaired_bytes(&self, table: TableRef) -> u64 {
        self.shared.repairs.repaired_bytes(table)
    }

    /// Queues these tables for verification: this node hashes all their rows again and checks the Merkle trees. For a
    /// materialized view it also looks for missing entries.
    pub fn verify_now(&self, which: impl Fn(TableRef) -> bool) {
        let Some(cluster) = self.shared.context.cluster_state() else { return };
        self.shared.verify_queue.extend(cluster.stored_tables().map(|table| table.table).filter(|table| which(*table)));
        let views = cluster.user_tables().flat_map(|table| table.stored_view_tables());
        self.shared.context.view_requests.verify(views.filter(|table| which(*table)).map(|table| table.id));
        self.shared.context.platform.wake_job(NodeJob::Verify);
    }
}
