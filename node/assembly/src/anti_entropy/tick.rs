//! What the jobs have in common: the thread-safe state, and the arguments of one tick.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use starling_storage::engine::Durability;
use starling_storage::store::Store;

use super::AntiEntropyMetrics;
use super::catch_up::CatchUp;
use super::inbox::SyncInbox;
use super::repair::{RowApplier, SharedRepairState};
use super::scrub::VerifyQueue;
use super::streaming::StreamProgress;
use super::throttle::Throttle;
use crate::View;
use crate::batch_log::BatchLog;
use crate::context::Context;
use crate::handoff::HintedHandoff;
use crate::log::EpochLog;
use crate::resync::Resync;

/// Number of metadata keys that [`delete_stale_keys`] reads at a time.
const KEYS_PER_SCAN: usize = 1_000;

/// The other parts of the node, and the state of the jobs that any thread may use. Each field does its own locking.
pub(crate) struct Shared {
    pub context: Arc<Context>,
    pub log: Arc<EpochLog>,
    pub handoff: Arc<HintedHandoff>,
    pub resync: Arc<Resync>,
    pub batch_log: Arc<BatchLog>,
    pub inbox: SyncInbox,
    pub repairs: SharedRepairState,
    pub applier: RowApplier,
    pub stream_progress: StreamProgress,
    pub verify_queue: VerifyQueue,
    pub catch_up: CatchUp,
    /// Number of requests from clients and coordinators since the node started.
    pub foreground_requests: AtomicU64,
}

impl Shared {
    /// Whether anti-entropy is off on this node. The setting is overridden while ranges move or a member is catching
    /// up, because those replicas get their data from anti-entropy.
    pub fn is_off(&self, view: &View) -> bool {
        let is_needed = !view.metadata.movements.is_empty() || self.catch_up.is_any_member_catching_up();
        !self.context.config.settings.anti_entropy_enabled && !is_needed
    }
}

/// What a job gets for its step. The two mutable fields are the only tick state that all jobs change together.
pub(crate) struct Tick<'a> {
    /// The view of the cluster, which stays the same for the whole tick.
    pub view: &'a View,
    pub context: &'a Arc<Context>,
    pub shared: &'a Shared,
    pub metrics: &'a AntiEntropyMetrics,
    /// Monotonic time at which the tick began, in microseconds.
    pub began_us: u64,
    /// All jobs share one budget of CPU time and bytes.
    pub throttle: &'a mut Throttle,
    /// Repair and streaming share one sequence of request numbers, because only the number tells which job a response
    /// is for.
    pub last_request_number: &'a mut u64,
}

impl Tick<'_> {
    /// Allocates the number of a request to another node. It is never 0.
    pub fn next_request_number(&mut self) -> u64 {
        *self.last_request_number += 1;
        *self.last_request_number
    }
}

/// Deletes the metadata keys that start with `prefix` and are not in `kept`. Errors are ignored: a later call deletes
/// the keys that remain.
pub(super) fn delete_stale_keys(store: &Store, prefix: &[u8], kept: &BTreeSet<Vec<u8>>) {
    let mut after = None;
    while let Ok(stored) = store.scan_meta(prefix, after.as_deref(), KEYS_PER_SCAN) {
        let stale: Vec<_> =
            stored.iter().map(|(key, _)| (&key[..], None)).filter(|(key, _)| !kept.contains(*key)).collect();
        let _ = store.put_meta_all(&stale, Durability::NoSync);
        match stored.last() {
            Some((last, _)) => after = Some(last.clone()),
            None => return,
        }
    }
}
