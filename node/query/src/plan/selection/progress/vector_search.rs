//! Vector search, one range of replicas after the other.
//!
//! In a round, each replica nominates its `n` nearest rows. The candidates are read at the consistency level, filtered and
//! scored again, the most promising first. A row that nobody has nominated ranks at most as high as the `n`th candidate, because
//! the replica with its newest vector would have nominated it otherwise. So the range is finished once the last of the best rows
//! has at least that rank. Until then, the next round asks for more.
//!
//! If few rows match the filters, it is cheaper to read all of them and keep the best.

use std::cmp::Reverse;
use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Bug, is_planted};
use starling_ring::Token;
use starling_storage::index::rank;
use starling_storage::live::LiveRow;
use starling_storage::model::{Partition, Position, ReadCommand, ReadResult};

use super::best_rows::{BestRows, check_size};
use super::listing::{Candidate, Listing, candidates};
use super::{Next, ReadProgress, State};
use crate::plan::selection::nearest::NearestQuery;
use crate::plan::selection::read::ReadOperation;

/// An indexed filter counts as selective if it has fewer candidates than this in a range.
const SELECTIVE_ROWS: u32 = 1_000;
/// Number of rounds per range, after which the search reads all matching rows. Each round searches the range anew.
const ROUNDS_MAX: u32 = 3;
/// Factor by which the number of candidates grows from round to round.
const GROWTH: u32 = 4;
/// Maximum number of candidates that a replica is asked for.
const CANDIDATES_MAX: u32 = 8_000;

/// The state of a vector search.
#[derive(Debug)]
pub(super) struct VectorSearch {
    query: NearestQuery,
    best: BestRows,
    stage: Stage,
    /// Number of candidates in the first round of a range.
    first_count: u32,
    /// Number of rounds in the present range that have not finished it.
    failed_rounds: u32,
}

#[derive(Debug)]
enum Stage {
    /// Reads the rows that match an indexed filter, as long as they are few.
    ReadFew,
    /// Asks for the nearest rows.
    Ask,
    /// Reads the nearest rows.
    Verify(Round),
    /// Reads all matching rows.
    ReadAll,
}

#[derive(Debug)]
struct Round {
    /// The candidates that are not read yet, the nearest first.
    waiting: Vec<Candidate>,
    /// Number of candidates that were read.
    read: usize,
    /// The highest rank that a row can have which is not a candidate; `None` if there is no such row.
    unlisted_rank: Option<i64>,
    /// The range of the round: the values of [`ReadProgress::scan_start`] before and after it.
    start: Option<Token>,
    covered_to: Option<Token>,
}

impl VectorSearch {
    /// `has_index`: whether an index finds the rows of one of the filters.
    pub fn new(query: NearestQuery, operation: &ReadOperation, has_index: bool) -> VectorSearch {
        let stage = match (operation.is_scan(), has_index) {
            (false, _) => Stage::ReadAll,
            (true, true) => Stage::ReadFew,
            (true, false) => Stage::Ask,
        };
        // Spare candidates cost only their keys, and save a round if some are stale or are rejected by a filter.
        let first_count = (query.limit + 2) * if operation.filters.is_empty() { 2 } else { 8 };
        VectorSearch { best: BestRows::new(query.limit), query, stage, first_count, failed_rounds: 0 }
    }

    /// Number of candidates in the present round.
    fn count(&self) -> u32 {
        (self.first_count * GROWTH.pow(self.failed_rounds)).min(CANDIDATES_MAX)
    }

    /// Adapts the command that looks for all matching rows to the present stage.
    pub fn narrow(&self, command: &mut ReadCommand) {
        match self.stage {
            Stage::ReadFew => command.row_limit = SELECTIVE_ROWS,
            Stage::Ask => {
                command.narrowing = Some(Arc::clone(&self.query.narrowing));
                command.row_limit = self.count();
            }
            Stage::Verify(_) | Stage::ReadAll => {}
        }
    }

    /// Whether [`VectorSearch::feed`] takes this answer. The other answers are those of a scan or of a read by index.
    pub fn expects(&self, result: &ReadResult) -> bool {
        match self.stage {
            Stage::ReadFew => result.truncated_at.is_some(),
            Stage::Ask => true,
            Stage::Verify(_) | Stage::ReadAll => false,
        }
    }

    /// Takes the nearest rows of a range, or the news that the indexed filter is not selective.
    pub fn feed(&mut self, result: ReadResult, start: Option<Token>, covered_to: Option<Token>) {
        if matches!(self.stage, Stage::ReadFew) {
            self.stage = Stage::Ask;
            return;
        }
        debug_assert!(result.truncated_at.is_none(), "the nearest rows are never cut off");
        let (count, unscored) = (self.count() as usize, rank(f32::NAN));
        let mut waiting = candidates(result.partitions);
        waiting.retain(|candidate| candidate.rank > unscored);
        waiting.sort_by_key(|candidate| Reverse(candidate.rank));
        waiting.truncate(count);
        let unlisted_rank = waiting.get(count - 1).map(|last| last.rank);
        self.stage = Stage::Verify(Round { waiting, read: 0, unlisted_rank, start, covered_to });
    }
}

impl Round {
    /// The next candidates that could be among the best rows: `limit` of them, and then twice as many in all each time.
    fn next_listing(&mut self, best: &BestRows, limit: u32) -> Option<Listing> {
        let rank_to_beat = best.rank_to_beat();
        let promising = self.waiting.partition_point(|candidate| Some(candidate.rank) > rank_to_beat);
        let mut next: Vec<Candidate> = self.waiting.drain(..promising.min(self.read.max(limit as usize))).collect();
        self.read += next.len();
        next.sort_unstable_by(|a, b| a.position.cmp(&b.position));
        // The read must not leave the range when the listed rows end.
        let until = Position { clustering: None, ..next.last()?.position.clone() };
        Listing::new(next, Some(until), None)
    }
}

impl ReadProgress {
    /// Scores a row that has passed the filters.
    #[cold]
    pub(super) fn rank(&mut self, partition: &Partition, row: Option<&LiveRow<'_>>) -> Result<Next, CqlError> {
        if let Some(vectors) = self.search.as_mut().and_then(|search| search.vectors.as_mut())
            && let Some(rank) = self.values.value(vectors.query.column).and_then(|vector| vectors.query.rank_of(vector))
        {
            vectors.best.offer(rank, partition, row, &self.values)?;
        }
        Ok(Next::Row)
    }

    /// Prepares the next command after an answer, or builds the page if the search is over.
    pub(super) fn continue_vector_search(&mut self) -> Result<(), CqlError> {
        self.continue_round();
        let vectors = self.search.as_ref().and_then(|search| search.vectors.as_ref());
        let Some(vectors) = vectors.filter(|_| self.state == State::Done) else { return Ok(()) };
        for values in vectors.best.rows() {
            self.output.push(&self.operation, values)?;
            check_size(self.output.size_bytes())?;
        }
        Ok(())
    }

    fn continue_round(&mut self) {
        let Some(search) = self.search.as_deref_mut().filter(|search| search.listing.is_none()) else { return };
        let Some(vectors) = &mut search.vectors else { return };
        let Stage::Verify(round) = &mut vectors.stage else { return };
        // Reading the last candidates has moved the position, and the next ones can be anywhere in the range.
        (self.resume, self.scan_start) = (None, round.start);
        let stops_early = is_planted(Bug::NearestStopsEarly) && round.read > 0;
        search.listing = round.next_listing(&vectors.best, vectors.query.limit).filter(|_| !stops_early);
        if search.listing.is_some() {
            return;
        }
        let covered_to = round.covered_to;
        let is_finished = round.unlisted_rank.is_none_or(|unlisted| vectors.best.rank_to_beat() >= Some(unlisted));
        if is_finished || stops_early {
            (vectors.stage, vectors.failed_rounds) = (Stage::Ask, 0);
            return self.advance(covered_to);
        }
        let may_grow = vectors.count() < CANDIDATES_MAX && vectors.failed_rounds + 1 < ROUNDS_MAX;
        vectors.stage = if may_grow { Stage::Ask } else { Stage::ReadAll };
        vectors.failed_rounds += 1;
    }
}
