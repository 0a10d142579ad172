//! Requested changes of membership and schema. What a request changes is computed from the metadata that it is finally
//! applied to.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use starling_catalog::auth::{Resource, Roles, RolesDelta};
use starling_catalog::schema::{Schema, SchemaDelta, Table};
use starling_cql_lite::protocol::error::CqlError;
use starling_format::FormatVersion;
use starling_planted::{Bug, is_planted};
use starling_ring::{HostId, Member, ReplicationStrategy};

use super::accepted_clocks::ClockAcceptance;
use super::data_loss::DataLoss;
use super::entry::{Change, Departure, RolesChange, shortened};
use super::movements::{FilledRanges, MovedRanges, RangeMovement};
use super::snapshots::{ClusterSnapshot, NewSnapshot, SNAPSHOTS_MAX, StoredPart};
use super::{LogPosition, Metadata};

/// Why a change cannot be made on some metadata.
#[derive(Clone, Debug, PartialEq)]
pub enum Refusal {
    /// The change is invalid; waiting does not help.
    Invalid(CqlError),
    /// The change is not possible at the moment, for this reason.
    Later(String),
}

/// Which members have to adopt a change before it counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Adoption {
    /// Those that are alive.
    ByLive,
    /// Those that are alive; the requester is told which others have not.
    Reported,
    /// All, which must be alive for the change to begin.
    ByAll,
}

/// Computes the change from the metadata; `Ok(None)` if there is nothing to change.
type Make = Box<dyn Fn(&Metadata) -> Result<Option<Change>, Refusal> + Send>;

/// A requested change of membership or schema.
pub struct ChangeRequest {
    pub(super) summary: String,
    /// Whether to propose an entry even if it changes nothing.
    pub(super) is_forced: bool,
    pub(super) adoption: Adoption,
    make: Make,
}

impl fmt::Debug for ChangeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChangeRequest({})", self.summary)
    }
}

/// Why a requested change failed, or is not known to have succeeded.
#[derive(Clone, Debug, PartialEq)]
pub enum ChangeError {
    /// The change contradicts the schema or the membership; nothing was changed.
    Invalid(CqlError),
    /// Too few voters are alive; nothing was changed.
    NoMajority {
        /// Number of voters that have to agree.
        required: usize,
        /// Number of voters that are alive.
        alive: usize,
        /// Addresses of the others.
        away: String,
    },
    /// The change needs all members, and some are down; nothing was changed.
    NotAll {
        /// Number of members.
        required: usize,
        /// Number of members that are alive.
        alive: usize,
        /// Addresses of the others.
        away: String,
    },
    /// The change was made, but some members have not adopted it in time.
    Unconfirmed {
        /// Addresses of those members.
        away: String,
    },
    /// Other changes were decided first until the time was up; nothing was changed.
    Conflict,
    /// Something else has to end first, as described; nothing was changed.
    Later(String),
    /// Too many changes are queued; nothing was changed.
    Overloaded,
    /// The change was proposed, and its outcome was not learnt in time: it may be made or not.
    Unknown {
        /// Number of voters that have to agree.
        required: usize,
    },
}

impl ChangeRequest {
    pub(super) fn new(
        summary: String,
        make: impl Fn(&Metadata) -> Result<Option<Change>, Refusal> + Send + 'static,
    ) -> Self {
        ChangeRequest {
            summary: shortened(&summary),
            is_forced: false,
            adoption: Adoption::ByLive,
            make: Box::new(make),
        }
    }

    /// A schema change. `make` computes the new schema, or `Ok(None)` if there is nothing to change.
    pub fn schema(
        summary: &str,
        make: impl Fn(&Metadata) -> Result<Option<Schema>, CqlError> + Send + 'static,
    ) -> Self {
        ChangeRequest::schema_by(summary, None, make)
    }

    /// A schema change by this role, which gets all permissions on what it creates.
    pub fn schema_by(
        summary: &str,
        creator: Option<String>,
        make: impl Fn(&Metadata) -> Result<Option<Schema>, CqlError> + Send + 'static,
    ) -> Self {
        ChangeRequest::new(summary.to_owned(), move |metadata| {
            let Some(mut schema) = make(metadata).map_err(Refusal::Invalid)? else { return Ok(None) };
            schema.begin_view_builds(metadata.position.next().epoch);
            let has_tables = schema.keyspaces.values().any(|k| !k.is_virtual && !k.tables.is_empty());
            // In old format versions ranges cannot move, so they must not change owners once there may be data.
            let is_changing = !metadata.joining.is_empty() || !metadata.leaving.is_empty();
            let may_not_move = !metadata.can_move_ranges() && !is_planted(Bug::TableWhileJoining);
            if has_tables && is_changing && may_not_move {
                return Err(Refusal::Later("a node is joining or leaving".into()));
            }
            let has_masks = schema.tables().any(|table| table.columns.iter().any(|column| column.mask.is_some()));
            if has_masks && !metadata.can_have_roles() {
                return Err(invalid(TOO_OLD_FOR_ROLES.into()));
            }
            // All nodes must find the same words in a text. A restore can bring an index from a newer cluster.
            if metadata.format_version.number() < 9 {
                schema.use_first_analyzers();
            }
            if let Some(feature) = schema.feature_newer_than(metadata.format_version) {
                return Err(invalid(format!("{feature} cannot be used yet: {TOO_OLD}")));
            }
            if schema.keyspaces.values().any(|keyspace| metadata.is_too_old_to_alter(keyspace)) {
                return Err(invalid(format!("{TOO_OLD_FOR_REDISTRIBUTION}: {TOO_OLD}")));
            }
            let delta = SchemaDelta::between(&metadata.schema, &schema);
            let roles = roles_after(metadata, &schema, creator.as_deref());
            let roles = RolesDelta::between(&metadata.roles, &roles);
            Ok(Some(match roles.is_empty() {
                true => Change::Schema(delta),
                false => Change::Roles(RolesChange { roles, schema: Some(delta), snapshot: None }),
            }))
        })
    }

    /// A change of roles, which `make` computes. If it `takes_away` something, the requester is told which members do not
    /// know of it, even if it was taken away before.
    pub fn roles(
        summary: &str,
        takes_away: bool,
        make: impl Fn(&Metadata) -> Result<Roles, CqlError> + Send + 'static,
    ) -> Self {
        let request = ChangeRequest::new(summary.to_owned(), move |metadata| {
            if !metadata.can_have_roles() {
                return Err(invalid(TOO_OLD_FOR_ROLES.into()));
            }
            let roles = make(metadata).map_err(Refusal::Invalid)?;
            let roles = RolesDelta::between(&metadata.roles, &roles);
            let is_idle = roles.is_empty() && !takes_away;
            Ok((!is_idle).then_some(Change::Roles(RolesChange { roles, schema: None, snapshot: None })))
        });
        ChangeRequest { adoption: if takes_away { Adoption::Reported } else { Adoption::ByLive }, ..request }
    }

    /// Makes the change wait for all members. Needed for TRUNCATE: a member that has not adopted it would still return
    /// the deleted data, and acknowledge writes that are dropped later.
    pub fn with_all(self) -> Self {
        ChangeRequest { adoption: Adoption::ByAll, ..self }
    }

    /// Keeps the data of the tables that this schema change drops or truncates as an automatic snapshot, for `ttl_ms`
    /// milliseconds. A cluster that is not fully upgraded keeps none.
    pub fn with_automatic_snapshot(self, ttl_ms: u64) -> Self {
        let make = self.make;
        let make = move |m: &Metadata| Ok(make(m)?.map(|change| m.with_automatic_snapshot(change, ttl_ms)));
        ChangeRequest { make: Box::new(make), ..self }
    }

    /// Admits a node, with tokens chosen for balance or taken over from the member that it replaces.
    pub(super) fn begin_join(member: Member, num_tokens: usize, replaces: Option<HostId>) -> Self {
        ChangeRequest::new(format!("{} at {}", member.host_id, member.listen_address), move |m| {
            if m.node(member.host_id).is_some() {
                return Ok(None);
            }
            check_may_move(m)?;
            let tokens = match replaces.and_then(|host| m.member(host)) {
                Some(replaced) => replaced.tokens.clone(),
                None => m.tokens_for(&member, num_tokens),
            };
            Ok(Some(Change::Joining { member: Member { tokens, ..member.clone() }, replaces }))
        })
    }

    /// Makes a joining node a member, once it has all its ranges.
    pub(super) fn end_join(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            let Some(joiner) = m.joiner(host) else { return Ok(None) };
            let is_moving = |movement: &RangeMovement| {
                movement.is_new_at(host) || joiner.replaces.is_some_and(|replaced| movement.involves(replaced))
            };
            if m.all_movements().any(|(_, movement)| is_moving(movement)) {
                return Ok(None);
            }
            check_may_move(m)?;
            Ok(Some(Change::Joined(host)))
        })
    }

    /// Forgets a joining node that is down, unless it is a replica of some range. The old replicas have deleted such a
    /// range, so the node may have the only copy of acknowledged writes.
    pub(super) fn expire_join(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            Ok(m.joiner(host).filter(|_| may_expire(m, host)).map(|_| Change::JoinExpired(host)))
        })
    }

    /// Forgets a joining node, even if it is a replica of some range.
    pub(super) fn forget_joiner(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| Ok(m.joiner(host).map(|_| Change::JoinExpired(host))))
    }

    /// Refuses the change if `loss` finds that it loses data. `step` names the change in the refusal.
    pub fn unless_it_loses_data(self, step: String, loss: impl Fn(&Metadata) -> DataLoss + Send + 'static) -> Self {
        let unchecked = self.make;
        let make = move |m: &Metadata| {
            let Some(change) = unchecked(m)? else { return Ok(None) };
            let loss = loss(m);
            if loss.is_empty() { Ok(Some(change)) } else { Err(invalid(loss.refusal(&step))) }
        };
        ChangeRequest { make: Box::new(make), ..self }
    }

    /// Lets a member begin to leave. It hands its data to others first.
    pub fn begin_leave(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            check_may_leave(m, host)?;
            Ok((!m.leaving.contains(&host)).then(|| departure(m, host, false)))
        })
    }

    /// The same, refused if a keyspace with data has more replicas than there would be members.
    pub fn begin_leave_if_enough_stay(host: HostId) -> Self {
        let unchecked = ChangeRequest::begin_leave(host);
        ChangeRequest::new(host.to_string(), move |m| match keyspace_without(m, host) {
            Some(keyspace) if !m.leaving.contains(&host) => Err(invalid(format!(
                "keyspace {keyspace} has more replicas than there would be members left: add a member first, or lower its \
                 replication factor"
            ))),
            _ => (unchecked.make)(m),
        })
    }

    /// Lets a member leave that is down for good. The others restore its replicas from their own, and refuse it from now
    /// on. A node that is still joining is forgotten.
    pub fn begin_removal(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            if m.joiner(host).is_some() {
                return Ok(Some(Change::JoinExpired(host)));
            }
            check_may_leave(m, host)?;
            let is_done = m.leaving.contains(&host) && m.lost.contains(&host);
            Ok((!is_done).then(|| departure(m, host, true)))
        })
    }

    /// Lets a member stay that was leaving. It gets back the ranges that it had handed over.
    pub fn abort_leave(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            if !m.leaving.contains(&host) {
                return Err(invalid(format!("{host} is not leaving (it is {})", m.member_state(host).name())));
            }
            if !m.can_move_ranges() {
                return Err(invalid(TOO_OLD_REFUSAL.into()));
            }
            Ok(Some(Change::Staying(host)))
        })
    }

    /// Reports that `host`, a new replica, holds all data of these ranges.
    pub fn fill_ranges(host: HostId, ranges: MovedRanges) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            let is_awaited = |movement: &RangeMovement| movement.incomplete.contains(&host);
            let ranges = m.movements_among(&ranges, is_awaited);
            Ok((!ranges.is_empty()).then_some(Change::RangesFilled(FilledRanges { host, ranges })))
        })
    }

    /// Ends the movements of these ranges.
    pub(super) fn end_movements(ranges: MovedRanges) -> Self {
        let count: usize = ranges.values().map(Vec::len).sum();
        ChangeRequest::new(format!("{count} ranges"), move |m| {
            let ranges = m.movements_among(&ranges, RangeMovement::is_complete);
            Ok((!ranges.is_empty()).then_some(Change::RangesMoved(ranges)))
        })
    }

    /// Takes the movements of these ranges back to their first step, because the new replica `host` does not answer.
    pub(super) fn reset_movements(host: HostId, ranges: MovedRanges) -> Self {
        ChangeRequest::new(format!("{host} does not answer"), move |m| {
            let ranges = m.movements_among(&ranges, |movement| movement.is_joint);
            Ok((!ranges.is_empty()).then_some(Change::RangesReset(ranges)))
        })
    }

    /// Removes a leaving member, once it has no ranges left.
    pub(super) fn end_leave(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            if !m.leaving.contains(&host) || m.all_movements().any(|(_, movement)| movement.involves(host)) {
                return Ok(None);
            }
            check_may_move(m)?;
            Ok(Some(Change::Left(host)))
        })
    }

    /// Records the addresses of `from`. Datacenter, rack and tokens stay as they are, because data is placed by them.
    pub(super) fn set_addresses(from: Member) -> Self {
        ChangeRequest::new(format!("{} at {}", from.host_id, from.listen_address), move |m| {
            let recorded = m.member(from.host_id).filter(|recorded| !same_addresses(recorded, &from));
            Ok(recorded.map(|_| Change::Addresses(from.clone())))
        })
    }

    /// Finishes an interrupted proposal for `position`. This request changes nothing, but Paxos replaces it by an entry that the
    /// voters have accepted. Does nothing once the position is decided.
    pub(super) fn settle(position: LogPosition) -> Self {
        let make = move |m: &Metadata| Ok((m.position.next() == position).then_some(Change::Deciders));
        ChangeRequest { is_forced: true, ..ChangeRequest::new("settled".into(), make) }
    }

    /// Chooses the voters again.
    pub(super) fn choose_deciders() -> Self {
        ChangeRequest::new("chosen anew".into(), |_| Ok(Some(Change::Deciders)))
    }

    /// Has all nodes keep a checkpoint of their data.
    pub fn take_snapshot(new: NewSnapshot) -> Self {
        ChangeRequest::new(new.name.clone(), move |m| {
            new.check(&m.schema).map_err(invalid)?;
            if !m.can_move_ranges() {
                return Err(invalid(TOO_OLD_FOR_SNAPSHOTS.into()));
            }
            if new.ttl_ms.is_some() && m.format_version.number() < 7 {
                return Err(invalid(format!("a snapshot cannot have a TTL yet: {TOO_OLD}")));
            }
            if m.snapshots.iter().any(|snapshot| snapshot.name == new.name) {
                return Err(invalid(format!("there is a snapshot {} already", new.name)));
            }
            if m.requested_snapshots().count() >= SNAPSHOTS_MAX {
                return Err(invalid(format!("{SNAPSHOTS_MAX} snapshots are kept already: drop some first")));
            }
            Ok(Some(Change::SnapshotTaken(new.clone())))
        })
    }

    /// Notes that a member's part of a snapshot is stored where it was to be.
    pub fn snapshot_stored(name: String, host: HostId) -> Self {
        ChangeRequest::new(format!("{name} of {host}"), move |m| {
            let is_open = |snapshot: &ClusterSnapshot| snapshot.name == name && !snapshot.stored.contains(&host);
            let part = StoredPart { name: name.clone(), host };
            Ok(m.snapshots.iter().any(is_open).then_some(Change::SnapshotStored(part)))
        })
    }

    /// Has all nodes delete it.
    pub fn drop_snapshot(name: String) -> Self {
        ChangeRequest::new(name.clone(), move |m| {
            if !m.snapshots.iter().any(|snapshot| snapshot.name == name) {
                return Err(invalid(format!("there is no snapshot {name}")));
            }
            Ok(Some(Change::SnapshotDropped(name.clone())))
        })
    }

    /// Accepts a member again that was given up when the log was recovered.
    pub fn readmit(host: HostId) -> Self {
        ChangeRequest::new(host.to_string(), move |m| {
            if m.member(host).is_none() {
                return Err(invalid(format!(
                    "{host} is no member of this cluster (it is {})",
                    m.member_state(host).name()
                )));
            }
            Ok(m.lost.contains(&host).then_some(Change::Readmitted(host)))
        })
    }

    /// Lets timestamps continue at `acceptance.stamp_us`, unless another acceptance has taken them that far.
    pub fn accept_clocks(acceptance: ClockAcceptance) -> Self {
        let ClockAcceptance { stamp_us, wall_us } = acceptance;
        ChangeRequest::new(
            format!("timestamps are {} s ahead", stamp_us.saturating_sub(wall_us) / 1_000_000),
            move |m| {
                if !m.can_accept_clocks() {
                    return Err(invalid(format!("the clocks cannot be accepted yet: {TOO_OLD}")));
                }
                Ok((m.accepted_clocks.line().stamp_us(wall_us) < stamp_us)
                    .then_some(Change::ClocksAccepted(acceptance)))
            },
        )
    }

    /// Raises the format version to `raised`, if all nodes of the cluster are in `known_by`: the nodes that know it.
    pub(super) fn raise_format_version(raised: FormatVersion, known_by: BTreeSet<HostId>) -> Self {
        ChangeRequest::new(format!("version {raised}"), move |m| {
            let is_known = m.admitted().all(|member| known_by.contains(&member.host_id));
            Ok((is_known && raised > m.format_version).then_some(Change::FormatVersion(raised)))
        })
    }

    pub(super) fn make(&self, metadata: &Metadata) -> Result<Option<Change>, Refusal> {
        (self.make)(metadata)
    }

    /// Makes a change of schema or roles on a copy of the metadata, and proposes nothing. The copy is good only for
    /// further rehearsals, because it lacks the ownership of new keyspaces.
    ///
    /// # Errors
    /// If the change would be refused.
    pub fn rehearse(&self, metadata: &mut Metadata) -> Result<(), ChangeError> {
        let change = self.make(metadata).map_err(|refusal| match refusal {
            Refusal::Invalid(error) => ChangeError::Invalid(error),
            Refusal::Later(reason) => ChangeError::Later(reason),
        })?;
        if let Some(change) = change {
            let drafted = metadata.draft(metadata.position.next(), &change);
            *metadata = drafted.map_err(|error| ChangeError::Invalid(CqlError::invalid(error.to_string())))?;
        }
        Ok(())
    }
}

/// The roles after a change of the schema: without permissions on what is gone, and with those of the creator on what is new.
fn roles_after(metadata: &Metadata, schema: &Schema, creator: Option<&str>) -> Arc<Roles> {
    let before = &metadata.schema;
    let has_table = |schema: &Schema, keyspace: &str, table: &str| schema.table(keyspace, table).is_some();
    let is_kept = |table: &Arc<Table>| {
        schema.table(&table.keyspace, &table.name).is_some_and(|after| after.views.len() >= table.views.len())
    };
    let is_dropped =
        !before.tables().all(is_kept) || before.keyspaces.keys().any(|name| schema.keyspace(name).is_none());
    let creator = creator.filter(|name| metadata.roles.get(name).is_some());
    if metadata.roles.by_name.is_empty() || !is_dropped && creator.is_none() {
        return metadata.roles.clone();
    }
    let mut roles = Roles::clone(&metadata.roles);
    if is_dropped {
        roles.forget_missing(schema);
    }
    if let Some(creator) = creator {
        for name in schema.keyspaces.keys().filter(|name| before.keyspace(name).is_none()) {
            roles.give_to_creator(creator, Resource::Keyspace(name.clone()));
            roles.give_to_creator(creator, Resource::AllFunctionsIn(name.clone()));
        }
        for table in schema.tables().filter(|table| !has_table(before, &table.keyspace, &table.name)) {
            roles.give_to_creator(creator, Resource::table(&table.keyspace, &table.name));
        }
    }
    Arc::new(roles)
}

/// Lets a member begin to leave, and chooses its heirs. Before ranges could move there were none, and a dead member left like
/// a live one.
fn departure(metadata: &Metadata, host: HostId, is_gone: bool) -> Change {
    if !metadata.can_move_ranges() {
        return Change::Leaving(host);
    }
    let heirs = if metadata.leaving.contains(&host) { BTreeMap::new() } else { metadata.heirs_for(host) };
    Change::Departing(Departure { host, is_gone, heirs })
}

/// Whether a joining node may be forgotten without the operator's consent.
pub(super) fn may_expire(metadata: &Metadata, joiner: HostId) -> bool {
    !metadata.holds_data(joiner) || is_planted(Bug::ExpireJoinerWithData)
}

fn invalid(message: String) -> Refusal {
    Refusal::Invalid(CqlError::Invalid(message))
}

fn check_may_leave(metadata: &Metadata, host: HostId) -> Result<(), Refusal> {
    if metadata.member(host).is_none() {
        let state = metadata.member_state(host).name();
        return Err(invalid(format!("{host} is no member of this cluster (it is {state})")));
    }
    let stays = |other: &Member| other.host_id != host && !metadata.leaving.contains(&other.host_id);
    if !metadata.leaving.contains(&host) && !metadata.members.iter().any(stays) {
        return Err(invalid("the last member cannot leave".into()));
    }
    check_may_move(metadata)
}

/// The first keyspace with data that has as many replicas as members now, and would have too few members without this one.
fn keyspace_without(metadata: &Metadata, host: HostId) -> Option<&str> {
    let leaver = metadata.members.iter().find(|member| member.host_id == host)?;
    let stays = |member: &&Member| {
        member.host_id != host && !metadata.leaving.contains(&member.host_id) && !metadata.is_gone(member.host_id)
    };
    let others: Vec<&Member> = metadata.members.iter().filter(stays).collect();
    let is_short = |replication: &ReplicationStrategy| match replication {
        ReplicationStrategy::Local => false,
        ReplicationStrategy::Simple { replication_factor } => others.len() < *replication_factor as usize,
        ReplicationStrategy::NetworkTopology { datacenters } => {
            let in_datacenter = others.iter().filter(|member| member.datacenter == leaver.datacenter).count();
            datacenters.get(&leaver.datacenter).is_some_and(|factor| in_datacenter < *factor as usize)
        }
    };
    let with_data = metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.tables.is_empty());
    with_data.filter(|keyspace| is_short(&keyspace.replication)).map(|keyspace| keyspace.name.as_str()).next()
}

/// Refuses membership changes with tables as long as some node may not know how to move their data.
fn check_may_move(metadata: &Metadata) -> Result<(), Refusal> {
    if metadata.has_user_tables() && !metadata.can_move_ranges() {
        return Err(invalid(TOO_OLD_REFUSAL.into()));
    }
    Ok(())
}

/// Why membership cannot change during an upgrade from a release that cannot move data.
pub(super) const TOO_OLD_REFUSAL: &str = "the cluster has tables, and some of its nodes run an older release that cannot \
                                          move data, or format_version_max keeps it in an older format: upgrade all \
                                          nodes first";

/// Why a feature of the newest format version cannot be used.
pub const TOO_OLD: &str = "some nodes run an older release, or format_version_max keeps the cluster in an older format. Upgrade all \
                       nodes first";
const TOO_OLD_FOR_REDISTRIBUTION: &str = "Raise the replication factors first, and lower the others when the ranges have moved. \
     One statement cannot do both yet";
const TOO_OLD_FOR_ROLES: &str = "some nodes run an older release that knows neither roles nor masks, or format_version_max keeps the cluster \
                                 in an older format: upgrade all nodes first";

const TOO_OLD_FOR_SNAPSHOTS: &str = "some nodes run an older release that cannot take snapshots, or format_version_max keeps \
                                     the cluster in an older format: upgrade all nodes first";

/// Whether two records of a member have the same addresses and ports.
pub(super) fn same_addresses(a: &Member, b: &Member) -> bool {
    a.listen_address == b.listen_address
        && a.storage_port == b.storage_port
        && a.rpc_address == b.rpc_address
        && a.native_transport_port == b.native_transport_port
}
