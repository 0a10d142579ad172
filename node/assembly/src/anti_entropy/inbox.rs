//! The queue of repair and streaming messages that wait for a job's next step.

use std::collections::VecDeque;

use parking_lot::Mutex;
use starling_message::{Destination, PeerMessage, SyncAnswer, SyncMessage};
use starling_planted::{Limit, limit};
use starling_ring::HostId;

use crate::context::Context;

/// Maximum number of queued messages. Further messages are dropped, and their senders retry.
const INBOX_MAX: usize = 256;

/// Messages from other nodes, each with its sender and the monotonic time of its arrival in microseconds.
#[derive(Default)]
pub(crate) struct SyncInbox(Mutex<VecDeque<(HostId, SyncMessage, u64)>>);

impl SyncInbox {
    /// Queues a message. Returns false, and drops the message, if the inbox is full.
    pub fn offer(&self, from: HostId, message: SyncMessage, now_us: u64) -> bool {
        let mut queue = self.0.lock();
        let has_room = queue.len() < limit(Limit::RepairInbox, INBOX_MAX);
        if has_room {
            queue.push_back((from, message, now_us));
        }
        has_room
    }

    /// Queues a message again that a job had set aside, even if the inbox is full.
    pub fn requeue(&self, from: HostId, message: SyncMessage, now_us: u64) {
        self.0.lock().push_back((from, message, now_us));
    }

    pub fn pop(&self) -> Option<(HostId, SyncMessage, u64)> {
        self.0.lock().pop_front()
    }
}

/// Sends the response to another node's request with this number.
pub(super) fn send_answer(context: &Context, host: HostId, number: u64, answer: SyncAnswer) {
    context.send(Destination::Host(host), PeerMessage::Sync(SyncMessage::Answer { number, answer }));
}
