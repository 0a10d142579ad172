//! The top floor. [`Node`] creates the parts of the lower floors, and is the interface for the server and the simulation.

mod clock_survey;
mod indexing;
mod jobs;
mod marked_messages;
mod peers;
mod purging;
mod restoring;
mod routing;
mod settings;
mod workloads;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starling_catalog::schema::Table;
use starling_cluster::Cluster;
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_message::{AdminMessage, Destination, PeerMessage};
use starling_ordering::time::Stamp;
use starling_query::plan::{TableMutation, WriteOperation};
use starling_ring::HostId;
use starling_settings::Configuration;
use starling_storage::model::{Mutation, Partition};
use starling_storage::store::{Store, StoreError};

use crate::coordinator::call::ClientCall;
use crate::coordinator::paxos::Sweeper;
use crate::coordinator::{Coordinator, Parts};
use crate::derived::change_streams::ChangeStreams;
use crate::derived::materialized_views::MaterializedViews;
use crate::replica::anti_entropy::AntiEntropy;
use crate::replica::batch_log::BatchLog;
use crate::replica::bootstrap::Bootstrap;
use crate::replica::epoch_log::EpochLog;
use crate::replica::handoff::HintedHandoff;
use crate::replica::resync::Resync;
use crate::replica::serving::Replica;
use crate::shared::background::NodeJob;
use crate::shared::client::{ClientRequest, ClientTicket, Session};
use crate::shared::clock::NodeClock;
use crate::shared::cluster_state::ClusterState;
use crate::shared::config::NodeConfig;
use crate::shared::context::Context;
use crate::shared::depths::{Depth, Depths};
use crate::shared::metrics::{RequestMetrics, TransactionMetrics};
use crate::shared::platform::Platform;
use crate::shared::statistics::Statistics;
use crate::shared::traces::Traces;
use crate::statements::processor::QueryProcessor;
pub use clock_survey::ClockSurvey;
pub use peers::AwaitedNode;

/// One database node: coordinates clients' requests, holds replicas of data, and takes part in the epoch log.
pub struct Node {
    context: Arc<Context>,
    /// Membership and schema, as agreed with the other nodes.
    pub epoch_log: Arc<EpochLog>,
    /// The former name of `epoch_log`.
    pub log: Arc<EpochLog>,
    /// Hinted handoff: stores writes for replicas that are down, and delivers them later.
    pub handoff: Arc<HintedHandoff>,
    /// Anti-entropy repair: compares this node's replicas with those of other nodes in the background.
    pub anti_entropy: Arc<AntiEntropy>,
    /// Whether this node may have lost writes that it had acknowledged, and how far it has caught up with the other
    /// replicas.
    pub resync: Arc<Resync>,
    /// The change streams of the captured tables.
    pub streams: ChangeStreams,
    /// The background work on the materialized views.
    pub views: MaterializedViews,
    bootstrap: Bootstrap,
    /// Runs clients' statements, and records their traces.
    pub queries: QueryProcessor,
    coordinator: Arc<Coordinator>,
    replica: Arc<Replica>,
    sweeper: Sweeper,
    generations: peers::Generations,
    has_clients: AtomicBool,
}

impl Node {
    /// Builds a node from what its store holds. `first_sequence` must be above every operation number that this node
    /// gave out before it was restarted, so that late answers find no operation; `clock_ceiling` is the value stored
    /// under [`CEILING_KEY`](crate::CEILING_KEY), 0 if there is none.
    pub fn new(
        config: NodeConfig,
        cluster: Cluster,
        store: Arc<Store>,
        platform: Arc<dyn Platform>,
        shard_count: u8,
        first_sequence: u64,
        clock_ceiling: Stamp,
    ) -> Self {
        let configuration = config.settings.clone().into();
        let context = Context::new(cluster.host_id(), config, configuration, store, platform, clock_ceiling);
        Node::assemble(context.into(), cluster, shard_count, first_sequence)
    }

    /// As [`Node::new`] with the default limits, but also takes the later settings and the guardrails.
    #[doc(hidden)]
    pub fn configured(
        configuration: Configuration,
        cluster: Cluster,
        store: Arc<Store>,
        platform: Arc<dyn Platform>,
        shard_count: u8,
        first_sequence: u64,
        clock_ceiling: Stamp,
    ) -> Self {
        let config = configuration.settings().clone().into();
        let context = Context::new(cluster.host_id(), config, configuration.clone(), store, platform, clock_ceiling);
        let node = Node::assemble(context.into(), cluster, shard_count, first_sequence);
        node.configure(configuration);
        node
    }

    fn assemble(context: Arc<Context>, cluster: Cluster, shard_count: u8, first_sequence: u64) -> Self {
        let epoch_log = Arc::new(EpochLog::new(context.clone(), cluster));
        let handoff = Arc::new(HintedHandoff::new(context.clone(), epoch_log.clone(), first_sequence));
        let resync = Arc::new(Resync::new(context.clone()));
        let batch_log = Arc::new(BatchLog::open(context.clone()));
        let anti_entropy = AntiEntropy::new(
            context.clone(),
            epoch_log.clone(),
            handoff.clone(),
            resync.clone(),
            batch_log.clone(),
            first_sequence,
        );
        let anti_entropy = Arc::new(anti_entropy);
        let bootstrap = Bootstrap::new(context.clone(), epoch_log.clone(), anti_entropy.clone());
        let replica = Arc::new(Replica::new(context.clone(), epoch_log.clone(), anti_entropy.clone()));
        let parts = Parts {
            epoch_log: epoch_log.clone(),
            handoff: handoff.clone(),
            anti_entropy: anti_entropy.clone(),
            replica: replica.clone(),
            batch_log,
        };
        let coordinator = Arc::new(Coordinator::new(context.clone(), parts, shard_count, first_sequence));
        handoff.set_own_receiver(Arc::<Coordinator>::downgrade(&coordinator));
        let queries =
            QueryProcessor::new(context.clone(), epoch_log.clone(), anti_entropy.clone(), coordinator.clone());
        let streams = ChangeStreams::new(context.clone(), epoch_log.clone(), coordinator.clone(), first_sequence);
        let views =
            MaterializedViews::new(context.clone(), epoch_log.clone(), coordinator.clone(), !resync.is_complete());
        let (sweeper, has_clients) = (Sweeper::default(), AtomicBool::new(false));
        let node = Node {
            context,
            generations: Default::default(),
            log: epoch_log.clone(),
            epoch_log,
            handoff,
            anti_entropy,
            resync,
            streams,
            views,
            bootstrap,
            queries,
            coordinator,
            replica,
            sweeper,
            has_clients,
        };
        // Before the first gossip, in which a node without a key for paging states counts as an older release.
        node.follow_gossip();
        node
    }

    /// Notes whether this node accepts clients. It is a member for as long as it does, so that their requests can end.
    pub fn set_has_clients(&self, has_clients: bool) {
        self.has_clients.store(has_clients, Ordering::Relaxed);
    }

    /// Whether only its clients keep this node from leaving the cluster.
    pub fn is_handed_over(&self) -> bool {
        let Some(cluster_state) = self.cluster_state().filter(|cluster_state| cluster_state.is_leaving()) else {
            return false;
        };
        let is_moving =
            cluster_state.metadata.all_movements().any(|(_, movement)| movement.involves(cluster_state.local));
        !is_moving && !self.keeps_writes()
    }

    /// Whether this node has hints, logged batches or captured writes that it must deliver before it leaves.
    fn keeps_writes(&self) -> bool {
        !self.handoff.pending().is_empty() || self.logged_batches() > 0 || self.streams.has_entries()
    }

    /// Number of batches in this node's batch log.
    pub fn logged_batches(&self) -> usize {
        self.coordinator.batch_log.count()
    }

    /// Counters of lightweight transactions, counter updates and logged batches.
    pub fn transaction_metrics(&self) -> &TransactionMetrics {
        &self.context.metrics.transactions
    }

    /// Counters of the transactions on transactional tables, and the number of requests that wait for a partition.
    #[doc(hidden)]
    pub fn attempt_metrics(&self) -> (&crate::shared::metrics::attempts::AttemptMetrics, crate::shared::depths::Depth) {
        (&self.context.attempts, self.coordinator.proposer.gate_depth())
    }

    /// The number of transactions that wait because this coordinator has begun enough others.
    #[doc(hidden)]
    pub fn transaction_admission_depth(&self) -> crate::shared::depths::Depth {
        self.coordinator.proposer.admission_depth()
    }

    /// Finishes proposals and logged batches that their coordinators have left behind. To be called about every 100 ms, on a thread
    /// that may wait for the disk.
    pub fn tick_transactions(&self) {
        self.step(NodeJob::BatchReplay);
        self.step(NodeJob::PaxosSweep);
    }

    /// This node's host id.
    pub fn host_id(&self) -> HostId {
        self.context.local
    }

    /// The newest snapshot of topology, placement and schema; `None` before the node is a member of a cluster.
    pub fn cluster_state(&self) -> Option<Arc<ClusterState>> {
        self.context.cluster_state()
    }

    /// Whether the node accepts clients' requests.
    pub fn is_ready(&self) -> bool {
        self.context.clock.is_open()
    }

    /// The node's hybrid logical clock.
    pub fn clock(&self) -> &NodeClock {
        &self.context.clock
    }

    /// Counters and latencies of clients' requests.
    pub fn metrics(&self) -> &RequestMetrics {
        &self.context.metrics
    }

    /// Statistics of the requests that this node coordinates.
    pub fn statistics(&self) -> &Statistics {
        &self.context.statistics
    }

    /// The traces of this node.
    pub fn traces(&self) -> &Traces {
        &self.context.traces
    }

    /// Number of operations in flight, including writes whose client has its answer but that still wait for replicas.
    pub fn operations(&self) -> usize {
        self.coordinator.dispatcher.operations()
    }

    /// Number of operations whose clients wait for an answer.
    pub fn client_operations(&self) -> usize {
        self.coordinator.dispatcher.client_operations()
    }

    /// Number of coordinator shards: [`Node::on_shard_time`] is to be called for each.
    pub fn shard_count(&self) -> usize {
        self.coordinator.dispatcher.shard_count()
    }

    /// Sizes and limits of the node's queues and caches.
    pub fn depths(&self) -> Depths {
        let (prepared, prepared_bytes) = self.queries.prepared.size();
        let Context { config, settings, .. } = &*self.context;
        Depths {
            prepared: Depth::new(prepared, config.prepared_statements_max.max(1)),
            prepared_bytes: Depth::new(prepared_bytes, settings.prepared_statements_cache_size.bytes as usize),
            prepared_evicted: self.queries.prepared.evicted.load(Ordering::Relaxed),
            changes: self.epoch_log.depth(),
            ..self.coordinator.depths()
        }
    }

    /// The repair watermark of all tables, in seconds since 1970; 0 while it is not known. The replicas have exchanged
    /// every write that any of them had at this time. A single table's watermark may be later:
    /// [`Node::table_watermark_s`].
    pub fn settled_s(&self) -> u64 {
        u64::try_from(self.context.watermark.at_s()).unwrap_or(0)
    }

    /// Deletes the data of ranges that this node is no replica of any more. To be called now and then, on a thread that may
    /// wait for the disk. Returns false if a new entry of the epoch log came in between; call it again then.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn drop_moved_data(&self) -> Result<bool, StoreError> {
        self.epoch_log.drop_moved_data()
    }

    /// Writes what was stored elsewhere, with its timestamps, at QUORUM. The answer goes to `ticket`. Returns the size in
    /// bytes.
    pub fn write_stored(&self, ticket: ClientTicket, table: &Arc<Table>, partition: Partition) -> usize {
        let call = ClientCall::stored(ticket, self.context.now().us);
        let issued = self.context.clock.issue();
        let cluster_state =
            self.context.cluster_state().ok_or_else(|| CqlError::Server("this node belongs to no cluster".into()));
        let (issue_stamp, cluster_state) = match issued.and_then(|stamp| Ok((stamp, cluster_state?))) {
            Ok(both) => both,
            Err(error) => {
                call.fail(&self.context, error);
                return 0;
            }
        };
        let mutation = Mutation { table: table.table, issue_stamp, partition };
        let size_bytes = mutation.encode().len();
        let mutations = vec![TableMutation { table: table.clone(), mutation }];
        let write = WriteOperation { mutations, kind: WriteType::Simple, is_batch: false };
        self.coordinator.write_restored(&cluster_state, call, write);
        size_bytes
    }

    /// Takes a client's request. The answer goes to `ticket`, at once or later, exactly once.
    pub fn on_client_request(&self, ticket: ClientTicket, session: &Session, request: ClientRequest) {
        self.queries.process(ticket, session, request);
    }

    /// Sends a call of the admin API, or its response, to another node. The receiver's platform handles it.
    pub fn send_admin_message(&self, to: HostId, message: AdminMessage) {
        self.context.send(Destination::Host(to), PeerMessage::Admin(message));
    }

    /// Does the periodic work: gossip, joining, changes of membership and schema, clock comparison. To be
    /// called every 50 to 200 ms.
    pub fn on_cluster_time(&self) {
        let is_leaving = self.cluster_state().is_some_and(|cluster_state| cluster_state.is_leaving());
        let has_duties = is_leaving && (self.has_clients.load(Ordering::Relaxed) || self.keeps_writes());
        self.epoch_log.tick(has_duties);
        self.release_marked_messages();
        self.bootstrap.tick();
        self.anti_entropy.observe_load();
        self.context.clock.tick();
        self.follow_gossip();
        self.send_charges();
        self.context.raise_floor();
        self.context.traces.tick(&*self.context);
        self.coordinator.send_replies(self.coordinator.locks.tick());
        self.coordinator.in_turn(|turn| self.coordinator.proposer.expire_waiters(turn));
        self.coordinator.resume_parked();
    }

    /// Handles the deadlines of one coordinator shard that have passed. Returns the monotonic time of the next one, in
    /// milliseconds.
    pub fn on_shard_time(&self, shard: usize) -> Option<u64> {
        self.coordinator.in_turn(|turn| self.coordinator.dispatcher.on_shard_time(shard, turn))
    }
}
