//! Walks the index entries of the wanted terms, and finds the first matching rows in token order.
//!
//! Entries are sorted by term first, and by row second. So the walk visits each wanted term, and seeks within that term
//! to the row at which the read starts. It keeps only the lowest row keys that it has seen.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::keys::{self, IndexRef, TERM_BYTES_MAX, position};
use super::state::{KeyRange, merged};
use crate::engine::{Direction, Snapshot, Space};
use crate::index::{TermRange, UNKNOWN_TERM};
use crate::key;
use crate::store::StoreError;
use crate::store::read::PositionedCursor;
use crate::trees::TABLE_LENGTH;

/// Maximum size of the keys that a walk keeps, in bytes.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The terms that a lookup wants.
pub(super) enum Wanted {
    /// Ascending and disjoint ranges.
    Ranges(Vec<TermRange>),
    Containing(Bytes),
}

impl Wanted {
    /// The terms in these ranges, and also [`UNKNOWN_TERM`] if the index can have it.
    pub fn ranges(ranges: &[TermRange], has_unknown_terms: bool) -> Wanted {
        let mut ranges: Vec<_> = ranges.iter().filter(|range| range.contains(&range.start)).cloned().collect();
        ranges.extend(has_unknown_terms.then(|| TermRange::only(UNKNOWN_TERM)));
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup_by(|next, previous| {
            let overlaps = previous.contains(&next.start);
            if overlaps {
                previous.end = previous.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
            }
            overlaps
        });
        Wanted::Ranges(ranges)
    }

    pub fn contains(&self, term: &[u8]) -> bool {
        match self {
            Wanted::Ranges(ranges) => {
                let after = ranges.partition_point(|range| *range.start <= *term);
                ranges[..after].last().is_some_and(|range| range.contains(term))
            }
            Wanted::Containing(part) => part.is_empty() || term.windows(part.len()).any(|window| *window == **part),
        }
    }

    /// Whether only single terms are wanted, as for `=` and IN.
    pub fn is_equality(&self) -> bool {
        let is_single = |range: &TermRange| range.end.as_ref().is_some_and(|end| strip_zero(end) == Some(&range.start));
        matches!(self, Wanted::Ranges(ranges) if ranges.iter().all(is_single))
    }

    /// The keys of the entries that may have a wanted term, ascending and disjoint.
    fn entry_ranges(&self, index: IndexRef) -> Vec<KeyRange> {
        let Wanted::Ranges(ranges) = self else { return vec![index.entries()] };
        let after = |term: &[u8]| key::partition_end(&index.term_key(term, &[]));
        let keys = |range: &TermRange| {
            let end = match range.end.as_deref() {
                None => index.entries().1,
                Some(end) if end.len() > TERM_BYTES_MAX => after(&end[..TERM_BYTES_MAX]),
                Some(end) => strip_zero(end).map_or_else(|| index.term_key(end, &[]), after),
            };
            (index.entry(&range.start, &[], &[]), end)
        };
        merged(ranges.iter().map(keys).collect())
    }
}

/// The term that sorts immediately before `end`. Such a term exists only if `end` ends with a zero byte.
fn strip_zero(end: &[u8]) -> Option<&[u8]> {
    end.strip_suffix(&[0])
}

/// The result of a walk.
pub(super) struct Hits {
    /// Engine keys, ascending.
    pub keys: Vec<Vec<u8>>,
    /// The engine key of the first hit that did not fit into `keys`; `None` if all hits fit.
    pub rest: Option<Vec<u8>>,
}

pub(super) struct EntryWalk<'a> {
    wanted: &'a Wanted,
    cursor: PositionedCursor<'a>,
    /// The key ranges that are left to walk, in descending order.
    ranges: Vec<KeyRange>,
    /// The engine key at which the read starts.
    start: Vec<u8>,
    lowest: Lowest,
    buffer: Vec<u8>,
}

/// The lowest row positions that the walk has found so far.
struct Lowest {
    positions: BTreeSet<Vec<u8>>,
    count_max: usize,
    size_bytes: usize,
    /// Only positions below the ceiling are kept. `None` means the end of the table.
    ceiling: Option<Vec<u8>>,
    /// Whether a hit was dropped for lack of room. The ceiling is then the position of the lowest dropped hit.
    has_overflowed: bool,
}

impl Lowest {
    fn add(&mut self, position: &[u8]) {
        if self.positions.insert(position.to_vec()) {
            self.size_bytes += position.len();
        }
        while self.positions.len() > self.count_max || self.positions.len() > 1 && self.size_bytes > KEPT_BYTES_MAX {
            (self.ceiling, self.has_overflowed) = (self.positions.pop_last(), true);
            self.size_bytes -= self.ceiling.as_ref().map_or(0, Vec::len);
        }
    }
}

impl<'a> EntryWalk<'a> {
    /// Starts a walk for the first `count_max` hits in the engine keys `start..end`. That range must not be empty. A
    /// `count_max` of 0 counts as 1.
    pub fn new(
        snapshot: &'a dyn Snapshot,
        index: IndexRef,
        wanted: &'a Wanted,
        (start, end): (&[u8], &[u8]),
        count_max: usize,
    ) -> Result<Self, StoreError> {
        let mut ranges = wanted.entry_ranges(index);
        if matches!(wanted, Wanted::Ranges(_)) {
            ranges.iter_mut().for_each(|(first, _)| first.extend_from_slice(position(start)));
        }
        let first = ranges.first().map_or(&[][..], |(first, _)| first);
        let last = ranges.last().map_or(&[][..], |(_, last)| last);
        let cursor = PositionedCursor::new(snapshot.cursor(Space::Indexes, first, last, Direction::Forward)?)?;
        ranges.reverse();
        let ceiling = Some(position(end).to_vec()).filter(|ceiling| !ceiling.is_empty());
        let (positions, count_max) = (BTreeSet::new(), count_max.max(1));
        let lowest = Lowest { positions, count_max, size_bytes: 0, ceiling, has_overflowed: false };
        Ok(EntryWalk { wanted, cursor, ranges, start: start.to_vec(), lowest, buffer: Vec::new() })
    }

    /// Looks at up to `entries_max` entries. Returns whether the walk has ended.
    pub fn advance(&mut self, entries_max: usize) -> Result<bool, StoreError> {
        for _ in 0..entries_max {
            let Some((first, end)) = self.ranges.last() else { return Ok(true) };
            self.cursor.skip_to(first)?;
            if !self.cursor.valid {
                return Ok(true);
            }
            if self.cursor.cursor.key() >= end.as_slice() {
                self.ranges.pop();
            } else if self.take_entry()? {
                self.cursor.advance()?;
            } else if self.ranges.pop_if(|(_, end)| *end <= self.buffer).is_none() {
                self.cursor.skip_to(&self.buffer)?;
            }
        }
        Ok(self.ranges.is_empty() || !self.cursor.valid)
    }

    /// Keeps the cursor's entry if its position is among the lowest. Otherwise returns false, and leaves the key at
    /// which the walk continues in `self.buffer`.
    fn take_entry(&mut self) -> Result<bool, StoreError> {
        let entry = self.cursor.cursor.key();
        let (term_key, found) = keys::split(entry)?;
        let mut is_term_done = self.lowest.ceiling.as_deref().is_some_and(|ceiling| ceiling <= found);
        if !is_term_done && matches!(self.wanted, Wanted::Containing(_)) {
            keys::term_of(entry, &mut self.buffer)?;
            is_term_done = self.buffer.len() < TERM_BYTES_MAX && !self.wanted.contains(&self.buffer);
        }
        if !is_term_done && position(&self.start) <= found {
            self.lowest.add(found);
            return Ok(true);
        }
        term_key.clone_into(&mut self.buffer);
        if is_term_done {
            // Incrementing the term's terminator gives the first key after all entries of the term.
            self.buffer[term_key.len() - 1] += 1;
        } else {
            self.buffer.extend_from_slice(position(&self.start));
        }
        Ok(false)
    }

    /// The hits of a walk that has ended.
    pub fn finish(self) -> Hits {
        let engine_key = |position: Vec<u8>| [&self.start[..TABLE_LENGTH], &position].concat();
        let Lowest { positions, ceiling, has_overflowed, .. } = self.lowest;
        let rest = ceiling.filter(|_| has_overflowed).map(engine_key);
        Hits { keys: positions.into_iter().map(engine_key).collect(), rest }
    }
}
