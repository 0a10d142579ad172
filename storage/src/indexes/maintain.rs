//! Decides which background work each index needs. The indexes take turns, one step each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use starling_model::index::IndexDefinition;

use super::expiries::Expiries;
use super::state::{IndexState, Progress};
use super::sweep::Sweep;
use super::text::TextWork;
use super::vectors::ListWork;
use super::{IndexSettings, LocalIndex};
use crate::engine::{Batch, Compacted, Durability, Space};
use crate::indexes::Indexer;
use crate::reclaim::Reclaimer;
use crate::shared::StoreError;

/// Sets the sweep interval of an index with few changes: its number of entries divided by this rate. Such sweeps take
/// about 0.5% of a core.
const SWEPT_ENTRIES_PER_S: u64 = 20_000;
/// Such a sweep needs one change for so many entries, unless the index has at most `FEW_ENTRIES`. So sweeps cost in proportion to the changes.
const ENTRIES_PER_CHANGE: u64 = 16;
const FEW_ENTRIES: u64 = 1_024;
/// An index is compacted once sweeps have removed one of `ENTRIES_PER_REMOVAL` entries, because lookups step over the tombstones until then.
/// A compaction rewrites at least about `COMPACTED_BYTES_MIN` of all indexes, and may write `BYTES_PER_REMOVAL` for each removed entry.
const ENTRIES_PER_REMOVAL: u64 = 4;
const COMPACTED_BYTES_MIN: u64 = 128 << 20;
const BYTES_PER_REMOVAL: u64 = 2 << 10;
/// A text index is compacted if its files have this many times its size, and waste this many bytes.
const WASTE_RATIO: u64 = 4;
const WASTED_BYTES_MIN: u64 = 256 << 10;
/// A sweep that only samples misses some stale entries. So a full sweep checks every entry, after as many seconds as the index has entries,
/// within these bounds. The upper bound is the default interval of the scrub. It yields to `FULLY_SWEPT_ENTRIES_PER_S`.
const FULL_SWEEP_INTERVAL_MIN_S: u64 = 86_400;
const FULL_SWEEP_INTERVAL_MAX_S: u64 = 30 * 86_400;
const FULLY_SWEPT_ENTRIES_PER_S: u64 = 1_000;
/// For a vector index, the number of changes that triggers a sweep is divided by this number. It needs earlier sweeps,
/// because each search reads all rows that have changed since the last sweep.
const VECTOR_CHANGES_DIVISOR: u64 = 16;
/// The time to sweep one code of a vector index, as a multiple of the time for an ordinary entry.
const VECTOR_SWEEP_COST: u64 = 12;
/// How long an index waits after a step has failed or was postponed, in seconds.
const RETRY_INTERVAL_S: u64 = 5;

/// The times and limits for one step of [`Indexer::maintain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexRules {
    /// The present time, in seconds since 1970.
    pub now_s: i64,
    /// A sweep may remove the entries of values that have expired by this time. The time must not be after `now_s`. If
    /// a lookup's time is before the expiry of a removed entry, that lookup has to scan the table.
    pub expired_s: i64,
    /// Number of rows that a step indexes, or of entries that it sweeps.
    pub rows_per_step: usize,
    /// The disk is nearly full, so only dropped indexes are deleted.
    pub is_disk_low: bool,
}

/// The result of one step of [`Indexer::maintain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexStep {
    /// No index has work that is due.
    Idle,
    /// Rows were indexed.
    Built,
    /// Entries were swept, or a text index or an approximate vector index has had other work.
    Swept {
        /// Whether the next sweep of the index is due already.
        is_late: bool,
    },
    /// The entries of a dropped index were deleted.
    Dropped,
}

/// The state of one index's background work. It is not stored, so it starts afresh when the store is opened.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Whether the build has waited for the commits that began before this index existed.
    has_waited: bool,
    failed_s: Option<i64>,
    sweep: Option<Sweep>,
    sweeps: u64,
    /// When the last sweep began, in seconds since 1970. Before the first sweep, it is the time at which the index was
    /// first considered for a sweep.
    swept_s: Option<i64>,
    /// When the entries expire that the last sweep has seen.
    pub expiries: Expiries,
    /// Number of entries that were removed since the last compaction, and the key at which the compaction in flight continues.
    removed: u64,
    compact_from: Option<Vec<u8>>,
    pub lists: ListWork,
    pub text: Option<Box<TextWork>>,
}

impl Schedule {
    /// Begins a sweep if one is due, and returns whether it is a full sweep and the seed of its samples. `changes` counts what may
    /// have become stale, and `is_late` says that it is much.
    pub fn begin_sweep(
        &mut self,
        settings: &IndexSettings,
        (definition, state): (&IndexDefinition, &IndexState),
        (changes, is_late): (&AtomicU64, bool),
        rules: &IndexRules,
    ) -> Option<(bool, u64)> {
        let Progress { entries, fully_swept_s, .. } = *state.progress.lock();
        let has_passed = |since_s: i64, interval_s: u64| since_s.abs_diff(rules.now_s) >= interval_s.max(1);
        let full_interval_s = entries
            .clamp(FULL_SWEEP_INTERVAL_MIN_S, FULL_SWEEP_INTERVAL_MAX_S)
            .max(entries / FULLY_SWEPT_ENTRIES_PER_S);
        let is_full = state.wants_full_sweep.swap(false, Ordering::Relaxed)
            || fully_swept_s.is_some_and(|swept_s| has_passed(swept_s, full_interval_s));
        let cost = if definition.is_vector { VECTOR_SWEEP_COST } else { 1 };
        let interval_s = settings.sweep_interval_min_s.max(entries * cost / SWEPT_ENTRIES_PER_S);
        let is_old = has_passed(*self.swept_s.get_or_insert(rules.now_s), interval_s);
        let stale = changes.load(Ordering::Relaxed)
            + state.vanished_rows.load(Ordering::Relaxed)
            + self.expiries.expired(entries, rules.expired_s);
        let weight = if definition.is_vector { VECTOR_CHANGES_DIVISOR } else { 1 };
        let has_changed = stale * weight * ENTRIES_PER_CHANGE > entries.saturating_sub(FEW_ENTRIES);
        let is_due = is_full || fully_swept_s.is_none() || is_old && has_changed || is_late;
        is_due.then(|| {
            changes.store(0, Ordering::Relaxed);
            state.vanished_rows.store(0, Ordering::Relaxed);
            self.expiries = Expiries::default();
            (self.swept_s, self.sweeps) = (Some(rules.now_s), self.sweeps + 1);
            (is_full, self.sweeps)
        })
    }
}

impl Indexer {
    /// Does one bounded step of background work: builds an index, sweeps its stale entries, or deletes a dropped index.
    /// Call it in a loop, from one thread only.
    ///
    /// # Errors
    /// If the disk fails or a row is damaged. The other indexes continue, and the failed index tries again after some seconds.
    pub fn maintain(&self, rules: &IndexRules) -> Result<IndexStep, StoreError> {
        let mut indexes: Vec<LocalIndex> = {
            let indexes = self.indexes.read();
            indexes.all().filter(|_| indexes.is_set).cloned().collect()
        };
        if self.sampler.lock().has_turn() && self.sample_recall(&indexes, rules)? {
            return Ok(IndexStep::Swept { is_late: false });
        }
        let last = *self.work.lock();
        indexes.sort_unstable_by_key(|index| (Some(index.state.index) <= last, index.state.index));
        for LocalIndex { definition, state } in &indexes {
            let mut schedule = state.schedule.lock();
            if schedule.failed_s.is_some_and(|failed_s| failed_s.abs_diff(rules.now_s) < RETRY_INTERVAL_S) {
                continue;
            }
            let step = match definition {
                None => self.delete_index(state, &mut schedule, rules),
                Some(_) if rules.is_disk_low => continue,
                Some(definition) => self.maintain_index(definition, state, &mut schedule, rules),
            };
            if step.is_err() {
                schedule.failed_s = Some(rules.now_s);
                // A sweep resets the count of changes when it begins. Count changes again, so that a failed sweep is
                // repeated.
                let changes = 1 + state.progress.lock().entries / ENTRIES_PER_CHANGE;
                state.changes.fetch_add(changes, Ordering::Relaxed);
                state.unmarked_changes.fetch_add(changes, Ordering::Relaxed);
            }
            if step != Ok(IndexStep::Idle) {
                *self.work.lock() = Some(state.index);
                return step;
            }
        }
        Ok(if self.sample_recall(&indexes, rules)? { IndexStep::Swept { is_late: false } } else { IndexStep::Idle })
    }

    fn maintain_index(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        schedule: &mut Schedule,
        rules: &IndexRules,
    ) -> Result<IndexStep, StoreError> {
        if let Some(from) = schedule.compact_from.take() {
            let (engine, end) = (&*self.shared.engine, state.index.dropped_key());
            if let Compacted::UpTo(next) = Reclaimer::compact_now(engine, Space::Indexes, (&from, &end), 0)? {
                schedule.compact_from = Some(next);
            }
            return Ok(IndexStep::Swept { is_late: false });
        }
        let _work = self.work.lock();
        let mut progress = state.progress.lock();
        if progress.expired_s > rules.now_s {
            // A sweep ran while the clock was ahead, and may have removed the entries of live values. Rebuild the
            // index. Otherwise lookups would have to scan the table until the clock reaches `expired_s`.
            *progress = Progress { generations: progress.generations.clone(), ..Progress::unbuilt(state.index.table) };
            (*state.unfinished_row.lock(), *state.run.lock()) = (None, None);
        }
        let is_built = progress.unindexed.is_empty();
        drop(progress);
        if !is_built && !std::mem::replace(&mut schedule.has_waited, true) {
            self.shared.shards.wait_for_commits();
        }
        if definition.is_text() {
            return self.maintain_text((definition, state), schedule, rules);
        }
        if !is_built {
            return self.build_some(definition, state, rules.rows_per_step).map(|()| IndexStep::Built);
        }
        if let Some(approximation) = definition.approximation() {
            return self.maintain_lists((definition, state), approximation.similarity, schedule, rules);
        }
        let mut sweep = match schedule.sweep.take() {
            Some(sweep) => sweep,
            None => match self.begin_sweep_if_due(definition, state, schedule, rules)? {
                Some(sweep) => sweep,
                None => return Ok(IndexStep::Idle),
            },
        };
        match definition.is_vector {
            true => self.pack_some(definition, state, &mut sweep, rules)?,
            false => self.sweep_some(definition, state, &mut sweep, rules)?,
        }
        if sweep.is_done() {
            self.end_sweep(state, &sweep, rules)?;
            (schedule.expiries, schedule.removed) = (sweep.expiries, schedule.removed + sweep.removed);
            if self.is_worth_compacting(schedule.removed, sweep.kept) {
                (schedule.removed, schedule.compact_from) = (0, Some(state.index.entries().0));
            }
        } else {
            schedule.sweep = Some(sweep);
        }
        Ok(IndexStep::Swept { is_late: self.has_many_changes(definition, state, &state.changes) })
    }

    fn is_worth_compacting(&self, removed: u64, kept: u64) -> bool {
        removed > FEW_ENTRIES.max(kept / ENTRIES_PER_REMOVAL)
            && removed * BYTES_PER_REMOVAL >= self.shared.engine.space_bytes(Space::Indexes).min(COMPACTED_BYTES_MIN)
    }

    /// Schedules a compaction of a text index that has shrunk. Its few tombstones would never fill a memtable.
    pub(super) fn compact_if_wasteful(&self, state: &IndexState, live_bytes: u64, schedule: &mut Schedule) {
        let (engine, (start, end)) = (&self.shared.engine, (state.index.entries().0, state.index.dropped_key()));
        let wasted_bytes = engine.range_bytes(Space::Indexes, &start, &end).saturating_sub(WASTE_RATIO * live_bytes);
        let rewritten_bytes = engine.space_bytes(Space::Indexes).min(COMPACTED_BYTES_MIN);
        if wasted_bytes >= WASTED_BYTES_MIN.max(rewritten_bytes / WASTE_RATIO) {
            schedule.compact_from = Some(start);
        }
    }

    /// Whether the index needs a sweep at once. An ordinary index does if half of its entries may be stale. A vector
    /// index does if it has many marks.
    pub(super) fn has_many_changes(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        changes: &AtomicU64,
    ) -> bool {
        let divisor = if definition.is_vector { VECTOR_CHANGES_DIVISOR } else { 1 };
        let changes_max =
            (state.progress.lock().live_entries / divisor).max(self.shared.settings.indexes.sweep_changes_min);
        changes.load(Ordering::Relaxed) >= changes_max.max(1)
    }

    fn begin_sweep_if_due(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        schedule: &mut Schedule,
        rules: &IndexRules,
    ) -> Result<Option<Sweep>, StoreError> {
        let (settings, is_late) =
            (&self.shared.settings.indexes, self.has_many_changes(definition, state, &state.changes));
        let due = schedule.begin_sweep(settings, (definition, state), (&state.changes, is_late), rules);
        let Some((is_full, seed)) = due else { return Ok(None) };
        if definition.is_vector {
            self.begin_packing(state)?;
        } else {
            // A commit in flight has counted its changes already, so this sweep has to see them.
            self.shared.shards.wait_for_commits();
        }
        let start = if definition.is_vector { Vec::new() } else { state.index.entries().0 };
        Ok(Some(Sweep::new(start, is_full, seed)))
    }

    fn end_sweep(&self, state: &IndexState, sweep: &Sweep, rules: &IndexRules) -> Result<(), StoreError> {
        let mut progress = state.progress.lock().clone();
        (progress.entries, progress.live_entries) = (sweep.kept, sweep.kept.saturating_sub(sweep.kept_stale));
        progress.fully_swept_s = progress.fully_swept_s.filter(|_| !sweep.is_full).or(Some(rules.now_s));
        progress.generations = state.generation()..=state.generation();
        let mut batch = Batch::new();
        batch.put(Space::Indexes, state.index.state_key(), progress.encode());
        self.shared.engine.write(batch, Durability::NoSync)?;
        *state.progress.lock() = progress;
        Ok(())
    }

    /// Deletes the entries of an index that is no longer defined, and reclaims their disk space.
    fn delete_index(
        &self,
        state: &Arc<IndexState>,
        schedule: &mut Schedule,
        rules: &IndexRules,
    ) -> Result<IndexStep, StoreError> {
        let (engine, start, end) = (&*self.shared.engine, state.index.state_key(), state.index.dropped_key());
        let mut batch = Batch::new();
        {
            let _work = self.work.lock();
            let indexes = self.indexes.read();
            if !indexes.all().any(|index| Arc::ptr_eq(&index.state, state) && index.definition.is_none()) {
                return Ok(IndexStep::Idle);
            }
            state.invalidate(&mut batch);
        }
        // Commits that began with the index may still add entries.
        self.shared.shards.wait_for_commits();
        batch.delete_range(Space::Indexes, start.clone(), end.clone());
        batch.put(Space::Indexes, end.clone(), Bytes::new());
        engine.write(batch, Durability::NoSync)?;
        let file_bytes = engine.range_bytes(Space::Indexes, &start, &end);
        // Wait for older snapshots first, because the compaction cannot drop entries that a snapshot can still read.
        let is_reclaimed = file_bytes == 0
            || engine.wait_for_snapshots()
                && Reclaimer::compact_now(engine, Space::Indexes, (&start, &end), file_bytes)? == Compacted::All;
        if is_reclaimed {
            let mut batch = Batch::new();
            batch.delete(Space::Indexes, end);
            engine.write(batch, Durability::NoSync)?;
            self.indexes.write().forget(state);
        } else {
            schedule.failed_s = Some(rules.now_s);
        }
        Ok(IndexStep::Dropped)
    }
}
