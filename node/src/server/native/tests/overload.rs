//! A busy node: how connections take turns, and which requests are refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use starling_assembly::{NodeConfig, Platform};
use starling_cql_lite::protocol::client::{Response, ResponseFrame, encode_request};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::Header;
use starling_links::wakeups;
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;

use super::fixture::{query, rows, serve, serve_from, until, with_timeout};
use super::gated_engine::GatedEngine;

/// Client and node share one thread, so the client runs only between turns and sees the responses of the first turn.
#[tokio::test]
async fn a_turn_ends_after_a_slow_request() {
    let engine = GatedEngine::open();
    let served = serve_from(with_timeout(600_000), engine.clone()).await;
    let mut client = served.client().await;
    client.stream.set_nodelay(true).expect("an open socket");
    engine.is_slow.store(true, Ordering::Relaxed);
    for _ in 0..30 {
        client.send(&query("SELECT * FROM ks.t WHERE k = 1")).await;
    }
    client.frame().await;
    let lookups = engine.slow_lookups.load(Ordering::Relaxed);
    assert!((1..=5).contains(&lookups), "the first answer waited for {lookups} lookups");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_would_wait_too_long_are_refused_at_once_and_other_clients_are_served() {
    let engine = GatedEngine::open();
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let (mut greedy, mut modest) = (served.client().await, served.client().await);
    engine.is_slow.store(true, Ordering::Relaxed);
    // More than two seconds of work for each of the two threads.
    let ask = query("SELECT * FROM ks.t WHERE k = 1");
    for _ in 0..2_000 {
        greedy.send(&ask).await;
    }
    let overloaded = &served.server.figures.overloaded;
    let mut sent = 2_000;
    while overloaded.load(Ordering::Relaxed) == 0 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        greedy.send(&ask).await;
        sent += 1;
        assert!(sent < 2_040, "none of {sent} was refused");
    }
    assert!(matches!(modest.ask(&ask).await, Response::Rows(_)), "a connection with few requests is served");
    let mut answered = 0;
    let refusal = loop {
        match greedy.frame().await.1.response {
            Response::Rows(_) => answered += 1,
            other => break other,
        }
    };
    assert!(matches!(refusal, Response::Error(CqlError::Overloaded(_))), "{refusal:?}");
    assert!(answered < 2_000, "the refusal was sent only after all other responses");
    engine.is_slow.store(false, Ordering::Relaxed);
    for _ in answered + 1..sent {
        greedy.frame().await;
    }
    assert!(matches!(greedy.ask(&ask).await, Response::Rows(_)), "requests are accepted again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_burst_that_would_miss_its_deadline_is_refused() {
    // Ten seconds of work for each of the two threads, all of which arrives before the node has measured its response rate.
    const REQUESTS: usize = 8_000;
    let engine = GatedEngine::open();
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let mut client = served.client().await;
    engine.is_slow.store(true, Ordering::Relaxed);
    let ask = query("SELECT * FROM ks.t WHERE k = 1");
    for _ in 0..REQUESTS {
        client.send(&ask).await;
    }
    let mut answered = 0;
    for _ in 0..REQUESTS {
        match client.frame().await.1.response {
            Response::Rows(_) => answered += 1,
            Response::Error(CqlError::Overloaded(_)) => engine.is_slow.store(false, Ordering::Relaxed),
            other => panic!("{other:?}"),
        }
    }
    assert!((256..REQUESTS / 2).contains(&answered), "{answered} were answered");
    assert_eq!(served.server.figures.overloaded.load(Ordering::Relaxed), (REQUESTS - answered) as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_the_acknowledged_writes_of_a_burst_are_stored() {
    // Every other request is a slow read; together these reads are ten seconds of work for each thread. Each remaining
    // request inserts its stream id as a key.
    const REQUESTS: i16 = 16_000;
    let (engine, mut config) = (GatedEngine::open(), with_timeout(600_000));
    config.settings.write_request_timeout = config.settings.read_request_timeout;
    let served = serve_from(config, engine.clone()).await;
    let (mut client, mut burst) = (served.client().await, BytesMut::new());
    for stream in 0..REQUESTS {
        let write = format!("INSERT INTO ks.t (k) VALUES ({stream})");
        let text = if stream % 2 == 0 { &write } else { "SELECT * FROM other.t WHERE k = 1" };
        encode_request(&mut burst, 4, stream, false, &query(text)).expect("a short request");
    }
    engine.is_slow.store(true, Ordering::Relaxed);
    client.stream.write_all(&burst).await.expect("the server reads");
    let mut was_done = BTreeMap::new();
    for _ in 0..REQUESTS {
        let (Header { stream, .. }, ResponseFrame { response, .. }) = client.frame().await;
        let is_refused = matches!(response, Response::Error(CqlError::Overloaded(_)));
        let is_done = if stream % 2 == 0 { response == Response::Void } else { matches!(response, Response::Rows(_)) };
        assert!(is_refused || is_done, "stream {stream}: {response:?}");
        assert_eq!(was_done.insert(stream, is_done), None, "stream {stream} has two answers");
        engine.is_slow.fetch_and(!is_refused, Ordering::Relaxed);
    }
    assert!(was_done.keys().copied().eq(0..REQUESTS));
    was_done.retain(|stream, _| stream % 2 == 0);
    assert!(was_done.values().any(|is_done| *is_done) && was_done.values().any(|is_done| !is_done));
    for (stream, is_done) in was_done {
        let found = rows(&mut client, &format!("SELECT k FROM ks.t WHERE k = {stream}")).await;
        assert_eq!(found, usize::from(is_done), "the write on stream {stream}");
    }
}

#[tokio::test]
async fn a_full_node_gives_each_connection_its_share_and_refuses_further_requests() {
    let (engine, mut config) = (GatedEngine::open(), with_timeout(600_000));
    config.settings.native_transport_max_concurrent_requests = 16;
    let served = serve_from(config, engine.clone()).await;
    let (mut greedy, mut other, server) = (served.client().await, served.client().await, &served.server);
    until("only these two clients are connected", || server.figures.connections.load(Ordering::Relaxed) == 2).await;
    let (scan, in_flight) = (query("SELECT k FROM ks.t"), || server.in_flight.load(Ordering::Relaxed));
    engine.set_shut(true);
    let mut sent = 0;
    while server.figures.overloaded.load(Ordering::Relaxed) == 0 {
        greedy.send(&scan).await;
        tokio::time::sleep(Duration::from_millis(25)).await;
        sent += 1;
        assert!(sent < 200, "no request was refused");
    }
    assert!(matches!(greedy.frame().await.1.response, Response::Error(CqlError::Overloaded(_))));
    assert_eq!(in_flight(), 16);
    assert_eq!(rows(&mut other, "SELECT v FROM ks.t WHERE k = 1").await, 0);
    for _ in 0..12 {
        other.send(&scan).await;
    }
    until("the other connection has its half of the limit", || in_flight() == 16 + 8).await;
    engine.set_shut(false);
    for _ in 0..12 {
        assert!(matches!(other.frame().await.1.response, Response::Rows(_)));
    }
    for _ in 1..sent {
        greedy.frame().await;
    }
    until("all requests have ended", || in_flight() == 0).await;
}

#[tokio::test]
async fn the_responses_of_a_turn_wake_the_writer_once() {
    let engine = GatedEngine::open();
    let mut client = serve_from(NodeConfig::default(), engine.clone()).await.client().await;
    let before = engine.gathering_lookups.load(Ordering::Relaxed);
    client.query("SELECT * FROM ks.t WHERE k = 1").await;
    assert_eq!(engine.gathering_lookups.load(Ordering::Relaxed), before + 1);
}

#[tokio::test]
async fn responses_do_not_wait_for_an_fsync_of_the_epoch_log() {
    let (served, writer) = (serve(NodeConfig::default()).await, Arc::<Notify>::default());
    wakeups::gather(|| {
        wakeups::wake(&writer);
        served.server.world.persist(Vec::new()).expect("stored");
        assert!(std::pin::pin!(writer.notified()).enable(), "the writer was not woken before the sync");
    });
}
