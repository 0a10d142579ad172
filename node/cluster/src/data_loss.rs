//! Which nodes hold the data of which token ranges, and what would be lost without one of them.

use std::collections::BTreeSet;
use std::fmt;

use starling_catalog::schema::Keyspace;
use starling_ring::placement::Placement;
use starling_ring::{HostId, Member, ReplicationStrategy, Token, Topology};

use super::Metadata;
use super::deciders::majority;
use super::movements::RangeMovement;

/// Part of every refusal of a step that would lose data. A joining node recognises such a refusal by it.
pub(super) const FORCE_ADVICE: &str = "repeat the command with --force to accept the loss";

/// The data that the cluster loses with a node, by keyspace.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DataLoss(Vec<KeyspaceLoss>);

/// Both shares are fractions of the token ring.
#[derive(Clone, Debug, PartialEq)]
struct KeyspaceLoss {
    keyspace: String,
    /// The ranges that have no other live replica.
    lost: f64,
    /// The ranges that keep a replica but lose a quorum of their replicas.
    without_quorum: f64,
}

impl DataLoss {
    /// Whether nothing is lost.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The refusal of a step, such as "removing 10.0.0.1", that would cause this loss.
    pub(super) fn refusal(&self, step: &str) -> String {
        format!("{step} would lose data ({self}): keep that node and its data directory, or {FORCE_ADVICE}")
    }
}

impl fmt::Display for DataLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |share: f64| (share * 100.0).round().max(1.0);
        let mut parts = Vec::new();
        for KeyspaceLoss { keyspace, lost, without_quorum } in &self.0 {
            if *lost > 0.0 {
                parts.push(format!("{}% of keyspace {keyspace} has no other live replica", percent(*lost)));
            }
            if *without_quorum > 0.0 {
                let share = percent(*without_quorum);
                parts.push(format!("{share}% of keyspace {keyspace} may lose writes that were acknowledged at QUORUM"));
            }
        }
        f.write_str(&parts.join("; "))
    }
}

/// A token range and the nodes that hold its acknowledged writes. While the range moves, these are its old replicas.
struct HeldRange {
    /// Size of the range, as a fraction of the token ring.
    share: f64,
    holders: Vec<HostId>,
}

impl Metadata {
    /// Whether a node is a replica of some range of a keyspace with tables. A node that is still receiving a range is
    /// not a replica of it.
    pub fn holds_data(&self, host: HostId) -> bool {
        let held = self.held_ranges();
        held.iter().flat_map(|(_, ranges)| ranges).any(|range| range.holders.contains(&host))
    }

    /// The data that is lost if a node never comes back. Replicas that are down do not count as copies, because they may
    /// never come back either.
    pub fn loss_without(&self, host: HostId, is_alive: impl Fn(HostId) -> bool) -> DataLoss {
        self.loss(host, |_, holders| {
            let remaining = || holders.iter().filter(|other| **other != host && !self.is_gone(**other));
            (!remaining().any(|other| is_alive(*other)), holders.len() - remaining().count())
        })
    }

    /// The data that is lost if a live member hands over its ranges and leaves. A keyspace is lost if its datacenters
    /// have no other member.
    pub fn loss_by_leaving(&self, host: HostId) -> DataLoss {
        self.loss(host, |keyspace, _| (!self.keeps_member(keyspace, host), 0))
    }

    /// Whether a movement takes a range away from a member that a recovery of the log has given up, although the other
    /// replicas may lack acknowledged writes. Such a movement waits until the operator readmits or removes the member.
    pub fn waits_for_lost_member(&self, movement: &RangeMovement) -> bool {
        let (old, new) = (&movement.from.hosts, &movement.to.hosts);
        let may_return =
            |host: &HostId| self.lost.contains(host) && !self.leaving.contains(host) && !self.is_being_replaced(*host);
        old.iter().any(|host| !new.contains(host) && may_return(host))
            && old.iter().filter(|host| self.is_gone(**host)).count() >= majority(old.len())
    }

    /// Builds the views of a keyspace again if the last entry has given up a node with the only copy of some data. The node's
    /// entries may belong to rows on other nodes.
    pub(super) fn rebuild_views_after_loss(&mut self, before: &Metadata) {
        if before.schema.tables().all(|table| table.views.is_empty()) {
            return;
        }
        let is_given_up = |metadata: &Metadata, host: HostId| {
            metadata.is_being_replaced(host) || metadata.lost.contains(&host) && metadata.leaving.contains(&host)
        };
        let hosts = before.members.iter().map(|member| member.host_id);
        let given_up: Vec<HostId> =
            hosts.filter(|host| is_given_up(self, *host) && !is_given_up(before, *host)).collect();
        for loss in given_up.into_iter().flat_map(|host| before.loss_without(host, |_| true).0) {
            self.schema.restart_view_builds(&loss.keyspace, self.position.epoch);
        }
    }

    /// Adds up the ranges of `host`. `judge` returns whether a range is lost, and how many of its holders are gone.
    fn loss(&self, host: HostId, judge: impl Fn(&Keyspace, &[HostId]) -> (bool, usize)) -> DataLoss {
        let mut losses = Vec::new();
        for (keyspace, ranges) in self.held_ranges() {
            let mut loss = KeyspaceLoss { keyspace: keyspace.name.clone(), lost: 0.0, without_quorum: 0.0 };
            for range in ranges.iter().filter(|range| range.holders.contains(&host)) {
                match judge(keyspace, &range.holders) {
                    (true, _) => loss.lost += range.share,
                    (false, gone) if gone >= majority(range.holders.len()) => loss.without_quorum += range.share,
                    (false, _) => {}
                }
            }
            if loss.lost > 0.0 || loss.without_quorum > 0.0 {
                losses.push(loss);
            }
        }
        DataLoss(losses)
    }

    /// Whether a member other than `leaver` stays in a datacenter in which the keyspace has replicas.
    fn keeps_member(&self, keyspace: &Keyspace, leaver: HostId) -> bool {
        let can_hold = |member: &Member| match &keyspace.replication {
            ReplicationStrategy::NetworkTopology { datacenters } => {
                datacenters.get(&member.datacenter).is_some_and(|factor| *factor > 0)
            }
            ReplicationStrategy::Simple { .. } | ReplicationStrategy::Local => true,
        };
        let stays = |member: &&Member| member.host_id != leaver && !self.leaving.contains(&member.host_id);
        self.members.iter().filter(stays).any(can_hold)
    }

    /// The ranges of each keyspace that has tables.
    fn held_ranges(&self) -> Vec<(&Keyspace, Vec<HeldRange>)> {
        // A node stops if its metadata has no valid topology.
        let Ok(topology) = self.topology() else { return Vec::new() };
        let with_tables = self.schema.keyspaces.values().filter(|k| !k.is_virtual && !k.tables.is_empty());
        with_tables.map(|keyspace| (&**keyspace, self.held_ranges_of(keyspace, &topology))).collect()
    }

    fn held_ranges_of(&self, keyspace: &Keyspace, topology: &Topology) -> Vec<HeldRange> {
        let settled = Placement::new(topology, &keyspace.replication);
        let movements = self.movements.get(&keyspace.name).map_or(&[][..], Vec::as_slice);
        let mut ends: BTreeSet<Token> = settled.ranges().map(|(_, end, _)| end).collect();
        ends.extend(movements.iter().flat_map(|m| [m.start, m.end]).filter(|token| *token > Token::MIN));
        let starts = std::iter::once(Token::MIN).chain(ends.iter().copied());
        let range = |(start, end): (Token, Token)| {
            let movement = movements.get(movements.partition_point(|movement| movement.end < end));
            let holders = match movement.filter(|movement| movement.start < end) {
                Some(movement) => movement.from.hosts.clone(),
                None => settled.replicas(end).iter().filter_map(|at| Some(topology.member(*at)?.host_id)).collect(),
            };
            HeldRange { share: start.distance_to(end) as f64 / u64::MAX as f64, holders }
        };
        starts.zip(ends.iter().copied()).map(range).collect()
    }
}
