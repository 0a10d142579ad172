//! The builder of sessions, with the settings that [`SessionOptions`] does not have.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::host::ConnectionSettings;
use crate::options::{ContactPoint, Credentials, QueryOptions, SessionOptions};
use crate::retry_policy::RetryPolicy;
use crate::{DriverError, NodeSession, Session, TlsOptions};

/// Highest number of connections to one node.
const POOL_SIZE_MAX: usize = 64;

/// Longer times are cut to this, so that adding one to an instant cannot overflow.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// A version of the CQL native protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProtocolVersion {
    /// Version 4.
    V4,
    /// Version 5, which has checksums, and lets prepared statements leave the column names out of each result.
    V5,
}

/// The compression of requests and results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// LZ4.
    Lz4,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Heartbeat {
    pub interval: Duration,
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Speculation {
    pub delay: Duration,
    pub further_nodes: usize,
}

pub(crate) type Lookup = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;
type Resolver = dyn Fn(String, u16) -> Lookup + Send + Sync;
type Translator = dyn Fn(SocketAddr) -> SocketAddr + Send + Sync;

/// The settings that only the builder can change.
#[derive(Clone)]
pub(crate) struct Tuning {
    /// `None` is the highest version that a node offers.
    pub protocol_version: Option<ProtocolVersion>,
    pub compression: Compression,
    pub uses_quic: bool,
    pub local_rack: Option<Arc<str>>,
    pub pool_size: usize,
    pub heartbeat: Option<Heartbeat>,
    pub speculation: Option<Speculation>,
    pub retry_policy: Option<Arc<dyn RetryPolicy>>,
    pub translator: Option<Arc<Translator>>,
    pub resolver: Option<Arc<Resolver>>,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            protocol_version: None,
            compression: Compression::None,
            uses_quic: false,
            local_rack: None,
            pool_size: 1,
            heartbeat: Some(Heartbeat { interval: Duration::from_secs(4), timeout: Duration::from_secs(7) }),
            speculation: None,
            retry_policy: None,
            translator: None,
            resolver: None,
        }
    }
}

impl fmt::Debug for Tuning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tuning")
            .field("protocol_version", &self.protocol_version)
            .field("compression", &self.compression)
            .field("uses_quic", &self.uses_quic)
            .field("local_rack", &self.local_rack)
            .field("pool_size", &self.pool_size)
            .field("heartbeat", &self.heartbeat)
            .field("speculation", &self.speculation)
            .finish_non_exhaustive()
    }
}

/// Configures a session and connects it; from [`Session::builder`].
///
/// ```no_run
#[doc = include_str!("../examples/documented/builder.rs")]
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `connect` is called"]
pub struct SessionBuilder {
    contact_points: Vec<ContactPoint>,
    options: SessionOptions,
    tuning: Tuning,
}

impl Session {
    /// Begins a session with these contact points. One that answers is enough: it names the other nodes.
    pub fn builder<P: Into<ContactPoint>>(contact_points: impl IntoIterator<Item = P>) -> SessionBuilder {
        let contact_points = contact_points.into_iter().map(Into::into).collect();
        SessionBuilder { contact_points, options: SessionOptions::default(), tuning: Tuning::default() }
    }
}

impl SessionBuilder {
    /// Replaces all [`SessionOptions`], including those that earlier calls on this builder have set.
    pub fn options(self, options: SessionOptions) -> Self {
        SessionBuilder { options, ..self }
    }

    /// Logs in as this role.
    pub fn credentials(mut self, role: impl Into<String>, password: impl Into<String>) -> Self {
        self.options.credentials = Some(Credentials::new(role, password));
        self
    }

    /// Encrypts the connections.
    pub fn tls(mut self, tls: TlsOptions) -> Self {
        self.options.tls = Some(tls);
        self
    }

    /// Connects by QUIC instead of TCP, so that a lost packet does not hold up other requests. It needs [`SessionBuilder::tls`],
    /// and Starling nodes with `native_transport_quic: true`. The driver does not fall back to TCP.
    ///
    /// Messages of more than 64 KiB share one ordered stream, and a packet that is lost there delays the connection's other requests
    /// too. UDP does not report that a node was killed, so only the [heartbeat](SessionBuilder::heartbeat) detects that.
    #[cfg(feature = "quic")]
    pub fn quic(mut self) -> Self {
        self.tuning.uses_quic = true;
        self
    }

    /// Sets the default keyspace.
    pub fn keyspace(mut self, keyspace: impl Into<String>) -> Self {
        self.options.keyspace = Some(keyspace.into());
        self
    }

    /// Prefers the nodes of this datacenter.
    pub fn local_datacenter(mut self, name: impl Into<String>) -> Self {
        self.options.local_datacenter = Some(name.into());
        self
    }

    /// Prefers the nodes in this rack of the local datacenter, for example to stay within an availability zone.
    ///
    /// A request goes first to the replicas in the rack, then to the datacenter's other replicas, and then to nodes
    /// that are not replicas, again beginning with the rack. Retries and speculative reads follow the same order.
    ///
    /// Prepared conditional writes and counter updates ignore the rack if they have a request id, as they do by
    /// default. All clients send those writes to the same replica, where the writes queue instead of competing.
    ///
    /// Connecting fails with [`DriverError::UnknownRack`] if the rack has no node; nodes that are down count. If the
    /// rack's last node is removed later, the session logs a warning and uses the other racks.
    ///
    /// ```no_run
    #[doc = include_str!("../examples/documented/rack.rs")]
    /// ```
    pub fn local_rack(mut self, name: impl Into<String>) -> Self {
        self.tuning.local_rack = Some(name.into().into());
        self
    }

    /// Sets the options of requests that do not have their own.
    pub fn defaults(mut self, defaults: QueryOptions) -> Self {
        self.options.defaults = defaults;
        self
    }

    /// Insists on a protocol version. By default, each connection uses the highest version that its node offers.
    pub fn protocol_version(mut self, version: ProtocolVersion) -> Self {
        self.tuning.protocol_version = Some(version);
        self
    }

    /// Compresses requests and results. Connecting fails if a node does not offer the algorithm.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.tuning.compression = compression;
        self
    }

    /// Sets the number of connections to each node, from 1 (the default) to 64. A request takes the connection with the
    /// fewest requests in flight.
    pub fn connections_per_node(mut self, count: usize) -> Self {
        self.tuning.pool_size = count.clamp(1, POOL_SIZE_MAX);
        self
    }

    /// Sends a heartbeat on a connection that has received nothing for `interval` (4 s by default), and closes the
    /// connection if nothing arrives within `timeout` after that (7 s).
    pub fn heartbeat(mut self, interval: Duration, timeout: Duration) -> Self {
        let interval = interval.clamp(Duration::from_millis(10), TIME_MAX);
        self.tuning.heartbeat = Some(Heartbeat { interval, timeout: timeout.min(TIME_MAX) });
        self
    }

    /// Sends no heartbeats. The session then notices a vanished node only by the timeouts of its requests.
    pub fn without_heartbeat(mut self) -> Self {
        self.tuning.heartbeat = None;
        self
    }

    /// Also sends a read to the next node after each `delay` without an answer, to at most `further_nodes` nodes. The first
    /// result wins. Writes are never sent speculatively: a late copy could overwrite the application's next write.
    pub fn speculative_execution(mut self, delay: Duration, further_nodes: usize) -> Self {
        self.tuning.speculation = Some(Speculation { delay: delay.min(TIME_MAX), further_nodes });
        self
    }

    /// Decides which errors of the server are retried. By default none is.
    pub fn retry_policy(mut self, policy: impl RetryPolicy + 'static) -> Self {
        self.tuning.retry_policy = Some(Arc::new(policy));
        self
    }

    /// Maps the address that a node announces to the address at which this client reaches it, as behind NAT. Contact points
    /// are not translated.
    pub fn translate_addresses(mut self, translate: impl Fn(SocketAddr) -> SocketAddr + Send + Sync + 'static) -> Self {
        self.tuning.translator = Some(Arc::new(translate));
        self
    }

    /// Resolves the host names of contact points with this function instead of the system's resolver, for example by a
    /// service registry. It gets the name and the port.
    pub fn resolve_names<F>(mut self, resolve: impl Fn(String, u16) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        self.tuning.resolver = Some(Arc::new(move |name, port| Box::pin(resolve(name, port))));
        self
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// As [`Session::connect`]; [`DriverError::UnknownRack`] if the preferred rack has no node.
    pub async fn connect(self) -> Result<Session, DriverError> {
        let settings = ConnectionSettings::new(&self.options, self.contact_points, self.tuning);
        Session::open(settings, self.options).await
    }

    /// Connects to a single node: that of the first contact point which answers. Pools, retries, speculative execution
    /// and the preferred rack do not apply to it.
    ///
    /// # Errors
    /// As [`Session::connect`].
    pub async fn connect_to_node(self) -> Result<NodeSession, DriverError> {
        let settings = ConnectionSettings::new(&self.options, self.contact_points, self.tuning);
        NodeSession::begin(settings, self.options).await
    }
}
