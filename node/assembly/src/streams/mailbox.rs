//! The messages and outcomes that wait for the next step of the job.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_coordinate::ReplicaResponse;
use starling_message::{Fence, OperationId, ReplyTo};
use starling_ring::HostId;
use starling_storage::model::TableId;

use super::shard::Outcome;
use crate::background::NodeJob;
use crate::{Depth, Platform};

/// Maximum number of waiting pulls. Further pulls are dropped, and their publishers ask again. The other events answer requests of
/// this node, which has a bounded number of them in flight.
const PULLS_MAX: usize = 4_096;

/// A message or an outcome for the job.
pub(crate) enum Event {
    /// A publisher's request for this node's outbox.
    Pull { coordinator: HostId, reply_to: ReplyTo, fence: Fence, pull: Bytes },
    /// A node's answer to a pull of this node.
    Answer { operation: OperationId, from: HostId, response: ReplicaResponse },
    /// The outcome of a read or a write for a shard.
    Shard { stream: TableId, shard: u16, outcome: Outcome },
}

pub(super) struct Mailbox {
    platform: Arc<dyn Platform>,
    /// The events, and the number of pulls among them.
    events: Mutex<(Vec<Event>, usize)>,
}

impl Mailbox {
    pub fn new(platform: Arc<dyn Platform>) -> Self {
        Mailbox { platform, events: Mutex::default() }
    }

    pub fn post(&self, event: Event) {
        let mut guard = self.events.lock();
        let (events, pulls) = &mut *guard;
        if matches!(event, Event::Pull { .. }) {
            if *pulls >= PULLS_MAX {
                return;
            }
            *pulls += 1;
        }
        events.push(event);
        let is_first = events.len() == 1;
        drop(guard);
        if is_first {
            self.platform.wake_job(NodeJob::Streams);
        }
    }

    pub fn take(&self) -> Vec<Event> {
        std::mem::take(&mut *self.events.lock()).0
    }

    pub fn depth(&self) -> Depth {
        Depth::new(self.events.lock().1, PULLS_MAX)
    }
}
