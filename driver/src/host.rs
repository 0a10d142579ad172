//! A node and the pool of connections to it, which are opened when first needed and reopened after they broke.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::builder::Tuning;
use crate::connection::{Connection, OpenError};
use crate::options::{ContactPoint, Credentials, SessionOptions};
use crate::preparing::Preparing;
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
    pub contact_points: Arc<[ContactPoint]>,
    /// The port of contact points that have none.
    pub port: u16,
    pub tuning: Tuning,
}

impl ConnectionSettings {
    pub fn new(options: &SessionOptions, contact_points: Vec<ContactPoint>, tuning: Tuning) -> Self {
        ConnectionSettings {
            max_in_flight: options.max_in_flight,
            timeout: Duration::from_millis(options.connect_timeout_ms),
            credentials: options.credentials.clone(),
            tls: options.tls.as_ref().map(|tls| tls.for_contact_points(&contact_points)),
            contact_points: contact_points.into(),
            port: options.port,
            tuning,
        }
    }
}

#[derive(Default)]
struct Failures {
    in_a_row: u32,
    /// The node is avoided until then, unless no other answers.
    not_before: Option<Instant>,
}

/// Counts a request until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Waiting(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A node, as the driver's connections see it.
pub(crate) struct Host {
    /// The address at which the node accepts CQL clients.
    pub address: SocketAddr,
    settings: ConnectionSettings,
    /// The connections that requests share. All have the same default keyspace: the session's, after the first request that
    /// needs it.
    pool: RwLock<Vec<Arc<Connection>>>,
    failures: RwLock<Failures>,
    /// Held while the first connection is opened, so that concurrent requests do not each open one.
    /// It has the time and the reason of the last failure to do so.
    connecting: Mutex<Option<(Instant, String)>>,
    /// The number of requests that wait for the first connection.
    waiting: AtomicUsize,
    /// Whether a task is opening further connections.
    is_filling: AtomicBool,
    pub preparing: Preparing,
}

impl Host {
    pub fn new(address: SocketAddr, settings: ConnectionSettings) -> Host {
        Host {
            address,
            settings,
            pool: RwLock::default(),
            failures: RwLock::default(),
            connecting: Mutex::default(),
            waiting: AtomicUsize::new(0),
            is_filling: AtomicBool::new(false),
            preparing: Preparing::default(),
        }
    }

    fn pool(&self) -> RwLockReadGuard<'_, Vec<Arc<Connection>>> {
        self.pool.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether other nodes are preferred: requests have timed out on all its connections, connecting has failed lately, or the
    /// node was drained.
    pub fn is_suspect(self: &Arc<Self>) -> bool {
        let all_silent = self.pool().iter().filter(|each| each.is_open()).map(|each| each.is_silent()).min();
        all_silent.unwrap_or_else(|| self.is_backing_off() || self.reconnect_if_drained())
    }

    /// Returns whether the node was drained, and if so tries to connect in the background. No request should wait for that attempt:
    /// over QUIC, or if the machine is gone, it fails only after the connect timeout.
    fn reconnect_if_drained(self: &Arc<Self>) -> bool {
        let is_drained = self.pool().iter().any(|each| each.is_drained());
        if is_drained && !self.is_filling.swap(true, Ordering::Acquire) {
            tokio::spawn(self.clone().fill_pool(None));
        }
        is_drained
    }

    fn is_backing_off(&self) -> bool {
        let failures = self.failures.read().unwrap_or_else(PoisonError::into_inner);
        failures.not_before.is_some_and(|not_before| Instant::now() < not_before)
    }

    /// The number of this session's requests that wait for a connection to the node, or for its answer.
    pub fn in_flight(&self) -> usize {
        let sent: usize = self.pool().iter().map(|connection| connection.in_flight()).sum();
        sent + self.waiting.load(Ordering::Relaxed)
    }

    pub fn open_connections(&self) -> usize {
        self.pool().iter().filter(|connection| connection.is_open()).count()
    }

    /// The least busy connection of the pool that is open and in this keyspace. Without a keyspace any will do. If the pool
    /// lacks connections, they are opened in the background.
    pub fn open_connection(self: &Arc<Self>, keyspace: Option<&str>) -> Option<Arc<Connection>> {
        let chosen = {
            let pool = self.pool();
            let usable =
                pool.iter().filter(|each| each.is_open() && (keyspace.is_none() || each.keyspace() == keyspace));
            usable.min_by_key(|each| (each.is_silent(), each.in_flight()))?.clone()
        };
        let size = self.settings.tuning.pool_size;
        let lacks_connections = size > 1 && self.open_connections() < size && !self.is_backing_off();
        if lacks_connections && !self.is_filling.swap(true, Ordering::Acquire) {
            tokio::spawn(self.clone().fill_pool(chosen.keyspace().map(str::to_owned)));
        }
        Some(chosen)
    }

    /// Opens connections until the pool is full, one fails, or the session changes its keyspace.
    async fn fill_pool(self: Arc<Self>, keyspace: Option<String>) {
        let size = self.settings.tuning.pool_size;
        for _ in self.open_connections()..size {
            let Ok(connection) = self.connect(keyspace.as_deref()).await else {
                self.note(false);
                break;
            };
            let mut pool = self.pool.write().unwrap_or_else(PoisonError::into_inner);
            pool.retain(|each| each.is_open());
            if pool.len() >= size || pool.iter().any(|each| each.keyspace() != keyspace.as_deref()) {
                break;
            }
            pool.push(connection);
        }
        self.is_filling.store(false, Ordering::Release);
    }

    /// As [`Host::open_connection`]; opens one if there is none. Requests in flight keep their connections.
    pub async fn connection(self: &Arc<Self>, keyspace: Option<&str>) -> Result<Arc<Connection>, OpenError> {
        if let Some(connection) = self.open_connection(keyspace) {
            return Ok(connection);
        }
        let (_waiting, arrived) = (Waiting::new(&self.waiting), Instant::now());
        let mut last_failure = self.connecting.lock().await;
        if let Some(connection) = self.open_connection(keyspace) {
            return Ok(connection); // another request has opened it meanwhile
        }
        // If each waiting request made an attempt of its own, the later ones would have no time left for another node.
        if let Some((_, reason)) = last_failure.as_ref().filter(|(at, _)| *at > arrived) {
            return Err(reason.clone().into());
        }
        let opened = self.connect(keyspace).await;
        match &opened {
            Ok(connection) => self.share(connection.clone()),
            Err(OpenError::Unavailable(reason)) => *last_failure = Some((Instant::now(), reason.clone())),
            Err(OpenError::Refused(_)) => {}
        }
        opened
    }

    /// Opens a connection that is not shared.
    pub async fn connect(&self, keyspace: Option<&str>) -> Result<Arc<Connection>, OpenError> {
        let opened = Connection::open(self.address, &self.settings, keyspace, None).await;
        self.note(!matches!(opened, Err(OpenError::Unavailable(_))));
        opened.map(Arc::new)
    }

    /// Replaces the pool with this connection.
    pub fn share(&self, connection: Arc<Connection>) {
        *self.pool.write().unwrap_or_else(PoisonError::into_inner) = vec![connection];
    }

    /// Records whether an attempt to connect has succeeded. Each failure in a row doubles the backoff.
    pub fn note(&self, opened: bool) {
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
