//! Members that come back under each other's addresses.

use std::net::Ipv4Addr;

use starling_ring::ConsistencyLevel;

use crate::harness::Cluster;
use crate::log::client::Client;

fn addresses(client: &mut Client, statement: &str) -> Vec<Ipv4Addr> {
    let rows = client.query(statement, ConsistencyLevel::One).unwrap();
    rows.iter().map(|row| <[u8; 4]>::try_from(&row[0].as_ref().unwrap()[..]).unwrap().into()).collect()
}

#[test]
fn a_node_that_is_ready_does_not_list_its_own_address_as_a_peer() {
    let mut cluster = Cluster::of("addresses-swapped", 3);
    let (second, third) = (cluster.address(1), cluster.address(2));
    for (index, address) in [(1, third), (2, second)] {
        assert!(cluster.node(index).stop().success());
        cluster.node(index).address = address;
    }
    // The third member is still down when the second is ready, so the log has two members at one address.
    for (index, address) in [(1, third), (2, second)] {
        cluster.node(index).start();
        let mut client = Client::connect(address);
        assert_eq!(addresses(&mut client, "SELECT rpc_address FROM system.local"), [address]);
        let peers = addresses(&mut client, "SELECT native_address FROM system.peers_v2");
        assert!(!peers.contains(&address) && peers.len() == index, "{address} lists {peers:?}");
    }
}
