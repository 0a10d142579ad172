//! A session with a single node, over a single connection.

use std::net::SocketAddr;
use std::time::Duration;

use starling_cql_lite::protocol::Request;
use starling_cql_lite::protocol::client::Response;
use uuid::Uuid;

use crate::DriverError;
use crate::connection::{Connection, Failure, OpenError};
use crate::control::query;
use crate::execute::parameters;
use crate::host::ConnectionSettings;
use crate::options::{ContactPoint, QueryOptions, SessionOptions};
use crate::resolve::resolve;
use crate::result::QueryResult;
use crate::stamp::HighestStamp;
use crate::statement::is_read;

/// A client that sends all statements to one node, so that node-local tables such as `system.local` describe that node.
/// Applications should use a [`Session`](crate::Session), which balances the load and survives the loss of a node.
///
/// All statements share one connection, so they reach the same node even through a load balancer. No statement is sent
/// twice, and none carries a request id. After the connection is lost, the next statement connects to the contact point
/// again; if another node answers there, the next result has a warning that says so.
pub struct NodeSession {
    contact_point: ContactPoint,
    port: u16,
    settings: ConnectionSettings,
    defaults: QueryOptions,
    keyspace: Option<String>,
    stamp: HighestStamp,
    connection: Option<(SocketAddr, Connection)>,
    node: NodeIdentity,
    /// Host id of the node that gave the previous result.
    previous_host_id: Uuid,
}

/// What a node says about itself in `system.local`.
#[derive(Default)]
struct NodeIdentity {
    host_id: Uuid,
    cluster_name: String,
}

impl std::fmt::Debug for NodeSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeSession").field("contact_point", &self.contact_point).finish_non_exhaustive()
    }
}

impl NodeSession {
    /// Connects to the first address of the contact point that answers.
    ///
    /// # Errors
    /// As [`Session::connect`](crate::Session::connect).
    pub async fn connect(contact_point: impl Into<ContactPoint>, options: SessionOptions) -> Result<Self, DriverError> {
        let contact_point = contact_point.into();
        let mut session = NodeSession {
            settings: ConnectionSettings::new(&options, std::slice::from_ref(&contact_point)),
            contact_point,
            port: options.port,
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

    /// Whether the connection is open, and its latest request has not timed out.
    pub fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|(_, connection)| connection.is_open() && !connection.is_silent())
    }

    /// Runs a statement without bind markers, and returns one page of its result.
    ///
    /// # Errors
    /// As [`Session::query`](crate::Session::query).
    pub async fn query(&mut self, cql: &str, options: &QueryOptions) -> Result<QueryResult, DriverError> {
        let is_connected = self.is_connected();
        let open = match self.connection.take().filter(|_| is_connected) {
            Some(open) => open,
            None => self.open().await?,
        };
        let (host, connection) = &*self.connection.insert(open);
        let (host, settings) = (*host, options.with_defaults(&self.defaults));
        let request = Request::Query { query: cql, parameters: parameters(&settings, &[]) };
        let answer = connection.request_after(&request, &self.stamp, None);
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
        match frame.response {
            Response::Rows(rows) => return QueryResult::of_rows(rows, frame.warnings),
            Response::SetKeyspace(keyspace) => self.keyspace = Some(keyspace),
            // Starling answers a schema change once every live node has adopted it.
            Response::Void | Response::SchemaChange(_) => {}
            _ => return Err(DriverError::Protocol("a statement was answered by something else".to_owned())),
        }
        Ok(QueryResult { warnings: frame.warnings, ..QueryResult::default() })
    }

    /// Opens a connection in the session's keyspace, and notes which node has answered.
    async fn open(&mut self) -> Result<(SocketAddr, Connection), DriverError> {
        let mut attempts = Vec::new();
        for address in resolve(&self.contact_point, self.port, self.settings.timeout).await? {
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
        Err(DriverError::NoHostAvailable { attempts })
    }
}

async fn identify(connection: &Connection) -> Result<NodeIdentity, String> {
    let rows = query(connection, "SELECT * FROM system.local WHERE key = 'local'").await?;
    let local = rows.first().ok_or("system.local is empty")?;
    let host_id = local.get("host_id").map_err(|error| error.to_string())?;
    Ok(NodeIdentity { host_id, cluster_name: local.get("cluster_name").unwrap_or_default() })
}
