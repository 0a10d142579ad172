//! Defers the writes to ranges whose files are about to be ingested, so that all other writes go on.
//!
//! RocksDB stops all writes while it flushes a memtable that overlaps an ingested file. So an ingestion first defers the writes to its
//! ranges, and flushes by itself. A write that bypasses the committers is safe: RocksDB then flushes again.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use starling_model::model::{Mutation, TableRef};
use starling_ring::Token;

use super::Shared;
use crate::engine::{EngineError, Space};

/// The tokens of a table after the first token, up to the second.
pub(crate) type TableRange = (TableRef, (Token, Token));

pub(crate) struct Deferrals {
    ranges: Mutex<Arc<DeferredRanges>>,
    /// For each shard, the lock of its committer's [`Turn`].
    turns: Vec<Mutex<()>>,
}

/// A committer holds this from choosing its writes until they are written.
pub(crate) struct Turn<'a> {
    pub deferred: Arc<DeferredRanges>,
    _lock: MutexGuard<'a, ()>,
}

#[derive(Clone, Default)]
pub(crate) struct DeferredRanges {
    /// One list for each ingestion in flight.
    lists: Vec<Arc<[TableRange]>>,
    /// The number of deferrals that have ended.
    pub ended: u64,
}

impl DeferredRanges {
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    pub fn cover(&self, Mutation { table, partition, .. }: &Mutation) -> bool {
        let mut ranges = self.lists.iter().flat_map(|list| list.iter());
        ranges.any(|(other, (start, end))| other == table && *start < partition.token && partition.token <= *end)
    }
}

/// The writes go on when this is dropped.
pub(crate) struct Deferral<'a> {
    deferrals: &'a Deferrals,
    ranges: Arc<[TableRange]>,
}

impl Drop for Deferral<'_> {
    fn drop(&mut self) {
        let mut ranges = self.deferrals.ranges.lock();
        let deferred = Arc::make_mut(&mut ranges);
        deferred.lists.retain(|list| !Arc::ptr_eq(list, &self.ranges));
        deferred.ended += 1;
    }
}

impl Deferrals {
    pub fn new(shards: usize) -> Self {
        Deferrals { ranges: Mutex::default(), turns: (0..shards).map(|_| Mutex::default()).collect() }
    }

    /// Waits for the batches in flight, so the caller must hold no shard's lock. No later batch of a committer has a write to these ranges.
    pub fn begin(&self, ranges: Vec<TableRange>) -> Deferral<'_> {
        let ranges = Arc::<[TableRange]>::from(ranges);
        Arc::make_mut(&mut self.ranges.lock()).lists.push(ranges.clone());
        self.turns.iter().for_each(|turn| drop(turn.lock()));
        Deferral { deferrals: self, ranges }
    }

    pub fn turn(&self, shard: usize) -> Turn<'_> {
        let lock = self.turns[shard].lock();
        Turn { deferred: self.ranges.lock().clone(), _lock: lock }
    }
}

impl Shared {
    /// Defers the writes to these ranges, and flushes the memtables that overlap the keys of their files.
    pub fn defer_and_flush(
        &self,
        ranges: Vec<TableRange>,
        keys: &[(Space, Range<Vec<u8>>)],
    ) -> Result<Deferral<'_>, EngineError> {
        let deferral = self.deferrals.begin(ranges);
        self.engine.row_files().map_or(Ok(()), |files| files.flush_overlapping(keys))?;
        Ok(deferral)
    }
}
