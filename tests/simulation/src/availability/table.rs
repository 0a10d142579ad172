//! The table of docs/manual/availability.md: decides whether a request must succeed.

use starling_assembly::ClusterState;
use starling_ring::{ConsistencyLevel, HostId, ReplicationStrategy, Token};

use crate::world::World;

/// A fault that is this recent may hit the leader of a counter update, in microseconds.
const LEADER_FAULT_US: u64 = 2_000_000;

/// The rows of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    Write,
    WriteWithDriverTimestamp,
    Scan,
    IndexQuery,
    ViewQuery,
    ViewWrite,
    CapturedWrite,
    LoggedBatch,
    ConditionalWrite,
    SerialRead,
    Count,
    CountWithId,
    Transaction,
}

/// A request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub kind: Kind,
    pub level: ConsistencyLevel,
    pub key: i32,
    pub coordinator: usize,
    /// In simulated microseconds.
    pub began_us: u64,
}

impl Probe {
    pub fn is_local(&self) -> bool {
        matches!(self.level, ConsistencyLevel::LocalOne | ConsistencyLevel::LocalQuorum)
    }

    /// The levels that the healthy replicas must meet.
    fn levels(&self, world: &World) -> [ConsistencyLevel; 2] {
        let quorum = if self.is_local() { ConsistencyLevel::LocalQuorum } else { ConsistencyLevel::Quorum };
        let further = match self.kind {
            Kind::ConditionalWrite | Kind::SerialRead => quorum,
            Kind::CountWithId | Kind::Transaction => ConsistencyLevel::Quorum,
            Kind::Read | Kind::Scan | Kind::IndexQuery | Kind::ViewQuery | Kind::Count => self.level,
            _ if world.health.had_wrong_clock() => quorum,
            _ => self.level,
        };
        [self.level, further]
    }

    /// Whether the table promises success, by the faults and the members up to now.
    pub fn must_succeed(&self, world: &World) -> bool {
        let states = (0..world.machines.len()).filter_map(|node| world.view_of(node));
        let newest = states.max_by_key(|cluster| cluster.metadata.position);
        world.health.is_detected(self.began_us)
            && world.health.is_healthy(self.coordinator, self.began_us)
            && [newest, world.view_of(self.coordinator)].iter().all(|cluster| {
                cluster.as_ref().is_some_and(|cluster| {
                    !self.is_exception(world, cluster)
                        && self.levels(world).into_iter().all(|level| self.has_replicas(world, cluster, level))
                })
            })
    }

    fn is_exception(&self, world: &World, cluster: &ClusterState) -> bool {
        let is_reached = |node: &usize| world.health.can_reach(self.coordinator, *node, self.began_us);
        let reached = (0..world.machines.len()).filter(is_reached).count();
        let is_first_use =
            |table: &str| cluster.schema().table("sim", table).is_none_or(|table| table.first_companion.is_none());
        let is_replica = || {
            let replicas = cluster.placement("sim").map(|placement| placement.replicas(self.token()));
            let own = cluster.topology().index_of(world.machines[self.coordinator].host_id);
            replicas.zip(own).is_some_and(|(replicas, own)| replicas.contains(&own))
        };
        match self.kind {
            Kind::LoggedBatch => reached < cluster.metadata.members.len().min(2),
            Kind::CountWithId => is_first_use("probe_counts"),
            Kind::Count => !is_replica() && world.health.injected_us + LEADER_FAULT_US > self.began_us,
            _ => false,
        }
    }

    fn token(&self) -> Token {
        Token::from_key(&self.key.to_be_bytes())
    }

    /// Whether enough replicas are healthy for a level. A range that moves needs its old and its new replicas.
    pub fn has_replicas(&self, world: &World, cluster: &ClusterState, level: ConsistencyLevel) -> bool {
        let Some((keyspace, placement)) = cluster.schema().keyspaces.get("sim").zip(cluster.placement("sim")) else {
            return false;
        };
        let is_built = || keyspace.tables["probe_items"].views.iter().all(|view| view.build.is_complete());
        let needs_all =
            matches!(self.kind, Kind::Scan | Kind::IndexQuery) || self.kind == Kind::ViewQuery && !is_built();
        let is_needed = |start: Token, end: Token| needs_all || start < self.token() && self.token() <= end;
        let movements = cluster.metadata.movements.get("sim").into_iter().flatten();
        let mut moving = movements.filter(|one| is_needed(one.start, one.end)).flat_map(|one| [&one.from, &one.to]);
        let host = |index: &u16| Some(cluster.topology().member(*index)?.host_id);
        let mut placed = placement.scan_ranges().into_iter().filter(|(start, end, _)| is_needed(*start, *end));
        moving.all(|side| self.meets(world, level, &side.replication, &side.hosts))
            && placed.all(|(.., replicas)| {
                self.meets(world, level, &keyspace.replication, &Vec::from_iter(replicas.iter().filter_map(host)))
            })
    }

    fn meets(
        &self,
        world: &World,
        level: ConsistencyLevel,
        replication: &ReplicationStrategy,
        hosts: &[HostId],
    ) -> bool {
        let ReplicationStrategy::NetworkTopology { datacenters } = replication else { return false };
        let counts = |datacenter: &str| {
            !matches!(level, ConsistencyLevel::LocalOne | ConsistencyLevel::LocalQuorum)
                || datacenter == world.machines[self.coordinator].datacenter
        };
        let factor: u32 = datacenters.iter().filter(|(name, _)| counts(name)).map(|(_, factor)| factor).sum();
        let healthy = hosts.iter().filter_map(|host| world.by_host.get(host)).filter(|node| {
            counts(&world.machines[**node].datacenter)
                && world.health.can_reach(self.coordinator, **node, self.began_us)
        });
        let needed = match level {
            ConsistencyLevel::One | ConsistencyLevel::LocalOne => 1,
            ConsistencyLevel::All => factor.max(1),
            _ => factor / 2 + 1,
        };
        healthy.count() >= needed as usize
    }
}
