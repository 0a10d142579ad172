//! Restoring: writes what a snapshot has into the running cluster, whatever its size, through the usual way of writes.
//!
//! The parts of the snapshot, one for each node that it was taken of, lie in one folder. They are read side by side
//! and merged: as each write is on a quorum of replicas, that is all that was acknowledged.

mod parts;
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
use parts::Parts;
use schema::Wanted;
use writer::Writer;

/// What an operator wants restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRequest {
    /// The folder on this node with the snapshot's parts, or with one of them; or its URL in an object store.
    pub folder: PathBuf,
    /// Only this keyspace.
    pub keyspace: Option<String>,
    /// Only this table of it.
    pub table: Option<String>,
    /// Under this name instead of the keyspace's own.
    pub into: Option<String>,
    /// Also if so many parts are missing that acknowledged writes may be.
    pub is_forced: bool,
}

/// A copy of a snapshot that was in an object store; deleted when it is dropped.
struct Fetched(PathBuf);

impl Fetched {
    fn within(data_dir: &Path) -> Self {
        Fetched(data_dir.join("restoring"))
    }

    /// Deletes what an earlier start of the node has left there.
    fn clear(&self) -> Result<(), String> {
        match std::fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(format!("{}: {error}", self.0.display())),
            _ => Ok(()),
        }
    }
}

impl Drop for Fetched {
    fn drop(&mut self) {
        if let Err(error) = self.clear() {
            tracing::warn!("the copy of a snapshot is left on the disk: {error}");
        }
    }
}

/// How far the last restore is.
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
    /// For snapshots that can be opened as the node's own engine is.
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Restores { engine, progress: Arc::default() }
    }

    /// How far it is.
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

    /// Creates the tables, and begins to fill them. A snapshot that is in an object store is copied to this node first; whether
    /// that goes well, [`Restores::progress`] tells.
    ///
    /// # Errors
    /// If the snapshot cannot be read, or a table is there already.
    pub async fn begin(
        &self,
        node: Arc<Node>,
        disk: &DiskSpace,
        mut request: RestoreRequest,
    ) -> Result<Value, Refused> {
        {
            let mut progress = self.progress.lock();
            if progress.as_ref().is_some_and(|progress| progress.is_running) {
                return Err(Refused::new(StatusCode::CONFLICT, "another snapshot is being restored here"));
            }
            *progress = Some(Progress { is_running: true, ..Progress::default() });
        }
        let location = request.folder.to_string_lossy().into_owned();
        if !location.contains("://") {
            return self.prepare(&node, request, None).await;
        }
        let (restores, fetched, bytes_max) = (self.clone(), Fetched::within(disk.folder()), disk.spare_bytes());
        tokio::spawn(async move {
            restores.update(|progress| progress.table = format!("copying {location}"));
            let copied = async {
                check_location(&location)?;
                fetched.clear()?;
                Archive::open(&location)?.download(&fetched.0, bytes_max).await
            };
            match copied.await {
                Ok(()) => {
                    request.folder.clone_from(&fetched.0);
                    // Its outcome is noted.
                    let _ = restores.prepare(&node, request, Some(fetched)).await;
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
        fetched: Option<Fetched>,
    ) -> Result<Value, Refused> {
        let begun = self.create_tables(node, request, fetched).await;
        if let Err(refused) = &begun {
            self.end(Some(refused.error.clone()));
        }
        begun
    }

    async fn create_tables(
        &self,
        node: &Arc<Node>,
        request: RestoreRequest,
        fetched: Option<Fetched>,
    ) -> Result<Value, Refused> {
        let conflict = |error: String| Refused::new(StatusCode::CONFLICT, error);
        let (folder, engine) = (request.folder.clone(), self.engine.clone());
        let parts = tokio::task::spawn_blocking(move || Parts::open(&folder, &*engine)).await;
        let parts = parts.map_err(|error| error.to_string()).flatten().map_err(conflict)?;
        let wanted = Wanted::of(&parts.metadata.schema, &request).map_err(conflict)?;
        let missing = parts.missing();
        if !request.is_forced && parts.may_lack_acknowledged(&wanted) {
            let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
            return Err(conflict(format!(
                "the parts of {} are missing: with them may be what was acknowledged at QUORUM; add them, or say --force",
                missing.join(", ")
            )));
        }
        let uuid = Uuid::new_v4();
        let to_add = wanted.clone();
        let made = change(
            node,
            ChangeRequest::schema(&format!("restore {}", wanted.summary()), move |metadata| {
                to_add.add_to(metadata, uuid).map(Some)
            }),
        );
        let schema = made.await?.schema.clone();
        let tables = wanted.tables(&schema);
        let names: Vec<String> = tables.iter().map(|(_, table)| format!("{}.{}", table.keyspace, table.name)).collect();
        if let Some(progress) = &mut *self.progress.lock() {
            progress.tables = tables.len();
        }
        let (restores, node) = (self.clone(), node.clone());
        let work = move || {
            let outcome = Writer::new(&node, &restores).write_all(&parts, &tables);
            drop((parts, fetched));
            restores.end(outcome.err());
        };
        let thread = std::thread::Builder::new().name("restore".into()).spawn(work);
        thread.map_err(|error| conflict(format!("no thread for it: {error}")))?;
        Ok(json!({ "tables": names, "missing": missing.iter().map(HostId::to_string).collect::<Vec<_>>() }))
    }

    fn update(&self, change: impl FnOnce(&mut Progress)) {
        if let Some(progress) = &mut *self.progress.lock() {
            change(progress);
        }
    }

    fn end(&self, error: Option<String>) {
        match &error {
            Some(error) => tracing::error!("the snapshot is not restored: {error}"),
            None => tracing::info!("the snapshot is restored"),
        }
        self.update(|progress| (progress.is_running, progress.error) = (false, error));
    }
}
