//! The session's methods for running statements: text, prepared statements and batches.

use std::sync::{Arc, PoisonError};
use std::time::Instant;

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::request::{self, BatchQuery, BatchStatement, QueryParameters};
use starling_cql_lite::protocol::{ColumnSpec as Column, CqlError, Request};
use starling_cql_lite::value::Value;
use tracing::{Instrument, Span};

use crate::connection::Reply;
use crate::control::read_cluster;
use crate::deduplicated::is_deduplicated;
use crate::host::Host;
use crate::options::{QueryOptions, Settings};
use crate::pages::Pages;
use crate::request::{Destination, NodeConnection, RequestKind, Sender};
use crate::result::QueryResult;
use crate::statement::{Batch, BatchItem, Bound, Preparation, PreparedStatement, first_word, is_read, is_use};
use crate::{DriverError, Session};

/// How often one request prepares its statement again after UNPREPARED, before the text is sent instead. It is needed
/// when the server's own cache is too small for its load, or the table is altered again and again.
const PREPARE_TRIES: u32 = 4;

/// Highest number of statements in a batch, as the protocol counts them with 16 bits.
const BATCH_STATEMENTS_MAX: usize = 65_535;

impl Session {
    /// Runs a statement given as text. With values for its `?` markers it is prepared first, as [`Session::prepare`]
    /// does, since only the server knows their types.
    ///
    /// Returns the first page of the result; [`Session::query_pages`] returns all rows. After a schema change the
    /// method waits up to about 5 seconds until all reachable nodes know it.
    ///
    /// # Errors
    /// [`DriverError::Server`] if the server refuses the statement; the other variants of [`DriverError`] tell whether
    /// it may have been executed.
    pub async fn query(&self, cql: &str, values: &[Value], options: &QueryOptions) -> Result<QueryResult, DriverError> {
        self.query_in(self.inner.keyspace().as_deref(), cql, values, options).await
    }

    /// As [`Session::query`], for a statement that is meant for this default keyspace.
    pub(crate) async fn query_in(
        &self,
        keyspace: Option<&str>,
        cql: &str,
        values: &[Value],
        options: &QueryOptions,
    ) -> Result<QueryResult, DriverError> {
        if values.is_empty() {
            return self.query_text(keyspace, cql, options).await;
        }
        let statement = self.prepare_in(keyspace, cql).await?;
        self.execute(&statement, values, options).await
    }

    async fn query_text(
        &self,
        keyspace: Option<&str>,
        cql: &str,
        options: &QueryOptions,
    ) -> Result<QueryResult, DriverError> {
        let settings = options.with_defaults(&self.inner.defaults);
        let kind = RequestKind::new(is_read(cql), settings.idempotent);
        let request = Request::Query { query: cql, parameters: parameters(&settings, &[]) };
        let to = Destination { keyspace, ..Destination::default() };
        let id = self.id_source.attach(|| is_deduplicated(cql, &[]))?;
        let mut sender = Sender::new(self, settings.timeout_ms, kind).with_cql(cql).with_id(id);
        let sending = async {
            let (node, frame) = sender.send(&request, to).await?;
            self.finish(&node, frame, None).await
        };
        // The text is left out of the span, because it can contain passwords and other values.
        let result = sending.instrument(span(first_word(cql), None, &settings)).await;
        sender.conclude(result)
    }

    /// Runs a statement given as text and fetches its result page by page. Nothing is sent before the first page or row
    /// is asked for. All pages belong to the default keyspace that the session has now.
    pub fn query_pages(&self, cql: &str, values: &[Value], options: &QueryOptions) -> Pages {
        Pages::of_text(self.clone(), cql, values, options)
    }

    /// Prepares a statement, or returns it from the session's cache if it has been prepared before. One node is asked;
    /// the others prepare the statement when they first need it.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn prepare(&self, cql: &str) -> Result<PreparedStatement, DriverError> {
        self.prepare_in(self.inner.keyspace().as_deref(), cql).await
    }

    async fn prepare_in(&self, keyspace: Option<&str>, cql: &str) -> Result<PreparedStatement, DriverError> {
        match self.inner.prepared.get(keyspace, cql) {
            Some(statement) => Ok(statement),
            None => Box::pin(self.send_prepare(keyspace, cql)).await,
        }
    }

    async fn send_prepare(&self, keyspace: Option<&str>, cql: &str) -> Result<PreparedStatement, DriverError> {
        let timeout_ms = QueryOptions::default().with_defaults(&self.inner.defaults).timeout_ms;
        let mut sender = Sender::new(self, timeout_ms, RequestKind::Read);
        let to = Destination { keyspace, ..Destination::default() };
        let (node, frame) = sender.send(&Request::Prepare { query: cql, keyspace: None }, to).await?;
        let statement = PreparedStatement::new(cql, node.connection.keyspace(), preparation(frame)?);
        self.inner.prepared.insert(keyspace, statement.clone());
        Ok(statement)
    }

    /// Runs a prepared statement with a value for each bind marker. If the values contain the whole partition key, the
    /// request goes to a replica of the partition. Returns the first page of the result; [`Session::execute_pages`]
    /// returns all rows.
    ///
    /// # Errors
    /// As [`Session::query`]; [`DriverError::ValueCount`] and [`DriverError::Value`] if the values do not fit the
    /// markers.
    pub async fn execute(
        &self,
        statement: &PreparedStatement,
        values: &[Value],
        options: &QueryOptions,
    ) -> Result<QueryResult, DriverError> {
        if statement.is_read() && is_use(statement.cql()) {
            // It would change the keyspace of a connection that others share.
            return Box::pin(self.query_text(None, statement.cql(), options)).await;
        }
        let settings = options.with_defaults(&self.inner.defaults);
        let kind = RequestKind::new(statement.is_read(), settings.idempotent);
        let id = self.id_source.attach(|| statement.is_deduplicated())?;
        let mut sender = Sender::new(self, settings.timeout_ms, kind).with_cql(statement.cql()).with_id(id);
        let span = span("EXECUTE", Some(statement.cql()), &settings);
        let result = self.send_prepared(&mut sender, statement, values, &settings).instrument(span).await;
        sender.conclude(result)
    }

    /// Sends a prepared statement, and prepares it again on nodes that do not know it.
    async fn send_prepared(
        &self,
        sender: &mut Sender<'_>,
        statement: &PreparedStatement,
        values: &[Value],
        settings: &Settings,
    ) -> Result<QueryResult, DriverError> {
        let keyspace = self.inner.keyspace();
        let mut prepared = statement.preparation();
        let mut first: Option<Arc<Host>> = None;
        for _ in 0..PREPARE_TRIES {
            let bound = prepared.bind(values)?;
            let skip_metadata = !prepared.result_metadata_id.is_empty() && !prepared.columns.is_empty();
            let parameters = QueryParameters { skip_metadata, ..parameters(settings, &bound) };
            let result_metadata_id = &prepared.result_metadata_id;
            let request = Request::Execute { id: &prepared.id, result_metadata_id, parameters };
            let partition = prepared.route(&bound);
            let to = Destination { first: first.as_ref(), partition, keyspace: keyspace.as_deref() };
            let sent_at = Instant::now();
            let (node, frame) = sender.send(&request, to).await?;
            if !is_unprepared(&frame) {
                note_new_columns(statement, &prepared, &frame);
                return self.finish(&node, frame, Some(&prepared.columns)).await;
            }
            prepared = Box::pin(prepare_again(sender, &node.host, statement, sent_at)).await?;
            first = Some(node.host);
        }
        let bound = prepared.bind(values)?;
        let request = Request::Query { query: statement.cql(), parameters: parameters(settings, &bound) };
        let partition = prepared.route(&bound);
        let to = Destination { first: first.as_ref(), partition, keyspace: statement.keyspace() };
        let (node, frame) = sender.send(&request, to).await?;
        self.finish(&node, frame, None).await
    }

    /// Runs a prepared statement and fetches its result page by page. Nothing is sent before the first page or row is
    /// asked for.
    pub fn execute_pages(&self, statement: &PreparedStatement, values: &[Value], options: &QueryOptions) -> Pages {
        Pages::of_prepared(self.clone(), statement.clone(), values.to_vec(), options.clone())
    }

    /// Runs a batch. The request goes to a replica of the first partition that is known from the values of its prepared
    /// statements.
    ///
    /// ```no_run
    #[doc = include_str!("../examples/documented/batch.rs")]
    /// ```
    ///
    /// # Errors
    /// As [`Session::execute`].
    pub async fn batch(&self, batch: &Batch, options: &QueryOptions) -> Result<QueryResult, DriverError> {
        let settings = options.with_defaults(&self.inner.defaults);
        let kind = RequestKind::new(false, settings.idempotent);
        if batch.len() > BATCH_STATEMENTS_MAX {
            let message = format!("a batch has at most {BATCH_STATEMENTS_MAX} statements, not {}", batch.len());
            return Err(CqlError::invalid(message).into());
        }
        let id = self.id_source.attach(|| batch.is_deduplicated())?;
        let mut sender = Sender::new(self, settings.timeout_ms, kind).with_id(id);
        let result = self.send_batch(&mut sender, batch, &settings).instrument(span("BATCH", None, &settings)).await;
        sender.conclude(result)
    }

    /// Sends a batch, and prepares its statements again on nodes that do not know them.
    async fn send_batch(
        &self,
        sender: &mut Sender<'_>,
        batch: &Batch,
        settings: &Settings,
    ) -> Result<QueryResult, DriverError> {
        let current = self.inner.keyspace();
        let mut first: Option<Arc<Host>> = None;
        let mut tries_left = PREPARE_TRIES;
        loop {
            let bound = batch.items.iter().map(bind_item).collect::<Result<Vec<_>, _>>()?;
            let as_text = tries_left == 0;
            let keyspace = if as_text { batch.text_keyspace(current.as_deref()) } else { current.as_deref() };
            let statements = batch.items.iter().zip(&bound).map(|(item, (preparation, values))| BatchStatement {
                query: match (item, preparation) {
                    (BatchItem::Text(cql), _) => BatchQuery::Text(cql),
                    (BatchItem::Prepared(statement, _), Some(preparation))
                        if !(as_text && statement.fits(keyspace)) =>
                    {
                        BatchQuery::Prepared(&preparation.id)
                    }
                    (BatchItem::Prepared(statement, _), _) => BatchQuery::Text(statement.cql()),
                },
                values: values.iter().map(Bound::as_wire).collect(),
            });
            let request = Request::Batch(request::Batch {
                kind: batch.kind,
                statements: statements.collect(),
                consistency: settings.consistency,
                serial_consistency: settings.serial_consistency,
                timestamp_us: settings.timestamp_us,
                keyspace: None,
                now_s: None,
            });
            let partition = bound.iter().find_map(|(preparation, values)| preparation.as_ref()?.route(values));
            let sent_at = Instant::now();
            let (node, frame) =
                sender.send(&request, Destination { first: first.as_ref(), partition, keyspace }).await?;
            if as_text || !is_unprepared(&frame) {
                return self.finish(&node, frame, None).await;
            }
            for item in &batch.items {
                if let BatchItem::Prepared(statement, _) = item {
                    Box::pin(prepare_again(sender, &node.host, statement, sent_at)).await?;
                }
            }
            first = Some(node.host);
            tries_left -= 1;
        }
    }

    /// Turns an answer into a result, and updates the session after `USE` and schema changes. `known` are the columns of a
    /// prepared statement.
    async fn finish(
        &self,
        node: &NodeConnection,
        frame: Reply,
        known: Option<&Arc<[Column]>>,
    ) -> Result<QueryResult, DriverError> {
        let result = match frame.response {
            Response::Rows(rows) => QueryResult::of_rows(rows, known)?,
            Response::Void => QueryResult::default(),
            Response::Error(error) => return Err(error.into()),
            Response::SetKeyspace(keyspace) => {
                node.connection.note_keyspace(&keyspace);
                *self.inner.keyspace.write().unwrap_or_else(PoisonError::into_inner) = Some(keyspace.into());
                node.host.share(node.connection.clone());
                QueryResult::default()
            }
            Response::SchemaChange(_) => {
                Box::pin(self.follow_schema_change(node)).await;
                QueryResult { has_changed_schema: true, ..QueryResult::default() }
            }
            _ => return Err(DriverError::Protocol("a statement was answered by something else".to_owned())),
        };
        Ok(QueryResult { warnings: frame.warnings, trace_id: frame.tracing_id, is_applied: frame.is_applied, ..result })
    }

    async fn follow_schema_change(&self, node: &NodeConnection) {
        self.await_agreement(node).await;
        // Token-aware routing needs the metadata of new keyspaces. If it is not read here, the schema event causes
        // another try.
        let settings = &self.inner.connection_settings;
        if !node.connection.is_silent()
            && let Ok(cluster) = read_cluster(&node.connection, node.host.address, settings).await
        {
            self.inner.set_cluster(cluster);
        }
    }
}

/// The span of a request. Its fields have the names that OpenTelemetry gives them.
fn span(operation: &str, text: Option<&str>, settings: &Settings) -> Span {
    tracing::debug_span!(
        "cql",
        db.operation.name = operation,
        db.query.text = text,
        cassandra.consistency.level = %settings.consistency,
    )
}

/// Updates the columns of a statement if the server says that they have changed, as after ALTER TABLE.
fn note_new_columns(statement: &PreparedStatement, used: &Preparation, frame: &Reply) {
    if let Response::Rows(rows) = &frame.response
        && let (Some(id), Some(columns)) = (&rows.metadata.new_metadata_id, &rows.metadata.columns)
        // The columns of a conditional write depend on its outcome.
        && statement.is_read()
    {
        let (result_metadata_id, columns) = (id.clone(), columns.as_slice().into());
        statement.set_preparation(Arc::new(Preparation { result_metadata_id, columns, ..used.clone() }));
    }
}

/// Prepares a statement again, on the node that answered UNPREPARED and in the keyspace that it was first prepared in.
/// If a PREPARE was answered after the refused request was sent, its answer is used instead. So the items of a batch, and
/// concurrent requests, prepare each statement once.
async fn prepare_again(
    sender: &mut Sender<'_>,
    host: &Arc<Host>,
    statement: &PreparedStatement,
    sent_at: Instant,
) -> Result<Arc<Preparation>, DriverError> {
    let latest = host.preparing.latest(statement);
    let mut latest = sender.wait_for(host.address, latest.lock()).await?;
    let fresh = match latest.clone() {
        Some((answered_at, fresh)) if answered_at > sent_at => fresh,
        _ => {
            let request = Request::Prepare { query: statement.cql(), keyspace: None };
            let to = Destination { first: Some(host), partition: None, keyspace: statement.keyspace() };
            let (_, frame) = sender.send(&request, to).await?;
            // Another node's answer counts too. Otherwise the waiting requests would try a dead node one after the other.
            latest.insert((Instant::now(), Arc::new(preparation(frame)?))).1.clone()
        }
    };
    statement.set_preparation(fresh);
    Ok(statement.preparation())
}

fn is_unprepared(frame: &Reply) -> bool {
    matches!(frame.response, Response::Error(CqlError::Unprepared { .. }))
}

fn preparation(frame: Reply) -> Result<Preparation, DriverError> {
    match frame.response {
        Response::Prepared(prepared) => Ok(prepared.into()),
        Response::Error(error) => Err(error.into()),
        _ => Err(DriverError::Protocol("PREPARE was not answered by Prepared".to_owned())),
    }
}

fn bind_item(item: &BatchItem) -> Result<(Option<Arc<Preparation>>, Vec<Bound>), DriverError> {
    match item {
        BatchItem::Text(_) => Ok((None, Vec::new())),
        BatchItem::Prepared(statement, values) => {
            let preparation = statement.preparation();
            let bound = preparation.bind(values)?;
            Ok((Some(preparation), bound))
        }
    }
}

pub(crate) fn parameters<'a>(settings: &'a Settings, values: &'a [Bound]) -> QueryParameters<'a> {
    QueryParameters {
        values: values.iter().map(Bound::as_wire).collect(),
        page_size: Some(i32::try_from(settings.page_size).unwrap_or(i32::MAX)),
        paging_state: settings.paging_state.as_deref(),
        serial_consistency: settings.serial_consistency,
        timestamp_us: settings.timestamp_us,
        ..QueryParameters::new(settings.consistency)
    }
}
