//! Scans a table for the entries that its index needs: to build the index, and to verify it.
//!
//! The scan reads a snapshot while clients keep writing. At worst it adds a stale entry, which is harmless.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_model::index::{IndexDefinition, IndexId, UNKNOWN_TERM};
use starling_model::key;
use starling_model::model::TableRef;
use starling_ring::Token;

use super::area::Area;
use super::keys::{self, IndexRef};
use super::run::Run;
use super::scan::{TableScan, Way};
use super::state::IndexState;
use super::sweep::{Entry, EntryCheck};
use super::terms::RowTerms;
use super::text::TextCheck;
use super::values::{Values, key_after};
use super::vectors::{VectorCheck, needed_mark};
use crate::engine::{Batch, Durability, Snapshot, Space};
use crate::indexes::Indexer;
use crate::shared::StoreError;

/// Size of the rows and entries that one step of background work handles, in bytes.
pub(super) const STEP_BYTES_MAX: usize = 4 << 20;
/// So many indexes may keep a [`Run`] in memory, if their tables have so many bytes in files.
const RUNS_MAX: usize = 4;
const GATHERED_TABLE_BYTES_MIN: u64 = 4 << 20;

/// The result of one step of [`Indexer::verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexVerification {
    /// The key at which the next step continues; `None` if the whole table is verified.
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

/// A row whose entries are being listed. A row with many terms takes several steps.
#[derive(Debug)]
pub(super) struct UnfinishedRow {
    key: Vec<u8>,
    terms: RowTerms,
    /// Number of terms that earlier steps have handled.
    done: usize,
}

/// The entries that a part of a table needs.
#[derive(Default)]
struct Needed {
    entries: Vec<Vec<u8>>,
    size_bytes: usize,
    /// The engine key at which the rest of the range begins; `None` if the range is done.
    rest: Option<Vec<u8>>,
    /// The first row of the rest of the range, if `entries` has only some of that row's entries.
    unfinished: Option<UnfinishedRow>,
}

impl Needed {
    fn add(&mut self, entry: Vec<u8>) {
        self.size_bytes += entry.len();
        self.entries.push(entry);
    }

    /// Adds a row's entries until the step reaches its size limit. Skips the values that have expired by `expired_s`.
    fn add_row(&mut self, index: IndexRef, mut row: UnfinishedRow, expired_s: i64) {
        for (term, expires_s) in row.terms.iter_from(row.done) {
            if expires_s > expired_s {
                self.add(index.entry(term, &row.key, &[]));
            }
            row.done += 1;
            if self.size_bytes >= STEP_BYTES_MAX {
                break;
            }
        }
        self.unfinished = (row.done < row.terms.len()).then_some(row);
    }

    /// Ends the step. The next step starts at the unfinished row if there is one, and otherwise at `key`.
    fn stop_before(self, key: Vec<u8>) -> Needed {
        Needed { rest: Some(self.unfinished.as_ref().map_or(key, |row| row.key.clone())), ..self }
    }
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
        let Some((first, _)) = progress.unindexed.first() else { return Ok(()) };
        let begun = state.run.lock().take();
        let may_go_on = begun.is_some() || !definition.is_vector && self.may_gather(state.index.table);
        let mut run = begun.unwrap_or_else(|| Run::new(first));
        let start = &run.rows.1;
        let Some((_, end)) = progress.unindexed.iter().find(|(_, end)| start < end) else { return Ok(()) };
        let unfinished = state.unfinished_row.lock().take().filter(|row| row.key == *start);
        let needed = self.needed_entries(
            &*self.shared.engine.snapshot()?,
            (definition, state),
            (start, end),
            rows_max,
            unfinished,
        )?;
        let has_room = run.add(&needed.entries, needed.rest.filter(|rest| rest < end).unwrap_or_else(|| end.clone()));
        if may_go_on && has_room && run.rows.1 < *end {
            *state.run.lock() = Some(run);
        } else {
            progress.remove_unindexed(&run.rows);
            let mut batch = run.store(&self.shared, state.index.table)?;
            batch.put(Space::Indexes, state.index.state_key(), progress.encode());
            self.shared.engine.write(batch, Durability::NoSync)?;
            *state.progress.lock() = progress;
        }
        *state.unfinished_row.lock() = needed.unfinished;
        state.changes.fetch_add(needed.entries.len() as u64, Ordering::Relaxed);
        self.shared.stats.index_entries_built.fetch_add(needed.entries.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a new run may take several steps.
    fn may_gather(&self, table: TableRef) -> bool {
        let (first, last) = key::whole_table(table.id);
        let runs = self.indexes.read().all().filter(|index| index.state.run.lock().is_some()).count();
        runs < RUNS_MAX && self.shared.engine.range_bytes(Space::Rows, &first, &last) >= GATHERED_TABLE_BYTES_MIN
    }

    /// Checks that the next `rows_max` rows have their entries, and writes the missing entries. It starts at `resume`,
    /// or at the start of the table if `resume` is empty. It skips the ranges that are not indexed yet.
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
        let (definition, state) = super::defined(&self.shared, &self.indexes, table, id)?;
        let mut count = 0;
        let rest = self.find_missing((&definition, &state), resume, rows_max, &mut |entries| {
            let written = entries.len();
            self.shared.engine.write(batch_of(entries), Durability::Sync)?;
            self.shared.stats.index_entries_missing.fetch_add(written as u64, Ordering::Relaxed);
            if definition.has_marks() {
                state.changes.fetch_add(written as u64, Ordering::Relaxed);
            }
            count += written;
            Ok(())
        })?;
        if rest.is_none() {
            state.wants_full_sweep.store(true, Ordering::Relaxed);
        }
        Ok(IndexVerification { resume: rest.map(Bytes::from), missing: count })
    }

    /// Compares a whole index with its table in one call, and changes nothing. An entry counts as stale if its value
    /// has expired by `now_s`.
    ///
    /// # Errors
    /// If the table or the index is gone, or the disk fails.
    pub fn check(&self, table: TableRef, id: IndexId, now_s: i64) -> Result<IndexCheck, StoreError> {
        let _work = self.work.lock();
        let (definition, state) = super::defined(&self.shared, &self.indexes, table, id)?;
        let is_built = state.progress.lock().unindexed.is_empty();
        let (mut check, mut resume) = (IndexCheck { is_built, ..IndexCheck::default() }, Some(Vec::new()));
        while let Some(start) = resume {
            resume = self.find_missing((&definition, &state), &start, usize::MAX, &mut |entries| {
                check.missing += entries.len();
                Ok(())
            })?;
        }
        let (snapshot, (start, end)) = (self.shared.engine.snapshot()?, state.index.entries());
        let values = Values::new(&*snapshot, &self.shared.filter, &definition);
        if definition.is_text() {
            TextCheck::new(&*snapshot, values, &state)?.count(&mut check, now_s)?;
            return Ok(check);
        }
        if definition.is_vector {
            VectorCheck::new(&*snapshot, values, &state).count(&mut check, now_s)?;
            return Ok(check);
        }
        let mut rows = EntryCheck::new(values);
        let mut entries = snapshot.cursor_uncached(Space::Indexes, &start, &end)?;
        while entries.advance()? {
            check.entries += 1;
            check.stale += usize::from(rows.needed_until_s(&Entry::of(entries.key())?)? <= now_s);
        }
        Ok(check)
    }

    /// Calls `found` with the missing entries of the next rows, possibly several times. Returns the engine key at which
    /// the rest of the table begins. The caller must hold `Indexer::work`, so that the progress does not change.
    fn find_missing(
        &self,
        (definition, state): (&IndexDefinition, &IndexState),
        resume: &[u8],
        rows_max: usize,
        found: &mut impl FnMut(Vec<Vec<u8>>) -> Result<(), StoreError>,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (start, end) = key::token_range(state.index.table, Token::MIN, Token::MAX);
        let (snapshot, progress) = (self.shared.engine.snapshot()?, state.progress.lock().clone());
        let mut vectors = VectorCheck::new(&*snapshot, Values::new(&*snapshot, &self.shared.filter, definition), state);
        let texts = || TextCheck::new(&*snapshot, Values::new(&*snapshot, &self.shared.filter, definition), state);
        let mut texts = definition.is_text().then(texts).transpose()?;
        let has = |entry: &[u8]| snapshot.get(Space::Indexes, entry).map(|found| found.is_some());
        let (range, mut unfinished) = ((resume.max(&start[..]), &end[..]), None);
        loop {
            let needed = self.needed_entries(&*snapshot, (definition, state), range, rows_max, unfinished)?;
            let mut missing = Vec::new();
            for entry in needed.entries {
                let row_key = keys::engine_key(&entry)?;
                if !progress.covers(&row_key, &key::successor(&row_key), i64::MAX) {
                    continue;
                }
                let is_found = match &mut texts {
                    Some(texts) => texts.is_indexed(&row_key)?,
                    None if definition.is_vector => vectors.is_indexed(&row_key)?,
                    None => {
                        has(&entry)?
                            || definition.has_unknown_terms() && has(&state.index.entry(UNKNOWN_TERM, &row_key, &[]))?
                    }
                };
                if !is_found {
                    missing.push(entry);
                }
            }
            if !missing.is_empty() {
                found(missing)?;
            }
            unfinished = needed.unfinished;
            if unfinished.is_none() {
                return Ok(needed.rest);
            }
        }
    }

    /// Computes the entries that the next rows of `range` need. If the previous step left an `unfinished` row, computes
    /// only the next entries of that row.
    fn needed_entries(
        &self,
        snapshot: &dyn Snapshot,
        (definition, state): (&IndexDefinition, &IndexState),
        range: (&[u8], &[u8]),
        rows_max: usize,
        unfinished: Option<UnfinishedRow>,
    ) -> Result<Needed, StoreError> {
        let generation = state.generation();
        let expired_s = state.progress.lock().expired_s;
        let mut needed = Needed::default();
        if let Some(row) = unfinished {
            let after = key_after(definition.source, &row.key);
            needed.add_row(state.index, row, expired_s);
            return Ok(needed.stop_before(after));
        }
        let area = Area::of_keys(state.index.table, [(range.0.to_vec(), range.1.to_vec())]);
        let mut scan = TableScan::new(snapshot, definition.source, area, Way::Background)?;
        let mut values = Values::new(snapshot, &self.shared.filter, definition);
        let mut rows = 0;
        while let Some((place, _)) = scan.next_place()? {
            if !definition.has_marks() {
                let row = UnfinishedRow { key: place.key.to_vec(), terms: values.terms(place)?, done: 0 };
                needed.add_row(state.index, row, expired_s);
            } else if let Some((mark, expires_s)) = needed_mark(&mut values, state.index, generation, place)?
                && expires_s > expired_s
            {
                needed.add(mark);
            }
            rows += 1;
            if rows >= rows_max || needed.size_bytes + values.read_bytes >= STEP_BYTES_MAX {
                return Ok(needed.stop_before(key_after(definition.source, place.key)));
            }
        }
        Ok(needed)
    }
}

fn batch_of(entries: Vec<Vec<u8>>) -> Batch {
    let mut batch = Batch::new();
    entries.into_iter().for_each(|entry| batch.put(Space::Indexes, entry, Bytes::new()));
    batch
}
