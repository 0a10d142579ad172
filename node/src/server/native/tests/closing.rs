//! The last frames that the clients of a drained node receive.

use std::time::Duration;

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::event::Event;
use starling_cql_lite::protocol::request::{QueryParameters, Request};
use starling_ring::ConsistencyLevel;
use tokio::io::AsyncReadExt;

use super::fixture::{Client, TestNode, query, serve};
use crate::server::native::ServerState;
use crate::server::native::drain::{drain, wait_for_clients};

#[tokio::test]
async fn clients_get_a_refusal_or_the_close_notice_and_then_the_event() {
    let served = serve(NodeConfig::default()).await;
    let (mut plain, mut control, mut noticed) =
        (served.client().await, served.client().await, served.unstarted().await);
    control.ask(&Request::Register(vec!["STATUS_CHANGE"])).await;
    noticed.ask(&Request::Startup(vec![("CQL_VERSION", "3.0.0"), ("STARLING_CLOSE_NOTICE", "1")])).await;
    let clients = async move {
        let (header, notice) = noticed.frame().await;
        assert!(matches!((header.stream, notice.response), (-1, Response::Error(CqlError::IsBootstrapping(_)))));
        // The notice shows that the node is already closing its connections.
        let refusal = plain.ask(&query("SELECT * FROM system.local")).await;
        assert!(matches!(refusal, Response::Error(CqlError::IsBootstrapping(_))), "{refusal:?}");
        assert!(matches!(control.ask(&Request::Options).await, Response::Supported(_)), "the event came too early");
        drop((plain, noticed));
        assert!(matches!(control.frame().await.1.response, Response::Event(Event::Status { up: false, .. })));
    };
    tokio::join!(drain(&served.server.node, &served.server), clients);
}

async fn driver(served: &TestNode, name: &str) -> Client {
    let mut client = served.unstarted().await;
    client.ask(&Request::Startup(vec![("CQL_VERSION", "3.0.0"), ("DRIVER_NAME", name)])).await;
    client
}

#[tokio::test]
async fn the_nodejs_driver_is_refused_with_unavailable() {
    let served = serve(NodeConfig::default()).await;
    let mut client = driver(&served, "Apache Cassandra Node.js Driver").await;
    served.server.close();
    let refusal = client.ask(&query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)")).await;
    assert!(matches!(refusal, Response::Error(CqlError::Unavailable { .. })), "{refusal:?}");
}

#[tokio::test]
async fn the_last_prepared_requests_of_java_and_nodejs_are_refused_with_unprepared() {
    for name in ["Apache Cassandra Java Driver", "Apache Cassandra Node.js Driver"] {
        let served = serve(NodeConfig::default()).await;
        let mut client = driver(&served, name).await;
        let prepare = Request::Prepare { query: "INSERT INTO ks.t (k, v) VALUES (1, 0x01)", keyspace: None };
        let Response::Prepared(prepared) = client.ask(&prepare).await else { panic!("the statement is valid") };
        served.server.state.send_replace(ServerState::Closing);
        // Lets the connection begin to close.
        tokio::time::sleep(Duration::from_millis(10)).await;
        // This request gets no response.
        client.send(&prepare).await;
        let parameters = QueryParameters::new(ConsistencyLevel::One);
        let refusal = client.ask(&Request::Execute { id: &prepared.id, result_metadata_id: &[], parameters }).await;
        let Response::Error(CqlError::Unprepared { id, .. }) = refusal else { panic!("{name}: {refusal:?}") };
        assert_eq!(id, prepared.id);
        assert_eq!(client.stream.read(&mut [0]).await.expect("an orderly end"), 0);
    }
}

#[tokio::test]
async fn the_two_connections_of_gocql_close_at_different_times() {
    let served = serve(NodeConfig::default()).await;
    let (mut first, mut second) = (driver(&served, "gocql").await, driver(&served, "gocql").await);
    served.server.close();
    let remaining = tokio::select! {
        _ = first.frame() => &mut second,
        _ = second.frame() => &mut first,
    };
    assert_eq!(remaining.ask(&query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)")).await, Response::Void);
}

#[tokio::test]
async fn the_last_requests_of_gocql_are_executed() {
    let served = serve(NodeConfig::default()).await;
    let mut client = driver(&served, "github.com/apache/cassandra-gocql-driver").await;
    served.server.close();
    assert_eq!(client.ask(&query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)")).await, Response::Void);
    let (header, last) = client.frame().await;
    assert!(matches!((header.stream, last.response), (0, Response::Error(CqlError::IsBootstrapping(_)))));
    assert_eq!(client.stream.read(&mut [0]).await.expect("an orderly end"), 0);
}

#[tokio::test]
async fn a_leaving_node_keeps_the_connections_of_drivers_that_leave_removed_nodes() {
    let served = serve(NodeConfig::default()).await;
    let (server, write) = (&served.server, query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)"));
    let mut clients = Vec::new();
    for (name, version) in [
        ("ScyllaDB Rust Driver", "1.4.1"),
        ("Apache Cassandra Java Driver", "4.19.0"),
        ("DataStax Java Driver", "3.11.5"),
        ("Apache Cassandra Node.js Driver", "4.8.0"),
    ] {
        let mut client = served.unstarted().await;
        let options = vec![("CQL_VERSION", "3.0.0"), ("DRIVER_NAME", name), ("DRIVER_VERSION", version)];
        client.ask(&Request::Startup(options)).await;
        clients.push(client);
    }
    server.suspend();
    tokio::join!(wait_for_clients(&server.node, server), expect_end(clients.split_off(2)));
    for client in &mut clients {
        let refusal = client.ask(&write).await;
        assert!(matches!(refusal, Response::Error(CqlError::IsBootstrapping(_))), "{refusal:?}");
    }
    // The decommission is aborted.
    assert!(server.resume());
    for client in &mut clients {
        assert_eq!(client.ask(&write).await, Response::Void);
    }
    // A node that is stopped while it leaves closes all connections.
    server.suspend();
    wait_for_clients(&server.node, server).await;
    tokio::join!(drain(&server.node, server), expect_end(clients));
}

async fn expect_end(clients: Vec<Client>) {
    for mut client in clients {
        assert_eq!(client.stream.read(&mut [0]).await.expect("an orderly end"), 0);
    }
}
