//! Reads by index. Two commands alternate: the replicas nominate candidates, and then the candidates are read like the rows of a
//! scan. So filters, limits, groups and the paging state are those of a scan that skips the rows which no replica nominates.
//!
//! A partition that the query names is first read without the index, because most partitions fit into one short answer. The index
//! finds the matches in the rest of a wider partition. If a replica finds that most rows match, the next rows are scanned instead.

use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::{IndexLookup, Narrowing, PREDICATES_MAX, Redirect, Search, SearchGoal};
use starling_model::key;
use starling_model::model::{Position, ReadCommand, ReadResult, ReadTarget, Slice};
use starling_model::packed::PackedRead;
use starling_planted::{Bug, Limit, is_planted};
use starling_ring::Token;

use super::listing::{Listing, candidates};
use super::ranked::{RankedSearch, SELECTIVE_ROWS};
use super::ranked_page::RankedPage;
use super::{FETCH_ROWS, ReadProgress, State};
use crate::plan::selection::read::ReadOperation;
use crate::plan::selection::search::Planning;

/// Factor by which the number of rows per command grows while the page is not full.
const GROWTH: u32 = 4;
/// Number of rows of a named partition that each page reads and filters before it asks the index.
const FILTERED_ROWS: u32 = 200;

/// The state of a read by index or of a ranking.
#[derive(Debug)]
pub(super) struct SearchProgress {
    /// The filters that an index answers.
    predicates: Vec<IndexLookup>,
    planning: Planning,
    /// The predicate that must find the rows, once replicas have disagreed on it.
    driver: Option<u8>,
    /// Number of rows to ask for.
    batch: u32,
    /// Number of rows to scan before the next lookup.
    scanned_rows: u32,
    /// Index of the last named partition whose first rows were read without the index.
    filtered_target: Option<usize>,
    /// The candidates that the next command reads.
    pub listing: Option<Listing>,
    pub ranked: Option<RankedSearch>,
    /// Replaces `ranked` once all rankings have ended.
    pub page: Option<RankedPage>,
}

impl ReadOperation {
    /// The first lookup of this read, as replicas that plan would get it; `None` if it needs no lookup.
    pub fn first_lookup(&self) -> Option<ReadCommand> {
        let mut operation = self.search.is_some().then(|| self.clone())?;
        operation.let_replicas_plan(true);
        let mut progress = ReadProgress::new(operation);
        progress.search.as_mut()?.filtered_target = Some(progress.target);
        progress.next_command().filter(ReadCommand::asks_for_candidates)
    }
}

impl ReadProgress {
    #[cold]
    pub(super) fn begin_search(&mut self) {
        let Some(search) = self.operation.search.take() else { return };
        let (operation, planning, mut predicates) = (&self.operation, search.planning, search.predicates);
        let needs_planning = !operation.is_scan() && (operation.plan.reversed || search.ranking.is_some());
        if planning == Planning::Nobody || planning == Planning::Coordinator && needs_planning {
            predicates.clear();
        }
        let wanted = self.limit_left.into_iter().chain(operation.page_size).min();
        let most = starling_planted::limit(Limit::AnswerRows, FETCH_ROWS);
        let batch = wanted.filter(|_| !operation.plan.combines_rows).unwrap_or(most).clamp(1, most);
        let ranked = search.ranking.map(|query| RankedSearch::new(query, operation, predicates.len(), planning));
        self.search = (ranked.is_some() || !predicates.is_empty()).then(|| {
            let (driver, filtered_target, listing) = (None, None, None);
            Box::new(SearchProgress {
                predicates,
                planning,
                driver,
                batch,
                scanned_rows: 0,
                filtered_target,
                listing,
                ranked,
                page: None,
            })
        });
    }

    #[cold]
    pub(super) fn search_command(&self, search: &SearchProgress) -> Option<ReadCommand> {
        let mut command = self.plain_command()?;
        if let Some(listing) = &search.listing {
            listing.narrow(&mut command);
            // A limit that the candidates just reach would cut the answer off at its last row.
            command.row_limit = search.batch.max(listing.count.saturating_add(1));
            return Some(command);
        }
        let (goal, row_limit) = match search.ranked.as_ref().and_then(RankedSearch::question) {
            Some(question) => question,
            None if !search.has_predicates() => return Some(command),
            None if search.scanned_rows > 0 => return Some(ReadCommand { row_limit: search.scanned_rows, ..command }),
            None if !command.is_scan() && search.filtered_target != Some(self.target) => {
                return Some(ReadCommand { row_limit: FILTERED_ROWS, ..command });
            }
            None => (SearchGoal::Page, search.batch),
        };
        let mut partition = None;
        if let ReadTarget::Partition { token, key } = command.target {
            (command.target, partition) =
                (ReadTarget::TokenRange { start: Token(token.0.saturating_sub(1)), end: token }, Some(key));
        }
        let narrowing = if search.planning == Planning::Coordinator {
            let IndexLookup { index, lookup } =
                if let SearchGoal::Nearest(nearest) = goal { nearest } else { search.predicates.first()?.clone() };
            Narrowing::Candidates { index, lookup }
        } else {
            Narrowing::Search(Search { predicates: search.predicates(), goal, partition, driver: search.driver })
        };
        Some(ReadCommand { narrowing: Some(Arc::new(narrowing)), row_limit, ..command })
    }

    /// Takes the outcome of a lookup that has given no candidates. The read has not advanced.
    #[cold]
    pub fn redirect(&mut self, redirect: Redirect) {
        let Some(search) = self.search.as_deref_mut() else { return };
        match redirect {
            Redirect::UseDriver(driver) => search.driver = Some(driver),
            Redirect::TooMany => search.ranked.iter_mut().for_each(RankedSearch::ask),
            Redirect::Scan { rows_per_match } => {
                // A quarter more than the estimate, so that one scan usually fills the page.
                let rows = search.batch.saturating_mul(rows_per_match).saturating_add(search.batch / 4);
                search.scanned_rows = rows.clamp(1, starling_planted::limit(Limit::AnswerRows, FETCH_ROWS));
            }
        }
    }

    #[cold]
    pub(super) fn feed_search(&mut self, read: PackedRead, covered_to: Option<Token>) -> Result<(), CqlError> {
        let Some(search) = self.search.as_deref_mut() else { return Ok(()) };
        let (is_truncated, is_scan) = (read.result.truncated_at.is_some(), self.operation.is_scan());
        if let Some(listing) = search.listing.take() {
            if is_truncated {
                search.grow();
            }
            self.feed_listed(listing, read, covered_to)?;
        } else if let Some(ranked) = search.ranked.as_mut().filter(|ranked| ranked.question().is_some()) {
            let place = (self.target, self.scan_start, covered_to);
            if let Some(few) = ranked.feed(read.into_result(), place, &self.operation)? {
                self.feed_candidates(few, covered_to)?;
            }
        } else if search.scanned_rows > 0 {
            search.scanned_rows =
                if is_truncated { 0 } else { search.scanned_rows.saturating_sub(read.row_count() as u32) };
            if search.scanned_rows == 0 {
                search.grow();
            }
            self.feed_rows(read, covered_to)?;
        } else if !search.has_predicates()
            || !is_scan && search.filtered_target.replace(self.target) != Some(self.target)
        {
            self.feed_rows(read, covered_to)?;
        } else {
            self.feed_candidates(read.into_result(), covered_to)?;
        }
        self.continue_ranking()
    }

    /// Takes the candidates of the filters.
    fn feed_candidates(&mut self, mut result: ReadResult, covered_to: Option<Token>) -> Result<(), CqlError> {
        let Some(search) = self.search.as_deref_mut() else { return Ok(()) };
        let (plan, is_reversed) = (&self.operation.plan, self.operation.plan.reversed);
        if let Some(ReadTarget::Partition { key, .. }) = self.operation.targets.get(self.target)
            && search.planning == Planning::Coordinator
        {
            // Such a lookup covers all keys that have the partition's token, and it goes on after the last slice.
            result.partitions.retain(|partition| partition.key == *key);
            result.truncated_at.take_if(|end| end.key != *key || ends_slices(end, &self.operation.slices));
        }
        let (mut candidates, mut until) = (candidates(result.partitions), result.truncated_at);
        // Several replicas together may nominate more rows than the page needs. A ranking needs them all, and a long list would be
        // costly to make again.
        let is_needed = search.ranked.is_some() && candidates.len() > SELECTIVE_ROWS as usize;
        if candidates.len() > search.batch as usize && !is_needed && !plan.combines_rows && !is_reversed {
            candidates.truncate(search.batch as usize);
            until = candidates.last().map(|last| last.position.clone());
        }
        search.listing = Listing::new(candidates, until.clone(), covered_to);
        if let Some(listing) = &mut search.listing {
            listing.is_reversed = is_reversed;
            return Ok(());
        }
        self.feed_rows(ReadResult { truncated_at: until, ..ReadResult::default() }, covered_to)
    }

    /// Takes the rows of candidates. The answer may lack the last candidates: it was cut off, or their replicas have changed.
    fn feed_listed(
        &mut self,
        listing: Listing,
        mut read: PackedRead,
        covered_to: Option<Token>,
    ) -> Result<(), CqlError> {
        if listing.goes_on(read.result.truncated_at.as_ref(), covered_to) {
            self.feed_rows(read, covered_to)?;
            let rest = listing.rest(self.resume.as_ref(), covered_to);
            self.search.iter_mut().zip(rest).for_each(|(search, rest)| search.listing = Some(rest));
            return Ok(());
        }
        if let Some(search) = self.search.as_mut().filter(|_| listing.until.is_some()) {
            search.grow();
        }
        let is_last = is_planted(Bug::LimitCountsCandidates)
            && !self.operation.plan.combines_rows
            && self.operation.per_partition_limit.is_none()
            && self.limit_left.is_some_and(|left| listing.count >= left);
        // No other row matches up to where the candidates end.
        read.result.truncated_at = listing.until;
        self.feed_rows(read, listing.covered_to)?;
        if is_last && self.state == State::Reading {
            self.state = State::Done;
        }
        Ok(())
    }
}

/// Whether the slices have no row after this position.
fn ends_slices(position: &Position, slices: &[Slice]) -> bool {
    position.clustering.as_ref().zip(slices.last()).is_some_and(|(row, last)| last.end <= key::successor(row))
}

impl SearchProgress {
    fn has_predicates(&self) -> bool {
        !self.predicates.is_empty() || !self.predicates().is_empty()
    }

    /// The predicates of the next lookup.
    fn predicates(&self) -> Vec<IndexLookup> {
        let ranked = self.ranked.as_ref().filter(|_| matches!(self.planning, Planning::Replicas { .. }));
        self.predicates.iter().cloned().chain(ranked.and_then(RankedSearch::predicate)).take(PREDICATES_MAX).collect()
    }

    /// Forgets what the search has learned of its lookups, because the next ranking has other predicates.
    pub fn restart(&mut self) {
        (self.driver, self.scanned_rows, self.filtered_target) = (None, 0, None);
    }

    fn grow(&mut self) {
        self.batch = self.batch.saturating_mul(GROWTH).min(FETCH_ROWS);
    }
}
