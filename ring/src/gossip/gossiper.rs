//! The gossip state of one member: its rounds and outgoing messages.

use super::GossipConfig;
use super::liveness::LivenessEvent;
use super::message::{GossipDigest, GossipMessage};
use super::peer::{Liveness, Peer};
use super::state::{EndpointState, StateKey, VersionedValue};
use crate::HostId;

/// Why a value cannot be published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GossipError {
    /// The value is too large.
    #[error("a gossip value of {size_bytes} bytes is larger than {max_bytes}")]
    ValueTooLarge {
        /// Size of the value.
        size_bytes: usize,
        /// Maximum size.
        max_bytes: usize,
    },
    /// The maximum number of keys is reached.
    #[error("no more than {0} gossip keys can be published")]
    TooManyKeys(usize),
}

/// The gossip protocol of one member, as a state machine: time is an argument, and messages to send are returned.
#[derive(Clone, Debug)]
pub struct Gossiper {
    pub(super) config: GossipConfig,
    /// All members in order of host id, with this one.
    pub(super) peers: Vec<Peer>,
    /// Index of this member in `peers`.
    pub(super) own: usize,
    pub(super) round: u64,
    /// Indexes in `peers` of members whose values changed recently, the latest last.
    pub(super) hot: Vec<usize>,
    /// Index in `peers` of the next member in turn for a digest.
    cursor: usize,
    /// Number of the last message that was built.
    pub(super) message_number: u64,
    /// Bytes sent since the last tick.
    spent_bytes: usize,
    last_now_ms: u64,
    /// Total time for which this process was paused. It does not count as silence of others.
    paused_ms: u64,
    pub(super) events: Vec<LivenessEvent>,
    /// Members that count as down but that others have reported since the last tick, each with the reporting member.
    pub(super) reported_alive: Vec<(HostId, HostId)>,
    /// How many of them were pinged.
    pub(super) reported_pinged: usize,
}

/// Share of the bytes per round that Syn messages may use, in tenths. The rest is for responses.
const SYN_TENTHS: usize = 5;
/// Share that all messages but pings may use, in tenths.
const EXCHANGE_TENTHS: usize = 9;

impl Gossiper {
    /// A member that knows no others. `generation` should be higher at each start, for example the time. If it is not,
    /// the member raises it when others report a higher one.
    pub fn new(mut config: GossipConfig, host: HostId, generation: u64, now_ms: u64) -> Gossiper {
        config.max_value_bytes = config.max_value_bytes.min(config.max_round_bytes / 16);
        let mut own = Peer::new(host, config.interval_ms);
        own.state.generation = generation.clamp(1, u64::MAX - 1);
        own.liveness = Liveness::Alive;
        Gossiper {
            config,
            peers: vec![own],
            own: 0,
            round: 0,
            hot: Vec::new(),
            cursor: 0,
            message_number: 0,
            spent_bytes: 0,
            last_now_ms: now_ms,
            paused_ms: 0,
            events: Vec::new(),
            reported_alive: Vec::new(),
            reported_pinged: 0,
        }
    }

    /// Sets the list of members. New ones count as down until they are heard of. Others are removed, and messages from
    /// or about them are ignored.
    pub fn set_members(&mut self, now_ms: u64, members: &[HostId]) {
        let now_ms = self.advance_time(now_ms);
        let own = self.host();
        let mut hosts = members.to_vec();
        hosts.push(own);
        hosts.sort_unstable();
        hosts.dedup();
        // In larger clusters heartbeats arrive through other members.
        let estimate_ms = self.config.interval_ms * (4 + u64::from(hosts.len().ilog2())) / 4;
        let mut known = std::mem::take(&mut self.peers).into_iter().peekable();
        for host in hosts {
            while known.next_if(|peer| peer.host < host).is_some() {}
            self.peers.push(known.next_if(|peer| peer.host == host).unwrap_or_else(|| {
                let mut peer = Peer::new(host, estimate_ms);
                peer.arrivals.restart(now_ms);
                peer
            }));
        }
        self.own = self.position(own).expect("this member was added to the list above");
        self.cursor = self.own;
        let mut hot: Vec<usize> = (0..self.peers.len()).filter(|&i| self.peers[i].hot_until >= self.round).collect();
        hot.sort_by_key(|&i| self.peers[i].hot_until);
        self.hot = hot;
    }

    /// Publishes a value of this member.
    pub fn set_local(&mut self, key: StateKey, value: Vec<u8>) -> Result<(), GossipError> {
        let max_bytes = self.config.max_value_bytes;
        if value.len() > max_bytes {
            return Err(GossipError::ValueTooLarge { size_bytes: value.len(), max_bytes });
        }
        let state = &mut self.peers[self.own].state;
        if state.value(key) == Some(&value) {
            return Ok(());
        }
        let version = state.version + 1;
        if !state.set(key, VersionedValue { version, value }, self.config.max_keys) {
            return Err(GossipError::TooManyKeys(self.config.max_keys));
        }
        self.mark_changed(self.own);
        Ok(())
    }

    /// This member's host id.
    pub fn host(&self) -> HostId {
        self.peers[self.own].host
    }

    /// Its generation, which may have been raised since the start.
    pub fn generation(&self) -> u64 {
        self.peers[self.own].state.generation
    }

    /// All members in order, with this one.
    pub fn members(&self) -> impl Iterator<Item = HostId> + '_ {
        self.peers.iter().map(|peer| peer.host)
    }

    /// The known state of a member; `None` if it is unknown, or nothing was heard of it.
    pub fn state(&self, host: HostId) -> Option<&EndpointState> {
        let state = &self.peers[self.position(host)?].state;
        (state.generation > 0).then_some(state)
    }

    /// Whether a member counts as alive. This one always does.
    pub fn is_alive(&self, host: HostId) -> bool {
        self.position(host).is_some_and(|i| self.peers[i].is_alive())
    }

    /// The current phi of a member (see [`GossipConfig::phi_convict_threshold`]).
    pub fn phi(&self, now_ms: u64, host: HostId) -> Option<f64> {
        let peer = &self.peers[self.position(host)?];
        let now_ms = now_ms.max(self.last_now_ms).saturating_sub(self.paused_ms);
        (peer.host != self.host()).then(|| peer.arrivals.phi(now_ms, self.config.interval_ms))
    }

    /// Takes the events since the last call.
    pub fn take_events(&mut self) -> Vec<LivenessEvent> {
        std::mem::take(&mut self.events)
    }

    /// Begins a round, every [`GossipConfig::interval_ms`]. Returns the messages to send.
    pub fn tick(&mut self, now_ms: u64, rng: &mut dyn FnMut() -> u64) -> Vec<(HostId, GossipMessage)> {
        let now_ms = self.advance_time(now_ms);
        self.round += 1;
        self.spent_bytes = 0;
        self.reported_alive.clear();
        self.reported_pinged = 0;
        self.peers[self.own].state.heartbeat += 1;
        let (peers, round) = (&self.peers, self.round);
        self.hot.retain(|&i| peers[i].hot_until >= round);
        let mut out = Vec::new();
        let targets = self.targets(rng);
        let budget_bytes = self.config.max_round_bytes * SYN_TENTHS / 10 / targets.len().max(1);
        for target in targets {
            let digests = self.window(budget_bytes);
            self.send(target, GossipMessage::Syn { digests }, &mut out);
        }
        self.detect(now_ms, rng, &mut out);
        out
    }

    /// Random live members, and at least one that is down, as it may be back.
    fn targets(&self, rng: &mut dyn FnMut() -> u64) -> Vec<HostId> {
        let others = (0..self.peers.len()).filter(|&i| i != self.own);
        let (mut live, mut rest): (Vec<usize>, Vec<usize>) = others.partition(|&i| self.peers[i].is_alive());
        shuffle_front(&mut live, self.config.fanout, rng);
        let wanted = (self.config.fanout - live.len().min(self.config.fanout)).max(1);
        shuffle_front(&mut rest, wanted, rng);
        live.into_iter().chain(rest).map(|i| self.peers[i].host).collect()
    }

    /// The digests of a Syn: this member, then recently changed ones in half of the room, then the others in turn.
    fn window(&mut self, budget_bytes: usize) -> Vec<GossipDigest> {
        self.message_number += 1;
        let mut room_bytes = budget_bytes.saturating_sub(GossipMessage::OVERHEAD_BYTES);
        let mut digests = Vec::with_capacity((room_bytes / 22).min(self.peers.len()));
        self.add_digest(self.own, &mut room_bytes, &mut digests);
        let mut hot_room_bytes = room_bytes / 2;
        room_bytes -= hot_room_bytes;
        for i in (0..self.hot.len()).rev() {
            if !self.add_digest(self.hot[i], &mut hot_room_bytes, &mut digests) {
                break;
            }
        }
        room_bytes += hot_room_bytes;
        for _ in 0..self.peers.len() {
            if !self.add_digest(self.cursor, &mut room_bytes, &mut digests) {
                break;
            }
            self.cursor = (self.cursor + 1) % self.peers.len();
        }
        digests
    }

    /// Adds the digest of a member, unless the message has it already. Returns false if there is no room.
    pub(super) fn add_digest(&mut self, i: usize, room_bytes: &mut usize, digests: &mut Vec<GossipDigest>) -> bool {
        let peer = &mut self.peers[i];
        if peer.last_message == self.message_number || peer.state.generation == 0 {
            return true;
        }
        let digest = peer.state.digest(peer.host);
        match room_bytes.checked_sub(digest.size_bytes()) {
            None => false,
            Some(left) => {
                *room_bytes = left;
                peer.last_message = self.message_number;
                digests.push(digest);
                true
            }
        }
    }

    /// Sends a message, or drops it if the round's limit is reached.
    pub(super) fn send(&mut self, to: HostId, message: GossipMessage, out: &mut Vec<(HostId, GossipMessage)>) {
        let spent_bytes = self.spent_bytes + message.size_bytes();
        if spent_bytes <= self.config.max_round_bytes {
            self.spent_bytes = spent_bytes;
            out.push((to, message));
        }
    }

    /// Maximum size of a response within the round's limit.
    pub(super) fn answer_room_bytes(&self) -> usize {
        let left = (self.config.max_round_bytes * EXCHANGE_TENTHS / 10).saturating_sub(self.spent_bytes);
        left.min(self.config.max_round_bytes / 4).saturating_sub(GossipMessage::OVERHEAD_BYTES)
    }

    /// The values of a member have changed: its digest takes precedence for enough rounds to reach all members.
    pub(super) fn mark_changed(&mut self, i: usize) {
        let rounds = 4 + u64::from(self.peers.len().ilog2());
        self.peers[i].hot_until = self.round + rounds;
        self.hot.retain(|&each| each != i);
        self.hot.push(i);
    }

    pub(super) fn position(&self, host: HostId) -> Option<usize> {
        self.peers.binary_search_by_key(&host, |peer| peer.host).ok()
    }

    /// Like [`Gossiper::position`], with a guess: digests are mostly in order of members.
    pub(super) fn position_near(&self, guess: usize, host: HostId) -> Option<usize> {
        match self.peers.get(guess) {
            Some(peer) if peer.host == host => Some(guess),
            _ => self.position(host),
        }
    }

    /// Updates the time. A gap without ticks is a pause of this process and not a silence of the others. Returns the
    /// time without such gaps.
    pub(super) fn advance_time(&mut self, now_ms: u64) -> u64 {
        let now_ms = now_ms.max(self.last_now_ms);
        let gap_ms = now_ms - self.last_now_ms;
        if gap_ms > 2 * self.config.interval_ms {
            self.paused_ms += gap_ms - self.config.interval_ms;
        }
        self.last_now_ms = now_ms;
        now_ms - self.paused_ms
    }
}

/// Moves `count` random elements to the front and drops the rest.
pub(super) fn shuffle_front(list: &mut Vec<usize>, count: usize, rng: &mut dyn FnMut() -> u64) {
    for i in 0..count.min(list.len()) {
        let pick = i + (rng() % (list.len() - i) as u64) as usize;
        list.swap(i, pick);
    }
    list.truncate(count);
}
