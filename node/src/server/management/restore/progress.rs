//! The progress of one restore or verification.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::server::platform::operations::{Outcome, Report};

/// The fields are those of the admin API's JSON.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Progress {
    /// The table that is being written, or the file that is being checked.
    pub table: String,
    pub tables_done: usize,
    pub tables: usize,
    /// The partitions and bytes that were written.
    pub partitions: u64,
    pub bytes: u64,
    pub checkpoints: usize,
    pub checked_bytes: u64,
    pub downloaded_bytes: u64,
    /// The error of a request to the source that is being retried.
    pub retrying: Option<String>,
    /// Sentences for the operator about what was left out or could not be verified.
    pub notes: Vec<String>,
    /// The tables that are being restored. Empty until they are created.
    #[serde(skip)]
    pub names: Vec<String>,
    /// The host ids of the members without an intact checkpoint.
    #[serde(skip)]
    pub missing: Vec<String>,
    #[serde(skip)]
    pub stage: Option<Stage>,
    /// `None` while the work is running.
    #[serde(skip)]
    pub outcome: Option<Result<(), String>>,
}

/// A part of a restore whose size is known.
#[derive(Clone, Debug)]
pub(super) struct Stage {
    name: &'static str,
    began: Instant,
    total_bytes: u64,
    pub done_bytes: u64,
}

impl Stage {
    fn to_json(&self, elapsed: Duration) -> Value {
        let (done_bytes, seconds) = (self.done_bytes.min(self.total_bytes) as f64, elapsed.as_secs_f64());
        let rate = (done_bytes > 0.0 && seconds > 0.0).then_some(done_bytes / seconds);
        json!({
            "name": self.name,
            "percent_done": (100.0 * done_bytes / self.total_bytes.max(1) as f64) as u64,
            "bytes_per_second": rate.map(|rate| rate as u64),
            "seconds_left": rate.map(|rate| ((self.total_bytes as f64 - done_bytes) / rate).ceil() as u64),
        })
    }
}

/// A shared [`Progress`].
#[derive(Clone, Default)]
pub(super) struct Tracker(Arc<watch::Sender<Progress>>);

impl Tracker {
    pub fn update(&self, change: impl FnOnce(&mut Progress)) {
        self.0.send_modify(change);
    }

    pub fn note(&self, note: String) {
        self.update(|progress| progress.notes.push(note));
    }

    pub fn count(&self, partitions: u64, bytes: u64, ends_table: bool) {
        self.update(|progress| {
            progress.partitions += partitions;
            progress.bytes += bytes;
            progress.tables_done += usize::from(ends_table);
        });
    }

    pub fn begin_stage(&self, name: &'static str, total_bytes: u64) {
        self.update(|progress| {
            progress.stage = Some(Stage { name, began: Instant::now(), total_bytes, done_bytes: 0 })
        });
    }

    /// Advances a stage whose size is not known. `share` is the part of the stage that is done, from 0 to 1.
    pub fn estimate_stage(&self, done_bytes: u64, share: f64) {
        self.update(|progress| {
            if let Some(stage) = progress.stage.as_mut().filter(|_| share > 0.0) {
                (stage.done_bytes, stage.total_bytes) = (done_bytes, (done_bytes as f64 / share) as u64);
            }
        });
    }

    pub fn get(&self) -> Progress {
        self.0.borrow().clone()
    }

    pub fn is_running(&self) -> bool {
        self.0.borrow().outcome.is_none()
    }

    /// Runs `work` in a task of its own, and records the outcome. Neither a panic nor a client that hangs up can leave the
    /// work marked as running.
    pub fn run(&self, kind: &'static str, work: impl Future<Output = Result<(), String>> + Send + 'static) {
        let tracker = self.clone();
        tokio::spawn(async move {
            let outcome = tokio::spawn(work).await.unwrap_or_else(|error| Err(format!("internal error: {error}")));
            match &outcome {
                Ok(()) => tracing::info!("{kind} has succeeded"),
                Err(error) => tracing::error!("{kind} has failed: {error}"),
            }
            tracker.update(|progress| (progress.outcome, progress.stage) = (Some(outcome), None));
        });
    }

    /// Waits until the tables are created, or the work has ended.
    pub async fn wait_for_tables(&self) {
        // This fails only without a sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(|progress| progress.outcome.is_some() || !progress.names.is_empty()).await;
    }

    pub fn report(&self) -> Report {
        let progress = self.get();
        let outcome = match &progress.outcome {
            None => Outcome::Running,
            Some(Ok(())) => Outcome::Done,
            Some(Err(error)) => Outcome::Failed(error.clone()),
        };
        let mut json = json!(progress);
        json["stage"] = progress.stage.map(|stage| stage.to_json(stage.began.elapsed())).into();
        Report { outcome, progress: json }
    }

    /// The response of `GET /v1/restore`.
    pub fn to_json(&self) -> Value {
        let Report { outcome, progress: mut json } = self.report();
        (json["state"], json["error"]) = match outcome {
            Outcome::Running | Outcome::Stalled(_) => ("running".into(), Value::Null),
            Outcome::Done => ("done".into(), Value::Null),
            Outcome::Failed(error) => ("failed".into(), error.into()),
        };
        json
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stage_has_a_rate_once_it_has_advanced() {
        let after = |done_bytes| {
            Stage { name: "restoring", began: Instant::now(), total_bytes: 1_000, done_bytes }
                .to_json(Duration::from_secs(5))
        };
        assert_eq!(
            after(250),
            json!({ "name": "restoring", "percent_done": 25, "bytes_per_second": 50, "seconds_left": 15 })
        );
        assert!(after(0)["seconds_left"].is_null() && after(2_000)["seconds_left"] == 0);
    }

    #[test]
    fn a_stage_of_unknown_size_is_estimated_from_its_share() {
        let tracker = Tracker::default();
        tracker.begin_stage("writing", 0);
        tracker.estimate_stage(100, 0.25);
        let stage = tracker.get().stage.expect("a stage").to_json(Duration::from_secs(2));
        assert_eq!(stage, json!({ "name": "writing", "percent_done": 25, "bytes_per_second": 50, "seconds_left": 6 }));
    }

    #[tokio::test]
    async fn a_panic_ends_the_work_as_failed() {
        let tracker = Tracker::default();
        tracker.run("restore", async { panic!("a bug") });
        tracker.wait_for_tables().await;
        assert!(!tracker.is_running());
        assert_eq!(tracker.to_json()["state"], "failed");
    }
}
