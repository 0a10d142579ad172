//! Change streams at one node (docs/CHANGE-STREAMS.md). One background job does all the work:
//!
//! - [`serving`] answers the pulls of this node's outboxes.
//! - [`publishing`] runs the [publishers](starling_coordinate::publisher) of the shards that this node leads, each in a [`shard`].
//!   [`reach`] counts the answers to their pulls.
//! - [`idle`] finds the shards that need no rounds.
//! - [`monitor`] reads the heads and the cursors, for operators.
//!
//! Other threads only post an [`event`] to the job's mailbox, and check whether [`full_outboxes`] refuse a client's write.

mod event;
mod full_outboxes;
mod idle;
mod monitor;
mod publishing;
mod reach;
mod serving;
mod shard;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starling_cql_lite::protocol::error::CqlError;
use starling_storage::model::{ReadCommand, ReadResult, TableId};

pub use monitor::{GroupStatus, StreamStatus};

pub use crate::shared::outbox_admission::StreamMetrics;
pub(crate) use event::Event;

use crate::coordinator::Coordinator;
use crate::replica::epoch_log::EpochLog;
use crate::shared::background::{NodeJob, Step};
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::shared::depths::Depth;
use crate::shared::mailbox::Mailbox;
use event::PULLS_MAX;
use idle::IdleChecks;
use monitor::Monitor;
use publishing::StreamPublisher;

/// The change streams of this node.
pub struct ChangeStreams {
    context: Arc<Context>,
    epoch_log: Arc<EpochLog>,
    coordinator: Arc<Coordinator>,
    mailbox: Arc<Mailbox<Event>>,
    /// Only the job's steps lock it.
    publishers: Mutex<Publishers>,
    monitor: Monitor,
}

struct Publishers {
    by_stream: BTreeMap<TableId, StreamPublisher>,
    /// The number of the next pull.
    next_pull: u64,
    idle: IdleChecks,
}

/// What one step of the job works with.
struct Tick<'a> {
    context: &'a Context,
    coordinator: &'a Coordinator,
    mailbox: &'a Arc<Mailbox<Event>>,
    cluster: &'a Arc<ClusterState>,
    /// The monotonic time, in milliseconds.
    now_ms: u64,
}

impl ChangeStreams {
    /// `first_sequence` must be above every operation number that the node used before it restarted.
    pub(crate) fn new(
        context: Arc<Context>,
        epoch_log: Arc<EpochLog>,
        coordinator: Arc<Coordinator>,
        first_sequence: u64,
    ) -> Self {
        let publishers = Mutex::new(Publishers {
            by_stream: BTreeMap::new(),
            next_pull: first_sequence,
            idle: IdleChecks::default(),
        });
        let mailbox = Arc::new(Mailbox::new(context.platform.clone(), NodeJob::Streams));
        ChangeStreams { context, epoch_log, coordinator, mailbox, publishers, monitor: Monitor::default() }
    }

    /// The counters since the node's start.
    pub fn metrics(&self) -> &StreamMetrics {
        &self.context.admission.metrics
    }

    /// The number of pulls that wait for this node's answer, and its limit.
    pub fn pulls_waiting(&self) -> Depth {
        self.mailbox.depth(PULLS_MAX)
    }

    /// Reads stored rows of a stream's log at QUORUM. `then` may be called on any thread.
    pub fn read_log(&self, command: ReadCommand, then: impl FnOnce(Result<ReadResult, CqlError>) + Send + 'static) {
        match self.context.cluster_state() {
            Some(cluster) => self.coordinator.read_stored(&cluster, command, Box::new(then)),
            None => then(Err(CqlError::IsBootstrapping("This node is still joining the cluster".into()))),
        }
    }

    /// The stamps up to which the shards of a stream were idle. They hold for the heads that are read afterwards.
    #[doc(hidden)]
    pub fn idle_marks(&self, stream: TableId) -> Vec<u64> {
        self.context.idle_marks.of(stream, &self.context.clock).iter().map(|mark| mark.stamp).collect()
    }

    /// Passes a message on to the job.
    pub(crate) fn post(&self, event: Event) {
        match event {
            Event::Pull { .. } => _ = self.mailbox.offer(event, PULLS_MAX),
            Event::Answer { .. } | Event::Shard { .. } => self.mailbox.post(event),
        }
    }

    /// Whether this node has captured writes that are not published yet.
    pub(crate) fn has_entries(&self) -> bool {
        self.context.store.outboxes().all().values().any(|outbox| !outbox.is_loaded() || outbox.size_bytes() > 0)
    }

    /// Takes one step of the job.
    pub(crate) fn step(&self, cluster: &Arc<ClusterState>) -> Step {
        let Self { context, coordinator, mailbox, .. } = self;
        let Publishers { by_stream, next_pull, idle } = &mut *self.publishers.lock();
        if let Err(error) = context.store.outboxes().maintain() {
            context.platform.on_job_error(NodeJob::Streams, format!("an outbox cannot be read: {error}"));
        }
        let tick = Tick { context, coordinator, mailbox, cluster, now_ms: context.now().us / 1_000 };
        serving::set_time(&tick);
        by_stream.retain(|stream, _| cluster.table(*stream).is_some());
        let mut has_worked = false;
        for event in mailbox.take() {
            match event {
                Event::Pull { coordinator, reply_to, fence, pull } => {
                    self.epoch_log.fetch_if_behind(cluster, coordinator, fence.position);
                    match idle::is_question(&pull) {
                        true => context.answer(coordinator, reply_to, idle.answer(&tick, by_stream)),
                        false => {
                            has_worked = true;
                            serving::serve(&tick, (coordinator, reply_to), fence, &pull);
                        }
                    }
                }
                Event::Answer { operation, from, response } => {
                    if let starling_coordinate::ReplicaResponse::Stale(position) = response {
                        self.epoch_log.fetch_if_behind(cluster, from, position);
                    }
                    if !idle.on_answer(operation, from, &response) {
                        has_worked = true;
                        by_stream.values_mut().for_each(|stream| stream.on_answer(operation, from, &response));
                    }
                }
                Event::Shard { stream, shard, outcome } => {
                    has_worked = true;
                    by_stream
                        .get_mut(&stream)
                        .into_iter()
                        .zip([outcome])
                        .for_each(|(stream, outcome)| stream.on_outcome(&tick, shard, outcome));
                }
            }
        }
        let mut due_ms = idle.step(&tick, by_stream, next_pull).min(tick.now_ms + shard::INTERVAL_MS);
        for (table, stream) in cluster.captured_tables() {
            let publisher = by_stream.entry(stream.id()).or_insert_with(|| StreamPublisher::new(table, stream));
            due_ms = due_ms.min(publisher.step(&tick, idle.sleeping(stream.id()), next_pull));
        }
        full_outboxes::gossip(&tick, &self.epoch_log);
        self.monitor.step(&tick, idle);
        let pause = Duration::from_millis(due_ms.saturating_sub(tick.now_ms).max(1));
        if has_worked { Step::WORKED } else { Step::Idle(pause) }
    }
}
