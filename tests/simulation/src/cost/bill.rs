//! The costs of each node, item by item.

use std::collections::BTreeMap;

use starling_message::{LaterMessage, PeerMessage, ReplicaAnswer, ReplicaRequest, SyncAsk, SyncMessage};

use super::{Amount, Payer};

/// The subject of a message.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// The reads, writes and scans of clients, and their hints.
    Requests,
    Repair,
    /// The copy of ranges to new replicas.
    Streaming,
    ChangeStreams,
    Gossip,
    Clocks,
    /// The epoch log: DDL and membership.
    Log,
    /// Reports of load, calls of the admin API and traces.
    Other,
}

impl Topic {
    pub(crate) fn of(message: &PeerMessage) -> Topic {
        match message {
            PeerMessage::Request { request: ReplicaRequest::Outbox(_), .. }
            | PeerMessage::Answer { answer: ReplicaAnswer::Outbox(_), .. } => Topic::ChangeStreams,
            PeerMessage::Request { .. } | PeerMessage::Answer { .. } => Topic::Requests,
            PeerMessage::Sync(SyncMessage::Ask { ask: SyncAsk::Stream(_), .. }) => Topic::Streaming,
            // The requests of streaming have the odd numbers.
            PeerMessage::Sync(SyncMessage::Answer { number, .. }) if number % 2 == 1 => Topic::Streaming,
            PeerMessage::Sync(_) => Topic::Repair,
            PeerMessage::Gossip { .. } => Topic::Gossip,
            PeerMessage::Clock(_) => Topic::Clocks,
            PeerMessage::Cluster(..) => Topic::Log,
            PeerMessage::AfterSnapshot(marked) => marked.open().map_or(Topic::Other, |message| Topic::of(&message)),
            PeerMessage::Admin(_) if matches!(message.later(), Some(Ok(LaterMessage::Repair(_)))) => Topic::Repair,
            PeerMessage::Admin(_) | PeerMessage::Trace(_) => Topic::Other,
        }
    }
}

/// A kind of work of one node.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Sent(Topic),
    /// Reads of the records of journals.
    JournalRead,
    RowsRead(Payer),
    /// Reads of all other keys.
    KeysRead(Payer),
    Written(Payer),
}

/// The work of each node during some time.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Bill(pub Vec<BTreeMap<Item, Amount>>);

impl Bill {
    pub(super) fn add(&mut self, node: usize, item: Item, count: usize, bytes: usize) {
        self.0.resize_with(self.0.len().max(node + 1), BTreeMap::new);
        let amount = self.0[node].entry(item).or_default();
        amount.count += count as u64;
        amount.bytes += bytes as u64;
    }

    /// Each node's sum of the selected items.
    fn amounts(&self, which: impl Fn(Item) -> bool) -> impl Iterator<Item = Amount> {
        self.0.iter().map(move |items| {
            let selected = items.iter().filter(|(item, _)| which(**item));
            selected.fold(Amount::default(), |sum, (_, one)| Amount {
                count: sum.count + one.count,
                bytes: sum.bytes + one.bytes,
            })
        })
    }

    /// The count and the bytes of the selected items, on the average node.
    pub fn mean(&self, which: impl Fn(Item) -> bool) -> (f64, f64) {
        let (count, bytes) =
            self.amounts(which).fold((0, 0), |(count, bytes), one| (count + one.count, bytes + one.bytes));
        let nodes = self.0.len().max(1) as f64;
        (count as f64 / nodes, bytes as f64 / nodes)
    }

    /// The highest count and the most bytes of the selected items on any node.
    pub fn most(&self, which: impl Fn(Item) -> bool) -> (u64, u64) {
        self.amounts(which).fold((0, 0), |(count, bytes), one| (count.max(one.count), bytes.max(one.bytes)))
    }
}
