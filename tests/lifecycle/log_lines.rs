//! The log lines about other nodes.

use std::net::UdpSocket;

use crate::harness::{Cluster, admin_ok, wait_until};

fn first_log(cluster: &Cluster) -> String {
    std::fs::read_to_string(&cluster.nodes()[0].stderr_path).unwrap()
}

#[test]
fn each_event_of_a_member_has_one_line() {
    let mut cluster = Cluster::of("lines-members", 3);
    let address = cluster.address(2);
    let expect = |cluster: &Cluster, event: &str, count: usize| {
        wait_until(event, || first_log(cluster).matches(&format!("node {address} {event}")).count() == count);
    };
    expect(&cluster, "has joined", 1);
    let ups = first_log(&cluster).matches(&format!("node {address} is up")).count();
    cluster.node(2).stop();
    expect(&cluster, "is down: it is being stopped", 1);
    cluster.node(2).start();
    expect(&cluster, "is up", ups + 1);
    cluster.node(2).pause();
    expect(&cluster, "is down: it does not answer", 1);
    cluster.node(2).resume();
    expect(&cluster, "is up", ups + 2);
    let restarts = |cluster: &Cluster| first_log(cluster).matches(&format!("node {address} has restarted")).count();
    let before = restarts(&cluster);
    // The other nodes need not see it as down.
    cluster.node(2).kill_and_restart();
    wait_until("the restart is logged", || restarts(&cluster) > before);
    admin_ok(address, &["decommission"]);
    expect(&cluster, "has left", 1);
}

#[test]
fn a_late_handshake_packet_is_not_logged_as_failed_authentication() {
    let mut cluster = Cluster::new("lines-late-packet");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_LOG", "info,starling_links=debug");
    let internode = cluster.add_prepared(node).ready("internode");
    let (socket, mut filler) = (UdpSocket::bind((cluster.address(1), 0)).unwrap(), 0_u8);
    wait_until("the packet is logged", || {
        // A QUIC Initial packet whose 1,280 bytes the node cannot decrypt. Only some fillers give valid reserved bits.
        filler = filler.wrapping_add(1);
        let packet = [&[0xC0, 0, 0, 0, 1, 8][..], &[filler; 8], &[0, 0, 0x45, 0], &[filler; 1_280]].concat();
        socket.send_to(&packet, &internode).unwrap();
        first_log(&cluster).contains("was not accepted")
    });
    let log = first_log(&cluster);
    let line = log.lines().find(|line| line.contains("was not accepted")).unwrap();
    assert!(line.contains("DEBUG") && line.contains("a late packet"), "{line}");
}
