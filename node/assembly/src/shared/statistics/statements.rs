//! Counters for each statement, by its fingerprint, and for each table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_query::plan::Prepared;
use starling_sharded_lock::ShardedLock;
use starling_storage::model::TableId;

use super::fingerprint::{fingerprint, without_values};
use crate::shared::cluster_state::ClusterState;
use crate::shared::depths::Depth;
use crate::shared::metrics::Histogram;

/// Maximum number of fingerprints. Further statements count only for their tables, until room has been made.
const STATEMENTS_MAX: usize = 2_048;
/// Room is made once in this many statements that found none, because that takes a pass over all fingerprints.
const MISSES_PER_EVICTION: u64 = 256;

/// The requests for one table.
#[derive(Debug, Default)]
pub struct TableStats {
    /// Durations of reads.
    pub reads: Histogram,
    /// Durations of writes. A batch counts for the table of its first statement.
    pub writes: Histogram,
    /// Requests that have failed.
    pub errors: AtomicU64,
    /// Tombstones that reads have passed.
    pub tombstones_read: AtomicU64,
}

/// The executions of one statement.
#[derive(Debug)]
pub struct StatementStats {
    /// The statement's fingerprint, which is the same on all nodes.
    pub fingerprint: u64,
    /// The statement without its values.
    pub text: String,
    /// The keyspace of its table.
    pub keyspace: String,
    /// The name of its table.
    pub table_name: String,
    /// Number of executions. Each page counts.
    pub executions: AtomicU64,
    /// Executions that have failed.
    pub errors: AtomicU64,
    /// Rows returned.
    pub rows: AtomicU64,
    /// Sum of the durations, in microseconds.
    pub total_us: AtomicU64,
    /// The longest duration, in microseconds.
    pub max_us: AtomicU64,
    pub(crate) table: Arc<TableStats>,
    table_id: TableId,
    is_read: bool,
}

impl StatementStats {
    /// Counts an execution. `rows` is `None` if it has failed.
    pub(crate) fn record(&self, duration_us: u64, rows: Option<u64>) {
        self.executions.fetch_add(1, Ordering::Relaxed);
        self.total_us.fetch_add(duration_us, Ordering::Relaxed);
        if duration_us > self.max_us.load(Ordering::Relaxed) {
            self.max_us.fetch_max(duration_us, Ordering::Relaxed);
        }
        if self.is_read { &self.table.reads } else { &self.table.writes }.record(duration_us);
        match rows {
            Some(0) => {}
            Some(rows) => _ = self.rows.fetch_add(rows, Ordering::Relaxed),
            None => {
                self.errors.fetch_add(1, Ordering::Relaxed);
                self.table.errors.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// The counters of all statements that read or write user tables.
#[derive(Default)]
pub struct Statements {
    by_fingerprint: ShardedLock<BTreeMap<u64, Arc<StatementStats>>>,
    tables: Mutex<BTreeMap<TableId, Arc<TableStats>>>,
    /// Number of times that a new fingerprint found no room.
    pub untracked: AtomicU64,
}

impl Statements {
    /// The counters of a statement; `None` unless it reads or writes a user table.
    pub(crate) fn of(&self, text: &str, prepared: &Prepared) -> Option<Arc<StatementStats>> {
        let table = prepared.first_user_table().filter(|_| prepared.explain.is_none())?;
        let key = fingerprint(text, table.table.id.0.into());
        Some(self.find_or_add(key, table, prepared.is_read(), || without_values(text)))
    }

    /// The counters of the BATCH messages that begin with this statement.
    pub(crate) fn of_batch(&self, first: &StatementStats, table: &Table) -> Arc<StatementStats> {
        self.find_or_add(!first.fingerprint, table, false, || format!("BEGIN BATCH {}; ... APPLY BATCH", first.text))
    }

    fn find_or_add(
        &self,
        key: u64,
        table: &Table,
        is_read: bool,
        text: impl FnOnce() -> String,
    ) -> Arc<StatementStats> {
        if let Some(known) = self.by_fingerprint.read().get(&key) {
            return known.clone();
        }
        let [executions, errors, rows, total_us, max_us] = Default::default();
        let new = Arc::new(StatementStats {
            fingerprint: key,
            text: text(),
            keyspace: table.keyspace.clone(),
            table_name: table.name.clone(),
            executions,
            errors,
            rows,
            total_us,
            max_us,
            table: self.table(table.table.id),
            table_id: table.table.id,
            is_read,
        });
        let mut all = self.by_fingerprint.write();
        if all.len() >= STATEMENTS_MAX
            && self.untracked.fetch_add(1, Ordering::Relaxed).is_multiple_of(MISSES_PER_EVICTION)
        {
            evict_cheapest(&mut all);
        }
        if all.len() >= STATEMENTS_MAX { new } else { all.entry(key).or_insert(new).clone() }
    }

    /// The counters of a table.
    pub fn table(&self, id: TableId) -> Arc<TableStats> {
        self.tables.lock().entry(id).or_default().clone()
    }

    /// The counters of all known statements.
    pub fn all(&self) -> Vec<Arc<StatementStats>> {
        self.by_fingerprint.read().values().cloned().collect()
    }

    /// The number of fingerprints, and its limit.
    pub fn depth(&self) -> Depth {
        Depth::new(self.by_fingerprint.read().len(), STATEMENTS_MAX)
    }

    /// Forgets the counters of dropped tables.
    pub fn forget_dropped(&self, cluster: &ClusterState) {
        self.tables.lock().retain(|id, _| cluster.table(*id).is_some());
        self.by_fingerprint.write().retain(|_, statement| cluster.table(statement.table_id).is_some());
    }
}

/// Removes the half of the fingerprints that has taken the least time. Those of prepared and running statements stay.
fn evict_cheapest(all: &mut BTreeMap<u64, Arc<StatementStats>>) {
    let idle = all.values().filter(|statement| Arc::strong_count(statement) == 1);
    let mut idle: Vec<(u64, u64)> =
        idle.map(|each| (each.total_us.load(Ordering::Relaxed), each.fingerprint)).collect();
    idle.sort_unstable();
    for (_, key) in idle.iter().take(STATEMENTS_MAX / 2) {
        all.remove(key);
    }
}
