//! Space comes back by itself on a disk that is not full, without further writes.

use starling_ring::ConsistencyLevel::All;

use super::drop_snapshots;
use super::rows::{ROW_BYTES, Rows};
use super::volume::stored_bytes;
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};

#[test]
fn drop_and_truncate_free_their_space() {
    let cluster = Cluster::of("disk-dropped", 1);
    let node = &cluster.nodes()[0];
    let mut rows = Rows::create(node.address, 1, &["kept", "a", "b"]);
    rows.insert_all("kept", 0..4);
    for (table, statement) in [("a", "DROP TABLE disk.a"), ("b", "TRUNCATE disk.b")] {
        // Some rows are in files, and some only in the log.
        rows.insert_all(table, 0..120);
        assert!(stored_bytes(&node.data_dir) > 60_000_000);
        rows.run(statement);
        drop_snapshots(node.address);
        wait_until("the space is back", || stored_bytes(&node.data_dir) < 3_000_000);
    }
    rows.check("kept", 0..4);
    wait_until("the queue is empty", || Exposition::of(node.address).value("starling_reclaim_queue") == Some(0.0));
    assert_eq!(Exposition::of(node.address).value("starling_reclaimed_ranges_total"), Some(2.0));
}

#[test]
fn the_old_replica_frees_the_ranges_that_a_new_node_has_taken() {
    const ROWS: usize = 120;
    let mut cluster = Cluster::of("disk-moved", 1);
    let mut rows = Rows::create(cluster.address(0), 1, &["a"]);
    rows.insert_all("a", 0..ROWS);
    cluster.add(&[]);
    let stored = |index: usize| stored_bytes(&cluster.nodes()[index].data_dir);
    let rows_bytes = (ROWS * ROW_BYTES) as u64;
    wait_until("the old replica has freed a third of the rows", || stored(0) < rows_bytes * 2 / 3);
    assert!(stored(1) > rows_bytes / 3);
    rows.check("a", 0..ROWS);
}

#[test]
fn the_hints_of_a_dropped_table_are_freed_while_their_target_is_down() {
    let mut cluster = Cluster::of("disk-hints", 3);
    let (first, away) = (cluster.address(0), cluster.address(2));
    let mut rows = Rows::create(first, 3, &["kept", "a"]);
    rows.insert("kept", 0, All).unwrap();
    cluster.node(2).kill();
    wait_until("the node is seen as down", || admin_ok(first, &["status"]).contains(&format!("DN  {away}")));
    for key in 1..4 {
        rows.insert_all("a", key * 20..key * 20 + 20);
        rows.insert_all("kept", key..key + 1);
    }
    assert!(stored_bytes(&cluster.nodes()[0].data_dir) > 60_000_000);
    rows.run("DROP TABLE disk.a");
    drop_snapshots(first);
    wait_until("the space is back", || stored_bytes(&cluster.nodes()[0].data_dir) < 6_000_000);
    cluster.node(2).start();
    let delivered = || Exposition::of(first).sum("starling_hints_delivered_total", &[]);
    wait_until("the other table's hints are delivered", || delivered() >= 3.0);
}
