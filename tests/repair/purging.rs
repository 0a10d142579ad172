//! Purging follows the repair watermark of each table.

use starling_ring::ConsistencyLevel;

use crate::harness::{Cluster, Exposition, wait_until};
use crate::log::admin::wait_until_seen;
use crate::log::client::Client;

const ROWS: usize = 50;

#[test]
fn a_dead_node_holds_back_only_the_keyspaces_that_it_has_data_of() {
    let mut cluster = Cluster::new("purge-per-table");
    for datacenter in ["east", "east", "west"] {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_DATACENTER", datacenter);
        node.set_environment("STARLING_ANTI_ENTROPY_INTERVAL", "1s");
        cluster.add_prepared(node);
    }
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    let mut client = Client::connect(first);
    let mut run = |cql: &str| client.query(cql, ConsistencyLevel::LocalQuorum).unwrap();
    for (keyspace, replicas) in [("near", "'east': 2"), ("wide", "'east': 2, 'west': 1")] {
        run(&format!(
            "CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', {replicas}}}"
        ));
        run(&format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY) WITH gc_grace_seconds = 1"));
    }
    for key in 0..ROWS {
        Client::connect(third).query(&format!("INSERT INTO wide.t (k) VALUES ({key})"), ConsistencyLevel::All).unwrap();
    }
    cluster.node(2).kill();
    wait_until_seen(&[first, second], &[third], false);
    for key in 0..ROWS {
        run(&format!("DELETE FROM near.t WHERE k = {key}"));
        run(&format!("DELETE FROM wide.t WHERE k = {key}"));
    }
    // In `wide`, purging rewrites each row without the deleted marker, and keeps the tombstone.
    let purged = || Exposition::of(first).sum("starling_purged_keys_total", &[]) as usize;
    wait_until("the tombstones of `near` are purged", || purged() >= 2 * ROWS);
    let watermark_s = |keyspace| {
        Exposition::of(first).sum("starling_anti_entropy_table_watermark_seconds", &[("keyspace", keyspace)])
    };
    let purged_at_s = watermark_s("near");
    wait_until("more passes have run", || watermark_s("near") > purged_at_s + 6.0);
    assert_eq!(purged(), 2 * ROWS);

    cluster.node(2).start();
    wait_until("the tombstones of `wide` are purged", || purged() >= 3 * ROWS);
    assert_eq!(Client::connect(third).query("SELECT k FROM wide.t", ConsistencyLevel::All).unwrap().len(), 0);
}
