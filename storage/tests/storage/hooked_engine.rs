//! An engine that lets a test act between two steps of the store, and notes the size of the largest batch.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_storage::engine::{Batch, BatchOperation, Durability, Engine, EngineError, EngineSize, Snapshot, Space};

/// A closure that runs once.
type Hook = Mutex<Option<Box<dyn FnOnce() + Send>>>;

fn run(hook: &Hook) {
    let closure = hook.lock().take();
    if let Some(closure) = closure {
        closure();
    }
}

pub struct HookedEngine {
    pub engine: Arc<dyn Engine>,
    pub largest_bytes: AtomicUsize,
    pub before_write: Hook,
    /// Runs before the next lookup or snapshot.
    pub before_read: Hook,
    pub after_snapshot: Hook,
    /// Number of snapshots that `after_snapshot` skips: a purge takes one to find a partition, then its own.
    pub passes: AtomicU32,
    pub before_each_sync: Option<Box<dyn Fn() + Send + Sync>>,
    /// Whether a write of rows panics.
    pub panics: bool,
}

impl HookedEngine {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        HookedEngine {
            engine,
            largest_bytes: AtomicUsize::new(0),
            before_write: Hook::default(),
            before_read: Hook::default(),
            after_snapshot: Hook::default(),
            passes: AtomicU32::new(0),
            before_each_sync: None,
            panics: false,
        }
    }
}

impl Engine for HookedEngine {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        let is_data = |operation: &BatchOperation| matches!(operation, BatchOperation::Merge(..));
        assert!(!self.panics || !batch.operations().iter().any(is_data), "meant to panic");
        run(&self.before_write);
        self.largest_bytes.fetch_max(batch.size_bytes(), Relaxed);
        self.engine.write(batch, durability)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        run(&self.before_read);
        self.engine.get(space, key)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        run(&self.before_read);
        let snapshot = self.engine.snapshot()?;
        if self.passes.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_err() {
            run(&self.after_snapshot);
        }
        Ok(snapshot)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.before_each_sync.iter().for_each(|hook| hook());
        self.engine.sync()
    }

    starling_storage::forward_to_engine! {
        flush() -> Result<(), EngineError>;
        compact() -> Result<(), EngineError>;
        size() -> EngineSize;
        failure() -> Option<EngineError>;
    }
}
