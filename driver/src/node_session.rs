//! A session with a single node, over a single connection.

use std::net::SocketAddr;
use std::time::Duration;

use starling_cql_lite::protocol::Request;
use starling_cql_lite::protocol::client::Response;
use uuid::Uuid;

use crate::connection::{Connection, Failure, OpenError};
use crate::control::query;
use crate::execute::parameters;
use crate::host::ConnectionSettings;
use crate::options::{ContactPoint, QueryOptions, SessionOptions};
use crate::resolve::resolve;
use crate::result::QueryResult;
use crate::stamp::HighestStamp;
use crate::statement::is_read;
use crate::{DriverError, Session};

/// A client that sends all statements to one node, so that node-local tables such as `system.local` describe that node.
/// Applications should use a [`Session`], which balances the load and survives the loss of a node.
///
/// All statements share one connection, so they reach the same node even through a load balancer. No statement is sent
/// twice, and none carries a request id. After the connection is lost, the next statement connects to the contact point
/// again; if another node answers there, the next result has a warning that says so.
pub struct NodeSession {
    settings: ConnectionSettings,
    defaults: QueryOptions,
    keyspace: Option<String>,
    stamp: HighestStamp,
    connection: Option<(SocketAddr, Connection)>,
    node: NodeIdentity,
    /// Host id of the node that gave the previous result.
    previous_host_id: Uuid,
    is_traced: bool,
}

/// What a node says about itself in `system.local`.
#[derive(Default)]
struct NodeIdentity {
    host_id: Uuid,
    cluster_name: String,
}

impl std::fmt::Debug for NodeSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeSession").field("contact_points", &self.settings.contact_points).finish_non_exhaustive()
    }
}

impl NodeSession {
    /// Connects to the first address of the contact point that answers.
    ///
    /// # Errors
    /// As [`Session::connect`].
    pub async fn connect(contact_point: impl Into<ContactPoint>, options: SessionOptions) -> Result<Self, DriverError> {
        Session::builder([contact_point]).options(options).connect_to_node().await
    }

    pub(crate) async fn begin(settings: ConnectionSettings, options: SessionOptions) -> Result<Self, DriverError> {
        let mut session = NodeSession {
            settings,
            is_traced: false,
            defaults: options.defaults,
            keyspace: options.keyspace,
            stamp: HighestStamp::default(),
            connection: None,
            node: NodeIdentity::default(),
            previous_host_id: Uuid::nil(),
        };
        session.connection = Some(session.open().await?);
        session.previous_host_id = session.node.host_id;
        Ok(session)
    }

    /// The name of the node's cluster.
    pub fn cluster_name(&self) -> &str {
        &self.node.cluster_name
    }

    /// The default keyspace, as set by the options or by `USE`.
    pub fn keyspace(&self) -> Option<&str> {
        self.keyspace.as_deref()
    }

    /// Asks the server to record a trace of each further statement, or stops that; see [`QueryResult::trace_id`].
    pub fn set_tracing(&mut self, is_traced: bool) {
        self.is_traced = is_traced;
    }

    /// The address of the node; `None` while there is no connection.
    pub fn address(&self) -> Option<SocketAddr> {
        self.connection.as_ref().map(|(address, _)| *address)
    }

    /// The version of the native protocol; `None` while there is no connection.
    pub fn protocol_version(&self) -> Option<u8> {
        self.connection.as_ref().map(|(_, connection)| connection.version())
    }

    /// Whether the connection is open, and its latest request has not timed out.
    pub fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|(_, connection)| connection.is_open() && !connection.is_silent())
    }

    /// Runs a statement without bind markers, and returns one page of its result.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn query(&mut self, cql: &str, options: &QueryOptions) -> Result<QueryResult, DriverError> {
        let is_connected = self.is_connected();
        let open = match self.connection.take().filter(|_| is_connected) {
            Some(open) => open,
            None => self.open().await?,
        };
        let (host, connection) = &*self.connection.insert(open);
        let (host, settings) = (*host, options.with_defaults(&self.defaults));
        let request = Request::Query { query: cql, parameters: parameters(&settings, &[]) };
        let answer = connection.request_after(&request, &self.stamp, None, self.is_traced);
        let mut frame = match tokio::time::timeout(Duration::from_millis(settings.timeout_ms), answer).await {
            Ok(Ok(frame)) => frame,
            Ok(Err(Failure::Broken(reason))) if !is_read(cql) => {
                return Err(DriverError::broken(host, &reason));
            }
            Ok(Err(Failure::Broken(reason) | Failure::NotSent(reason))) => {
                return Err(DriverError::NoHostAvailable { attempts: vec![(host, reason)] });
            }
            Err(_) => {
                connection.note_silence();
                return Err(DriverError::Timeout { host, timeout_ms: settings.timeout_ms });
            }
        };
        if let Response::Error(error) = frame.response {
            return Err(error.into());
        }
        let (before, now) = (std::mem::replace(&mut self.previous_host_id, self.node.host_id), self.node.host_id);
        if before != now {
            frame.warnings.push(format!("the connection to node {before} was lost; node {now} answers from here on"));
        }
        let result = match frame.response {
            Response::Rows(rows) => QueryResult::of_rows(rows, None)?,
            Response::SetKeyspace(keyspace) => {
                self.keyspace = Some(keyspace);
                QueryResult::default()
            }
            // Starling answers a schema change once every live node has adopted it.
            Response::SchemaChange(_) => QueryResult { has_changed_schema: true, ..QueryResult::default() },
            Response::Void => QueryResult::default(),
            _ => return Err(DriverError::Protocol("a statement was answered by something else".to_owned())),
        };
        Ok(QueryResult { warnings: frame.warnings, trace_id: frame.tracing_id, is_applied: frame.is_applied, ..result })
    }

    /// Opens a connection in the session's keyspace, and notes which node has answered.
    async fn open(&mut self) -> Result<(SocketAddr, Connection), DriverError> {
        let mut attempts = Vec::new();
        let (mut addresses, mut unresolved) = (Vec::new(), None);
        for contact_point in self.settings.contact_points.iter() {
            match resolve(contact_point, &self.settings).await {
                Ok(found) => addresses.extend(found),
                Err(error) => unresolved = unresolved.or(Some(error)),
            }
        }
        for address in addresses {
            let opening = async {
                let connection = Connection::open(address, &self.settings, self.keyspace.as_deref(), None).await?;
                let node = tokio::time::timeout(self.settings.timeout, identify(&connection)).await;
                let node = node.unwrap_or_else(|_| Err("system.local was not read in time".to_owned()))?;
                Ok::<_, OpenError>((connection, node))
            };
            match opening.await {
                Ok((connection, node)) => {
                    self.node = node;
                    return Ok((address, connection));
                }
                Err(OpenError::Refused(error)) => return Err(error.into()),
                Err(OpenError::Unavailable(reason)) => attempts.push((address, reason)),
            }
        }
        Err(unresolved.filter(|_| attempts.is_empty()).unwrap_or(DriverError::NoHostAvailable { attempts }))
    }
}

async fn identify(connection: &Connection) -> Result<NodeIdentity, String> {
    let rows = query(connection, "SELECT * FROM system.local WHERE key = 'local'").await?;
    let local = rows.first().ok_or("system.local is empty")?;
    let host_id = local.get("host_id").map_err(|error| error.to_string())?;
    Ok(NodeIdentity { host_id, cluster_name: local.get("cluster_name").unwrap_or_default() })
}
