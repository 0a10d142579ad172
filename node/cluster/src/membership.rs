//! Members of the cluster, their liveness and log positions as this node knows them, and the messages sent to them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use starling_format::FormatVersion;
use starling_ring::HostId;
use starling_ring::gossip::{Delta, GossipMessage, Gossiper, LivenessEvent, StateKey};
use uuid::Uuid;

use super::change::ChangeRequest;
use super::data_loss::DataLoss;
use super::deciders::choose_next;
use super::message::{ClusterMessage, ClusterTraffic, Destination, SenderState};
use super::movements::RangeMovement;
use super::probes::Probes;
use super::{ClusterAction, ClusterConfig, Identity, LogPosition, Metadata, Random};

/// Interval between requests for missing entries, in milliseconds. A shorter one recovers faster from lost messages and
/// sends more of them.
const FETCH_PAUSE_MS: u64 = 100;
/// How long requests treat a newly admitted node as alive although gossip has not heard of it, in milliseconds. Gossip
/// takes as long to notice that a known node is down.
const NEWCOMER_GRACE_MS: u64 = 5_000;
/// Number of missing checkpoints that a node publishes, the newest first. Only recent snapshots are waited for.
const MISSING_CHECKPOINTS_MAX: usize = 32;
/// Maximum number of full outboxes that a node gossips.
const FULL_OUTBOXES_MAX: usize = 64;
/// The value of [`StateKey::STATUS`] of a node that stops. A restart clears it.
const STOPPING: &[u8] = b"stopping";

/// The newest metadata, gossip about its members, and the actions that the caller has to carry out.
pub(super) struct Membership {
    pub config: ClusterConfig,
    pub identity: Identity,
    /// The caller's wall-clock time in milliseconds since 1970, shown to people only.
    pub wall_ms: i64,
    /// Whether this node was told to stop; it then ignores everything.
    pub is_stopped: bool,
    pub probes: Probes,
    /// The nodes that have announced their stop, and have not restarted since.
    pub stopped_peers: BTreeSet<HostId>,
    /// Newly admitted nodes that gossip has not heard of yet, each with the end of its grace period in milliseconds.
    newcomers: BTreeMap<HostId, u64>,
    metadata: Option<Arc<Metadata>>,
    gossiper: Gossiper,
    gossip_rounds: u64,
    next_gossip_ms: u64,
    /// When missing entries were last requested, in monotonic milliseconds.
    fetched_at_ms: Option<u64>,
    /// When this node adopted the last schema change, in monotonic milliseconds.
    schema_since_ms: u64,
    actions: VecDeque<ClusterAction>,
}

impl Membership {
    pub fn new(config: ClusterConfig, identity: Identity, now_ms: u64) -> Self {
        let mut gossiper = Gossiper::new(config.gossip.clone(), identity.member.host_id, identity.generation, now_ms);
        let published = gossiper.set_local(StateKey::FORMAT_VERSION, vec![config.format_version_max.number()]);
        debug_assert!(published.is_ok(), "one byte fits any gossip setting");
        Membership {
            config,
            identity,
            wall_ms: 0,
            is_stopped: false,
            probes: Probes::default(),
            stopped_peers: BTreeSet::new(),
            newcomers: BTreeMap::new(),
            metadata: None,
            gossiper,
            gossip_rounds: 0,
            next_gossip_ms: now_ms,
            fetched_at_ms: None,
            schema_since_ms: now_ms,
            actions: VecDeque::new(),
        }
    }

    pub fn host_id(&self) -> HostId {
        self.identity.member.host_id
    }

    pub fn metadata(&self) -> Option<&Arc<Metadata>> {
        self.metadata.as_ref()
    }

    /// Position of this node's last entry; [`LogPosition::ZERO`] before there is any.
    pub fn position(&self) -> LogPosition {
        self.metadata.as_ref().map_or(LogPosition::ZERO, |m| m.position)
    }

    /// The voters: the members that vote on the next entry.
    pub fn deciders(&self) -> &[HostId] {
        self.metadata.as_ref().map_or(&[], |m| &m.deciders)
    }

    /// Whether failure detection sees `host` alive, and `host` has not announced its stop; this node always counts as alive.
    pub fn is_alive(&self, host: HostId) -> bool {
        host == self.host_id() || self.gossiper.is_alive(host) && !self.stopped_peers.contains(&host)
    }

    /// Whether `host` is alive, or was admitted so recently that gossip cannot know yet.
    pub fn is_presumed_alive(&self, host: HostId) -> bool {
        self.is_alive(host) || self.newcomers.contains_key(&host)
    }

    /// Whether `host` is alive and, if it is being probed, answers.
    pub fn is_responsive(&self, host: HostId) -> bool {
        self.is_alive(host) && !self.probes.is_silent(host)
    }

    /// Whether the new replica `receiver` could copy a moving range again.
    pub fn has_live_sources(&self, metadata: &Metadata, movement: &RangeMovement, receiver: HostId) -> bool {
        let sources = movement.sources(receiver, |host| metadata.is_gone(host));
        !sources.is_empty() && sources.into_iter().all(|source| self.is_alive(source))
    }

    /// The data that is lost if `host` never comes back.
    pub fn loss_without(&self, metadata: &Metadata, host: HostId) -> DataLoss {
        metadata.loss_without(host, |other| self.is_alive(other))
    }

    /// Makes a change that gives up `host` fail if it loses data. `verb` names the change in the refusal.
    pub fn unless_data_is_lost(&self, change: ChangeRequest, verb: &str, host: HostId) -> ChangeRequest {
        let alive: BTreeSet<HostId> = self.gossiper.members().filter(|other| self.is_alive(*other)).collect();
        let loss = move |metadata: &Metadata| metadata.loss_without(host, |other| alive.contains(&other));
        change.unless_it_loses_data(format!("{verb} {host}"), loss)
    }

    pub fn gossip_rounds(&self) -> u64 {
        self.gossip_rounds
    }

    /// Whether gossip has had enough time to report which nodes lack the last schema change.
    pub fn is_schema_gossiped(&self, now_ms: u64) -> bool {
        now_ms >= self.schema_since_ms + 4 * self.config.gossip_interval_ms
    }

    /// Position of another node's last entry, as gossip reports it.
    pub fn gossiped_position(&self, host: HostId) -> Option<LogPosition> {
        LogPosition::from_bytes(self.gossiper.state(host)?.value(StateKey::METADATA_EPOCH)?)
    }

    /// Publishes up to when this node has what the other replicas of its tables have, in seconds since 1970.
    pub fn publish_level_at(&mut self, level_at_s: u64) {
        let value = level_at_s.to_be_bytes().to_vec();
        if self.gossiper.state(self.host_id()).and_then(|state| state.value(StateKey::LEVEL_AT)) != Some(&value[..]) {
            let published = self.gossiper.set_local(StateKey::LEVEL_AT, value);
            debug_assert!(published.is_ok(), "eight bytes fit any gossip setting");
        }
    }

    /// What a node has published by [`Membership::publish_level_at`].
    pub fn gossiped_level_at(&self, host: HostId) -> Option<u64> {
        let value = self.gossiper.state(host)?.value(StateKey::LEVEL_AT)?;
        Some(u64::from_be_bytes(value.try_into().ok()?))
    }

    /// A node's gossip generation, which rises with each start of that node.
    pub fn gossiped_generation(&self, host: HostId) -> Option<u64> {
        Some(self.gossiper.state(host)?.generation)
    }

    /// Publishes up to when this node is in sync with the other replicas of each table, in at most 1,024 bytes.
    pub fn publish_table_times(&mut self, encoded: Vec<u8>) {
        if self.gossiped_table_times(self.host_id()) != Some(&encoded[..]) {
            let published = self.gossiper.set_local(StateKey::TABLE_TIMES, encoded);
            debug_assert!(published.is_ok(), "the encoding fits the default gossip settings");
        }
    }

    /// What a node has published by [`Membership::publish_table_times`].
    pub fn gossiped_table_times(&self, host: HostId) -> Option<&[u8]> {
        self.gossiper.state(host)?.value(StateKey::TABLE_TIMES)
    }

    /// Publishes the snapshots for which this node has no checkpoint, oldest first.
    pub fn publish_missing_checkpoints(&mut self, missing: &[LogPosition]) {
        let newest = missing.iter().rev().take(MISSING_CHECKPOINTS_MAX);
        let value = newest.flat_map(|position| position.to_bytes()).collect();
        let published = self.gossiper.set_local(StateKey::MISSING_CHECKPOINTS, value);
        debug_assert!(published.is_ok(), "512 bytes fit the default gossip settings");
    }

    /// Whether gossip reports that a node has its checkpoint for the snapshot at `position`.
    pub fn has_checkpoint(&self, host: HostId, position: LogPosition) -> bool {
        let missing = self.gossiper.state(host).and_then(|state| state.value(StateKey::MISSING_CHECKPOINTS));
        let wanted = position.to_bytes();
        let is_missing = missing.unwrap_or_default().chunks(wanted.len()).any(|listed| listed == wanted);
        self.gossiped_snapshot(host) >= Some(position) && !is_missing
    }

    /// Publishes the newest snapshot for which this node has a checkpoint.
    pub fn publish_snapshot(&mut self, position: LogPosition) {
        let published = self.gossiper.set_local(StateKey::SNAPSHOT, position.to_bytes().to_vec());
        debug_assert!(published.is_ok(), "sixteen bytes fit any gossip setting");
    }

    /// What a node has published by [`Membership::publish_snapshot`].
    pub fn gossiped_snapshot(&self, host: HostId) -> Option<LogPosition> {
        LogPosition::from_bytes(self.gossiper.state(host)?.value(StateKey::SNAPSHOT)?)
    }

    /// Publishes a value of at most 1,024 bytes.
    pub fn publish_value(&mut self, key: StateKey, value: &[u8]) {
        if self.gossiped_value(self.host_id(), key) != Some(value) {
            let published = self.gossiper.set_local(key, value.to_vec());
            debug_assert!(published.is_ok(), "the value fits the default gossip settings");
        }
    }

    /// A value that a node has published.
    pub fn gossiped_value(&self, host: HostId, key: StateKey) -> Option<&[u8]> {
        self.gossiper.state(host)?.value(key)
    }

    /// Publishes whether this node refuses writes because its disk is full.
    pub fn publish_disk_full(&mut self, is_full: bool) {
        if self.gossiped_disk_full(self.host_id()) != is_full {
            let published = self.gossiper.set_local(StateKey::DISK_FULL, vec![u8::from(is_full)]);
            debug_assert!(published.is_ok(), "one byte fits any gossip setting");
        }
    }

    /// Whether a node's disk is full, as published by [`Membership::publish_disk_full`].
    pub fn gossiped_disk_full(&self, host: HostId) -> bool {
        self.gossiper.state(host).and_then(|state| state.value(StateKey::DISK_FULL)) == Some(&[1][..])
    }

    /// Publishes the streams whose outbox is full at this node; only the first ones, if they are very many.
    pub fn publish_full_outboxes(&mut self, streams: &[u32]) {
        let streams = &streams[..streams.len().min(FULL_OUTBOXES_MAX)];
        if self.gossiped_full_outboxes(self.host_id()) != streams {
            let encoded = streams.iter().flat_map(|id| id.to_be_bytes()).collect();
            let published = self.gossiper.set_local(StateKey::FULL_OUTBOXES, encoded);
            debug_assert!(published.is_ok(), "the encoding fits the default gossip settings");
        }
    }

    /// The streams whose outbox is full at a node, as gossip reports it.
    pub fn gossiped_full_outboxes(&self, host: HostId) -> Vec<u32> {
        let encoded = self.gossiper.state(host).and_then(|state| state.value(StateKey::FULL_OUTBOXES));
        encoded.unwrap_or_default().as_chunks().0.iter().copied().map(u32::from_be_bytes).collect()
    }

    /// Publishes that this node stops, and sends its state to `hosts` without waiting for a gossip round.
    pub fn publish_stop(&mut self, hosts: &[HostId]) {
        let published = self.gossiper.set_local(StateKey::STATUS, STOPPING.to_vec());
        debug_assert!(published.is_ok(), "eight bytes fit any gossip setting");
        let Some(state) = self.gossiper.state(self.host_id()) else { return };
        let mut values: Vec<_> = state.values().map(|(key, value)| (key, value.clone())).collect();
        values.sort_by_key(|(_, value)| value.version);
        let delta = Delta { host: self.host_id(), generation: state.generation, from_version: 0, values };
        let message = GossipMessage::Final { deltas: vec![delta] };
        self.send_gossip(hosts.iter().map(|host| (*host, message.clone())).collect());
    }

    /// The newest format version that a node supports; the oldest version while that is not known.
    pub fn gossiped_format_version(&self, host: HostId) -> FormatVersion {
        if host == self.host_id() {
            return self.config.format_version_max;
        }
        let value = self.gossiper.state(host).and_then(|state| state.value(StateKey::FORMAT_VERSION));
        value.and_then(|value| FormatVersion::new(*value.first()?)).unwrap_or_default().min(FormatVersion::NEWEST)
    }

    /// Chooses the voters for the entry after `draft`, if possible so that a majority of them is alive.
    pub fn choose_deciders(&self, draft: &Metadata) -> Vec<HostId> {
        choose_next(&draft.eligible(), &draft.deciders, |host| self.is_responsive(host))
    }

    /// Makes `metadata` the newest one. Returns the one before it.
    pub fn install(&mut self, now_ms: u64, metadata: Arc<Metadata>) -> Option<Arc<Metadata>> {
        if let Some(before) = &self.metadata {
            debug_assert!(metadata.position > before.position, "a node's position in the log only advances");
            debug_assert!(metadata.continues(before.position), "new metadata continues this node's log");
            debug_assert_eq!(metadata.cluster_id, before.cluster_id, "a node never changes its cluster");
            let joining = metadata.joining.iter().map(|joiner| joiner.member.host_id);
            let admitted_now = joining.filter(|host| before.node(*host).is_none());
            self.newcomers.extend(admitted_now.map(|host| (host, now_ms + NEWCOMER_GRACE_MS)));
        }
        let admitted: Vec<HostId> = metadata.admitted().map(|member| member.host_id).collect();
        self.gossiper.set_members(now_ms, &admitted);
        let position = metadata.position.to_bytes().to_vec();
        let published = self.gossiper.set_local(StateKey::METADATA_EPOCH, position);
        debug_assert!(published.is_ok(), "sixteen bytes fit any gossip setting");
        if self.metadata.as_ref().is_none_or(|before| before.schema_position != metadata.schema_position) {
            self.schema_since_ms = now_ms;
        }
        self.act(ClusterAction::ViewChanged);
        self.metadata.replace(metadata)
    }

    /// Begins a gossip round if one is due; they are `interval_ms` apart.
    pub fn tick(&mut self, now_ms: u64, interval_ms: u64, random: Random<'_>) {
        if now_ms >= self.next_gossip_ms {
            self.next_gossip_ms = now_ms + interval_ms;
            self.gossip_rounds += 1;
            let messages = self.gossiper.tick(now_ms, random);
            self.send_gossip(messages);
            self.catch_up(now_ms);
        }
        self.note_liveness(now_ms);
        for host in self.probes.due(now_ms) {
            self.send(host, ClusterMessage::Announce);
        }
        let count = self.newcomers.len();
        self.newcomers.retain(|host, until_ms| now_ms < *until_ms && !self.gossiper.is_alive(*host));
        if self.newcomers.len() < count {
            self.act(ClusterAction::ViewChanged);
        }
    }

    /// Takes a gossip message from a member.
    pub fn receive_gossip(&mut self, now_ms: u64, from: HostId, message: GossipMessage) {
        let answers = self.gossiper.receive(now_ms, from, message);
        self.send_gossip(answers);
        self.note_liveness(now_ms);
    }

    fn send_gossip(&mut self, messages: Vec<(HostId, GossipMessage)>) {
        let Some(cluster_id) = self.cluster_id() else { return };
        for (to, message) in messages {
            let message = ClusterTraffic::Gossip { cluster_id, message };
            self.act(ClusterAction::Send(Destination::Host(to), message));
        }
    }

    fn note_liveness(&mut self, now_ms: u64) {
        let (mut newer, mut stopped) = (Vec::new(), self.stopped_peers.clone());
        for event in self.gossiper.take_events() {
            match event {
                LivenessEvent::Up(_) | LivenessEvent::Down(_) => self.act(ClusterAction::ViewChanged),
                LivenessEvent::StateChanged { host, key } if key == StateKey::METADATA_EPOCH => newer.push(host),
                LivenessEvent::StateChanged { host, key: StateKey::STATUS } => _ = stopped.insert(host),
                LivenessEvent::StateChanged { .. } => {}
            }
        }
        stopped.retain(|host| {
            self.gossiper.state(*host).and_then(|state| state.value(StateKey::STATUS)) == Some(STOPPING)
        });
        if stopped != self.stopped_peers {
            self.stopped_peers = stopped;
            self.act(ClusterAction::ViewChanged);
        }
        for host in newer {
            if let Some(position) = self.gossiped_position(host) {
                self.fetch_if_newer(now_ms, host, position);
            }
        }
    }

    /// Fetches missing entries in every gossip round: a decided entry is sent out only once, and may have been lost.
    fn catch_up(&mut self, now_ms: u64) {
        let live = self.gossiper.members().filter(|host| self.is_alive(*host));
        let mut known: Vec<(LogPosition, HostId)> =
            live.filter_map(|host| Some((self.gossiped_position(host)?, host))).collect();
        let newest = known.iter().map(|(position, _)| *position).max();
        known.retain(|(position, _)| Some(*position) == newest);
        // Asks a different node each time: this node may be unable to reach one of them.
        let turn = (self.gossip_rounds % known.len().max(1) as u64) as usize;
        if let Some((position, host)) = known.get(turn).copied() {
            self.fetch_if_newer(now_ms, host, position);
        }
    }

    /// Fetches missing entries from `host` if its `position` is later than this node's; at most every
    /// [`FETCH_PAUSE_MS`].
    pub fn fetch_if_newer(&mut self, now_ms: u64, host: HostId, position: LogPosition) {
        let waiting = self.fetched_at_ms.is_some_and(|at| now_ms < at + FETCH_PAUSE_MS);
        if self.metadata.is_some() && position > self.position() && !waiting {
            self.fetched_at_ms = Some(now_ms);
            self.send(host, ClusterMessage::Fetch);
        }
    }

    pub fn cluster_id(&self) -> Option<Uuid> {
        self.metadata.as_ref().map(|m| m.cluster_id)
    }

    pub fn send(&mut self, to: HostId, message: ClusterMessage) {
        self.send_to(Destination::Host(to), message);
    }

    pub fn send_to(&mut self, to: Destination, message: ClusterMessage) {
        let stance = SenderState { cluster_id: self.cluster_id(), position: self.position() };
        self.act(ClusterAction::Send(to, ClusterTraffic::Log(stance, message)));
    }

    /// Queues an action for the caller.
    pub fn act(&mut self, action: ClusterAction) {
        self.actions.push_back(action);
    }

    pub fn take_actions(&mut self) -> VecDeque<ClusterAction> {
        std::mem::take(&mut self.actions)
    }

    /// Stops this node because the cluster does not want it any more. `reason` may advise the operator to empty the data
    /// directory. That advice is withdrawn or qualified if this node's own log says that the directory holds needed data.
    pub fn end_as_outsider(&mut self, reason: String) {
        let own = self.host_id();
        let Some(metadata) = self.metadata().filter(|m| reason.contains("empty") && m.holds_data(own)) else {
            return self.end(reason);
        };
        let loss = metadata.loss_without(own, |_| true);
        let fact = reason.split_once(": ").map_or(&reason[..], |(fact, _)| fact);
        self.end(if loss.is_empty() {
            format!("{reason}. If other replicas of its data were lost too, keep a copy of the directory first")
        } else {
            format!("{fact}: keep its data directory, which may hold the only copy of some data ({loss})")
        });
    }

    /// Stops this node's part in the cluster, with the reason for the operator.
    pub fn end(&mut self, reason: String) {
        if !std::mem::replace(&mut self.is_stopped, true) {
            self.act(ClusterAction::Fatal(reason));
        }
    }
}
