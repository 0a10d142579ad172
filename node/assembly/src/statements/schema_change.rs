//! Schema statements of clients: proposed to the epoch log, and answered once every live node has adopted the change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use starling_catalog::auth::Grants;
use starling_catalog::auth::needed::check_schema_change;
use starling_catalog::schema::change::{ChangeContext, SchemaEffect};
use starling_cluster::{ChangeError, ChangeRequest, Metadata};
use starling_cql_lite::ast::{Constant, ConstantKind, Position, QualifiedName, Statement, TableChange, Term, TermKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;
use uuid::Uuid;

use super::one_replica;
use super::processor::QueryProcessor;
use crate::coordinator::call::ClientCall;
use crate::shared::client::{ClientResponse, Session};
use crate::shared::cluster_state::ClusterState;

/// The effect and the warnings of a schema change.
type EffectSlot = Arc<Mutex<(SchemaEffect, Vec<String>)>>;

impl QueryProcessor {
    /// Proposes a schema change or a truncation to the log; the client is answered when that has ended.
    pub(super) fn change_schema(
        &self,
        cluster: &ClusterState,
        call: &mut ClientCall,
        session: &Session,
        keyspace: Option<Arc<str>>,
        statement: Arc<Statement>,
    ) -> Result<(), CqlError> {
        session.with_grants(cluster, |grants| {
            check_schema_change(grants, cluster.schema(), &statement, keyspace.as_deref())
        })?;
        let (call, effect) = (call.take(), Arc::new(Mutex::new((SchemaEffect::Nothing, Vec::new()))));
        let request = self.schema_request(cluster, session, keyspace, statement, Some(effect.clone()));
        let context = self.context.clone();
        let listener = move |outcome: Result<Arc<Metadata>, ChangeError>| {
            let (effect, warnings) = std::mem::replace(&mut *effect.lock(), (SchemaEffect::Nothing, Vec::new()));
            let response = match (outcome, effect) {
                (Ok(_), SchemaEffect::Changed(change)) => ClientResponse::SchemaChange(change).with_warnings(warnings),
                (Ok(_), SchemaEffect::Nothing | SchemaEffect::Truncated { .. }) => {
                    ClientResponse::Void.with_warnings(warnings)
                }
                (Err(error), _) => ClientResponse::Error(refusal(error)),
            };
            call.respond(&context, response);
        };
        self.epoch_log.change(request, Box::new(listener));
        Ok(())
    }

    /// The request for the epoch log. `slot` gets the effect and the warnings each time that the change is computed, which happens
    /// again if other changes come first. A rehearsal has no slot.
    pub(super) fn schema_request(
        &self,
        cluster: &ClusterState,
        session: &Session,
        keyspace: Option<Arc<str>>,
        statement: Arc<Statement>,
        slot: Option<EffectSlot>,
    ) -> ChangeRequest {
        let (actor, is_unrestricted) = (session.role(), session.is_unrestricted());
        let new_uuid = random_uuid(self.context.platform.random(), self.context.platform.random());
        let datacenters: BTreeMap<String, usize> =
            cluster.topology().datacenters().iter().map(|d| (d.name.clone(), d.members.len())).collect();
        let mut statement = with_time_of_drop(statement, self.context.clock.stamp_now().cast_signed());
        let rewritten =
            self.is_test_node.then(|| one_replica::rewrite(&mut statement, &cluster.local_datacenter)).flatten();
        let summary = summary(&statement, keyspace.as_deref());
        let is_truncation = matches!(*statement, Statement::Truncate(_));
        let may_lose_tables =
            is_truncation || matches!(*statement, Statement::DropTable(_) | Statement::DropKeyspace(_));
        let (creator, node) = (actor.clone(), self.context.clone());
        let (guard, is_recorded) = (self.guard.clone(), AtomicBool::new(slot.is_none()));
        let request = ChangeRequest::schema_by(&summary, creator, move |metadata: &Metadata| {
            // The permission may have been taken away since.
            if let Some(actor) = &actor {
                let grants = Grants::of(&metadata.roles, actor);
                let gone = || CqlError::Unauthorized(format!("Role {actor} doesn't exist any more"));
                let grants = grants.ok_or_else(gone)?;
                if !is_unrestricted {
                    check_schema_change(&grants, &metadata.schema, &statement, keyspace.as_deref())?;
                }
            }
            let context = ChangeContext { new_uuid, datacenters: &datacenters };
            let mut outcome = starling_query::ddl::apply(&metadata.schema, keyspace.as_deref(), &statement, &context)?;
            if actor.as_ref().is_none_or(|role| !metadata.roles.is_superuser(role)) {
                outcome.warnings.extend(guard.check_schema_change(
                    actor.as_deref(),
                    &statement,
                    [&metadata.schema, &outcome.schema],
                    &is_recorded,
                )?);
            }
            if !metadata.can_read_ranges() {
                outcome.schema.make_default_indexes_exact();
            }
            if metadata.format_version.number() < 9 {
                outcome.warnings.extend(outcome.schema.use_first_analyzers());
            }
            if !metadata.can_capture() {
                outcome.warnings.extend(outcome.schema.postpone_default_streams());
            }
            outcome.warnings.extend(outcome.schema.begin_migrations(&metadata.schema, metadata.epoch() + 1));
            outcome.schema.stamp_streams(&metadata.schema, node.clock.peek(), metadata.epoch());
            let changed = outcome.effect != SchemaEffect::Nothing;
            outcome.warnings.extend(rewritten.clone().filter(|_| changed));
            if let Some(slot) = &slot {
                *slot.lock() = (outcome.effect, outcome.warnings);
            }
            Ok(changed.then_some(outcome.schema))
        });
        let request = if is_truncation { request.with_all() } else { request };
        match may_lose_tables && self.context.settings.auto_snapshot.get() {
            true => request.with_automatic_snapshot(self.context.settings.auto_snapshot_ttl.get().ms),
            false => request,
        }
    }
}

/// Gives an ALTER TABLE ... DROP without USING TIMESTAMP the present time, for the record of dropped columns.
fn with_time_of_drop(mut statement: Arc<Statement>, now_us: i64) -> Arc<Statement> {
    if matches!(*statement, Statement::AlterTable(_))
        && let Statement::AlterTable(alter) = Arc::make_mut(&mut statement)
        && let TableChange::Drop { timestamp: timestamp @ None, .. } = &mut alter.change
    {
        let now = Constant { kind: ConstantKind::Integer, text: now_us.to_string() };
        *timestamp = Some(Term { kind: TermKind::Constant(now), position: Position::default() });
    }
    statement
}

/// Describes a statement for people who read the log.
fn summary(statement: &Statement, keyspace: Option<&str>) -> String {
    let table = |name: &QualifiedName| {
        let keyspace = name.keyspace.as_ref().map(|given| given.name.as_str()).or(keyspace);
        keyspace.map_or_else(|| name.name.name.clone(), |keyspace| format!("{keyspace}.{}", name.name.name))
    };
    let name = match statement {
        Statement::CreateKeyspace(statement) => statement.name.name.clone(),
        Statement::AlterKeyspace(statement) => statement.name.name.clone(),
        Statement::DropKeyspace(statement) => statement.name.name.clone(),
        Statement::CreateTable(statement) => table(&statement.name),
        Statement::CopyTable(statement) => table(&statement.name),
        Statement::AlterTable(statement) => table(&statement.name),
        Statement::DropTable(statement)
        | Statement::DropType(statement)
        | Statement::DropIndex(statement)
        | Statement::DropView(statement) => table(&statement.name),
        Statement::CreateView(statement) => table(&statement.name),
        Statement::AlterView(statement) => table(&statement.name),
        Statement::CreateType(statement) => table(&statement.name),
        Statement::AlterType(statement) => table(&statement.name),
        Statement::CreateIndex(statement) => format!("ON {}", table(&statement.table)),
        Statement::Truncate(name) => table(name),
        _ => String::new(),
    };
    format!("{} {name}", statement.name())
}

pub(crate) fn refusal(error: ChangeError) -> CqlError {
    match error {
        ChangeError::Invalid(error) => error,
        ChangeError::NotAll { required, alive, away } => CqlError::Unavailable {
            message: format!(
                "A table can be truncated only while all nodes can be reached, and {away} cannot; nothing was changed"
            ),
            consistency: ConsistencyLevel::All,
            required: required as u32,
            alive: alive as u32,
        },
        ChangeError::Unconfirmed { away } => CqlError::Truncate(format!(
            "The table is truncated, but {away} did not confirm it in time: until that node learns of it, it may still \
             show what was there, and acknowledge writes that it will then drop"
        )),
        ChangeError::NoMajority { required, alive, away } => CqlError::Unavailable {
            message: format!(
                "A change of schema or roles needs {required} of the cluster's voters, and only {alive} can be \
                 reached ({away} cannot); nothing was changed"
            ),
            consistency: ConsistencyLevel::Serial,
            required: required as u32,
            alive: alive as u32,
        },
        ChangeError::Later(reason) => CqlError::Server(format!(
            "Schema and roles cannot be changed now: {reason}; nothing was changed, try again"
        )),
        ChangeError::Unknown { required } => CqlError::CasWriteUnknown {
            message: "The change was proposed and its outcome could not be learnt in time: it is made on all nodes \
                      or on none"
                .into(),
            consistency: ConsistencyLevel::Serial,
            received: 0,
            block_for: required as u32,
        },
        ChangeError::Conflict => CqlError::Server(
            "Other changes of schema, roles or membership kept coming in between; nothing was changed, try again"
                .into(),
        ),
        ChangeError::Overloaded => {
            CqlError::Overloaded("Too many changes of schema and roles wait already; nothing was changed".into())
        }
    }
}

/// A random (version 4) UUID from two draws.
fn random_uuid(high: u64, low: u64) -> Uuid {
    uuid::Builder::from_random_bytes(((u128::from(high) << 64) | u128::from(low)).to_be_bytes()).into_uuid()
}
