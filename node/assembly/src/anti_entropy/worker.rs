//! Runs the jobs in a fixed order, one step of each per tick, and routes queued messages to them.
//!
//! A job that needs another job's tick state gets it as an argument here, so this file shows all such dependencies.

use starling_cluster::LogPosition;
use starling_message::{Fence, ReplicaAnswer, ReplicaFailure, SyncAnswer, SyncAsk, SyncMessage};
use starling_repair::schedule::Pair;
use starling_repair::streaming_share::WINDOW_US;
use starling_repair::sync::SyncScope;
use starling_ring::HostId;
use starling_storage::model::{TableId, TableRef};

use super::hashing::Hasher;
use super::inbox::send_answer;
use super::repair::{Initiator, RepairTriggers, responder};
use super::replicas::is_repair_awaited;
use super::scrub::Scrubber;
use super::streaming::{StreamReceiver, StreamSender};
use super::throttle::{DISK_FAILURE_PAUSE_US, Throttle};
use super::tick::{Shared, Tick};
use super::watermark_gossip::WatermarkGossip;
use super::{AntiEntropyMetrics, Effort};
use crate::View;
use crate::request::replica::{refused, storage_failure};

/// Time between two ticks while there is no work, in microseconds. A peer's first request waits at most this long.
pub(super) const IDLE_TICK_US: u64 = 50_000;
/// Time between two ticks while this node exchanges messages with peers, in microseconds.
const ACTIVE_TICK_US: u64 = 1_000;
/// How long after the last work the ticks stay that frequent, in microseconds.
const ACTIVE_FOR_US: u64 = 500_000;
/// Time between two look-ups of the Merkle tree leaves that writes have touched, in microseconds. Looking up many
/// leaves at once is cheaper. Until its leaf is known, each write marks its own row as dirty.
const LEAF_LOOKUP_INTERVAL_US: u64 = 500_000;

/// All state that only the tick uses.
pub(super) struct Worker {
    throttle: Throttle,
    last_request_number: u64,
    jobs: Jobs,
}

impl Worker {
    pub fn new(cores: u64, first_sequence: u64) -> Self {
        Worker { throttle: Throttle::new(cores), last_request_number: first_sequence, jobs: Jobs::default() }
    }

    /// Runs one tick. Returns the number of microseconds until the next one is due.
    pub fn tick(&mut self, shared: &Shared, metrics: &AntiEntropyMetrics, view: &View, began: Effort) -> u64 {
        let Worker { throttle, last_request_number, jobs } = self;
        let (context, began_us) = (&shared.context, began.busy_us);
        throttle.observe_latency(context, metrics, view, began_us);
        jobs.run(&mut Tick { view, context, shared, metrics, began_us, throttle, last_request_number }, began)
    }
}

#[derive(Default)]
struct Jobs {
    hasher: Hasher,
    initiator: Initiator,
    triggers: RepairTriggers,
    receiver: StreamReceiver,
    sender: StreamSender,
    scrubber: Scrubber,
    watermark: WatermarkGossip,
    /// The entry of the epoch log that the jobs have planned their work for.
    planned_for: LogPosition,
    /// Whether a moving range waits for repair sessions of this node, as of that entry.
    is_repair_awaited: bool,
    /// The members that were alive at the last tick.
    alive: Vec<HostId>,
    /// Monotonic time of the next look-up of leaves, in microseconds.
    next_leaf_lookup_us: u64,
    /// Monotonic time of the last tick that had work, in microseconds.
    last_active_us: u64,
}

impl Jobs {
    fn run(&mut self, tick: &mut Tick, began: Effort) -> u64 {
        let Tick { view, context, shared, began_us, .. } = *tick;
        let is_serving_or_joining = || context.clock.is_open() || view.metadata.joiner(view.local).is_some();
        if shared.is_off(view) || !is_serving_or_joining() {
            self.watermark.step(tick, self.planned_for);
            return IDLE_TICK_US;
        }
        if let Err(error) = context.store.trees().switch_on() {
            tracing::error!("cannot enable the Merkle trees: {error}");
            return DISK_FAILURE_PAUSE_US;
        }
        // The look-up is not throttled, because it saves the writes more time than it takes.
        if began_us >= self.next_leaf_lookup_us {
            self.next_leaf_lookup_us = began_us + LEAF_LOOKUP_INTERVAL_US;
            if let Err(error) = context.store.trees().learn_leaves() {
                tracing::error!("cannot read the Merkle trees: {error}");
                tick.throttle.pause_after_disk_failure(began_us);
            }
            self.triggers.schedule_suspect_tables(tick);
        }
        if began_us < tick.throttle.paused_until_us() {
            return tick.throttle.next_tick_us().min(self.next_leaf_lookup_us) - began_us;
        }
        self.follow_view(tick);
        self.watermark.step(tick, self.planned_for);
        shared.catch_up.step(tick, &mut self.triggers);
        let has_handled = self.drain_inbox(tick);
        shared.repairs.repeat_manual_repairs(view, began_us);
        self.sender.read_ahead(tick);
        let has_hashed = tick.throttle.take_hashing_turn(began_us) && self.hasher.step(tick);
        let has_streamed = self.receiver.step(tick);
        let has_repaired = self.initiator.step(tick, &mut self.hasher, &self.receiver);
        if has_handled || has_repaired {
            self.sender.announce_readiness(tick);
        }
        let has_worked = has_handled || has_hashed || has_streamed || has_repaired;
        let has_scrubbed = self.scrubber.take_turn(has_worked) && self.scrubber.step(tick);
        if has_worked || has_scrubbed {
            self.last_active_us = began_us;
            let is_awaited = has_worked && self.is_repair_awaited;
            return tick.throttle.pause_after_work(shared, tick.metrics, began, is_awaited).min(WINDOW_US);
        }
        let is_active = self.initiator.has_session() || began_us < self.last_active_us + ACTIVE_FOR_US;
        if is_active { ACTIVE_TICK_US } else { IDLE_TICK_US }
    }

    /// Tells the jobs about changes of members, tables, replicas and liveness.
    fn follow_view(&mut self, tick: &Tick) {
        let Tick { view, shared, began_us, .. } = *tick;
        if self.planned_for != view.metadata.position {
            let is_first = self.planned_for == LogPosition::ZERO;
            self.planned_for = view.metadata.position;
            self.is_repair_awaited = is_repair_awaited(view);
            shared.repairs.rebuild_pairs(view, is_first, began_us);
            self.hasher.follow_view(tick);
            self.receiver.replan(tick);
            self.receiver.resume();
            StreamSender::stop_tracking_finished_ranges(tick);
            self.triggers.forget_dropped_tables(tick);
        }
        let members = view.topology().members().iter().zip(0..);
        let alive: Vec<HostId> =
            members.filter(|(_, index)| view.is_alive(*index)).map(|(member, _)| member.host_id).collect();
        if alive != self.alive {
            let before = std::mem::replace(&mut self.alive, alive);
            self.receiver.resume();
            // A peer that is up again has missed writes, or this node has missed the peer's writes.
            let is_back = |pair: &Pair| self.alive.contains(&pair.peer) && !before.contains(&pair.peer);
            shared.repairs.schedule_now(began_us, is_back);
        }
    }

    /// Handles the messages that have arrived since the last tick. Returns whether there were any.
    fn drain_inbox(&mut self, tick: &mut Tick) -> bool {
        let mut has_handled = false;
        while let Some((from, message, arrived_us)) = tick.shared.inbox.pop() {
            has_handled = true;
            match message {
                SyncMessage::Answer { number, answer } => {
                    if let Some(answer) = self.receiver.on_answer(tick, from, number, answer) {
                        self.initiator.on_answer(tick, &mut self.hasher, from, number, answer);
                    }
                }
                SyncMessage::Ask { number, table, purge_before_s, fence, mut ask } => {
                    if let SyncAsk::Level { age_ms } = &mut ask {
                        // Add the time in the inbox, or the result would seem to cover the writes of that time too.
                        *age_ms = age_ms.saturating_add(tick.context.now().us.saturating_sub(arrived_us) / 1_000);
                    }
                    let table = TableRef { id: TableId(table.0), incarnation: table.1 };
                    let scope = SyncScope { table, purge_before_s };
                    if let Some(answer) = self.on_request(tick, (from, number), scope, fence, ask) {
                        send_answer(tick.context, from, number, answer);
                    }
                }
            }
        }
        has_handled
    }

    /// Routes a peer's request to its job. Returns the response; `None` if it is sent later or the request has none.
    fn on_request(
        &mut self,
        tick: &mut Tick,
        (from, number): (HostId, u64),
        scope: SyncScope,
        fence: Fence,
        ask: SyncAsk,
    ) -> Option<SyncAnswer> {
        let Tick { view, shared, .. } = *tick;
        let table = scope.table;
        if fence.position > view.metadata.position {
            shared.log.fetch_if_newer(from, fence.position);
        }
        if let Err(refusal) = view.check_table_fence(fence, from, table.id) {
            return Some(fence_refusal(&refusal));
        }
        if let Err(gone) = tick.context.store.check_table(table) {
            return Some(SyncAnswer::Refused(refused(gone)));
        }
        let answer = match ask {
            SyncAsk::Prepare { .. } if self.receiver.blocks_repair(tick, table) => Ok(Some(SyncAnswer::NotYet)),
            SyncAsk::Prepare { age_ms } => responder::prepare(tick, &mut self.hasher, scope, age_ms).map(Some),
            SyncAsk::Compare(request) => responder::compare(tick, &mut self.hasher, (from, number), scope, &request),
            SyncAsk::Level { age_ms } => {
                responder::on_in_sync(tick, Pair { table, peer: from }, age_ms);
                Ok(None)
            }
            SyncAsk::Stream(request) => {
                self.sender.on_request(tick, &mut self.triggers, (from, number), table, &request).map(Some)
            }
            SyncAsk::Hurry { .. } | SyncAsk::Soon => {
                debug_assert!(false, "`on_message` handles requests for an early repair and does not queue them");
                Ok(None)
            }
        };
        answer.unwrap_or_else(|error| Some(SyncAnswer::Refused(storage_failure(&error))))
    }
}

/// The response to a request whose sender disagrees with this node about the table's replicas.
fn fence_refusal(refusal: &ReplicaAnswer) -> SyncAnswer {
    match refusal {
        ReplicaAnswer::Stale(position) => SyncAnswer::Stale(*position),
        ReplicaAnswer::Failed(failure) => SyncAnswer::Refused(*failure),
        _ => SyncAnswer::Refused(ReplicaFailure::Malformed),
    }
}
