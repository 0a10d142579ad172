//! A decommission is interrupted after the node has handed over its ranges, while it closes its client connections.

use std::net::TcpStream;

use super::{count_rows, fill, log_text, wait_for_state};
use crate::harness::{Cluster, admin, admin_ok, wait_until};
use crate::log::client::Client;

const HAS_LEFT: &str = "this node has left the cluster";

/// A cluster whose second node drains. The idle client makes the drain last for more than a second.
fn draining(name: &str, nodes: usize) -> (Cluster, Client) {
    let cluster = Cluster::of(name, nodes);
    fill(cluster.address(0), "k", 1, 10, 1);
    let idle = Client::connect(cluster.address(1));
    admin_ok(cluster.address(1), &["decommission", "--no-wait"]);
    wait_until("the port for clients is closed", || TcpStream::connect((cluster.address(1), 9042)).is_err());
    (cluster, idle)
}

#[test]
fn a_node_that_is_killed_during_its_drain_leaves_after_a_restart() {
    let (mut cluster, _idle) = draining("drain-killed", 2);
    cluster.node(1).kill();
    let had_left = log_text(&cluster.nodes()[1]).contains(HAS_LEFT);
    cluster.node(1).begin();
    let status = cluster.node(1).wait();
    // On a slow machine the kill comes too late, or the first node ends the decommission of the node that is down.
    let is_refused = had_left || log_text(&cluster.nodes()[0]).contains("is down");
    assert!(status.success() || is_refused, "{status}\n{}", cluster.nodes()[1].log_tail());
    wait_for_state(cluster.address(0), cluster.address(1), "");
    assert_eq!(count_rows(cluster.address(0), "k"), 10);
}

#[test]
fn sigterm_at_the_end_of_a_decommission_logs_no_error() {
    let (mut cluster, _idle) = draining("drain-stopped", 3);
    assert!(cluster.node(1).stop().success());
    let log = log_text(&cluster.nodes()[1]);
    assert!(!log.contains("ERROR"), "{log}");
}

#[test]
fn a_late_abort_opens_the_port_for_clients_again() {
    let (mut cluster, _idle) = draining("drain-aborted", 2);
    let second = cluster.address(1);
    // On a slow machine the node has left already.
    if admin(cluster.address(0), &["remove", "--abort", &second.to_string()]).status.success() {
        wait_until("the port for clients is open", || TcpStream::connect((second, 9042)).is_ok());
        assert_eq!(count_rows(second, "k"), 10);
        admin_ok(second, &["decommission"]);
    }
    assert!(cluster.node(1).wait().success());
}
