//! Anti-entropy: this node compares what it holds with each other replica in turn, always, at a budget.
//!
//! One thread, or the simulation, calls [`AntiEntropy::tick`]: it hashes what was written, answers others' questions and goes
//! on with the one comparison that this node leads. Of two replicas the one with the lower identity leads.

mod answering;
mod applying;
mod catching_up;
mod comparison;
mod early;
mod hashing;
mod known;
mod levelling;
mod pairs;
mod requested;
mod status;
mod stream_source;
mod streaming;
mod streams;
mod transfers;
mod verifying;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_cluster::LogPosition;
use starling_coordinate::ReplicaResponse;
use starling_message::{OperationId, SyncAnswer, SyncAsk, SyncMessage};
use starling_planted::{Bug, is_planted};
use starling_repair::schedule::ScheduleSettings;
use starling_ring::HostId;
use starling_ring::placement::Placement;
use starling_storage::model::{TableId, TableRef};
use starling_storage::trees::{Interval, TreeRehash};

use super::View;
use super::context::Context;
use super::handoff::HintedHandoff;
use super::log::EpochLog;
use super::resync::Resync;
use super::view::Ranges;
pub(super) use applying::SHARD;
use applying::{Applying, send_answer};
use catching_up::CaughtUp;
use comparison::Comparison;
use early::Wanted;
use known::Known;
pub use known::{Effort, PairStatus};
pub use status::AntiEntropyStatus;
use stream_source::NextPart;
pub(super) use streams::StreamedRange;
use streams::Streaming;
use verifying::Verifying;

/// Most messages of other replicas that are queued. One that finds no room is dropped, and its sender asks again.
const INBOX_MAX: usize = 256;
/// Pause after the disk has failed, in microseconds.
const FAILED_PAUSE_US: u64 = 1_000_000;
/// Time between two ticks while nothing is compared, in microseconds: the first question of another replica waits for so
/// long at most.
const IDLE_US: u64 = 50_000;
/// Time between two ticks while replicas exchange messages, in microseconds; and how long after the last message they are
/// taken to do so.
const TALKING_US: u64 = 1_000;
const TALK_US: u64 = 500_000;
/// Time between two look-ups of the tree leaves that writes have touched, in microseconds. Looking up many together costs
/// less; until then each write marks its own row.
const LEARN_US: u64 = 500_000;
/// More requests than this between two ticks count as load: for the time below, in microseconds, this work takes only its
/// share of a core.
const FOREGROUND_IDLE: u64 = 4;
const FOREGROUND_US: u64 = 1_000_000;
/// Longest pause between two steps, in microseconds: other replicas wait for an answer meanwhile. What is left of a longer
/// pause follows after the next step.
const PAUSE_MAX_US: u64 = 5_000_000;

/// Compares this node's data with the other replicas'.
pub struct AntiEntropy {
    context: Arc<Context>,
    log: Arc<EpochLog>,
    handoff: Arc<HintedHandoff>,
    resync: Arc<Resync>,
    /// Locked while something is hashed or compared, which may take minutes.
    state: Mutex<State>,
    /// Locked for a moment only; after `state`, by whoever locks both.
    known: Mutex<Known>,
    /// Messages of other replicas that wait for the next tick, with the monotonic time at which they came.
    inbox: Mutex<VecDeque<(HostId, SyncMessage, u64)>>,
    applying: Applying,
    /// Tables whose replicas have answered a read differently since the last look.
    differing: Mutex<BTreeSet<TableRef>>,
    /// Locked before `known`.
    caught_up: Mutex<CaughtUp>,
    /// Whether another member has to catch up, for which it needs this node whatever its settings say.
    is_needed: AtomicBool,
    /// When this node started.
    started_us: u64,
    cores: u64,
    /// Requests of clients and coordinators: while there are many, this work takes only its share.
    foreground: AtomicU64,
    /// Counters since the node's start.
    pub metrics: AntiEntropyMetrics,
}

/// Counters of comparisons, for the metrics page.
#[derive(Debug, Default)]
pub struct AntiEntropyMetrics {
    /// Comparisons that found both replicas equal in the end.
    pub completed: AtomicU64,
    /// Comparisons that were broken off: a replica was away, or the owners changed.
    pub failed: AtomicU64,
    /// Rows that were hashed.
    pub rows_hashed: AtomicU64,
    /// Leaves that were hashed.
    pub leaves_hashed: AtomicU64,
    /// Rows that this node sent because another lacked them, in comparisons that it led.
    pub rows_sent: AtomicU64,
    /// Rows that came because this node lacked them, in comparisons that it led.
    pub rows_received: AtomicU64,
    /// Bytes of the rows sent and received.
    pub row_bytes: AtomicU64,
    /// Bytes of ranges that came here as this node became a replica of them.
    pub stream_bytes_received: AtomicU64,
    /// Bytes of ranges that this node sent to their new replicas.
    pub stream_bytes_sent: AtomicU64,
    /// Leaves that differed, in comparisons that this node led.
    pub leaves_differing: AtomicU64,
    /// Rows that were hashed again although nothing was written to them.
    pub rows_verified: AtomicU64,
    /// Leaves that were found to have changed although nothing was written to them.
    pub leaves_altered: AtomicU64,
    /// Leaves that could not be read when they were hashed again.
    pub leaves_unreadable: AtomicU64,
    /// Tables that were not verified to their end, as the disk failed.
    pub tables_unverified: AtomicU64,
    /// Wall-clock time spent on anti-entropy, in microseconds.
    pub busy_us: AtomicU64,
    /// Processor time spent on anti-entropy, in microseconds.
    pub cpu_us: AtomicU64,
    /// Messages of other replicas that were dropped because too many were queued.
    pub dropped: AtomicU64,
}

struct State {
    /// The entry of the log that the pairs follow from.
    pairs_of: LogPosition,
    alive: Vec<HostId>,
    hashing: Option<(TreeRehash, u64)>,
    /// Tables that are to be hashed.
    wanted: VecDeque<TableRef>,
    /// When the last complete pass over each table began.
    hashed_us: BTreeMap<TableRef, u64>,
    /// By table with moving ranges: the last change of its replicas, and when this node noticed it.
    moved_us: BTreeMap<TableRef, (LogPosition, u64)>,
    /// The comparison that this node leads.
    leading: Option<Comparison>,
    next_number: u64,
    /// Monotonic time before which nothing is done.
    rest_until_us: u64,
    /// Pause that is still due, in microseconds, because more than the share was used.
    owed_us: u64,
    foreground_before: u64,
    busy_until_us: u64,
    /// When the leaves of what was written are looked up next.
    learn_at_us: u64,
    /// When the settled time is looked up next.
    settle_at_us: u64,
    /// When there was something to do last, in monotonic microseconds.
    talked_us: u64,
    /// Bytes of rows sent or received since the last pause.
    moved_bytes: u64,
    /// Bytes of ranges that were copied since then, from or to this node.
    streamed_bytes: u64,
    /// Until when ranges count as being copied, and in how many steps they were since something was hashed.
    streaming_until_us: u64,
    parts_since_hashed: u32,
    /// What the nodes that copy from here will ask for next.
    next_parts: VecDeque<NextPart>,
    /// Hints that could not be kept since this node started, as of the last look.
    hints_dropped: u64,
    /// When other members were last asked to compare a table soon.
    told_us: BTreeMap<TableRef, u64>,
    /// Comparisons that something waits for.
    awaited: BTreeMap<TableRef, Wanted>,
    verifying: Verifying,
    streaming: Streaming,
}

impl AntiEntropy {
    /// `first_sequence` is above every operation number of the node's earlier lives.
    pub(super) fn new(
        context: Arc<Context>,
        log: Arc<EpochLog>,
        handoff: Arc<HintedHandoff>,
        resync: Arc<Resync>,
        first_sequence: u64,
    ) -> Self {
        let interval_us = context.config.settings.anti_entropy_interval.ms * 1_000;
        let settings = ScheduleSettings { interval_us, retry_us: 1_000_000 };
        let state = State {
            pairs_of: LogPosition::ZERO,
            alive: Vec::new(),
            hashing: None,
            wanted: VecDeque::new(),
            hashed_us: BTreeMap::new(),
            moved_us: BTreeMap::new(),
            leading: None,
            next_number: first_sequence,
            rest_until_us: 0,
            owed_us: 0,
            foreground_before: 0,
            busy_until_us: 0,
            learn_at_us: 0,
            settle_at_us: 0,
            talked_us: 0,
            moved_bytes: 0,
            streamed_bytes: 0,
            streaming_until_us: 0,
            next_parts: VecDeque::new(),
            parts_since_hashed: 0,
            hints_dropped: 0,
            told_us: BTreeMap::new(),
            awaited: BTreeMap::new(),
            verifying: Verifying::default(),
            streaming: Streaming::default(),
        };
        let (started_us, cores) = (context.now().us, context.platform.cores() as u64);
        AntiEntropy {
            applying: Applying::new(context.clone(), first_sequence),
            context,
            log,
            handoff,
            resync,
            state: Mutex::new(state),
            known: Mutex::new(Known::new(settings)),
            inbox: Mutex::default(),
            differing: Mutex::default(),
            caught_up: Mutex::default(),
            is_needed: AtomicBool::new(false),
            started_us,
            cores,
            foreground: AtomicU64::new(0),
            metrics: AntiEntropyMetrics::default(),
        }
    }

    /// Whether this node compares its replicas at all.
    pub fn is_enabled(&self) -> bool {
        self.context.config.settings.anti_entropy_enabled
    }

    /// Does what is due, for a few milliseconds. To be called on a thread that may wait for the disk. Answers after how many
    /// microseconds there is something to do again, as far as is known: 0 for at once.
    pub fn tick(&self) -> u64 {
        let Some(view) = self.context.view() else { return IDLE_US };
        let began = Effort::now(&self.context);
        let began_us = began.busy_us;
        let mut state = self.state.lock();
        if !self.takes_part(&view) {
            self.note_settled(&view, &mut state, began_us);
            return IDLE_US;
        }
        if let Err(error) = self.context.store.trees().switch_on() {
            tracing::error!("no trees can be kept: {error}");
            return FAILED_PAUSE_US;
        }
        // Not part of its share: it spares writes more than it takes.
        if began_us >= state.learn_at_us {
            state.learn_at_us = began_us + LEARN_US;
            if let Err(error) = self.context.store.trees().learn_leaves() {
                tracing::error!("trees cannot be read: {error}");
                state.rest_until_us = began_us + FAILED_PAUSE_US;
            }
            self.compare_differing(&view, &mut state, began_us);
        }
        if began_us < state.rest_until_us {
            return state.rest_until_us.min(state.learn_at_us) - began_us;
        }
        self.follow_view(&view, &mut state, began_us);
        self.note_settled(&view, &mut state, began_us);
        self.catch_up(&view, &mut state);
        let has_answered = self.answer_others(&view, &mut state);
        self.repeat_repairs(&view, began_us);
        self.read_ahead(&mut state, began_us);
        let has_hashed = state.is_hashing_turn(began_us) && self.hash_some(&view, &mut state, began_us);
        let has_asked = self.stream(&view, &mut state);
        let has_led = self.lead(&view, &mut state);
        let has_worked = has_answered || has_hashed || has_asked || has_led;
        let has_verified = state.verifying.is_its_turn(has_worked) && self.verify_some(&view, &mut state, began_us);
        if has_worked || has_verified {
            state.talked_us = began_us;
            return state.rest(self, began);
        }
        let is_talking = state.leading.is_some() || began_us < state.talked_us + TALK_US;
        if is_talking { TALKING_US } else { IDLE_US }
    }

    /// Whether this node compares its replicas at present.
    fn takes_part(&self, view: &View) -> bool {
        !self.is_off(view) && (self.context.clock.is_open() || view.metadata.joiner(view.local).is_some())
    }

    /// Whether this node compares nothing. While ranges move, or a member has to catch up, it does so whatever the settings
    /// say, as replicas get their data by it.
    fn is_off(&self, view: &View) -> bool {
        let is_wanted =
            !view.metadata.movements.is_empty() || !self.resync.is_complete() || self.is_needed.load(Ordering::Relaxed);
        !self.context.config.settings.anti_entropy_enabled && !is_wanted
    }

    /// A message of another replica about a comparison.
    pub(super) fn on_message(&self, from: HostId, message: SyncMessage) {
        if self.context.view().is_none_or(|view| self.is_off(&view)) {
            if let SyncMessage::Ask { number, .. } = message {
                send_answer(&self.context, from, number, SyncAnswer::Off);
            }
            return;
        }
        if let SyncMessage::Ask { table, ask: ask @ (SyncAsk::Hurry { .. } | SyncAsk::Soon), .. } = message {
            return self.on_early_request(from, TableRef { id: TableId(table.0), incarnation: table.1 }, &ask);
        }
        let mut inbox = self.inbox.lock();
        if inbox.len() < INBOX_MAX {
            inbox.push_back((from, message, self.context.now().us));
        } else {
            self.metrics.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A row that came from another replica is durable, or failed.
    pub(super) fn on_answer(&self, operation: OperationId, answer: &ReplicaResponse) {
        self.applying.on_answer(operation, answer);
    }

    /// Counts a request of a client or of a coordinator.
    pub(super) fn note_foreground(&self) {
        self.foreground.fetch_add(1, Ordering::Relaxed);
    }
}

impl State {
    fn want_hashed(&mut self, table: TableRef) {
        let is_under_way = self.hashing.as_ref().is_some_and(|(pass, _)| pass.table() == table);
        if !is_under_way && !self.wanted.contains(&table) {
            self.wanted.push_back(table);
        }
    }

    /// Begins the pause that keeps this work to its share of a core and its bytes a second. Answers how long it is, in
    /// microseconds.
    fn rest(&mut self, node: &AntiEntropy, began: Effort) -> u64 {
        let now = Effort::now(&node.context);
        let (now_us, spent) = (now.busy_us, now.since(began));
        node.metrics.busy_us.fetch_add(spent.busy_us, Ordering::Relaxed);
        node.metrics.cpu_us.fetch_add(spent.cpu_us, Ordering::Relaxed);
        let foreground = node.foreground.load(Ordering::Relaxed);
        if foreground > self.foreground_before + FOREGROUND_IDLE {
            self.busy_until_us = now_us + FOREGROUND_US;
        }
        self.foreground_before = foreground;
        let settings = &node.context.config.settings;
        let is_busy = now_us < self.busy_until_us;
        let share = match self.streamed_bytes {
            _ if !is_busy => 100,
            0 => u64::from(settings.anti_entropy_cpu_percent.clamp(1, 100)),
            _ => (u64::from(settings.streaming_cpu_percent) * node.cores).clamp(1, 100),
        };
        let bytes_per_s = settings.anti_entropy_throttle.bytes.max(1);
        // Ranges are copied as fast as they can be while no client is served.
        let streamed_bytes = std::mem::take(&mut self.streamed_bytes);
        let moved_bytes = std::mem::take(&mut self.moved_bytes) + streamed_bytes * u64::from(is_busy);
        let for_bytes_us = moved_bytes.saturating_mul(1_000_000) / bytes_per_s;
        let idle_us = began.busy_us.saturating_sub(self.rest_until_us);
        self.owed_us = if share == 100 { 0 } else { self.owed_us.saturating_sub(idle_us) };
        self.owed_us += (spent.counted_us() * (100 - share) / share).max(for_bytes_us);
        let pause_us = self.owed_us.min(PAUSE_MAX_US);
        self.owed_us -= pause_us;
        self.rest_until_us = now_us + pause_us;
        if streamed_bytes > 0 {
            self.note_streamed(self.rest_until_us);
        }
        pause_us
    }

    /// Whether all that a table held at that time is hashed; and, if its replicas have changed since, all that it held
    /// then: up to that moment it took writes that the new replicas were not sent.
    fn is_hashed_since(&self, table: TableRef, since_us: u64) -> bool {
        let moved_us = self.moved_us.get(&table).map_or(0, |(_, moved_us)| *moved_us);
        self.hashed_us.get(&table).is_some_and(|began_us| *began_us >= since_us.max(moved_us))
    }
}

fn is_alive(view: &View, host: HostId) -> bool {
    view.topology().index_of(host).is_some_and(|index| view.is_alive(index))
}

/// The other members that have replicas of some of this node's ranges.
fn partners(view: &View, placement: &Placement) -> BTreeSet<HostId> {
    let ranges = placement.ranges().filter(|(.., replicas)| replicas.contains(&view.local_index));
    let indexes: BTreeSet<u16> = ranges.flat_map(|(.., replicas)| replicas.iter().copied()).collect();
    let others = indexes.into_iter().filter(|index| *index != view.local_index);
    others.filter_map(|index| Some(view.topology().member(index)?.host_id)).collect()
}

/// Position of the last change of the replicas of any range that this node shares with another member.
fn shared_since(view: &View, ranges: &Ranges, other: HostId) -> LogPosition {
    let Some(other) = view.topology().index_of(other) else { return LogPosition::ZERO };
    let is_shared = |replicas: &[u16]| replicas.contains(&view.local_index) && replicas.contains(&other);
    let shared = ranges.written().scan_ranges().into_iter().filter(|(.., replicas)| is_shared(replicas));
    shared.map(|(start, end, _)| ranges.history.changed_within(start, end)).max().unwrap_or_default()
}

/// The ranges that this node and another member have replicas of; with itself, all that it has.
fn shared_ranges(view: &View, placement: &Placement, other: u16) -> Vec<Interval> {
    let mut ranges = placement.scan_ranges();
    if is_planted(Bug::SyncFormerOwners) {
        ranges
            .iter_mut()
            .filter(|(.., replicas)| replicas.len() == 4)
            .for_each(|(.., replicas)| *replicas = &replicas[..3]);
    }
    let ranges = ranges.into_iter();
    let shared = ranges.filter(|(.., replicas)| replicas.contains(&view.local_index) && replicas.contains(&other));
    shared.map(|(start, end, _)| Interval::of_tokens(start, end)).collect()
}
