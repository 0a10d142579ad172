//! The last frames that the clients of a drained node receive.

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::event::Event;
use starling_cql_lite::protocol::request::Request;
use tokio::io::AsyncReadExt;

use super::fixture::{Client, TestNode, query, serve};
use crate::server::lifecycle::drain::drain;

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
async fn the_last_requests_of_gocql_are_executed() {
    let served = serve(NodeConfig::default()).await;
    let mut client = driver(&served, "github.com/apache/cassandra-gocql-driver").await;
    served.server.close();
    assert_eq!(client.ask(&query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)")).await, Response::Void);
    assert_eq!(client.stream.read(&mut [0]).await.expect("an orderly end"), 0);
}
