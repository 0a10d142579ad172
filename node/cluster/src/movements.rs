//! Range movements: the token ranges whose replicas are being changed, and the steps in which that happens.
//!
//! The ring and a keyspace's replication say which replicas a range is to have. Where other nodes hold its data, a
//! movement leads there. Each step is an entry of the log:
//!
//! 1. It begins: the new replicas copy the data, and writes are sent to them too. Unless the replication was altered,
//!    consistency levels count the old replicas only, so a new replica that is down makes no request fail.
//! 2. All new replicas have reported that they are complete: reads and writes need their consistency level among the old
//!    replicas and among the new ones. The new replicas get what has reached only the old ones since the copy began. If a
//!    new replica stops answering, the movement goes back to step 1 (`handover.rs`).
//! 3. They have reported that again, and no quorum of the old replicas can answer a read by itself any more, because enough
//!    of them know of step 2: the movement ends, and only the new replicas count.
//!
//! A range gets one new replica at a time, so that a write does not wait for a slow one. docs/EPOCH-LOG.md has the proof.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use starling_catalog::schema::Keyspace;
use starling_format::FormatVersion;
use starling_planted::{Bug, is_planted};
use starling_ring::placement::Placement;
use starling_ring::topology::TopologyError;
use starling_ring::{HostId, ReplicationStrategy, Token, Topology};

use super::{LogPosition, Metadata};

/// The format version from which on ranges can move. Before it, nodes join and leave only while there are no tables.
pub const RANGES_MOVE_SINCE: FormatVersion = match FormatVersion::new(3) {
    Some(version) => version,
    None => FormatVersion::NEWEST,
};

/// The format version from which on one ALTER KEYSPACE can move replicas from one datacenter to another.
const REDISTRIBUTION_SINCE: u8 = 7;

/// Maximum number of ranges that one log entry names. The others follow in the next one.
pub const RANGES_PER_ENTRY_MAX: usize = 8_192;

/// The replicas of a range, and the replication by which consistency levels are counted among them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// The replicas, the primary one first.
    pub hosts: Vec<HostId>,
    /// The replication that they follow from.
    pub replication: ReplicationStrategy,
}

impl ReplicaSet {
    fn has_hosts_of(&self, other: &ReplicaSet) -> bool {
        self.hosts.len() == other.hosts.len() && self.hosts.iter().all(|host| other.hosts.contains(host))
    }

    fn without(&self, other: &ReplicaSet) -> Vec<HostId> {
        self.hosts.iter().copied().filter(|host| !other.hosts.contains(host)).collect()
    }
}

/// A token range whose replicas are being changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeMovement {
    /// First token, exclusive; [`Token::MIN`] includes the lowest.
    pub start: Token,
    /// Last token, inclusive.
    pub end: Token,
    /// The old replicas.
    pub from: ReplicaSet,
    /// The new replicas.
    pub to: ReplicaSet,
    /// Whether requests need the old and the new replicas: step 2.
    pub is_joint: bool,
    /// New replicas that have not reported in this step that they hold all data of the range.
    pub incomplete: Vec<HostId>,
    /// Position of the entry with which the present step began.
    pub since: LogPosition,
}

impl RangeMovement {
    /// Whether all new replicas hold the data, so that the movement can end once the old ones know of its last step.
    pub fn is_complete(&self) -> bool {
        self.is_joint && self.incomplete.is_empty()
    }

    /// The replicas that reads ask.
    pub fn read(&self) -> Vec<HostId> {
        if self.is_joint { self.written() } else { self.from.hosts.clone() }
    }

    /// Whether the replication was altered, and the range loses a replica. No new replica then takes the place of an old one,
    /// because the two may be in different datacenters, whose local quorums both have to hold.
    fn redistributes(&self) -> bool {
        self.from.replication != self.to.replication
            && self.from.hosts.iter().any(|old| !self.to.hosts.contains(old))
            && !is_planted(Bug::MoveAcrossDatacenters)
    }

    /// The replicas that have to get data: the incoming ones, and the staying ones too if an outgoing replica has no successor.
    /// They must then have all that was written to any old replica. Older format versions only compare the numbers of replicas.
    fn awaited(&self, format: FormatVersion) -> Vec<HostId> {
        let (outgoing, incoming) = (self.from.without(&self.to), self.to.without(&self.from));
        let awaits_all =
            outgoing.len() > incoming.len() || self.redistributes() && format.number() >= REDISTRIBUTION_SINCE;
        if awaits_all { self.to.hosts.clone() } else { incoming }
    }

    /// The nodes that get the range and did not have it before.
    pub fn incoming(&self) -> Vec<HostId> {
        self.to.without(&self.from)
    }

    /// The replicas that writes go to: the old and the new ones.
    pub fn written(&self) -> Vec<HostId> {
        [self.from.hosts.clone(), self.to.without(&self.from)].concat()
    }

    /// Whether a node is one of the old or new replicas.
    pub fn involves(&self, host: HostId) -> bool {
        self.from.hosts.contains(&host) || self.to.hosts.contains(&host)
    }

    /// Whether a node gets the range and did not have it before.
    pub fn is_new_at(&self, host: HostId) -> bool {
        self.to.hosts.contains(&host) && !self.from.hosts.contains(&host)
    }

    /// The replicas whose data `host` must have before it is complete.
    ///
    /// A new replica takes the place of one old replica, and needs what that one has: then each write is on as many
    /// replicas as before. If that one is gone for good (`is_gone`), or takes nobody's place, all others are needed.
    pub fn sources(&self, host: HostId, is_gone: impl Fn(HostId) -> bool) -> Vec<HostId> {
        let (outgoing, incoming) = (self.from.without(&self.to), self.to.without(&self.from));
        let has_successors = outgoing.len() <= incoming.len() && !self.redistributes();
        let place = incoming.iter().position(|new| *new == host).filter(|_| has_successors);
        match place.and_then(|place| outgoing.get(place)).filter(|before| !is_gone(**before)) {
            Some(before) => vec![*before],
            None => self.from.hosts.iter().copied().filter(|old| *old != host && !is_gone(*old)).collect(),
        }
    }

    /// Whether `host` holds data that some new replica must have before it is complete.
    pub fn is_source(&self, host: HostId, is_gone: impl Fn(HostId) -> bool) -> bool {
        let mut new = self.to.hosts.iter().filter(|new| self.is_new_at(**new));
        new.any(|new| self.sources(*new, &is_gone).contains(&host))
    }

    /// Whether two old replicas have to be found equal before a replica is complete: the one that has to have what the other
    /// has, or both of which a new replica needs the data.
    pub fn compares(&self, one: HostId, other: HostId, is_gone: impl Fn(HostId) -> bool) -> bool {
        self.incomplete.iter().any(|awaited| {
            let sources = self.sources(*awaited, &is_gone);
            let has = |host| sources.contains(&host);
            if self.is_new_at(*awaited) {
                has(one) && has(other)
            } else {
                *awaited == one && has(other) || *awaited == other && has(one)
            }
        })
    }

    /// The range, with the step that it is in.
    pub fn range(&self) -> MovedRange {
        MovedRange { start: self.start, end: self.end, since: self.since }
    }

    fn is_in(&self, ranges: &[MovedRange]) -> bool {
        let is_it = |range: &&MovedRange| range.start <= self.start && self.end <= range.end;
        ranges.iter().filter(is_it).any(|range| range.since == self.since)
    }

    fn has_contents_of(&self, other: &RangeMovement) -> bool {
        RangeMovement { start: other.start, end: other.end, ..self.clone() } == *other
    }
}

/// A range whose movement is in the step that began at `since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MovedRange {
    /// First token, exclusive.
    pub start: Token,
    /// Last token, inclusive.
    pub end: Token,
    /// Position of the entry with which the step began.
    pub since: LogPosition,
}

/// Moved ranges by keyspace.
pub type MovedRanges = BTreeMap<String, Vec<MovedRange>>;

/// Ranges of which a new replica holds all data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilledRanges {
    /// The new replica.
    pub host: HostId,
    /// The ranges.
    pub ranges: MovedRanges,
}

/// The replicas of a keyspace's ranges, with the movements under way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeReplicas {
    /// The replicas that reads ask.
    pub read: Placement,
    /// The replicas that writes go to, if these are others in some range.
    written: Option<Placement>,
}

impl RangeReplicas {
    /// The replicas that writes go to.
    pub fn written(&self) -> &Placement {
        self.written.as_ref().unwrap_or(&self.read)
    }
}

/// What a range has now.
enum Held<'a> {
    /// These replicas, with all data.
    Settled(ReplicaSet),
    /// A movement that has not ended.
    Moving(&'a RangeMovement),
}

impl Metadata {
    /// Whether ranges can move in this cluster. All nodes have to know how.
    pub fn can_move_ranges(&self) -> bool {
        self.format_version >= RANGES_MOVE_SINCE
    }

    /// Whether a movement can go back from its second step to its first. All nodes have to know that kind of entry.
    pub fn can_reset_movements(&self) -> bool {
        Some(self.format_version) >= FormatVersion::new(6)
    }

    /// Whether the format version is too old for this change of a keyspace's replication: it takes replicas from one
    /// datacenter, and gives replicas to another one.
    pub(super) fn is_too_old_to_alter(&self, keyspace: &Keyspace) -> bool {
        use ReplicationStrategy::NetworkTopology;
        let was = self.schema.keyspaces.get(&keyspace.name).filter(|was| !was.tables.is_empty());
        let (Some(NetworkTopology { datacenters: old }), NetworkTopology { datacenters: new }) =
            (was.map(|was| &was.replication), &keyspace.replication)
        else {
            return false;
        };
        let has_more = |one: &BTreeMap<String, u32>, other: &BTreeMap<String, u32>| {
            one.iter().any(|(name, factor)| *factor > other.get(name).copied().unwrap_or(0))
        };
        self.format_version.number() < REDISTRIBUTION_SINCE && has_more(old, new) && has_more(new, old)
    }

    /// Whether a joining node takes the place of this member.
    pub fn is_being_replaced(&self, host: HostId) -> bool {
        self.can_move_ranges() && self.joining.iter().any(|joiner| joiner.replaces == Some(host))
    }

    /// Whether a node is gone for good: given up, being replaced, or no part of the cluster any more.
    pub fn is_gone(&self, host: HostId) -> bool {
        self.lost.contains(&host) || self.is_being_replaced(host) || self.node(host).is_none()
    }

    /// All range movements, each with its keyspace.
    pub fn all_movements(&self) -> impl Iterator<Item = (&str, &RangeMovement)> {
        self.movements.iter().flat_map(|(keyspace, moving)| moving.iter().map(move |one| (keyspace.as_str(), one)))
    }

    /// The replicas of a keyspace's ranges in this metadata's topology.
    pub fn range_replicas(
        &self,
        topology: &Topology,
        keyspace: &str,
        replication: &ReplicationStrategy,
    ) -> RangeReplicas {
        let settled = Placement::new(topology, replication);
        let Some(movements) = self.movements.get(keyspace).filter(|movements| !movements.is_empty()) else {
            return RangeReplicas { read: settled, written: None };
        };
        let with = |hosts: &dyn Fn(&RangeMovement) -> Vec<HostId>| {
            let index = |host: HostId| topology.index_of(host);
            let changed = movements.iter().map(|m| (m.start, m.end, hosts(m).into_iter().filter_map(index).collect()));
            settled.with_ranges(&changed.collect::<Vec<(Token, Token, Vec<u16>)>>())
        };
        let read = with(&RangeMovement::read);
        RangeReplicas { read, written: Some(with(&RangeMovement::written)) }
    }

    /// The movements among these ranges for which `is_wanted` holds, at most [`RANGES_PER_ENTRY_MAX`].
    pub(super) fn movements_among(
        &self,
        ranges: &MovedRanges,
        is_wanted: impl Fn(&RangeMovement) -> bool,
    ) -> MovedRanges {
        let named =
            ranges.iter().filter_map(|(keyspace, ranges)| Some((keyspace, ranges, self.movements.get(keyspace)?)));
        let wanted = named.flat_map(|(keyspace, ranges, movements)| {
            let wanted = movements.iter().filter(|movement| is_wanted(movement) && movement.is_in(ranges));
            wanted.map(move |movement| (keyspace, movement.range()))
        });
        let mut found = MovedRanges::new();
        for (keyspace, range) in wanted.take(RANGES_PER_ENTRY_MAX) {
            found.entry(keyspace.clone()).or_default().push(range);
        }
        found
    }

    /// Notes that a new replica holds all data of these ranges.
    pub(super) fn fill_ranges(&mut self, filled: &FilledRanges) {
        let (position, format) = (self.position, self.format_version);
        for (keyspace, ranges) in &filled.ranges {
            let Some(movements) = self.movements.get_mut(keyspace) else { continue };
            for movement in movements.iter_mut().filter(|movement| movement.is_in(ranges)) {
                movement.incomplete.retain(|host| *host != filled.host);
                if movement.incomplete.is_empty() && !movement.is_joint {
                    (movement.is_joint, movement.since) = (true, position);
                    movement.incomplete = movement.awaited(format);
                }
            }
        }
    }

    /// Takes the movements of these ranges back from the second step to the first.
    pub(super) fn reset_ranges(&mut self, reset: &MovedRanges) {
        let (position, format) = (self.position, self.format_version);
        for (keyspace, ranges) in reset {
            let Some(movements) = self.movements.get_mut(keyspace) else { continue };
            for movement in movements.iter_mut().filter(|movement| movement.is_joint && movement.is_in(ranges)) {
                (movement.is_joint, movement.since) = (false, position);
                movement.incomplete = movement.awaited(format);
            }
        }
    }

    /// Begins, redirects and ends range movements, as the ring and the replication of the keyspaces want it. `ended`
    /// names the movements whose last step is done.
    pub(super) fn plan_movements(&mut self, before: &Metadata, ended: &MovedRanges) -> Result<(), TopologyError> {
        if !self.can_move_ranges() {
            return Ok(());
        }
        let keyspaces = &self.schema.keyspaces;
        self.movements.retain(|name, _| keyspaces.contains_key(name));
        let is_ring_same = self.has_ring_of(before);
        let changed: Vec<String> = keyspaces
            .values()
            .filter(|keyspace| {
                let name = &keyspace.name;
                let is_same = before.schema.keyspaces.get(name).is_none_or(|was| {
                    is_ring_same && was.replication == keyspace.replication && !ended.contains_key(name)
                });
                let is_emptied = keyspace.tables.is_empty() && self.movements.contains_key(name);
                let has_changed = !is_same || is_emptied || self.begins_without_joiners(before, keyspace);
                has_changed && keyspace.replication != ReplicationStrategy::Local
            })
            .map(|keyspace| keyspace.name.clone())
            .collect();
        if changed.is_empty() {
            return Ok(());
        }
        let (old, new) = (before.topology()?, self.topology()?);
        for name in changed {
            let keyspace = &self.schema.keyspaces[&name];
            let ended = ended.get(&name).map_or(&[][..], Vec::as_slice);
            let planned = match before.schema.keyspaces.get(&name) {
                _ if self.begins_without_joiners(before, keyspace) => {
                    self.plan_keyspace((keyspace, keyspace), (&self.topology_without_joiners()?, &new), ended)
                }
                Some(was) if !keyspace.tables.is_empty() => self.plan_keyspace((was, keyspace), (&old, &new), ended),
                // There is no data to move.
                _ => Vec::new(),
            };
            if planned.is_empty() {
                self.movements.remove(&name);
            } else {
                self.movements.insert(name, planned);
            }
        }
        Ok(())
    }

    /// Whether a keyspace has just got its first table while nodes are joining. Its ranges then begin on the members, and move
    /// to the joining nodes like any others. Otherwise a joining node that is down would become a replica.
    fn begins_without_joiners(&self, before: &Metadata, keyspace: &Keyspace) -> bool {
        let had_tables = before.schema.keyspaces.get(&keyspace.name).is_some_and(|was| !was.tables.is_empty());
        // Older versions compute other movements from the same entry.
        self.can_reset_movements() && !self.joining.is_empty() && !keyspace.tables.is_empty() && !had_tables
    }

    /// The topology without the joining nodes. A node that replaces a dead member stays in it.
    fn topology_without_joiners(&self) -> Result<Topology, TopologyError> {
        let joining = self.joining.iter().filter(|joiner| joiner.replaces.is_some()).cloned().collect();
        Metadata { joining, ..self.clone() }.topology()
    }

    /// The movements of a keyspace after a change of the ring, of its replication, or of the movements themselves.
    fn plan_keyspace(
        &self,
        (was, keyspace): (&Keyspace, &Keyspace),
        (old, new): (&Topology, &Topology),
        ended: &[MovedRange],
    ) -> Vec<RangeMovement> {
        let movements = self.movements.get(&keyspace.name).map_or(&[][..], Vec::as_slice);
        let (settled, wanted) = (Placement::new(old, &was.replication), Placement::new(new, &keyspace.replication));
        let mut ends: BTreeSet<Token> = settled.ranges().chain(wanted.ranges()).map(|(_, end, _)| end).collect();
        ends.extend(movements.iter().flat_map(|m| [m.start, m.end]).filter(|token| *token > Token::MIN));
        let hosts = |topology: &Topology, replicas: &[u16]| -> Vec<HostId> {
            replicas.iter().filter_map(|index| Some(topology.member(*index)?.host_id)).collect()
        };
        let mut planned: Vec<RangeMovement> = Vec::new();
        let (mut start, mut under_way) = (Token::MIN, movements.iter().peekable());
        for end in ends {
            while under_way.next_if(|movement| movement.end < end).is_some() {}
            let movement = under_way.peek().filter(|movement| movement.start < end);
            let held = match movement {
                Some(movement) if movement.is_complete() && movement.is_in(ended) => Held::Settled(movement.to.clone()),
                Some(movement) => Held::Moving(movement),
                None => Held::Settled(ReplicaSet {
                    hosts: hosts(old, settled.replicas(end)),
                    replication: was.replication.clone(),
                }),
            };
            let wanted =
                ReplicaSet { hosts: hosts(new, wanted.replicas(end)), replication: keyspace.replication.clone() };
            if let Some(next) = self.next_step(held, wanted, (start, end)) {
                match planned.last_mut() {
                    Some(last) if last.end == start && last.has_contents_of(&next) => last.end = end,
                    _ => planned.push(next),
                }
            }
            start = end;
        }
        planned
    }

    fn next_step(&self, held: Held<'_>, wanted: ReplicaSet, range: (Token, Token)) -> Option<RangeMovement> {
        match held {
            Held::Settled(from) => self.begin_movement(from, wanted, range),
            Held::Moving(movement) => {
                let kept = RangeMovement { start: range.0, end: range.1, ..movement.clone() };
                let anew = self.begin_movement(movement.from.clone(), wanted, range);
                if anew.as_ref().is_some_and(|anew| anew.to == kept.to) { Some(kept) } else { anew }
            }
        }
    }

    /// The first movement on the way from the replicas that a range has to those that it is to have.
    fn begin_movement(
        &self,
        from: ReplicaSet,
        wanted: ReplicaSet,
        (start, end): (Token, Token),
    ) -> Option<RangeMovement> {
        // Without old replicas there is no data, and without new ones it stays where it is.
        if from.has_hosts_of(&wanted) || from.hosts.is_empty() || wanted.hosts.is_empty() {
            return None;
        }
        let (to, since) = (self.one_step(&from, wanted), self.position);
        let mut movement = RangeMovement { start, end, from, to, is_joint: false, incomplete: Vec::new(), since };
        movement.incomplete = movement.awaited(self.format_version);
        Some(movement)
    }

    /// The replicas of the next step: with one replica replaced, if several are to be.
    fn one_step(&self, from: &ReplicaSet, wanted: ReplicaSet) -> ReplicaSet {
        let (outgoing, incoming) = (from.without(&wanted), wanted.without(from));
        let is_one_step = incoming.len() <= 1 && outgoing.len() <= 1;
        let (Some(new), Some(first)) = (incoming.first(), outgoing.first()) else { return wanted };
        if is_one_step || from.replication != wanted.replication {
            return wanted;
        }
        let datacenter = |host: HostId| self.node(host).map(|member| &member.datacenter);
        let leaves = outgoing.iter().find(|old| datacenter(**old) == datacenter(*new)).unwrap_or(first);
        let replaced = from.hosts.iter().map(|host| if host == leaves { *new } else { *host });
        ReplicaSet { hosts: replaced.collect(), replication: wanted.replication }
    }
}
