//! Scans a table for the entries that its index needs: to build the index, and to verify it.
//!
//! Both work from a snapshot while the table is written. That can only add a stale entry, which is harmless.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_ring::Token;

use super::keys;
use super::state::IndexState;
use super::sweep::EntryCheck;
use super::values::{TableScan, Values, key_after};
use super::vectors::{VectorCheck, needed_mark};
use crate::engine::{Batch, Durability, Snapshot, Space};
use crate::index::{IndexDefinition, IndexId, UNKNOWN_TERM};
use crate::key;
use crate::model::TableRef;
use crate::store::{Indexer, StoreError};

/// Size of the rows and entries that one step of background work handles, in bytes.
pub(super) const STEP_BYTES_MAX: usize = 4 << 20;

/// The result of one step of [`Indexer::verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexVerification {
    /// Where to continue; `None`: the table is done.
    pub resume: Option<Bytes>,
    /// Number of entries that were missing, and have been written.
    pub missing: usize,
}

/// The result of [`Indexer::check`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexCheck {
    /// Whether the whole table is indexed.
    pub is_built: bool,
    /// Number of entries.
    pub entries: usize,
    /// Number of entries that are missing in the parts of the table that count as indexed.
    pub missing: usize,
    /// Number of entries whose value is overwritten, deleted or expired.
    pub stale: usize,
}

/// The entries that a part of a table needs.
struct Needed {
    entries: Vec<Vec<u8>>,
    /// The engine key at which the rest of the range begins; `None` if the range is done.
    rest: Option<Vec<u8>>,
}

impl Indexer {
    /// Indexes the next rows of the first unindexed range. The caller must hold `Indexer::work`.
    pub(super) fn build_some(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        rows_max: usize,
    ) -> Result<(), StoreError> {
        let mut progress = state.progress.lock().clone();
        let Some((start, end)) = progress.unindexed.first() else { return Ok(()) };
        let needed =
            self.needed_entries(&*self.shared.engine.snapshot()?, definition, state, (start, end), rows_max)?;
        match needed.rest.filter(|rest| rest < end) {
            Some(rest) => progress.unindexed[0].0 = rest,
            None => _ = progress.unindexed.remove(0),
        }
        let added = needed.entries.len() as u64;
        let mut batch = batch_of(needed.entries);
        batch.put(Space::Indexes, state.index.state_key(), progress.encode());
        self.shared.engine.write(batch, Durability::NoSync)?;
        *state.progress.lock() = progress;
        state.changes.fetch_add(added, Ordering::Relaxed);
        self.shared.stats.index_entries_built.fetch_add(added, Ordering::Relaxed);
        Ok(())
    }

    /// Checks that the next `rows_max` rows from `resume` on have their entries, and writes the missing entries. An empty
    /// `resume` is the start of the table. The parts that are still to be built are not checked.
    ///
    /// # Errors
    /// If the table or the index is gone, or the disk fails.
    pub fn verify(
        &self,
        table: TableRef,
        id: IndexId,
        resume: &[u8],
        rows_max: usize,
    ) -> Result<IndexVerification, StoreError> {
        let _work = self.work.lock();
        let (definition, state) = self.index(table, id)?;
        let missing = self.missing_entries(&definition, &state, resume, rows_max)?;
        let count = missing.entries.len();
        if count > 0 {
            self.shared.engine.write(batch_of(missing.entries), Durability::Sync)?;
            self.shared.stats.index_entries_missing.fetch_add(count as u64, Ordering::Relaxed);
        }
        if missing.rest.is_none() {
            state.wants_full_sweep.store(true, Ordering::Relaxed);
        }
        Ok(IndexVerification { resume: missing.rest.map(Bytes::from), missing: count })
    }

    /// Compares a whole index with its table in one call, and changes nothing. Values that have expired at `now_s` are stale.
    ///
    /// # Errors
    /// If the table or the index is gone, or the disk fails.
    pub fn check(&self, table: TableRef, id: IndexId, now_s: i64) -> Result<IndexCheck, StoreError> {
        let _work = self.work.lock();
        let (definition, state) = self.index(table, id)?;
        let is_built = state.progress.lock().unindexed.is_empty();
        let (mut check, mut resume) = (IndexCheck { is_built, ..IndexCheck::default() }, Some(Vec::new()));
        while let Some(start) = resume {
            let missing = self.missing_entries(&definition, &state, &start, usize::MAX)?;
            check.missing += missing.entries.len();
            resume = missing.rest;
        }
        let (snapshot, (start, end)) = (self.shared.engine.snapshot()?, state.index.entries());
        let values = Values::new(&*snapshot, &self.shared.filter, &definition);
        if definition.is_vector {
            VectorCheck::new(&*snapshot, values, &state).count(&mut check, now_s)?;
            return Ok(check);
        }
        let mut rows = EntryCheck::new(values, state.index);
        let mut entries = snapshot.cursor_uncached(Space::Indexes, &start, &end)?;
        while entries.advance()? {
            check.entries += 1;
            check.stale += usize::from(rows.needed_until_s(entries.key())? <= now_s);
        }
        Ok(check)
    }

    /// The caller must hold `Indexer::work`, so that the progress does not change.
    fn missing_entries(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        resume: &[u8],
        rows_max: usize,
    ) -> Result<Needed, StoreError> {
        let (start, end) = key::token_range(state.index.table, Token::MIN, Token::MAX);
        let (snapshot, progress) = (self.shared.engine.snapshot()?, state.progress.lock().clone());
        let needed = self.needed_entries(&*snapshot, definition, state, (resume.max(&start[..]), &end), rows_max)?;
        let mut vectors = VectorCheck::new(&*snapshot, Values::new(&*snapshot, &self.shared.filter, definition), state);
        let mut entries = Vec::new();
        for entry in needed.entries {
            let row_key = keys::engine_key(&entry)?;
            if !progress.covers(&row_key, &key::successor(&row_key), i64::MAX) {
                continue;
            }
            let has = |entry: &[u8]| snapshot.get(Space::Indexes, entry).map(|found| found.is_some());
            let is_found = match definition.is_vector {
                true => vectors.is_indexed(&row_key)?,
                false => {
                    has(&entry)?
                        || definition.has_unknown_terms() && has(&state.index.entry(UNKNOWN_TERM, &row_key, &[]))?
                }
            };
            if !is_found {
                entries.push(entry);
            }
        }
        Ok(Needed { entries, rest: needed.rest })
    }

    fn needed_entries(
        &self,
        snapshot: &dyn Snapshot,
        definition: &IndexDefinition,
        state: &IndexState,
        range: (&[u8], &[u8]),
        rows_max: usize,
    ) -> Result<Needed, StoreError> {
        let generation = state.generation();
        let expired_s = state.progress.lock().expired_s;
        let mut scan = TableScan::new(snapshot, definition.source, range, true)?;
        let mut values = Values::new(snapshot, &self.shared.filter, definition);
        let (mut entries, mut rows, mut size_bytes) = (Vec::new(), 0, 0);
        while let Some(place) = scan.next_place()? {
            let needed = match definition.is_vector {
                true => Vec::from_iter(needed_mark(&mut values, state.index, generation, place)?),
                false => values.entries(state.index, place)?,
            };
            for (entry, expires_s) in needed {
                if expires_s > expired_s {
                    size_bytes += entry.len();
                    entries.push(entry);
                }
            }
            rows += 1;
            if rows >= rows_max || size_bytes + values.read_bytes >= STEP_BYTES_MAX {
                return Ok(Needed { entries, rest: Some(key_after(definition.source, place.key)) });
            }
        }
        Ok(Needed { entries, rest: None })
    }
}

fn batch_of(entries: Vec<Vec<u8>>) -> Batch {
    let mut batch = Batch::new();
    entries.into_iter().for_each(|entry| batch.put(Space::Indexes, entry, Bytes::new()));
    batch
}
