//! The reads of one busy connection run on several threads, and its other statements keep their order.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use starling_cql_lite::protocol::client::{Response, encode_request};
use tokio::io::AsyncWriteExt;

use super::fixture::{Client, TestNode, query, rows, serve_from, with_timeout};
use super::gated_engine::GatedEngine;

/// Sends the statements in one write, so that the node finds a backlog.
async fn send_all(client: &mut Client, statements: &[String]) {
    let mut frames = BytesMut::new();
    for (stream, text) in (0..).zip(statements) {
        encode_request(&mut frames, 4, stream, false, &query(text)).expect("a short request");
    }
    client.stream.write_all(&frames).await.expect("the server reads");
}

async fn receive_all(client: &mut Client, count: usize) {
    let mut streams = Vec::new();
    for _ in 0..count {
        let (header, frame) = client.frame().await;
        assert!(!matches!(frame.response, Response::Error(_)), "{}: {:?}", header.stream, frame.response);
        streams.push(header.stream);
    }
    streams.sort_unstable();
    assert!(streams.into_iter().eq((0..).take(count)), "each request has one response");
}

/// A client whose recent requests were expensive.
async fn busy_client(served: &TestNode, engine: &GatedEngine) -> Client {
    let mut client = served.client().await;
    client.query("CREATE TABLE ks.wide (k int, c int, v int, PRIMARY KEY (k, c))").await;
    engine.is_slow.store(true, Ordering::Relaxed);
    let reads: Vec<String> = (0..40).map(|key| format!("SELECT v FROM ks.t WHERE k = {key}")).collect();
    send_all(&mut client, &reads).await;
    receive_all(&mut client, reads.len()).await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn slices_of_one_connection_run_on_several_threads() {
    let engine = GatedEngine::open();
    let served = serve_from(with_timeout(600_000), engine.clone()).await;
    let mut client = busy_client(&served, &engine).await;
    engine.is_slow.store(false, Ordering::Relaxed);
    engine.has_gate_for_cached.store(true, Ordering::Relaxed);
    let slices: Vec<String> = (0..200).map(|key| format!("SELECT v FROM ks.wide WHERE k = {key}")).collect();
    send_all(&mut client, &slices).await;
    // The slices block the runtime's threads, so its timers may not run.
    let deadline = Instant::now() + Duration::from_secs(20);
    while engine.waiting_cached.load(Ordering::Relaxed) < 3 {
        assert!(Instant::now() < deadline, "{:?} slices run at once", engine.waiting_cached);
        std::thread::sleep(Duration::from_millis(1));
    }
    engine.has_gate_for_cached.store(false, Ordering::Relaxed);
    receive_all(&mut client, slices.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn writes_and_use_keep_their_order_among_spread_reads() {
    let engine = GatedEngine::open();
    let served = serve_from(with_timeout(600_000), engine.clone()).await;
    let mut client = busy_client(&served, &engine).await;
    let spread = || served.server.figures.reads_spread.load(Ordering::Relaxed);
    let (before, mut statements) = (spread(), Vec::new());
    for key in 0..20 {
        statements.extend(["USE ks".to_owned(), format!("select v FROM t WHERE k = {}", 100 + key)]);
        statements.extend((0..4).map(|value| format!("INSERT INTO wide (k, c, v) VALUES (0, {key}, {value})")));
        statements.push("USE system".to_owned());
    }
    send_all(&mut client, &statements).await;
    receive_all(&mut client, statements.len()).await;
    assert!((1..=20).contains(&(spread() - before)), "{} requests were spread", spread() - before);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 0 AND v = 3 ALLOW FILTERING").await, 20);
}
