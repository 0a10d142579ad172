//! Checks the pages of a read against the model.

use super::decode::{QueryResult, Row};
use super::effect::Content;
use super::model::{Model, Question, TimeWindow};
use super::reads::{Query, Read};
use super::restriction::Restriction;
use super::table::Column;

/// Maximum number of open writes for which all combinations are checked together.
const TOGETHER_MAX: usize = 6;

/// State of a read between its pages.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    rows: usize,
    /// Index of the next row in the order of the read.
    next: usize,
    /// `c` of the last group of a `GROUP BY c`.
    group: Option<i32>,
    pub pages: usize,
}

/// A page, and the circumstances of the read.
pub struct Page<'a> {
    pub answer: &'a QueryResult,
    pub has_more: bool,
    pub now: TimeWindow,
    /// Whether reads at this level are monotonic: later reads return what this one did.
    pub settles: bool,
    /// Whether the partition is within the size up to which a page shows each write whole.
    pub is_atomic: bool,
}

fn fits(columns: &[Column], row: &Row, content: &Content) -> bool {
    content.is_there
        && columns.iter().all(|column| match column {
            Column::V => content.value == row.value,
            Column::M => content.map == row.map,
            Column::T => content.set == row.set,
            Column::B => content.blob == row.blob,
            Column::Written => content.written == row.written,
            Column::S => true,
        })
}

/// Whether a row passes the condition `v >= least`.
fn passes(least: Option<i64>, content: &Content) -> bool {
    content.is_there && least.is_none_or(|least| content.value.is_some_and(|value| value >= least))
}

/// Indexes of the rows that a restriction selects, in the order of the read.
fn walk(model: &Model, restriction: &Restriction, reversed: bool) -> Vec<usize> {
    let keys = model.keys().iter().enumerate();
    let mut walk: Vec<usize> = keys.filter(|(_, key)| restriction.contains(**key)).map(|(at, _)| at + 1).collect();
    if reversed {
        walk.reverse();
    }
    walk
}

impl Model {
    /// Checks a page, and updates the model with what it proves. `Err` says what is wrong.
    pub fn check(&mut self, read: &Read, progress: &mut Progress, page: &Page<'_>) -> Result<(), String> {
        progress.pages += 1;
        match (&read.query, page.answer) {
            (Query::Rows { .. }, QueryResult::Rows(rows)) => {
                if is_whole(read, page, self.keys().len()) && progress.pages == 1 {
                    self.check_together(read, rows, page)?;
                } else {
                    self.read_in_part();
                }
                self.check_rows(read, progress, rows, page)
            }
            (Query::Distinct, QueryResult::Distinct(fixed)) => {
                self.read_in_part();
                self.check_distinct(*fixed, page)
            }
            (Query::Count { restriction }, QueryResult::Count(count)) => {
                self.read_in_part();
                self.check_count(restriction, *count, page.now)
            }
            (Query::Groups { restriction }, QueryResult::Groups(groups)) => {
                self.read_in_part();
                self.check_groups(restriction, progress, groups, page)
            }
            _ => Err("an answer to another question".into()),
        }
    }

    fn check_rows(
        &mut self,
        read: &Read,
        progress: &mut Progress,
        rows: &[Row],
        page: &Page<'_>,
    ) -> Result<(), String> {
        let Query::Rows { columns, restriction, reversed, limit, least } = &read.query else { return Ok(()) };
        let walk = walk(self, restriction, *reversed);
        if read.page_size.is_some_and(|size| rows.len() > size as usize) {
            return Err(format!("{} rows in a page of {:?}", rows.len(), read.page_size));
        }
        for row in rows {
            progress.rows += 1;
            if limit.is_some_and(|limit| progress.rows > limit) {
                return Err(format!("{} rows, more than the limit", progress.rows));
            }
            let Some(key) = row.key else {
                if least.is_some() {
                    return Err(format!("{row:?}, which does not pass the filter"));
                }
                progress.next = walk.len();
                self.check_static_alone(columns, restriction, row, progress, page)?;
                continue;
            };
            let left = &walk[progress.next..];
            let found = left.iter().position(|spot| self.keys()[*spot - 1] == key);
            let ahead = found.ok_or_else(|| format!("row {key:?}, which is out of order, double, or not asked for"))?;
            let (skipped, spot) = (left[..ahead].to_vec(), left[ahead]);
            progress.next += ahead + 1;
            self.must_be_absent(&skipped, *least, page)?;
            if !self
                .learn(spot, page.now, page.settles, |content| passes(*least, content) && fits(columns, row, content))
            {
                return Err(format!("{row:?}; {}", self.describe(spot, page.now)));
            }
            if columns.contains(&Column::S) {
                self.must_be_fixed(row.fixed, page)?;
            }
        }
        if page.has_more || limit.is_some_and(|limit| progress.rows >= limit) {
            return Ok(());
        }
        self.must_be_absent(&walk[progress.next..], *least, page)?;
        if progress.rows == 0 && *restriction == Restriction::All && least.is_none() {
            self.must_be_fixed(None, page)?;
        }
        Ok(())
    }

    fn must_be_absent(&mut self, spots: &[usize], least: Option<i64>, page: &Page<'_>) -> Result<(), String> {
        for spot in spots {
            if !self.learn(*spot, page.now, page.settles, |content| !passes(least, content)) {
                return Err(format!("a row is missing; {}", self.describe(*spot, page.now)));
            }
        }
        Ok(())
    }

    fn must_be_fixed(&mut self, fixed: Option<i64>, page: &Page<'_>) -> Result<(), String> {
        if self.learn(0, page.now, page.settles, |content| content.value == fixed) {
            return Ok(());
        }
        Err(format!("s = {fixed:?}; {}", self.describe(0, page.now)))
    }

    /// Checks a row without a clustering key, which is right only if the partition has nothing but static columns.
    fn check_static_alone(
        &mut self,
        columns: &[Column],
        restriction: &Restriction,
        row: &Row,
        progress: &Progress,
        page: &Page<'_>,
    ) -> Result<(), String> {
        if *restriction != Restriction::All || progress.rows != 1 {
            return Err(format!("{row:?}, a row without a key where there are none"));
        }
        if row.value.is_some() || !row.map.is_empty() || !row.set.is_empty() {
            return Err(format!("{row:?}, a row without a key but with more than static columns"));
        }
        let all: Vec<usize> = (1..=self.keys().len()).collect();
        self.must_be_absent(&all, None, page)?;
        let fixed = row.fixed;
        let is_asked_for = columns.contains(&Column::S);
        let fits = |content: &Content| content.is_there && (!is_asked_for || content.value == fixed);
        if self.learn(0, page.now, page.settles, fits) {
            return Ok(());
        }
        Err(format!("{row:?} alone; {}", self.describe(0, page.now)))
    }

    fn check_distinct(&mut self, fixed: Option<Option<i64>>, page: &Page<'_>) -> Result<(), String> {
        self.must_be_fixed(fixed.flatten(), page)?;
        let all: Vec<usize> = (1..=self.keys().len()).collect();
        match fixed {
            None => self.must_be_absent(&all, None, page),
            Some(None) if self.counts(&all, page.now).1 == 0 => Err("a partition that holds nothing".into()),
            Some(_) => Ok(()),
        }
    }

    /// The lowest and the highest number of these rows that may exist.
    fn counts(&self, spots: &[usize], now: TimeWindow) -> (usize, usize) {
        let mut counts = (0, 0);
        for spot in spots {
            let shows = self.possibilities(*spot, now).shows;
            let any = |wanted: bool| shows.as_ref().is_none_or(|s| s.iter().any(|(_, c)| c.is_there == wanted));
            counts.0 += usize::from(!any(false));
            counts.1 += usize::from(any(true));
        }
        counts
    }

    fn check_count(&mut self, restriction: &Restriction, count: i64, now: TimeWindow) -> Result<(), String> {
        let (low, high) = self.counts(&walk(self, restriction, false), now);
        let fixed = self.possibilities(0, now).shows;
        let may_be_fixed = |wanted: bool| {
            let shows = fixed.as_ref();
            *restriction == Restriction::All
                && shows.is_none_or(|s| s.iter().any(|(_, content)| content.is_there == wanted))
        };
        // A partition with static columns alone counts as one row.
        let least = if low == 0 && *restriction == Restriction::All && !may_be_fixed(false) { 1 } else { low };
        let most = if high == 0 && may_be_fixed(true) { 1 } else { high };
        if usize::try_from(count).is_ok_and(|count| (least..=most).contains(&count)) {
            return Ok(());
        }
        Err(format!("count {count}, expected {least} to {most} at {} to {} s", now.earliest_s, now.latest_s))
    }

    /// Checks `GROUP BY c`: each group once, in order, with a possible number of rows.
    fn check_groups(
        &mut self,
        restriction: &Restriction,
        progress: &mut Progress,
        groups: &[(Option<i32>, i64)],
        page: &Page<'_>,
    ) -> Result<(), String> {
        let walk = walk(self, restriction, false);
        for (c, count) in groups {
            progress.rows += 1;
            let Some(c) = c else {
                let is_right = *count == 1 && progress.rows == 1 && *restriction == Restriction::All;
                let is_alone = is_right && self.learn(0, page.now, false, |content| content.is_there);
                if !is_alone {
                    return Err(format!("a group of {count} without a key; {}", self.describe(0, page.now)));
                }
                self.must_be_absent(&walk, None, page)?;
                progress.next = walk.len();
                continue;
            };
            let is_of_group = |spot: &usize| self.keys()[*spot - 1].0 == *c;
            if progress.group.replace(*c) == Some(*c) && progress.pages > 1 {
                // The previous page ended within this group, and a row of it that was open has become visible since.
                let all: Vec<usize> = walk.iter().copied().filter(is_of_group).collect();
                let (low, high) = self.counts(&all, page.now);
                if low < high && usize::try_from(*count).is_ok_and(|count| count <= high) {
                    continue;
                }
            }
            let left = &walk[progress.next..];
            let first = left.iter().position(is_of_group).ok_or_else(|| {
                let own = walk.iter().filter(|spot| is_of_group(spot)).map(|spot| self.describe(*spot, page.now));
                format!("group {c} of {count} out of order, or double; {}", own.collect::<Vec<_>>().join("; "))
            })?;
            let own = left[first..].iter().take_while(|spot| is_of_group(spot)).count();
            let (skipped, own) = (left[..first].to_vec(), left[first..first + own].to_vec());
            progress.next += first + own.len();
            self.must_be_absent(&skipped, None, page)?;
            let (low, high) = self.counts(&own, page.now);
            if !usize::try_from(*count).is_ok_and(|count| (low.max(1)..=high).contains(&count)) {
                return Err(format!("group {c} of {count} rows, expected {low} to {high}"));
            }
        }
        if page.has_more {
            return Ok(());
        }
        self.must_be_absent(&walk[progress.next..], None, page)?;
        if progress.rows == 0 && *restriction == Restriction::All {
            self.must_be_fixed(None, page)?;
        }
        Ok(())
    }

    /// Checks that writes are atomic within the partition: a read of all of it sees each write completely or not at
    /// all.
    fn check_together(&mut self, read: &Read, rows: &[Row], page: &Page<'_>) -> Result<(), String> {
        let Query::Rows { columns, .. } = &read.query else { return Ok(()) };
        let whole = self.whole();
        if whole.is_empty() || whole.len() > TOGETHER_MAX {
            return Ok(());
        }
        let mut allowed: Vec<u32> = (0..1 << whole.len()).collect();
        for spot in 0..=self.keys().len() {
            let row = spot.checked_sub(1).map(|at| rows.iter().find(|row| row.key == Some(self.keys()[at])));
            let fixed = rows.first().and_then(|row| row.fixed);
            let possibilities = self.possibilities(spot, page.now);
            let Some(shows) = possibilities.shows else { continue };
            let fitting = shows.iter().filter(|(_, content)| match row {
                None => !columns.contains(&Column::S) || content.value == fixed,
                Some(None) => !content.is_there,
                Some(Some(row)) => fits(columns, row, content),
            });
            let answers: Vec<u32> = fitting.map(|(answers, _)| *answers).collect();
            // For each write, its bit in the answers of this row.
            let bit = |write: &u32| possibilities.questions.iter().position(|q| *q == Question::Counts(*write));
            let bits: Vec<Option<usize>> = whole.iter().map(bit).collect();
            let agrees = |choice: u32, answers: u32| {
                bits.iter().enumerate().all(|(at, bit)| bit.is_none_or(|bit| choice >> at & 1 == answers >> bit & 1))
            };
            allowed.retain(|choice| answers.is_empty() || answers.iter().any(|answers| agrees(*choice, *answers)));
        }
        let Some(always) = allowed.iter().copied().reduce(|a, b| a & b) else {
            let spots: Vec<String> = (0..=self.keys().len()).map(|spot| self.describe(spot, page.now)).collect();
            return Err(format!("a write is seen in part: {rows:?}; {}", spots.join("; ")));
        };
        for (at, write) in whole.iter().enumerate().filter(|_| page.settles) {
            if always >> at & 1 == 1 {
                self.make_certain(*write);
            }
        }
        Ok(())
    }
}

/// Whether the read covers the whole partition in one atomic page without limits.
fn is_whole(read: &Read, page: &Page<'_>, keys: usize) -> bool {
    let Query::Rows { restriction, limit, least, .. } = &read.query else { return false };
    let is_unlimited = limit.is_none() && least.is_none() && read.page_size.is_none_or(|size| size as usize > keys + 1);
    *restriction == Restriction::All && is_unlimited && !page.has_more && page.is_atomic
}
