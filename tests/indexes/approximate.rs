//! An approximate vector index on real nodes: stale replicas, a crash, a verification, and the metric of its recall.

use std::net::Ipv4Addr;

use super::{create_keyspace, metric, numbers, plan, run, wait_until_all_are_up, wait_until_built, write_all};
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};

const ROWS: i32 = 1_500;

/// The rows lie on a curve, so that the nearest rows of a point are those with the nearest numbers.
fn vector(place: f32) -> String {
    format!("{:?}", [place, place.sin() / 9.0, place / 2.0, 1.0])
}

fn nearest(address: Ipv4Addr, place: f32) -> Vec<i32> {
    numbers(address, &format!("SELECT k FROM ks.t ORDER BY v ANN OF {} LIMIT 3", vector(place)))
}

#[test]
fn an_approximate_search_returns_no_outdated_row_and_reports_its_recall() {
    let mut cluster = Cluster::of("indexes-approximate", 3);
    wait_until_all_are_up(&cluster);
    let address = cluster.address(0);
    create_keyspace(address, 3);
    let options = "{'similarity_function': 'euclidean', 'search': 'approximate'}";
    let index = format!("CREATE INDEX IF NOT EXISTS ON ks.t (v) USING 'sai' WITH OPTIONS = {options}");
    run(address, ["CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, v vector<float, 4>)", &index]);
    write_all(address, (0..ROWS).map(|k| format!("INSERT INTO ks.t (k, v) VALUES ({k}, {})", vector(k as f32))));
    cluster.nodes().iter().for_each(|node| wait_until_built(node.address));
    assert_eq!(nearest(address, 700.2), [700, 701, 699]);
    assert!(
        plan(address, "EXPLAIN ANALYZE SELECT k FROM ks.t ORDER BY v ANN OF [1, 0, 0, 0] LIMIT 1")
            .contains("lookup: approximate")
    );
    wait_until("a search is sampled", || metric(address, "starling_index_recall_expected_rows_total") > 0.0);
    let page = Exposition::of(address);
    let recalls = page
        .series("")
        .filter(|(name, _)| name.starts_with("starling_index_vector_recall{") && name.contains("t_v_idx"));
    assert_eq!(recalls.map(|(_, recall)| recall).collect::<Vec<f64>>(), [1.0]);

    cluster.node(2).kill();
    run(
        address,
        ["DELETE FROM ks.t WHERE k = 700".to_owned(), format!("UPDATE ks.t SET v = {} WHERE k = 701", vector(20.4))],
    );
    cluster.node(2).start();
    wait_until_all_are_up(&cluster);
    assert_eq!(nearest(cluster.address(2), 700.2), [699, 702, 698]);
    assert_eq!(nearest(cluster.address(2), 20.3), [701, 20, 21]);
    for node in cluster.nodes() {
        admin_ok(node.address, &["repair", "--verify"]);
        assert_eq!(metric(node.address, "starling_index_entries_missing_total"), 0.0);
    }
}
