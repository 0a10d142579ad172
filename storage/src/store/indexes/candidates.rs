//! Answers a lookup with the keys of the rows that match on this replica.
//!
//! There are two ways to find those rows. A *walk* reads the index entries. For a range of terms it must visit every
//! term for each page, even if the page is small. A *scan* reads the table. It stops when the page is full, but it also
//! reads the rows that do not match.
//!
//! There are no statistics to choose between the two ways. The walk starts alone. If it does not finish soon, the walk
//! and a scan take turns, and whichever finishes first gives the answer.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_planted::{Bug, is_planted};

use super::keys::IndexRef;
use super::nominations::Nominations;
use super::state::IndexState;
use super::values::{Place, TableScan, Values, key_after};
use super::vectors::Nearest;
use super::walk::{EntryWalk, Hits, Wanted};
use crate::engine::Snapshot;
use crate::index::{IndexId, Lookup, Source};
use crate::model::ReadResult;
use crate::store::read::EngineRead;
use crate::store::{Indexer, Refusal, StoreError};

/// Checking a hit against its row costs about as much as scanning this many rows.
pub(super) const HIT_COST_ROWS: usize = 8;
/// Number of entries that the walk reads in one turn, and of rows that the scan reads. An entry costs about a quarter
/// as much as a row. So if the scan finishes first, the lookup takes about 1.5 times as long as the scan alone.
const ENTRIES_PER_TURN: usize = 64;
const ROWS_PER_TURN: usize = 32;
/// Number of hits that a walk keeps in addition to the row limit, because some hits may be stale.
const SPARE_HITS: usize = 8;
/// If stale hits leave the page short, the walk is repeated, and its limit of hits is multiplied by this factor. For a
/// range of terms the first limit is multiplied too, because repeating that walk is expensive.
const HITS_GROWTH: usize = 4;
/// Size of the rows that one lookup reads before its answer is cut off, in bytes.
const READ_BYTES_MAX: usize = 64 << 20;

impl Indexer {
    /// Answers a lookup. Returns `None` if the lookup cannot be answered within `read.rows_max`.
    pub(in crate::store) fn read_candidates(
        &self,
        read: &EngineRead<'_>,
        id: IndexId,
        lookup: &Lookup,
    ) -> Result<Option<ReadResult>, StoreError> {
        let command = read.command;
        let (definition, state) = self.index(command.table, id)?;
        let nominations = Nominations::new(command, definition.source);
        let (start, end) = nominations.key_range()?;
        if start >= end {
            return Ok(Some(ReadResult::default()));
        }
        // Take the snapshot while the progress is locked, so that the progress describes this snapshot.
        let progress = state.progress.lock();
        let is_covered = progress.covers(&start, &end, command.now_s) || is_planted(Bug::UseUnbuiltIndex);
        let snapshot = read.snapshot()?;
        let generations = progress.generations.clone();
        drop(progress);
        let has_entries = is_covered && !definition.is_vector;
        let values = Values::new(&*snapshot, &self.shared.filter, &definition);
        let wanted = match lookup {
            Lookup::Ranges(ranges) => Wanted::ranges(ranges, definition.has_unknown_terms()),
            Lookup::Containing(part) => Wanted::Containing(part.clone()),
            Lookup::Nearest { .. } if read.rows_max.is_some() => return Ok(None),
            Lookup::Nearest { vector, similarity } => {
                let mut nearest = Nearest::new(command, (vector, *similarity), values, nominations);
                let range = (&start[..], &end[..]);
                let has_codes = is_covered && definition.is_vector;
                let counter = if has_codes && nearest.by_codes(&*snapshot, state.index, generations, range)? {
                    &self.shared.stats.index_vector_lookups
                } else {
                    nearest.by_scan(TableScan::new(&*snapshot, definition.source, range, false)?)?;
                    &self.shared.stats.index_vector_scans
                };
                state.note_lookup(counter, nearest.wasted_lookups)?;
                return nearest.finish().map(Some);
            }
        };
        let settings = self.shared.settings.indexes;
        let mut search = Search {
            snapshot: &*snapshot,
            index: state.index,
            source: definition.source,
            wanted: &wanted,
            now_s: command.now_s,
            values,
            nominations,
            start,
            end,
            last: Vec::new(),
            rows_left: settings.rows_per_lookup,
            stale_hits: 0,
        };
        let hits_min = (command.row_limit as usize).saturating_add(SPARE_HITS);
        let counter = match (has_entries, read.rows_max) {
            (true, Some(rows_max)) if search.briefly(hits_min, rows_max as usize)? => &self.shared.stats.index_lookups,
            (_, Some(_)) => return Ok(None),
            (true, None) if search.by_entries(hits_min, settings.entries_before_scan)? => {
                &self.shared.stats.index_lookups
            }
            (true, None) => &self.shared.stats.index_wide_scans,
            (false, None) => {
                search.scan(&mut search.table_scan()?, usize::MAX)?;
                &self.shared.stats.index_unbuilt_scans
            }
        };
        state.note_lookup(counter, search.stale_hits)?;
        Ok(Some(search.nominations.finish()))
    }
}

impl IndexState {
    /// Counts a finished lookup. Each stale hit counts as a change, so the next sweep starts sooner.
    fn note_lookup(&self, counter: &AtomicU64, stale_hits: u64) -> Result<(), Refusal> {
        if self.is_outdated.load(Ordering::SeqCst) {
            // The index was dropped meanwhile, so the lookup's snapshot may lack its entries.
            return Err(Refusal::Behind);
        }
        counter.fetch_add(1, Ordering::Relaxed);
        self.changes.fetch_add(stale_hits, Ordering::Relaxed);
        Ok(())
    }
}

struct Search<'a> {
    snapshot: &'a dyn Snapshot,
    index: IndexRef,
    source: Source,
    wanted: &'a Wanted,
    now_s: i64,
    values: Values<'a>,
    nominations: Nominations<'a>,
    /// The engine keys `start..end` that the next walk or scan covers.
    start: Vec<u8>,
    end: Vec<u8>,
    /// The engine key up to which the answer is complete; empty at first.
    last: Vec<u8>,
    /// The remaining work budget, in scanned rows. The answer is cut off when the budget is used up.
    rows_left: usize,
    stale_hits: u64,
}

impl<'a> Search<'a> {
    /// Answers from a walk over at most `entries_max` entries. Returns whether the answer is complete.
    fn briefly(&mut self, hits_min: usize, entries_max: usize) -> Result<bool, StoreError> {
        let mut walk = self.entry_walk(hits_min)?;
        if !walk.advance(entries_max)? {
            return Ok(false);
        }
        let Hits { keys, rest } = walk.finish();
        self.check(&keys)?;
        Ok(rest.is_none() || self.nominations.is_truncated())
    }

    /// Answers from the index entries, and also scans the table if the walk is long. Returns true if the walk gave the
    /// answer, and false if the scan finished first.
    fn by_entries(&mut self, hits_min: usize, entries_before_scan: usize) -> Result<bool, StoreError> {
        let is_equality = self.wanted.is_equality();
        let mut hits_max = if is_equality { hits_min } else { hits_min.saturating_mul(HITS_GROWTH) };
        loop {
            hits_max = hits_max.min(self.rows_left / HIT_COST_ROWS + 1);
            let mut walk = self.entry_walk(hits_max)?;
            // The walk over a single term ends after `hits_max` entries, and never needs a scan.
            if !walk.advance(entries_before_scan.saturating_add(if is_equality { hits_max + 2 } else { 0 }))? {
                let mut scan = self.table_scan()?;
                loop {
                    if self.scan(&mut scan, ROWS_PER_TURN)? {
                        return Ok(false);
                    }
                    if walk.advance(ENTRIES_PER_TURN)? {
                        break;
                    }
                }
            }
            let Hits { keys, rest } = walk.finish();
            self.check(&keys)?;
            let Some(rest) = rest.filter(|_| !self.nominations.is_truncated()) else { return Ok(true) };
            self.start = rest.max(key_after(self.source, &self.last));
            hits_max = hits_max.saturating_mul(HITS_GROWTH);
        }
    }

    fn entry_walk(&self, hits_max: usize) -> Result<EntryWalk<'a>, StoreError> {
        EntryWalk::new(self.snapshot, self.index, self.wanted, (&self.start, &self.end), hits_max)
    }

    fn table_scan(&self) -> Result<TableScan<'a>, StoreError> {
        TableScan::new(self.snapshot, self.source, (&self.start, &self.end), false)
    }

    /// Scans up to `rows_max` rows. Returns whether the answer is complete.
    fn scan(&mut self, scan: &mut TableScan<'_>, rows_max: usize) -> Result<bool, StoreError> {
        for _ in 0..rows_max {
            let Some(place) = scan.next_place()? else { return Ok(true) };
            self.visit(place, 1)?;
            if self.nominations.is_truncated() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Checks each hit against its row. Skips the hits whose rows the scan has already visited.
    fn check(&mut self, hits: &[Vec<u8>]) -> Result<(), StoreError> {
        for hit in &hits[hits.partition_point(|hit| *hit <= self.last)..] {
            if self.visit(Place::at(hit), HIT_COST_ROWS)? == Some(false) {
                self.stale_hits += 1;
            }
            if self.nominations.is_truncated() {
                break;
            }
        }
        Ok(())
    }

    /// Adds a row or partition to the answer if it matches. Ends the answer there if a limit is reached. Returns
    /// whether the row or partition matches, or `None` if it is outside the command's slices.
    fn visit(&mut self, place: Place<'_>, cost_rows: usize) -> Result<Option<bool>, StoreError> {
        let (wanted, mut matches) = (self.wanted, None);
        if self.nominations.allows(place.key)? {
            matches = Some(self.values.has_term(place, self.now_s, &|term| wanted.contains(term))?);
        }
        if matches == Some(true) {
            self.nominations.add(place.key, 0)?;
        }
        place.key.clone_into(&mut self.last);
        self.rows_left = self.rows_left.saturating_sub(cost_rows);
        if self.nominations.is_full() || self.rows_left == 0 || self.values.read_bytes >= READ_BYTES_MAX {
            self.nominations.truncate_at(place.key)?;
        }
        Ok(matches)
    }
}
