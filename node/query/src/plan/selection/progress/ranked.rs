//! Ranks rows by their vectors or by their words, in all token ranges at once, or in one named partition after the other.
//!
//! In a round, each replica nominates its `n` best rows. The candidates are read at the consistency level, filtered and
//! scored again, the most promising first. A row that nobody has nominated ranks at most as high as the `n`th candidate, because
//! the replica with its newest value would have nominated it otherwise. So the search is finished once the last of the best rows
//! has at least that rank. Until then, the next round asks for more.
//!
//! If few rows match the filters, it is cheaper to read all of them and keep the best. Replicas cannot apply most filters, so the
//! rounds cost more the fewer rows match. "Few" is therefore the number at which both ways cost about the same: it follows from the
//! statistics of a text index, and it grows with each round that fails.
//!
//! A ranking by words first asks for statistics, from which its formula follows. A hybrid search runs both rankings, one after the other.

use std::cmp::Reverse;

use starling_catalog::schema::{ColumnKind, VectorSearch};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::{IndexLookup, SearchGoal, rank};
use starling_model::live::LiveRow;
use starling_model::model::{Partition, Position, ReadResult, ReadTarget};
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::Token;

use super::best_rows::{BestRows, WhenTooLarge, position_of};
use super::fusion::{FUSED_ROWS_MIN, fuse};
use super::listing::{Candidate, Listing, candidates};
use super::ranked_page::{RankedPage, ScoredRow};
use super::{Next, ReadProgress, State};
use crate::plan::selection::ranking::{Criterion, RankingQuery};
use crate::plan::selection::read::ReadOperation;
use crate::plan::selection::search::Planning;

/// An indexed filter always counts as selective if it has at most so many candidates.
pub(super) const SELECTIVE_ROWS: u32 = 1_000;
/// It never does with more candidates than this. A replica holds their keys in memory, and all rounds together cost less than they do.
const SELECTIVE_ROWS_MAX: u32 = 32_000;
/// The rounds cost about as much as reading so many rows for each candidate that they need: they ask for spare ones, and start anew.
const ROWS_PER_CANDIDATE: u32 = 3;
/// Number of rounds per range, after which the search reads all matching rows. Each round searches the range anew.
const ROUNDS_MAX: u32 = 3;
/// Factor by which the number of candidates grows from round to round.
const GROWTH: u32 = 4;
/// Maximum number of candidates that a replica is asked for.
const CANDIDATES_MAX: u32 = 8_000;

/// The state of a ranking.
#[derive(Debug)]
pub(super) struct RankedSearch {
    criterion: Criterion,
    /// Number of rows that this ranking has to find.
    wanted: u32,
    /// The rows of the rankings that have ended, and the arguments with which the next ranking begins.
    finished: Vec<BestRows>,
    later: (RankingQuery, usize, Planning),
    best: BestRows,
    stage: Stage,
    /// Number of candidates in the first round, and the number from which those of the later rounds grow.
    first_count: u32,
    base_count: u32,
    /// Number of rounds in the present range that have not finished it.
    failed_rounds: u32,
    /// The most rows of a filter that are all read; `None` if the search never asks for them.
    few_rows: Option<u32>,
}

#[derive(Debug)]
enum Stage {
    /// Asks for the statistics of the words, and then goes on with this stage.
    Weigh(Box<Stage>),
    /// Reads the rows that match an indexed filter, as long as they are few.
    ReadFew,
    /// Asks for the best rows.
    Ask,
    /// Reads the best rows.
    Verify(Round),
    /// Reads all matching rows.
    ReadAll,
}

#[derive(Debug)]
struct Round {
    /// The candidates that are not read yet, the best first.
    waiting: Vec<Candidate>,
    /// Number of candidates that were read.
    read: usize,
    /// The highest rank that a row can have which is not a candidate; `None` if there is no such row.
    unlisted_rank: Option<i64>,
    place: Place,
}

/// What a round covers: the index of its target, and the values of [`ReadProgress::scan_start`] before and after it.
type Place = (usize, Option<Token>, Option<Token>);

impl RankedSearch {
    /// `predicates` is the number of filters that an index answers.
    pub fn new(
        mut query: RankingQuery,
        operation: &ReadOperation,
        predicates: usize,
        planning: Planning,
    ) -> RankedSearch {
        let (plan, is_alone) = (&operation.plan, planning == Planning::Replicas { is_alone: true });
        let (criterion, has_planner) = (query.parts.remove(0), matches!(planning, Planning::Replicas { .. }));
        let has_many_values =
            !plan.info.clustering.is_empty() && plan.info.column(criterion.column()).kind == ColumnKind::Regular;
        let first_stage = match predicates {
            _ if !(operation.is_scan() || has_planner && has_many_values) => Stage::ReadAll,
            // A replica that answers alone has all cells of its rows, so it can score the rows of a selective filter itself.
            1.. if !is_alone => Stage::ReadFew,
            _ => Stage::Ask,
        };
        let few_rows = matches!(first_stage, Stage::ReadFew).then(|| limit(Limit::SelectiveHits, SELECTIVE_ROWS));
        let is_by_words = matches!(criterion, Criterion::Words(_));
        let stage = if is_by_words { Stage::Weigh(Box::new(first_stage)) } else { first_stage };
        let wanted = if query.is_hybrid { query.limit.max(FUSED_ROWS_MIN) } else { query.limit };
        // Spare candidates save a round if some are stale or are rejected by a filter.
        let base_count = (wanted + 2) * if operation.filters.is_empty() { 2 } else { 8 };
        let nearest = plan.ranking.as_ref().and_then(|ranking| ranking.nearest.as_ref()).filter(|_| !is_by_words);
        let is_approximate = nearest.is_some_and(|nearest| nearest.search != VectorSearch::Exact);
        let is_filtered_by_replicas =
            predicates == operation.filters.len() && (is_alone || is_approximate || predicates == 0);
        let first_count = if has_planner && is_filtered_by_replicas { wanted + 2 + wanted / 16 } else { base_count };
        let when_too_large = if query.is_hybrid { WhenTooLarge::KeepPositions } else { WhenTooLarge::Refuse };
        RankedSearch {
            best: BestRows::new(wanted, plan.clause.read_columns(), when_too_large),
            finished: Vec::new(),
            later: (query, predicates, planning),
            criterion,
            wanted,
            stage,
            first_count,
            base_count,
            failed_rounds: 0,
            few_rows,
        }
    }

    /// A further predicate for reading all matching rows after the rounds have failed: only the rows with a word of the query have a rank.
    pub fn predicate(&self) -> Option<IndexLookup> {
        match (&self.criterion, &self.stage) {
            (Criterion::Words(words), Stage::ReadAll) if self.failed_rounds > 0 => Some(words.with_any_word()),
            _ => None,
        }
    }

    /// Number of candidates in the present round.
    fn count(&self) -> u32 {
        match self.failed_rounds {
            0 => self.first_count,
            failed => self.base_count * GROWTH.pow(failed),
        }
        .min(CANDIDATES_MAX)
    }

    /// The number of a filter's rows that cost as much to read as the rounds would, among so many texts. `ranked` of them have a word
    /// of the query.
    fn break_even(&self, texts: f64, ranked: f64) -> u32 {
        // With `rows` matches, the rounds need `product / rows` candidates, but at most all ranked texts.
        let (product, cost) = (f64::from(self.wanted) * texts, f64::from(ROWS_PER_CANDIDATE));
        let last_count = (self.base_count * GROWTH.pow(ROUNDS_MAX - 1)).min(CANDIDATES_MAX);
        let to_end_in_time = 1.5 * product / f64::from(last_count);
        (cost * product).sqrt().max(to_end_in_time).min(cost * ranked) as u32
    }

    /// Raises the number of rows up to which a filter is selective. Returns whether it has grown.
    fn raise_few_rows(&mut self, rows: u32) -> bool {
        let rows = limit(Limit::SelectiveHits, rows.clamp(SELECTIVE_ROWS, SELECTIVE_ROWS_MAX));
        self.few_rows.as_mut().filter(|few| **few < rows).map(|few| *few = rows).is_some()
    }

    /// The goal and the row limit of the next lookup; `None` if the search reads all matching rows.
    pub fn question(&self) -> Option<(SearchGoal, u32)> {
        match self.stage {
            // An answer that reaches its limit is cut off.
            Stage::ReadFew => self.few_rows.map(|rows| (SearchGoal::Few, rows + 1)),
            Stage::Weigh(_) | Stage::Ask => Some((SearchGoal::Nearest(self.criterion.lookup()), self.count())),
            Stage::Verify(_) | Stage::ReadAll => None,
        }
    }

    /// Goes on with the best rows, because the filters are not selective.
    pub fn ask(&mut self) {
        self.stage = Stage::Ask;
    }

    /// Takes the answer to the [question](RankedSearch::question). Returns it if it has the few rows of the filters, which the
    /// caller then has to read.
    pub fn feed(
        &mut self,
        result: ReadResult,
        place: Place,
        operation: &ReadOperation,
    ) -> Result<Option<ReadResult>, CqlError> {
        if let (Stage::Weigh(next), Criterion::Words(words)) = (&mut self.stage, &mut self.criterion) {
            let tokens = match operation.targets.get(place.0) {
                Some(ReadTarget::TokenRange { start, end }) => end.0.abs_diff(start.0).max(1),
                _ => 1,
            };
            let (texts, ranked) = words.weigh(&result, tokens as f64)?;
            self.stage = std::mem::replace(next, Stage::Ask);
            self.raise_few_rows(self.break_even(texts, ranked));
            return Ok(None);
        }
        if matches!(self.stage, Stage::ReadFew) {
            let count: usize = result.partitions.iter().map(|partition| partition.rows.len().max(1)).sum();
            // A replica also cuts off a selective filter's answer if the rows are large. The next lookup then gets the rest.
            if self.few_rows.is_some_and(|rows| count <= rows as usize) {
                return Ok(Some(result));
            }
            self.ask();
            return Ok(None);
        }
        debug_assert!(result.truncated_at.is_none(), "the nearest rows are never cut off");
        let (count, unscored) = (self.count() as usize, rank(f32::NAN));
        let mut waiting = candidates(result.partitions);
        waiting.retain(|candidate| candidate.rank > unscored);
        waiting.sort_by_key(|candidate| Reverse(candidate.rank));
        waiting.truncate(count);
        let unlisted_rank = waiting.get(count - 1).map(|last| last.rank);
        self.stage = Stage::Verify(Round { waiting, read: 0, unlisted_rank, place });
        Ok(None)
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
        let Some(search) = self.search.as_deref_mut() else { return Ok(Next::Row) };
        if let Some(page) = &mut search.page {
            page.offer(&position_of(partition, row), &self.values, &self.operation.plan.clause.read_columns());
        }
        let Some(ranked) = &mut search.ranked else { return Ok(Next::Row) };
        let column = ranked.criterion.column();
        let shared =
            self.current.as_mut().filter(|_| self.operation.plan.info.column(column).kind == ColumnKind::Static);
        let known = shared.as_ref().and_then(|current| current.static_rank);
        let rank = known.or_else(|| ranked.criterion.rank_of(self.values.value(column)?));
        if let Some(rank) = rank {
            ranked.best.offer(rank, partition, row, &self.values)?;
        }
        if let Some(current) = shared {
            current.static_rank = rank;
            if ranked.best.rank_to_beat() >= rank {
                current.is_outranked = true;
                return Ok(Next::Partition);
            }
        }
        Ok(Next::Row)
    }

    /// Prepares the next command after an answer, or builds the page if the search is over.
    pub(super) fn continue_ranking(&mut self) -> Result<(), CqlError> {
        self.continue_round();
        self.end_ranking();
        self.continue_ranked_page()
    }

    /// If the present ranking has covered all targets, begins the next ranking or the page.
    fn end_ranking(&mut self) {
        let Some(search) = self.search.as_deref_mut().filter(|_| self.state == State::Done) else { return };
        let Some(mut ranked) = search.ranked.take() else { return };
        let (query, predicates, planning) = ranked.later;
        ranked.finished.push(ranked.best);
        if !query.parts.is_empty() {
            let next = RankedSearch::new(query, &self.operation, predicates, planning);
            search.ranked = Some(RankedSearch { finished: ranked.finished, ..next });
            search.restart();
            (self.target, self.resume, self.scan_start, self.current) = (0, None, None, None);
            self.state = State::Reading;
            return;
        }
        let scored = |(rank, position, values)| ScoredRow { score: ranked.criterion.score(rank), position, values };
        let rows = match query.is_hybrid {
            true => fuse(ranked.finished),
            false => ranked.finished.into_iter().flat_map(BestRows::into_rows).map(scored).collect(),
        };
        (search.listing, search.page) = (None, Some(RankedPage::new(rows, query.limit)));
    }

    fn continue_round(&mut self) {
        let Some(search) = self.search.as_deref_mut().filter(|search| search.listing.is_none()) else { return };
        let Some(ranked) = &mut search.ranked else { return };
        let Stage::Verify(round) = &mut ranked.stage else { return };
        // Reading the last candidates has moved the position, and the next ones can be anywhere in the range.
        let (target, start, covered_to) = round.place;
        (self.target, self.resume, self.scan_start, self.state) = (target, None, start, State::Reading);
        let stops_early = is_planted(Bug::NearestStopsEarly) && round.read > 0;
        search.listing = round.next_listing(&ranked.best, ranked.wanted).filter(|_| !stops_early);
        if search.listing.is_some() {
            return;
        }
        let is_finished = round.unlisted_rank.is_none_or(|unlisted| ranked.best.rank_to_beat() >= Some(unlisted));
        if is_finished || stops_early {
            (ranked.stage, ranked.failed_rounds) = (Stage::Ask, 0);
            return self.advance(covered_to);
        }
        let may_grow = ranked.count() < CANDIDATES_MAX && ranked.failed_rounds + 1 < ROUNDS_MAX;
        ranked.failed_rounds += 1;
        ranked.stage = match may_grow {
            true if ranked.raise_few_rows(ROWS_PER_CANDIDATE * ranked.count()) => Stage::ReadFew,
            true => Stage::Ask,
            false => Stage::ReadAll,
        };
    }
}
