//! An engine that lets a test act between two steps of the store, and notes the size of the largest batch.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_storage::engine::{Batch, Durability, Engine, EngineError, EngineSize, Snapshot, Space};

/// A closure that runs once.
type Hook = Mutex<Option<Box<dyn FnOnce() + Send>>>;

fn run(hook: &Hook) {
    let closure = hook.lock().take();
    if let Some(closure) = closure {
        closure();
    }
}

pub struct HookedEngine {
    pub inner: Arc<dyn Engine>,
    pub largest_bytes: AtomicUsize,
    pub before_write: Hook,
    /// Runs before the next lookup or snapshot.
    pub before_read: Hook,
    pub after_snapshot: Hook,
    /// Number of snapshots that `after_snapshot` skips: a purge takes one to find a partition, then its own.
    pub passes: AtomicU32,
}

impl HookedEngine {
    pub fn new(inner: Arc<dyn Engine>) -> Self {
        HookedEngine {
            inner,
            largest_bytes: AtomicUsize::new(0),
            before_write: Hook::default(),
            before_read: Hook::default(),
            after_snapshot: Hook::default(),
            passes: AtomicU32::new(0),
        }
    }
}

impl Engine for HookedEngine {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        run(&self.before_write);
        self.largest_bytes.fetch_max(batch.size_bytes(), Relaxed);
        self.inner.write(batch, durability)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        run(&self.before_read);
        self.inner.get(space, key)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        run(&self.before_read);
        let snapshot = self.inner.snapshot()?;
        if self.passes.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_err() {
            run(&self.after_snapshot);
        }
        Ok(snapshot)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.inner.sync()
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.inner.flush()
    }

    fn compact(&self) -> Result<(), EngineError> {
        self.inner.compact()
    }

    fn size(&self) -> EngineSize {
        self.inner.size()
    }

    fn failure(&self) -> Option<EngineError> {
        self.inner.failure()
    }
}
