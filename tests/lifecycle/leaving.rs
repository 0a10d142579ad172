//! A node stops, is drained or leaves under load, and no request fails.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use starling_driver::{QueryOptions, Session, TlsOptions};
use starling_ring::ConsistencyLevel::Quorum;
use tokio::task::JoinSet;

use crate::faults::rounds;
use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, admin_ok, wait_until};
use crate::log::client::Client;

const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE ks.lists (k bigint PRIMARY KEY, l list<int>)",
    "CREATE TABLE ks.counters (k bigint PRIMARY KEY, n counter)",
    "CREATE TABLE ks.rows (k bigint PRIMARY KEY)",
];
/// Requests for which a coordinator depends on a particular replica. `#` stands for a new key.
const COORDINATED: [&str; 4] = [
    "UPDATE ks.counters SET n = n + 1 WHERE k = #",
    "INSERT INTO ks.rows (k) VALUES (#) IF NOT EXISTS",
    "BEGIN BATCH INSERT INTO ks.rows (k) VALUES (#); INSERT INTO ks.rows (k) VALUES (-#); APPLY BATCH",
    "SELECT k FROM ks.rows WHERE k = #",
];
/// The index of the node that goes.
const LAST: usize = 3;
const WRITERS_PER_SESSION: usize = 8;

/// Four nodes that take clients over TCP and QUIC.
struct Fixture {
    cluster: Cluster,
    authority: Authority,
    /// The number of appends so far. Each append has its own row.
    appends: Arc<AtomicI64>,
}

/// Ends the clients, also if the test panics.
struct EndOnDrop(Arc<AtomicBool>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Fixture {
    fn start(name: &str) -> Fixture {
        let mut cluster = Cluster::new(name);
        let authority = Authority::new(&cluster.folder().join("ca.crt"));
        for index in 0..=LAST {
            let mut node = cluster.prepare(&[]);
            let [certificate, key] = ["crt", "key"].map(|kind| cluster.folder().join(format!("{index}.{kind}")));
            authority.issue("a node", &[node.address.to_string()], For::Node, &certificate, &key);
            let files = format!("certificate: {}, private_key: {}", certificate.display(), key.display());
            node.set_environment(
                "STARLING_CLIENT_ENCRYPTION_OPTIONS",
                &format!("{{enabled: true, optional: true, {files}}}"),
            );
            node.set_environment("STARLING_NATIVE_TRANSPORT_QUIC", "true");
            cluster.add_prepared(node);
        }
        let mut client = Client::connect(cluster.address(0));
        for statement in SCHEMA {
            client.query(statement, Quorum).unwrap();
        }
        Fixture { cluster, authority, appends: Arc::default() }
    }

    /// Calls `act` while drivers write through all nodes, and other clients use only the first node. Fails if a request fails.
    async fn under_load(&mut self, act: impl FnOnce(&mut Cluster)) {
        let (first, last) = (self.cluster.address(0), self.cluster.address(LAST));
        let (end, mut clients) = (EndOnDrop(Arc::default()), JoinSet::new());
        let tcp = Session::builder([last.to_string()]).defaults(QueryOptions::default().consistency(Quorum));
        let quic = tcp.clone().tls(TlsOptions::new(&self.authority.certificate).unwrap()).quic();
        for builder in [tcp, quic] {
            let session = builder.connect().await.unwrap();
            for _ in 0..WRITERS_PER_SESSION {
                clients.spawn(append(session.clone(), self.appends.clone(), end.0.clone()));
            }
        }
        for statement in COORDINATED {
            let (first_key, end) = (self.appends.load(Ordering::Relaxed), end.0.clone());
            clients.spawn_blocking(move || repeat(first, statement, first_key, &end));
        }
        wait_until("both drivers write through the node", || {
            let busy = "SELECT transport FROM system_views.clients WHERE request_count > 30 ALLOW FILTERING";
            let transports = Client::connect(last).texts(busy).concat();
            ["tcp", "quic"].iter().all(|wanted| transports.iter().any(|transport| transport == wanted))
        });
        act(&mut self.cluster);
        let before = self.appends.load(Ordering::Relaxed);
        wait_until("the writes go on", || self.appends.load(Ordering::Relaxed) > before + 500);
        drop(end);
        assert_eq!(clients.join_all().await.concat(), [""; 0], "requests have failed");
    }

    async fn check_that_each_append_ran_once(&self) {
        let session = Session::builder([self.cluster.address(0).to_string()]);
        let session = session.defaults(QueryOptions::default().consistency(Quorum)).connect().await.unwrap();
        let lists: Vec<(Vec<i32>,)> = session.cql("SELECT l FROM ks.lists", ()).all().await.unwrap();
        println!("{} appends", lists.len());
        assert_eq!(lists.len() as i64, self.appends.load(Ordering::Relaxed));
        assert!(lists.iter().all(|(list,)| list.len() == 1));
    }
}

/// Appends to lists, which is not idempotent. Returns the errors.
async fn append(session: Session, appends: Arc<AtomicI64>, end: Arc<AtomicBool>) -> Vec<String> {
    let mut errors = Vec::new();
    while !end.load(Ordering::Relaxed) {
        let key = appends.fetch_add(1, Ordering::Relaxed);
        let written = session.cql("UPDATE ks.lists SET l = l + [1] WHERE k = ?", (key,)).run().await;
        errors.extend(written.err().map(|error| error.to_string()));
    }
    errors
}

/// Runs a statement through one node, without retries or request ids. Returns the errors.
fn repeat(address: Ipv4Addr, statement: &str, first_key: i64, end: &AtomicBool) -> Vec<String> {
    let mut client = Client::connect(address);
    let run = |key: i64| {
        std::thread::sleep(Duration::from_millis(1));
        let error = client.query(&statement.replace('#', &key.to_string()), Quorum).err()?;
        Some(format!("{statement}: {error:?}"))
    };
    (first_key..).take_while(|_| !end.load(Ordering::Relaxed)).filter_map(run).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sigterm_and_drain_fail_no_request() {
    let mut fixture = Fixture::start("leaving-sigterm");
    for _ in 0..rounds(2, 20) {
        fixture.under_load(|cluster| assert!(cluster.node(LAST).stop().success())).await;
        fixture.cluster.node(LAST).start();
    }
    fixture.under_load(|cluster| _ = admin_ok(cluster.address(LAST), &["drain"])).await;
    for node in fixture.cluster.nodes() {
        let log = std::fs::read_to_string(&node.stderr_path).unwrap();
        assert!(!log.contains("refused to accept"), "an orderly stop is no reason for a warning");
    }
    fixture.check_that_each_append_ran_once().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decommission_fails_no_request_and_exits_with_0() {
    let mut fixture = Fixture::start("leaving-decommission");
    for round in 0..rounds(2, 20) {
        let (node, has_name) = (fixture.cluster.node(LAST), round % 2 == 1);
        if round > 0 {
            std::fs::remove_dir_all(&node.data_dir).unwrap();
            match has_name {
                true => node.set_environment("STARLING_NODE_NAME", "last"),
                false => node.remove_environment("STARLING_NODE_NAME"),
            }
            node.start();
        }
        let decommission = |cluster: &mut Cluster| {
            let node = cluster.node(LAST);
            admin_ok(node.address, &["decommission"]);
            // A node with a name waits to be stopped.
            let status = if has_name { node.stop() } else { node.wait() };
            assert!(status.success(), "{status}");
        };
        fixture.under_load(decommission).await;
    }
    fixture.check_that_each_append_ran_once().await;
}
