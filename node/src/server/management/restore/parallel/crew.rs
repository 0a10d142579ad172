//! The coordinator's calls to its workers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::Method;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use starling_assembly::Node;
use starling_assembly::restore::Selection;
use starling_cluster::LogPosition;
use starling_ring::HostId;
use starling_settings::available_processors;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::super::backup::Backup;
use super::super::job::Job;
use super::super::progress::Tracker;
use super::offer::{Offer, Plan};
use super::task::{Call, Done, State, TASK_PATH, Task, TaskError};
use super::worker::Workers;
use crate::server::machine::process::clock;
use crate::server::platform::relay;

/// The calls in flight leave room for the other calls between nodes.
const CALLS_MAX: usize = relay::CALLS_MAX / 3;
/// The time limit of one call, and for how long calls to a live node may fail.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);
const LANES_MAX: usize = 8;

pub(in super::super) struct Crew {
    pub(super) node: Arc<Node>,
    pub(super) tracker: Tracker,
    pub(super) offer: Arc<Offer>,
    workers: Arc<Workers>,
    calls: Semaphore,
}

/// The number of tasks that a worker runs at a time. Each keeps one core busy, and the nodes are assumed to be alike.
pub(super) fn lanes() -> usize {
    (available_processors() / 2).clamp(1, LANES_MAX)
}

/// Does each node's jobs in their order, on all nodes at once.
pub(super) async fn in_lanes<J, T, F>(
    jobs: Vec<(HostId, J)>,
    work: impl Fn(HostId, J) -> F + Clone + Send + 'static,
) -> Vec<T>
where
    J: Send + 'static,
    T: Send + 'static,
    F: Future<Output = T> + Send,
{
    let (mut queues, mut running) = (BTreeMap::<HostId, Arc<Mutex<VecDeque<J>>>>::new(), JoinSet::new());
    jobs.into_iter().for_each(|(host, job)| queues.entry(host).or_default().lock().push_back(job));
    for (host, queue) in queues.into_iter().flat_map(|lane| std::iter::repeat_n(lane, lanes())) {
        let (work, mut results) = (work.clone(), Vec::new());
        running.spawn(async move {
            for job in std::iter::from_fn(|| queue.lock().pop_front()) {
                let working = work(host, job);
                results.push(working.await);
            }
            results
        });
    }
    running.join_all().await.into_iter().flatten().collect()
}

impl Crew {
    pub fn new(Job { node, tracker, request, workers, .. }: &Job, backup: &Backup, selection: &Selection) -> Arc<Self> {
        let plan = Plan {
            folder: request.folder.clone(),
            snapshot: request.snapshot.clone(),
            tables: selection.table_ids().iter().map(|id| id.0).collect(),
            checkpoints: backup.intact().map(|one| (one.number, (one.name.clone(), one.fingerprint.clone()))).collect(),
        };
        let (reader, checkpoints) =
            (backup.reader.clone(), backup.intact().map(|one| (one.number, one.clone())).collect());
        let offer =
            Arc::new(Offer { attempt: clock::random(), plan, reader, checkpoints, batches: Default::default() });
        *workers.offer.lock() = Arc::downgrade(&offer);
        Arc::new(Crew {
            node: node.clone(),
            tracker: tracker.clone(),
            offer,
            workers: workers.clone(),
            calls: Semaphore::new(CALLS_MAX),
        })
    }

    pub(super) fn live_nodes(&self) -> Vec<HostId> {
        let nodes = self.node.epoch_log.status().map(|log| log.nodes).unwrap_or_default();
        nodes.iter().filter(|other| other.alive && other.standing.is_admitted()).map(|other| other.host_id).collect()
    }

    pub(super) fn name(&self, host: HostId) -> String {
        self.node.epoch_log.internode_address(host).map_or_else(|| host.to_string(), |address| address.ip().to_string())
    }

    /// Runs a task to its end. It counts as `weight_bytes` of the present stage.
    pub(super) async fn run(&self, host: HostId, task: Task, weight_bytes: u64) -> Result<Done, TaskError> {
        let call =
            Call { coordinator: self.node.host_id(), attempt: self.offer.attempt, number: clock::random(), task };
        let (mut failed_at, mut counted_bytes, mut was_retrying) = (None, 0, false);
        loop {
            let Some(State { share, outcome, downloaded_bytes, retrying }) = self.call(host, &call).await else {
                if failed_at.get_or_insert_with(Instant::now).elapsed() >= PATIENCE
                    || !self.live_nodes().contains(&host)
                {
                    return Err(TaskError::Silent);
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let done_bytes = if matches!(outcome, Some(Ok(_))) {
                weight_bytes
            } else {
                ((share * weight_bytes as f64) as u64).max(counted_bytes)
            };
            self.tracker.update(|progress| {
                progress.downloaded_bytes += downloaded_bytes;
                progress
                    .stage
                    .iter_mut()
                    .for_each(|stage| stage.done_bytes += done_bytes.saturating_sub(counted_bytes));
                if std::mem::replace(&mut was_retrying, retrying.is_some()) || was_retrying {
                    progress.retrying = retrying;
                }
            });
            (failed_at, counted_bytes) = (None, done_bytes);
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
    }

    async fn call(&self, host: HostId, call: &Call) -> Option<State> {
        if host == call.coordinator {
            return Some(self.workers.call(call.clone()).await);
        }
        let path = format!("{TASK_PATH}?call={}", utf8_percent_encode(&json!(call).to_string(), NON_ALPHANUMERIC));
        let _place = self.calls.acquire().await;
        // A call can be repeated, and a POST would be logged each time.
        let reply = self.offer.reader.world.relay.call(&self.node, host, &Method::GET, &path, CALL_TIMEOUT).await;
        let state = reply
            .and_then(|reply| reply.json())
            .inspect_err(|refused| tracing::debug!("a call of the restore has failed: {}", refused.error));
        serde_json::from_value(state.ok()?).ok()
    }

    /// Runs a task on every live node.
    pub(super) async fn everywhere(
        self: &Arc<Self>,
        task: Task,
        weight_bytes: u64,
    ) -> BTreeMap<HostId, Result<Done, TaskError>> {
        let jobs = Vec::from_iter(self.live_nodes().into_iter().map(|host| (host, (self.clone(), task.clone()))));
        let each_bytes = weight_bytes / jobs.len().max(1) as u64;
        in_lanes(jobs, move |host, (crew, task)| async move { (host, crew.run(host, task, each_bytes).await) })
            .await
            .into_iter()
            .collect()
    }

    /// Waits until the indexes and views of these tables are built, or notes why they are not.
    pub async fn await_builds(self: &Arc<Self>, tables: Vec<u32>, position: LogPosition, bytes: u64) {
        self.tracker.begin_stage("building indexes and views", bytes);
        let outcomes = self.everywhere(Task::AwaitBuilds { tables, position }, bytes).await;
        if let Some((host, error)) = outcomes.into_iter().find_map(|(host, outcome)| Some((host, outcome.err()?))) {
            self.tracker.note(format!(
                "Indexes or views are still being built in the background. On {}: {error}.",
                self.name(host)
            ));
        }
    }

    /// Ends the workers. A worker that misses this ends by itself.
    pub async fn dismiss(self: &Arc<Self>) {
        self.everywhere(Task::End, 0).await;
    }
}
