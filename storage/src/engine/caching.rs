//! An engine with a [row cache](super::row_cache) above it.

use std::sync::Arc;

use bytes::Bytes;

use super::row_cache::{RowCache, Write};
use crate::engine::{
    self, Batch, BatchOperation, Durability, Engine, EngineError, EngineStats, IngestionCommit, Snapshot, Space,
    StagedEntries, StagedFile,
};

/// Keeps rows that are looked up again and again in memory. Snapshots and cursors read the engine.
pub struct CachingEngine {
    engine: Arc<dyn Engine>,
    cache: RowCache,
}

impl CachingEngine {
    /// Puts a cache of up to `limit_bytes` above `engine`, which nobody else may write to from now on.
    pub fn new(engine: Arc<dyn Engine>, limit_bytes: usize) -> Self {
        CachingEngine { engine, cache: RowCache::new(limit_bytes) }
    }

    /// The rows that a batch changes.
    fn begin(&self, batch: &Batch) -> Write<'_> {
        let is_range = |operation: &BatchOperation| matches!(operation, BatchOperation::DeleteRange(Space::Rows, ..));
        if batch.operations().iter().any(is_range) {
            return self.cache.write_all();
        }
        self.cache.write(batch.operations().iter().filter_map(|operation| match operation {
            BatchOperation::Put(Space::Rows, key, _)
            | BatchOperation::Merge(Space::Rows, key, _)
            | BatchOperation::Delete(Space::Rows, key) => Some(&key[..]),
            _ => None,
        }))
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would not reach the engine below")]
impl Engine for CachingEngine {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        let _write = self.begin(&batch);
        self.engine.write(batch, durability)
    }

    fn begin_ingest(&self, files: Vec<StagedFile>) -> Result<IngestionCommit<'_>, EngineError> {
        let commit = self.engine.begin_ingest(files)?;
        Ok(Box::new(|| {
            let _write = self.cache.write_all();
            commit()
        }))
    }

    fn ingest(&self, files: Vec<StagedFile>) -> Result<(), EngineError> {
        self.begin_ingest(files)?()
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let read = || self.engine.get(space, key);
        if space == Space::Rows { self.cache.get_or_read(key, read) } else { read() }
    }

    fn get_cached(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let read = || self.engine.get_cached(space, key);
        if space == Space::Rows { self.cache.get_or_read(key, read) } else { read() }
    }

    fn reclaim(&self, space: Space, start: &[u8], last: &[u8], is_thorough: bool) -> Result<(), EngineError> {
        let _write = (space == Space::Rows).then(|| self.cache.write_all());
        self.engine.reclaim(space, start, last, is_thorough)
    }

    fn stats(&self) -> Option<EngineStats> {
        let rows = self.cache.stats();
        self.engine.stats().map(|stats| EngineStats {
            row_cache_bytes: rows.bytes,
            row_cache_limit_bytes: rows.limit_bytes,
            row_cache_hits: rows.hits,
            row_cache_misses: rows.misses,
            ..stats
        })
    }

    engine::forward::forward! {
        stage(space: Space, entries: Vec<(Bytes, Bytes)>, synced_bytes: usize) -> Result<StagedEntries, EngineError>;
        snapshot() -> Result<Box<dyn Snapshot + '_>, EngineError>;
        snapshot_cached() -> Result<Box<dyn Snapshot + '_>, EngineError>;
    }
    engine::forward::forward_upkeep!();
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::memory::{MemoryEngine, MemorySettings};
    use super::*;
    use starling_model::format::fragment;
    use starling_model::model::{Deletion, Row};

    const KEY: &[u8] = b"key";

    #[test]
    fn every_kind_of_write_is_seen() {
        let below: Arc<dyn Engine> = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let engine = CachingEngine::new(below.clone(), 1 << 20);
        let row = |timestamp_us| {
            let deletion = Deletion { timestamp_us, local_deletion_time_s: 1, issue_stamp: 0 };
            fragment(&Row { deletion: Some(deletion), ..Row::default() })
        };
        let (rows, mut before) = (Space::Rows, None);
        let writes: [fn(&mut Batch, Vec<u8>); 5] = [
            |batch, value| batch.put(Space::Rows, KEY, value),
            |batch, value| batch.merge(Space::Rows, KEY, value),
            |batch, _| batch.delete(Space::Rows, KEY),
            |batch, value| batch.merge(Space::Rows, KEY, value),
            |batch, _| batch.delete_range(Space::Rows, KEY, &b"kez"[..]),
        ];
        for (timestamp_us, write) in (1..).zip(writes) {
            let mut batch = Batch::new();
            write(&mut batch, row(timestamp_us));
            engine.write(batch, Durability::NoSync).unwrap();
            let now = engine.get(rows, KEY).unwrap();
            assert_ne!(now, before, "write {timestamp_us}");
            assert_eq!(now, below.get(rows, KEY).unwrap(), "write {timestamp_us}");
            before = now;
        }
        assert!(engine.cache.stats().bytes > 0, "something was cached");
    }
}
