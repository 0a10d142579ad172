//! A simulated machine: a disk that survives crashes, and the node process that runs on it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starling_assembly::{CEILING_KEY, CommitTicket, LOST_TAIL_KEY, Node, NodeConfig};
use starling_catalog::schema::Table;
use starling_cluster::{Cluster, ClusterConfig, Identity, LogPosition, StoredLog, journal};
use starling_format::FormatVersion;
use starling_message::ReplicaFailure;
use starling_planted::{Limit, limit};
use starling_ring::{HostId, Member};
use starling_settings::{Duration, Settings};
use starling_storage::committer::{Committer, CommitterLimits, Pending, Write};
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine, EngineError, Space};
use starling_storage::hints::{Hint, HintLimits};
use starling_storage::model::{Mutation, ReadCommand, ReadResult, TableRef};
use starling_storage::store::{IndexSettings, Refusal, Store, StoreError, StoreSettings};
use uuid::Uuid;

use crate::cost::{Ledger, Metered};
use crate::focus;
use crate::nemesis::clock_error_us;
use crate::platform::{Clock, SimulatedPlatform};
use crate::random::Random;
use crate::shape::{Clocks, Shape};

const GENERATION_KEY: &[u8] = b"node/generation";
const SHARDS: u8 = 2;
/// A row cache must never fill up: which rows it evicts depends on a random hash key, so equal seeds would give different runs.
const ROW_CACHE_BYTES: usize = 16 << 20;
/// How long a joining node may be down before it is forgotten, in clusters whose members change, in milliseconds.
const JOIN_EXPIRES_MS: u64 = 12_000;

/// A node process, from start to crash.
pub struct Life {
    pub node: Arc<Node>,
    pub platform: Arc<SimulatedPlatform>,
    pub store: Arc<Store>,
    pub committer: Committer<CommitTicket>,
    /// Outcomes of the batch that was written, not reported to the node yet.
    written: Vec<(CommitTicket, Result<(), ReplicaFailure>)>,
    /// The next batch is scheduled.
    pub commit_is_due: bool,
    /// By shard: the time of its next timer, in milliseconds.
    pub wakes: Vec<u64>,
    pub ready: bool,
}

fn node_config(shape: &Shape) -> NodeConfig {
    let mut settings = Settings {
        hinted_handoff_enabled: shape.has_hints,
        anti_entropy_interval: Duration { ms: shape.compare_interval_ms },
        ..Settings::default()
    };
    if shape.focus.is_some() {
        settings.write_request_timeout = Duration { ms: focus::TIMEOUT_MS };
        settings.read_request_timeout = Duration { ms: focus::TIMEOUT_MS };
    }
    if let Some(profile) = &shape.transactions {
        settings.write_request_timeout = Duration { ms: profile.timeout_ms };
        settings.read_request_timeout = Duration { ms: profile.timeout_ms };
    }
    if let Some(profile) = &shape.indexes {
        settings.write_request_timeout = Duration { ms: profile.timeout_ms };
        settings.read_request_timeout = Duration { ms: profile.timeout_ms };
        settings.range_request_timeout = Duration { ms: 2 * profile.timeout_ms };
    }
    if let Some(mix) = &shape.mix {
        settings.write_request_timeout = Duration { ms: mix.timeout_ms };
        settings.read_request_timeout = Duration { ms: mix.timeout_ms };
        settings.range_request_timeout = Duration { ms: 2 * mix.timeout_ms };
    }
    let anti_entropy_rows_per_step = shape.hashed_rows;
    // From one row to all of a range.
    let stream_part_bytes = 64 * shape.hashed_rows;
    let usual = NodeConfig::from(settings);
    let index_rows_per_step = shape.indexes.as_ref().map_or(usual.index_rows_per_step, |profile| profile.rows_per_step);
    NodeConfig { anti_entropy_rows_per_step, stream_part_bytes, index_rows_per_step, ..usual }
}

/// In seeds that purge within seconds, a member that is down for this many milliseconds is declared absent.
const ABSENT_AFTER_MS: u64 = 2_000;

fn cluster_config(shape: &Shape) -> ClusterConfig {
    let mut usual = ClusterConfig::default();
    // A member has to be declared absent within an outage, or no purge would ever go ahead of it.
    if shape.purge_interval_us() < crate::world::PURGE_US {
        usual.decider_replaced_after_ms = ABSENT_AFTER_MS;
    }
    if shape.changes_members { ClusterConfig { join_with_tables_expires_ms: JOIN_EXPIRES_MS, ..usual } } else { usual }
}

/// A machine with its disk and clock.
pub struct Machine {
    number: usize,
    pub host_id: HostId,
    pub address: SocketAddr,
    pub engine: Arc<MemoryEngine>,
    engine_settings: MemorySettings,
    pub life: Option<Life>,
    /// How many times a node was started here.
    pub lives: u32,
    pub clock: Arc<Clock>,
    pub datacenter: String,
    /// `None` for the default rack.
    rack: Option<String>,
    num_tokens: u16,
    config: NodeConfig,
    cluster_config: ClusterConfig,
    index_settings: IndexSettings,
    seed: u64,
    /// End of a pause: events of the node are delayed until then.
    pub paused_until_us: u64,
    /// Additional latency of each commit, in microseconds.
    pub disk_delay_us: u64,
    /// It has lost its disk. The node with the empty disk has a new host id, and must not be admitted.
    pub is_wiped: bool,
    /// It has lost its disk at some time.
    pub has_lost_disk: bool,
    /// A value on its disk was corrupted at some time.
    pub was_damaged: bool,
    /// Its node replaces the one that ran here before its disk was lost.
    pub replaces: bool,
    /// The operator has asked its node to leave.
    pub is_asked_to_leave: bool,
    /// Its node has left the cluster for good.
    pub has_left: bool,
    /// Its commit log is synced periodically, not with each batch (`commitlog_sync: periodic`).
    pub is_periodic: bool,
    /// Size of its node's row cache. Only the first machine has one: what is cached hides what happens to the disk below.
    row_cache_bytes: usize,
    /// How many of its first starts run the previous release.
    old_lives: u32,
    /// The newest format version of those starts.
    old_format: FormatVersion,
    /// All hints that were ever synced to its disk.
    pub kept_hints: Vec<(Hint, LogPosition)>,
    /// All writes to its own data that were ever synced to its disk.
    pub applied: Vec<Mutation>,
    /// Set if the run counts costs.
    pub ledger: Option<Arc<Ledger>>,
}

impl Machine {
    /// The machines that a cluster begins with.
    pub fn all(random: &mut Random, shape: &Shape) -> Vec<Self> {
        let machines: Vec<Machine> = (0..shape.nodes).map(|number| Machine::new(number, random, shape)).collect();
        machines.iter().step_by(2).for_each(|machine| machine.engine.set_uncached_one_in(4));
        machines
    }

    pub fn new(number: usize, random: &mut Random, shape: &Shape) -> Self {
        let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::from_bits((10 << 24) + number as u32 + 1)), 7000);
        let settings = MemorySettings {
            seed: random.bits(),
            flush_one_in: random.between(50, 400) as u32,
            compact_one_in: random.between(50, 400) as u32,
        };
        let clock = Clock::default();
        clock.ahead_us.store(clock_error_us(random, shape, number), Ordering::Relaxed);
        if shape.clocks != Clocks::Good {
            clock.drift_ppm.store(random.below(400) as i64 - 200, Ordering::Relaxed);
        }
        Machine {
            number,
            host_id: HostId(Uuid::from_u64_pair(random.bits(), number as u64)),
            address,
            engine: Arc::new(MemoryEngine::new(settings)),
            engine_settings: settings,
            life: None,
            lives: 0,
            clock: Arc::new(clock),
            datacenter: shape.datacenter(number),
            rack: None,
            num_tokens: 4,
            config: node_config(shape),
            cluster_config: cluster_config(shape),
            index_settings: shape.indexes.as_ref().map(|profile| profile.settings).unwrap_or_default(),
            seed: random.bits(),
            paused_until_us: 0,
            disk_delay_us: 0,
            is_wiped: false,
            has_lost_disk: false,
            was_damaged: false,

            replaces: false,
            is_asked_to_leave: false,
            has_left: false,
            is_periodic: shape.is_periodic && number + 1 == shape.nodes
                || shape.transactions.as_ref().is_some_and(|profile| profile.is_all_periodic),
            row_cache_bytes: if number == 0 { ROW_CACHE_BYTES } else { 0 },
            old_format: shape.old_format,
            old_lives: if shape.is_upgraded && number < shape.nodes { 1 + number as u32 % 3 } else { 0 },
            kept_hints: Vec::new(),
            applied: Vec::new(),
            ledger: None,
        }
    }

    /// Makes a new machine one of a large cluster, with the server's number of tokens. It runs a release with this format version.
    pub fn make_large(&mut self, rack: String, format: FormatVersion) {
        (self.rack, self.num_tokens) = (Some(rack), Settings::default().num_tokens);
        (self.old_format, self.old_lives) = (format, u32::MAX);
        // A compaction copies the whole disk. With many tables, frequent compactions would take most of a run's time.
        self.engine_settings = MemorySettings { flush_one_in: 4_000, compact_one_in: 4_000, ..self.engine_settings };
        self.engine = Arc::new(MemoryEngine::new(self.engine_settings));
    }

    /// Replaces the disk by an empty one; the host id is lost with it. `replaces`: the next node is to take the place of the
    /// last one.
    pub fn wipe(&mut self, random: &mut Random, replaces: bool) {
        (self.has_lost_disk, self.replaces, self.is_wiped) = (true, replaces, !replaces);
        self.kept_hints.clear();
        self.applied.clear();
        self.host_id = HostId(Uuid::from_u64_pair(random.bits(), self.host_id.0.as_u64_pair().1));
        self.engine = Arc::new(MemoryEngine::new(MemorySettings { seed: random.bits(), ..self.engine_settings }));
    }

    /// Replaces the disk of a stopped node by its checkpoint of a snapshot. Returns whether it has that checkpoint.
    pub fn roll_back(&mut self, snapshot: &str) -> bool {
        self.kept_hints.clear();
        self.applied.clear();
        self.engine.open_checkpoint(snapshot).map(|checkpoint| self.engine = Arc::new(checkpoint)).is_some()
    }

    /// The newest format version that its release supports.
    pub fn newest_format(&self) -> FormatVersion {
        let is_old = self.lives <= self.old_lives && !self.has_lost_disk;
        if is_old { self.old_format } else { FormatVersion::NEWEST }
    }

    /// Makes all later starts run the newest release. Returns whether the last start ran the previous release.
    pub fn install_new_release(&mut self) -> bool {
        self.old_lives = self.old_lives.min(self.lives);
        self.newest_format() < FormatVersion::NEWEST
    }

    /// Starts a node with what is on the disk.
    pub fn start(&mut self, now_us: &Arc<AtomicU64>, seed_node: SocketAddr) -> Result<(), StoreError> {
        self.lives += 1;
        let engine: Arc<dyn Engine> = self.engine.clone();
        let usual = StoreSettings::default();
        let settings = StoreSettings {
            header_filter_bytes: 16 << 10,
            summed_leaves: 3,
            row_cache_bytes: self.row_cache_bytes,
            dead_run_rows_min: 1,
            indexes: self.index_settings,
            fold_queue_max: limit(Limit::FoldQueue, usual.fold_queue_max),
            known_leaves_max: limit(Limit::KnownLeaves, usual.known_leaves_max),
            hints: HintLimits {
                size_bytes_max: limit(Limit::HintBytes, usual.hints.size_bytes_max),
                window_ms: limit(Limit::HintWindowMs, usual.hints.window_ms),
            },
            ..usual
        };
        let store = Arc::new(match self.ledger.clone() {
            Some(ledger) => Store::open(
                Arc::new(Metered::new(engine, ledger, self.number)),
                StoreSettings { row_cache_bytes: 0, ..usual },
            )?,
            None => Store::open(engine, settings)?,
        });
        if self.is_periodic && self.lives > 1 {
            store.put_meta(LOST_TAIL_KEY, b"1")?;
        }
        let before = store.get_meta(GENERATION_KEY)?.and_then(|b| b[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        let generation = before + 1;
        store.put_meta(GENERATION_KEY, &generation.to_be_bytes())?;
        let stored = StoredLog::load(store.scan_meta(journal::PREFIX, None, usize::MAX)?);
        let stored = stored.map_err(|damaged| StoreError::Engine(EngineError::Corrupt(damaged.to_string())))?;
        let life_seed = self.seed.wrapping_add(u64::from(self.lives));
        let platform = SimulatedPlatform::new(now_us.clone(), life_seed, self.clock.clone(), store.clone());
        let identity = self.identity(generation, seed_node);
        let now_ms = now_us.load(std::sync::atomic::Ordering::Relaxed) / 1_000;
        let config = ClusterConfig { format_version_max: self.newest_format(), ..self.cluster_config.clone() };
        let cluster = Cluster::new(config, identity, stored, now_ms);
        let first_sequence = generation << 36;
        let mut config = self.config.clone();
        config.operations_per_shard_max = limit(Limit::Operations, config.operations_per_shard_max);
        config.settings.auto_snapshot_ttl.ms = limit(Limit::AutoSnapshotMs, config.settings.auto_snapshot_ttl.ms);
        let mut commits = CommitterLimits::default();
        commits.batch_count_max = limit(Limit::CommitBatch, commits.batch_count_max);
        let ceiling = store.get_meta(CEILING_KEY)?.and_then(|b| b[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        let node = Node::new(config, cluster, store.clone(), platform.clone(), SHARDS, first_sequence, ceiling);
        self.life = Some(Life {
            node: Arc::new(node),
            platform,
            store,
            committer: Committer::new(commits),
            written: Vec::new(),
            commit_is_due: false,
            wakes: vec![u64::MAX; usize::from(SHARDS)],
            ready: false,
        });
        Ok(())
    }

    /// Whether its node serves clients.
    pub fn is_ready(&self) -> bool {
        self.life.as_ref().is_some_and(|life| life.ready)
    }

    /// The setting `max_clock_skew`, in microseconds.
    pub fn max_clock_skew_us(&self) -> u64 {
        self.config.settings.max_clock_skew.ms * 1_000
    }

    fn identity(&self, generation: u64, seed_node: SocketAddr) -> Identity {
        let usual = Member::at(self.host_id, self.address.ip());
        let rack = self.rack.clone().unwrap_or_else(|| usual.rack.clone());
        Identity {
            member: Member { datacenter: self.datacenter.clone(), rack, ..usual },
            generation,
            cluster_name: "simulation".into(),
            num_tokens: self.num_tokens,
            seeds: vec![seed_node],
            cluster_id_if_founding: Uuid::from_u64_pair(self.seed, 1),
            replaces: self.replaces.then_some(self.address.ip()),
        }
    }

    /// Power failure: the node ends, and writes that were not synced are lost. `in_a_write`: the queued batch was being
    /// written, and may be on the disk or not.
    pub fn crash(&mut self, in_a_write: bool) {
        if in_a_write {
            self.write_batch(Durability::NoSync);
        }
        self.life = None;
        self.engine.crash();
    }

    /// Makes the next write fail, and all that follow until a restart.
    pub fn fail_disk(&mut self) {
        self.engine.fail_next(EngineError::Io("the disk does not answer".into()));
    }

    /// Makes the disk full, or gives space back.
    pub fn set_full(&mut self, is_full: bool) {
        self.engine.set_full(is_full);
    }

    /// Whether its disk fails or is full.
    pub fn is_disk_faulty(&self) -> bool {
        self.engine.is_faulty()
    }

    /// Corrupts a random value on the disk.
    pub fn damage(&mut self) {
        self.was_damaged = true;
        self.engine.corrupt_value(Space::Rows);
    }

    /// Ends all faults of disk and clock, as an operator would.
    pub fn restore(&mut self) {
        self.clock.ahead_us.store(0, Ordering::Relaxed);
        self.clock.drift_ppm.store(0, Ordering::Relaxed);
        self.set_full(false);
        self.disk_delay_us = 0;
        self.engine.restore();
    }

    /// Reads its disk directly, for oracles; `None` if no node runs.
    pub fn read(&self, command: &ReadCommand) -> Option<Result<ReadResult, StoreError>> {
        self.life.as_ref().map(|life| life.store.read(command))
    }

    /// The purge horizon of a table, in seconds since 1970: only older tombstones may have been purged.
    pub fn purge_horizon_s(&self, table: TableRef) -> Option<i64> {
        self.life.as_ref()?.store.trees().purge_horizon_s(table).ok()
    }

    /// Purges all tables, as the server does periodically.
    pub fn purge(&self) -> Result<(), StoreError> {
        self.purge_where(|_| true)
    }

    /// Purges the chosen tables.
    pub fn purge_where(&self, is_chosen: fn(&Table) -> bool) -> Result<(), StoreError> {
        let Some(life) = &self.life else { return Ok(()) };
        let Some(view) = life.node.cluster_state() else { return Ok(()) };
        for table in view.stored_tables().filter(|table| is_chosen(table)) {
            let purged = life.node.begin_purge(table).and_then(|mut pass| {
                while !pass.is_done() {
                    life.node.purge_some(&mut pass)?;
                }
                Ok(())
            });
            match purged {
                Ok(()) | Err(StoreError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Deletes data of ranges that it is no replica of any more, as the server does periodically.
    pub fn drop_moved_data(&self) {
        if let Some(life) = &self.life {
            // A faulty disk is reported by the next write.
            let _ = life.node.drop_moved_data();
        }
    }

    /// Whether its commits are synced.
    pub fn durability(&self) -> Durability {
        if self.is_periodic { Durability::NoSync } else { Durability::Sync }
    }

    /// Syncs the commit log, in periodic mode.
    pub fn sync(&self) {
        if let Some(life) = self.life.as_ref().filter(|_| self.is_periodic) {
            // A failure is reported by the next write.
            let _ = life.store.sync();
        }
    }

    /// Whether it has recovered from other replicas what the end of its commit log may have lost.
    pub fn is_resynced(&self) -> bool {
        self.life.as_ref().is_some_and(|life| life.node.resync.is_complete())
    }

    /// Writes the next batch of commits to disk.
    pub fn write_batch(&mut self, durability: Durability) {
        let Some(life) = &mut self.life else { return };
        let mut batch: Vec<Pending<CommitTicket>> = Vec::new();
        life.committer.take_batch(&mut batch);
        let position = life.node.cluster_state().map_or(LogPosition::ZERO, |view| view.metadata.position);
        let outcome = life.store.commit_each(batch.iter().map(|p| &p.write), durability);
        life.committer.complete(&batch);
        life.platform.commits.leave(batch.len());
        for (index, pending) in batch.into_iter().enumerate() {
            let outcome = match &outcome {
                Ok(committed) => match committed.refused.iter().find(|(i, _)| *i == index) {
                    Some((_, Refusal::Behind)) => Err(ReplicaFailure::Behind),
                    Some((_, Refusal::Gone)) => Err(ReplicaFailure::Gone),
                    Some((_, Refusal::NotKept)) => Err(ReplicaFailure::Overloaded),
                    None => Ok(()),
                },
                Err(_) => Err(ReplicaFailure::Storage),
            };
            if outcome.is_ok() && durability == Durability::Sync {
                match pending.write {
                    Write::Hint(hint) => self.kept_hints.push((hint, position)),
                    Write::Apply(mutation) => self.applied.push(mutation),
                    Write::Group(group) => self.applied.extend(group.mutations),
                    Write::Record(_) => {}
                }
            }
            life.written.push((pending.ticket, outcome));
        }
        // A failed fold changes nothing.
        let _ = life.store.fold_pending(0, 4);
    }

    /// Reports the outcomes of the written batch to the node.
    pub fn acknowledge(&mut self) {
        let Some(life) = &mut self.life else { return };
        let written = std::mem::take(&mut life.written);
        let node = life.node.clone();
        for (ticket, outcome) in written {
            node.on_committed(ticket, outcome);
        }
    }
}
