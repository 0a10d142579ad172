//! Limits the CPU time and the bytes per second of all jobs together, by pausing between ticks. Repair has a fixed
//! share of the CPU. The share of streaming follows the latency of client requests ([`StreamingShare`]).

use std::sync::atomic::Ordering;

use starling_repair::streaming_share::{FULL_PERCENT, ShareConditions, StreamingShare, WINDOW_US};

use super::tick::Shared;
use super::{AntiEntropyMetrics, Effort};
use crate::View;
use crate::context::Context;
use crate::metrics::{BOUNDS_US, OperationKind};

/// Pause after a disk failure, in microseconds.
pub(super) const DISK_FAILURE_PAUSE_US: u64 = 1_000_000;
/// The node counts as under load if more foreground requests than this arrive between two steps.
const IDLE_REQUESTS_MAX: u64 = 4;
/// How long the node then counts as under load, in microseconds. The CPU limit applies only under load.
const UNDER_LOAD_FOR_US: u64 = 1_000_000;
/// Longest pause between two steps, in microseconds, because peers wait for responses meanwhile. The rest of a longer
/// pause follows the next step.
const PAUSE_MAX_US: u64 = 5_000_000;
/// How long streaming counts as active after the pause that follows a block, in microseconds.
const STREAMING_FOR_US: u64 = 300_000;
/// Number of streaming steps between two hashing steps. A hashing step takes as long as several blocks. 16 to 256.
const STREAM_STEPS_PER_HASH_STEP: u32 = 64;
/// The requests whose latency decides the share of streaming. The latency of a scan depends mostly on its size.
const WATCHED_OPERATIONS: [OperationKind; 3] = [OperationKind::Read, OperationKind::Write, OperationKind::Batch];
/// Under load, blocks are smaller by a factor between these two, because the messages of client requests queue behind them
/// on both nodes. A higher share allows larger blocks, which need fewer round trips.
const BLOCK_DIVISOR_MIN: u64 = 4;
const BLOCK_DIVISOR_MAX: u64 = 16;

/// The budget that all jobs share. Times are monotonic microseconds.
pub(crate) struct Throttle {
    cores: u64,
    share: StreamingShare,
    /// The last result of `share`, in percent of one core.
    stream_percent: u64,
    next_observation_us: u64,
    /// No job runs before this time.
    paused_until_us: u64,
    /// Pause that is still owed, because it did not fit into [`PAUSE_MAX_US`].
    owed_us: u64,
    /// The count of foreground requests at the last pause.
    foreground_requests_seen: u64,
    under_load_until_us: u64,
    /// Bytes of rows that repair has sent or received since the last pause.
    repair_bytes: u64,
    /// Bytes streamed from or to this node since the last pause.
    stream_bytes: u64,
    streaming_until_us: u64,
    stream_steps_since_hashing: u32,
}

impl Throttle {
    pub fn new(cores: u64) -> Self {
        Throttle {
            cores,
            share: StreamingShare::new(&BOUNDS_US),
            stream_percent: FULL_PERCENT,
            next_observation_us: 0,
            paused_until_us: 0,
            owed_us: 0,
            foreground_requests_seen: 0,
            under_load_until_us: 0,
            repair_bytes: 0,
            stream_bytes: 0,
            streaming_until_us: 0,
            stream_steps_since_hashing: 0,
        }
    }

    /// Updates the share of streaming from the latency of client requests, if that is due.
    pub fn observe_latency(&mut self, context: &Context, metrics: &AntiEntropyMetrics, view: &View, now_us: u64) {
        if now_us >= self.next_observation_us {
            self.next_observation_us = now_us + WINDOW_US;
            let histograms = WATCHED_OPERATIONS.map(|operation| context.metrics.durations(operation));
            let counts: [u64; BOUNDS_US.len() + 1] =
                std::array::from_fn(|bucket| histograms.iter().map(|histogram| histogram.buckets[bucket]).sum());
            let conditions = self.share_conditions(context, view);
            self.share.observe(now_us, &counts, conditions);
            self.stream_percent = self.share.percent(conditions);
            metrics.stream_share_percent.store(self.stream_percent, Ordering::Relaxed);
        }
    }

    fn share_conditions(&self, context: &Context, view: &View) -> ShareConditions {
        let settings = context.live_settings.read();
        let configured_percent = u64::from(settings.streaming_cpu_percent) * self.cores;
        // A joining node has no clients. Its sources watch their own clients, and so decide how fast it gets the data.
        let is_joining = view.metadata.joiner(view.local).is_some();
        ShareConditions {
            is_moving: !view.metadata.movements.is_empty(),
            default_percent: if is_joining { FULL_PERCENT } else { configured_percent },
            limit_percent: if settings.streaming_cpu_limit_enabled { configured_percent } else { FULL_PERCENT },
        }
    }

    /// The size of the next block to stream, in bytes.
    pub fn block_bytes(&self, context: &Context) -> usize {
        let idle_bytes = context.config.stream_part_bytes as u64;
        if !self.is_under_load(context.now().us) {
            return idle_bytes as usize;
        }
        let for_share = idle_bytes * self.stream_percent / FULL_PERCENT / BLOCK_DIVISOR_MIN;
        let bytes_per_s = context.live_settings.read().anti_entropy_throttle.bytes;
        for_share.min(bytes_per_s).max(idle_bytes / BLOCK_DIVISOR_MAX) as usize
    }

    pub fn paused_until_us(&self) -> u64 {
        self.paused_until_us
    }

    /// When the next tick is due during a pause. The latency is observed during a pause too.
    pub fn next_tick_us(&self) -> u64 {
        self.paused_until_us.min(self.next_observation_us)
    }

    /// Whether the rest of a long pause is still running. Peers get responses meanwhile, but full copies wait.
    pub fn owes_pause(&self, now_us: u64) -> bool {
        self.owed_us > 0 && now_us < self.paused_until_us + self.owed_us
    }

    /// Whether the node is serving clients or coordinators.
    pub fn is_under_load(&self, now_us: u64) -> bool {
        now_us < self.under_load_until_us
    }

    /// Whether ranges are being streamed from or to this node.
    pub fn is_streaming(&self, now_us: u64) -> bool {
        self.stream_bytes > 0 || now_us < self.streaming_until_us
    }

    pub fn charge_repair(&mut self, bytes: u64) {
        self.repair_bytes += bytes;
    }

    pub fn charge_streaming(&mut self, bytes: u64) {
        self.stream_bytes += bytes;
    }

    /// Whether hashing may run in this tick. It seldom may during streaming, because a new replica waits for the data.
    pub fn take_hashing_turn(&mut self, now_us: u64) -> bool {
        let is_turn = !self.is_streaming(now_us) || self.stream_steps_since_hashing >= STREAM_STEPS_PER_HASH_STEP;
        if is_turn {
            self.stream_steps_since_hashing = 0;
        }
        is_turn
    }

    pub fn pause_after_disk_failure(&mut self, now_us: u64) {
        self.paused_until_us = now_us + DISK_FAILURE_PAUSE_US;
    }

    /// Starts the pause that keeps the work since `began` within the limits. Returns its length in microseconds.
    /// `is_awaited` means that a moving range waits for repair, which then may use the share of streaming.
    pub fn pause_after_work(
        &mut self,
        shared: &Shared,
        metrics: &AntiEntropyMetrics,
        began: Effort,
        is_awaited: bool,
    ) -> u64 {
        let now = Effort::now(&shared.context);
        let (now_us, spent) = (now.busy_us, now.since(began));
        metrics.busy_us.fetch_add(spent.busy_us, Ordering::Relaxed);
        metrics.cpu_us.fetch_add(spent.cpu_us, Ordering::Relaxed);
        let requests = shared.foreground_requests.load(Ordering::Relaxed);
        let has_seen_load = requests > self.foreground_requests_seen + IDLE_REQUESTS_MAX;
        if has_seen_load {
            self.under_load_until_us = now_us + UNDER_LOAD_FOR_US;
        }
        self.foreground_requests_seen = requests;
        let settings = shared.context.live_settings.read();
        let is_under_load = self.is_under_load(now_us);
        let repair_percent = u64::from(settings.anti_entropy_cpu_percent.clamp(1, 100));
        let cpu_percent = match self.stream_bytes {
            _ if !is_under_load => 100,
            0 if is_awaited => repair_percent.max(self.stream_percent),
            0 => repair_percent,
            _ => self.stream_percent,
        };
        let bytes_per_s = settings.anti_entropy_throttle.bytes.max(1);
        // Streaming runs at full speed while the node is not under load.
        let stream_bytes = std::mem::take(&mut self.stream_bytes);
        let bytes = std::mem::take(&mut self.repair_bytes) + stream_bytes * u64::from(is_under_load);
        // The work itself has taken part of the time that the limit requires for these bytes.
        let for_bytes_us = (bytes.saturating_mul(1_000_000) / bytes_per_s).saturating_sub(spent.busy_us);
        let idle_us = began.busy_us.saturating_sub(self.paused_until_us);
        self.owed_us = if is_under_load { self.owed_us.saturating_sub(idle_us) } else { 0 };
        self.owed_us += (spent.charged_us() * (100 - cpu_percent) / cpu_percent).max(for_bytes_us);
        let pause_us = self.owed_us.min(PAUSE_MAX_US);
        self.owed_us -= pause_us;
        self.paused_until_us = now_us + pause_us;
        if has_seen_load {
            // The step after a long pause must not take the node for idle, and send a large block.
            self.under_load_until_us += pause_us;
        }
        if stream_bytes > 0 {
            self.streaming_until_us = self.paused_until_us + STREAMING_FOR_US;
            self.stream_steps_since_hashing += 1;
        }
        pause_us
    }
}
