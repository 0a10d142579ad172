//! A cluster of the release before is upgraded node by node, with clients at work: no request fails.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_driver::{ConsistencyLevel, QueryOptions, Session, SessionOptions, Value};
use starling_format::FormatVersion;
use tokio::task::JoinSet;

use super::{downgrade, released_format_version, upgrade};
use crate::harness::{Cluster, http_get, wait_until, wait_until_async};
use crate::membership::spliced;

/// The first format version with user-defined types.
const TYPES_SINCE: u8 = 6;
const CLIENTS: i64 = 8;
const KEYS: i64 = 400;
/// Requests that each mixture of releases serves before the next node is upgraded.
const REQUESTS_EACH: i64 = 500;
/// Between two requests of a client.
const PAUSE: Duration = Duration::from_millis(2);

/// Clients that write a row and read it back, each its own rows, until they are told to end.
struct Load {
    clients: JoinSet<()>,
    end: Arc<AtomicBool>,
    done: Arc<AtomicI64>,
    failures: Arc<Mutex<Vec<String>>>,
    written: Arc<Mutex<BTreeMap<i64, i64>>>,
}

impl Load {
    fn start(session: &Session) -> Load {
        let mut load = Load {
            clients: JoinSet::new(),
            end: Arc::default(),
            done: Arc::default(),
            failures: Arc::default(),
            written: Arc::default(),
        };
        for client in 0..CLIENTS {
            let (session, end, done) = (session.clone(), load.end.clone(), load.done.clone());
            let (failures, written) = (load.failures.clone(), load.written.clone());
            load.clients.spawn(async move {
                for round in 0.. {
                    if end.load(Ordering::Relaxed) {
                        return;
                    }
                    let key = client + CLIENTS * (round % (KEYS / CLIENTS));
                    match write_and_read(&session, key, round).await {
                        Ok(()) => _ = written.lock().unwrap().insert(key, round),
                        Err(failure) => failures.lock().unwrap().push(failure),
                    }
                    done.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
        load
    }

    async fn serve_some(&self) {
        let from = self.done.load(Ordering::Relaxed);
        wait_until_async("requests are served", async || self.done.load(Ordering::Relaxed) >= from + REQUESTS_EACH)
            .await;
    }

    async fn finish(self) -> (Vec<String>, BTreeMap<i64, i64>) {
        self.end.store(true, Ordering::Relaxed);
        self.clients.join_all().await;
        (std::mem::take(&mut self.failures.lock().unwrap()), std::mem::take(&mut self.written.lock().unwrap()))
    }
}

fn quorum() -> QueryOptions {
    QueryOptions::default().consistency(ConsistencyLevel::Quorum).idempotent()
}

async fn read(session: &Session, key: i64) -> Result<i64, String> {
    let result = session.query("SELECT v FROM upgraded.rows WHERE k = ?", &[Value::BigInt(key)], &quorum()).await;
    let result = result.map_err(|error| format!("reading {key}: {error}"))?;
    let row = result.first().ok_or_else(|| format!("{key} is not there"))?;
    row.get("v").map_err(|error| error.to_string())
}

async fn write_and_read(session: &Session, key: i64, value: i64) -> Result<(), String> {
    let values = [Value::BigInt(key), Value::BigInt(value)];
    let written = session.query("INSERT INTO upgraded.rows (k, v) VALUES (?, ?)", &values, &quorum()).await;
    written.map_err(|error| format!("writing {key}: {error}"))?;
    match read(session, key).await? {
        found if found == value => Ok(()),
        found => Err(format!("{key} is {found}, not {value}")),
    }
}

fn is_raised(cluster: &Cluster, index: usize) -> bool {
    http_get(cluster.address(index), "/v1/log").is_some_and(|(_, log)| log.contains("format-version"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_upgraded_one_by_one_without_a_failed_request() {
    let mut cluster = Cluster::new("upgrade");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        downgrade(&mut node);
        cluster.add_prepared(node);
    }
    let session = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap();
    for statement in [
        "CREATE KEYSPACE upgraded WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE upgraded.rows (k bigint PRIMARY KEY, v bigint)",
    ] {
        session.query(statement, &[], &QueryOptions::default()).await.unwrap();
    }
    let load = Load::start(&session);
    let create_type = async || session.query("CREATE TYPE upgraded.later (a int)", &[], &QueryOptions::default()).await;
    for index in 0..3 {
        load.serve_some().await;
        if released_format_version() < TYPES_SINCE {
            let refusal = create_type().await.unwrap_err().to_string();
            assert!(refusal.contains("Upgrade all nodes first") || refusal.contains("not supported yet"), "{refusal}");
        }
        assert!(!is_raised(&cluster, index), "an older release is still there");
        assert!(cluster.node(index).stop().success());
        load.serve_some().await;
        upgrade(cluster.node(index));
        cluster.node(index).start();
    }
    let has_newer_format = released_format_version() < FormatVersion::NEWEST.number();
    if has_newer_format {
        wait_until("the newer format is written", || (0..3).all(|index| is_raised(&cluster, index)));
    }
    create_type().await.unwrap();
    session.query("ALTER TABLE upgraded.rows ADD later text", &[], &QueryOptions::default()).await.unwrap();
    load.serve_some().await;
    let (failures, written) = load.finish().await;
    assert!(failures.is_empty(), "{} requests failed: {failures:#?}", failures.len());
    for (key, value) in written {
        assert_eq!(read(&session, key).await, Ok(value));
    }
    // A node can go back to the older release only if the format has not changed.
    cluster.node(2).stop();
    downgrade(cluster.node(2));
    if has_newer_format {
        let said = cluster.node(2).refused();
        assert!(said.contains("format") || said.contains("damaged"), "{said}");
    } else {
        cluster.node(2).start();
    }
}

#[test]
fn a_node_joins_from_the_release_before() {
    let mut cluster = Cluster::with_long_timeouts("join-released");
    let mut first = spliced::prepare(&cluster);
    // Clusters of the first format versions cannot move data.
    match released_format_version() {
        ..3 => first.set_environment("STARLING_FORMAT_VERSION_MAX", "7"),
        _ => downgrade(&mut first),
    }
    let expected = spliced::load(cluster.add_prepared(first).address);
    let mut joiner = spliced::prepare(&cluster);
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    spliced::check_copy(&mut cluster, &expected);
    assert_eq!(spliced::spliced_bytes(joiner) > 0.0, released_format_version() >= 8);
}
