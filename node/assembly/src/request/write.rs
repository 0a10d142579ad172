//! Writes of clients: finds the replicas of each mutation, and checks the limits of batches.

use std::collections::BTreeSet;

use starling_cluster::movements::RangeMovement;
use starling_coordinate::{Replica, ReplicaPart, WriteCoordination, WriteLeg, replicas_of};
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Bug, is_planted};
use starling_query::plan::{TableMutation, WriteOperation};
use starling_ring::{ConsistencyLevel, HostId, ReplicationStrategy, Requirement, Token};
use starling_settings::Settings;

use super::super::View;
use super::super::context::Context;
use super::super::view::Ranges;
use super::call::ClientCall;
use super::client::ClientResponse;
use super::coordinator::Coordinator;
use super::metrics::Locality;
use super::shard::InFlight;

/// The client's call that waits for a write, with the warnings for it.
pub struct WriteRun {
    call: ClientCall,
    warnings: Vec<String>,
}

impl WriteRun {
    /// Answers the client.
    pub fn finish(self, context: &Context, outcome: Result<(), CqlError>) {
        let done = |()| ClientResponse::Void.with_warnings(self.warnings);
        self.call.respond(context, outcome.map_or_else(ClientResponse::Error, done));
    }
}

impl Coordinator {
    /// Executes a write.
    pub fn write(&self, view: &View, call: ClientCall, write: WriteOperation, level: ConsistencyLevel) {
        let now_us = call.began_us;
        self.write_from(view, call, write, level, now_us);
    }

    /// Executes a write that begins at `now_us`, which is later than the request's arrival if lists had to be read
    /// first.
    pub(super) fn write_from(
        &self,
        view: &View,
        call: ClientCall,
        write: WriteOperation,
        level: ConsistencyLevel,
        now_us: u64,
    ) {
        let context = &*self.context;
        let tables = if write.is_batch && write.mutations.len() > 1 { table_names(&write) } else { String::new() };
        // One leg for each partition and table that is written.
        let legs: Result<Vec<WriteLeg>, CqlError> =
            write.mutations.into_iter().map(|mutation| write_leg(context, view, mutation, level)).collect();
        let (kind, is_batch) = (write.kind, write.is_batch);
        let legs = match legs {
            Ok(legs) if legs.is_empty() => return call.respond(context, ClientResponse::Void),
            Ok(legs) => legs,
            Err(error) => return call.fail(context, error),
        };
        let warnings = match check_batch(&context.config.settings, &legs, is_batch, &tables) {
            Ok(warnings) => warnings,
            Err(error) => return call.fail(context, error),
        };
        call.count_arrival(context, locality(context.local, &legs));
        let now_ms = now_us / 1_000;
        let deadline_ms = now_ms + context.config.settings.write_request_timeout.ms;
        let local_datacenter = view.topology().datacenter_of(view.local_index).expect("a view has its own node");
        let mut orders = Vec::new();
        let write = match WriteCoordination::start(
            legs,
            kind,
            context.local,
            local_datacenter,
            now_ms,
            deadline_ms,
            &mut orders,
        ) {
            Ok(write) => write,
            Err(error) => return WriteRun { call, warnings }.finish(context, Err(error)),
        };
        let run = WriteRun { call, warnings };
        if let Err(InFlight::Write(_, run)) = self.start(InFlight::Write(write, run), orders) {
            run.finish(context, Err(self.overloaded()));
        }
    }
}

/// Builds the leg of a write for one mutation: its replicas, and the acknowledgements that the consistency level needs.
pub(super) fn write_leg(
    context: &Context,
    view: &View,
    mutation: TableMutation,
    level: ConsistencyLevel,
) -> Result<WriteLeg, CqlError> {
    let TableMutation { table, mutation } = mutation;
    let name = &table.keyspace;
    let known = view.schema().keyspaces.get(name).zip(view.ranges(name));
    let (keyspace, ranges) = known.ok_or_else(|| CqlError::invalid("the table was dropped meanwhile"))?;
    let for_replication = |replication: &ReplicationStrategy| {
        Requirement::for_write(level, replication, view.topology(), &view.local_datacenter)
            .map_err(|e| CqlError::Invalid(e.to_string()))
    };
    let token = mutation.partition.token;
    let movement = ranges.movement(token);
    let requirement = for_replication(movement.map_or(&keyspace.replication, |m| &m.from.replication))?;
    let joint = movement.filter(|movement| needs_new_replicas(view, movement));
    let new_requirement = joint.map(|movement| for_replication(&movement.to.replication)).transpose()?;
    let encoded = mutation.encode();
    let (size, max) = (encoded.len(), context.config.settings.max_mutation_size.bytes as usize);
    if size > max {
        return Err(CqlError::Invalid(format!("Mutation of {size} bytes is too large for the maximum size of {max}")));
    }
    let replicas = written_replicas(view, ranges, token);
    let requirement = with_planted_bug(requirement, view);
    let fence = view.fence(ranges, token);
    // With `gc_grace_seconds` = 0, a tombstone may be purged before the hint arrives, which would resurrect deleted
    // data.
    let is_hinted = context.config.settings.hinted_handoff_enabled && table.options.gc_grace_s > 0;
    let mutation = Some(mutation);
    Ok(WriteLeg { mutation, encoded, token, replicas, requirement, new_requirement, fence, is_hinted })
}

/// Whether writes need their level among the new replicas of a moving range too. In the first step the old replicas are
/// enough, because the new ones get what they miss in the second step. A changed replication factor counts at once, unless
/// writes would then depend on a joining node.
fn needs_new_replicas(view: &View, movement: &RangeMovement) -> bool {
    let is_joiner = |host: &HostId| view.metadata.joiner(*host).is_some();
    let is_altered =
        || movement.from.replication != movement.to.replication && !movement.to.hosts.iter().any(is_joiner);
    movement.is_joint || is_altered() || is_planted(Bug::QuorumOfNewOnly)
}

/// The replicas that writes of a token go to; while its range moves, the old and the new ones.
pub(super) fn written_replicas(view: &View, ranges: &Ranges, token: Token) -> Vec<Replica> {
    let mut replicas = replicas_of(view.topology(), ranges.written(), token, &|i| view.is_alive(i));
    if let Some(movement) = ranges.movement(token) {
        replicas.iter_mut().for_each(|replica| replica.part = part_in(movement, replica.host));
    }
    replicas
}

fn part_in(movement: &RangeMovement, host: HostId) -> ReplicaPart {
    match (movement.from.hosts.contains(&host), movement.to.hosts.contains(&host)) {
        (true, false) => ReplicaPart::Leaves,
        (false, _) => ReplicaPart::Comes,
        (true, true) => ReplicaPart::Stays,
    }
}

/// The unchanged requirement; with the planted bug, one answer less.
pub(super) fn with_planted_bug(requirement: Requirement, view: &View) -> Requirement {
    if is_planted(Bug::OneAnswerTooFew) && requirement.required() > 1 {
        let fewer = starling_ring::ReplicationStrategy::Simple { replication_factor: 1 };
        let level = requirement.level();
        return Requirement::for_write(level, &fewer, view.topology(), &view.local_datacenter).unwrap_or(requirement);
    }
    requirement
}

/// Refuses a batch that is too large, and returns the warnings for the client. A batch of one partition is limited by
/// the size of a mutation instead.
fn check_batch(settings: &Settings, legs: &[WriteLeg], is_batch: bool, tables: &str) -> Result<Vec<String>, CqlError> {
    if !is_batch || legs.len() < 2 {
        return Ok(Vec::new());
    }
    let size: usize = legs.iter().map(|leg| leg.encoded.len()).sum();
    let warn = settings.batch_size_warn_threshold.bytes as usize;
    let max = settings.batch_size_fail_threshold.bytes as usize;
    if size > max {
        return Err(CqlError::Invalid(format!("Batch too large: {size} bytes, at most {max} are allowed")));
    }
    let mut warnings = Vec::new();
    if size > warn {
        warnings.push(format!(
            "Batch for {tables} is of size {size}, exceeding specified threshold of {warn} by {}.",
            size - warn
        ));
    }
    if legs.len() > settings.unlogged_batch_across_partitions_warn_threshold as usize {
        warnings.push(format!(
            "Unlogged batch covering {} partitions detected against {tables}. You should use a logged batch for \
             atomicity, or asynchronous writes for performance.",
            legs.len()
        ));
    }
    Ok(warnings)
}

fn locality(local: HostId, legs: &[WriteLeg]) -> Locality {
    match legs {
        [leg] if leg.replicas.iter().any(|replica| replica.host == local) => Locality::Local,
        [_] => Locality::Remote,
        _ => Locality::Several,
    }
}

/// The names of a batch's tables, as warnings show them.
fn table_names(write: &WriteOperation) -> String {
    let names: BTreeSet<String> =
        write.mutations.iter().map(|part| format!("{}.{}", part.table.keyspace, part.table.name)).collect();
    let names: Vec<String> = names.into_iter().collect();
    format!("table{} [{}]", if names.len() > 1 { "s" } else { "" }, names.join(", "))
}
