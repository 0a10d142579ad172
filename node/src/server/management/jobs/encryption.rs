//! Re-encrypts the files that have an older key, and reports which keys are in use.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Value, json};
use starling_assembly::background::{Step, left};
use starling_storage::store::Store;

use crate::server::management::reports::Reports;
use crate::server::platform::job_runner::Job;
use crate::server::platform::refused::Refused;

/// Pause after a failure, because each attempt compacts a file.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The job that re-encrypts files. The keys change only at a start, so the job ends for good.
pub(crate) struct Reencryption {
    store: Arc<Store>,
    is_done: bool,
    has_failed: bool,
}

impl Reencryption {
    pub fn job(reports: &Arc<Reports>) -> Box<dyn Job> {
        let store = reports.world.store.clone();
        let files = store.engine().stats().map_or(0, |stats| stats.reencryption_files);
        if files > 0 {
            tracing::info!("{files} files are not encrypted with the newest key: they are written anew");
        }
        Box::new(Reencryption { store, is_done: files == 0, has_failed: false })
    }
}

impl Job for Reencryption {
    fn step(&mut self, _: &dyn Fn() -> bool) -> anyhow::Result<Step> {
        if self.is_done {
            return Ok(Step::Idle(RETRY_PAUSE));
        } else if std::mem::take(&mut self.has_failed) {
            return Ok(Step::Waiting(RETRY_PAUSE));
        }
        let has_more = self.store.engine().reencrypt_part().inspect_err(|_| self.has_failed = true);
        self.is_done = !has_more.map_err(|error| anyhow::anyhow!("files keep an old key for now: {error}"))?;
        if self.is_done {
            tracing::info!("all files are encrypted with the newest key");
        }
        Ok(Step::WORKED)
    }

    fn progress(&self) -> Option<String> {
        left("files", self.store.engine().stats()?.reencryption_files as usize)
    }
}

/// Lists the files and snapshots that use each key.
pub(crate) fn key_uses(store: &Store) -> Result<Value, Refused> {
    let uses = store.engine().key_uses();
    let uses = uses.map_err(|error| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let keys = uses.into_iter().map(|one| {
        json!({
            "key": one.key,
            "is_for_new_files": one.is_for_new_files,
            "files": one.files,
            "bytes": one.bytes,
            "snapshots": one.checkpoints,
        })
    });
    Ok(json!({ "keys": keys.collect::<Vec<_>>() }))
}
