//! Members that go, and come back: what they are told.

use std::fs;
use std::time::Duration;

use starling_ring::ConsistencyLevel;

use super::admin::{log_of, state_of, wait_until_seen};
use super::client::Client;
use crate::harness::{Cluster, Node, admin_ok, admin_refused, wait_until};

/// Starts a node that must be refused; answers what it logged in this run.
pub fn refused(node: &mut Node) -> String {
    node.refused()
}

fn wipe(node: &Node) {
    fs::remove_dir_all(&node.data_dir).unwrap();
}

#[test]
fn a_member_that_was_removed_is_told_so_and_may_come_as_a_new_one() {
    let mut cluster = Cluster::of("log-removed", 3);
    let (first, third) = (cluster.nodes()[0].address, cluster.nodes()[2].address);
    let host_ids: Vec<String> = cluster.nodes().iter().map(|node| node.ready("host_id")).collect();
    cluster.node(2).kill();
    wait_until_seen(&[first], &[third], false);
    let done = admin_ok(first, &["remove", &host_ids[2]]);
    assert!(done.contains("has left the cluster"), "{done}");
    assert_eq!(state_of(&log_of(first), &host_ids[2]).as_deref(), Some("left"));
    assert!(!admin_ok(first, &["status"]).contains(&host_ids[2]));
    assert!(admin_refused(first, &["removenode", &host_ids[2]]).contains("no member any more"));

    let said = refused(cluster.node(2));
    assert!(said.contains("has left the cluster") && said.contains("empty its data directory"), "{said}");
    wipe(&cluster.nodes()[2]);
    cluster.node(2).start();
    assert_ne!(cluster.node(2).ready("host_id"), host_ids[2]);

    // One that is alive is told at once, and ends.
    admin_ok(first, &["remove", &host_ids[1]]);
    let ended = cluster.node(1).wait();
    assert_eq!(ended.code(), Some(0), "{ended}");
    assert!(cluster.nodes()[1].log_tail().contains("this node has left the cluster"));
}

#[test]
fn a_member_that_leaves_hands_over_what_it_alone_has() {
    let mut cluster = Cluster::of("log-tables", 2);
    let (first, second) = (cluster.nodes()[0].address, cluster.nodes()[1].address);
    let host_id = cluster.node(1).ready("host_id");
    let mut client = Client::connect(first);
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE ks.t (k int PRIMARY KEY)",
    ] {
        client.query(statement, ConsistencyLevel::One).unwrap();
    }
    for key in 0..100 {
        client.query(&format!("INSERT INTO ks.t (k) VALUES ({key})"), ConsistencyLevel::One).unwrap();
    }
    admin_ok(first, &["remove", &host_id]);
    assert_eq!(cluster.node(1).wait().code(), Some(0));
    assert_eq!(client.query("SELECT k FROM ks.t", ConsistencyLevel::One).unwrap().len(), 100);
    let table = admin_ok(first, &["log"]);
    assert!(table.contains(&second.to_string()) && table.contains("left"), "{table}");
}

#[test]
fn a_dead_member_is_replaced_by_a_node_that_says_so() {
    let mut cluster = Cluster::of("log-replaced", 3);
    let (first, third) = (cluster.nodes()[0].address, cluster.nodes()[2].address);
    let old = cluster.node(2).ready("host_id");
    let said = refused(&mut cluster.prepare(&["--replace-address", &third.to_string()]));
    assert!(said.contains("is alive: only a dead member can be replaced"), "{said}");

    cluster.node(2).kill();
    wait_until_seen(&[first], &[third], false);
    let kept = cluster.folder().join("kept");
    fs::rename(&cluster.nodes()[2].data_dir, &kept).unwrap();
    let said = refused(cluster.node(2));
    assert!(said.contains("bring its data directory back, use another address, or start it with"), "{said}");
    wipe(&cluster.nodes()[2]);
    cluster.node(2).add_arguments(&["--replace-address", &third.to_string()]);
    cluster.node(2).start();
    let new = cluster.node(2).ready("host_id");
    let log = log_of(first);
    assert_eq!((state_of(&log, &old), state_of(&log, &new)), (Some("replaced".into()), Some("normal".into())));
    wait_until("the new one is up", || admin_ok(first, &["status"]).contains(&format!("UN  {third}")));
    // The flag may stay where it is.
    cluster.node(2).kill_and_restart();
    assert_eq!(cluster.node(2).ready("host_id"), new);

    // The old one, found again.
    cluster.node(2).kill();
    wipe(&cluster.nodes()[2]);
    fs::rename(&kept, &cluster.nodes()[2].data_dir).unwrap();
    let said = refused(cluster.node(2));
    assert!(said.contains("was replaced by another one"), "{said}");
}

#[test]
fn a_member_whose_place_nobody_can_take_leaves_only_if_forced() {
    let mut cluster = Cluster::of("log-forced", 2);
    let (first, second) = (cluster.nodes()[0].address, cluster.nodes()[1].address);
    let mut client = Client::connect(first);
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
        "CREATE TABLE ks.t (k int PRIMARY KEY)",
        "INSERT INTO ks.t (k) VALUES (1)",
    ] {
        client.query(statement, ConsistencyLevel::All).unwrap();
    }
    let said = admin_refused(second, &["decommission"]);
    assert!(said.contains("keyspace ks has more replicas than there would be members left"), "{said}");
    assert!(admin_ok(first, &["status"]).contains(&format!("UN  {second}")), "it stays");
    admin_ok(second, &["decommission", "--force"]);
    assert_eq!(cluster.node(1).wait().code(), Some(0));
    assert_eq!(client.query("SELECT k FROM ks.t", ConsistencyLevel::One).unwrap().len(), 1);
}

#[test]
fn a_drained_node_takes_no_clients_and_remains_a_replica() {
    let mut cluster = Cluster::of("log-drained", 2);
    let (first, second) = (cluster.nodes()[0].address, cluster.nodes()[1].address);
    let mut client = Client::connect(first);
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
        "CREATE TABLE ks.t (k int PRIMARY KEY)",
    ] {
        client.query(statement, ConsistencyLevel::All).unwrap();
    }
    assert!(admin_ok(second, &["drain"]).contains("can be stopped"));
    assert!(Client::open(second, Duration::from_secs(1)).is_err(), "it still takes clients");
    client.query("INSERT INTO ks.t (k) VALUES (1)", ConsistencyLevel::All).unwrap();
    cluster.node(1).kill_and_restart();
    assert_eq!(Client::connect(second).query("SELECT k FROM ks.t", ConsistencyLevel::One).unwrap().len(), 1);
}

#[test]
fn the_ring_has_the_tokens_of_all_members() {
    let cluster = Cluster::of("log-ring", 2);
    let ring = admin_ok(cluster.nodes()[0].address, &["ring"]);
    for node in cluster.nodes() {
        assert_eq!(ring.matches(&format!("{} ", node.address)).count(), 16, "{ring}");
    }
    assert!(admin_ok(cluster.nodes()[0].address, &["netstats"]).contains("Nothing is copied to this node"));
}
