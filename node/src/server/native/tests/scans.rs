//! Scans, other long reads and disk reads run on separate thread pools, and delay neither gossip nor short requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_assembly::{NodeConfig, PendingRead};
use starling_cluster::LogPosition;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{OperationId, ReplyTo};
use starling_ring::{HostId, Token};
use starling_settings::Settings;
use starling_storage::model::{ReadCommand, ReadTarget, TableId, TableRef};
use uuid::Uuid;

use super::fixture::{query, rows, serve, serve_from, until, with_timeout};
use super::gated_engine::GatedEngine;
use crate::server::platform::world::read_pool::default_threads;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gossip_and_point_reads_continue_during_scans() {
    let engine = GatedEngine::open();
    // The read timeout is longer than the gate's timeout, after which the test fails.
    let served = serve_from(with_timeout(600_000), engine.clone()).await;
    let mut reader = served.client().await;
    reader.query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)").await;
    engine.set_shut(true);
    // More scans than the runtime or the pool has threads.
    let mut scanners = Vec::new();
    for _ in 0..default_threads() + 2 {
        let mut scanner = served.client().await;
        scanner.send(&query("SELECT k FROM ks.t")).await;
        scanners.push(scanner);
    }
    until("all pool threads run a scan", || engine.waiting.load(Ordering::Relaxed) == default_threads()).await;
    let rounds = served.server.node.epoch_log.gossip_rounds();
    until("gossip has run two more rounds", || served.server.node.epoch_log.gossip_rounds() >= rounds + 2).await;
    assert!(matches!(reader.query("SELECT v FROM ks.t WHERE k = 1").await, Response::Rows(_)));
    assert_eq!(engine.waiting.load(Ordering::Relaxed), default_threads(), "the scans are still blocked");
    engine.set_shut(false);
    for mut scanner in scanners {
        let answer = scanner.frame().await.1.response;
        assert!(matches!(answer, Response::Rows(_)), "{answer:?}");
    }
    assert!(!engine.gate_timed_out.load(Ordering::Relaxed), "scans blocked the runtime");
}

#[tokio::test]
async fn only_long_reads_move_to_the_scan_pool() {
    let engine = GatedEngine::open();
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let deferred = || served.server.world.readers.read().done;
    let mut client = served.client().await;
    client.query("CREATE TABLE ks.wide (k int, c int, PRIMARY KEY (k, c))").await;
    for c in 0..400 {
        client.query(&format!("INSERT INTO ks.wide (k, c) VALUES (1, {c})")).await;
    }
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 AND c = 7").await, 1);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 AND c < 250").await, 250);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 LIMIT 200").await, 200);
    assert_eq!(deferred(), 0);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1").await, 400);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 ORDER BY c DESC LIMIT 300").await, 300);
    until("two long slices were deferred", || deferred() == 2).await;
    // A multi-partition read defers its remaining partitions once it has run for too long. On a busy machine, that can
    // also happen to this fast read.
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k IN (1, 2, 3) AND c < 9").await, 9);
    for k in 1..4 {
        client.query(&format!("INSERT INTO ks.t (k, v) VALUES ({k}, 0x01)")).await;
    }
    engine.is_slow.store(true, Ordering::Relaxed);
    assert_eq!(rows(&mut client, "SELECT v FROM ks.t WHERE k IN (1, 2, 3)").await, 3);
    until("the remaining partitions were deferred", || deferred() >= 3).await;
}

#[tokio::test]
async fn disk_reads_run_concurrently_and_do_not_block_other_requests() {
    let engine = GatedEngine::open();
    let served = serve_from(with_timeout(600_000), engine.clone()).await;
    let (world, mut client) = (&served.server.world, served.client().await);
    client.query("CREATE TABLE ks.wide (k int, c int, PRIMARY KEY (k, c))").await;
    for c in 0..300 {
        client.query(&format!("INSERT INTO ks.wide (k, c) VALUES (1, {c})")).await;
    }
    engine.is_cold.store(true, Ordering::Relaxed);
    engine.set_shut(true);
    let threads = usize::from(Settings::default().concurrent_reads);
    for _ in 0..threads + 3 {
        client.send(&query("SELECT c FROM ks.wide WHERE k = 1 LIMIT 5")).await;
    }
    until("all disk read threads are blocked", || engine.waiting.load(Ordering::Relaxed) == threads).await;
    client.query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)").await;
    assert_eq!(rows(&mut client, "SELECT v FROM ks.t WHERE k = 1").await, 1);
    assert_eq!(world.disk_readers.read().waiting, 3);
    engine.set_shut(false);
    for _ in 0..threads + 3 {
        let answer = client.frame().await.1.response;
        assert!(matches!(&answer, Response::Rows(found) if found.rows.len() == 5), "{answer:?}");
    }
    assert_eq!(world.readers.read().done, 0);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1").await, 300);
    until("the long read has moved to the scan pool", || world.readers.read().done == 1).await;
    assert!(!engine.gate_timed_out.load(Ordering::Relaxed), "disk reads blocked the runtime");
}

#[tokio::test]
async fn a_long_read_that_panics_times_out_and_does_not_affect_other_reads() {
    let engine = GatedEngine::open();
    let served = serve_from(with_timeout(500), engine.clone()).await;
    let mut client = served.client().await;
    for _ in 0..default_threads() + 1 {
        engine.panics_left.store(1, Ordering::Relaxed);
        let answer = client.ask(&query("SELECT k FROM ks.t")).await;
        assert!(matches!(answer, Response::Error(CqlError::ReadTimeout { .. })), "{answer:?}");
    }
    for _ in 0..40 {
        // A busy machine may need longer than the timeout.
        if let Response::Rows(rows) = client.ask(&query("SELECT k FROM ks.t")).await {
            return assert!(rows.rows.is_empty());
        }
    }
    panic!("the panics have killed the pool's threads");
}

#[tokio::test]
async fn a_deferred_read_is_dropped_after_its_timeout() {
    let served = serve(with_timeout(0)).await;
    let node = &served.server.node;
    for (number, coordinator) in [node.host_id(), HostId(Uuid::from_u128(9))].into_iter().enumerate() {
        let reply_to = ReplyTo { operation: OperationId(1), leg: 0 };
        let command = Arc::new(scan());
        node.on_pending_read(&PendingRead {
            ranges: None,
            coordinator,
            reply_to,
            command,
            digest_only: false,
            live_only: false,
            came_us: 0,
            position: LogPosition::ZERO,
        });
        assert_eq!(node.metrics().late_reads.load(Ordering::Relaxed), number as u64 + 1);
    }
}

pub fn scan() -> ReadCommand {
    ReadCommand {
        table: TableRef { id: TableId(1), incarnation: 0 },
        has_clustering: false,
        gc_grace_s: 0,
        now_s: 0,
        target: ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX },
        slices: Vec::new(),
        reversed: false,
        row_limit: 1,
        per_partition_limit: 1,
        size_limit_bytes: 1,
        resume: None,
        narrowing: None,
    }
}
