//! Uploads this node's checkpoints for the snapshots that were taken with a backup location (`--to`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starling_assembly::Node;
use starling_cluster::snapshots::ClusterSnapshot;
use starling_cluster::{ChangeRequest, Metadata};

use super::super::changes::change;
use super::Archive;

/// Interval between checks for snapshots to upload, and the longest backoff after failures.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The uploader of this node's checkpoints, with its progress.
#[derive(Debug)]
pub(in crate::server) struct Uploads {
    directory: PathBuf,
    pub sent_bytes: AtomicU64,
    pub failures: AtomicU64,
    /// The error of the last failed upload. It is cleared once all pending uploads succeed.
    pub error: Mutex<Option<String>>,
}

impl Uploads {
    /// `directory` is the directory that holds this node's checkpoints.
    pub fn new(directory: PathBuf) -> Self {
        Uploads { directory, sent_bytes: AtomicU64::new(0), failures: AtomicU64::new(0), error: Mutex::new(None) }
    }

    /// Uploads checkpoints as snapshots are taken. Never returns.
    pub async fn run(&self, node: Arc<Node>) {
        let mut pause = POLL_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            // Wait until all checkpoints are trimmed, because files must not change during their upload.
            let Some(view) = node.view().filter(|_| !node.log.has_untrimmed_checkpoints()) else { continue };
            let mut has_failed = false;
            for (snapshot, to) in pending_uploads(&node, &view.metadata) {
                let checkpoint = self.directory.join(&snapshot.name);
                // A node that was not a member when the snapshot was taken has no checkpoint of it.
                if !checkpoint.is_dir() {
                    continue;
                }
                let stored = async {
                    Archive::open(&snapshot.place(to))?.upload(node.host_id(), &checkpoint, &self.sent_bytes).await?;
                    let noted = ChangeRequest::snapshot_stored(snapshot.name.clone(), node.host_id());
                    change(&node, noted).await.map_err(|refused| refused.error)
                };
                match stored.await {
                    Ok(_) => tracing::info!(name = snapshot.name, to, "uploaded this node's checkpoint"),
                    Err(error) => {
                        tracing::warn!(name = snapshot.name, to, "checkpoint upload failed, will retry: {error}");
                        self.failures.fetch_add(1, Ordering::Relaxed);
                        (*self.error.lock(), has_failed) = (Some(error), true);
                    }
                }
            }
            if has_failed {
                pause = (pause * 2).min(BACKOFF_MAX);
            } else {
                (pause, *self.error.lock()) = (POLL_INTERVAL, None);
            }
        }
    }
}

/// The snapshots for which this node has yet to upload its checkpoint, each with its backup location.
fn pending_uploads<'a>(node: &Node, metadata: &'a Metadata) -> impl Iterator<Item = (&'a ClusterSnapshot, &'a str)> {
    let local = node.host_id();
    let pending = metadata.snapshots.iter().filter(move |snapshot| !snapshot.stored.contains(&local));
    pending.filter_map(|snapshot| Some((snapshot, snapshot.to.as_deref()?)))
}
