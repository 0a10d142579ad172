//! Query processor: parses, binds and executes clients' statements.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::auth::change::is_of_roles;
use starling_catalog::schema::describe::{self, ClusterDescription};
use starling_cql_lite::ast::{BatchKind, Describe, Explain, Permission, Statement};
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{self, BindContext, BoundValue, BoundValues, Operation, Page, Prepared, ReadOperation};
use starling_query::system::{PARTITIONER, SNITCH};
use starling_ring::ConsistencyLevel;
use uuid::Uuid;

use super::guardrails::Guard;
use super::prepared::{self, Entry, PreparedStatements, STATEMENT_BYTES_MAX};
use super::{incomplete_tables, rehearsal};
use crate::coordinator::Coordinator;
use crate::coordinator::audit::Draft;
use crate::coordinator::call::ClientCall;
use crate::replica::anti_entropy::AntiEntropy;
use crate::replica::epoch_log::EpochLog;
use crate::shared::client::{
    BatchStatement, ClientRequest, ClientResponse, ClientTicket, ColumnMetadata, Parameters, RowsMetadata, Session,
};
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::shared::metrics::OperationKind;
use crate::shared::statistics::SAMPLE_ONE_IN;
use crate::shared::traces::{Description, Plan, TraceKey, TraceWish};
use crate::shared::workloads::work::PARSED_BYTE_NS;

/// Maximum number of statements in one BATCH message; the protocol's count has 16 bits.
const BATCH_STATEMENTS_MAX: usize = 65_535;

/// Executes the statements of this node's clients.
pub struct QueryProcessor {
    pub(crate) context: Arc<Context>,
    pub(crate) epoch_log: Arc<EpochLog>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(crate) guard: Arc<Guard>,
    /// The prepared-statement cache.
    pub(crate) prepared: PreparedStatements,
    pub(super) is_test_node: bool,
}

impl QueryProcessor {
    pub(crate) fn new(
        context: Arc<Context>,
        epoch_log: Arc<EpochLog>,
        anti_entropy: Arc<AntiEntropy>,
        coordinator: Arc<Coordinator>,
    ) -> Self {
        let prepared = PreparedStatements::new(
            context.config.prepared_statements_max,
            context.settings.prepared_statements_cache_size.bytes as usize,
        );
        QueryProcessor {
            guard: Arc::new(Guard::new(context.clone())),
            context,
            epoch_log,
            anti_entropy,
            coordinator,
            prepared,
            is_test_node: false,
        }
    }

    /// Gives each keyspace one replica in this node's datacenter, whatever its definition says.
    #[doc(hidden)]
    pub fn serve_as_test_node(&mut self) {
        self.is_test_node = true;
    }

    /// Executes a client's request. The response goes to `ticket`, at once or later, exactly once.
    pub fn process(&self, ticket: ClientTicket, session: &Session, request: ClientRequest) {
        self.process_traced(ticket, session, request, None);
    }

    /// As [`QueryProcessor::process`], with the trace that [`QueryProcessor::begin_trace`] has begun for the request.
    pub fn process_traced(
        &self,
        ticket: ClientTicket,
        session: &Session,
        request: ClientRequest,
        trace: Option<TraceKey>,
    ) {
        let mut call = ClientCall::new(ticket, &request, self.context.now().us);
        call.trace = trace;
        if let Some(account) = session.account.get() {
            call.account = Some(account.clone());
        }
        if self.context.audit.is_some() {
            call.rare.get_or_insert_default().audit = Some(Draft::new(session, &request));
        }
        let Some(cluster_state) = self.context.cluster_state() else {
            let error = CqlError::IsBootstrapping("This node is still joining the cluster".into());
            return call.fail(&self.context, error);
        };
        if let Err(error) = self.dispatch(&cluster_state, &mut call, session, request) {
            call.fail(&self.context, error);
        }
    }

    /// Whether a request is known to be a SELECT, without parsing it. A text that begins with a comment is not recognised.
    pub fn is_select(&self, request: &ClientRequest) -> bool {
        const KEYWORD: &str = "select";
        match request {
            ClientRequest::Execute { id, .. } => self.prepared.is_select(id),
            ClientRequest::Query { text, .. } => {
                text.trim_start().get(..KEYWORD.len()).is_some_and(|start| start.eq_ignore_ascii_case(KEYWORD))
            }
            ClientRequest::Prepare { .. } | ClientRequest::Batch { .. } => false,
        }
    }

    /// Begins the trace of a request. Returns its key, and its id in `system_traces`. `None` if nobody would see the trace, or if
    /// too many are in progress.
    pub fn begin_trace(&self, session: &Session, request: &ClientRequest, wish: TraceWish) -> Option<(TraceKey, Uuid)> {
        if !wish.is_stored && self.context.settings.otlp_endpoint.is_none() {
            return None;
        }
        let description = Description::of(session, request, |id| self.prepared.get(id).map(|entry| entry.text));
        self.context.traces.begin(&*self.context, description, wish)
    }

    fn dispatch(
        &self,
        cluster_state: &Arc<ClusterState>,
        call: &mut ClientCall,
        session: &Session,
        request: ClientRequest,
    ) -> Result<(), CqlError> {
        if let Some(until) = request.stamp().and_then(|stamp| self.context.clock.follow_client(stamp)) {
            call.rare.get_or_insert_default().seen_until = Some(until);
        }
        let statements = &self.context.statistics.statements;
        match request {
            ClientRequest::Query { text, mut parameters } => {
                note_text(call, &text);
                parameters.keyspace = parameters.keyspace.or_else(|| session.keyspace());
                note(call, |draft| draft.use_keyspace(parameters.keyspace.as_ref()));
                let prepared = prepared::parse(cluster_state, parameters.keyspace.as_deref(), &text)?;
                call.statement = statements.of(&text, &prepared);
                self.run(cluster_state, call, session, &prepared, parameters)
            }
            ClientRequest::Prepare { text, keyspace } => {
                note_text(call, &text);
                session.with_grants(cluster_state, |_| Ok(()))?;
                let keyspace = keyspace.or_else(|| session.keyspace());
                let (id, entry) = self.prepared.prepare(cluster_state, statements, keyspace, &text)?;
                if !entry.columns_are_known() {
                    session.described.lock().note(id, entry.position);
                }
                let Entry { prepared, metadata_id, .. } = entry;
                call.take().respond(&self.context, ClientResponse::Prepared { id, metadata_id, prepared });
                Ok(())
            }
            ClientRequest::Execute { id, metadata_id, mut parameters } => {
                let mut entry = self.prepared.current(cluster_state, statements, &id)?;
                note(call, |draft| draft.add_prepared(&entry.text));
                call.statement = entry.statistics.take();
                parameters.keyspace = entry.keyspace.take().or(parameters.keyspace);
                note(call, |draft| draft.use_keyspace(parameters.keyspace.as_ref()));
                parameters.descriptions = match metadata_id {
                    Some(known) if *known != entry.metadata_id[..] => ColumnMetadata::Changed(entry.metadata_id),
                    None if parameters.descriptions == ColumnMetadata::Omitted && !entry.columns_are_known() => {
                        if !session.described.lock().is_since(&id, entry.columns_since) {
                            return Err(CqlError::unprepared(id));
                        }
                        // Some drivers keep the columns of their first PREPARE, and prefer those in a response.
                        ColumnMetadata::Full
                    }
                    _ => parameters.descriptions,
                };
                self.run(cluster_state, call, session, &entry.prepared, parameters)
            }
            ClientRequest::Batch { kind, statements, parameters } => {
                let Some(texts) = rehearsal::statements_of(&statements) else {
                    return self.run_batch(cluster_state, call, session, kind, statements, &parameters);
                };
                call.operation = OperationKind::Describe;
                let answer = self.rehearse(cluster_state, session, &texts)?;
                call.take().respond(&self.context, answer);
                Ok(())
            }
        }
    }

    /// What binding needs besides the values. If the statement `writes`, this issues its timestamp.
    fn bind_context(&self, parameters: &Parameters, writes: bool) -> Result<BindContext, CqlError> {
        let platform = &self.context.platform;
        let stamp = if writes { self.context.clock.issue()? } else { 0 };
        let now_us = self.context.clock.now_us();
        // A driver's timestamp would lose to the stored data while the cluster's timestamps are ahead of the wall clock.
        let client_timestamp_us = parameters.timestamp_us.filter(|_| self.context.clock.stamp_us(now_us) == now_us);
        let disputed_s = if writes { 0 } else { self.context.clock.disputed_s() };
        Ok(BindContext {
            now_us,
            now_s: parameters.now_s.unwrap_or_else(|| now_us.div_euclid(1_000_000) - disputed_s),
            client_timestamp_us,
            stamp,
            entropy: (u128::from(platform.random()) << 64) | u128::from(platform.random()),
            page_size: parameters.page_size,
            paging_state: parameters.paging_state.clone(),
        })
    }

    fn run(
        &self,
        cluster_state: &Arc<ClusterState>,
        call: &mut ClientCall,
        session: &Session,
        prepared: &Prepared,
        mut parameters: Parameters,
    ) -> Result<(), CqlError> {
        call.operation = OperationKind::expected(prepared);
        if let Some(statement) = prepared.level_statement() {
            return self.run_level_statement(cluster_state, call, session, statement);
        }
        let sees_all = authorize(cluster_state, session, prepared)?;
        self.admit(cluster_state, prepared)?;
        if let Some(state) = &mut parameters.paging_state {
            *state = self.context.paging_key.open(state, prepared.first_user_table(), call.began_us)?;
        }
        let context = self.bind_context(&parameters, prepared.writes())?;
        let values = std::mem::replace(&mut parameters.values, BoundValues::NONE);
        call.chooses_timestamps = prepared.writes()
            && match &values {
                BoundValues::Positional(values) => prepared.chooses_timestamps(values.iter()),
                BoundValues::Named(values) => prepared.chooses_timestamps(values.iter().map(|(_, value)| value)),
            };
        if self.context.settings.has_guardrails() {
            call.warn(self.guard.check_request(
                (cluster_state, session),
                [(prepared, values.clone())],
                &parameters,
                &context,
            )?);
        }
        if prepared.is_transaction() {
            let bound = prepared.bind_transaction(values, &context)?;
            if prepared.explain.is_some() {
                self.explain_transaction(cluster_state, call, &bound, &parameters);
                return Ok(());
            }
            return self.run_transaction(cluster_state, call, session, bound, &parameters);
        }
        let bound = prepared.bind(values, &context)?;
        call.operation = OperationKind::of(&bound, prepared.is_batch());
        if let Some(explain) = prepared.explain {
            let probed = (explain == Explain::Plan)
                .then(|| crate::coordinator::read::probe(&self.context, cluster_state, &bound))
                .flatten();
            let level = match &bound {
                Operation::Read(read) => crate::coordinator::read::level_of(read, parameters.consistency),
                _ => parameters.consistency,
            };
            let plan = Plan::of(&bound, level, cluster_state, probed)
                .ok_or_else(|| CqlError::invalid("This statement has no plan"))?;
            if explain == Explain::Plan {
                call.operation = OperationKind::Describe;
                call.take().respond(&self.context, plan.into_response());
                return Ok(());
            }
            self.analyse(call, plan)?;
        } else if call.statement.is_some() {
            self.sample_partitions(call, &bound, &context);
        }
        self.check_rates(cluster_state, call, &bound)?;
        self.execute(cluster_state, call, (session, sees_all), bound, &parameters)
    }

    #[inline(always)]
    fn execute(
        &self,
        cluster_state: &Arc<ClusterState>,
        call: &mut ClientCall,
        (session, sees_all): (&Session, bool),
        bound: Operation,
        parameters: &Parameters,
    ) -> Result<(), CqlError> {
        let bound = match bound {
            Operation::Truncate { statement, .. } | Operation::Other(statement) => {
                let keyspace = parameters.keyspace.clone().or_else(|| session.keyspace());
                return self.run_other(cluster_state, call, session, keyspace, statement);
            }
            bound => bound,
        };
        let (call, level) = (call.take(), parameters.consistency);
        match bound {
            Operation::Read(mut read) => {
                if !sees_all {
                    read.mask();
                }
                read.set_idle_marks(|stream| self.context.idle_marks.shown_us(stream, &self.context.clock));
                self.read(cluster_state, call, session, *read, level, parameters.descriptions);
            }
            Operation::Use(keyspace) => {
                session.set_keyspace(&keyspace);
                call.respond(&self.context, ClientResponse::SetKeyspace(keyspace));
            }
            write => self.write(cluster_state, call, write, sees_all, parameters),
        }
        Ok(())
    }

    /// Refuses a write to a table whose outbox is full.
    #[inline]
    fn admit(&self, cluster_state: &ClusterState, prepared: &Prepared) -> Result<(), CqlError> {
        let admission = &self.context.admission;
        if !admission.has_full() || !prepared.writes() || prepared.explain.is_some() {
            return Ok(());
        }
        prepared.check_tables(|permission, table| match permission {
            Permission::Modify => admission.check(cluster_state, table),
            _ => Ok(()),
        })
    }

    /// Has the client get the plan with what the replicas did, in place of the rows.
    fn analyse(&self, call: &mut ClientCall, plan: Plan) -> Result<(), CqlError> {
        let traces = &self.context.traces;
        let begin = || traces.begin(&*self.context, Description::default(), TraceWish::default()).map(|(key, _)| key);
        let key = call
            .trace
            .or_else(begin)
            .ok_or_else(|| CqlError::Overloaded("Too many requests are being traced".into()))?;
        call.trace = Some(key);
        traces.explain(key, plan);
        Ok(())
    }

    /// Counts some of the requests for the hot partitions.
    fn sample_partitions(&self, call: &ClientCall, operation: &Operation, context: &BindContext) {
        if (context.entropy as u8).is_multiple_of(SAMPLE_ONE_IN) {
            let (mut hot, is_written) = (self.context.statistics.hot.lock(), !matches!(operation, Operation::Read(_)));
            operation.for_each_partition(|table, token, key| {
                hot.add(call.began_us, (table.table.id, token, key), is_written)
            });
        }
    }

    /// Executes a statement or batch that writes. If the client `sees_all`, no values are masked in its result.
    fn write(
        &self,
        cluster_state: &Arc<ClusterState>,
        mut call: ClientCall,
        operation: Operation,
        sees_all: bool,
        parameters: &Parameters,
    ) {
        let level = parameters.consistency;
        call.driver_timestamp_us = parameters.timestamp_us;
        if let Err(error) = incomplete_tables::check_write(cluster_state, &operation, parameters) {
            return call.fail(&self.context, error);
        }
        match operation {
            Operation::Write(write) => self.coordinator.write(cluster_state, call, write, level),
            Operation::ReadThenWrite(pending) => self.coordinator.read_then_write(cluster_state, call, pending, level),
            Operation::Count(write) => {
                let counters = &self.coordinator.counters;
                self.coordinator
                    .in_turn(|turn| counters.count(cluster_state, call, write, level, parameters.request_id, turn));
            }
            Operation::Conditional(mut write) => {
                if !sees_all {
                    write.mask();
                }
                self.coordinator
                    .in_turn(|turn| self.coordinator.proposer.write_if(cluster_state, call, write, parameters, turn));
            }
            other => call.fail(&self.context, CqlError::Server(format!("a write came to {other:?}"))),
        }
    }

    /// Runs a statement that is about no data: DESCRIBE, LIST, and changes of schema and roles. `keyspace` is the default for its names.
    fn run_other(
        &self,
        cluster_state: &ClusterState,
        call: &mut ClientCall,
        session: &Session,
        keyspace: Option<Arc<str>>,
        statement: Arc<Statement>,
    ) -> Result<(), CqlError> {
        let answer = match &*statement {
            Statement::Describe(wanted) => {
                self.charged(call, || describe(cluster_state, keyspace.as_deref(), wanted))?
            }
            Statement::ListRoles(_)
            | Statement::ListUsers
            | Statement::ListSuperusers
            | Statement::ListPermissions(_) => {
                self.charged(call, || self.list_roles(cluster_state, session, keyspace.as_deref(), &statement))?
            }
            other if is_of_roles(other) => return self.change_roles(cluster_state, call, session, keyspace, statement),
            _ => return self.change_schema(cluster_state, call, session, keyspace, statement),
        };
        call.take().respond(&self.context, answer);
        Ok(())
    }

    fn read(
        &self,
        cluster_state: &Arc<ClusterState>,
        call: ClientCall,
        session: &Session,
        read: ReadOperation,
        level: ConsistencyLevel,
        descriptions: ColumnMetadata,
    ) {
        if read.is_virtual() {
            let response = self.charged(&call, || self.read_system_table(cluster_state, session, read, descriptions));
            return call.respond(&self.context, response.unwrap_or_else(ClientResponse::Error));
        }
        if let Err(error) = incomplete_tables::check_read(cluster_state, &read, level) {
            return call.fail(&self.context, error);
        }
        self.coordinator.read(cluster_state, call, read, level, descriptions);
    }

    fn run_batch(
        &self,
        cluster_state: &Arc<ClusterState>,
        call: &mut ClientCall,
        session: &Session,
        kind: BatchKind,
        statements: Vec<(BatchStatement, Vec<BoundValue>)>,
        parameters: &Parameters,
    ) -> Result<(), CqlError> {
        if statements.len() > BATCH_STATEMENTS_MAX {
            return Err(CqlError::invalid("too many statements in one batch"));
        }
        let keyspace = parameters.keyspace.clone().or_else(|| session.keyspace());
        let mut parts = Vec::with_capacity(statements.len());
        let (mut text_bytes, mut sees_all, mut first) = (0, true, None);
        let counters = &self.context.statistics.statements;
        for (statement, values) in statements {
            let prepared = match statement {
                BatchStatement::Text(text) if text_bytes + text.len() > STATEMENT_BYTES_MAX => {
                    return Err(CqlError::Invalid(format!(
                        "the statements of the batch have more than {STATEMENT_BYTES_MAX} bytes; prepare them"
                    )));
                }
                BatchStatement::Text(text) => {
                    text_bytes += text.len();
                    note_text(call, &text);
                    let prepared = prepared::parse(cluster_state, keyspace.as_deref(), &text)?;
                    first = first.or_else(|| counters.of(&text, &prepared));
                    Arc::new(prepared)
                }
                BatchStatement::Prepared(id) => {
                    let entry = self.prepared.current(cluster_state, counters, &id)?;
                    note(call, |draft| draft.add_prepared(&entry.text));
                    first = first.or(entry.statistics);
                    entry.prepared
                }
            };
            sees_all &= authorize(cluster_state, session, &prepared)?;
            self.admit(cluster_state, &prepared)?;
            parts.push((prepared, values));
        }
        let table = parts.first().and_then(|(prepared, _)| prepared.first_user_table());
        call.statement = first.zip(table).map(|(first, table)| counters.of_batch(&first, table));
        call.chooses_timestamps = parts.iter().all(|(prepared, values)| prepared.chooses_timestamps(values.iter()));
        let context = self.bind_context(parameters, true)?;
        if self.context.settings.has_guardrails() {
            let statements =
                parts.iter().map(|(prepared, values)| (&**prepared, BoundValues::Positional(values.clone())));
            call.warn(self.guard.check_request((cluster_state, session), statements, parameters, &context)?);
        }
        let is_transaction = parts.iter().any(|(prepared, _)| prepared.is_transaction())
            && !parts.iter().any(|(prepared, _)| prepared.is_conditional());
        let parts = parts.iter().map(|(prepared, values)| (&**prepared, values.clone())).collect();
        if is_transaction {
            let bound = plan::bind_transactional_batch(kind, parts, &context)?;
            return self.run_transaction(cluster_state, call, session, bound, parameters);
        }
        let operation = plan::bind_batch(kind, parts, &context)?;
        self.sample_partitions(call, &operation, &context);
        self.check_rates(cluster_state, call, &operation)?;
        self.write(cluster_state, call.take(), operation, sees_all, parameters);
        Ok(())
    }
}

/// Notes a statement that has to be parsed.
fn note_text(call: &mut ClientCall, text: &str) {
    call.account.iter().for_each(|account| account.charge(text.len() as u64 * PARSED_BYTE_NS));
    note(call, |draft| draft.add_text(text));
}

/// Notes something of the request for the audit log, if there is one.
fn note(call: &mut ClientCall, write: impl FnOnce(&mut Draft)) {
    if let Some(draft) = call.rare.as_mut().and_then(|rare| rare.audit.as_mut()) {
        write(draft);
    }
}

/// Checks whether the client may read and write the statement's tables. Returns whether it may see the values of masked
/// columns.
fn authorize(cluster_state: &ClusterState, session: &Session, prepared: &Prepared) -> Result<bool, CqlError> {
    session.with_grants(cluster_state, |grants| {
        if grants.is_superuser {
            return Ok(true);
        }
        prepared.check_tables(|permission, table| grants.check_table(permission, table))?;
        prepared.masked().map_or(Ok(true), |(table, restricted)| grants.check_masked(table, restricted))
    })
}

fn describe(
    cluster_state: &ClusterState,
    keyspace: Option<&str>,
    wanted: &Describe,
) -> Result<ClientResponse, CqlError> {
    let cluster = ClusterDescription {
        cluster_name: &cluster_state.metadata.cluster_name,
        partitioner: PARTITIONER,
        snitch: SNITCH,
    };
    let described = describe::describe(cluster_state.schema(), keyspace, wanted, &cluster)?;
    let cells = described.rows.into_iter().flatten().map(|text| Some(Bytes::from(text))).collect();
    let page = Page { width: described.columns.len(), cells, paging_state: None };
    Ok(ClientResponse::Rows {
        metadata: RowsMetadata::Text(described.columns),
        page,
        descriptions: ColumnMetadata::Full,
    })
}
