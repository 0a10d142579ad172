//! The networks of clouds: private addresses, and traffic between racks.

use std::net::{Ipv4Addr, UdpSocket};

use starling_ring::ConsistencyLevel::{All, LocalQuorum};

use super::fill;
use crate::harness::{Cluster, Exposition, wait_until};
use crate::log::client::Client;

/// Adds a node whose public address is one that nobody listens on.
fn add_private(cluster: &mut Cluster) {
    let (mut node, public) = (cluster.prepare(&[]), cluster.address(20 + cluster.nodes().len()));
    // The first node must recognise itself as the seed.
    node.add_arguments(&["--seed", &cluster.address(0).to_string()]);
    node.set_environment("STARLING_BROADCAST_ADDRESS", &public.to_string());
    node.set_environment("STARLING_PREFER_LOCAL", "true");
    cluster.add_prepared(node);
}

fn wait_until_alive(observers: &[Ipv4Addr], count: usize) {
    let sees_all = |address: &Ipv4Addr| Exposition::of(*address).value("starling_members_alive") == Some(count as f64);
    wait_until("the nodes see each other", || observers.iter().all(sees_all));
}

#[test]
fn neighbours_need_no_public_address_even_after_a_restart_without_the_seed() {
    let mut cluster = Cluster::new("networks-private");
    (0..3).for_each(|_| add_private(&mut cluster));
    let all = [0, 1, 2].map(|index| cluster.address(index));
    wait_until_alive(&all, 3);
    fill(all[1], "k", 3, 20, 10);
    assert_eq!(Client::connect(all[2]).query("SELECT k FROM k.t", All).unwrap().len(), 20);

    (0..3).for_each(|index| assert!(cluster.node(index).stop().success()));
    (1..3).for_each(|index| cluster.node(index).start());
    wait_until_alive(&all[1..], 2);
    assert_eq!(Client::connect(all[2]).query("SELECT k FROM k.t", LocalQuorum).unwrap().len(), 20);
}

#[test]
fn a_node_of_another_datacenter_is_called_at_its_public_address() {
    let mut cluster = Cluster::new("networks-remote");
    add_private(&mut cluster);
    let mut remote = cluster.prepare(&["--dc", "far"]);
    remote.set_environment("STARLING_BROADCAST_ADDRESS", &cluster.address(21).to_string());
    remote.set_environment("STARLING_PREFER_LOCAL", "true");
    cluster.add_prepared(remote).kill();
    let [private, public] = [1, 21].map(|index| UdpSocket::bind((cluster.address(index), 7000)).unwrap());
    [&private, &public].iter().for_each(|socket| socket.set_nonblocking(true).unwrap());
    // The restart ends the connection that the remote node has made from its private address.
    cluster.node(0).kill();
    while private.recv(&mut [0; 1]).is_ok() || public.recv(&mut [0; 1]).is_ok() {}
    cluster.node(0).start();
    wait_until("the public address is called", || public.recv(&mut [0; 1]).is_ok());
    assert!(private.recv(&mut [0; 1]).is_err());
}

#[test]
fn traffic_is_counted_for_each_rack_and_compressed_only_between_racks() {
    const WRITTEN_BYTES: f64 = 2e6;
    let mut cluster = Cluster::with_long_timeouts("networks-racks");
    for rack in ["a", "a", "b"] {
        let mut node = cluster.prepare(&["--rack", rack]);
        node.set_environment("STARLING_INTERNODE_COMPRESSION_BETWEEN_RACKS", "true");
        cluster.add_prepared(node);
    }
    let all = [0, 1, 2].map(|index| cluster.address(index));
    let traffic = |node: Ipv4Addr, direction: &str, rack: &str| {
        let labels = [("direction", direction), ("peer_datacenter", "datacenter1"), ("peer_rack", rack)];
        Exposition::of(node).sum("starling_internode_traffic_bytes_total", &labels)
    };
    fill(all[0], "k", 3, 0, 0);
    let (mut client, value) = (Client::connect(all[0]), "x".repeat(WRITTEN_BYTES as usize / 20));
    (0..20)
        .for_each(|key| _ = client.query(&format!("INSERT INTO k.t (k, v) VALUES ({key}, '{value}')"), All).unwrap());
    let (near, far) = (traffic(all[0], "sent", "a"), traffic(all[0], "sent", "b"));
    assert!(near > WRITTEN_BYTES && 0.0 < far && far < near / 4.0, "{near} bytes within the rack, {far} to the other");
    assert!(traffic(all[1], "received", "a") > WRITTEN_BYTES && traffic(all[1], "sent", "a") < near / 4.0);

    cluster.node(1).stop();
    wait_until_alive(&all[..1], 2);
    assert!(traffic(all[0], "sent", "a") >= near, "the count outlasts the connection");
}
