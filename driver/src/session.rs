//! The session: the object through which an application uses the cluster.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use tokio::task::JoinHandle;

use crate::DriverError;
use crate::cluster::ClusterMap;
use crate::connection::use_statement;
use crate::control::Control;
use crate::follow::follow;
use crate::host::ConnectionSettings;
use crate::metrics::Counters;
use crate::options::{ContactPoint, QueryOptions, SessionOptions};
use crate::query_plan::{ClusterState, check_rack};
use crate::request_id::IdSource;
use crate::resolve::resolve;
use crate::stamp::HighestStamp;
use crate::statement_cache::StatementCache;

/// A client of one cluster, with a pool of connections to each node that it uses and a control connection, which reports changes
/// of the cluster. Create one session per application and clone it: clones are cheap and share the connections, which
/// are closed when the last clone is dropped.
#[derive(Clone)]
pub struct Session {
    pub(crate) inner: Arc<Inner>,
    /// This field and the next differ between clones.
    pub(crate) id_source: IdSource,
    pub(crate) is_traced: bool,
    _follower: Arc<Follower>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("cluster", &self.cluster().name()).finish_non_exhaustive()
    }
}

/// The background task that keeps the cluster metadata current ([`follow`]); aborted with the last clone of the
/// session.
struct Follower(JoinHandle<()>);

impl Drop for Follower {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(crate) struct Inner {
    pub connection_settings: ConnectionSettings,
    local_datacenter: String,
    pub defaults: QueryOptions,
    cluster_state: RwLock<Arc<ClusterState>>,
    pub keyspace: RwLock<Option<Arc<str>>>,
    pub prepared: StatementCache,
    pub counters: Counters,
    rotation: AtomicUsize,
    /// Highest clock value received from any node, sent along with each request for causal consistency.
    pub stamp: HighestStamp,
}

impl Inner {
    pub fn cluster_state(&self) -> Arc<ClusterState> {
        self.cluster_state.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn next_rotation(&self) -> usize {
        self.rotation.fetch_add(1, Ordering::Relaxed)
    }

    pub fn set_cluster(&self, cluster: ClusterMap) {
        let mut cluster_state = self.cluster_state.write().unwrap_or_else(PoisonError::into_inner);
        let check = |cluster| check_rack(cluster, &self.local_datacenter, &self.connection_settings);
        if let (Ok(()), Err(error)) = (check(&cluster_state.cluster), check(&cluster)) {
            tracing::warn!("requests now go to other racks: {error}");
        }
        *cluster_state = Arc::new(ClusterState::new(
            cluster,
            Some(&cluster_state),
            &self.local_datacenter,
            &self.connection_settings,
        ));
        // The change may be that a node came back: none is avoided any longer for earlier failures.
        cluster_state.hosts().for_each(|host| host.reset_backoff());
    }

    pub fn keyspace(&self) -> Option<Arc<str>> {
        self.keyspace.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Session {
    /// Connects to the first contact point that answers and discovers all other nodes from its system tables.
    /// [`Session::builder`] has more settings.
    ///
    /// # Errors
    /// [`DriverError::NoHostAvailable`] if no contact point answers, [`DriverError::ContactPoint`] if none can be
    /// resolved, [`DriverError::Server`] if the keyspace of the options does not exist.
    pub async fn connect<P: Into<ContactPoint>>(
        contact_points: impl IntoIterator<Item = P>,
        options: SessionOptions,
    ) -> Result<Session, DriverError> {
        Session::builder(contact_points).options(options).connect().await
    }

    pub(crate) async fn open(settings: ConnectionSettings, options: SessionOptions) -> Result<Session, DriverError> {
        let mut attempts = Vec::new();
        let mut unresolved: Option<DriverError> = None;
        for contact_point in settings.contact_points.clone().iter() {
            let addresses = resolve(contact_point, &settings).await.unwrap_or_else(|error| {
                unresolved.get_or_insert(error);
                Vec::new()
            });
            for address in addresses {
                match Control::discover(address, &settings).await {
                    Ok((control, cluster)) => return Session::begin(control, cluster, settings, options).await,
                    Err(reason) => attempts.push((address, reason)),
                }
            }
        }
        Err(unresolved.filter(|_| attempts.is_empty()).unwrap_or(DriverError::NoHostAvailable { attempts }))
    }

    async fn begin(
        control: Control,
        cluster: ClusterMap,
        connection_settings: ConnectionSettings,
        options: SessionOptions,
    ) -> Result<Session, DriverError> {
        let local_datacenter =
            options.local_datacenter.or_else(|| control.datacenter(&cluster).map(str::to_owned)).unwrap_or_default();
        check_rack(&cluster, &local_datacenter, &connection_settings)?;
        let cluster_state = ClusterState::new(cluster, None, &local_datacenter, &connection_settings);
        let inner = Arc::new(Inner {
            connection_settings,
            local_datacenter,
            defaults: options.defaults,
            cluster_state: RwLock::new(Arc::new(cluster_state)),
            keyspace: RwLock::default(),
            prepared: StatementCache::new(),
            counters: Counters::new(),
            rotation: AtomicUsize::new(0),
            stamp: HighestStamp::default(),
        });
        let follower = Follower(tokio::spawn(follow(Arc::downgrade(&inner), control)));
        let session = Session { inner, id_source: IdSource::Random, is_traced: false, _follower: Arc::new(follower) };
        if let Some(keyspace) = options.keyspace {
            session.use_keyspace(&keyspace).await?;
        }
        Ok(session)
    }

    /// A clone whose requests get their ids from this source.
    pub(crate) fn with_id_source(&self, id_source: IdSource) -> Session {
        Session { id_source, ..self.clone() }
    }

    /// A clone whose requests ask the server to record a trace in `system_traces`; see
    /// [`QueryResult::trace_id`](crate::QueryResult::trace_id).
    #[must_use]
    pub fn with_tracing(&self) -> Session {
        Session { is_traced: true, ..self.clone() }
    }

    /// The highest clock value (stamp) that a node has told this session, in microseconds since 1970: all that the
    /// session has written or read has timestamps up to this one, apart from those that applications set themselves. 0
    /// before the first answer, and always with servers other than Starling.
    pub fn last_stamp(&self) -> u64 {
        self.inner.stamp.get()
    }

    /// Makes everything that this session writes from here on later than `stamp`, a value of [`Session::last_stamp`]
    /// from another session. A stamp lower than the session's own changes nothing. Never make a stamp up: nodes do not
    /// adopt a stamp that is further ahead of their clocks than `max_clock_skew`.
    pub fn observe_stamp(&self, stamp: u64) {
        self.inner.stamp.observe(stamp);
    }

    /// The cluster metadata: nodes and replica placement, as last read from the system tables.
    pub fn cluster(&self) -> Arc<ClusterMap> {
        self.inner.cluster_state().cluster.clone()
    }

    /// The session's default keyspace, in which table names without a keyspace are looked up; `None` if none is set.
    pub fn keyspace(&self) -> Option<String> {
        self.inner.keyspace().map(|keyspace| keyspace.to_string())
    }

    /// Sets the default keyspace of the session, on all its connections, as the statement `USE` does. The name is taken
    /// literally: without quotes, and upper and lower case differ.
    ///
    /// # Errors
    /// [`DriverError::Server`] if the keyspace does not exist, otherwise as [`Session::query`].
    pub async fn use_keyspace(&self, keyspace: &str) -> Result<(), DriverError> {
        self.query(&use_statement(keyspace), &[], &QueryOptions::default()).await.map(drop)
    }
}
