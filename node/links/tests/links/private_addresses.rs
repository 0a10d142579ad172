//! Which of a node's two addresses carries its messages.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use starling_links::private_addresses::AddressPair;
use starling_message::Destination;
use tokio::net::UdpSocket;

use crate::endpoint::{Endpoint, data, wait_until};

/// Gives a node a public address by relaying between it and one other node. Returns the address and the count of relayed bytes.
async fn relay(private: SocketAddr, other: SocketAddr) -> (SocketAddr, Arc<AtomicUsize>) {
    let public = SocketAddr::from(([127, 0, 21, 201], private.port()));
    let (socket, relayed) = (UdpSocket::bind(public).await.unwrap(), Arc::new(AtomicUsize::new(0)));
    let counter = relayed.clone();
    tokio::spawn(async move {
        let mut packet = vec![0; 1 << 16];
        while let Ok((length, from)) = socket.recv_from(&mut packet).await {
            counter.fetch_add(length, Ordering::Relaxed);
            _ = socket.send_to(&packet[..length], if from == private { other } else { private }).await;
        }
    });
    (public, relayed)
}

#[tokio::test]
async fn messages_move_to_the_private_address_and_stay_there() {
    let folder = tempfile::tempdir().unwrap();
    let authority = folder.path().join("ca");
    let (sender, peer) = (Endpoint::open(1, &authority), Endpoint::open(2, &authority));
    let (public, relayed) = relay(peer.address, sender.address).await;
    sender.learn(peer.host_id, public);
    let is_relayed = async |to: Destination| {
        let (before, count) = (relayed.load(Ordering::Relaxed), peer.count());
        sender.links.send(to, data(1, 1 << 20));
        wait_until("the message has arrived", || peer.count() > count).await;
        relayed.load(Ordering::Relaxed) - before > 1 << 20
    };
    let host = Destination::Host(peer.host_id);
    assert!(is_relayed(host).await);

    let pairs = BTreeMap::from([(peer.host_id, AddressPair { public: public.ip(), private: peer.address.ip() })]);
    sender.links.follow_private_addresses(&pairs);
    wait_until("the second connection is open", || sender.links.open_links() == 2).await;
    sender.links.follow_private_addresses(&pairs);
    assert!(!is_relayed(host).await);

    // A call to a seed's public address makes a newer connection to the same node.
    assert!(is_relayed(Destination::Address(public)).await);
    assert!(!is_relayed(host).await);
}
