//! The sweep of a vector index: brings the codes of marked rows up to date, and removes the codes of vectors that are gone.
//!
//! The sweep does not lock rows. A write that its snapshot misses leaves a mark in the new generation, and the sweep
//! does not touch that generation.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_planted::{Bug, is_planted};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::block::{Block, Record};
use super::code_at;
use crate::engine::{Batch, Durability, Snapshot, Space};
use crate::index::IndexDefinition;
use crate::store::indexes::build::STEP_BYTES_MAX;
use crate::store::indexes::keys::{self, IndexRef};
use crate::store::indexes::maintain::IndexRules;
use crate::store::indexes::state::IndexState;
use crate::store::indexes::sweep::Sweep;
use crate::store::indexes::values::{NEVER, Place, Values};
use crate::store::{Indexer, StoreError};

/// A sweep checks one of this many unmarked codes against its row. Sampling is needed because expiry and range
/// deletions leave no marks.
const SAMPLE_INTERVAL: usize = 32;

/// The result of reading a row during a sweep.
enum Found {
    Code(Vec<u8>),
    Nothing,
    /// The row is damaged. It may become readable again.
    Damage,
}

/// Reads the rows of one step.
struct Rows<'a> {
    values: Values<'a>,
    index: IndexRef,
    rules: &'a IndexRules,
    has_expiring: bool,
    /// The latest expiry time of the vectors that this step has treated as expired, in seconds since 1970.
    expired_s: i64,
}

impl Rows<'_> {
    fn read(&mut self, position: &[u8]) -> Result<Found, StoreError> {
        Ok(match code_at(&mut self.values, Place::at(&self.index.engine_key_at(position))) {
            Err(error) if error.is_damage() => Found::Damage,
            Err(error) => return Err(error),
            Ok(None) => Found::Nothing,
            Ok(Some((_, expires_s))) if expires_s <= self.rules.expired_s => {
                self.expired_s = self.expired_s.max(expires_s);
                Found::Nothing
            }
            Ok(Some((code, expires_s))) => {
                self.has_expiring |= expires_s != NEVER;
                Found::Code(code)
            }
        })
    }

    /// Checks a sample of the codes, and returns whether at least a third of the sample is stale.
    fn are_many_stale(&mut self, records: &[Record<'_>], seed: u64) -> Result<bool, StoreError> {
        let mut stale = 0;
        for part in records.chunks(SAMPLE_INTERVAL) {
            let (position, code) = part[(xxh3_64_with_seed(part[0].0, seed) % part.len() as u64) as usize];
            stale += usize::from(!matches!(self.read(position)?, Found::Code(found) if found == code));
        }
        Ok(stale > 0 && 3 * stale >= records.len().div_ceil(SAMPLE_INTERVAL))
    }
}

impl Indexer {
    /// Starts a new generation of marks, unless a sweep was interrupted. The caller must hold `Indexer::work`.
    pub(in crate::store::indexes) fn begin_packing(&self, state: &IndexState) -> Result<(), StoreError> {
        let mut progress = state.progress.lock().clone();
        let (first, last) = progress.generations.clone().into_inner();
        if first == last {
            let mut batch = Batch::new();
            if progress.fully_swept_s.is_none() {
                // If the index's state was lost, its generations have restarted at 0. Delete the leftover marks of
                // higher generations.
                batch.delete_range(Space::Indexes, state.index.mark(last + 1, &[]), state.index.entries().1);
            }
            progress.generations = first..=last + 1;
            batch.put(Space::Indexes, state.index.state_key(), progress.encode());
            // The commit log must record the new generation before any mark of that generation.
            self.shared.engine.write(batch, Durability::NoSync)?;
            *state.progress.lock() = progress;
        } else {
            // This sweep resumes the interrupted sweep. Count a change, so that the new generation is swept afterwards.
            state.changes.fetch_add(1, Ordering::Relaxed);
        }
        self.shared.shards.wait_for_commits();
        Ok(())
    }

    /// Sweeps the next block, or a part of it. The caller must hold `Indexer::work`.
    pub(in crate::store::indexes) fn pack_some(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        sweep: &mut Sweep,
        rules: &IndexRules,
    ) -> Result<(), StoreError> {
        let Some(start) = sweep.next.take() else { return Ok(()) };
        let (index, (old, new)) = (state.index, state.progress.lock().generations.clone().into_inner());
        let snapshot = self.shared.engine.snapshot()?;
        let values = Values::new(&*snapshot, &self.shared.filter, definition);
        let mut rows = Rows { values, index, rules, has_expiring: false, expired_s: i64::MIN };
        let (block, mut batch) = (Block::around(&*snapshot, index, &start)?, Batch::new());
        let mut read = BTreeMap::new();
        sweep.next = read_marked(&*snapshot, &mut rows, (old, &start, &block), &mut read)?;
        read.keys().for_each(|position| batch.delete(Space::Indexes, index.mark(old, &[position])));

        let before = block.records()?;
        let is_in_step =
            |position: &[u8]| *start <= *position && sweep.next.as_deref().is_none_or(|end| position < end);
        let mut unmarked = before.clone();
        unmarked.retain(|(position, _)| is_in_step(position) && !read.contains_key(*position));
        if sweep.is_full || rows.are_many_stale(&unmarked, sweep.seed)? {
            for (position, _) in unmarked {
                read.insert(position.to_vec(), rows.read(position)?);
            }
        }
        let mut after: BTreeMap<&[u8], &[u8]> = before.iter().copied().collect();
        for (position, found) in &read {
            match found {
                Found::Code(_) if is_planted(Bug::KeepOldCode) && after.contains_key(&position[..]) => {}
                Found::Code(code) => _ = after.insert(position, code),
                Found::Nothing => _ = after.remove(&position[..]),
                Found::Damage => batch.put(Space::Indexes, index.mark(new, &[position]), Vec::new()),
            }
        }
        let removed = before.iter().filter(|(position, code)| after.get(position) != Some(code)).count();
        let after: Vec<Record<'_>> = after.into_iter().collect();
        if after != before {
            block.replace(&mut batch, index, &after, self.shared.settings.indexes.vector_block_bytes);
        }
        sweep.kept += after.iter().filter(|(position, _)| is_in_step(position)).count() as u64;
        sweep.has_expiring |= rows.has_expiring;
        if rows.expired_s > i64::MIN {
            state.change(&mut batch, |progress| progress.expired_s = progress.expired_s.max(rows.expired_s));
        }
        if !batch.is_empty() {
            self.shared.engine.write(batch, Durability::NoSync)?;
            self.shared.stats.index_entries_swept.fetch_add(removed as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Reads the rows that have a mark in `generation`. It starts at `start`, and stops at the end of the block or at the
/// step's limits. Returns the position at which the next step begins.
fn read_marked(
    snapshot: &dyn Snapshot,
    rows: &mut Rows<'_>,
    (generation, start, block): (u64, &[u8], &Block),
    read: &mut BTreeMap<Vec<u8>, Found>,
) -> Result<Option<Vec<u8>>, StoreError> {
    let index = rows.index;
    let last = block.end.as_ref().map_or_else(|| index.mark(generation + 1, &[]), |end| index.mark(generation, &[end]));
    let mut marks = snapshot.cursor_uncached(Space::Indexes, &index.mark(generation, &[start]), &last)?;
    while marks.advance()? {
        let position = keys::split(marks.key())?.1;
        if read.len() >= rows.rules.rows_per_step.max(1) || rows.values.read_bytes >= STEP_BYTES_MAX {
            return Ok(Some(position.to_vec()));
        }
        read.insert(position.to_vec(), rows.read(position)?);
    }
    Ok(block.end.clone())
}
