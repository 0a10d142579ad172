//! Vector search, in all token ranges at once, or in one named partition after the other.
//!
//! In a round, each replica nominates its `n` nearest rows. The candidates are read at the consistency level, filtered and
//! scored again, the most promising first. A row that nobody has nominated ranks at most as high as the `n`th candidate, because
//! the replica with its newest vector would have nominated it otherwise. So the search is finished once the last of the best rows
//! has at least that rank. Until then, the next round asks for more.
//!
//! If few rows match the filters, it is cheaper to read all of them and keep the best.

use std::cmp::Reverse;

use starling_catalog::schema::{ColumnKind, VectorSearch as IndexSearch};
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::Token;
use starling_storage::index::{SearchGoal, rank};
use starling_storage::live::LiveRow;
use starling_storage::model::{Partition, Position, ReadResult};

use super::best_rows::{BestRows, check_size};
use super::listing::{Candidate, Listing, candidates};
use super::{Next, ReadProgress, State};
use crate::plan::selection::nearest::NearestQuery;
use crate::plan::selection::read::ReadOperation;
use crate::plan::selection::search::Planning;

/// An indexed filter counts as selective if it has at most so many candidates.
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
    /// Number of candidates in the first round, and the number from which those of the later rounds grow.
    first_count: u32,
    base_count: u32,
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
    place: Place,
}

/// What a round covers: the index of its target, and the values of [`ReadProgress::scan_start`] before and after it.
type Place = (usize, Option<Token>, Option<Token>);

impl VectorSearch {
    /// `predicates` is the number of filters that an index answers.
    pub fn new(query: NearestQuery, operation: &ReadOperation, predicates: usize, planning: Planning) -> VectorSearch {
        let (plan, is_alone) = (&operation.plan, planning == Planning::Replicas { is_alone: true });
        let has_planner = matches!(planning, Planning::Replicas { .. });
        let has_many_vectors =
            !plan.info.clustering.is_empty() && plan.info.column(query.column).kind == ColumnKind::Regular;
        let stage = match predicates {
            _ if !(operation.is_scan() || has_planner && has_many_vectors) => Stage::ReadAll,
            // A replica that answers alone has all cells of its rows, so it can score the rows of a selective filter itself.
            1.. if !is_alone => Stage::ReadFew,
            _ => Stage::Ask,
        };
        // Spare candidates save a round if some are stale or are rejected by a filter.
        let base_count = (query.limit + 2) * if operation.filters.is_empty() { 2 } else { 8 };
        let is_approximate = plan.nearest.as_ref().is_some_and(|nearest| nearest.search != IndexSearch::Exact);
        let is_filtered_by_replicas =
            predicates == operation.filters.len() && (is_alone || is_approximate || predicates == 0);
        let first_count =
            if has_planner && is_filtered_by_replicas { query.limit + 2 + query.limit / 16 } else { base_count };
        let best = BestRows::new(query.limit, plan.clause.read_columns());
        VectorSearch { best, query, stage, first_count, base_count, failed_rounds: 0 }
    }

    /// Number of candidates in the present round.
    fn count(&self) -> u32 {
        match self.failed_rounds {
            0 => self.first_count,
            failed => self.base_count * GROWTH.pow(failed),
        }
        .min(CANDIDATES_MAX)
    }

    /// The goal and the row limit of the next lookup; `None` if the search reads all matching rows.
    pub fn question(&self) -> Option<(SearchGoal, u32)> {
        match self.stage {
            // An answer that reaches its limit is cut off.
            Stage::ReadFew => Some((SearchGoal::Few, limit(Limit::SelectiveHits, SELECTIVE_ROWS) + 1)),
            Stage::Ask => Some((SearchGoal::Nearest(self.query.lookup.clone()), self.count())),
            Stage::Verify(_) | Stage::ReadAll => None,
        }
    }

    /// Goes on with the nearest rows, because the filters are not selective.
    pub fn ask(&mut self) {
        self.stage = Stage::Ask;
    }

    /// Takes the answer to the [question](VectorSearch::question). Returns it if it has the few rows of the filters, which the
    /// caller then has to read.
    pub fn feed(&mut self, result: ReadResult, place: Place) -> Option<ReadResult> {
        if matches!(self.stage, Stage::ReadFew) {
            let count: usize = result.partitions.iter().map(|partition| partition.rows.len().max(1)).sum();
            // A replica also cuts off a selective filter's answer if the rows are large. The next lookup then gets the rest.
            if count <= limit(Limit::SelectiveHits, SELECTIVE_ROWS) as usize {
                return Some(result);
            }
            self.ask();
            return None;
        }
        debug_assert!(result.truncated_at.is_none(), "the nearest rows are never cut off");
        let (count, unscored) = (self.count() as usize, rank(f32::NAN));
        let mut waiting = candidates(result.partitions);
        waiting.retain(|candidate| candidate.rank > unscored);
        waiting.sort_by_key(|candidate| Reverse(candidate.rank));
        waiting.truncate(count);
        let unlisted_rank = waiting.get(count - 1).map(|last| last.rank);
        self.stage = Stage::Verify(Round { waiting, read: 0, unlisted_rank, place });
        None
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
            let is_static = self.operation.plan.info.column(vectors.query.column).kind == ColumnKind::Static;
            if let Some(current) =
                self.current.as_mut().filter(|_| is_static && vectors.best.rank_to_beat() >= Some(rank))
            {
                current.is_outranked = true;
                return Ok(Next::Partition);
            }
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
        let (target, start, covered_to) = round.place;
        (self.target, self.resume, self.scan_start, self.state) = (target, None, start, State::Reading);
        let stops_early = is_planted(Bug::NearestStopsEarly) && round.read > 0;
        search.listing = round.next_listing(&vectors.best, vectors.query.limit).filter(|_| !stops_early);
        if search.listing.is_some() {
            return;
        }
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
