//! Makes the checkpoints of a snapshot a consistent cut, by the algorithm of Lai and Yang (1987).
//!
//! From the moment when a node begins its checkpoint, it marks its messages about data. A node that has no checkpoint yet holds
//! marked messages until it has one. So no checkpoint contains an effect of something that its sender's checkpoint lacks. The
//! checkpoints are then like the disks after a power cut of all nodes, which Paxos and the batch log are made to survive.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use starling_cluster::{Cluster, LogPosition, Metadata};
use starling_message::{AfterSnapshot, CUTS_SINCE, Destination, PeerMessage};
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::HostId;

use super::depths::Depth;

/// Maximum size of the held messages, in bytes. Further messages are dropped, as the network may drop them too.
const HELD_BYTES_MAX: usize = 32 << 20;
/// Each held message counts as so many bytes more than its contents.
const OVERHEAD_BYTES: usize = 128;
/// A message is dropped after this time, in microseconds. Its request has timed out by then.
const HELD_US_MAX: u64 = 5_000_000;

/// Marks this node's messages, and holds the marked messages of other nodes.
#[derive(Default)]
pub(crate) struct SnapshotCut {
    /// Whether some node may lack the checkpoint of the last snapshot. Senders need no lock while it is not set.
    is_marking: AtomicBool,
    marks: RwLock<Marks>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Marks {
    /// The last snapshot whose checkpoint this node has begun.
    snapshot: LogPosition,
    /// The nodes that are known to have that entry. Messages to them need no mark.
    informed: BTreeSet<HostId>,
}

#[derive(Default)]
struct Held {
    /// Each message with its sender and its monotonic time of arrival, in microseconds.
    messages: VecDeque<(HostId, u64, AfterSnapshot)>,
    size_bytes: usize,
}

impl SnapshotCut {
    /// Begins to mark messages if the metadata has a new snapshot. Call it before the checkpoint is taken.
    pub fn begin(&self, metadata: &Metadata) {
        let snapshot = metadata.last_snapshot();
        if metadata.format_version < CUTS_SINCE || snapshot <= self.marks.read().snapshot {
            return;
        }
        let mut marks = self.marks.write();
        *marks = Marks { snapshot, informed: BTreeSet::new() };
        self.is_marking.store(!is_planted(Bug::SnapshotIsNoCut), Ordering::SeqCst);
    }

    /// Stops marking the messages to the nodes that gossip an entry after their checkpoints.
    pub fn follow_gossip(&self, cluster: &Cluster) {
        let Some(metadata) = cluster.metadata().filter(|_| self.is_marking.load(Ordering::SeqCst)) else { return };
        let mut marks = self.marks.write();
        let others = || metadata.admitted().map(|node| node.host_id).filter(|host| *host != cluster.host_id());
        marks.informed = others().filter(|host| cluster.gossiped_position(*host) >= Some(marks.snapshot)).collect();
        self.is_marking.store(marks.informed.len() < others().count(), Ordering::SeqCst);
    }

    /// Whether [`SnapshotCut::mark`] has to see the messages.
    #[inline]
    pub fn is_marking(&self) -> bool {
        self.is_marking.load(Ordering::SeqCst)
    }

    /// The message as it has to be sent; `None` if it cannot be encoded.
    pub fn mark(&self, to: &Destination, message: PeerMessage) -> Option<PeerMessage> {
        let marks = self.marks.read();
        if !message.is_about_data() || matches!(to, Destination::Host(host) if marks.informed.contains(host)) {
            return Some(message);
        }
        AfterSnapshot::enclose(marks.snapshot, &message).map(PeerMessage::AfterSnapshot)
    }

    /// The size of the held messages, and its limit, in bytes.
    pub fn depth(&self) -> Depth {
        Depth::new(self.held.lock().size_bytes, HELD_BYTES_MAX)
    }

    /// Returns whether the message is the first one that is held.
    pub fn hold(&self, from: HostId, now_us: u64, message: AfterSnapshot) -> bool {
        let mut held = self.held.lock();
        let (is_first, size_bytes) =
            (held.messages.is_empty(), held.size_bytes + message.size_bytes() + OVERHEAD_BYTES);
        if is_first || size_bytes <= limit(Limit::HeldBytes, HELD_BYTES_MAX) {
            held.size_bytes = size_bytes;
            held.messages.push_back((from, now_us, message));
        }
        is_first
    }

    /// Takes the oldest message if this node's log has reached its snapshot. Drops the messages that are too old.
    pub fn take_due(&self, position: LogPosition, now_us: u64) -> Option<(HostId, AfterSnapshot)> {
        let mut held = self.held.lock();
        loop {
            let is_old = |at_us: u64| now_us > at_us + HELD_US_MAX;
            let (from, at_us, message) =
                held.messages.pop_front_if(|(_, at_us, message)| message.snapshot <= position || is_old(*at_us))?;
            held.size_bytes -= message.size_bytes() + OVERHEAD_BYTES;
            if !is_old(at_us) {
                return Some((from, message));
            }
        }
    }
}
