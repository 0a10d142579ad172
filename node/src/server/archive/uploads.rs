//! Stores this node's parts of snapshots that are to be outside the cluster.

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

/// Interval between two looks for snapshots, and the longest pause after failures.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How far that is.
#[derive(Debug)]
pub(in crate::server) struct Uploads {
    folder: PathBuf,
    pub sent_bytes: AtomicU64,
    pub failures: AtomicU64,
    /// Why the last attempt has failed, until one succeeds.
    pub error: Mutex<Option<String>>,
}

impl Uploads {
    /// `folder` is where this node keeps its parts.
    pub fn new(folder: PathBuf) -> Self {
        Uploads { folder, sent_bytes: AtomicU64::new(0), failures: AtomicU64::new(0), error: Mutex::new(None) }
    }

    /// Stores parts as they come.
    pub async fn run(&self, node: Arc<Node>) {
        let mut pause = LOOK_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            // What is stored must not change meanwhile.
            let Some(view) = node.view().filter(|_| !node.log.has_wide_parts()) else { continue };
            let mut has_failed = false;
            for (snapshot, to) in awaited(&node, &view.metadata) {
                let part = self.folder.join(&snapshot.name);
                // A member that was not there then has none.
                if !part.is_dir() {
                    continue;
                }
                let stored = async {
                    Archive::open(&snapshot.place(to))?.upload(node.host_id(), &part, &self.sent_bytes).await?;
                    let noted = ChangeRequest::snapshot_stored(snapshot.name.clone(), node.host_id());
                    change(&node, noted).await.map_err(|refused| refused.error)
                };
                match stored.await {
                    Ok(_) => tracing::info!(name = snapshot.name, to, "stored this node's part of a snapshot"),
                    Err(error) => {
                        tracing::warn!(name = snapshot.name, to, "a part of a snapshot is not stored yet: {error}");
                        self.failures.fetch_add(1, Ordering::Relaxed);
                        (*self.error.lock(), has_failed) = (Some(error), true);
                    }
                }
            }
            if has_failed {
                pause = (pause * 2).min(PAUSE_MAX);
            } else {
                (pause, *self.error.lock()) = (LOOK_INTERVAL, None);
            }
        }
    }
}

/// The snapshots that are to have this node's part elsewhere, and where.
fn awaited<'a>(node: &Node, metadata: &'a Metadata) -> impl Iterator<Item = (&'a ClusterSnapshot, &'a str)> {
    let local = node.host_id();
    let open = metadata.snapshots.iter().filter(move |snapshot| !snapshot.stored.contains(&local));
    open.filter_map(|snapshot| Some((snapshot, snapshot.to.as_deref()?)))
}
