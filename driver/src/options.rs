//! Options of sessions and of single requests.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use starling_ring::ConsistencyLevel;

use crate::tls::TlsOptions;

/// The standard port of CQL servers (`native_transport_port`).
pub const DEFAULT_PORT: u16 = 9042;

/// Address of a node to connect to first: an IP address or a host name, with or without a port (`10.0.0.1`, `db1:9042`,
/// `[::1]:9042`). Strings, [`IpAddr`] and [`SocketAddr`] convert into it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContactPoint(pub(crate) String);

impl From<&str> for ContactPoint {
    fn from(text: &str) -> Self {
        ContactPoint(text.to_owned())
    }
}

impl From<String> for ContactPoint {
    fn from(text: String) -> Self {
        ContactPoint(text)
    }
}

impl From<&String> for ContactPoint {
    fn from(text: &String) -> Self {
        ContactPoint(text.clone())
    }
}

impl From<IpAddr> for ContactPoint {
    fn from(address: IpAddr) -> Self {
        ContactPoint(address.to_string())
    }
}

impl From<SocketAddr> for ContactPoint {
    fn from(address: SocketAddr) -> Self {
        ContactPoint(address.to_string())
    }
}

/// The role to log in as.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Name of the role.
    pub user: String,
    /// Its password.
    pub password: String,
}

impl Credentials {
    /// A role with its password.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Credentials { user: user.into(), password: password.into() }
    }
}

impl fmt::Debug for Credentials {
    /// Leaves the password out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Options of a session, for [`Session::connect`](crate::Session::connect).
#[derive(Clone, Debug)]
pub struct SessionOptions {
    /// Port of the contact points that are given without one; 9042 by default.
    pub port: u16,
    /// Default keyspace, see [`Session::use_keyspace`](crate::Session::use_keyspace); none by default.
    pub keyspace: Option<String>,
    /// Name of the local datacenter, whose nodes are preferred. By default the datacenter of the first node that
    /// answers.
    pub local_datacenter: Option<String>,
    /// Time limit for opening one connection, including the protocol's handshake, and for resolving the name of one
    /// contact point, in milliseconds; 5000 by default.
    pub connect_timeout_ms: u64,
    /// Highest number of requests in flight on one connection, 1 to 32768; further requests wait. 2048 by default. Each
    /// takes about 100 bytes of memory.
    pub max_in_flight: usize,
    /// Values for those fields of [`QueryOptions`] that a request leaves `None`.
    pub defaults: QueryOptions,
    /// The role to log in as; none by default.
    pub credentials: Option<Credentials>,
    /// Encryption of the connections; none by default.
    pub tls: Option<TlsOptions>,
}

impl Default for SessionOptions {
    fn default() -> Self {
        SessionOptions {
            port: DEFAULT_PORT,
            keyspace: None,
            local_datacenter: None,
            connect_timeout_ms: 5_000,
            max_in_flight: 2_048,
            defaults: QueryOptions::default(),
            credentials: None,
            tls: None,
        }
    }
}

/// Options of a single request. A field that is `None` takes the value of [`SessionOptions::defaults`], and if that is
/// `None` too, the default given here.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryOptions {
    /// Consistency level; LOCAL_QUORUM by default.
    pub consistency: Option<ConsistencyLevel>,
    /// Consistency level of the Paxos phase of conditional writes, SERIAL or LOCAL_SERIAL; the server's choice by
    /// default, which is SERIAL.
    pub serial_consistency: Option<ConsistencyLevel>,
    /// Rows per page of a result; 5000 by default.
    pub page_size: Option<u32>,
    /// Position at which to continue, from [`QueryResult::paging_state()`](crate::QueryResult::paging_state()) of the page
    /// before; the first page by default. Not taken from the session's defaults.
    pub paging_state: Option<Bytes>,
    /// Timestamp of the write in microseconds since 1970; by default the coordinator assigns one.
    pub timestamp_us: Option<i64>,
    /// Whether the request may be executed twice, so that the driver may send it again after a connection broke;
    /// `false` by default. Reads are always treated as idempotent.
    pub idempotent: Option<bool>,
    /// Time limit of the whole request, including attempts on further nodes, in milliseconds; 12000 by default. Not
    /// included: preparing a statement that [`Session::query`](crate::Session::query) runs with values, and waiting for
    /// schema agreement after a schema change. A request with a request id is retried for this long, but for at most 5
    /// minutes.
    pub timeout_ms: Option<u64>,
}

impl QueryOptions {
    /// Sets the consistency level.
    #[must_use]
    pub fn consistency(mut self, level: ConsistencyLevel) -> Self {
        self.consistency = Some(level);
        self
    }

    /// Sets the consistency level of the Paxos phase of a conditional write or batch: SERIAL or LOCAL_SERIAL.
    #[must_use]
    pub fn serial_consistency(mut self, level: ConsistencyLevel) -> Self {
        self.serial_consistency = Some(level);
        self
    }

    /// Sets the number of rows per page.
    #[must_use]
    pub fn page_size(mut self, rows: u32) -> Self {
        self.page_size = Some(rows);
        self
    }

    /// Continues after an earlier page, whose paging state this is. Any session can continue, with the same statement and values.
    /// Only a missing paging state marks the end: a page can be short or empty although more rows follow.
    ///
    /// **A paging state reveals the primary key of the page's last row.** Starling refuses a state that is damaged, or that belongs to
    /// another table or partition. With Cassandra, sign the state before you hand it out.
    ///
    /// ```no_run
    #[doc = include_str!("../examples/documented/saved_page.rs")]
    /// ```
    #[must_use]
    pub fn paging_state(mut self, state: Bytes) -> Self {
        self.paging_state = Some(state);
        self
    }

    /// Sets the timestamp of the write, in microseconds since 1970.
    #[must_use]
    pub fn timestamp_us(mut self, timestamp_us: i64) -> Self {
        self.timestamp_us = Some(timestamp_us);
        self
    }

    /// Marks the request as idempotent: it may be executed twice, so the driver may retry it.
    #[must_use]
    pub fn idempotent(mut self) -> Self {
        self.idempotent = Some(true);
        self
    }

    /// Sets the time limit of the whole request, in milliseconds.
    #[must_use]
    pub fn timeout_ms(mut self, timeout_ms: u64) -> Self {
        self.timeout_ms = Some(timeout_ms);
        self
    }

    /// Fills in what these options leave open: from the session's defaults, then from the driver's.
    pub(crate) fn with_defaults(&self, defaults: &QueryOptions) -> Settings {
        Settings {
            consistency: self.consistency.or(defaults.consistency).unwrap_or(ConsistencyLevel::LocalQuorum),
            serial_consistency: self.serial_consistency.or(defaults.serial_consistency),
            page_size: self.page_size.or(defaults.page_size).unwrap_or(5_000),
            paging_state: self.paging_state.clone(),
            timestamp_us: self.timestamp_us.or(defaults.timestamp_us),
            idempotent: self.idempotent.or(defaults.idempotent).unwrap_or(false),
            timeout_ms: self.timeout_ms.or(defaults.timeout_ms).unwrap_or(12_000),
        }
    }
}

/// [`QueryOptions`] with all defaults filled in.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub consistency: ConsistencyLevel,
    pub serial_consistency: Option<ConsistencyLevel>,
    pub page_size: u32,
    pub paging_state: Option<Bytes>,
    pub timestamp_us: Option<i64>,
    pub idempotent: bool,
    pub timeout_ms: u64,
}
