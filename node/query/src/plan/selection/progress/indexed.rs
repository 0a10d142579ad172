//! Reads by index. Two commands alternate: the replicas nominate candidates, and then the candidates are read like the rows of a
//! scan. So filters, limits, groups and the paging state are those of a scan that skips the rows which no replica nominates.
//!
//! A partition that the query names is first read without the index, because most partitions fit into one short answer. The index
//! finds the matches in the rest of a wider partition.

use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Bug, Limit, is_planted};
use starling_ring::Token;
use starling_storage::index::Narrowing;
use starling_storage::key;
use starling_storage::model::{Position, ReadCommand, ReadResult, ReadTarget, Slice};

use super::listing::{Listing, candidates};
use super::vector_search::VectorSearch;
use super::{FETCH_ROWS, ReadProgress, State};

/// Factor by which the number of rows per command grows while the page is not full.
const GROWTH: u32 = 4;
/// Number of rows of a named partition that each page reads and filters before it asks the index.
const FILTERED_ROWS: u32 = 200;

/// The state of a read by index or of a vector search.
#[derive(Debug)]
pub(super) struct SearchProgress {
    /// Asks for the rows that match one of the filters.
    matching: Option<Arc<Narrowing>>,
    /// Number of rows to ask for.
    batch: u32,
    /// Index of the last named partition whose first rows were read without the index.
    filtered_target: Option<usize>,
    /// The candidates that the next command reads.
    pub listing: Option<Listing>,
    pub vectors: Option<VectorSearch>,
}

impl ReadProgress {
    #[cold]
    pub(super) fn begin_search(&mut self) {
        let Some(search) = self.operation.search.take() else { return };
        let wanted = self.limit_left.into_iter().chain(self.operation.page_size).min();
        let most = starling_planted::limit(Limit::AnswerRows, FETCH_ROWS);
        let batch = wanted.filter(|_| !self.operation.plan.combines_rows).unwrap_or(most).clamp(1, most);
        let has_index = search.matching.is_some();
        let vectors = search.nearest.map(|query| VectorSearch::new(query, &self.operation, has_index));
        let matching = search.matching;
        self.search = Some(Box::new(SearchProgress { matching, batch, filtered_target: None, listing: None, vectors }));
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
        if let Some(matching) = &search.matching {
            if let ReadTarget::Partition { token, .. } = command.target {
                if search.filtered_target != Some(self.target) {
                    return Some(ReadCommand { row_limit: FILTERED_ROWS, ..command });
                }
                command.target = ReadTarget::TokenRange { start: Token(token.0.saturating_sub(1)), end: token };
            }
            command.narrowing = Some(Arc::clone(matching));
            command.row_limit = search.batch;
        }
        if let Some(vectors) = &search.vectors {
            vectors.narrow(&mut command);
        }
        Some(command)
    }

    #[cold]
    pub(super) fn feed_search(&mut self, result: ReadResult, covered_to: Option<Token>) -> Result<(), CqlError> {
        let Some(search) = self.search.as_deref_mut() else { return Ok(()) };
        if result.truncated_at.is_some() && search.listing.is_some() {
            search.grow();
        }
        if let Some(listing) = search.listing.take() {
            self.feed_listed(listing, result, covered_to)?;
        } else if let Some(vectors) = search.vectors.as_mut().filter(|vectors| vectors.expects(&result)) {
            vectors.feed(result, self.scan_start, covered_to);
        } else if search.matching.is_some() {
            self.feed_matching(result, covered_to)?;
        } else {
            self.feed_rows(result, covered_to)?;
        }
        self.continue_vector_search()
    }

    /// Takes the candidates of a filter, or the first rows of a named partition.
    fn feed_matching(&mut self, mut result: ReadResult, covered_to: Option<Token>) -> Result<(), CqlError> {
        let Some(search) = self.search.as_deref_mut() else { return Ok(()) };
        if let Some(ReadTarget::Partition { key, .. }) = self.operation.targets.get(self.target) {
            if search.filtered_target.replace(self.target) != Some(self.target) {
                return self.feed_rows(result, covered_to);
            }
            // A lookup covers all keys that have the partition's token, and it goes on after the last slice.
            result.partitions.retain(|partition| partition.key == *key);
            result.truncated_at.take_if(|end| end.key != *key || ends_slices(end, &self.operation.slices));
        }
        let ReadResult { partitions, truncated_at, .. } = result;
        search.listing = Listing::new(candidates(partitions), truncated_at.clone(), covered_to);
        if search.listing.is_some() {
            return Ok(());
        }
        self.feed_rows(ReadResult { truncated_at, ..ReadResult::default() }, covered_to)
    }

    /// Takes the rows of candidates. The answer may lack the last candidates: it was cut off, or their replicas have changed.
    fn feed_listed(&mut self, listing: Listing, result: ReadResult, covered_to: Option<Token>) -> Result<(), CqlError> {
        if listing.goes_on(result.truncated_at.as_ref(), covered_to) {
            self.feed_rows(result, covered_to)?;
            let rest = listing.rest(self.resume.as_ref(), covered_to);
            self.search.iter_mut().zip(rest).for_each(|(search, rest)| search.listing = Some(rest));
            return Ok(());
        }
        if let Some(search) = self.search.as_mut().filter(|_| listing.until.is_some()) {
            search.grow();
        }
        let is_last = is_planted(Bug::LimitCountsCandidates)
            && !self.operation.plan.combines_rows
            && self.limit_left.is_some_and(|left| listing.count >= left);
        // No other row matches up to where the candidates end.
        self.feed_rows(ReadResult { truncated_at: listing.until, ..result }, listing.covered_to)?;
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
    fn grow(&mut self) {
        self.batch = self.batch.saturating_mul(GROWTH).min(FETCH_ROWS);
    }
}
