//! The queue of repair and streaming messages that wait for a job's next step.

use starling_message::{Destination, PeerMessage, SyncAnswer, SyncMessage};
use starling_ring::HostId;

use crate::shared::context::Context;
use crate::shared::mailbox::Mailbox;

/// Maximum number of queued messages. Further messages are dropped, and their senders retry.
pub(super) const INBOX_MAX: usize = 256;

/// Messages from other nodes, each with its sender and the monotonic time of its arrival in microseconds.
pub(crate) type SyncInbox = Mailbox<(HostId, SyncMessage, u64)>;

/// Sends the response to another node's request with this number.
pub(super) fn send_answer(context: &Context, host: HostId, number: u64, answer: SyncAnswer) {
    context.send(Destination::Host(host), PeerMessage::Sync(SyncMessage::Answer { number, answer }));
}
