//! The job that chooses and runs the compactions of a large store's rows. RocksDB chooses all other compactions.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use starling_assembly::background::Step;
use starling_storage::engine::EngineError;

use crate::server::management::reports::Reports;
use crate::server::platform::job_runner::Job;

/// Pause between two looks at the files: with tiers, and without.
const TIERS_PAUSE: Duration = Duration::from_millis(200);
const LEVELS_PAUSE: Duration = Duration::from_secs(1);

pub fn job(reports: &Arc<Reports>) -> Box<dyn Job> {
    Box::new(Compactor { reports: reports.clone() })
}

struct Compactor {
    reports: Arc<Reports>,
}

impl Job for Compactor {
    fn step(&mut self, must_stop: &dyn Fn() -> bool) -> Result<Step> {
        let Reports { node, world, .. } = &*self.reports;
        let is_enabled = || node.running_settings().compaction_tiers_enabled.get();
        let has_tiers = match world.store.engine().compact_tiers(&is_enabled, must_stop) {
            // The watcher reports a full disk, and a stopped engine has reported its failure.
            Err(EngineError::Full(_) | EngineError::Stopped(_)) => false,
            outcome => outcome.context("a compaction has failed")?,
        };
        Ok(Step::Idle(if has_tiers { TIERS_PAUSE } else { LEVELS_PAUSE }))
    }
}
