//! The thread that purges tombstones, expired cells and dropped columns. It gives each table's pass a step in turn, so that a
//! large table does not hold up the others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_assembly::Node;
use starling_catalog::schema::Table;
use starling_storage::model::TableRef;
use starling_storage::store::{PurgePass, StoreError};

use super::background::BackgroundThread;

/// Interval at which the thread looks for tables that are due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A table with a short `gc_grace_seconds` is purged twice in that time, but at most this often.
const INTERVAL_MIN: Duration = Duration::from_secs(5);
/// The thread pauses this many times as long as it works, so it uses a fifth of a core. A pass that is still running when
/// the next one is due gets no pauses: otherwise the garbage could grow without limit.
const PAUSE_FACTOR: u32 = 4;

/// Starts the thread. `interval` is the longest time between two passes over a table.
pub fn start(node: Arc<Node>, interval: Duration) -> std::io::Result<BackgroundThread> {
    let mut purger = Purger { node, interval, tables: BTreeMap::new(), passes: VecDeque::new(), polled_at: None };
    BackgroundThread::repeat("purge", move || purger.turn())
}

struct Purger {
    node: Arc<Node>,
    interval: Duration,
    tables: BTreeMap<TableRef, TableState>,
    /// The passes in flight. The first one has the next step.
    passes: VecDeque<PurgePass>,
    polled_at: Option<Instant>,
}

#[derive(Default)]
struct TableState {
    name: String,
    /// When the last pass began.
    begun_at: Option<Instant>,
    interval: Duration,
    /// The number of dropped columns when the last pass began.
    dropped_columns: usize,
    is_in_flight: bool,
    /// The number of damaged places that the pass in flight has found.
    damaged: usize,
}

impl TableState {
    fn is_due(&self) -> bool {
        self.begun_at.is_none_or(|begun_at| begun_at.elapsed() >= self.interval)
    }
}

impl Purger {
    /// Does one step. Returns the pause until the next one.
    fn turn(&mut self) -> Duration {
        let began = Instant::now();
        if self.polled_at.is_none_or(|polled_at| polled_at.elapsed() >= POLL_INTERVAL) {
            self.polled_at = Some(began);
            self.begin_due_passes();
        }
        let Some(mut pass) = self.passes.pop_front() else { return POLL_INTERVAL };
        let outcome = self.node.purge_some(&mut pass);
        let state = self.tables.entry(pass.table()).or_default();
        match outcome {
            Ok(progress) => state.damaged += progress.damaged,
            Err(error) => log_failure(&state.name, &error),
        }
        let is_late = state.is_due();
        if pass.is_done() {
            state.is_in_flight = false;
            if state.damaged > 0 {
                let places = std::mem::take(&mut state.damaged);
                tracing::error!(table = state.name, places, "purging skipped data that cannot be read");
            }
        } else {
            self.passes.push_back(pass);
        }
        if is_late { Duration::ZERO } else { (began.elapsed() * PAUSE_FACTOR).min(POLL_INTERVAL) }
    }

    fn begin_due_passes(&mut self) {
        let Some(view) = self.node.view() else { return };
        self.tables.retain(|known, _| view.table(known.id).is_some_and(|table| table.table == *known));
        for table in view.user_tables() {
            let state = self.tables.entry(table.table).or_default();
            state.interval = pass_interval(table, self.interval);
            let dropped_columns = (table.next_column_id as usize).saturating_sub(table.columns.len());
            if state.is_in_flight || !(state.is_due() || dropped_columns != state.dropped_columns) {
                continue;
            }
            state.name = format!("{}.{}", table.keyspace, table.name);
            (state.begun_at, state.dropped_columns) = (Some(Instant::now()), dropped_columns);
            match self.node.begin_purge(table) {
                Ok(pass) => {
                    state.is_in_flight = true;
                    self.passes.push_back(pass);
                }
                Err(error) => log_failure(&state.name, &error),
            }
        }
    }
}

fn pass_interval(table: &Table, longest: Duration) -> Duration {
    (Duration::from_secs(table.options.gc_grace_s.into()) / 2).max(INTERVAL_MIN).min(longest)
}

fn log_failure(table: &str, error: &StoreError) {
    // A refusal means that the table was dropped or truncated.
    if !matches!(error, StoreError::Refused(_)) {
        tracing::warn!(table, "purging has failed, and continues with the next pass: {error}");
    }
}
