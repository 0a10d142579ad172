//! The job that builds secondary indexes, sweeps their stale entries and deletes dropped indexes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use starling_assembly::LocalIndex;
use starling_assembly::background::{BuildReading, Step};
use starling_cluster::LogPosition;
use starling_storage::store::IndexStep;

use crate::server::machine::process::clock;
use crate::server::management::reports::Reports;
use crate::server::platform::job_runner::Job;

/// Interval at which the job looks for work, and at the state of its builds.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// For `ACTIVE_TIME` after a step, the job looks this often instead. Each vector search reads the rows that were written meanwhile.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_millis(25);
const ACTIVE_TIME: Duration = Duration::from_millis(250);

pub fn job(reports: &Arc<Reports>) -> Box<dyn Job> {
    Box::new(Indexer {
        reports: reports.clone(),
        builds: BTreeMap::new(),
        position: None,
        readings: None,
        look_at: None,
        worked_at: None,
    })
}

struct Indexer {
    reports: Arc<Reports>,
    /// The indexes that are being built, each with the share that is done.
    builds: BTreeMap<String, f64>,
    /// The first and the latest reading of those builds together.
    readings: Option<[BuildReading; 2]>,
    /// The entry of the epoch log at the last step.
    position: Option<LogPosition>,
    /// When `builds` is updated next; `None` if nothing was built since the last update.
    look_at: Option<Instant>,
    worked_at: Option<Instant>,
}

impl Job for Indexer {
    fn step(&mut self, _: &dyn Fn() -> bool) -> Result<Step> {
        let position = self.reports.node.cluster_state().map(|cluster| cluster.metadata.position);
        let is_due = self.look_at.take_if(|at| *at <= Instant::now()).is_some();
        if std::mem::replace(&mut self.position, position) != position || is_due {
            self.log_builds();
        }
        let step = self.reports.node.maintain_indexes(self.reports.world.disk.is_low());
        let is_active = self.worked_at.is_some_and(|at| at.elapsed() < ACTIVE_TIME);
        let pause = if is_active { ACTIVE_POLL_INTERVAL } else { POLL_INTERVAL };
        let is_urgent =
            match step.context("building, sweeping or deleting an index has failed, and will be tried again")? {
                IndexStep::Idle if self.builds.is_empty() => return Ok(Step::Idle(pause)),
                IndexStep::Idle => return Ok(Step::Waiting(POLL_INTERVAL)),
                IndexStep::Built => {
                    self.look_at.get_or_insert_with(|| Instant::now() + POLL_INTERVAL);
                    false
                }
                // With pauses in a late sweep, the index could grow without limit.
                IndexStep::Swept { is_late } => is_late,
                IndexStep::Dropped => true,
            };
        self.worked_at = Some(Instant::now());
        Ok(Step::Worked { bytes: 0, is_urgent })
    }

    fn progress(&self) -> Option<String> {
        let (name, done) = self.builds.first_key_value()?;
        let outlook = self.readings.map(|[first, last]| last.outlook_since(first)).unwrap_or_default();
        Some(format!("{name} {:.0}%, indexes left: {}{outlook}", done * 100.0, self.builds.len()))
    }
}

impl Indexer {
    /// Logs the builds that have begun or ended since the last call.
    fn log_builds(&mut self) {
        let mut before = std::mem::take(&mut self.builds);
        let count = before.len();
        for LocalIndex { table, index, status } in self.reports.node.indexes() {
            let index = format!("{}.{}", table.keyspace, index.name);
            match (before.remove(&index), status.is_built) {
                (None, false) => tracing::info!(%index, "index build has begun"),
                (Some(_), true) => tracing::info!(%index, "index build has ended"),
                _ => {}
            }
            self.builds.extend((!status.is_built).then_some((index, status.done)));
        }
        before.keys().for_each(|index| tracing::info!(%index, "index build has ended, because the index was dropped"));
        let entries = self.reports.world.store.stats().index_entries_built.load(Ordering::Relaxed);
        let now = BuildReading {
            at_us: clock::monotonic_us(),
            done: self.builds.values().sum::<f64>() / self.builds.len().max(1) as f64,
            entries,
        };
        // Streaming and restores add rows that are not indexed.
        let earlier = self.readings.filter(|[_, last]| count == self.builds.len() && last.done <= now.done);
        self.readings = Some([earlier.map_or(now, |[first, _]| first), now]);
    }
}
