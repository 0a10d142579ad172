//! Sends the requests of a restore to its source, and repeats the requests that fail.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::progress::Tracker;
use crate::server::platform::archive::manifest::ManifestFile;
use crate::server::platform::archive::source::Source;
use crate::server::platform::relay::CALLS_MAX;

/// How long a failing request is retried. The first request gives up sooner, because the location may simply be wrong.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
pub(super) const FIRST_PATIENCE: Duration = Duration::from_secs(20);
/// The shortest and the longest pause before a retry.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The most reads in flight: to an object store, and to other nodes, whose links have short queues.
const STORE_READS_MAX: usize = 16;
const NODE_READS_MAX: usize = 4;

/// Why a checkpoint cannot be read.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The checkpoint is unusable. The message names the file.
    Damaged(String),
    /// The source or this node has failed. That says nothing about the checkpoint.
    Interrupted(String),
}

pub(super) struct Fetcher {
    pub source: Source,
    tracker: Tracker,
    reads: Semaphore,
}

impl Fetcher {
    pub fn new(source: Source, tracker: Tracker) -> Self {
        let reads = Semaphore::new(match &source {
            Source::Archive(_) => STORE_READS_MAX,
            // All nodes share the coordinator's queue of calls.
            Source::Coordinator { node, .. } => {
                (CALLS_MAX / node.epoch_log.status().map_or(1, |log| log.nodes.len().max(1))).clamp(1, NODE_READS_MAX)
            }
            Source::Directory(_) | Source::Cluster { .. } => NODE_READS_MAX,
        });
        Fetcher { source, tracker, reads }
    }

    /// Reads at least one byte from the start of `range`.
    pub async fn read_some(&self, checkpoint: &str, file: &ManifestFile, range: Range<u64>) -> Result<Bytes, Failure> {
        let label = || self.source.label(checkpoint);
        let attempt = || async {
            let _place = self.reads.acquire().await;
            match self.source.read(checkpoint, &file.name, range.clone()).await {
                Ok(chunk) => Ok(Ok(chunk)),
                // No retry helps a file that is missing or too short.
                Err(error) => file
                    .check_size(self.source.size(checkpoint, &file.name).await?, &label())
                    .err()
                    .map(Err)
                    .ok_or(error),
            }
        };
        let interrupted = |error| Failure::Interrupted(format!("cannot download {}/{}: {error}", label(), file.name));
        let chunk = self.retry(PATIENCE, attempt).await.map_err(interrupted)?.map_err(Failure::Damaged)?;
        self.tracker.update(|progress| progress.downloaded_bytes += chunk.len() as u64);
        Ok(chunk)
    }

    pub async fn read(&self, checkpoint: &str, file: &ManifestFile, mut range: Range<u64>) -> Result<Bytes, Failure> {
        let mut chunks = Vec::new();
        while !range.is_empty() {
            let chunk = self.read_some(checkpoint, file, range.clone()).await?;
            range.start += chunk.len() as u64;
            chunks.push(chunk);
        }
        Ok(if let [whole] = &chunks[..] { whole.clone() } else { chunks.concat().into() })
    }

    /// Repeats a request to the source until it succeeds, for at most `patience`. A local directory is asked only once.
    pub async fn retry<T, F>(&self, patience: Duration, request: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let (began, mut backoff) = (Instant::now(), BACKOFF_MIN);
        loop {
            let error = match request().await {
                Err(error) if began.elapsed() < patience && !matches!(self.source, Source::Directory(_)) => error,
                outcome => {
                    self.tracker.update(|progress| progress.retrying = None);
                    return outcome;
                }
            };
            tracing::warn!("cannot read the snapshot, will retry: {error}");
            self.tracker.update(|progress| progress.retrying = Some(error));
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}
