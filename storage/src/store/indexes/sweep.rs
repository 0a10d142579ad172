//! Removes stale entries: those whose value is overwritten, deleted or expired.
//!
//! Checking an entry takes a lookup of its row, which costs far more than walking over the entry. So a sweep walks the index in
//! chunks and checks a sample of each. It checks a whole chunk only if a third of the sample is stale.

use std::sync::atomic::Ordering;

use starling_planted::{Bug, is_planted};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::build::STEP_BYTES_MAX;
use super::keys::{self, IndexRef};
use super::maintain::IndexRules;
use super::state::IndexState;
use super::terms::RowTerms;
use super::values::{NEVER, Place, Values};
use crate::engine::{Batch, Durability, Snapshot, Space};
use crate::index::{IndexDefinition, UNKNOWN_TERM};
use crate::key;
use crate::store::{Indexer, StoreError};

/// Number of entries in the sample of a chunk. Chunks of up to twice as many entries are always checked in full.
const SAMPLE_ENTRIES: usize = 32;
/// Number of entries that are removed while the writes to their shard wait.
const REMOVED_PER_LOCK: usize = 64;

/// A sweep in flight.
#[derive(Debug)]
pub(super) struct Sweep {
    /// Whether every entry is checked.
    pub is_full: bool,
    /// The key at which the next chunk begins, or the position in a vector index; `None` after the last chunk.
    pub next: Option<Vec<u8>>,
    /// The entries of the present chunk that are still to be checked, in descending order of their rows.
    unchecked: Vec<Vec<u8>>,
    /// Varies the samples from one sweep to the next.
    pub seed: u64,
    /// Number of entries that were kept, and the estimated number of those that are stale.
    pub kept: u64,
    pub kept_stale: u64,
    /// Whether a kept entry was seen whose value will expire, or whose term is not known yet.
    pub has_expiring: bool,
}

impl Sweep {
    pub fn new(start: Vec<u8>, is_full: bool, seed: u64) -> Sweep {
        Sweep { is_full, next: Some(start), unchecked: Vec::new(), seed, kept: 0, kept_stale: 0, has_expiring: false }
    }

    pub fn is_done(&self) -> bool {
        self.next.is_none() && self.unchecked.is_empty()
    }

    fn read_chunk(
        &mut self,
        snapshot: &dyn Snapshot,
        index: IndexRef,
        entries_max: usize,
    ) -> Result<Vec<Vec<u8>>, StoreError> {
        let (mut chunk, mut size_bytes) = (Vec::new(), 0);
        let Some(start) = self.next.take() else { return Ok(chunk) };
        let mut entries = snapshot.cursor_uncached(Space::Indexes, &start, &index.entries().1)?;
        while entries.advance()? {
            if chunk.len() >= entries_max.max(1) || size_bytes >= STEP_BYTES_MAX {
                self.next = Some(entries.key().to_vec());
                break;
            }
            size_bytes += entries.key().len();
            chunk.push(entries.key().to_vec());
        }
        self.kept += chunk.len() as u64;
        Ok(chunk)
    }

    fn is_stale(&mut self, rows: &mut EntryCheck<'_>, entry: &[u8], rules: &IndexRules) -> Result<bool, StoreError> {
        let needed_until_s = rows.needed_until_s(entry)?;
        let is_stale = needed_until_s <= rules.expired_s;
        self.has_expiring |= !is_stale && (needed_until_s != NEVER || rows.is_unknown(entry));
        Ok(is_stale)
    }

    /// Whether a chunk has enough stale entries to be checked in full.
    fn is_worth_checking(
        &mut self,
        rows: &mut EntryCheck<'_>,
        chunk: &[Vec<u8>],
        rules: &IndexRules,
    ) -> Result<bool, StoreError> {
        if self.is_full || chunk.len() <= 2 * SAMPLE_ENTRIES || chunk.iter().any(|entry| rows.is_unknown(entry)) {
            return Ok(true);
        }
        let (mut sampled, mut stale) = (0, 0);
        for part in chunk.chunks(chunk.len().div_ceil(SAMPLE_ENTRIES)) {
            let entry = &part[(xxh3_64_with_seed(&part[0], self.seed) % part.len() as u64) as usize];
            sampled += 1;
            stale += usize::from(self.is_stale(rows, entry, rules)?);
        }
        let is_worth = 3 * stale >= sampled;
        if !is_worth {
            self.kept_stale += (chunk.len() * stale / sampled) as u64;
        }
        Ok(is_worth)
    }
}

/// Checks entries against their rows.
pub(super) struct EntryCheck<'a> {
    values: Values<'a>,
    index: IndexRef,
    /// The engine key of the last row, and the terms of that row.
    row_key: Vec<u8>,
    needed: RowTerms,
    /// How the entries of [`UNKNOWN_TERM`] begin, if the index can have any.
    unknown: Option<Vec<u8>>,
}

impl<'a> EntryCheck<'a> {
    pub fn new(values: Values<'a>, index: IndexRef) -> Self {
        let unknown = values.definition.has_unknown_terms().then(|| index.term_key(UNKNOWN_TERM, &[]));
        EntryCheck { values, index, row_key: Vec::new(), needed: RowTerms::default(), unknown }
    }

    fn is_unknown(&self, entry: &[u8]) -> bool {
        self.unknown.as_ref().is_some_and(|start| entry.starts_with(start))
    }

    /// When the last value that needs an entry expires, in seconds since 1970; `i64::MIN` if no value needs the entry.
    pub fn needed_until_s(&mut self, entry: &[u8]) -> Result<i64, StoreError> {
        let row_key = keys::engine_key(entry)?;
        if row_key != self.row_key {
            self.needed = match self.values.terms(Place::at(&row_key)) {
                // The row may become readable again.
                Err(error) if error.is_damage() => return Ok(NEVER),
                needed => needed?,
            };
            if is_planted(Bug::SweepLiveEntry) {
                // As if each row had only one term, and a value with a TTL had expired.
                let all = std::mem::take(&mut self.needed);
                all.iter_from(0)
                    .take(1)
                    .filter(|term| term.1 == NEVER)
                    .for_each(|term| self.needed.push(term.0, NEVER));
            }
            self.row_key = row_key;
        }
        let mut term = Vec::new();
        keys::term_of(entry, &mut term)?;
        // A write may have had a newer schema than this check. So any entry may belong to a value whose terms are unknown here.
        let unknown_s = self.unknown.as_ref().map_or(i64::MIN, |_| self.needed.expires_s(UNKNOWN_TERM));
        Ok(self.needed.expires_s(&term).max(unknown_s))
    }
}

impl Indexer {
    /// Does the next step of a sweep. The caller must hold `Indexer::work`.
    pub(super) fn sweep_some(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        sweep: &mut Sweep,
        rules: &IndexRules,
    ) -> Result<(), StoreError> {
        let snapshot = self.shared.engine.snapshot()?;
        let mut rows = EntryCheck::new(Values::new(&*snapshot, &self.shared.filter, definition), state.index);
        if sweep.unchecked.is_empty() {
            let mut chunk = sweep.read_chunk(&*snapshot, state.index, rules.rows_per_step)?;
            if !sweep.is_worth_checking(&mut rows, &chunk, rules)? {
                return Ok(());
            }
            chunk.sort_by_cached_key(|entry| std::cmp::Reverse(keys::engine_key(entry).ok()));
            sweep.unchecked = chunk;
        }
        let mut stale = vec![Vec::new(); self.shared.shards.count()];
        while let Some(entry) = sweep.unchecked.pop() {
            if sweep.is_stale(&mut rows, &entry, rules)? {
                stale[self.shared.shards.number_of(key::parse_engine_key(&keys::engine_key(&entry)?)?.token)]
                    .push(entry);
            }
            if rows.values.read_bytes >= STEP_BYTES_MAX {
                break;
            }
        }
        for (shard, entries) in stale.iter().enumerate() {
            for entries in entries.chunks(REMOVED_PER_LOCK) {
                let _writes_wait = self.shared.shards.recent(shard);
                sweep.kept -= self.remove_if_stale(definition, state, entries, rules)?;
            }
        }
        Ok(())
    }

    /// Removes the entries that are still stale, and returns their number. It checks each entry again, because a write may have
    /// made it live. The caller must hold the lock of the entries' shard.
    fn remove_if_stale(
        &self,
        definition: &IndexDefinition,
        state: &IndexState,
        entries: &[Vec<u8>],
        rules: &IndexRules,
    ) -> Result<u64, StoreError> {
        let snapshot = self.shared.engine.snapshot()?;
        let mut rows = EntryCheck::new(Values::new(&*snapshot, &self.shared.filter, definition), state.index);
        let (mut batch, mut expired_s) = (Batch::new(), i64::MIN);
        let mut removed = 0;
        for entry in entries {
            let needed_until_s = rows.needed_until_s(entry)?;
            if needed_until_s <= rules.expired_s {
                expired_s = expired_s.max(needed_until_s);
                if rows.is_unknown(entry) {
                    self.write_terms(state.index, &rows.row_key, rows.needed.iter_from(0).map(|(term, _)| term))?;
                }
                batch.delete(Space::Indexes, entry.clone());
                removed += 1;
            }
        }
        if expired_s > i64::MIN {
            state.change(&mut batch, |progress| progress.expired_s = progress.expired_s.max(expired_s));
        }
        if removed > 0 {
            self.shared.engine.write(batch, Durability::NoSync)?;
            self.shared.stats.index_entries_swept.fetch_add(removed, Ordering::Relaxed);
        }
        Ok(removed)
    }
}
