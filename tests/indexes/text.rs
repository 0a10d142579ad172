//! Text search on real nodes.

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::{All, Serial};

use super::{
    ask, assert_indexes_are_complete, create_keyspace, keys_where, numbers, plan, run, wait_until_all_are_up,
    wait_until_built, write_all,
};
use crate::harness::{Cluster, wait_until};
use crate::log::client::Client;

const TABLE: &str = "CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, body text)";
const INDEX: &str =
    "CREATE INDEX IF NOT EXISTS by_body ON ks.t (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'}";
const BEST: &str = "SELECT k FROM ks.t ORDER BY body BM25 OF 'green teas' LIMIT 3";

#[test]
fn a_search_sees_the_writes_that_its_coordinator_has_missed() {
    let mut cluster = Cluster::with_long_timeouts("indexes-text").with_nodes(3);
    let [first, third] = [0, 2].map(|number| cluster.node(number).address);
    create_keyspace(first, 3);
    run(first, [TABLE, INDEX]);
    // The shorter a text is, the higher it ranks.
    let body =
        |k: usize| format!("{} {}", if k.is_multiple_of(50) { "Green tea" } else { "Tea" }, "pot ".repeat(k / 10));
    write_all(first, (0..300).map(|k| format!("INSERT INTO ks.t (k, body) VALUES ({k}, '{}')", body(k))));
    wait_until_built(third);
    assert_eq!(numbers(third, BEST), [0, 50, 100]);

    cluster.node(2).kill();
    run(
        first,
        [
            "DELETE FROM ks.t WHERE k = 0",
            "UPDATE ks.t SET body = 'pot' WHERE k = 100",
            "UPDATE ks.t SET body = 'tea, green' WHERE k = 7",
        ],
    );
    cluster.node(2).start();
    wait_until_all_are_up(&cluster);
    assert_eq!(numbers(third, BEST), [7, 50, 150]);
    assert_eq!(keys_where(third, "body : 'green tea'"), [7, 50, 150, 200, 250]);
    let named = "SELECT k FROM ks.t WHERE k = 7 ORDER BY body BM25 OF 'tea' LIMIT 1";
    wait_until("a serial ranking finds its row", || {
        Client::connect(third).query(named, Serial).is_ok_and(|rows| rows.len() == 1)
    });
    let steps =
        plan(first, "EXPLAIN SELECT k FROM ks.t WHERE body : 'the pots' ORDER BY body BM25 OF 'green teas' LIMIT 3");
    assert!(
        steps.contains("body has all of 'pot'") && steps.contains("BM25 of 'green', 'tea' in body, from by_body"),
        "{steps}"
    );
    // A search at QUORUM asks only two replicas, so one node may not have used its index yet.
    cluster.nodes().iter().for_each(|node| wait_until_built(node.address));
    wait_until("all replicas answer a search", || {
        Client::connect(first).query(BEST, All).is_ok_and(|rows| rows.len() == 3)
    });
    assert_indexes_are_complete(&cluster);
}

#[test]
fn a_text_index_is_refused_until_the_upgrade() {
    let mut cluster = Cluster::new("indexes-text-upgrade");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_FORMAT_VERSION_MAX", "7");
    let address = cluster.add_prepared(node).address;
    create_keyspace(address, 1);
    run(address, [TABLE, "INSERT INTO ks.t (k, body) VALUES (1, 'tea')"]);
    let refusal = ask(&mut Client::connect(address), INDEX);
    assert!(matches!(&refusal, Err(CqlError::Invalid(text)) if text.contains("Upgrade all nodes")), "{refusal:?}");

    assert!(cluster.node(0).stop().success());
    cluster.node(0).remove_environment("STARLING_FORMAT_VERSION_MAX");
    cluster.node(0).start();
    let mut client = Client::connect(address);
    wait_until("the index is accepted", || ask(&mut client, INDEX).is_ok());
    assert_eq!(numbers(address, BEST), [1]);
}

#[test]
fn an_index_keeps_the_analyser_of_the_release_that_its_cluster_had() {
    let mut cluster = Cluster::new("indexes-text-version");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_FORMAT_VERSION_MAX", "8");
    let address = cluster.add_prepared(node).address;
    create_keyspace(address, 1);
    let french = INDEX.replace("english", "french");
    run(address, [TABLE, &french, "INSERT INTO ks.t (k, body) VALUES (1, 'une école')"]);
    let found = || ["école", "ecole"].map(|word| keys_where(address, &format!("body : '{word}'")).len());
    assert_eq!(found(), [1, 0]);
    let exact = "CREATE INDEX ON ks.t (body) USING 'sai'";
    let refusal = ask(&mut Client::connect(address), exact);
    assert!(matches!(&refusal, Err(CqlError::Invalid(text)) if text.contains("Upgrade all nodes")), "{refusal:?}");
    wait_until_built(address);

    assert!(cluster.node(0).stop().success());
    cluster.node(0).remove_environment("STARLING_FORMAT_VERSION_MAX");
    cluster.node(0).start();
    let mut client = Client::connect(address);
    wait_until("a second index is accepted", || ask(&mut client, exact).is_ok());
    assert_eq!(found(), [1, 0]);
    assert!(keys_where(address, "body = 'école'").is_empty());
    run(address, ["DROP INDEX ks.by_body", &french]);
    assert_eq!(found(), [1, 1]);
}
