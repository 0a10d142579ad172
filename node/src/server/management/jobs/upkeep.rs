//! The engine's short routine work. The job that reclaims disk space does it, also between the steps of a long compaction.

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use starling_storage::engine::EngineError;
use starling_storage::engine::large_values::Collection;
use starling_storage::store::Store;

/// Pause between two looks for commit logs that are no longer needed. Each look may flush the small spaces.
const LOG_RELEASE_PAUSE: Duration = Duration::from_secs(10);
/// Pause between two looks for tombstones that slow down reads.
const TOMBSTONE_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a step of the collection in the blob files: usually, and after a step that was postponed or has failed.
const GARBAGE_PAUSE: Duration = Duration::from_millis(100);
const GARBAGE_RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Upkeep {
    logs_due_at: Instant,
    tombstones_due_at: Instant,
    garbage_due_at: Instant,
    failure: Option<Error>,
}

impl Upkeep {
    pub fn new() -> Self {
        let now = Instant::now();
        Upkeep { logs_due_at: now + LOG_RELEASE_PAUSE, tombstones_due_at: now, garbage_due_at: now, failure: None }
    }

    /// Takes one step of each kind of work that is due.
    pub fn step(&mut self, store: &Store) {
        let (engine, now) = (store.engine(), Instant::now());
        if now >= self.logs_due_at {
            self.note(engine.release_logs(), "old commit logs cannot be deleted now");
            self.logs_due_at = Instant::now() + LOG_RELEASE_PAUSE;
        }
        if now >= self.tombstones_due_at {
            self.note(
                store.reclaimer().compact_tombstone_run(),
                "deleted keys that slow down reads cannot be compacted now",
            );
            self.tombstones_due_at = Instant::now() + TOMBSTONE_PAUSE;
        }
        if let Some(large) = engine.large_values().filter(|_| now >= self.garbage_due_at) {
            let collected = large.collect(Collection::Routine, &|| false);
            self.garbage_due_at =
                Instant::now() + if collected == Ok(true) { GARBAGE_PAUSE } else { GARBAGE_RETRY_PAUSE };
            self.note(collected, "the disk space of replaced large values cannot be reclaimed now");
        }
    }

    /// The latest failure since the last call.
    pub fn take_failure(&mut self) -> Result<()> {
        self.failure.take().map_or(Ok(()), Err)
    }

    fn note<T>(&mut self, outcome: Result<T, EngineError>, consequence: &'static str) {
        match outcome {
            // The watcher reports a full disk, and a stopped engine has reported its failure.
            Ok(_) | Err(EngineError::Full(_) | EngineError::Stopped(_)) => {}
            Err(error) => self.failure = Some(Error::new(error).context(consequence)),
        }
    }
}
