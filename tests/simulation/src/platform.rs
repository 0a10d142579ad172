//! The environment of a simulated node (`starling_assembly::Platform`): clocks, randomness, and a queue of actions that
//! the event loop executes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use starling_assembly::client::{ClientEvent, ClientResponse, ClientSink};
use starling_assembly::{CommitTicket, PendingRead, Platform};
use starling_cluster::Records;
use starling_message::{Destination, ReplicaFailure, Stamped};
use starling_planted::{Limit, limit};
use starling_storage::committer::{CommitterLimits, Write};
use starling_storage::engine::Durability;
use starling_storage::store::Store;

use crate::random::Random;

/// An action that a node requested.
pub enum NodeAction {
    /// Send a message.
    Send(Destination, Stamped),
    /// Commit a write.
    Commit(Box<Write>, CommitTicket),
    /// Queue a read.
    ReadLater(PendingRead),
    /// Run a shard's timers at this time, in milliseconds.
    Wake(usize, u64),
    /// Respond to a client's request.
    Respond(u64, ClientResponse),
    /// The node serves clients from now on.
    Ready,
    /// The node has to stop, for this reason.
    Fatal(String),
}

/// A machine's wall clock.
#[derive(Debug, Default)]
pub struct Clock {
    /// Offset from the true time, in microseconds.
    pub ahead_us: AtomicI64,
    /// Drift in parts per million.
    pub drift_ppm: AtomicI64,
}

impl Clock {
    fn read_us(&self, true_us: u64) -> i64 {
        let gained_us = true_us as i64 / 1_000 * self.drift_ppm.load(Ordering::Relaxed) / 1_000;
        EPOCH_US + true_us as i64 + self.ahead_us.load(Ordering::Relaxed) + gained_us
    }
}

/// The environment of a node process.
pub struct SimulatedPlatform {
    actions: Mutex<Vec<NodeAction>>,
    random: Mutex<Random>,
    now_us: Arc<AtomicU64>,
    clock: Arc<Clock>,
    store: Arc<Store>,
    /// The writes that wait for the committer.
    pub commits: QueueLength,
    /// The reads that wait for their turn.
    pub reads: QueueLength,
}

/// Start of the simulated time: 2026-01-01, in microseconds since 1970.
pub const EPOCH_US: i64 = 1_767_225_600_000_000;

impl SimulatedPlatform {
    /// The environment of a node that starts.
    pub fn new(now_us: Arc<AtomicU64>, seed: u64, clock: Arc<Clock>, store: Arc<Store>) -> Arc<Self> {
        Arc::new(SimulatedPlatform {
            actions: Mutex::new(Vec::new()),
            random: Mutex::new(Random::new(seed)),
            now_us,
            clock,
            store,
            commits: QueueLength::default(),
            reads: QueueLength::default(),
        })
    }

    /// Takes the actions that were requested since the last call.
    pub fn take_actions(&self) -> Vec<NodeAction> {
        std::mem::take(&mut *self.actions.lock())
    }

    fn push(&self, action: NodeAction) {
        self.actions.lock().push(action);
    }
}

impl Platform for SimulatedPlatform {
    fn monotonic_us(&self) -> u64 {
        self.now_us.load(Ordering::Relaxed)
    }

    fn wall_us(&self) -> i64 {
        self.clock.read_us(self.monotonic_us())
    }

    /// CPU time is not simulated.
    fn cpu_us(&self) -> u64 {
        0
    }

    fn random(&self) -> u64 {
        self.random.lock().bits()
    }

    fn secret(&self) -> Option<[u8; 32]> {
        [self.random().to_be_bytes(); 4].concat().try_into().ok()
    }

    fn send(&self, to: Destination, message: Stamped) {
        self.push(NodeAction::Send(to, message));
    }

    fn commit(&self, write: Write, ticket: CommitTicket) -> Result<(), ReplicaFailure> {
        self.commits.enter(limit(Limit::CommitQueue, CommitterLimits::default().count_max))?;
        self.push(NodeAction::Commit(Box::new(write), ticket));
        Ok(())
    }

    fn read_later(&self, read: PendingRead) -> Result<(), ReplicaFailure> {
        self.reads.enter(limit(Limit::ReadQueue, usize::MAX))?;
        self.push(NodeAction::ReadLater(read));
        Ok(())
    }

    fn persist(&self, records: Records) -> Result<(), String> {
        let entries: Vec<_> = records.iter().map(|(key, value)| (&key[..], value.as_deref())).collect();
        self.store.put_meta_all(&entries, Durability::Sync).map_err(|error| error.to_string())
    }

    fn publish(&self, _event: ClientEvent) {}

    fn wake_at(&self, shard: usize, at_ms: u64) {
        self.push(NodeAction::Wake(shard, at_ms));
    }

    fn on_ready(&self) {
        self.push(NodeAction::Ready);
    }

    fn on_fatal(&self, reason: String) {
        self.push(NodeAction::Fatal(reason));
    }
}

impl ClientSink for SimulatedPlatform {
    fn respond(&self, request: u64, response: ClientResponse) {
        self.push(NodeAction::Respond(request, response));
    }
}

/// The length of a queue whose entries are elsewhere.
#[derive(Debug, Default)]
pub struct QueueLength(AtomicUsize);

impl QueueLength {
    /// Counts a new entry, unless the queue is full.
    fn enter(&self, capacity: usize) -> Result<(), ReplicaFailure> {
        if self.0.load(Ordering::Relaxed) >= capacity {
            return Err(ReplicaFailure::Overloaded);
        }
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Takes note that so many entries have left.
    pub fn leave(&self, count: usize) {
        self.0.fetch_sub(count, Ordering::Relaxed);
    }
}
