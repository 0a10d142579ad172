//! Scans, other long reads and reads of the disk run on threads of their own, and delay neither gossip nor short requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::{HostId, Token};
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Durability, Engine, EngineError, EngineSize, Snapshot, Space};
use starling_storage::model::{ReadCommand, ReadTarget, TableId, TableRef};
use tokio::sync::Notify;
use uuid::Uuid;

use super::fixture::{Client, query, serve, serve_from, until};
use crate::assembly::{NodeConfig, PendingRead, Platform};
use crate::cluster::LogPosition;
use crate::message::{OperationId, ReplyTo};
use crate::server::read_pool::default_threads;
use crate::server::wakeups;
use crate::settings::{self, Settings};

/// Scans that wait for this long have blocked everything else, and the test fails.
const PATIENCE: Duration = Duration::from_secs(30);

/// Time of a lookup in the slow engine: longer than a read may take on the runtime's threads.
const SLOW_LOOKUP: Duration = Duration::from_micros(2_500);

/// A configuration with these timeouts for reads, in milliseconds.
fn with_timeout(ms: u64) -> NodeConfig {
    let timeout = settings::Duration { ms };
    let settings = Settings { read_request_timeout: timeout, range_request_timeout: timeout, ..Settings::default() };
    settings.into()
}

/// An engine in memory whose snapshots block while the gate is shut. Scans need snapshots, reads of single rows do not.
struct GatedEngine {
    inner: MemoryEngine,
    is_slow: AtomicBool,
    slow_lookups: AtomicUsize,
    /// Lookups by a thread that gathers its wake-ups.
    gathering_lookups: AtomicUsize,
    /// Whether snapshots need the disk.
    is_cold: AtomicBool,
    panics_left: AtomicUsize,
    is_shut: Mutex<bool>,
    opened: Condvar,
    waiting: AtomicUsize,
    lost_patience: AtomicBool,
}

impl GatedEngine {
    fn open() -> Arc<Self> {
        Arc::new(GatedEngine {
            inner: MemoryEngine::new(MemorySettings::default()),
            is_slow: AtomicBool::new(false),
            slow_lookups: AtomicUsize::new(0),
            gathering_lookups: AtomicUsize::new(0),
            is_cold: AtomicBool::new(false),
            panics_left: AtomicUsize::new(0),
            is_shut: Mutex::new(false),
            opened: Condvar::new(),
            waiting: AtomicUsize::new(0),
            lost_patience: AtomicBool::new(false),
        })
    }

    fn set_shut(&self, is_shut: bool) {
        *self.is_shut.lock() = is_shut;
        self.opened.notify_all();
    }
}

impl Engine for GatedEngine {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        self.inner.write(batch, durability)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.gathering_lookups.fetch_add(usize::from(wakeups::is_gathering()), Ordering::Relaxed);
        if self.is_slow.load(Ordering::Relaxed) {
            self.slow_lookups.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(SLOW_LOOKUP);
        }
        self.inner.get(space, key)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        let planted = self.panics_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        assert!(planted.is_err(), "planted");
        let mut is_shut = self.is_shut.lock();
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let waited = self.opened.wait_while_for(&mut is_shut, |is_shut| *is_shut, PATIENCE);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        self.lost_patience.fetch_or(waited.timed_out(), Ordering::Relaxed);
        drop(is_shut);
        self.inner.snapshot()
    }

    fn snapshot_cached(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        if self.is_cold.load(Ordering::Relaxed) { Err(EngineError::NotCached) } else { self.inner.snapshot() }
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.inner.sync()
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.inner.flush()
    }

    fn compact(&self) -> Result<(), EngineError> {
        self.inner.compact()
    }

    fn size(&self) -> EngineSize {
        self.inner.size()
    }

    fn failure(&self) -> Option<EngineError> {
        self.inner.failure()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gossip_and_point_reads_go_on_while_scans_read() {
    let engine = GatedEngine::open();
    // The timeout is longer than the time after which the test fails.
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
    until("scans read", || engine.waiting.load(Ordering::Relaxed) == default_threads()).await;
    let rounds = served.server.node.log.gossip_rounds();
    until("gossip goes on", || served.server.node.log.gossip_rounds() >= rounds + 2).await;
    assert!(matches!(reader.query("SELECT v FROM ks.t WHERE k = 1").await, Response::Rows(_)));
    assert_eq!(engine.waiting.load(Ordering::Relaxed), default_threads(), "the scans read all the while");
    engine.set_shut(false);
    for mut scanner in scanners {
        let answer = scanner.frame().await.1.response;
        assert!(matches!(answer, Response::Rows(_)), "{answer:?}");
    }
    assert!(!engine.lost_patience.load(Ordering::Relaxed), "scans held the runtime up");
}

async fn rows(client: &mut Client, text: &str) -> usize {
    match client.query(text).await {
        Response::Rows(rows) => rows.rows.len(),
        other => panic!("{text}: {other:?}"),
    }
}

#[tokio::test]
async fn only_long_reads_change_threads() {
    let engine = GatedEngine::open();
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let put_off = || served.server.world.readers.read().done;
    let mut client = served.client().await;
    client.query("CREATE TABLE ks.wide (k int, c int, PRIMARY KEY (k, c))").await;
    for c in 0..400 {
        client.query(&format!("INSERT INTO ks.wide (k, c) VALUES (1, {c})")).await;
    }
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 AND c = 7").await, 1);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 AND c < 250").await, 250);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 LIMIT 200").await, 200);
    assert_eq!(put_off(), 0);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1").await, 400);
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k = 1 ORDER BY c DESC LIMIT 300").await, 300);
    until("two long slices", || put_off() == 2).await;
    // In a read of many partitions, the rest is deferred once it has taken long, which can also happen on a busy
    // machine.
    assert_eq!(rows(&mut client, "SELECT c FROM ks.wide WHERE k IN (1, 2, 3) AND c < 9").await, 9);
    for k in 1..4 {
        client.query(&format!("INSERT INTO ks.t (k, v) VALUES ({k}, 0x01)")).await;
    }
    engine.is_slow.store(true, Ordering::Relaxed);
    assert_eq!(rows(&mut client, "SELECT v FROM ks.t WHERE k IN (1, 2, 3)").await, 3);
    until("the second and the third", || put_off() >= 3).await;
}

#[tokio::test]
async fn reads_wait_for_the_disk_side_by_side_and_hold_up_no_others() {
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
    until("all threads wait", || engine.waiting.load(Ordering::Relaxed) == threads).await;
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
    until("the long one has gone to the other threads", || world.readers.read().done == 1).await;
    assert!(!engine.lost_patience.load(Ordering::Relaxed), "the disk held the runtime up");
}

#[tokio::test]
async fn a_long_read_that_panics_is_answered_and_takes_no_other_with_it() {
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
    panic!("the threads have ended");
}

#[tokio::test]
async fn a_read_that_nobody_waits_for_any_more_is_dropped() {
    let served = serve(with_timeout(0)).await;
    let node = &served.server.node;
    for (number, coordinator) in [node.host_id(), HostId(Uuid::from_u128(9))].into_iter().enumerate() {
        let reply_to = ReplyTo { operation: OperationId(1), leg: 0 };
        let command = Arc::new(scan());
        node.on_pending_read(&PendingRead {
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
    }
}

/// Client and node have one thread, so the client sees what was answered when a turn ended.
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
async fn what_would_wait_too_long_is_refused_at_once_and_other_clients_are_answered() {
    let engine = GatedEngine::open();
    let served = serve_from(NodeConfig::default(), engine.clone()).await;
    let (mut greedy, mut modest) = (served.client().await, served.client().await);
    engine.is_slow.store(true, Ordering::Relaxed);
    // More than two seconds of work.
    let ask = query("SELECT * FROM ks.t WHERE k = 1");
    for _ in 0..1_000 {
        greedy.send(&ask).await;
    }
    let overloaded = &served.server.figures.overloaded;
    let mut sent = 1_000;
    while overloaded.load(Ordering::Relaxed) == 0 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        greedy.send(&ask).await;
        sent += 1;
        assert!(sent < 1_040, "none of {sent} was refused");
    }
    assert!(matches!(modest.ask(&ask).await, Response::Rows(_)), "it has not asked for much");
    let mut answered = 0;
    let refusal = loop {
        match greedy.frame().await.1.response {
            Response::Rows(_) => answered += 1,
            other => break other,
        }
    };
    assert!(matches!(refusal, Response::Error(CqlError::Overloaded(_))), "{refusal:?}");
    assert!(answered < 1_000, "the refusal waited for all others");
    engine.is_slow.store(false, Ordering::Relaxed);
    for _ in answered + 1..sent {
        greedy.frame().await;
    }
    assert!(matches!(greedy.ask(&ask).await, Response::Rows(_)), "there is time again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_burst_that_would_miss_its_deadline_is_refused() {
    // Ten seconds of work, all of which has come before the node knows its speed.
    const REQUESTS: usize = 4_000;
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

#[tokio::test]
async fn on_a_full_node_each_connection_has_its_share_and_the_rest_is_refused() {
    let (engine, mut config) = (GatedEngine::open(), with_timeout(600_000));
    config.settings.native_transport_max_concurrent_requests = 16;
    let served = serve_from(config, engine.clone()).await;
    let (mut greedy, mut other, server) = (served.client().await, served.client().await, &served.server);
    until("only these are connected", || server.figures.connections.load(Ordering::Relaxed) == 2).await;
    let (scan, under_way) = (query("SELECT k FROM ks.t"), || server.under_way.load(Ordering::Relaxed));
    engine.set_shut(true);
    let mut sent = 0;
    while server.figures.overloaded.load(Ordering::Relaxed) == 0 {
        greedy.send(&scan).await;
        tokio::time::sleep(Duration::from_millis(25)).await;
        sent += 1;
        assert!(sent < 200, "none was refused");
    }
    assert!(matches!(greedy.frame().await.1.response, Response::Error(CqlError::Overloaded(_))));
    assert_eq!(under_way(), 16);
    assert_eq!(rows(&mut other, "SELECT v FROM ks.t WHERE k = 1").await, 0);
    for _ in 0..12 {
        other.send(&scan).await;
    }
    until("the other has its half", || under_way() == 16 + 8).await;
    engine.set_shut(false);
    for _ in 0..12 {
        assert!(matches!(other.frame().await.1.response, Response::Rows(_)));
    }
    for _ in 1..sent {
        greedy.frame().await;
    }
    until("all have ended", || under_way() == 0).await;
}

#[tokio::test]
async fn the_answers_of_a_turn_wake_their_writer_together() {
    let engine = GatedEngine::open();
    let mut client = serve_from(NodeConfig::default(), engine.clone()).await.client().await;
    let before = engine.gathering_lookups.load(Ordering::Relaxed);
    client.query("SELECT * FROM ks.t WHERE k = 1").await;
    assert_eq!(engine.gathering_lookups.load(Ordering::Relaxed), before + 1);
}

#[tokio::test]
async fn no_answer_waits_for_a_sync_of_the_cluster_records() {
    let (served, writer) = (serve(NodeConfig::default()).await, Arc::<Notify>::default());
    wakeups::gather(|| {
        wakeups::wake(&writer);
        served.server.world.persist(Vec::new()).expect("stored");
        assert!(std::pin::pin!(writer.notified()).enable(), "it is not woken");
    });
}
