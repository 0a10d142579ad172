//! Benchmarks of the connections between nodes, on loopback: round trips, one at a time and many at once, bulk data, and a file
//! that is copied from disk to disk.
#![allow(clippy::unwrap_used, reason = "a bench panics where it fails")]

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use criterion::{Criterion, Throughput};
use parking_lot::Mutex;
use starling_cluster::LogPosition;
use starling_links::hello::Greeting;
use starling_links::tls::Credentials;
use starling_links::{Inbox, Links};
use starling_message::{
    Destination, Fence, OperationId, Payload, PeerMessage, ReplicaAnswer, ReplicaRequest, ReplyTo, Stamped,
};
use starling_ring::HostId;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use uuid::Uuid;

const FENCE: Fence = Fence { position: LogPosition::FIRST, changed_at: LogPosition::FIRST };
/// A clock value of realistic size, in microseconds since 1970.
const STAMP: u64 = 1_700_000_000_000_000;
const REPLY_TO: ReplyTo = ReplyTo { operation: OperationId(1), leg: 0 };
/// What is sent at once of bulk data, as when ranges are copied to a new replica; and the size of the copied file.
const PART_BYTES: usize = 4 << 20;
const FILE_PARTS: usize = 32;

/// One of the two nodes. It answers requests, and reports the answers that it receives.
struct End {
    addresses: HashMap<HostId, SocketAddr>,
    links: OnceLock<Arc<Links>>,
    answers: UnboundedSender<()>,
    /// Where it writes what it receives, if anywhere.
    copy: Mutex<Option<File>>,
}

impl Inbox for End {
    fn on_peer_message(&self, from: HostId, stamped: Stamped) {
        match stamped.message {
            PeerMessage::Request { reply_to, request, .. } => {
                if let (Some(copy), ReplicaRequest::Mutate { mutation, .. }) = (&mut *self.copy.lock(), request) {
                    copy.write_all(&mutation.0).unwrap();
                }
                let answer = PeerMessage::Answer { reply_to, answer: ReplicaAnswer::Applied };
                self.links.get().unwrap().send(Destination::Host(from), Stamped { stamp: STAMP, message: answer });
            }
            _ => self.answers.send(()).unwrap(),
        }
    }

    fn on_cluster_heard(&self, _: Uuid) {}

    fn internode_address(&self, host: HostId) -> Option<SocketAddr> {
        self.addresses.get(&host).copied()
    }
}

fn free_address() -> SocketAddr {
    UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
}

fn open(host_id: HostId, end: End, credentials: &Credentials) -> Arc<End> {
    let greeting = Greeting::new(host_id, 1, "bench");
    let links = Links::bind_with(end.addresses[&host_id], greeting, credentials).unwrap();
    let end = Arc::new(end);
    let _ = end.links.set(links.clone());
    let inbox: Arc<dyn Inbox> = end.clone();
    let inbox: Weak<dyn Inbox> = Arc::downgrade(&inbox);
    links.start(inbox);
    end
}

fn request(end: &End, to: HostId, mutation: Bytes) {
    let request = ReplicaRequest::Mutate { mutation: Payload(mutation), forward_to: vec![] };
    let message = PeerMessage::Request { coordinator: to, reply_to: REPLY_TO, fence: FENCE, request };
    end.links.get().unwrap().send(Destination::Host(to), Stamped { stamp: STAMP, message });
}

async fn round_trips(end: &End, to: HostId, count: u64, mutation: &Bytes, answers: &mut UnboundedReceiver<()>) {
    (0..count).for_each(|_| request(end, to, mutation.clone()));
    for _ in 0..count {
        answers.recv().await.unwrap();
    }
}

/// Copies a file to the other node's disk, with one part on its way while the next one is read.
async fn copy_file(from: &File, end: &End, to: (HostId, &End), into: &File, answers: &mut UnboundedReceiver<()>) {
    into.set_len(0).unwrap();
    *to.1.copy.lock() = Some(into.try_clone().unwrap());
    for part in 0..FILE_PARTS {
        let mut bytes = vec![0; PART_BYTES];
        from.read_exact_at(&mut bytes, (part * PART_BYTES) as u64).unwrap();
        request(end, to.0, bytes.into());
        if part > 0 {
            answers.recv().await.unwrap();
        }
    }
    answers.recv().await.unwrap();
    *to.1.copy.lock() = None;
    into.sync_all().unwrap();
}

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let entered = runtime.enter();
    let folder = tempfile::tempdir().unwrap();
    let credentials = Credentials::for_development(&folder.path().join("ca")).unwrap();
    let hosts = [1, 2].map(|number| HostId(Uuid::from_u128(number)));
    let addresses: HashMap<HostId, SocketAddr> = hosts.iter().map(|host| (*host, free_address())).collect();
    let (answers, mut answered) = unbounded_channel();
    let end = || End {
        addresses: addresses.clone(),
        links: OnceLock::new(),
        answers: answers.clone(),
        copy: Mutex::default(),
    };
    let asking = open(hosts[0], end(), &credentials);
    let answering = open(hosts[1], end(), &credentials);
    drop(entered);
    let mutation = Bytes::from(vec![7; 240]);
    let mut group = criterion.benchmark_group("lane");
    for count in [1, 64] {
        group.throughput(Throughput::Elements(count));
        group.bench_function(format!("round_trips_{count}"), |bencher| {
            bencher.iter(|| runtime.block_on(round_trips(&asking, hosts[1], count, &mutation, &mut answered)));
        });
    }
    let part = Bytes::from(vec![7; PART_BYTES]);
    group.throughput(Throughput::Bytes(4 * part.len() as u64));
    group.bench_function("bulk", |bencher| {
        bencher.iter(|| runtime.block_on(round_trips(&asking, hosts[1], 4, &part, &mut answered)));
    });
    let paths = ["from", "to"].map(|name| folder.path().join(name));
    std::fs::write(&paths[0], vec![7; FILE_PARTS * PART_BYTES]).unwrap();
    let (from, into) =
        (File::open(&paths[0]).unwrap(), File::options().append(true).create(true).open(&paths[1]).unwrap());
    group.throughput(Throughput::Bytes((FILE_PARTS * PART_BYTES) as u64));
    group.sample_size(10).bench_function("file", |bencher| {
        let mut copy = || runtime.block_on(copy_file(&from, &asking, (hosts[1], &answering), &into, &mut answered));
        bencher.iter(&mut copy);
    });
    group.finish();
    criterion.final_summary();
    drop(answering);
}
