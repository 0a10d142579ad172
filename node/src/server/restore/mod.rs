//! Restores a snapshot into a running cluster of any size, through the normal write path.
//!
//! A snapshot consists of one checkpoint per node, and all checkpoints lie in one directory. The restore reads them in
//! step and merges them. A write that was acknowledged at QUORUM is in a quorum of its replicas' checkpoints, so the
//! merged data contains all such writes.

mod checkpoints;
mod schema;
mod writer;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_cluster::ChangeRequest;
use starling_cluster::snapshots::check_location;
use starling_ring::HostId;
use starling_storage::engine::Engine;
use uuid::Uuid;

use super::archive::Archive;
use super::changes::{Refused, change};
use super::disk_space::DiskSpace;
use checkpoints::Checkpoints;
use schema::Selection;
use writer::Writer;

/// An operator's request to restore a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRequest {
    /// A directory on this node that holds the snapshot's checkpoints or is itself one checkpoint, or the snapshot's
    /// URL in an object store.
    pub folder: PathBuf,
    /// Restore only this keyspace.
    pub keyspace: Option<String>,
    /// Restore only this table of the keyspace.
    pub table: Option<String>,
    /// Restore the keyspace under this name instead of its original name.
    pub into: Option<String>,
    /// Restore even if so many checkpoints are missing that acknowledged writes could be lost.
    pub is_forced: bool,
}

/// The local copy of a snapshot that was downloaded from an object store. The copy is deleted on drop.
struct DownloadedSnapshot(PathBuf);

impl DownloadedSnapshot {
    fn within(data_dir: &Path) -> Self {
        DownloadedSnapshot(data_dir.join("restoring"))
    }

    /// Deletes the directory if it exists. An earlier run of the node may have left it behind.
    fn clear(&self) -> Result<(), String> {
        match std::fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(format!("{}: {error}", self.0.display())),
            _ => Ok(()),
        }
    }
}

impl Drop for DownloadedSnapshot {
    fn drop(&mut self) {
        if let Err(error) = self.clear() {
            tracing::warn!("cannot delete the downloaded copy of a snapshot: {error}");
        }
    }
}

/// Progress of the current or most recent restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    is_running: bool,
    /// The table that is being written.
    table: String,
    tables_done: usize,
    tables: usize,
    partitions: u64,
    bytes: u64,
    error: Option<String>,
}

/// Restores snapshots, one at a time.
#[derive(Clone)]
pub struct Restores {
    engine: Arc<dyn Engine>,
    progress: Arc<Mutex<Option<Progress>>>,
}

impl Restores {
    /// `engine` is the node's own engine. Checkpoints are opened through it, and so with its encryption keys.
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Restores { engine, progress: Arc::default() }
    }

    /// Progress of the current or most recent restore, as JSON for the admin API.
    pub fn progress(&self) -> Value {
        let Some(progress) = self.progress.lock().clone() else { return json!({ "state": "none" }) };
        let state = match &progress.error {
            _ if progress.is_running => "running",
            Some(_) => "failed",
            None => "done",
        };
        json!({
            "state": state,
            "table": progress.table,
            "tables_done": progress.tables_done,
            "tables": progress.tables,
            "partitions": progress.partitions,
            "bytes": progress.bytes,
            "error": progress.error,
        })
    }

    /// Creates the tables and starts to fill them in the background. A snapshot in an object store is downloaded to
    /// this node first. In that case this method returns at once, and [`Restores::progress`] reports any error.
    ///
    /// # Errors
    /// If another restore is running, the snapshot cannot be read, or a table already exists.
    pub async fn begin(
        &self,
        node: Arc<Node>,
        disk: &DiskSpace,
        mut request: RestoreRequest,
    ) -> Result<Value, Refused> {
        {
            let mut progress = self.progress.lock();
            if progress.as_ref().is_some_and(|progress| progress.is_running) {
                return Err(Refused::new(StatusCode::CONFLICT, "another restore is running on this node"));
            }
            *progress = Some(Progress { is_running: true, ..Progress::default() });
        }
        let location = request.folder.to_string_lossy().into_owned();
        if !location.contains("://") {
            return self.prepare(&node, request, None).await;
        }
        let (restores, downloaded, bytes_max) =
            (self.clone(), DownloadedSnapshot::within(disk.folder()), disk.spare_bytes());
        tokio::spawn(async move {
            restores.update(|progress| progress.table = format!("copying {location}"));
            let copied = async {
                check_location(&location)?;
                downloaded.clear()?;
                Archive::open(&location)?.download(&downloaded.0, bytes_max).await
            };
            match copied.await {
                Ok(()) => {
                    request.folder.clone_from(&downloaded.0);
                    // `prepare` records any error in the progress.
                    let _ = restores.prepare(&node, request, Some(downloaded)).await;
                }
                Err(error) => restores.end(Some(error)),
            }
        });
        Ok(json!({ "tables": [], "missing": [] }))
    }

    async fn prepare(
        &self,
        node: &Arc<Node>,
        request: RestoreRequest,
        downloaded: Option<DownloadedSnapshot>,
    ) -> Result<Value, Refused> {
        let begun = self.create_tables(node, request, downloaded).await;
        if let Err(refused) = &begun {
            self.end(Some(refused.error.clone()));
        }
        begun
    }

    async fn create_tables(
        &self,
        node: &Arc<Node>,
        request: RestoreRequest,
        downloaded: Option<DownloadedSnapshot>,
    ) -> Result<Value, Refused> {
        let conflict = |error: String| Refused::new(StatusCode::CONFLICT, error);
        let (folder, engine) = (request.folder.clone(), self.engine.clone());
        let checkpoints = tokio::task::spawn_blocking(move || Checkpoints::open(&folder, &*engine)).await;
        let checkpoints = checkpoints.map_err(|error| error.to_string()).flatten().map_err(conflict)?;
        let selection = Selection::of(&checkpoints.metadata.schema, &request).map_err(conflict)?;
        let missing = checkpoints.missing();
        if !request.is_forced && checkpoints.may_lack_acknowledged_writes(&selection) {
            let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
            return Err(conflict(format!(
                "the checkpoints of nodes {} are missing, so writes that were acknowledged at QUORUM could be lost: \
                 add the checkpoints, or use --force",
                missing.join(", ")
            )));
        }
        let uuid = Uuid::new_v4();
        let to_add = selection.clone();
        let made = change(
            node,
            ChangeRequest::schema(&format!("restore {}", selection.summary()), move |metadata| {
                to_add.add_to(metadata, uuid).map(Some)
            }),
        );
        let schema = made.await?.schema.clone();
        let tables = selection.tables(&schema);
        let names: Vec<String> = tables.iter().map(|(_, table)| format!("{}.{}", table.keyspace, table.name)).collect();
        if let Some(progress) = &mut *self.progress.lock() {
            progress.tables = tables.len();
        }
        let (restores, node) = (self.clone(), node.clone());
        let work = move || {
            let outcome = Writer::new(&node, &restores).write_all(&checkpoints, &tables);
            drop((checkpoints, downloaded));
            restores.end(outcome.err());
        };
        let thread = std::thread::Builder::new().name("restore".into()).spawn(work);
        thread.map_err(|error| conflict(format!("cannot start the restore thread: {error}")))?;
        Ok(json!({ "tables": names, "missing": missing.iter().map(HostId::to_string).collect::<Vec<_>>() }))
    }

    fn update(&self, change: impl FnOnce(&mut Progress)) {
        if let Some(progress) = &mut *self.progress.lock() {
            change(progress);
        }
    }

    fn end(&self, error: Option<String>) {
        match &error {
            Some(error) => tracing::error!("the restore failed: {error}"),
            None => tracing::info!("the snapshot is restored"),
        }
        self.update(|progress| (progress.is_running, progress.error) = (false, error));
    }
}
