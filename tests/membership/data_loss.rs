//! Steps that lose data need `--force`, and say what is lost.

use std::net::Ipv4Addr;

use starling_ring::ConsistencyLevel;

use super::{count_rows, fill, log_text, state, wait_for_state};
use crate::harness::{Cluster, admin, admin_ok, admin_refused, http};
use crate::log::client::Client;

const ROWS: usize = 90;

/// Three members, of which the third is dead. Returns the addresses of the first and the third.
fn with_dead_member(name: &str) -> (Cluster, Ipv4Addr, Ipv4Addr) {
    let mut cluster = Cluster::of(name, 3);
    let (first, dead) = (cluster.address(0), cluster.address(2));
    fill(first, "single", 1, ROWS, 1);
    fill(first, "double", 2, ROWS, 1);
    cluster.node(2).kill();
    wait_for_state(first, dead, "DN");
    (cluster, first, dead)
}

fn assert_names_the_loss(message: &str) {
    let (before, _) = message.split_once("% of keyspace single has no other live replica").expect(message);
    let percent: u32 = before.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap();
    assert!((25..=42).contains(&percent) && !message.contains("keyspace double"), "{message}");
}

#[test]
fn removing_the_only_replica_needs_force() {
    let (mut cluster, first, dead) = with_dead_member("loss-remove");
    let refusal = admin_refused(first, &["remove", &dead.to_string()]);
    assert_names_the_loss(&refusal);
    assert!(refusal.contains("--force"), "{refusal}");
    let route = format!("/v1/members/remove?host_id={}", cluster.node(2).ready("host_id"));
    assert_eq!(http(first, "POST", &route, "").unwrap().0, 409);
    assert_eq!(state(first, dead), "DN");

    let forced = admin(first, &["remove", &dead.to_string(), "--force"]);
    assert!(forced.status.success(), "{forced:?}");
    assert_names_the_loss(&String::from_utf8_lossy(&forced.stderr));
    assert_eq!(count_rows(first, "double"), ROWS);
    let said = cluster.node(2).refused();
    assert!(said.contains("keep its data directory") && !said.contains("empty"), "{said}");
}

#[test]
fn replacing_the_only_replica_needs_force() {
    let (cluster, first, dead) = with_dead_member("loss-replace");
    let mut replacement = cluster.prepare(&["--replace-address", &dead.to_string()]);
    replacement.begin();
    assert_eq!(replacement.ready_or_ended().and_then(|status| status.code()), Some(1));
    assert_names_the_loss(&log_text(&replacement));
    assert_eq!(state(first, dead), "DN");

    replacement.add_arguments(&["--force"]);
    replacement.start();
    assert!(log_text(&replacement).contains("which --force accepts"));
    assert_eq!(count_rows(first, "double"), ROWS);
}

#[test]
fn the_last_member_of_a_datacenter_leaves_only_with_force() {
    let mut cluster = Cluster::of("loss-datacenter", 1);
    let second = cluster.add(&["--dc", "remote"]).address;
    let mut client = Client::connect(second);
    for statement in [
        "CREATE KEYSPACE far WITH replication = {'class': 'NetworkTopologyStrategy', 'remote': 1}",
        "CREATE TABLE far.t (k int PRIMARY KEY)",
    ] {
        client.query(statement, ConsistencyLevel::One).unwrap();
    }
    let refusal = admin_refused(second, &["decommission"]);
    assert!(refusal.contains("100% of keyspace far has no other live replica"), "{refusal}");
    let route = format!("/v1/members/remove?host_id={}", cluster.node(1).ready("host_id"));
    assert_eq!(http(cluster.address(0), "POST", &route, "").unwrap().0, 409);
    assert!(admin(second, &["decommission", "--force"]).status.success());
}

#[test]
fn a_decommission_logs_no_error() {
    let mut cluster = Cluster::of("loss-none", 2);
    fill(cluster.address(0), "single", 1, ROWS, 1);
    admin_ok(cluster.address(1), &["decommission"]);
    cluster.node(1).wait();
    let log = log_text(cluster.node(1));
    assert!(log.contains("this node has left the cluster") && !log.contains("ERROR"), "{log}");
    assert_eq!(count_rows(cluster.address(0), "single"), ROWS);
}
