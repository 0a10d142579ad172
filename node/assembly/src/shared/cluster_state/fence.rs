//! Fences: a replica serves a request only if it and the coordinator agree on who owns the data.
//!
//! The two may have different positions in the epoch log and still agree: what counts is that neither lacks the last
//! change of the range's replicas.
//!
//! A new materialized view fences the writes to its base table, because a coordinator that lacks the view makes no entries.
//! So does `transactional_mode`, because a coordinator that lacks it does not use Paxos.
//!
//! A snapshot counts as a change of replicas, so that a node that was away takes its checkpoint before it gets later writes by
//! hints, repair or read repair. Requests of clients are fenced by a snapshot only from the cluster state after the snapshot's
//! first, so that they are not begun anew while the live replicas take their checkpoints. A node that comes back causes a new cluster state.
//! From format version 7 on, [`snapshot_cut`](crate::shared::snapshot_cut) keeps all later messages from a node that has no checkpoint.

use starling_cluster::LogPosition;
use starling_message::{Fence, ReplicaAnswer, ReplicaFailure};
use starling_ring::placement::Placement;
use starling_ring::{HostId, Token};
use starling_storage::model::{Mutation, ReadCommand, ReadTarget, TableId};
use starling_storage::range_read::RangeRead;

use super::{ClusterState, Ranges};
use crate::shared::platform::WritePlace;

/// `Err` has the answer of a replica that refuses a request.
type Check = Result<(), ReplicaAnswer>;

impl ClusterState {
    /// The fence for a write: what this node knows about the replicas of `token` in a keyspace.
    pub(crate) fn fence(&self, ranges: &Ranges, token: Token) -> Fence {
        Fence {
            position: self.metadata.position,
            changed_at: ranges.history.changed_at(token).max(self.fenced_snapshot),
        }
    }

    /// The fence for a read of a partition or a token range.
    pub(crate) fn read_fence(&self, ranges: &Ranges, target: &ReadTarget) -> Fence {
        Fence { position: self.metadata.position, changed_at: changed_at(ranges, target).max(self.fenced_snapshot) }
    }

    /// Checks whether this node may apply a mutation as a replica.
    pub(crate) fn check_write(&self, fence: Fence, coordinator: HostId, mutation: &Mutation) -> Check {
        self.check_token(fence, coordinator, mutation.table.id, mutation.partition.token)
    }

    /// Checks whether this node may write to a token of a table as a replica.
    pub(crate) fn check_token(&self, fence: Fence, coordinator: HostId, table: TableId, token: Token) -> Check {
        self.check_coordinator(fence, coordinator)?;
        // For tables that this node does not know the store decides.
        let Some(ranges) = self.table_ranges(table) else { return Ok(()) };
        self.check_changes(fence, ranges.history.changed_at(token))?;
        if self.writes_since_epoch(table) > fence.position.epoch {
            return Err(ReplicaAnswer::Stale(self.metadata.position));
        }
        self.check_owner(ranges.written(), token)
    }

    /// Checks whether this node may answer a read as a replica.
    pub(crate) fn check_read(&self, fence: Fence, coordinator: HostId, command: &ReadCommand) -> Check {
        self.check_coordinator(fence, coordinator)?;
        let Some(ranges) = self.table_ranges(command.table.id) else { return Ok(()) };
        self.check_changes(fence, changed_at(ranges, &command.target).max(self.fenced_snapshot))?;
        match &command.target {
            ReadTarget::Partition { token, .. } => self.check_owner(ranges.read(), *token),
            ReadTarget::TokenRange { start, end } => {
                let within = ranges.read().ranges().filter(|(from, to, _)| *to > *start && *from < *end);
                let is_owner = within.into_iter().all(|(_, _, replicas)| replicas.contains(&self.local_index));
                if is_owner { Ok(()) } else { Err(ReplicaAnswer::Stale(self.metadata.position)) }
            }
        }
    }

    /// Checks whether this node may answer a read of several token ranges as a replica.
    pub(crate) fn check_ranges(&self, fence: Fence, coordinator: HostId, read: &RangeRead) -> Check {
        self.check_coordinator(fence, coordinator)?;
        let Some(ranges) = self.table_ranges(read.command.table.id) else { return Ok(()) };
        self.check_changes(fence, changed_at(ranges, &read.command.target).max(self.fenced_snapshot))?;
        let is_read = |from: Token, to: Token| {
            read.ranges.get(read.ranges.partition_point(|(_, end)| *end <= from)).is_some_and(|(start, _)| *start < to)
        };
        let mut placed = ranges.read().ranges();
        match placed.any(|(from, to, replicas)| !replicas.contains(&self.local_index) && is_read(from, to)) {
            true => Err(ReplicaAnswer::Stale(self.metadata.position)),
            false => Ok(()),
        }
    }

    /// Where a mutation belongs, as of this cluster state.
    pub(crate) fn place_of(&self, mutation: &Mutation) -> WritePlace {
        let (table, token) = (mutation.table.id, mutation.partition.token);
        WritePlace { table, token, position: self.metadata.position }
    }

    /// Checks whether a committed write still counts: if the replicas of its range have changed since it was accepted, the
    /// coordinator may have counted on the old ones only, and the new ones may have got their data before.
    pub(crate) fn check_committed(&self, place: WritePlace) -> Check {
        let Some(ranges) = self.table_ranges(place.table) else { return Ok(()) };
        if ranges.history.changed_at(place.token) > place.position
            || self.writes_since_epoch(place.table) > place.position.epoch
        {
            return Err(ReplicaAnswer::Stale(self.metadata.position));
        }
        Ok(())
    }

    /// Checks whether the answer to a read still counts. If the replicas have changed since it was accepted, it may hold a write
    /// that the new ones never get: they had their data before.
    pub(crate) fn check_answered(&self, command: &ReadCommand, accepted_at: LogPosition) -> Check {
        let changed_at = self.table_ranges(command.table.id).map(|ranges| changed_at(ranges, &command.target));
        if changed_at.is_some_and(|changed_at| changed_at > accepted_at) {
            return Err(ReplicaAnswer::Stale(self.metadata.position));
        }
        Ok(())
    }

    /// Whether this node is a replica of a token in a table, or is becoming one.
    pub(crate) fn is_owner(&self, table: TableId, token: Token) -> bool {
        self.table_ranges(table).is_some_and(|ranges| self.check_owner(ranges.written(), token).is_ok())
    }

    /// Checks whether this node may compare its data of a table with another replica's: both must know the last change
    /// of the table's replicas.
    pub(crate) fn check_table_fence(&self, fence: Fence, other: HostId, table: TableId) -> Check {
        self.check_coordinator(fence, other)?;
        let Some(ranges) = self.table_ranges(table) else { return Ok(()) };
        self.check_changes(fence, ranges.history.last_change().max(self.metadata.last_snapshot()))
    }

    /// Refuses coordinators that are not members any more, whatever they know of the log.
    fn check_coordinator(&self, fence: Fence, coordinator: HostId) -> Check {
        let own = self.metadata.position;
        let is_refused = self.metadata.lost.contains(&coordinator) || self.metadata.is_being_replaced(coordinator);
        if fence.position.generation < own.generation || is_refused {
            return Err(ReplicaAnswer::Stale(own));
        }
        // Entries that this node has may not be part of the newer generation.
        if fence.position.generation > own.generation {
            return Err(ReplicaFailure::Behind.into());
        }
        if self.topology().index_of(coordinator).is_none() {
            let is_new = fence.position > own;
            return Err(if is_new { ReplicaFailure::Behind.into() } else { ReplicaAnswer::Stale(own) });
        }
        Ok(())
    }

    fn check_changes(&self, fence: Fence, changed_at: LogPosition) -> Check {
        if fence.changed_at > self.metadata.position {
            return Err(ReplicaFailure::Behind.into());
        }
        if changed_at > fence.position {
            return Err(ReplicaAnswer::Stale(self.metadata.position));
        }
        Ok(())
    }

    fn check_owner(&self, placement: &Placement, token: Token) -> Check {
        if placement.replicas(token).contains(&self.local_index) {
            return Ok(());
        }
        Err(ReplicaAnswer::Stale(self.metadata.position))
    }
}

fn changed_at(ranges: &Ranges, target: &ReadTarget) -> LogPosition {
    match target {
        ReadTarget::Partition { token, .. } => ranges.history.changed_at(*token),
        ReadTarget::TokenRange { start, end } => ranges.history.changed_within(*start, *end),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use starling_catalog::schema::{ChangeContext, SchemaDelta};
    use starling_cluster::snapshots::NewSnapshot;
    use starling_cluster::{
        Change, Cluster, ClusterConfig, Entry, EntryId, Generation, Identity, Metadata, StoredLog, journal,
    };
    use starling_cql_lite::parser::parse_statement;
    use starling_query::ddl::apply;
    use starling_ring::Member;
    use starling_storage::model::{Partition, TableRef};
    use uuid::Uuid;

    use super::*;

    fn member(number: u8) -> Member {
        let address = std::net::IpAddr::from([10, 0, 0, number]);
        Member {
            datacenter: "dc1".into(),
            rack: "r1".into(),
            tokens: vec![Token(i64::from(number) * 1_000)],
            ..Member::at(HostId(Uuid::from_u128(u128::from(number))), address)
        }
    }

    fn after(metadata: &Metadata, change: Change) -> Metadata {
        let id = EntryId { proposer: member(1).host_id, life: 1, number: 1 };
        let position = metadata.position.next();
        let deciders = metadata.deciders.clone();
        let entry = Entry { position, id, proposed_at_ms: 0, summary: String::new(), change, deciders };
        metadata.apply(&entry).expect("it fits")
    }

    fn after_statement(metadata: &Metadata, text: &str) -> Metadata {
        let statement = parse_statement(text).expect("CQL").statement;
        let datacenters = BTreeMap::from([("dc1".to_owned(), 3)]);
        let context = ChangeContext { new_uuid: Uuid::from_u128(9), datacenters: &datacenters };
        let schema = apply(&metadata.schema, None, &statement, &context).expect("valid").schema;
        after(metadata, Change::Schema(SchemaDelta::between(&metadata.schema, &schema)))
    }

    /// A cluster of members 1 to 3 with a table that has one replica: tokens up to 1,000 belong to member 1, up to
    /// 2,000 to member 2, and so on.
    pub(crate) fn cluster() -> Metadata {
        let mut metadata = Metadata::found(Uuid::from_u128(7), "c".into(), member(1));
        for number in [2, 3] {
            metadata = after(&metadata, Change::Joining { member: member(number), replaces: None });
            metadata = after(&metadata, Change::Joined(member(number).host_id));
        }
        let keyspace = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        after_statement(&after_statement(&metadata, keyspace), "CREATE TABLE k.t (a int PRIMARY KEY)")
    }

    fn state_of(local: u8, metadata: &Metadata) -> ClusterState {
        let records = journal::Journal::default().restart(metadata).expect("small");
        let stored = records.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let identity = Identity {
            member: member(local),
            generation: 1,
            cluster_name: "c".into(),
            num_tokens: 1,
            seeds: Vec::new(),
            cluster_id_if_founding: Uuid::nil(),
            replaces: None,
        };
        let stored = StoredLog::load(stored).expect("what was written");
        let cluster = Cluster::new(ClusterConfig::default(), identity, stored, 0);
        ClusterState::build(&cluster, None).expect("a topology").expect("a member")
    }

    fn fence_of(cluster_state: &ClusterState) -> Fence {
        cluster_state.fence(cluster_state.ranges("k").expect("it is there"), Token(1_500))
    }

    fn write(metadata: &Metadata, token: i64) -> Mutation {
        let table: TableRef = metadata.schema.keyspaces["k"].tables["t"].table;
        let partition = Partition {
            token: Token(token),
            key: Bytes::from_static(b"key"),
            deletion: None,
            range_tombstones: Vec::new(),
            static_row: None,
            rows: Vec::new(),
        };
        Mutation { table, issue_stamp: 0, partition }
    }

    #[test]
    fn what_neither_lacks_is_served_by_its_owner() {
        let metadata = cluster();
        let (second, third) = (state_of(2, &metadata), state_of(3, &metadata));
        let fence = fence_of(&state_of(1, &metadata));
        let coordinator = member(1).host_id;
        assert_eq!(second.check_write(fence, coordinator, &write(&metadata, 1_500)), Ok(()));
        let refused = third.check_write(fence, coordinator, &write(&metadata, 1_500));
        assert_eq!(refused, Err(ReplicaAnswer::Stale(metadata.position)));
    }

    /// Log entries that do not concern the range do not matter, whichever node lacks them.
    #[test]
    fn other_entries_hold_up_nothing() {
        let metadata = cluster();
        let later = after_statement(&metadata, "CREATE TABLE k.u (a int PRIMARY KEY)");
        let write = write(&metadata, 1_500);
        for (here, there) in [(&metadata, &later), (&later, &metadata)] {
            let fence = fence_of(&state_of(1, here));
            assert_eq!(state_of(2, there).check_write(fence, member(1).host_id, &write), Ok(()));
        }
    }

    #[test]
    fn whoever_lacks_the_last_change_is_told() {
        let metadata = cluster();
        let two = "ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";
        let later = after_statement(&metadata, two);
        let write = write(&metadata, 1_500);
        let coordinator = member(1).host_id;
        let stale = fence_of(&state_of(1, &metadata));
        let refused = state_of(2, &later).check_write(stale, coordinator, &write);
        assert_eq!(refused, Err(ReplicaAnswer::Stale(later.position)));
        let newer = fence_of(&state_of(1, &later));
        let behind = state_of(2, &metadata).check_write(newer, coordinator, &write);
        assert_eq!(behind, Err(ReplicaFailure::Behind.into()));
        assert_eq!(state_of(3, &later).check_write(newer, coordinator, &write), Ok(()), "it owns it now");
    }

    #[test]
    fn a_replica_that_missed_a_snapshot_takes_no_later_write() {
        let metadata = cluster();
        let later = after(&metadata, Change::SnapshotTaken(NewSnapshot { name: "s".into(), ..NewSnapshot::default() }));
        let (write, coordinator) = (write(&metadata, 1_500), member(1).host_id);
        let fence = fence_of(&state_of(1, &later));
        assert_eq!(state_of(2, &metadata).check_write(fence, coordinator, &write), Err(ReplicaFailure::Behind.into()));
        assert_eq!(state_of(2, &later).check_write(fence, coordinator, &write), Ok(()));
        let repair =
            state_of(1, &later).check_table_fence(fence_of(&state_of(2, &metadata)), coordinator, write.table.id);
        assert_eq!(repair, Err(ReplicaAnswer::Stale(later.position)));
    }

    #[test]
    fn strangers_and_earlier_generations_are_not_served() {
        let metadata = cluster();
        let cluster_state = state_of(2, &metadata);
        let fence = fence_of(&cluster_state);
        let write = write(&metadata, 1_500);
        let stale = Err(ReplicaAnswer::Stale(metadata.position));
        assert_eq!(cluster_state.check_write(fence, member(9).host_id, &write), stale);
        let newer = Fence { position: fence.position.next(), ..fence };
        assert_eq!(cluster_state.check_write(newer, member(9).host_id, &write), Err(ReplicaFailure::Behind.into()));
        let generation = Generation::FIRST.next(5).expect("a second one");
        let position = LogPosition { generation, epoch: metadata.position.epoch + 1 };
        let id = EntryId { proposer: member(2).host_id, life: 1, number: 0 };
        let change = Change::Recovered { lost: vec![member(1).host_id] };
        let deciders = vec![member(2).host_id];
        let entry = Entry { position, id, proposed_at_ms: 0, summary: String::new(), change, deciders };
        let recovered = metadata.apply(&entry).expect("it fits");
        let cluster_state = state_of(2, &recovered);
        let stale = Err(ReplicaAnswer::Stale(recovered.position));
        assert_eq!(
            cluster_state.check_write(fence, member(3).host_id, &write),
            stale,
            "it has not heard of the new generation"
        );
        let renewed = Fence { position, ..fence };
        assert_eq!(cluster_state.check_write(renewed, member(3).host_id, &write), Ok(()));
        assert_eq!(cluster_state.check_write(renewed, member(1).host_id, &write), stale, "it was given up");
        let earlier = state_of(3, &metadata);
        assert_eq!(earlier.check_write(renewed, member(2).host_id, &write), Err(ReplicaFailure::Behind.into()));
    }

    #[test]
    fn a_scan_needs_all_of_its_range() {
        let metadata = cluster();
        let cluster_state = state_of(2, &metadata);
        let read = |start, end| {
            let target = ReadTarget::TokenRange { start: Token(start), end: Token(end) };
            let table = metadata.schema.keyspaces["k"].tables["t"].table;
            let fence = cluster_state.read_fence(cluster_state.ranges("k").expect("it is there"), &target);
            let command = ReadCommand {
                table,
                has_clustering: false,
                gc_grace_s: 0,
                target,
                slices: Vec::new(),
                reversed: false,
                row_limit: 1,
                per_partition_limit: 1,
                size_limit_bytes: 1,
                now_s: 0,
                resume: None,
                narrowing: None,
            };
            cluster_state.check_read(fence, member(1).host_id, &command)
        };
        assert_eq!(read(1_000, 2_000), Ok(()));
        assert_eq!(read(1_200, 1_300), Ok(()));
        assert!(read(900, 2_000).is_err() && read(1_500, 2_001).is_err());
    }
}
