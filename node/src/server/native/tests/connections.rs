//! Limits of a connection: oversized requests, clients that do not read, and waiting for memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_assembly::NodeConfig;
use starling_assembly::client::ClientEvent;
use starling_catalog::schema::change::{ChangeTarget, ChangeType, SchemaChange};
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::Opcode;
use starling_cql_lite::protocol::request::Request;
use starling_storage::engine::Engine;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::ReadCommand;
use starling_storage::store::{Store, StoreSettings};
use tokio::io::AsyncWriteExt;

use super::fixture::{Client, TestNode, query, serve, serve_from, startup, until};
use super::scans::scan;
use crate::server::native::drain::drain;

#[tokio::test]
async fn registering_twice_delivers_each_event_once() {
    let served = serve(NodeConfig::default()).await;
    let (mut listener, mut other) = (served.client().await, served.client().await);
    for types in [vec!["SCHEMA_CHANGE", "SCHEMA_CHANGE"], vec!["schema_change"]] {
        assert_eq!(listener.ask(&Request::Register(types)).await, Response::Ready);
    }
    other.query("CREATE TABLE ks.u (k int PRIMARY KEY)").await;
    listener.send(&Request::Options).await;
    let mut events = 0;
    loop {
        match listener.frame().await {
            (header, _) if header.opcode == Opcode::Event => events += 1,
            (_, frame) => break assert!(matches!(frame.response, Response::Supported(_))),
        }
    }
    assert_eq!(events, 1);
}

#[tokio::test]
async fn a_second_startup_is_refused_and_the_connection_stays_open() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    let refused = client.ask(&startup()).await;
    assert!(matches!(refused, Response::Error(CqlError::Protocol(_))), "{refused:?}");
    client.query("SELECT * FROM ks.t").await;
}

#[tokio::test]
async fn an_oversized_request_is_refused_and_the_connection_stays_open() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    let length = served.server.limits.frame_bytes + 1;
    let mut frame = vec![4, 0, 0, 9, Opcode::Query as u8];
    frame.extend_from_slice(&(length as u32).to_be_bytes());
    frame.resize(frame.len() + length, 0);
    client.stream.write_all(&frame).await.expect("the server keeps reading");
    let (header, answer) = client.frame().await;
    assert_eq!(header.stream, 9);
    assert!(matches!(answer.response, Response::Error(CqlError::Invalid(_))), "{:?}", answer.response);
    client.query("SELECT * FROM ks.t").await;
}

/// Sends requests without reading the responses, until the server stops reading from the connection.
async fn ask_without_reading(served: &TestNode, client: &mut Client) {
    let value = "00".repeat(500 << 10);
    client.query(&format!("INSERT INTO ks.t (k, v) VALUES (1, 0x{value})")).await;
    for _ in 0..400 {
        client.send(&query("SELECT v FROM ks.t WHERE k = 1")).await;
    }
    let (mut taken_in, mut unchanged) = (0, 0);
    while unchanged < 50 {
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        let now = served.server.figures.requests.load(Ordering::Relaxed);
        unchanged = if now == taken_in { unchanged + 1 } else { 0 };
        taken_in = now;
    }
}

#[tokio::test]
async fn memory_is_released_when_a_client_disconnects_with_unread_responses() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    ask_without_reading(&served, &mut client).await;
    drop(client);
    let figures = &served.server.figures;
    // The fixture's first client has disconnected too.
    until("all connections are closed", || figures.connections.load(Ordering::Relaxed) == 0).await;
    let budget = &served.server.budget;
    until("all memory is released", || (budget.in_flight_bytes(), budget.unread_bytes()) == (0, 0)).await;
}

#[tokio::test]
async fn a_client_that_does_not_read_its_events_is_disconnected() {
    let served = serve(NodeConfig::default()).await;
    let (mut client, mut other) = (served.client().await, served.client().await);
    assert_eq!(client.ask(&Request::Register(vec!["SCHEMA_CHANGE"])).await, Response::Ready);
    ask_without_reading(&served, &mut client).await;
    let changed = SchemaChange {
        change_type: ChangeType::Updated,
        target: ChangeTarget::Keyspace,
        keyspace: "ks".into(),
        name: None,
    };
    let connections = &served.server.figures.connections;
    let publish = || {
        for _ in 0..10_000 {
            served.server.listeners.publish(&ClientEvent::Schema(changed.clone()));
        }
        connections.load(Ordering::Relaxed) == 1
    };
    until("the client that does not read is disconnected", publish).await;
    other.query("CREATE TABLE ks.u (k int PRIMARY KEY)").await;
    other.query("SELECT * FROM ks.u").await;
}

#[tokio::test]
async fn requests_beyond_the_memory_budget_wait_or_are_refused_as_overloaded() {
    let served = serve(NodeConfig::default()).await;
    let (mut patient, mut hasty) = (served.client().await, served.unstarted().await);
    let options = vec![("CQL_VERSION", "3.0.0"), ("THROW_ON_OVERLOAD", "1")];
    assert_eq!(hasty.ask(&Request::Startup(options)).await, Response::Ready);
    let budget = &served.server.budget;
    let (mut taken, mut part) = (0, budget.in_flight_limit_bytes());
    while part > 0 {
        match budget.try_begin(0, part) {
            true => taken += part,
            false => part /= 2,
        }
    }
    let refused = hasty.ask(&query("SELECT * FROM ks.t")).await;
    assert!(matches!(refused, Response::Error(CqlError::Overloaded(_))), "{refused:?}");
    patient.send(&query("SELECT * FROM ks.t")).await;
    let waits = tokio::time::timeout(std::time::Duration::from_millis(100), patient.frame()).await;
    assert!(waits.is_err(), "the request waits until memory is free");
    budget.end(taken);
    assert!(matches!(patient.frame().await.1.response, Response::Rows(_)));
    hasty.query("SELECT * FROM ks.t").await;
    // The memory is released shortly after the response is sent.
    until("both requests have released their memory", || budget.in_flight_bytes() == 0).await;
}

#[tokio::test]
async fn established_connections_do_not_wait_for_the_login_thread() {
    let served = serve(NodeConfig::default()).await;
    let (mut client, leaving) = (served.client().await, served.client().await);
    let (go_on, held_up) = std::sync::mpsc::channel::<()>();
    served.server.logins.handle.spawn(async move { held_up.recv() });
    drop(leaving);
    let mut coming = served.unstarted().await;
    coming.send(&startup()).await;
    for _ in 0..100 {
        client.query("SELECT * FROM ks.t").await;
    }
    let waits = tokio::time::timeout(std::time::Duration::from_millis(50), coming.frame()).await;
    assert!(waits.is_err(), "STARTUP waits for the blocked login thread");
    drop(go_on);
    assert_eq!(coming.frame().await.1.response, Response::Ready);
}

/// A client that sent requests before the node stopped learns for each request whether it was executed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_answers_all_requests_that_it_has_received() {
    const REQUESTS: usize = 300;
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(MemorySettings::default()));
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let mut asking = tokio::task::JoinSet::new();
    let (tell, mut told) = tokio::sync::mpsc::channel(8);
    for number in 0..8 {
        let (mut client, tell) = (served.client().await, tell.clone());
        asking.spawn(async move {
            for request in 0..REQUESTS {
                let key = number * REQUESTS + request;
                client.send(&query(&format!("INSERT INTO ks.t (k, v) VALUES ({key}, 0x01)"))).await;
            }
            tell.send(()).await.expect("the test is waiting");
            let mut written = 0;
            for _ in 0..REQUESTS {
                match client.frame().await.1.response {
                    Response::Void => written += 1,
                    Response::Error(CqlError::IsBootstrapping(_)) => {}
                    other => panic!("{other:?}"),
                }
            }
            written
        });
    }
    for _ in 0..8 {
        told.recv().await;
    }
    drain(&served.server.node, &served.server).await;
    let written: usize = asking.join_all().await.into_iter().sum();
    let cluster = served.server.node.cluster_state().expect("a member");
    let table = cluster.schema().keyspaces["ks"].tables["t"].table;
    let store = Store::open(engine, StoreSettings::default()).expect("the store reopens");
    let kept = store
        .read(&ReadCommand { table, row_limit: u32::MAX, size_limit_bytes: u32::MAX, ..scan() })
        .expect("reads")
        .partitions
        .len();
    assert!(written > 0 && kept == written, "{kept} rows are kept, {written} writes were answered");
}
