//! Members of the cluster, their liveness and log positions as this node knows them, and the messages sent to them.

use std::collections::VecDeque;
use std::sync::Arc;

use starling_format::FormatVersion;
use starling_ring::gossip::{Gossiper, LivenessEvent, StateKey};
use starling_ring::{HostId, Member};
use uuid::Uuid;

use super::deciders::{choose, majority};
use super::message::{ClusterMessage, ClusterTraffic, Destination, SenderState};
use super::{ClusterAction, ClusterConfig, Identity, LogPosition, Metadata, Random};

/// Interval between requests for missing entries, in milliseconds. A shorter one recovers faster from lost messages and
/// sends more of them.
const FETCH_PAUSE_MS: u64 = 100;

/// The newest metadata, gossip about its members, and the actions that the caller has to carry out.
pub(super) struct Membership {
    pub config: ClusterConfig,
    pub identity: Identity,
    /// The caller's wall-clock time in milliseconds since 1970, shown to people only.
    pub wall_ms: i64,
    /// Whether this node was told to stop; it then ignores everything.
    pub is_stopped: bool,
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

    /// The nodes that decide the next entry.
    pub fn deciders(&self) -> &[HostId] {
        self.metadata.as_ref().map_or(&[], |m| &m.deciders)
    }

    /// Whether failure detection sees `host` alive; this node always counts as alive.
    pub fn is_alive(&self, host: HostId) -> bool {
        host == self.host_id() || self.gossiper.is_alive(host)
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

    /// Publishes the last snapshot of which this node has its part.
    pub fn publish_snapshot(&mut self, position: LogPosition) {
        let published = self.gossiper.set_local(StateKey::SNAPSHOT, position.to_bytes().to_vec());
        debug_assert!(published.is_ok(), "sixteen bytes fit any gossip setting");
    }

    /// What a node has published by [`Membership::publish_snapshot`].
    pub fn gossiped_snapshot(&self, host: HostId) -> Option<LogPosition> {
        LogPosition::from_bytes(self.gossiper.state(host)?.value(StateKey::SNAPSHOT)?)
    }

    /// Publishes whether this node refuses writes because its disk is full.
    pub fn publish_disk_full(&mut self, is_full: bool) {
        if self.gossiped_disk_full(self.host_id()) != is_full {
            let published = self.gossiper.set_local(StateKey::DISK_FULL, vec![u8::from(is_full)]);
            debug_assert!(published.is_ok(), "one byte fits any gossip setting");
        }
    }

    /// What a node has published by [`Membership::publish_disk_full`].
    pub fn gossiped_disk_full(&self, host: HostId) -> bool {
        self.gossiper.state(host).and_then(|state| state.value(StateKey::DISK_FULL)) == Some(&[1][..])
    }

    /// The newest format version that a node supports; the oldest version while that is not known.
    pub fn gossiped_format_version(&self, host: HostId) -> FormatVersion {
        if host == self.host_id() {
            return self.config.format_version_max;
        }
        let value = self.gossiper.state(host).and_then(|state| state.value(StateKey::FORMAT_VERSION));
        value.and_then(|value| FormatVersion::new(*value.first()?)).unwrap_or_default().min(FormatVersion::NEWEST)
    }

    /// Chooses the deciders for the entry after `draft`, if possible so that a majority of them is alive.
    pub fn choose_deciders(&self, draft: &Metadata) -> Vec<HostId> {
        let is_alive = |host: HostId| self.is_alive(host);
        let eligible = draft.eligible();
        let chosen = choose(&eligible, &draft.deciders, is_alive);
        if chosen.iter().filter(|host| is_alive(**host)).count() >= majority(chosen.len()) {
            return chosen;
        }
        let live: Vec<&Member> = eligible.into_iter().filter(|member| is_alive(member.host_id)).collect();
        if live.is_empty() { chosen } else { choose(&live, &draft.deciders, is_alive) }
    }

    /// Makes `metadata` the newest one. Returns the one before it.
    pub fn install(&mut self, now_ms: u64, metadata: Arc<Metadata>) -> Option<Arc<Metadata>> {
        if let Some(before) = &self.metadata {
            debug_assert!(metadata.position > before.position, "a node's position in the log only advances");
            debug_assert!(metadata.continues(before.position), "new metadata continues this node's log");
            debug_assert_eq!(metadata.cluster_id, before.cluster_id, "a node never changes its cluster");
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
    }

    /// Takes a gossip message from a member.
    pub fn receive_gossip(&mut self, now_ms: u64, from: HostId, message: starling_ring::gossip::GossipMessage) {
        let answers = self.gossiper.receive(now_ms, from, message);
        self.send_gossip(answers);
        self.note_liveness(now_ms);
    }

    fn send_gossip(&mut self, messages: Vec<(HostId, starling_ring::gossip::GossipMessage)>) {
        let Some(cluster_id) = self.cluster_id() else { return };
        for (to, message) in messages {
            let message = ClusterTraffic::Gossip { cluster_id, message };
            self.act(ClusterAction::Send(Destination::Host(to), message));
        }
    }

    fn note_liveness(&mut self, now_ms: u64) {
        let mut newer = Vec::new();
        for event in self.gossiper.take_events() {
            match event {
                LivenessEvent::Up(_) | LivenessEvent::Down(_) => self.act(ClusterAction::ViewChanged),
                LivenessEvent::StateChanged { host, key } if key == StateKey::METADATA_EPOCH => newer.push(host),
                LivenessEvent::StateChanged { .. } => {}
            }
        }
        for host in newer {
            if let Some(position) = self.gossiped_position(host) {
                self.fetch_if_newer(now_ms, host, position);
            }
        }
    }

    /// Fetches missing entries in every gossip round: a decided entry is sent out only once, and may have been lost.
    fn catch_up(&mut self, now_ms: u64) {
        let live = self.gossiper.members().filter(|host| self.gossiper.is_alive(*host));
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

    /// Stops this node's part in the cluster, with the reason for the operator.
    pub fn end(&mut self, reason: String) {
        if !std::mem::replace(&mut self.is_stopped, true) {
            self.act(ClusterAction::Fatal(reason));
        }
    }
}
