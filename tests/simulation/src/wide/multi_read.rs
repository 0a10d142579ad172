//! Reads of several partitions at once (`p IN (...)`). The rows of each partition come together; the order of
//! partitions is free.

use starling_planted::Limit;

use super::check::{Page, Progress};
use super::decode::{self, QueryResult, Row};
use super::model::{Model, TimeWindow};
use super::reads::{Query, Read};
use super::restriction::{PartitionSize, Restriction};
use super::table::{Column, Table};
use crate::limits::are_usual;
use crate::random::Random;

const COLUMNS: [Column; 4] = [Column::V, Column::M, Column::T, Column::S];

/// Checks a partition's model; the flag tells whether reads are monotonic there.
type CheckModel<'a> = &'a mut dyn FnMut(&mut Model, bool) -> Result<(), String>;

/// One of the partitions.
struct Part {
    /// Index among the client's partitions.
    place: usize,
    number: i32,
    progress: Progress,
    is_over: bool,
}

/// A read of several partitions, and its progress.
pub struct MultiRead {
    pub text: String,
    pub page_size: Option<u32>,
    pub pages: usize,
    /// The equivalent read of a single partition.
    each: Read,
    limit: Option<usize>,
    rows: usize,
    parts: Vec<Part>,
    /// Index in `parts` of the last row's partition.
    current: Option<usize>,
}

impl MultiRead {
    /// Draws a read of these partitions of one table, given by index and number.
    pub fn drawn(table: Table, size: PartitionSize, partitions: &[(usize, i32)], random: &mut Random) -> MultiRead {
        let page_size = (!random.one_in(3)).then(|| random.between(1, 12) as u32);
        let restriction = if random.one_in(2) { Restriction::All } else { size.restriction(random) };
        let mut limit = |one_in: u64| random.one_in(one_in).then(|| random.between(1, 10) as usize);
        let (per_partition, limit) = (limit(3), limit(4));
        let numbers: Vec<String> = partitions.iter().map(|(_, number)| number.to_string()).collect();
        let names: Vec<&str> = COLUMNS.iter().map(|column| column.name()).collect();
        let mut text = format!(
            "SELECT p, c, d, {} FROM {} WHERE p IN ({}){restriction}",
            names.join(", "),
            table.name(),
            numbers.join(", ")
        );
        for (name, rows) in [("PER PARTITION LIMIT", per_partition), ("LIMIT", limit)] {
            if let Some(rows) = rows {
                text.push_str(&format!(" {name} {rows}"));
            }
        }
        let columns = COLUMNS.to_vec();
        let query = Query::Rows { columns, restriction, reversed: false, limit: per_partition, least: None };
        let part = |(place, number): &(usize, i32)| Part {
            place: *place,
            number: *number,
            progress: Progress::default(),
            is_over: false,
        };
        MultiRead {
            each: Read { query, text: String::new(), page_size: None },
            text,
            page_size,
            pages: 0,
            limit,
            rows: 0,
            parts: partitions.iter().map(part).collect(),
            current: None,
        }
    }

    /// Indexes of the partitions among the client's.
    pub fn places(&self) -> Vec<usize> {
        self.parts.iter().map(|part| part.place).collect()
    }

    /// Checks a page. `at` calls back with the model of the partition at an index.
    pub fn check(
        &mut self,
        page: &starling_query::plan::Page,
        now: TimeWindow,
        mut at: impl FnMut(usize, CheckModel<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.pages += 1;
        let rows: Vec<_> = page.rows().collect();
        if self.page_size.is_some_and(|size| rows.len() > size as usize) {
            return Err(format!("{} rows", rows.len()));
        }
        for cells in rows {
            let [Some(p), cells @ ..] = cells else { return Err("a row without its partition".into()) };
            let number = decode::int(p)?;
            let row = decode::row(&COLUMNS, cells)?;
            self.rows += 1;
            if self.limit.is_some_and(|limit| self.rows > limit) {
                return Err(format!("{} rows, more than the limit", self.rows));
            }
            let found = self.parts.iter().position(|part| part.number == number && !part.is_over);
            let part = found.ok_or_else(|| format!("partition {number}, not asked for or in pieces"))?;
            if let Some(before) = self.current.replace(part).filter(|before| *before != part) {
                self.check_part(before, Vec::new(), true, now, &mut at)?;
            }
            self.check_part(part, vec![row], false, now, &mut at)?;
        }
        if page.paging_state.is_none() && self.limit.is_none_or(|limit| self.rows < limit) {
            for part in 0..self.parts.len() {
                if !self.parts[part].is_over {
                    self.check_part(part, Vec::new(), true, now, &mut at)?;
                }
            }
        }
        Ok(())
    }

    fn check_part(
        &mut self,
        part: usize,
        rows: Vec<Row>,
        is_over: bool,
        now: TimeWindow,
        at: &mut impl FnMut(usize, CheckModel<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let part = &mut self.parts[part];
        part.is_over = is_over;
        let (answer, number) = (QueryResult::Rows(rows), part.number);
        let (each, progress) = (&self.each, &mut part.progress);
        // A query of several partitions goes on wherever an answer was cut.
        let is_atomic = are_usual(&[Limit::AnswerBytes, Limit::AnswerRows]);
        let checked = at(part.place, &mut |model, settles| {
            model.check(each, progress, &Page { answer: &answer, has_more: !is_over, now, settles, is_atomic })
        });
        checked.map_err(|problem| format!("{number}: {problem}"))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::effect::Effect;
    use super::super::model::Target;
    use super::*;
    use crate::oracle::Outcome;

    const NOW: TimeWindow = TimeWindow { earliest_s: 1_000, latest_s: 1_000, stubs_before_s: 0 };

    /// Whether these pages pass, given as partition numbers of their rows. Partitions 1 and 2 have two rows each.
    fn passes(pages: &[&[i32]]) -> bool {
        let size = PartitionSize { c: 3, d: 1 };
        let mut models = [Model::new(Table::Ascending, size), Model::new(Table::Ascending, size)];
        let mut read = MultiRead::drawn(Table::Ascending, size, &[(0, 1), (1, 2)], &mut Random::new(0));
        read.page_size = None;
        read.limit = None;
        read.each.query = Query::Rows {
            columns: COLUMNS.to_vec(),
            restriction: Restriction::All,
            reversed: false,
            limit: None,
            least: None,
        };
        let int = |value: i32| Some(Bytes::copy_from_slice(&value.to_be_bytes()));
        for model in &mut models {
            let marker = Effect::Marker { timestamp: 1, expiry: None };
            let rows = Target::Rows(Restriction::Tuples(None, Some(((1, 0), true))));
            model.written(1, String::new(), &[(rows, marker)], Outcome::Acknowledged);
        }
        let mut c = [0, 0];
        pages.iter().enumerate().all(|(at, page)| {
            let mut cells = Vec::new();
            for number in *page {
                let place = (number - 1).clamp(0, 1) as usize;
                cells.extend([int(*number), int(c[place]), int(0), None, None, None, None]);
                c[place] += 1;
            }
            let paging_state = (at + 1 < pages.len()).then(Bytes::new);
            let page = starling_query::plan::Page { width: 7, cells, paging_state };
            read.check(&page, NOW, |place, check| check(&mut models[place], true)).is_ok()
        })
    }

    #[test]
    fn partitions_must_be_complete_and_contiguous() {
        for right in [&[&[1, 1, 2, 2][..]][..], &[&[2, 2, 1, 1]], &[&[1], &[1], &[], &[2, 2]], &[&[2, 2, 1], &[1]]] {
            assert!(passes(right), "{right:?}");
        }
        for wrong in [&[&[1, 1][..]][..], &[&[1, 2, 2]], &[&[1, 2], &[2, 1]], &[&[1, 1, 2, 2, 3]], &[&[]]] {
            assert!(!passes(wrong), "{wrong:?}");
        }
    }
}
