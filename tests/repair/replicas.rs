//! Two nodes with a replica each of one table, and rows that only one of them gets.

use std::sync::Arc;

use starling_driver::{ConsistencyLevel, QueryOptions, Session, SessionOptions, Value};
use starling_ring::Token;
use tokio::task::JoinSet;

use crate::harness::{Cluster, Exposition, Node, http, http_get, wait_until};

/// Requests under way at a time.
const WRITERS: usize = 64;
/// Bytes of a row's value: with its key and what is stored beside it a row takes some 300.
const VALUE_BYTES: usize = 270;

/// Whether the large sizes are asked for.
pub fn is_full() -> bool {
    std::env::var_os("STARLING_FULL_TESTS").is_some()
}

pub struct Replicas {
    pub cluster: Cluster,
    runtime: tokio::runtime::Runtime,
}

/// Counters of both nodes together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Bytes of all messages of comparisons.
    pub bytes: f64,
    pub row_bytes: f64,
    pub rows: f64,
    pub rows_hashed: f64,
    pub leaves_hashed: f64,
    pub leaves_differing: f64,
    pub cpu_s: f64,
}

impl Counters {
    pub fn since(self, before: Counters) -> Counters {
        Counters {
            bytes: self.bytes - before.bytes,
            row_bytes: self.row_bytes - before.row_bytes,
            rows: self.rows - before.rows,
            rows_hashed: self.rows_hashed - before.rows_hashed,
            leaves_hashed: self.leaves_hashed - before.leaves_hashed,
            leaves_differing: self.leaves_differing - before.leaves_differing,
            cpu_s: self.cpu_s - before.cpu_s,
        }
    }
}

impl Replicas {
    /// Two nodes that keep no hints, and compare themselves when one is back or somebody asks.
    pub fn new(name: &str, settings: &[(&str, &str)]) -> Replicas {
        let mut cluster = Cluster::new(name);
        for _ in 0..2 {
            let mut node = cluster.prepare(&[]);
            node.set_environment("STARLING_HINTED_HANDOFF_ENABLED", "false");
            node.set_environment("STARLING_ANTI_ENTROPY_INTERVAL", "1d");
            settings.iter().for_each(|(name, value)| node.set_environment(name, value));
            cluster.add_prepared(node);
        }
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let replicas = Replicas { cluster, runtime };
        replicas.change(&[
            "CREATE KEYSPACE sync WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
            "CREATE TABLE sync.rows (k bigint PRIMARY KEY, v text)",
        ]);
        replicas
    }

    /// Changes the schema.
    pub fn change(&self, statements: &[&str]) {
        self.runtime.block_on(async {
            let session = self.session().await;
            for statement in statements {
                session.query(statement, &[], &QueryOptions::default()).await.unwrap();
            }
        });
    }

    async fn session(&self) -> Session {
        let first = self.cluster.nodes()[0].address.to_string();
        Session::connect(vec![first], SessionOptions::default()).await.unwrap()
    }

    /// Writes these rows, or deletes them, through the first node.
    pub fn write(&self, keys: &[i64], version: Option<u32>, level: ConsistencyLevel) {
        self.runtime.block_on(async {
            let session = self.session().await;
            let statement = match version {
                Some(_) => "INSERT INTO sync.rows (k, v) VALUES (?, ?)",
                None => "DELETE FROM sync.rows WHERE k = ?",
            };
            let statement = Arc::new(session.prepare(statement).await.unwrap());
            let keys: Arc<[i64]> = keys.into();
            let mut writers = JoinSet::new();
            for writer in 0..WRITERS {
                let (session, statement, keys) = (session.clone(), statement.clone(), keys.clone());
                writers.spawn(async move {
                    for key in keys.iter().skip(writer).step_by(WRITERS) {
                        let mut values = vec![Value::BigInt(*key)];
                        values.extend(version.map(|version| Value::Text(value(*key, version))));
                        session
                            .execute(&statement, &values, &QueryOptions::default().consistency(level))
                            .await
                            .unwrap();
                    }
                });
            }
            while let Some(written) = writers.join_next().await {
                written.unwrap();
            }
        });
    }

    /// The second node is away while this is done.
    pub fn without_second(&mut self, act: impl FnOnce(&Replicas)) {
        self.cluster.node(1).kill();
        let first = self.cluster.nodes()[0].address;
        wait_until("the death is seen", || Exposition::of(first).value("starling_members_alive") == Some(1.0));
        act(self);
        self.cluster.node(1).start();
        wait_until("the return is seen", || Exposition::of(first).value("starling_members_alive") == Some(2.0));
    }

    pub fn counters(&self) -> Counters {
        Self::counters_of(self.cluster.nodes())
    }

    /// Bytes that were copied to new replicas, once all of them have theirs.
    pub fn moved_bytes(&self) -> Option<f64> {
        let pages: Vec<_> = self.cluster.nodes().iter().map(|node| Exposition::of(node.address)).collect();
        let is_settled = pages.iter().all(|page| page.value("starling_ranges_moving") == Some(0.0));
        is_settled.then(|| pages.iter().map(|page| page.value("starling_stream_received_bytes_total").unwrap()).sum())
    }

    /// Those of the first node alone: the second's begin anew when it is started again.
    pub fn counters_of_first(&self) -> Counters {
        Self::counters_of(&self.cluster.nodes()[..1])
    }

    fn counters_of(nodes: &[Node]) -> Counters {
        nodes.iter().map(|node| Exposition::of(node.address)).fold(Counters::default(), |all, page| {
            let value = |name: &str| page.value(&format!("starling_anti_entropy_{name}")).unwrap();
            Counters {
                bytes: all.bytes + page.sum("starling_internode_received_bytes_total", &[("kind", "sync")]),
                row_bytes: all.row_bytes + value("row_bytes_total"),
                rows: all.rows + page.sum("starling_anti_entropy_rows_total", &[]),
                rows_hashed: all.rows_hashed + value("rows_hashed_total"),
                leaves_hashed: all.leaves_hashed + value("leaves_hashed_total"),
                leaves_differing: all.leaves_differing + value("leaves_differing_total"),
                cpu_s: all.cpu_s + value("cpu_seconds_total"),
            }
        })
    }

    /// Asks the first node to compare now, and waits until both are equal.
    pub fn compare(&self) {
        let first = self.cluster.nodes()[0].address;
        let (code, begun) = http(first, "POST", "/v1/repair?keyspace=sync", "").unwrap();
        assert_eq!(code, 200, "{begun}");
        let begun: serde_json::Value = serde_json::from_str(&begun).unwrap();
        wait_until("the replicas are equal", || {
            let path = format!("/v1/repair/progress?keyspace=sync&since_us={}", begun["since_us"]);
            let progress: serde_json::Value = serde_json::from_str(&http_get(first, &path).unwrap().1).unwrap();
            assert_eq!(progress["comparisons"], 1);
            progress["done"] == 1
        });
    }

    /// What the second node says by itself of these rows: each value by its key.
    pub fn read_second_alone(&mut self, keys: &[i64]) -> Vec<Option<String>> {
        self.cluster.node(0).kill();
        let second = self.cluster.nodes()[1].address;
        wait_until("the death is seen", || Exposition::of(second).value("starling_members_alive") == Some(1.0));
        let found = self.runtime.block_on(async {
            let session = Session::connect(vec![second.to_string()], SessionOptions::default()).await.unwrap();
            let select = session.prepare("SELECT v FROM sync.rows WHERE k = ?").await.unwrap();
            let mut found = Vec::new();
            for key in keys {
                let options = QueryOptions::default().consistency(ConsistencyLevel::One);
                let rows = session.execute(&select, &[Value::BigInt(*key)], &options).await.unwrap();
                found.push(rows.first().map(|row| row.get::<String>("v").unwrap()));
            }
            found
        });
        self.cluster.node(0).start();
        found
    }
}

/// The value of a row in a version of it.
pub fn value(key: i64, version: u32) -> String {
    let mixed = (key as u64 ^ (u64::from(version) << 40)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    format!("{mixed:016x}").repeat(VALUE_BYTES / 16)
}

/// Of these keys as many as asked for that lie beside each other, as tokens go.
pub fn neighbours(all: i64, count: usize) -> Vec<i64> {
    let mut keys: Vec<(Token, i64)> = (0..all).map(|key| (Token::from_key(&key.to_be_bytes()), key)).collect();
    keys.sort_unstable();
    keys.into_iter().skip(all as usize / 3).take(count).map(|(_, key)| key).collect()
}
