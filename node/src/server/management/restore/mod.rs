//! Restores a snapshot into a running cluster of any size, or only verifies it (docs/RESTORE.md).
//!
//! A snapshot consists of one checkpoint per node. The restore verifies the checkpoints, skips the damaged ones, and checks
//! that the others are a majority of each range's replicas. It then reads them in step and merges them. A write that a
//! quorum had acknowledged is in at least one checkpoint of any majority, so the merged data contains all such writes.

mod backup;
mod fetcher;
mod incomplete;
mod job;
mod lag;
mod lease;
mod log_source;
mod missing_keys;
mod new_partitions;
mod obstacles;
mod parallel;
mod progress;
mod reader;
mod remote;
mod resume;
mod roles;
mod tables;
mod undo;
mod until;
mod write_queue;
mod writer;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_assembly::restore::TableChoice;
use starling_catalog::schema::Table;
use starling_cluster::snapshots::check_location;
use starling_ring::HostId;

use super::snapshots;
use super::snapshots::status::ASKING_SINCE_VERSION;
use crate::server::platform::archive::source::Source;
use crate::server::platform::archive::{Archive, on_thread};
use crate::server::platform::operations::OperationId;
use crate::server::platform::refused::Refused;
use crate::server::platform::world::World;
pub use incomplete::FORGET_PATH;
use job::Job;
pub use lag::follow_lagging_datacenters;
pub use lease::{LEASE_MS, LEASE_PATH};
pub use parallel::{TASK_PATH, Workers};
use progress::Tracker;
use resume::Unfinished;
pub use resume::announce_unfinished;
pub use until::Until;

/// Maximum time for which the request to restore a directory waits until the tables are created.
const TABLES_PATIENCE: Duration = Duration::from_secs(20);
/// Time limit for asking another node for its unfinished restores.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// A table of the snapshot, and the new table that receives its data.
type TablePair = (Arc<Table>, Arc<Table>);
/// The new tables that are incomplete, each with the cause.
type Failures = Vec<(Arc<Table>, String)>;

/// An operator's request to restore or verify a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRequest {
    /// A directory on this node that holds the snapshot's checkpoints or is itself one checkpoint, or the snapshot's
    /// URL in an object store.
    pub folder: PathBuf,
    /// The name of a snapshot that this cluster keeps. It takes the place of `folder`.
    pub snapshot: Option<String>,
    /// Restore only this keyspace.
    pub keyspace: Option<String>,
    /// Restore only this table of the keyspace.
    pub table: Option<String>,
    /// Restore the keyspace under this name instead of its original name.
    pub into: Option<String>,
    /// Restore even if so many checkpoints are missing that acknowledged writes could be lost.
    pub is_forced: bool,
    /// Also restore the roles and their grants.
    pub has_roles: bool,
    /// Restore the table as it was at this time, with the help of its change stream.
    pub until: Option<Until>,
    /// Write only what the deletions with these stamps have removed, into the existing table. `until` is the first stamp.
    pub undo: BTreeSet<u64>,
    /// A later backup, whose change stream is used instead of this cluster's: its directory or URL, or its name.
    pub changes_from: Option<(PathBuf, Option<String>)>,
}

impl RestoreRequest {
    fn table_choice(&self) -> TableChoice {
        TableChoice { keyspace: self.keyspace.clone(), table: self.table.clone(), into: self.into.clone() }
    }

    /// Requests with the same key write the same tables from the same source, so one can continue the other.
    fn key(&self) -> String {
        let source = self.folder.to_string_lossy();
        let mut key = vec![
            json!(source.trim_end_matches('/')),
            json!(self.snapshot),
            json!(self.keyspace),
            json!(self.table),
            json!(self.into),
        ];
        key.extend(self.until.map(|until| json!(format!("{until:?}"))));
        Value::from(key).to_string()
    }
}

/// A restore or verification that this node has begun.
#[derive(Clone)]
struct Begun {
    request: RestoreRequest,
    id: OperationId,
    tracker: Tracker,
}

/// Runs one restore and one verification at a time.
pub struct Restores {
    node: Arc<Node>,
    world: Arc<World>,
    pub workers: Arc<Workers>,
    last_restore: Mutex<Option<Begun>>,
    last_verification: Mutex<Option<Begun>>,
}

impl Restores {
    pub fn new(node: Arc<Node>, world: Arc<World>) -> Self {
        Restores {
            workers: Workers::new(node.clone(), world.clone()),
            node,
            world,
            last_restore: Mutex::default(),
            last_verification: Mutex::default(),
        }
    }

    /// Progress of this node's current or most recent restore, as JSON for the admin API.
    pub fn progress(&self) -> Value {
        let Some(begun) = self.last_restore.lock().clone() else { return json!({ "state": "none" }) };
        let mut json = begun.tracker.to_json();
        json["operation"] = begun.id.to_string().into();
        json
    }

    /// Starts a restore in the background, or resumes one. For a directory, waits a while for the tables to be created.
    ///
    /// # Errors
    /// If another restore is running, or this restore has already failed.
    pub async fn begin(&self, request: RestoreRequest) -> Result<Value, Refused> {
        let source = source_of(&self.node, &self.world, &request.folder, request.snapshot.as_ref())?;
        let changes = request
            .changes_from
            .as_ref()
            .map(|(folder, name)| source_of(&self.node, &self.world, folder, name.as_ref()))
            .transpose()?;
        let is_directory = matches!(source, Source::Directory(_));
        let Begun { id, tracker, .. } =
            self.start(&self.last_restore, "restore", request, |job| job.restore(source, changes))?;
        if is_directory {
            // The caller follows a slower restore by its id.
            let _ = tokio::time::timeout(TABLES_PATIENCE, tracker.wait_for_tables()).await;
        }
        let progress = tracker.get();
        match progress.outcome {
            Some(Err(error)) if progress.names.is_empty() => Err(Refused::new(StatusCode::CONFLICT, error)),
            _ => Ok(json!({ "operation": id.to_string(), "tables": progress.names, "missing": progress.missing })),
        }
    }

    /// Starts to verify a snapshot in the background.
    ///
    /// # Errors
    /// If another verification is running.
    pub fn verify(&self, request: RestoreRequest) -> Result<Value, Refused> {
        let source = source_of(&self.node, &self.world, &request.folder, request.snapshot.as_ref())?;
        let begun = self.start(&self.last_verification, "verify-snapshot", request, |job| job.verify(source))?;
        Ok(json!({ "operation": begun.id.to_string() }))
    }

    /// The keys of the requests that this node can resume.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn unfinished(&self) -> Result<Vec<String>, String> {
        let (store, cluster) = (self.world.store.clone(), self.node.cluster_state());
        let all = on_thread(move || Unfinished::all(&store)).await??.into_iter();
        let resumable =
            all.filter(|one| cluster.as_ref().is_some_and(|cluster| one.has_tables_in(&cluster.metadata.schema)));
        Ok(resumable.map(|one| one.request).collect())
    }

    /// The other live node that has begun this request, and has not finished it. Behind a load balancer, a repeated
    /// request may reach any node.
    pub async fn begun_elsewhere(&self, request: &RestoreRequest) -> Option<HostId> {
        let (key, nodes) = (Value::from(request.key()), self.node.epoch_log.status()?.nodes);
        for other in nodes.iter().filter(|other| other.alive && other.host_id != self.node.host_id()) {
            let reply =
                self.world.relay.call(&self.node, other.host_id, &Method::GET, "/internal/restore", ASK_TIMEOUT);
            // If the node does not answer, the restore is refused because its tables exist.
            let Ok(answer) = reply.await.and_then(|reply| reply.json()) else { continue };
            if answer["unfinished"].as_array().is_some_and(|keys| keys.contains(&key)) {
                return Some(other.host_id);
            }
        }
        None
    }

    /// Starts `work`, unless the same request is running already: a command that was interrupted can follow it again.
    fn start<F: Future<Output = Result<(), String>> + Send + 'static>(
        &self,
        last: &Mutex<Option<Begun>>,
        kind: &'static str,
        request: RestoreRequest,
        work: impl FnOnce(Job) -> F,
    ) -> Result<Begun, Refused> {
        let mut last = last.lock();
        match last.as_ref().filter(|begun| begun.tracker.is_running()) {
            Some(running) if running.request == request => return Ok(running.clone()),
            Some(running) => {
                let error = format!(
                    "another {kind} is running on this node: operation {}. Wait for its end, or use another node",
                    running.id
                );
                return Err(Refused::new(StatusCode::CONFLICT, error));
            }
            None => {}
        }
        let tracker = Tracker::default();
        let reported = tracker.clone();
        let id = self.world.operations.begin(self.node.host_id(), kind, move |_| reported.report());
        let (node, world) = (self.node.clone(), self.world.clone());
        tracker.run(
            kind,
            work(Job {
                node,
                world,
                workers: self.workers.clone(),
                leases: Mutex::default(),
                tracker: tracker.clone(),
                request: request.clone(),
            }),
        );
        Ok(last.insert(Begun { request, id, tracker }).clone())
    }
}

fn source_of(node: &Arc<Node>, world: &World, folder: &Path, snapshot: Option<&String>) -> Result<Source, Refused> {
    if let Some(name) = snapshot {
        let (metadata, _) = snapshots::find(node, name)?;
        if metadata.format_version.number() < ASKING_SINCE_VERSION {
            let error = "a snapshot can be read by name only when all nodes are upgraded: give a directory or a URL";
            return Err(Refused::new(StatusCode::CONFLICT, error));
        }
        return Ok(world.snapshot_source(node, name));
    }
    let location = folder.to_string_lossy();
    if !location.contains("://") {
        return Ok(Source::Directory(folder.to_owned()));
    }
    let archive = check_location(&location).and_then(|()| Archive::open(&location));
    archive.map(Source::Archive).map_err(|error| Refused::new(StatusCode::BAD_REQUEST, error))
}
