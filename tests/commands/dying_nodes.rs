//! Commands during which a node is down, dies or restarts.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use starling_ring::ConsistencyLevel;

use super::{ROWS, fill, operation_id};
use crate::harness::{Cluster, admin, admin_ok, admin_refused, program, wait_until};
use crate::log::admin::wait_until_seen;
use crate::log::client::Client;

#[test]
fn decommission_fails_if_the_node_dies_and_can_be_followed_again() {
    let mut cluster = Cluster::of("leaver-dies", 3);
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    fill(first, 1);
    // The leaving cannot finish while a receiver of its ranges is down.
    cluster.node(2).kill();
    wait_until_seen(&[first, second], &[third], false);
    let mut command = Command::new(program());
    command.args(["admin", "--host", &second.to_string(), "decommission"]);
    let mut command = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut errors, mut said) = (BufReader::new(command.stderr.take().unwrap()), String::new());
    errors.read_line(&mut said).unwrap();
    cluster.node(1).kill();
    errors.read_to_string(&mut said).unwrap();
    let output = command.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(1), Vec::new()), "{said}");
    assert!(said.contains("is not known"), "{said}");

    let id = operation_id(&said);
    assert!(admin_ok(first, &["operation", id]).starts_with("leave: running"));
    cluster.node(2).start();
    cluster.node(1).begin();
    assert!(admin_ok(third, &["operation", "--wait", id]).starts_with("leave: done"));
    assert_eq!(Client::connect(first).query("SELECT k FROM ks.t", ConsistencyLevel::One).unwrap().len(), ROWS);
}

#[test]
fn a_removal_that_waits_for_a_dead_node_names_it_and_fails() {
    let mut cluster = Cluster::of("leaving-stalls", 3);
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    fill(first, 1);
    cluster.node(2).kill();
    wait_until_seen(&[first, second], &[third], false);
    let said = admin_refused(first, &["remove", &second.to_string()]);
    assert!(said.contains(&format!("at {third} is down")), "{said}");
    assert!(admin_refused(first, &["cleanup"]).contains(&format!("{third}, which is down")));
    admin_ok(first, &["remove", "--abort", &second.to_string()]);
    assert!(admin_refused(second, &["operation", operation_id(&said)]).contains("aborted"));
}

#[test]
fn repair_fails_if_a_replica_is_down_and_a_restart_forgets_it() {
    let mut cluster = Cluster::of("repair-incomplete", 3);
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    fill(first, 3);
    let mut client = Client::connect(first);
    for statement in [
        "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE single.t (k int PRIMARY KEY)",
    ] {
        client.query(statement, ConsistencyLevel::All).unwrap();
    }
    cluster.node(2).kill();
    wait_until_seen(&[first, second], &[third], false);
    let said = admin_refused(first, &["repair", "ks"]);
    assert!(said.contains(&format!("these replicas are down: {third}")), "{said}");
    // The dead node shares no range of this keyspace with the first node.
    admin_ok(first, &["repair", "single"]);

    let id = operation_id(&said);
    assert!(admin_refused(second, &["operation", id]).contains("replicas are down"));
    cluster.node(0).kill_and_restart();
    assert!(admin_refused(first, &["operation", "--wait", id]).contains("does not know this operation"));
}

#[test]
fn scale_down_fails_on_a_node_that_knows_no_members() {
    let cluster = Cluster::new("scale-down-alone");
    let mut node = cluster.prepare(&["--seed", &cluster.address(1).to_string()]);
    node.begin();
    wait_until("the admin port is open", || admin(node.address, &["status"]).status.success());
    assert!(admin_refused(node.address, &["scale-down", "starling", "1"]).contains("belongs to no cluster"));
}
