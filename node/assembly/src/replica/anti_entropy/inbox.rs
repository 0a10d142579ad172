//! The queue of repair and streaming messages that wait for a job's next step.

use starling_message::repair::RepairMessage;
use starling_message::{Destination, LaterMessage, PeerMessage, SyncAnswer, SyncMessage};
use starling_repair::sync::SURVEYS_SINCE;
use starling_ring::HostId;

use crate::shared::cluster_state::ClusterState;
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

/// Sends a message about many tables. The cluster's format version must have such messages.
pub(super) fn send_message(context: &Context, cluster: &ClusterState, host: HostId, message: RepairMessage) {
    // The sender of a survey may know of that version before this node does.
    let version = cluster.metadata.format_version.max(SURVEYS_SINCE);
    match LaterMessage::Repair(message).enclose(version) {
        Some(message) => context.send(Destination::Host(host), message),
        None => tracing::warn!("a repair message cannot be encoded"),
    }
}
