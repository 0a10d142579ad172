//! Finds the nearest vectors in a key range. The result is exact: codes only decide which rows can be skipped.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;

use bytes::Bytes;

use super::Generations;
use super::block::records;
use super::code::Probe;
use crate::engine::{Direction, Snapshot, Space};
use crate::index::{Similarity, rank};
use crate::model::{ReadCommand, ReadResult};
use crate::store::StoreError;
use crate::store::indexes::candidates::HIT_COST_ROWS;
use crate::store::indexes::keys::{self, IndexRef, position};
use crate::store::indexes::nominations::Nominations;
use crate::store::indexes::values::{Place, TableScan, Values};

/// Number of candidate codes that a search collects before it reads their rows. It reads the row with the highest score
/// bound first.
const WAITING_MAX: usize = 4_096;
/// A search may look up `LOOKUPS_MIN` rows, plus `LOOKUPS_PER_ROW` for each row of its LIMIT, plus a share of the codes
/// that it has compared. Beyond this budget it scans the table, which may be cheaper.
const LOOKUPS_PER_ROW: usize = 8;
const LOOKUPS_MIN: usize = 1_024;

/// A vector search on this replica.
pub(in crate::store::indexes) struct Nearest<'a> {
    vector: &'a [u8],
    similarity: Similarity,
    now_s: i64,
    count_max: usize,
    values: Values<'a>,
    nominations: Nominations<'a>,
    /// The ranks and engine keys of the best rows so far, best first. Rows of equal rank are in token order.
    best: BTreeSet<(Reverse<i64>, Vec<u8>)>,
    /// Number of rows that were looked up, and of codes that were compared.
    lookups: usize,
    codes: usize,
    /// Number of lookups that a sweep would have saved.
    pub wasted_lookups: u64,
}

/// Codes whose rows may be among the best.
#[derive(Default)]
struct Waiting {
    /// For each code, the highest rank that its row can have, and the range of the row's position in `positions`.
    codes: Vec<(i64, Range<usize>)>,
    positions: Vec<u8>,
}

impl<'a> Nearest<'a> {
    pub fn new(
        command: &ReadCommand,
        (vector, similarity): (&'a Bytes, Similarity),
        values: Values<'a>,
        nominations: Nominations<'a>,
    ) -> Self {
        let (now_s, count_max, best) = (command.now_s, command.row_limit.max(1) as usize, BTreeSet::new());
        Nearest {
            vector,
            similarity,
            now_s,
            count_max,
            values,
            nominations,
            best,
            lookups: 0,
            codes: 0,
            wasted_lookups: 0,
        }
    }

    /// Discards the rows that were found so far, and scores every row of a scan.
    pub fn by_scan(&mut self, mut scan: TableScan<'_>) -> Result<(), StoreError> {
        self.best.clear();
        while let Some(place) = scan.next_place()? {
            if self.nominations.allows(place.key)? {
                self.offer(place)?;
            }
        }
        Ok(())
    }

    /// Searches the engine keys `start..end` with the index's marks and codes. Returns false if the caller must scan
    /// the table instead. That happens if codes give no bounds for this query vector, or if the search needs too many
    /// lookups.
    pub fn by_codes(
        &mut self,
        snapshot: &dyn Snapshot,
        index: IndexRef,
        generations: Generations,
        (start, end): (&[u8], &[u8]),
    ) -> Result<bool, StoreError> {
        let Some(probe) = Probe::new(self.vector, self.similarity) else { return Ok(false) };
        // An empty end is the end of the table.
        let (start, end) = (position(start), Some(position(end)).filter(|end| !end.is_empty()));
        let (first, last) = index.blocks_from(start);
        let mut blocks = snapshot.cursor(Space::Indexes, &first, &last, Direction::Forward)?;
        let (mut waiting, mut is_first, mut is_last) = (Waiting::default(), true, false);
        while !is_last && blocks.advance()? {
            is_last = end.is_some_and(|end| IndexRef::block_end(blocks.key()).is_none_or(|block_end| end <= block_end));
            let rank_min = self.rank_min();
            for record in records(blocks.value()) {
                let (found, code) = record?;
                if is_first && found < start || is_last && end.is_some_and(|end| end <= found) {
                    continue;
                }
                self.codes += 1;
                let rank_max = rank(probe.score_max(code));
                if rank_max >= rank_min {
                    let at = waiting.positions.len();
                    waiting.positions.extend_from_slice(found);
                    waiting.codes.push((rank_max, at..at + found.len()));
                }
            }
            is_first = false;
            if waiting.codes.len() >= WAITING_MAX && !self.look_up_waiting(index, &mut waiting)? {
                return Ok(false);
            }
        }
        if !self.look_up_waiting(index, &mut waiting)? {
            return Ok(false);
        }
        for generation in generations {
            let last = end.map_or_else(|| index.mark(generation + 1, &[]), |end| index.mark(generation, &[end]));
            let mut marks =
                snapshot.cursor(Space::Indexes, &index.mark(generation, &[start]), &last, Direction::Forward)?;
            while marks.advance()? {
                self.wasted_lookups += 1;
                if !self.look_up(&keys::engine_key(marks.key())?)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Builds the answer from the best rows.
    pub fn finish(mut self) -> Result<ReadResult, StoreError> {
        let mut best = Vec::from_iter(self.best);
        best.sort_unstable_by(|a, b| a.1.cmp(&b.1));
        best.iter().try_for_each(|(Reverse(rank), key)| self.nominations.add(key, *rank))?;
        Ok(self.nominations.finish())
    }

    /// The lowest rank that a row needs to be among the best. A row without a score is never among the best.
    fn rank_min(&self) -> i64 {
        let worst = self.best.last().filter(|_| self.best.len() >= self.count_max);
        worst.map_or(rank(f32::NEG_INFINITY), |(Reverse(worst), _)| *worst)
    }

    /// Reads the rows of the waiting codes until no further row can be among the best. Returns false if the budget of
    /// lookups is used up.
    fn look_up_waiting(&mut self, index: IndexRef, waiting: &mut Waiting) -> Result<bool, StoreError> {
        let mut codes: BinaryHeap<_> = waiting.codes.drain(..).map(|(rank, at)| (rank, at.start, at.end)).collect();
        while let Some((_, start, end)) = codes.pop().filter(|(rank_max, ..)| *rank_max >= self.rank_min()) {
            if !self.look_up(&index.engine_key_at(&waiting.positions[start..end]))? {
                return Ok(false);
            }
        }
        waiting.positions.clear();
        Ok(true)
    }

    /// Reads and scores a row. Returns false if the budget of lookups is used up.
    fn look_up(&mut self, engine_key: &[u8]) -> Result<bool, StoreError> {
        if self.nominations.allows(engine_key)? {
            self.lookups += 1;
            self.offer(Place::at(engine_key))?;
        }
        Ok(self.lookups <= LOOKUPS_MIN + self.count_max.saturating_mul(LOOKUPS_PER_ROW) + self.codes / HIT_COST_ROWS)
    }

    /// Keeps a row if it is among the best.
    fn offer(&mut self, place: Place<'_>) -> Result<(), StoreError> {
        let (now_s, vector, similarity, mut found) = (self.now_s, self.vector, self.similarity, None);
        self.values.visit(place, &mut |value| {
            if now_s < value.expires_s && !value.bytes.is_empty() {
                found = Some(rank(similarity.search_score(vector, value.bytes)));
            }
        })?;
        self.wasted_lookups += u64::from(place.stored.is_none() && found.is_none());
        if let Some(found) = found.filter(|found| *found >= self.rank_min()) {
            // A search can reach the same row through its code and through two marks. The set keeps the row once.
            self.best.insert((Reverse(found), place.key.to_vec()));
            if self.best.len() > self.count_max {
                self.best.pop_last();
            }
        }
        Ok(())
    }
}
