//! Requests, responses and events of clients, independent of the protocol's frames.

mod described;
mod session;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_catalog::schema::change::SchemaChange;
use starling_cql_lite::ast::BatchKind;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_ordering::time::Stamp;
use starling_query::plan::{BoundValue, BoundValues, EncodedPage, Page, Prepared, ResultColumn, ResultMetadata};
use starling_ring::ConsistencyLevel;

pub use super::client_event::ClientEvent;
use super::metrics::RequestOutcome;
pub use session::Session;

/// Identifier of a prepared statement: a hash of keyspace and text, so that all nodes compute the same one.
pub type StatementId = [u8; 16];

/// The options and values that come with a QUERY, EXECUTE or BATCH.
#[derive(Clone, Debug)]
pub struct Parameters {
    /// The request's consistency level.
    pub consistency: ConsistencyLevel,
    /// SERIAL or LOCAL_SERIAL: the consistency level of a conditional write's Paxos round.
    pub serial_consistency: ConsistencyLevel,
    /// Values for the statement's bind markers.
    pub values: BoundValues,
    /// Rows per page; `None` turns paging off.
    pub page_size: Option<u32>,
    /// Paging state of the previous page; `None` for the first page.
    pub paging_state: Option<Bytes>,
    /// Timestamp that the client gives its writes, in microseconds since 1970.
    pub timestamp_us: Option<i64>,
    /// How much the result says about its columns.
    pub descriptions: ColumnMetadata,
    /// Keyspace for table names without one, instead of the session's.
    pub keyspace: Option<Arc<str>>,
    /// The present time for TTLs, in seconds since 1970, instead of the coordinator's clock.
    pub now_s: Option<i64>,
    /// The latest timestamp that the client has seen from the cluster; the request is ordered after it.
    pub stamp: Option<Stamp>,
    /// The client's id for a conditional write or counter update. A retry with the same id returns the first outcome.
    pub request_id: Option<u128>,
}

impl Parameters {
    /// The values for a statement, and no options: one page with all rows, whose columns the client knows.
    pub fn new(consistency: ConsistencyLevel, values: BoundValues) -> Self {
        Parameters {
            consistency,
            serial_consistency: ConsistencyLevel::Serial,
            values,
            page_size: None,
            paging_state: None,
            timestamp_us: None,
            descriptions: ColumnMetadata::Omitted,
            keyspace: None,
            now_s: None,
            stamp: None,
            request_id: None,
        }
    }
}

/// How much a result says about its columns (result metadata).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnMetadata {
    /// Names and types of all columns.
    Full,
    /// Only the number of columns, because the client knows the rest from PREPARE.
    Omitted,
    /// Names and types of all columns, with a new result metadata id, because those that the client knows are outdated.
    Changed(StatementId),
}

/// One statement of a BATCH message.
#[derive(Clone, Debug)]
pub enum BatchStatement {
    /// A statement given as text.
    Text(String),
    /// A prepared statement, by its id.
    Prepared(Bytes),
}

impl BatchStatement {
    /// Whether the statement is a prepared one.
    pub fn is_prepared(&self) -> bool {
        matches!(self, BatchStatement::Prepared(_))
    }
}

/// A request of a client.
#[derive(Clone, Debug)]
pub enum ClientRequest {
    /// Runs a statement given as text.
    Query {
        /// The statement's text.
        text: String,
        /// Its values and options.
        parameters: Parameters,
    },
    /// Prepares a statement.
    Prepare {
        /// The statement's text.
        text: String,
        /// Keyspace for table names without one, instead of the session's.
        keyspace: Option<Arc<str>>,
    },
    /// Runs a prepared statement.
    Execute {
        /// The statement's id, as PREPARE returned it.
        id: Bytes,
        /// Id of the result columns that the client knows (result metadata id); `None` before protocol version 5.
        metadata_id: Option<Bytes>,
        /// Its values and options.
        parameters: Parameters,
    },
    /// Runs several writes as a batch.
    Batch {
        /// LOGGED, UNLOGGED or COUNTER.
        kind: BatchKind,
        /// The statements, each with its values.
        statements: Vec<(BatchStatement, Vec<BoundValue>)>,
        /// Options of the whole batch; its `values` are empty.
        parameters: Parameters,
    },
}

impl ClientRequest {
    /// The latest timestamp that the client has seen from the cluster, if it sends one.
    pub fn stamp(&self) -> Option<Stamp> {
        match self {
            ClientRequest::Query { parameters, .. }
            | ClientRequest::Execute { parameters, .. }
            | ClientRequest::Batch { parameters, .. } => parameters.stamp,
            ClientRequest::Prepare { .. } => None,
        }
    }
}

/// Names and types of a result's columns.
pub enum RowsMetadata {
    /// The columns of a SELECT.
    Select(ResultMetadata),
    /// Text columns with these names that belong to no table: those of DESCRIBE.
    Text(&'static [&'static str]),
    /// The columns of LIST, which are attributed to this table of `system_auth`.
    List(&'static str, Vec<ResultColumn>),
    /// The columns of the result of a conditional write to this table, starting with `[applied]`. Their names and types
    /// are always sent.
    Conditional(Arc<Table>, Vec<ResultColumn>),
}

impl RowsMetadata {
    /// Keyspace and table that the columns are attributed to.
    pub fn table(&self) -> (&str, &str) {
        match self {
            RowsMetadata::Select(plan) => (&plan.table().keyspace, &plan.table().name),
            RowsMetadata::Text(_) => ("system", "describe"),
            RowsMetadata::List(table, _) => ("system_auth", table),
            RowsMetadata::Conditional(table, _) => (&table.keyspace, &table.name),
        }
    }

    /// Warnings for the client.
    pub fn warnings(&self) -> Vec<String> {
        match self {
            RowsMetadata::Select(plan) => plan.warnings(),
            RowsMetadata::Text(_) | RowsMetadata::List(..) | RowsMetadata::Conditional(..) => Vec::new(),
        }
    }

    /// The result's columns.
    pub fn columns(&self) -> Vec<ResultColumn> {
        match self {
            RowsMetadata::Select(plan) => plan.columns().to_vec(),
            RowsMetadata::Text(names) => {
                let column = |name: &&str| ResultColumn { name: (*name).to_owned(), cql_type: CqlType::Text };
                names.iter().map(column).collect()
            }
            RowsMetadata::List(_, columns) | RowsMetadata::Conditional(_, columns) => columns.clone(),
        }
    }
}

/// The response to a client's request.
pub enum ClientResponse {
    /// The request succeeded and has no result.
    Void,
    /// A page of rows.
    Rows {
        /// Names and types of the columns.
        metadata: RowsMetadata,
        /// The rows, and the paging state of the next page.
        page: Page,
        /// How much to send of the names and types.
        descriptions: ColumnMetadata,
    },
    /// USE has set the session's keyspace to this one.
    SetKeyspace(String),
    /// The statement was prepared.
    Prepared {
        /// Id of the prepared statement.
        id: StatementId,
        /// Id of the result's columns (result metadata id).
        metadata_id: StatementId,
        /// The plan, with the bind markers and columns that the response describes.
        prepared: Arc<Prepared>,
    },
    /// The schema was changed.
    SchemaChange(SchemaChange),
    /// A response with warnings for the user.
    Warned(Box<ClientResponse>, Vec<String>),
    /// The request failed, or its outcome is unknown; the error says which.
    Error(CqlError),
    /// Like `Rows`, with rows that may be encoded already. Only a sink that [takes them](ClientSink::takes_encoded_rows) gets this.
    EncodedRows {
        /// Names and types of the columns.
        metadata: RowsMetadata,
        /// The rows, and the paging state of the next page.
        page: EncodedPage,
        /// How much to send of the names and types.
        descriptions: ColumnMetadata,
    },
}

impl ClientResponse {
    /// Whether the request has changed nothing, so that a client may repeat it if it does not get this response.
    pub fn is_of_a_read(&self) -> bool {
        match self {
            ClientResponse::Rows { metadata: RowsMetadata::Conditional(..), .. } => false,
            ClientResponse::Rows { .. } | ClientResponse::EncodedRows { .. } | ClientResponse::Prepared { .. } => true,
            ClientResponse::Warned(response, _) => response.is_of_a_read(),
            _ => false,
        }
    }

    /// The response itself, if it has warnings.
    pub fn without_warnings(&self) -> &ClientResponse {
        if let ClientResponse::Warned(response, _) = self { response.without_warnings() } else { self }
    }

    /// The same response with `Rows` in place of `EncodedRows`.
    pub(crate) fn decoded(self) -> Self {
        match self {
            ClientResponse::EncodedRows { metadata, page, descriptions } => {
                ClientResponse::Rows { metadata, page: page.decode(), descriptions }
            }
            ClientResponse::Warned(response, warnings) => {
                ClientResponse::Warned(Box::new(response.decoded()), warnings)
            }
            other => other,
        }
    }

    /// The kind of the error, if the response is one.
    pub(crate) fn error_name(&self) -> Option<&'static str> {
        if let ClientResponse::Error(error) = self { Some(RequestOutcome::from(error).name()) } else { None }
    }

    /// Adds warnings to the response, if there are any.
    pub fn with_warnings(self, warnings: Vec<String>) -> Self {
        if warnings.is_empty() { self } else { ClientResponse::Warned(Box::new(self), warnings) }
    }
}

/// Receives the responses for one connection. Called from any thread; must not block.
pub trait ClientSink: Send + Sync {
    /// Takes the response to the request with this number.
    fn respond(&self, request: u64, response: ClientResponse);

    /// Whether [`ClientSink::respond`] understands [`ClientResponse::EncodedRows`].
    fn takes_encoded_rows(&self) -> bool {
        false
    }

    /// The number under which to respond to a transaction, so that the sink learns whether the condition held.
    #[doc(hidden)]
    fn with_outcome(&self, request: u64, _is_applied: bool) -> u64 {
        request
    }

    /// Who the client is.
    fn name(&self) -> ClientName {
        ClientName::default()
    }
}

/// Identifies a client for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientName {
    /// The address and port of its connection.
    pub address: Option<SocketAddr>,
    /// The role that has logged in.
    pub role: Option<String>,
}

/// Where the response to a request goes.
#[derive(Clone)]
pub struct ClientTicket {
    /// The client's connection.
    pub sink: Arc<dyn ClientSink>,
    /// Number of the request on that connection.
    pub request: u64,
}

impl ClientTicket {
    pub(crate) fn respond(&self, response: ClientResponse) {
        self.sink.respond(self.request, if self.sink.takes_encoded_rows() { response } else { response.decoded() });
    }
}
