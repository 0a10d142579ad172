//! A storage engine that tests can slow down or block.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use starling_links::wakeups;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Durability, Engine, EngineError, EngineSize, Snapshot, Space};

/// If a scan waits at the gate for this long, it has blocked the rest of the test, and the test fails.
const GATE_TIMEOUT: Duration = Duration::from_secs(30);

/// Duration of a lookup while `is_slow` is set. It is longer than a read may take on the runtime's threads.
const SLOW_LOOKUP: Duration = Duration::from_micros(2_500);

/// An in-memory engine whose snapshots block while the gate is shut. Scans need snapshots; reads of single rows do not.
pub struct GatedEngine {
    engine: MemoryEngine,
    pub is_slow: AtomicBool,
    pub slow_lookups: AtomicUsize,
    /// Number of lookups made inside `wakeups::gather`.
    pub gathering_lookups: AtomicUsize,
    /// Whether cached snapshots fail, as if the data had to be read from disk.
    pub is_cold: AtomicBool,
    /// While this is set, cached snapshots block. Only short slices take them.
    pub has_gate_for_cached: AtomicBool,
    pub waiting_cached: AtomicUsize,
    pub panics_left: AtomicUsize,
    is_shut: Mutex<bool>,
    opened: Condvar,
    pub waiting: AtomicUsize,
    pub gate_timed_out: AtomicBool,
}

impl GatedEngine {
    pub fn open() -> Arc<Self> {
        Arc::new(GatedEngine {
            engine: MemoryEngine::new(MemorySettings::default()),
            is_slow: AtomicBool::new(false),
            slow_lookups: AtomicUsize::new(0),
            gathering_lookups: AtomicUsize::new(0),
            is_cold: AtomicBool::new(false),
            has_gate_for_cached: AtomicBool::new(false),
            waiting_cached: AtomicUsize::new(0),
            panics_left: AtomicUsize::new(0),
            is_shut: Mutex::new(false),
            opened: Condvar::new(),
            waiting: AtomicUsize::new(0),
            gate_timed_out: AtomicBool::new(false),
        })
    }

    pub fn set_shut(&self, is_shut: bool) {
        *self.is_shut.lock() = is_shut;
        self.opened.notify_all();
    }
}

impl Engine for GatedEngine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.gathering_lookups.fetch_add(usize::from(wakeups::is_gathering()), Ordering::Relaxed);
        if self.is_slow.load(Ordering::Relaxed) {
            self.slow_lookups.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(SLOW_LOOKUP);
        }
        self.engine.get(space, key)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        let planted = self.panics_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        assert!(planted.is_err(), "planted");
        let mut is_shut = self.is_shut.lock();
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let waited = self.opened.wait_while_for(&mut is_shut, |is_shut| *is_shut, GATE_TIMEOUT);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        self.gate_timed_out.fetch_or(waited.timed_out(), Ordering::Relaxed);
        drop(is_shut);
        self.engine.snapshot()
    }

    fn snapshot_cached(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        let deadline = Instant::now() + GATE_TIMEOUT;
        self.waiting_cached.fetch_add(1, Ordering::Relaxed);
        while self.has_gate_for_cached.load(Ordering::Relaxed) && Instant::now() < deadline {
            std::thread::sleep(SLOW_LOOKUP);
        }
        self.waiting_cached.fetch_sub(1, Ordering::Relaxed);
        if self.is_cold.load(Ordering::Relaxed) { Err(EngineError::NotCached) } else { self.engine.snapshot() }
    }

    starling_storage::forward_to_engine! {
        write(batch: Batch, durability: Durability) -> Result<(), EngineError>;
        sync() -> Result<(), EngineError>;
        flush() -> Result<(), EngineError>;
        compact() -> Result<(), EngineError>;
        size() -> EngineSize;
        failure() -> Option<EngineError>;
    }
}
