//! Scans and searches ask all nodes at once, and EXPLAIN shows which index the replicas choose.

use starling_ring::Token;

use super::{create_keyspace, metric, numbers, plan, run, wait_until_all_are_up, wait_until_all_built, write_all};
use crate::harness::Cluster;

const SCHEMA: [&str; 4] = [
    "CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, status int, email int, v vector<float, 2>)",
    "CREATE INDEX IF NOT EXISTS ON ks.t (status)",
    "CREATE INDEX IF NOT EXISTS ON ks.t (email)",
    "CREATE INDEX IF NOT EXISTS ON ks.t (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
];

fn loaded(name: &str, nodes: usize, rows: i32) -> Cluster {
    let cluster = Cluster::of(name, nodes);
    wait_until_all_are_up(&cluster);
    create_keyspace(cluster.address(0), 1);
    run(cluster.address(0), SCHEMA);
    cluster.nodes().iter().for_each(|node| wait_until_all_built(node.address, 3));
    let insert = |k| format!("INSERT INTO ks.t (k, status, email, v) VALUES ({k}, 1, {k}, [{k}, 0])");
    write_all(cluster.address(0), (0..rows).map(insert));
    cluster
}

#[test]
fn a_query_on_many_ranges_takes_few_rounds() {
    let cluster = loaded("indexes-rounds", 4, 200);
    let address = cluster.address(0);
    let mut all: Vec<i32> = (0..200).collect();
    all.sort_by_key(|k| Token::from_key(&k.to_be_bytes()));
    for (cql, expected, rounds_max) in [
        ("SELECT k FROM ks.t", &all[..], 3.0),
        ("SELECT k FROM ks.t LIMIT 30", &all[..30], 3.0),
        ("SELECT max(k) FROM ks.t", &[199], 3.0),
        ("SELECT k FROM ks.t WHERE status = 1 AND email = 7", &[7], 2.0),
        ("SELECT k FROM ks.t WHERE email = 777", &[], 1.0),
        ("SELECT k FROM ks.t ORDER BY v ANN OF [50.1, 0] LIMIT 3", &[50, 51, 49], 2.0),
        ("SELECT k FROM ks.t WHERE email > 60 ORDER BY v ANN OF [50, 0] LIMIT 2", &[61, 62], 2.0),
    ] {
        let before = metric(address, "starling_range_read_rounds_total");
        assert_eq!(numbers(address, cql), expected, "{cql}");
        let rounds = metric(address, "starling_range_read_rounds_total") - before;
        assert!((1.0..=rounds_max).contains(&rounds), "{cql}: {rounds} rounds");
    }
    assert_eq!(numbers(address, "SELECT k FROM ks.t WHERE status = 1"), all);
}

#[test]
fn explain_shows_the_choice() {
    let cluster = loaded("indexes-explain", 1, 1_000);
    for (cql, expected) in [
        ("EXPLAIN SELECT k FROM ks.t WHERE status = 1 AND email = 7", "index: t_email_idx finds the candidates"),
        ("EXPLAIN SELECT k FROM ks.t WHERE email > 990 AND status = 1", "against t_status_idx"),
        ("EXPLAIN SELECT k FROM ks.t WHERE status = 1", "a scan is cheaper"),
        ("EXPLAIN SELECT k FROM ks.t WHERE status = 1 LIMIT 5", "index: t_status_idx finds the candidates"),
        ("EXPLAIN SELECT k FROM ks.t WHERE email = 7 ORDER BY v ANN OF [1, 0] LIMIT 1", "selective filter"),
        ("EXPLAIN ANALYZE SELECT k FROM ks.t WHERE status = 1 AND email = 7", "1 index lookup: by t_email_idx"),
    ] {
        let plan = plan(cluster.address(0), cql);
        assert!(plan.contains(expected), "{cql}:\n{plan}");
    }
}
