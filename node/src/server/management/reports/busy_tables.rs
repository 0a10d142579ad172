//! Chooses the tables that have metrics of their own. Each table adds about 20 series, so thousands of tables would overload Prometheus.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use starling_storage::model::TableId;

use super::Reports;

/// The scores change at most this often, so that the series do not come and go with each scrape.
const SCORING_INTERVAL: Duration = Duration::from_secs(60);
/// Each scoring takes this fraction off the old scores. A request counts half after about ten minutes.
const DECAY_DIVISOR: u64 = 16;

/// A table's state at one moment.
#[derive(Clone, Copy, Debug)]
struct Usage {
    /// The requests that this node has coordinated since it started.
    requests: u64,
    disk_bytes: u64,
}

/// For each table, its recent requests and its usage at the last scoring.
#[derive(Debug, Default)]
struct Scores(BTreeMap<TableId, (u64, Usage)>);

impl Scores {
    fn update(&mut self, tables: &[(TableId, Usage)]) {
        let score = |&(table, usage): &(TableId, Usage)| {
            let (score, before) = self.0.get(&table).map_or((0, 0), |(score, before)| (*score, before.requests));
            (table, (score - score.div_ceil(DECAY_DIVISOR) + usage.requests.saturating_sub(before), usage))
        };
        self.0 = tables.iter().map(score).collect();
    }

    /// The busiest of these tables. Among equally busy tables, the larger and then the older tables come first.
    fn busiest(&self, mut tables: Vec<TableId>, count: usize) -> BTreeSet<TableId> {
        let rank = |table: &TableId| self.0.get(table).map_or((0, 0), |(score, usage)| (*score, usage.disk_bytes));
        tables.sort_by_cached_key(|table| (Reverse(rank(table)), *table));
        tables.into_iter().take(count).collect()
    }
}

/// The scores, and the time of the last scoring.
#[derive(Default)]
pub(super) struct BusyTables(Mutex<(Scores, Option<Instant>)>);

impl Reports {
    /// The tables and views that have metrics of their own, and the number of omitted tables.
    pub(crate) fn tables_with_metrics(&self) -> (BTreeSet<TableId>, usize) {
        let Some(cluster) = self.node.cluster_state() else { return Default::default() };
        let all = Vec::from_iter(cluster.tables_and_views().map(|table| table.table.id));
        let limit = self.node.running_settings().metrics_tables_max.get() as usize;
        let Some(omitted) = all.len().checked_sub(limit).filter(|omitted| *omitted > 0) else {
            return (all.into_iter().collect(), 0);
        };
        let (scores, scored_at) = &mut *self.busy_tables.0.lock();
        if scored_at.is_none_or(|at| at.elapsed() >= SCORING_INTERVAL) {
            let usages = cluster.tables_and_views().map(|table| {
                let counters = self.node.statistics().statements.table(table.table.id);
                let requests = counters.reads.values().count() + counters.writes.values().count();
                (table.table.id, Usage { requests, disk_bytes: self.survey.of(table).disk_bytes })
            });
            scores.update(&Vec::from_iter(usages));
            *scored_at = Some(Instant::now());
        }
        (scores.busiest(all, limit), omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_has_become_busy_replaces_a_table_that_was_busy() {
        let (mut scores, ids) = (Scores::default(), [1, 2, 3, 4].map(TableId));
        let mut shown_after = |requests: [u64; 4]| {
            let usage = |index: usize| Usage { requests: requests[index], disk_bytes: if index == 2 { 9 } else { 0 } };
            scores.update(&Vec::from_iter((0..4).map(|index| (ids[index], usage(index)))));
            [1, 2].map(|count| Vec::from_iter(scores.busiest(ids.to_vec(), count).into_iter().map(|id| id.0)))
        };
        assert_eq!(shown_after([0, 1_000, 0, 0]), [vec![2], vec![2, 3]]);
        assert_eq!(shown_after([0, 1_000, 0, 50]), [vec![2], vec![2, 4]]);
        let minutes = (2..60).position(|minute| shown_after([0, 1_000, 0, 50 * minute])[0] == [4]);
        assert!(minutes.is_some_and(|minutes| minutes < 15), "{minutes:?}");
    }
}
