//! Checks the result of a query against the model.
//!
//! A row *must* match if it passes the predicates with all the values that its cells may have, and it *may* match if it passes
//! with some of them. A result has every row that must match, up to its limits, and only rows that may match. Where no write is
//! in doubt the two are the same, and the model allows one result: that of a filter over all rows.

use starling_planted::Limit;

use super::model::{Model, Window};
use super::query::{Found, Output, Query, Row, Test};
use super::table::{Cell, Column, Place, Table, row_cells, word_counts, words_of};
use crate::limits::are_usual;

/// Vectors whose nearness differs by less than this may come in either order: the server computes with 32 bits.
const TOLERANCE: f64 = 1e-5;

/// Whether something holds. The minimum of two verdicts is their conjunction, and the maximum is their disjunction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    No,
    Maybe,
    Yes,
}

impl Verdict {
    fn of<T>(cases: &[T], holds: impl Fn(&T) -> bool) -> Self {
        match cases.iter().filter(|case| holds(case)).count() {
            0 => Verdict::No,
            count if count == cases.len() => Verdict::Yes,
            _ => Verdict::Maybe,
        }
    }

    fn not(self) -> Self {
        match self {
            Verdict::No => Verdict::Yes,
            Verdict::Maybe => Verdict::Maybe,
            Verdict::Yes => Verdict::No,
        }
    }
}

/// A query that has ended, with all that its check needs.
pub struct Check<'a> {
    pub model: &'a Model,
    pub table: &'a Table,
    pub query: &'a Query,
    pub window: Window,
}

impl Check<'_> {
    /// Checks the rows that the query has returned. Unless `is_complete`, a later page has failed. Returns whether the model
    /// was certain about every row, or else what is wrong.
    pub fn run(&self, found: &Found, is_complete: bool) -> Result<bool, String> {
        let mut verdicts: Vec<(Place, Verdict)> =
            self.table.places().into_iter().map(|place| (place, self.matches(place))).collect();
        if self.query.is_reversed {
            verdicts.reverse();
        }
        if self.query.limit.is_some_and(|limit| found.rows.len() > limit) {
            return Err(format!("{} rows are more than the limit", found.rows.len()));
        }
        for row in &found.rows {
            self.check_row(row, &verdicts)?;
        }
        match self.query.output {
            Output::Rows | Output::Keys => self.check_scan(&found.rows, &verdicts, is_complete)?,
            Output::Count if is_complete => check_count(found.count, &verdicts)?,
            Output::Nearest(vector) if is_complete => self.check_nearest(&found.rows, &verdicts, vector)?,
            Output::Ranked(mask) if is_complete => self.check_ranked(&found.rows, &verdicts, &words_of(mask))?,
            Output::Count | Output::Nearest(_) | Output::Ranked(_) => {}
        }
        Ok(verdicts.iter().all(|(_, verdict)| *verdict != Verdict::Maybe))
    }

    fn possible(&self, place: Place, cell: Cell) -> Vec<Option<i32>> {
        self.model.possible(place, cell, &self.window)
    }

    fn has_value(&self, place: Place, cell: Cell) -> Verdict {
        Verdict::of(&self.possible(place, cell), Option::is_some)
    }

    /// Whether a scan finds a row. It finds a static row by itself only in a partition without other rows.
    fn exists(&self, place: Place) -> Verdict {
        if place.c.is_some() {
            return row_cells().map(|cell| self.has_value(place, cell)).max().unwrap_or(Verdict::No);
        }
        let others = self.table.rows_of(place.k).map(|row| self.exists(row).not());
        others.fold(self.has_value(place, (Column::Static, 0)), Verdict::min)
    }

    /// Whether a row with these values in its cells passes all predicates.
    fn passes(&self, place: Place, values_of: impl Fn(Cell) -> Vec<Option<i32>>) -> Verdict {
        let is_among = |values: &[i32], found: &[Option<i32>]| {
            Verdict::of(found, |value| value.is_some_and(|value| values.contains(&value)))
        };
        let verdicts = self.query.predicates.iter().map(|(_, test)| match test {
            Test::Partitions(keys) => is_among(keys, &[Some(place.k)]),
            Test::Rows(keys) => is_among(keys, &[place.c]),
            Test::Cells(cells, values) => {
                cells.iter().map(|cell| is_among(values, &values_of(*cell))).max().unwrap_or(Verdict::No)
            }
        });
        verdicts.min().unwrap_or(Verdict::Yes)
    }

    fn matches(&self, place: Place) -> Verdict {
        match (self.passes(place, |cell| self.possible(place, cell)), self.query.output) {
            (Verdict::No, _) => Verdict::No,
            (passes, Output::Nearest(_)) => passes.min(self.has_value(place, (Column::Vector, 0))),
            (passes, Output::Ranked(mask)) => {
                let has_word = |body: &Option<i32>| {
                    body.is_some_and(|body| word_counts(body, &words_of(mask)).0.iter().any(|count| *count > 0))
                };
                passes.min(Verdict::of(&self.possible(place, (Column::Body, 0)), has_word))
            }
            (passes, _) => passes.min(self.exists(place)),
        }
    }

    fn check_row(&self, row: &Row, verdicts: &[(Place, Verdict)]) -> Result<(), String> {
        let columns = self.query.columns(self.table);
        for cell in columns.iter().flat_map(|column| column.cells()) {
            let (value, possible) = (row.cells.get(&cell).copied(), self.possible(row.place, cell));
            if !possible.contains(&value) {
                return Err(format!("{:?} has {value:?} in {cell:?}, but may only have {possible:?}", row.place));
            }
        }
        let shown = |cell| vec![row.cells.get(&cell).copied()];
        let passes_as_shown = columns.is_empty() || self.passes(row.place, shown) == Verdict::Yes;
        let may_match = verdicts.iter().any(|(place, verdict)| *place == row.place && *verdict != Verdict::No);
        if passes_as_shown && may_match { Ok(()) } else { Err(format!("{row:?} is returned, but does not match")) }
    }

    /// Checks that the rows come in the order of a scan, and that no row is skipped.
    fn check_scan(&self, rows: &[Row], verdicts: &[(Place, Verdict)], is_complete: bool) -> Result<(), String> {
        let must_reach_end = is_complete && self.query.limit != Some(rows.len());
        let mut next = 0;
        for &(place, verdict) in verdicts {
            let in_partition = rows[..next].iter().filter(|row| row.place.k == place.k).count();
            let is_partition_full = self.query.per_partition_limit == Some(in_partition);
            match rows.get(next) {
                Some(row) if row.place == place && is_partition_full => {
                    return Err(format!("{place:?} is beyond the limit of its partition"));
                }
                Some(row) if row.place == place => next += 1,
                None if !must_reach_end => break,
                _ if verdict == Verdict::Yes && !is_partition_full => {
                    return Err(format!("{place:?} matches, but is missing"));
                }
                _ => {}
            }
        }
        rows.get(next).map_or(Ok(()), |row| Err(format!("{:?} is out of order, or returned twice", row.place)))
    }

    /// An approximate search reads all lists of so small a table. But unless its filter is selective, each replica applies the
    /// filter to its own cells. Such a search has to find a row only if one write has given it both its vector and its match.
    fn must_be_searched(&self, place: Place) -> bool {
        let write = |cell: Cell| self.model.only_write(place, cell, &self.window);
        let is_written_with_vector = |(_, test): &(String, Test)| match test {
            Test::Partitions(_) | Test::Rows(_) => true,
            Test::Cells(cells, values) => cells.iter().filter_map(|cell| write(*cell)).any(|(number, value)| {
                values.contains(&value) && write((Column::Vector, 0)).is_some_and(|(vector, _)| vector == number)
            }),
        };
        let is_approximate = self.table.search == Some("approximate") && !are_usual(&[Limit::SelectiveHits]);
        !is_approximate || self.query.predicates.iter().all(is_written_with_vector)
    }

    /// Checks that the rows come nearest first, and that no other row is certain to be nearer than the last one.
    fn check_nearest(&self, rows: &[Row], verdicts: &[(Place, Verdict)], wanted: i32) -> Result<(), String> {
        let (cell, nearness) = ((Column::Vector, 0), |vector| self.table.similarity.nearness(wanted, vector));
        let mut last = f64::INFINITY;
        for (at, row) in rows.iter().enumerate() {
            let vector = row.cells.get(&cell).ok_or_else(|| format!("{:?} has no vector", row.place))?;
            if nearness(*vector) > last + TOLERANCE || rows[..at].iter().any(|earlier| earlier.place == row.place) {
                return Err(format!("{:?} is out of order, or returned twice", row.place));
            }
            last = nearness(*vector);
        }
        let needed = if self.query.limit == Some(rows.len()) { last + TOLERANCE } else { f64::NEG_INFINITY };
        let missing = verdicts.iter().find(|(place, verdict)| {
            *verdict == Verdict::Yes
                && self.must_be_searched(*place)
                && rows.iter().all(|row| row.place != *place)
                && self.possible(*place, cell).into_iter().flatten().all(|vector| nearness(vector) > needed)
        });
        missing.map_or(Ok(()), |(place, _)| Err(format!("{place:?} is among the nearest rows, but is missing")))
    }

    /// Checks that no row comes after a row that it outranks, and that no other row is certain to outrank a returned row.
    fn check_ranked(&self, rows: &[Row], verdicts: &[(Place, Verdict)], words: &[&str]) -> Result<(), String> {
        let (cell, mut bodies) = ((Column::Body, 0), Vec::new());
        for (at, row) in rows.iter().enumerate() {
            let has_word = |body: &i32| word_counts(*body, words).0.iter().any(|count| *count > 0);
            let body = row
                .cells
                .get(&cell)
                .copied()
                .filter(has_word)
                .ok_or_else(|| format!("{:?} has none of the words", row.place))?;
            if bodies.iter().any(|earlier| outranks(body, *earlier, words))
                || rows[..at].iter().any(|earlier| earlier.place == row.place)
            {
                return Err(format!("{:?} is out of order, or returned twice", row.place));
            }
            bodies.push(body);
        }
        let is_needed = |body: i32| {
            self.query.limit != Some(rows.len()) || bodies.iter().any(|other| outranks(body, *other, words))
        };
        let missing = verdicts.iter().find(|(place, verdict)| {
            *verdict == Verdict::Yes
                && rows.iter().all(|row| row.place != *place)
                && self.possible(*place, cell).into_iter().flatten().all(is_needed)
        });
        missing.map_or(Ok(()), |(place, _)| Err(format!("{place:?} is among the best rows, but is missing")))
    }
}

/// Whether a body has a higher BM25 score than another one, whatever the statistics are: it has each word at least as often, is not
/// longer, and differs in one of these.
fn outranks(body: i32, other: i32, words: &[&str]) -> bool {
    let (own, theirs) = (word_counts(body, words), word_counts(other, words));
    own != theirs && own.1 <= theirs.1 && own.0.iter().zip(&theirs.0).all(|(own, theirs)| own >= theirs)
}

fn check_count(count: Option<i64>, verdicts: &[(Place, Verdict)]) -> Result<(), String> {
    let at_least = |least: Verdict| verdicts.iter().filter(|(_, verdict)| *verdict >= least).count() as i64;
    let allowed = at_least(Verdict::Yes)..=at_least(Verdict::Maybe);
    match count {
        Some(count) if allowed.contains(&count) => Ok(()),
        _ => Err(format!("the count is {count:?}, but must be in {allowed:?}")),
    }
}
