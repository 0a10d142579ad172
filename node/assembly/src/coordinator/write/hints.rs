//! Writes the view entries of the hints that this node receives, for a limited number of hints at a time.
//!
//! Each hint causes several writes, and a sender repeats a hint that fails. Without a limit, those writes can keep slow replicas so
//! busy that all of them time out, for good.

use std::collections::VecDeque;

use starling_message::{Fence, Payload, ReplicaFailure, ReplicaRequest, ReplyTo};
use starling_query::plan::TableMutation;
use starling_ring::HostId;

use super::entries::EntryLevel;
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::shared::depths::Depth;

/// The number of hints whose entries are written at a time: at first, and at most. It is halved by each failure.
const WINDOW_FIRST: usize = 8;
const WINDOW_MAX: usize = 256;
/// Maximum size of the hints that wait, in bytes. Further hints are refused, and their senders repeat them.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The memory of a waiting hint apart from its mutation, in bytes.
const OVERHEAD_BYTES: usize = 512;
/// A hint that has waited longer is refused, because its sender will soon stop waiting for the answer. In milliseconds.
const WAIT_MAX_MS: u64 = 2_000;

/// A hint for this node.
pub(crate) struct ReceivedHint {
    pub from: HostId,
    pub coordinator: HostId,
    pub reply_to: ReplyTo,
    pub fence: Fence,
    pub mutation: Payload,
}

/// A hint whose entries are not written yet.
struct WaitingHint {
    hint: ReceivedHint,
    entries: Vec<TableMutation>,
    /// The entries cover the views of this epoch.
    epoch: u64,
    /// The monotonic time of its arrival, in milliseconds.
    arrived_ms: u64,
}

impl WaitingHint {
    fn size_bytes(&self) -> usize {
        self.hint.mutation.0.len() + OVERHEAD_BYTES * (1 + self.entries.len())
    }
}

/// The hints that wait, and the number that may have their entries in flight.
pub(crate) struct HintWindow {
    waiting: VecDeque<WaitingHint>,
    waiting_bytes: usize,
    in_flight: usize,
    in_flight_max: usize,
}

impl Default for HintWindow {
    fn default() -> Self {
        HintWindow { waiting: VecDeque::new(), waiting_bytes: 0, in_flight: 0, in_flight_max: WINDOW_FIRST }
    }
}

impl HintWindow {
    pub fn depth(&self) -> Depth {
        Depth::new(self.waiting_bytes, WAITING_BYTES_MAX)
    }

    /// Queues a hint, or returns it if the queue is full. An empty queue takes a hint of any size.
    fn push(&mut self, hint: WaitingHint) -> Option<ReceivedHint> {
        if !self.waiting.is_empty() && self.waiting_bytes + hint.size_bytes() > WAITING_BYTES_MAX {
            return Some(hint.hint);
        }
        self.waiting_bytes += hint.size_bytes();
        self.waiting.push_back(hint);
        None
    }

    /// The next hint, if the window has room for it.
    fn begin_next(&mut self) -> Option<WaitingHint> {
        let hint = if self.in_flight < self.in_flight_max { self.waiting.pop_front()? } else { return None };
        self.waiting_bytes -= hint.size_bytes();
        self.in_flight += 1;
        Some(hint)
    }

    /// Ends a hint. `is_written` is `None` if its entries were not tried.
    fn end(&mut self, is_written: Option<bool>) {
        self.in_flight -= 1;
        self.in_flight_max = match is_written {
            Some(true) => (self.in_flight_max + 1).min(WINDOW_MAX),
            Some(false) => (self.in_flight_max / 2).max(1),
            None => self.in_flight_max,
        };
    }
}

impl Coordinator {
    /// Takes a hint for this node. Its coordinator may not have known a view, so the entries are written once more.
    pub(crate) fn on_hint(&self, hint: ReceivedHint) {
        let Some(cluster) = self.context.cluster_state() else { return };
        let epoch = cluster.metadata.position.epoch;
        let entries = match cluster.late_entries(&self.context, std::iter::once(&hint.mutation.0)) {
            Ok(entries) if entries.is_empty() => return self.apply_hint(hint, epoch),
            Ok(entries) => entries,
            Err(_) => return self.refuse_hint(&hint),
        };
        let waiting = WaitingHint { hint, entries, epoch, arrived_ms: self.dispatcher.now_ms() };
        let refused = self.hint_window.lock().push(waiting);
        match refused {
            Some(hint) => self.refuse_hint(&hint),
            None => self.in_turn(|turn| self.write_entries_of_hints(turn)),
        }
    }

    fn write_entries_of_hints(&self, turn: &mut WorkBatch) {
        let next = || self.hint_window.lock().begin_next();
        while let Some(WaitingHint { hint, entries, epoch, arrived_ms }) = next() {
            if self.dispatcher.now_ms().saturating_sub(arrived_ms) > WAIT_MAX_MS {
                self.hint_window.lock().end(None);
                self.refuse_hint(&hint);
                continue;
            }
            let write = self.dispatcher.own_entry_write(entries, EntryLevel::Available);
            self.dispatcher.write_entries(
                write,
                turn,
                Box::new(move |this, outcome, turn| {
                    this.hint_window.lock().end(Some(outcome.is_ok()));
                    match outcome {
                        Ok(()) => this.apply_hint(hint, epoch),
                        Err(_) => this.refuse_hint(&hint),
                    }
                    this.write_entries_of_hints(turn);
                }),
            );
        }
    }

    /// Stores a hint whose entries are written for the views of `epoch`, unless there is a newer view.
    fn apply_hint(&self, hint: ReceivedHint, epoch: u64) {
        if self
            .context
            .cluster_state()
            .is_some_and(|cluster| cluster.base_tables().values().any(|base| base.since_epoch > epoch))
        {
            return self.refuse_hint(&hint);
        }
        let ReceivedHint { from, coordinator, reply_to, fence, mutation } = hint;
        self.replica.on_request(from, coordinator, reply_to, fence, ReplicaRequest::Hint { mutation });
    }

    fn refuse_hint(&self, hint: &ReceivedHint) {
        self.replica.answer(hint.coordinator, hint.reply_to, ReplicaFailure::Overloaded.into());
    }
}
