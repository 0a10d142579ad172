//! A slow link: gossip has to get through while rows fill it, or a node that is only busy counts as dead.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use starling_message::{Payload, PeerMessage, Stamped, StreamPart, SyncAnswer, SyncMessage};
use tokio::net::UdpSocket;

use crate::endpoint::{ANY_PORT, Endpoint, control, data, wait_until};

/// What the link carries in a pause.
const SLICE_BYTES: u64 = 16 << 10;
const PAUSE: Duration = Duration::from_millis(2);

/// Passes datagrams on between whoever sends here and `to`, slowly in that direction. Returns where to send, and how many
/// bytes have passed.
async fn slow_link(to: SocketAddr) -> (SocketAddr, Arc<AtomicU64>) {
    let (front, back) = (UdpSocket::bind(ANY_PORT).await.unwrap(), UdpSocket::bind(ANY_PORT).await.unwrap());
    let (address, passed) = (front.local_addr().unwrap(), Arc::new(AtomicU64::new(0)));
    let counted = passed.clone();
    tokio::spawn(async move {
        let (mut there, mut here) = (vec![0; 64 << 10], vec![0; 64 << 10]);
        let (mut sender, mut slice_bytes) = (None, 0);
        loop {
            tokio::select! {
                received = back.recv_from(&mut here) => {
                    if let (Ok((count, _)), Some(sender)) = (received, sender) {
                        let _ = front.send_to(&here[..count], sender).await;
                    }
                }
                received = front.recv_from(&mut there) => {
                    let Ok((count, from)) = received else { return };
                    sender = Some(from);
                    let _ = back.send_to(&there[..count], to).await;
                    slice_bytes += count as u64;
                    counted.fetch_add(count as u64, Ordering::Relaxed);
                    if slice_bytes > SLICE_BYTES {
                        slice_bytes = 0;
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            }
        }
    });
    (address, passed)
}

fn bulk(size_bytes: usize) -> Stamped {
    let part = StreamPart { entries: Payload(vec![7; size_bytes].into()), next: Payload(Vec::new().into()) };
    let answer = SyncAnswer::Streamed(part);
    Stamped { stamp: 1, message: PeerMessage::Sync(SyncMessage::Answer { number: 1, answer }) }
}

#[tokio::test]
async fn gossip_passes_rows_on_a_slow_link() {
    let folder = tempfile::tempdir().unwrap();
    let authority = folder.path().join("ca");
    let (a, b) = (Endpoint::open(1, &authority), Endpoint::open(2, &authority));
    let (address, passed) = slow_link(b.address).await;
    a.learn(b.host_id, address);
    a.send(b.host_id, control(0));
    wait_until("they are linked", || b.count() == 1).await;
    a.send(b.host_id, data(1, 24 << 20));
    a.send(b.host_id, bulk(24 << 20));
    wait_until("the link is full", || passed.load(Ordering::Relaxed) > 1 << 20).await;
    a.send(b.host_id, control(2));
    wait_until("something arrives", || b.count() > 1).await;
    assert!(b.arrived()[1].1 == control(2), "it waited for the rows");
}
