//! Keeps a page of one partition from showing part of a write. A replica reads each answer at one instant, but a write can come
//! between two answers. So if the first answer does not complete the page, the page is read again from one large answer.
//!
//! Only a query's first page is read again: a result of several pages is not atomic anyway.

use starling_planted::{Bug, Limit, is_planted, limit};

use super::{ANSWER_BYTES, ReadProgress, State};

/// Size at which a replica cuts off the large answer, in bytes. It holds a full page with its timestamps.
const LARGE_ANSWER_BYTES: u32 = 5 << 20;
/// The large answer may have so many times as many rows, unless the page size already says how many rows are needed.
const ROW_FACTOR: u32 = 8;

/// The part of a page that a command reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// The beginning of the query's first page.
    First,
    /// The same once more, with higher limits.
    Large {
        /// The factor for the row limit.
        row_factor: u32,
    },
    /// Anything later.
    Further,
}

impl Part {
    /// The command's limits in rows and in bytes, given its usual limit in rows.
    pub fn limits(self, rows: u32) -> (u32, u32) {
        match self {
            Part::Large { row_factor } => {
                (rows.saturating_mul(row_factor), limit(Limit::LargeAnswerBytes, LARGE_ANSWER_BYTES))
            }
            Part::First | Part::Further => (rows, limit(Limit::AnswerBytes, ANSWER_BYTES)),
        }
    }
}

impl ReadProgress {
    /// Whether the last answer was discarded, so that the next command reads the page from its beginning.
    pub fn has_restarted(&self) -> bool {
        matches!(self.part, Part::Large { .. }) && self.state == State::Reading
    }

    /// Takes note that an answer with so many rows has not completed the page. Returns whether the page begins again.
    pub(super) fn restart_for_one_answer(&mut self, listed_rows: usize) -> bool {
        let was_first = std::mem::replace(&mut self.part, Part::Further) == Part::First;
        let operation = &self.operation;
        let is_one_row = matches!(&operation.slices[..], [slice] if slice.single_row().is_some());
        if !was_first || !operation.is_single_partition() || is_one_row || self.search.is_some() {
            return false;
        }
        if is_planted(Bug::SerialReadInParts) {
            return false;
        }
        *self = ReadProgress { has_hidden_rows: self.has_hidden_rows, ..ReadProgress::new(operation.clone()) };
        let asks_for_page =
            self.is_plain() && self.operation.page_size.is_some() && self.operation.plan.sort.is_empty();
        let row_factor = if asks_for_page && listed_rows < self.row_limit() as usize { 1 } else { ROW_FACTOR };
        self.part = Part::Large { row_factor };
        true
    }
}
