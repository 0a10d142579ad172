#![doc = include_str!("../README.md")]
//!
//! # Where to look
//!
//! A [`Session`] connects to the cluster and discovers its nodes. A prepared statement goes to the least busy replica of its
//! partition in the local datacenter. A [`NodeSession`] talks to a single node instead, for tools that ask about that node.
//!
//! | to | see |
//! | --- | --- |
//! | connect, log in, encrypt, compress | [`Session::builder`] |
//! | run a statement | [`Session::cql`] |
//! | bind tuples, structs and named values | [`trait@Values`], [`trait@ToValue`] |
//! | read rows as tuples and structs | [`trait@FromRow`], [`trait@FromValue`], [`RowStream`] |
//! | leave a column unchanged | [`MaybeUnset`] |
//! | write with `IF` | [`Conditional`] |
//! | run a transaction | [`TransactionOutcome`] |
//! | tell a rate limit from other overload | [`DriverError::is_rate_limited`] |
//! | work with types that are known only at run time | [`Session::query`], [`Row`], [`Value`] |
//! | follow the changes of a table | [`Session::changes`] |
//! | look up tables, columns, types and indexes | [`Session::keyspace_metadata`], [`Session::table_metadata`] |
//! | watch the driver | [`Session::metrics`]; each request has a `tracing` span `cql` at the level DEBUG |
//!
//! # Features
//!
//! | feature | CQL | Rust |
//! | --- | --- | --- |
//! | `chrono` | `timestamp`, `date`, `time` | `DateTime<Utc>`, `NaiveDate`, `NaiveTime` |
//! | `time` | `timestamp`, `date`, `time` | `OffsetDateTime`, `Date`, `Time` |
//! | `bigdecimal` | `decimal` | `BigDecimal` |
//! | `serde_json` | `text` | `serde_json::Value`, and `Json<T>` for any type that serde knows |
//!
//! The feature `quic` adds `SessionBuilder::quic`. The feature `testing` adds `testing::TestNode`, a throw-away node for your tests.
//!
//! # Retries
//!
//! A request that a node did not take is sent to the next one. If the connection breaks after the request was sent,
//! only reads and requests marked as idempotent ([`QueryOptions::idempotent()`]) are sent again. After the request's time
//! limit nothing is sent again. Errors that the server answers with are returned to the caller, unless a [`RetryPolicy`] says
//! otherwise.
//!
//! # Transactions, conditional writes and counters
//!
//! These are the exception. If the server supports it, the driver gives each transaction, conditional write and counter update
//! a random [`RequestId`], also in a batch. The cluster executes a request at most once for each id, and answers a retry
//! with the first outcome. So the driver retries through any node after timeouts, overload and lost connections, until
//! the request's time limit ([`QueryOptions::timeout_ms()`]) has passed.
//!
//! | result | meaning |
//! | --- | --- |
//! | `Ok` | The request was executed exactly once. [`TransactionOutcome`] or [`Conditional`] tells whether its condition held. |
//! | [`DriverError::OutcomeUnknown`] | An attempt may have taken effect, and no retry has found out whether it did. |
//! | `Unavailable`, `Overloaded`, `Invalid`, [`DriverError::NoHostAvailable`] | Nothing was written. |
//!
//! Cassandra can answer `Unavailable` or `Overloaded` after it has applied a part of a write. So from a server other than Starling, these errors
//! become `OutcomeUnknown` for a batch and for a write with IN or IF. For an UPDATE, `Overloaded` does too.
//!
//! A counter update with an id needs a quorum of all replicas, whatever its consistency level.
//! [`Session::without_request_ids`] turns ids off, and [`Session::with_request_id`] sets one by hand. The driver does not
//! recognise a counter update whose amount is a function call, unless it is in a counter batch.
//!
//! # Causal consistency
//!
//! The coordinator gives each write a timestamp from its hybrid logical clock, unless the request brings its own. A
//! session remembers the highest clock value (the stamp) that any node has told it, and sends it along with each
//! statement and batch; the coordinator then picks a later timestamp. So the writes of one session, and the writes of
//! others whose results it has read, are ordered before its next write, whichever nodes coordinate them and whatever
//! their wall clocks say. This adds 30 bytes to each request and response; other servers than Starling are sent no
//! stamps.
//!
//! Sessions do not share their stamps. Where one session continues the work of another, in this process or elsewhere,
//! pass the value of [`Session::last_stamp`] along and call [`Session::observe_stamp`] with it first.
//!
//! A stamp that is further ahead of a node's time than `max_clock_skew` came from a wrong clock, or was made up. The node then reads
//! the rows of the next write to order it, and the session continues with that node's stamp.

mod agreement;
mod builder;
pub mod changes;
mod cluster;
mod connection;
mod control;
mod deduplicated;
mod error;
mod execute;
mod follow;
mod host;
mod metrics;
mod node_session;
mod options;
mod pages;
mod preparing;
mod query_plan;
mod request;
mod request_id;
mod resolve;
mod result;
mod retry;
mod retry_policy;
mod schema;
mod session;
mod stamp;
mod statement;
mod statement_cache;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;
mod typed;

pub use builder::{Compression, ProtocolVersion, SessionBuilder};
pub use bytes::Bytes;
pub use cluster::ClusterMap;
pub use error::DriverError;
pub use metrics::Metrics;
pub use node_session::NodeSession;
pub use num_bigint::BigInt;
pub use options::{ContactPoint, Credentials, DEFAULT_PORT, QueryOptions, SessionOptions};
pub use pages::Pages;
pub use request_id::{RequestId, RequestWithId};
pub use result::{QueryResult, Row, WireRow};
pub use retry_policy::{FailedAttempt, RetryDecision, RetryPolicy, StandardRetries};
pub use schema::{
    ClusteringOrder, ColumnKind, ColumnMetadata, IndexMetadata, KeyspaceMetadata, TableMetadata, UserTypeMetadata,
    ViewMetadata,
};
pub use session::Session;
pub use starling_cql_lite::protocol::request::BatchKind;
pub use starling_cql_lite::protocol::{ColumnSpec as Column, CqlError};
pub use starling_cql_lite::types::CqlType;
pub use starling_cql_lite::value::{Decimal, Duration, Value, ValueError};
pub use starling_driver_macros::{FromRow, FromValue, ToValue, Values};
pub use starling_ring::{ConsistencyLevel, Member, Token};
pub use statement::{Batch, PreparedStatement};
pub use tls::TlsOptions;
#[cfg(feature = "serde_json")]
pub use typed::Json;
#[doc(hidden)]
pub use typed::derived;
pub use typed::{
    Cells, Conditional, FromRow, FromValue, MaybeUnset, Query, RowStream, Statement, ToValue, TransactionOutcome,
    Values,
};
pub use uuid::Uuid;
