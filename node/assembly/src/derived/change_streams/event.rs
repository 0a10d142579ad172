//! The messages and outcomes that wait for the next step of the job.

use bytes::Bytes;
use starling_coordinate::ReplicaResponse;
use starling_message::{Fence, OperationId, ReplyTo};
use starling_ring::HostId;
use starling_storage::model::TableId;

use super::shard::Outcome;

/// Maximum number of waiting pulls. Further pulls are dropped, and their publishers ask again. The other events answer requests of
/// this node, which has a bounded number of them in flight.
pub(super) const PULLS_MAX: usize = 4_096;

/// A message or an outcome for the job.
pub(crate) enum Event {
    /// A publisher's request for this node's outbox.
    Pull { coordinator: HostId, reply_to: ReplyTo, fence: Fence, pull: Bytes },
    /// A node's answer to a pull of this node.
    Answer { operation: OperationId, from: HostId, response: ReplicaResponse },
    /// The outcome of a read or a write for a shard.
    Shard { stream: TableId, shard: u16, outcome: Outcome },
}
