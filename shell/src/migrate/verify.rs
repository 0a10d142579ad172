//! Compares both clusters row by row, and names the partitions that differ. [`equality`] decides whether two rows are equal.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starling_driver::{Bytes, DriverError, PreparedStatement};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::layout::{Layout, SelectedRow};
use super::ranges::{RANGES, Scan, bounds};
use super::{Clusters, counted, equality, printable};
use crate::copy::progress_bar;

/// Maximum number of differing partitions in one range that are read again and named. Further ones are only counted.
const NAMED_PER_RANGE_MAX: usize = 200;
/// Pause before a differing partition is read again. It lets writes in flight reach both clusters, and TTLs end on both.
const RECHECK_PAUSE: Duration = Duration::from_secs(3);

/// Returns whether all tables are equal.
pub(super) async fn run(clusters: &Clusters, tables: &[Layout], parallel: usize) -> Result<bool, String> {
    let (mut rows, mut differing) = (0, 0);
    for layout in tables {
        if layout.check_target(&clusters.target).await?.descending != layout.descending {
            return Err(format!(
                "the table {} has another clustering order on the target, so it cannot be compared",
                layout.name
            ));
        }
        let found =
            compare_table(clusters, layout, parallel).await.map_err(|error| format!("{}: {error}", layout.name))?;
        found.named.iter().for_each(|line| say!("{}: {}", layout.name, printable(line)));
        let count = found.named.len() as u64 + found.unnamed;
        let verdict =
            if count == 0 { "equal".to_owned() } else { format!("{} with differences", counted(count, "partition")) };
        say!("{}: {} on the source, {verdict}", layout.name, counted(found.counts.rows, "row"));
        if found.counts.with_other_write_times > 0 {
            let rows = counted(found.counts.with_other_write_times, "row");
            say!("{}: {rows} with equal values but other write times", layout.name);
        }
        (rows, differing) = (rows + found.counts.rows, differing + count);
    }
    match differing {
        0 => say!("The clusters are equal: {} in {}.", counted(rows, "row"), counted(tables.len() as u64, "table")),
        _ => say!("The clusters differ in {}.", counted(differing, "partition")),
    }
    Ok(differing == 0)
}

#[derive(Default)]
struct Counts {
    /// The rows on the source.
    rows: u64,
    /// The equal rows whose write times differ. That happens if the application writes to both clusters without timestamps.
    with_other_write_times: u64,
}

#[derive(Default)]
struct Findings {
    counts: Counts,
    /// A line for each partition that differs.
    named: Vec<String>,
    unnamed: u64,
}

struct Comparer {
    clusters: Clusters,
    layout: Layout,
    /// The same statement on the source and on the target.
    selects: [PreparedStatement; 2],
    /// Limits the number of ranges that are read at a time.
    turns: Semaphore,
}

async fn compare_table(clusters: &Clusters, layout: &Layout, parallel: usize) -> Result<Findings, DriverError> {
    let select = layout.select_range();
    let selects = [clusters.source.prepare(&select).await?, clusters.target.prepare(&select).await?];
    let comparer = Arc::new(Comparer {
        clusters: clusters.clone(),
        layout: layout.clone(),
        selects,
        turns: Semaphore::new(parallel),
    });
    let mut tasks: JoinSet<_> = (0..RANGES).map(|range| comparer.clone().compare_range(range)).collect();
    let (mut all, bar) = (Findings::default(), progress_bar(Some(RANGES as u64)));
    while let Some(found) = tasks.join_next().await {
        let found = found.map_err(|error| DriverError::Protocol(format!("a comparison has failed: {error}")))??;
        all.counts.rows += found.counts.rows;
        all.counts.with_other_write_times += found.counts.with_other_write_times;
        all.unnamed += found.unnamed;
        all.named.extend(found.named);
        bar.set_message(format!("{}: {}", layout.name, counted(all.counts.rows, "row")));
        bar.inc(1);
    }
    bar.finish_and_clear();
    all.named.sort();
    Ok(all)
}

impl Comparer {
    async fn compare_range(self: Arc<Self>, range: usize) -> Result<Findings, DriverError> {
        let (mut found, mut suspects) = (Findings::default(), Vec::new());
        let turn = self.turns.acquire().await;
        found.counts = self
            .compare(bounds(range), |token, _| match suspects.len() {
                NAMED_PER_RANGE_MAX => found.unnamed += 1,
                _ => suspects.push(token),
            })
            .await?;
        drop(turn);
        if !suspects.is_empty() {
            tokio::time::sleep(RECHECK_PAUSE).await;
        }
        let _turn = self.turns.acquire().await;
        for token in suspects {
            self.compare([token, token], |_, line| found.named.push(line)).await?;
        }
        Ok(found)
    }

    /// Calls `on_difference` with the token and a description of each partition that differs. Two partitions very rarely share a
    /// token; they are then compared together.
    async fn compare(
        &self,
        bounds: [i64; 2],
        mut on_difference: impl FnMut(i64, String),
    ) -> Result<Counts, DriverError> {
        let rows = |session, select| Rows::new(Scan { session, select, layout: &self.layout, bounds });
        let (mut sources, mut targets) =
            (rows(&self.clusters.source, &self.selects[0]), rows(&self.clusters.target, &self.selects[1]));
        // The token of the last pair of rows, and the last token that was reported.
        let (mut counts, mut previous, mut reported) = (Counts::default(), None, None);
        loop {
            let (source, target) = tokio::try_join!(sources.token(), targets.token())?;
            let Some(token) = source.into_iter().chain(target).min() else { return Ok(counts) };
            let (source, target) = (sources.take(token), targets.take(token));
            counts.rows += u64::from(source.is_some());
            let is_first = previous.replace(token) != Some(token);
            let (row, problem) = match (&source, &target) {
                (Some(source), Some(target)) if equality::are_equal(&self.layout, source, target) => {
                    counts.with_other_write_times +=
                        u64::from(!equality::have_same_write_times(&self.layout, source, target));
                    continue;
                }
                (Some(row), None) if is_first => (row, "is missing on the target"),
                (None, Some(row)) if is_first => (row, "is only on the target"),
                (Some(row), _) | (_, Some(row)) => (row, "differs"),
                (None, None) => continue,
            };
            if reported.replace(token) != Some(token) {
                let key = self.layout.key_text(&row.key[..self.layout.partition_key_length]);
                on_difference(token, format!("the partition {key} {problem}"));
            }
        }
    }
}

/// The rows of a scan. It holds one page at a time, however large a partition is.
struct Rows<'a> {
    scan: Scan<'a>,
    page: VecDeque<SelectedRow>,
    position: Option<Bytes>,
    has_more: bool,
}

impl<'a> Rows<'a> {
    fn new(scan: Scan<'a>) -> Self {
        Rows { scan, page: VecDeque::new(), position: None, has_more: true }
    }

    /// The token of the next row.
    async fn token(&mut self) -> Result<Option<i64>, DriverError> {
        while self.page.is_empty() && self.has_more {
            let (rows, next) = self.scan.page(self.position.take()).await?;
            (self.page, self.has_more, self.position) = (rows.into(), next.is_some(), next);
        }
        Ok(self.page.front().map(|row| row.token))
    }

    /// The next row, if it has this token.
    fn take(&mut self, token: i64) -> Option<SelectedRow> {
        self.page.pop_front_if(|row| row.token == token)
    }
}
