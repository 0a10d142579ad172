//! Defers the writes to ranges whose files are about to be ingested, so that all other writes go on.
//!
//! RocksDB stops all writes while it flushes a memtable that overlaps an ingested file. So an ingestion first defers the writes to its
//! ranges, and flushes by itself. No data depends on this: if a write gets past it, RocksDB flushes again.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};
use starling_model::model::{Mutation, TableRef};
use starling_ring::Token;

use super::Shared;
use crate::engine::{EngineError, Space};

/// The tokens of a table after the first token, up to the second.
pub(crate) type TableRange = (TableRef, (Token, Token));

#[derive(Default)]
pub(crate) struct Deferrals(RwLock<DeferredRanges>);

#[derive(Default)]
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

/// The writes go on when this is dropped. Neither create nor drop it while a shard is locked.
pub(crate) struct Deferral<'a> {
    deferrals: &'a Deferrals,
    ranges: Arc<[TableRange]>,
}

impl Drop for Deferral<'_> {
    fn drop(&mut self) {
        let mut deferred = self.deferrals.0.write();
        deferred.lists.retain(|list| !Arc::ptr_eq(list, &self.ranges));
        deferred.ended += 1;
    }
}

impl Deferrals {
    /// Waits for the batches in flight. No later batch of a committer has a write to these ranges.
    pub fn begin(&self, ranges: Vec<TableRange>) -> Deferral<'_> {
        let ranges = Arc::<[TableRange]>::from(ranges);
        self.0.write().lists.push(ranges.clone());
        Deferral { deferrals: self, ranges }
    }

    /// A committer holds this from choosing a batch until the batch is written.
    pub fn lock(&self) -> RwLockReadGuard<'_, DeferredRanges> {
        self.0.read()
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
