//! The control connection: reads cluster metadata from the system tables, and receives the server's events.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::request::QueryParameters;
use starling_cql_lite::protocol::{CqlError, Request};
use starling_cql_lite::value::Value;
use starling_ring::{ConsistencyLevel, HostId, Member, Token};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::cluster::{ClusterMap, strategy};
use crate::connection::{Connection, Failure};
use crate::host::ConnectionSettings;
use crate::result::{QueryResult, Row};

/// Time limit for reading the system tables.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The control connection, with the channel on which it announces events.
pub(crate) struct Control {
    address: SocketAddr,
    connection: Connection,
    pub events: mpsc::Receiver<()>,
}

impl Control {
    /// Connects and registers for topology, status and schema events.
    async fn open(address: SocketAddr, settings: &ConnectionSettings) -> Result<Control, String> {
        let (sender, events) = mpsc::channel(1);
        let connection = Connection::open(address, settings, None, Some(sender)).await?;
        let register = Request::Register(vec!["TOPOLOGY_CHANGE", "STATUS_CHANGE", "SCHEMA_CHANGE"]);
        let answer = tokio::time::timeout(settings.timeout, connection.request(&register)).await;
        match answer.map(|answer| answer.map(|frame| frame.response)) {
            Ok(Ok(Response::Ready)) => Ok(Control { address, connection, events }),
            Ok(Ok(Response::Error(error))) => Err(error.to_string()),
            Ok(Ok(_)) => Err("REGISTER was not answered by READY".to_owned()),
            Ok(Err(Failure::NotSent(reason) | Failure::Broken(reason))) => Err(reason),
            Err(_) => Err("REGISTER was not answered in time".to_owned()),
        }
    }

    /// Reads the cluster metadata from the system tables.
    pub async fn read_cluster(&self, settings: &ConnectionSettings) -> Result<ClusterMap, String> {
        read_cluster(&self.connection, self.address, settings).await
    }

    /// Opens a control connection, and reads the cluster metadata through it.
    pub async fn discover(address: SocketAddr, settings: &ConnectionSettings) -> Result<(Control, ClusterMap), String> {
        let control = Control::open(address, settings).await?;
        let cluster = control.read_cluster(settings).await?;
        Ok((control, cluster))
    }

    /// The datacenter of the node at the other end; `None` if the node is not in the metadata.
    pub fn datacenter<'c>(&self, cluster: &'c ClusterMap) -> Option<&'c str> {
        let of = |member: &&Member| crate::cluster::client_address(member) == self.address;
        cluster.members().iter().find(of).map(|member| member.datacenter.as_str())
    }
}

/// Runs one of the driver's own queries on a given connection, at consistency level ONE.
pub(crate) async fn query(connection: &Connection, query: &str) -> Result<Vec<Row>, QueryFailure> {
    let request = Request::Query { query, parameters: QueryParameters::new(ConsistencyLevel::One) };
    match connection.request(&request).await {
        Ok(frame) => match frame.response {
            Response::Rows(rows) => {
                let result = QueryResult::of_rows(rows, None);
                result.map(QueryResult::into_rows).map_err(|error| QueryFailure::Other(error.to_string()))
            }
            Response::Error(error) => Err(QueryFailure::Server(error)),
            _ => Err(QueryFailure::Other(format!("no rows for {query}"))),
        },
        Err(Failure::NotSent(reason) | Failure::Broken(reason)) => Err(QueryFailure::Other(reason)),
    }
}

/// Why one of the driver's own queries failed.
pub(crate) enum QueryFailure {
    Server(CqlError),
    Other(String),
}

impl From<QueryFailure> for String {
    fn from(failure: QueryFailure) -> String {
        match failure {
            QueryFailure::Server(error) => error.to_string(),
            QueryFailure::Other(reason) => reason,
        }
    }
}

/// Reads the cluster metadata from the system tables of the node at `address`, within [`READ_TIMEOUT`].
pub(crate) async fn read_cluster(
    connection: &Connection,
    address: SocketAddr,
    settings: &ConnectionSettings,
) -> Result<ClusterMap, String> {
    let reading = read_tables(connection, address, settings);
    let late = || Err("the system tables were not read in time".to_owned());
    tokio::time::timeout(READ_TIMEOUT, reading).await.unwrap_or_else(|_| late())
}

async fn read_tables(
    connection: &Connection,
    address: SocketAddr,
    settings: &ConnectionSettings,
) -> Result<ClusterMap, String> {
    let local = query(connection, "SELECT * FROM system.local WHERE key = 'local'").await?;
    let local = local.first().ok_or("system.local is empty")?;
    let peers = match query(connection, "SELECT * FROM system.peers_v2").await {
        Err(QueryFailure::Server(CqlError::Invalid(_))) => query(connection, "SELECT * FROM system.peers").await?,
        peers => peers?,
    };
    let own = member(local, address).ok_or("system.local lacks what names a host")?;
    // Rows that lack columns are skipped: such a node is about to join or leave and owns no tokens.
    let translate = |announced| settings.tuning.translator.as_ref().map_or(announced, |translate| translate(announced));
    let peers = peers.iter().filter_map(|peer| member(peer, translate(peer_address(peer, address.port())?)));
    let mut members: Vec<Member> = std::iter::once(own).chain(peers).collect();
    members.sort_by_key(|member| member.host_id);
    members.dedup_by_key(|member| member.host_id);

    let keyspaces = query(connection, "SELECT keyspace_name, replication FROM system_schema.keyspaces").await?;
    let keyspaces = keyspaces.iter().filter_map(|row| {
        let replication: BTreeMap<String, String> = row.get("replication").ok()?;
        Some((row.get("keyspace_name").ok()?, strategy(&replication)?))
    });
    let name = local.get("cluster_name").unwrap_or_default();
    ClusterMap::new(name, members, keyspaces.collect()).map_err(|error| error.to_string())
}

/// The address at which a peer accepts CQL clients. `peers_v2` has address and port, `peers` only the address.
fn peer_address(peer: &Row, default_port: u16) -> Option<SocketAddr> {
    let address = |name: &str| peer.get::<IpAddr>(name).ok();
    let native = address("native_address").or_else(|| address("rpc_address"));
    // A node that listens on 0.0.0.0 is reached at the address that other nodes use for it.
    let address = native.filter(|address| !address.is_unspecified()).or_else(|| address("peer"))?;
    let port = peer.get::<u16>("native_port").unwrap_or(default_port);
    Some(SocketAddr::new(address, port))
}

/// A member from its row in `system.local` or `system.peers`; `None` if the row lacks columns that routing needs.
fn member(row: &Row, client_address: SocketAddr) -> Option<Member> {
    let tokens: Vec<String> = match row.value("tokens") {
        Some(Value::Null) | None => Vec::new(),
        Some(_) => row.get("tokens").ok()?,
    };
    let mut tokens: Vec<Token> = tokens.iter().map(|token| token.parse().ok().map(Token)).collect::<Option<_>>()?;
    tokens.sort_unstable();
    tokens.dedup();
    Some(Member {
        host_id: HostId(row.get::<Uuid>("host_id").ok()?),
        listen_address: row.get("listen_address").or_else(|_| row.get("peer")).unwrap_or(client_address.ip()),
        storage_port: row.get("listen_port").or_else(|_| row.get("peer_port")).unwrap_or(7000),
        rpc_address: client_address.ip(),
        native_transport_port: client_address.port(),
        datacenter: row.get("data_center").ok()?,
        rack: row.get("rack").ok()?,
        tokens,
    })
}
