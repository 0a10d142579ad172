//! Runs the tasks of coordinators. A worker stores nothing but the restored rows, so it can be restarted at any time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_assembly::restore::logged_parts::store_of;
use starling_assembly::restore::slices::{SliceOrder, Tokens};
use starling_ring::{HostId, Token};
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::restoring::{Activity, Restored};
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinSet;

use super::super::progress::Tracker;
use super::super::reader::{Reader, delete};
use super::checkpoints::Checkpoints;
use super::offer::Offer;
use super::task::{Call, Done, State, Task, TaskError};
use super::waits;
use crate::server::machine::process::clock;
use crate::server::platform::archive::on_thread;
use crate::server::platform::archive::source::Source;
use crate::server::platform::world::World;

/// The subdirectory of the data directory with the downloads for other nodes' restores.
const DIRECTORY: &str = "restoring-ranges";
/// A call waits this long for its task to end.
const CALL_TIME: Duration = Duration::from_millis(250);
/// A worker ends if its coordinator is silent for this long.
const IDLE_MAX: Duration = Duration::from_secs(30);
const COMPACTION_PAUSE: Duration = Duration::from_millis(100);

/// This node's workers: at most one for each coordinator.
pub struct Workers {
    node: Arc<Node>,
    world: Arc<World>,
    by_coordinator: Mutex<BTreeMap<HostId, Arc<Worker>>>,
    /// The restore that this node coordinates.
    pub(super) offer: Mutex<Weak<Offer>>,
}

struct Worker {
    node: Arc<Node>,
    coordinator: HostId,
    attempt: u64,
    reader: Arc<Reader>,
    checkpoints: OnceCell<Checkpoints>,
    /// `None` once the worker has ended.
    work: Mutex<Option<Work>>,
}

struct Work {
    called_at: Instant,
    running: JoinSet<()>,
    states: BTreeMap<u64, watch::Receiver<State>>,
    /// The tables whose repair waits.
    tables: BTreeSet<TableRef>,
}

impl Workers {
    pub fn new(node: Arc<Node>, world: Arc<World>) -> Arc<Self> {
        delete(&world.disk.folder().join(DIRECTORY));
        Arc::new(Workers { node, world, by_coordinator: Mutex::default(), offer: Mutex::default() })
    }

    /// Answers a worker's request for a file.
    pub async fn serve(
        &self,
        attempt: u64,
        checkpoint: &str,
        file: &str,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, String> {
        self.offer_of(attempt).ok_or("that restore has ended")?.serve(checkpoint, file, range).await
    }

    fn offer_of(&self, attempt: u64) -> Option<Arc<Offer>> {
        self.offer.lock().upgrade().filter(|offer| offer.attempt == attempt)
    }

    /// Answers a call from another node.
    pub async fn answer(self: &Arc<Self>, call: &str) -> Result<Value, String> {
        Ok(json!(self.call(serde_json::from_str(call).map_err(|error| error.to_string())?).await))
    }

    pub(super) async fn call(self: &Arc<Self>, call: Call) -> State {
        let worker = self.worker_of(&call);
        if matches!(call.task, Task::End) {
            self.end(&worker).await;
            return State { outcome: Some(Ok(Done::default())), ..State::default() };
        }
        // If the worker has just ended, the next call gets a new worker.
        let Some(mut changes) = worker.start(call.number, call.task) else { return State::default() };
        let has_failed = tokio::time::timeout(CALL_TIME, changes.wait_for(|state| state.outcome.is_some()))
            .await
            .is_ok_and(|ended| ended.is_err());
        let mut state = changes.borrow().clone();
        state.outcome = state.outcome.or(has_failed.then_some(Err(TaskError::Silent)));
        if let Some(work) = worker.work.lock().as_mut().filter(|_| state.outcome.is_some()) {
            work.states.remove(&call.number);
        }
        worker.reader.tracker.update(|progress| {
            (state.downloaded_bytes, state.retrying) =
                (std::mem::take(&mut progress.downloaded_bytes), progress.retrying.clone())
        });
        state
    }

    fn worker_of(self: &Arc<Self>, &Call { coordinator, attempt, .. }: &Call) -> Arc<Worker> {
        let mut workers = self.by_coordinator.lock();
        if let Some(worker) = workers.get(&coordinator).filter(|worker| worker.attempt == attempt) {
            return worker.clone();
        }
        let staging = self.world.disk.folder().join(DIRECTORY).join(clock::random().to_string());
        let (running, states, tables) = Default::default();
        let worker = Arc::new(Worker {
            node: self.node.clone(),
            coordinator,
            attempt,
            reader: Reader::new(staging, self.world.clone(), Tracker::default(), false),
            checkpoints: OnceCell::new_with(self.offer_of(attempt).map(Checkpoints::own)),
            work: Mutex::new(Some(Work { called_at: Instant::now(), running, states, tables })),
        });
        workers.insert(coordinator, worker.clone()).inspect(|earlier| earlier.stop());
        let (all, watched) = (self.clone(), worker.clone());
        tokio::spawn(async move {
            while watched.work.lock().as_ref().is_some_and(|work| work.called_at.elapsed() < IDLE_MAX) {
                tokio::time::sleep(CALL_TIME).await;
            }
            all.end(&watched).await;
        });
        worker
    }

    async fn end(&self, worker: &Arc<Worker>) {
        self.by_coordinator.lock().retain(|_, other| !Arc::ptr_eq(other, worker));
        worker.stop();
        worker.reader.delete_downloads().await;
    }
}

impl Worker {
    /// Cancels the tasks, and lets repair go on.
    fn stop(&self) {
        let tables = self.work.lock().take().into_iter().flat_map(|work| work.tables);
        tables.for_each(|table| self.node.anti_entropy.set_restoring(table, false));
    }

    /// Starts a task, unless it is running.
    fn start(self: &Arc<Self>, number: u64, task: Task) -> Option<watch::Receiver<State>> {
        let mut work = self.work.lock();
        let Work { called_at, running, states, tables } = work.as_mut()?;
        *called_at = Instant::now();
        while running.try_join_next().is_some() {}
        if let Task::Restore { order, .. } = &task {
            tables.insert(order.target());
            self.node.anti_entropy.set_restoring(order.target(), true);
        }
        let begin = || {
            let (worker, (state, changes)) = (self.clone(), watch::channel(State::default()));
            running.spawn(async move {
                let reported = state.clone();
                let report = move |share: f64| {
                    reported.send_modify(|state| state.share = share.min(1.0));
                    !reported.is_closed()
                };
                let outcome = worker.run(task, report).await;
                state.send_modify(|state| state.outcome = Some(outcome));
            });
            changes
        };
        Some(states.entry(number).or_insert_with(begin).clone())
    }

    async fn checkpoints(&self) -> Result<&Checkpoints, TaskError> {
        let fetch = || Checkpoints::of_coordinator(&self.node, self.reader.clone(), self.coordinator, self.attempt);
        Ok(self.checkpoints.get_or_try_init(fetch).await?)
    }

    /// `report` takes the share that is done, and returns whether the task is still wanted.
    async fn run(&self, task: Task, report: impl Fn(f64) -> bool + Send + 'static) -> Result<Done, TaskError> {
        match task {
            Task::Reach { checkpoint } => {
                if matches!(
                    self.checkpoints().await?.find(checkpoint).await?.fetcher.source,
                    Source::Coordinator { .. }
                ) {
                    return Err(TaskError::Interrupted("it cannot read the backup".into()));
                }
            }
            Task::Survey { checkpoint, table: (id, incarnation), range } => {
                return self.survey(checkpoint, TableRef { id: TableId(id), incarnation }, range, report).await;
            }
            Task::Restore { order, checkpoints, batches, bytes } => {
                return self
                    .restore(order, &checkpoints, batches, move |merged| report(merged as f64 / bytes.max(1) as f64))
                    .await;
            }
            Task::Synchronise { tables, position } => waits::for_repair(&self.node, &tables, position).await,
            Task::AwaitBuilds { tables, position } => {
                waits::for_builds(&self.node, &self.reader.world, (&tables, position), report).await?
            }
            Task::End => {}
        }
        Ok(Done::default())
    }

    async fn survey(
        &self,
        checkpoint: usize,
        table: TableRef,
        range: Tokens,
        report: impl Fn(f64) -> bool + Send + 'static,
    ) -> Result<Done, TaskError> {
        let opened = self.checkpoints().await?.open(&[checkpoint]).await?.remove(0);
        on_thread(move || {
            let sizes = opened.store.survey_range(table, range, &opened.bounds, &report);
            let sizes =
                sizes.map_err(|error| opened.checkpoint.failure(&error.to_string()))?.ok_or(TaskError::Silent)?;
            let start_of = |index: usize| opened.bounds[..index].last().copied().unwrap_or(Token::MIN);
            let pieces = sizes
                .into_iter()
                .map(|(index, bytes)| ((start_of(index).max(range.0), opened.bounds[index].min(range.1)), bytes));
            Ok(Done { pieces: pieces.collect(), windows: opened.store.window_count(table).0, ..Done::default() })
        })
        .await?
    }

    async fn restore(
        &self,
        order: SliceOrder,
        numbers: &[usize],
        batches: Range<u64>,
        report: impl Fn(u64) -> bool + Send + 'static,
    ) -> Result<Done, TaskError> {
        let checkpoints = self.checkpoints().await?;
        let batches = if batches.is_empty() { None } else { Some(checkpoints.batches(batches).await?) };
        let (node, opened) = (self.node.clone(), checkpoints.open(numbers).await?);
        let (headroom, cpu_us) = (self.reader.world.jobs.headroom.clone(), Cell::new(None));
        let goes_on = move |activity: Activity| match activity {
            Activity::Merging(bytes) => {
                let now_us = clock::thread_cpu_us();
                std::thread::sleep(headroom.pause_after(now_us - cpu_us.replace(Some(now_us)).unwrap_or(now_us)));
                report(bytes)
            }
            Activity::Waiting => {
                std::thread::sleep(COMPACTION_PAUSE);
                report(u64::MAX)
            }
        };
        on_thread(move || {
            let logged = batches.map(store_of).transpose()?;
            let stores = Vec::from_iter(opened.iter().map(|one| &one.store).chain(&logged));
            let Restored { partitions, bytes } = node.restore_slice(&order, &stores, &goes_on).map_err(|error| {
                opened
                    .iter()
                    .find_map(|one| one.checkpoint.interruption().cloned())
                    .map_or(TaskError::Slice(error), TaskError::Interrupted)
            })?;
            Ok(Done { partitions, bytes, ..Done::default() })
        })
        .await?
    }
}
