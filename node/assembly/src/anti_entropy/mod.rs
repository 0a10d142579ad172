//! Anti-entropy: the background jobs that bring this node's data in sync with the other replicas.
//!
//! [`AntiEntropy`] is a facade: it passes ticks, messages and requests on to the jobs. One thread, or the simulation,
//! calls [`AntiEntropy::tick`], and the [`worker`] then gives each job one short step.
//!
//! | job | state that only the tick uses | state that other threads use too |
//! | --- | --- | --- |
//! | [`repair`] sessions | `Initiator`, `RepairTriggers` | `SharedRepairState`, `RowApplier` |
//! | [`hashing`] the Merkle trees | `Hasher` | |
//! | [`streaming`] to new replicas | `StreamReceiver`, `StreamSender` | `StreamProgress` |
//! | [`scrub`] and verify | `Scrubber` | `VerifyQueue` |
//! | [`catch_up`] after a lost commit log tail | | `CatchUp` |
//! | [`watermark_gossip`] | `WatermarkGossip` | |
//!
//! # Lock order
//!
//! 1. The worker's lock guards the middle column. Only `tick` takes it, and holds it while it waits for the disk.
//! 2. `Context::purging`, while the stream sender reads a block. The sender may send repair requests meanwhile.
//! 3. The cache of `CatchUp`. Reads take it only while this node is catching up.
//! 4. The leaf locks: the [`inbox`] and all other locks of the right column. No code holds two of them at once.
//!
//! Code that holds a lock of 3 or 4 does not send messages, commit, use the disk or call the epoch log; it only reads
//! clocks and the store's list of tables. So requests, messages and the admin API do not wait for a slow step. A table
//! filter (`which`) may run under a leaf lock, and must not call back into anti-entropy.

mod catch_up;
mod hashing;
mod inbox;
mod metrics;
mod operator;
mod repair;
mod replicas;
mod scrub;
mod streaming;
mod throttle;
mod tick;
mod watermark_gossip;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_coordinate::ReplicaResponse;
use starling_message::{OperationId, ReplicaAnswer, ReplicaFailure, SyncAnswer, SyncAsk, SyncMessage};
use starling_ring::{HostId, Token};
use starling_storage::model::{ReadCommand, ReadTarget, TableId, TableRef};

use super::View;
use super::batch_log::BatchLog;
use super::context::Context;
use super::handoff::HintedHandoff;
use super::log::EpochLog;
use super::resync::Resync;
use catch_up::CatchUp;
use inbox::{SyncInbox, send_answer};
pub use metrics::{AntiEntropyMetrics, Effort};
pub use operator::{AntiEntropyStatus, RepairProgress};
pub use repair::PairStatus;
pub(super) use repair::SHARD;
use repair::{RowApplier, SharedRepairState};
use scrub::VerifyQueue;
use streaming::StreamProgress;
pub(super) use streaming::StreamedRange;
use tick::Shared;
use worker::{IDLE_TICK_US, Worker};

/// Keeps this node's data in sync with the other replicas: repair, streaming and scrubs.
pub struct AntiEntropy {
    shared: Shared,
    worker: Mutex<Worker>,
    /// Counters since the node started.
    pub metrics: AntiEntropyMetrics,
}

impl AntiEntropy {
    /// `first_sequence` must be above every operation number that the node used before it restarted.
    pub(super) fn new(
        context: Arc<Context>,
        log: Arc<EpochLog>,
        handoff: Arc<HintedHandoff>,
        resync: Arc<Resync>,
        batch_log: Arc<BatchLog>,
        first_sequence: u64,
    ) -> Self {
        let worker = Mutex::new(Worker::new(context.platform.cores() as u64, first_sequence));
        let shared = Shared {
            inbox: SyncInbox::default(),
            repairs: SharedRepairState::new(context.clone()),
            applier: RowApplier::new(context.clone(), first_sequence),
            stream_progress: StreamProgress::default(),
            verify_queue: VerifyQueue::default(),
            catch_up: CatchUp::new(context.clone(), resync.clone()),
            foreground_requests: AtomicU64::new(0),
            context,
            log,
            handoff,
            resync,
            batch_log,
        };
        AntiEntropy { shared, worker, metrics: AntiEntropyMetrics::default() }
    }

    /// Whether the setting `anti_entropy_enabled` is on.
    pub fn is_enabled(&self) -> bool {
        self.shared.context.config.settings.anti_entropy_enabled
    }

    /// Does a few milliseconds of the work that is due. Call it on a thread that may wait for the disk. Returns the
    /// number of microseconds until the next call is due; 0 means at once.
    pub fn tick(&self) -> u64 {
        let Some(view) = self.shared.context.view() else { return IDLE_TICK_US };
        let began = Effort::now(&self.shared.context);
        self.worker.lock().tick(&self.shared, &self.metrics, &view, began)
    }

    /// Takes a repair or streaming message from another node. Most messages wait in the inbox for the next tick.
    pub(super) fn on_message(&self, from: HostId, message: SyncMessage) {
        let Shared { context, inbox, repairs, .. } = &self.shared;
        if context.view().is_none_or(|view| self.shared.is_off(&view)) {
            if let SyncMessage::Ask { number, .. } = message {
                send_answer(context, from, number, SyncAnswer::Off);
            }
            return;
        }
        let table_ref = |(id, incarnation)| TableRef { id: TableId(id), incarnation };
        match message {
            SyncMessage::Ask { table, ask: SyncAsk::Soon, .. } => repairs.on_repair_soon(table_ref(table)),
            SyncMessage::Ask { table, ask: SyncAsk::Hurry { age_ms }, .. } => {
                repairs.on_repair_now(from, table_ref(table), age_ms);
            }
            message => {
                if !inbox.offer(from, message, context.now().us) {
                    self.metrics.dropped.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// Takes the outcome of the commit of a row that repair received from another replica.
    pub(super) fn on_answer(&self, operation: OperationId, answer: &ReplicaResponse) {
        self.shared.applier.on_committed(operation, answer);
    }

    /// Counts a request from a client or a coordinator. The throttle slows the jobs down while there are many.
    pub(super) fn note_foreground(&self) {
        self.shared.foreground_requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Reports that the replicas of a table answered a read differently. Read repair fixes only the rows that were
    /// read, so the table is repaired early.
    pub(crate) fn note_differing(&self, table: TableRef) {
        if self.is_enabled() {
            self.shared.repairs.note_mismatch(table);
        }
    }

    /// Checks whether this node may answer a read as a replica: it may not until it has caught up on the range.
    /// `is_resync` means that the reader is catching up itself, and accepts incomplete data.
    pub(crate) fn check_read(&self, is_resync: bool, command: &ReadCommand) -> Result<(), ReplicaAnswer> {
        if is_resync || self.shared.resync.is_complete() {
            return Ok(());
        }
        let view = self.shared.context.view();
        let (start, end) = match &command.target {
            ReadTarget::Partition { token, .. } => (*token, *token),
            ReadTarget::TokenRange { start, end } => (*start, *end),
        };
        if view.is_some_and(|view| self.has_caught_up(&view, command.table, start, end)) {
            return Ok(());
        }
        Err(ReplicaFailure::CatchingUp.into())
    }

    /// See [`CatchUp::covers`].
    pub(crate) fn has_caught_up(&self, view: &View, table: TableRef, start: Token, end: Token) -> bool {
        self.shared.catch_up.covers(view, &self.shared.repairs, table, start, end)
    }

    /// See [`SharedRepairState::is_in_sync`].
    pub(crate) fn is_in_sync(&self, view: &View, table: TableRef, peer: HostId) -> bool {
        self.shared.repairs.is_in_sync(view, table, peer)
    }

    /// See [`StreamProgress::is_complete`].
    pub(crate) fn is_streamed(&self, range: &StreamedRange) -> bool {
        self.shared.stream_progress.is_complete(range)
    }
}
