//! The replicas of a partition or range, and the choice of those that a read asks.

use std::net::IpAddr;

use starling_message::Fence;
use starling_ring::placement::Placement;
use starling_ring::proximity::read_candidates;
use starling_ring::{HostId, Requirement, Token, Topology, Unavailable};

use super::latency::{Latencies, SpeculationConfig};

/// A replica, as the coordinator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Host id of the replica.
    pub host: HostId,
    /// Address for connections between nodes; errors show it.
    pub address: IpAddr,
    /// Index of its datacenter in the topology.
    pub datacenter: u16,
    /// Whether failure detection sees it alive.
    pub alive: bool,
    /// Which replicas it is one of, while the range is moving.
    pub part: ReplicaPart,
}

/// The part of a replica in a range that is moving from old replicas to new ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaPart {
    /// It is an old and a new replica; so are all if the range is not moving.
    #[default]
    Stays,
    /// It is an old replica only.
    Leaves,
    /// It is a new replica only.
    Comes,
}

/// A replica whose latency rank is this much above the best one's is asked last.
const SLOW_RANKS: u64 = 3;

/// One read in this many ignores latency ranks, as a replica that was slow once would otherwise never be asked and
/// measured again. A smaller value notices recovered replicas sooner, and sends more reads to slow ones.
const EXPLORE_EVERY: u64 = 64;

/// All replicas of `token` in ring order, including dead ones.
pub fn replicas_of(
    topology: &Topology,
    placement: &Placement,
    token: Token,
    is_alive: &dyn Fn(u16) -> bool,
) -> Vec<Replica> {
    placement.replicas(token).iter().filter_map(|&index| replica(topology, index, is_alive(index))).collect()
}

fn replica(topology: &Topology, index: u16, alive: bool) -> Option<Replica> {
    let member = topology.member(index)?;
    let (host, address) = (member.host_id, member.listen_address);
    Some(Replica { host, address, datacenter: topology.datacenter_of(index)?, alive, part: ReplicaPart::Stays })
}

/// The live replicas of a read, in the order in which they are asked.
pub struct ReadPlan {
    /// Replicas to ask at once; the first sends data, the others digests.
    pub contacts: Vec<Replica>,
    /// Spare replicas, to be asked if others are slow or fail.
    pub spares: Vec<Replica>,
    /// What the coordinator knows about the owners of the data.
    pub fence: Fence,
    /// Whether read repair writes missing data to the replicas.
    pub repairs: bool,
    /// What the new replicas have to meet, if the range is moving and reads need the old and the new ones.
    pub new_requirement: Option<Requirement>,
    /// Whether the replicas first list only rows with something alive.
    pub live_only: bool,
}

impl ReadPlan {
    /// How long to wait before a spare replica is asked, in milliseconds; depends on the slowest contact.
    pub fn speculation_delay_ms(&self, latencies: &Latencies, speculation: &SpeculationConfig) -> u64 {
        let delays = self.contacts.iter().map(|r| latencies.speculation_delay_ms(speculation, r.host));
        delays.max().unwrap_or(speculation.delay_ms_max)
    }
}

/// Chooses the replicas of a read: near ones first, much slower ones last.
pub fn plan_read(
    topology: &Topology,
    replicas: &[u16],
    coordinator: u16,
    requirement: &Requirement,
    latencies: &Latencies,
    spread: u64,
    is_alive: &dyn Fn(u16) -> bool,
) -> Result<ReadPlan, Unavailable> {
    let mut alive = |index: u16| is_alive(index);
    let mut candidates = read_candidates(topology, replicas, coordinator, requirement, spread, &mut alive)?;
    let rank = |index: u16| {
        let host = topology.member(index).map(|m| m.host_id);
        if index == coordinator { 0 } else { host.map_or(0, |h| latencies.rank(h)) }
    };
    let best = candidates.ordered.iter().map(|&i| rank(i)).min().unwrap_or(0);
    // EACH_QUORUM needs its contacts per datacenter, so only the spares may be reordered.
    let movable = match requirement.scope() {
        starling_ring::requirement::Scope::Each(_) => candidates.contact_count,
        _ => 0,
    };
    let explores = (spread >> 32).is_multiple_of(EXPLORE_EVERY);
    if let Some(tail) = candidates.ordered.get_mut(movable..).filter(|_| !explores) {
        tail.sort_by_key(|&index| rank(index) >= best + SLOW_RANKS);
    }
    let resolve = |indices: &[u16]| indices.iter().filter_map(|&i| replica(topology, i, true)).collect();
    let (contacts, spares) = (resolve(candidates.contacts()), resolve(candidates.spares()));
    let fence = Fence::default();
    Ok(ReadPlan { contacts, spares, fence, repairs: true, new_requirement: None, live_only: false })
}

/// The plan of a read that needs the old and the new replicas of a moving range: all that are alive are asked.
pub fn plan_joint_read(
    replicas: Vec<Replica>,
    requirement: &Requirement,
    new_requirement: Requirement,
) -> Result<ReadPlan, Unavailable> {
    check_joint(&replicas, requirement, &new_requirement)?;
    let contacts = replicas.into_iter().filter(|replica| replica.alive).collect();
    let (fence, new_requirement) = (Fence::default(), Some(new_requirement));
    Ok(ReadPlan { contacts, spares: Vec::new(), fence, repairs: true, new_requirement, live_only: false })
}

/// Checks that enough of the old and of the new replicas of a moving range are alive.
pub(super) fn check_joint(replicas: &[Replica], old: &Requirement, new: &Requirement) -> Result<(), Unavailable> {
    let live = |other: ReplicaPart| {
        replicas.iter().filter(move |replica| replica.alive && replica.part != other).map(|replica| replica.datacenter)
    };
    old.check_available(live(ReplicaPart::Comes))?;
    new.check_available(live(ReplicaPart::Leaves))
}
