//! A node and the connection to it, which is opened when first needed and reopened after it broke.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::connection::{Connection, OpenError};
use crate::options::{ContactPoint, Credentials, SessionOptions};
use crate::tls::TlsOptions;

/// Reconnection backoff: after the first failure a node is avoided for this long, and twice as long after each further
/// one.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

/// Longest time that a node is avoided. If no other node answers, it is tried earlier.
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Settings for opening connections.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSettings {
    pub max_in_flight: usize,
    pub timeout: Duration,
    pub credentials: Option<Credentials>,
    pub tls: Option<TlsOptions>,
}

impl ConnectionSettings {
    pub fn new(options: &SessionOptions, contact_points: &[ContactPoint]) -> Self {
        ConnectionSettings {
            max_in_flight: options.max_in_flight,
            timeout: Duration::from_millis(options.connect_timeout_ms),
            credentials: options.credentials.clone(),
            tls: options.tls.as_ref().map(|tls| tls.for_contact_points(contact_points)),
        }
    }
}

#[derive(Default)]
struct Failures {
    in_a_row: u32,
    /// The node is avoided until then, unless no other answers.
    not_before: Option<Instant>,
}

/// A node, as the driver's connections see it.
pub(crate) struct Host {
    /// The address at which the node accepts CQL clients.
    pub address: SocketAddr,
    settings: ConnectionSettings,
    /// The connection that requests share: in the session's keyspace, after the first request that needs it.
    shared: RwLock<Option<Arc<Connection>>>,
    failures: RwLock<Failures>,
    /// Held while connecting, so that concurrent requests open a single connection.
    connecting: Mutex<()>,
}

impl Host {
    pub fn new(address: SocketAddr, settings: ConnectionSettings) -> Host {
        Host { address, settings, shared: RwLock::default(), failures: RwLock::default(), connecting: Mutex::default() }
    }

    /// Whether other nodes are preferred: a request timed out on its connection, or connecting to it failed lately.
    pub fn is_suspect(&self) -> bool {
        if let Some(connection) = self.open_connection(None) {
            return connection.is_silent();
        }
        let failures = self.failures.read().unwrap_or_else(PoisonError::into_inner);
        failures.not_before.is_some_and(|not_before| Instant::now() < not_before)
    }

    /// The shared connection, if it is open and in this keyspace. Without a keyspace any will do.
    pub fn open_connection(&self, keyspace: Option<&str>) -> Option<Arc<Connection>> {
        let shared = self.shared.read().unwrap_or_else(PoisonError::into_inner);
        let fits = |connection: &&Arc<Connection>| keyspace.is_none() || connection.keyspace() == keyspace;
        shared.as_ref().filter(|connection| connection.is_open()).filter(fits).cloned()
    }

    /// As [`Host::open_connection`]; opens one if there is none. Requests under way keep the one before.
    pub async fn connection(&self, keyspace: Option<&str>) -> Result<Arc<Connection>, OpenError> {
        if let Some(connection) = self.open_connection(keyspace) {
            return Ok(connection);
        }
        let _connecting = self.connecting.lock().await;
        if let Some(connection) = self.open_connection(keyspace) {
            return Ok(connection); // another request has opened it meanwhile
        }
        let connection = self.connect(keyspace).await?;
        self.share(connection.clone());
        Ok(connection)
    }

    /// Opens a connection that is not shared.
    pub async fn connect(&self, keyspace: Option<&str>) -> Result<Arc<Connection>, OpenError> {
        let opened = Connection::open(self.address, &self.settings, keyspace, None).await;
        self.note(!matches!(opened, Err(OpenError::Unavailable(_))));
        opened.map(Arc::new)
    }

    /// Makes this the shared connection.
    pub fn share(&self, connection: Arc<Connection>) {
        *self.shared.write().unwrap_or_else(PoisonError::into_inner) = Some(connection);
    }

    fn note(&self, opened: bool) {
        let mut failures = self.failures.write().unwrap_or_else(PoisonError::into_inner);
        if opened {
            *failures = Failures::default();
        } else {
            let wait = BACKOFF_MIN.saturating_mul(1 << failures.in_a_row.min(10)).min(BACKOFF_MAX);
            failures.in_a_row += 1;
            failures.not_before = Some(Instant::now() + wait);
        }
    }

    /// Forgets earlier failures, so that the node is tried again at once.
    pub fn reset_backoff(&self) {
        *self.failures.write().unwrap_or_else(PoisonError::into_inner) = Failures::default();
    }
}
