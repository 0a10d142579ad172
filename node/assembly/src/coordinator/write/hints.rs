//! Prepares and stores the hints for this node, a limited number at a time.
//!
//! Each hint for a table with views causes several writes, and a sender repeats a hint that fails. Without a limit, those writes can keep slow replicas so
//! busy that all of them time out, for good.

use std::collections::VecDeque;

use starling_message::{Payload, ReplicaAnswer, ReplicaFailure};

use super::preparation::{Origin, Pending, Prepared, Ready};
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::replica::handoff::{HintEnvelope, HintReceiver};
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

/// A hint whose entries are not written yet.
struct WaitingHint {
    envelope: HintEnvelope,
    mutation: Pending<Payload>,
    /// The entries cover the views of this epoch.
    epoch: u64,
    /// The monotonic time of its arrival, in milliseconds.
    arrived_ms: u64,
}

impl WaitingHint {
    fn size_bytes(&self) -> usize {
        self.mutation.write().0.len() + OVERHEAD_BYTES * (1 + self.mutation.entry_count())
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
    fn push(&mut self, hint: WaitingHint) -> Option<HintEnvelope> {
        if !self.waiting.is_empty() && self.waiting_bytes + hint.size_bytes() > WAITING_BYTES_MAX {
            return Some(hint.envelope);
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

impl HintReceiver for Coordinator {
    fn on_hint(&self, envelope: HintEnvelope, mutation: Payload) {
        let Some(cluster) = self.context.cluster_state() else { return };
        let epoch = cluster.metadata.position.epoch;
        let mutation = match self.dispatcher.prepare_write(&cluster, mutation, Origin::Hint) {
            Ok(Prepared::Ready(mutation)) => return self.store_hint(envelope, &mutation, epoch),
            Ok(Prepared::Pending(mutation)) => mutation,
            Err(_) => return self.refuse_hint(envelope),
        };
        let waiting = WaitingHint { envelope, mutation, epoch, arrived_ms: self.dispatcher.now_ms() };
        let refused = self.hint_window.lock().push(waiting);
        match refused {
            Some(envelope) => self.refuse_hint(envelope),
            None => self.in_turn(|turn| self.begin_waiting_hints(turn)),
        }
    }
}

impl Coordinator {
    fn begin_waiting_hints(&self, turn: &mut WorkBatch) {
        let next = || self.hint_window.lock().begin_next();
        while let Some(WaitingHint { envelope, mutation, epoch, arrived_ms }) = next() {
            if self.dispatcher.now_ms().saturating_sub(arrived_ms) > WAIT_MAX_MS {
                self.hint_window.lock().end(None);
                self.refuse_hint(envelope);
                continue;
            }
            let limits = (self.dispatcher.write_deadline_ms(), None);
            self.dispatcher.when_ready(Prepared::Pending(mutation), limits, turn, move |this, mutation, turn| {
                this.hint_window.lock().end(Some(mutation.is_ok()));
                match mutation {
                    Ok(mutation) => this.store_hint(envelope, &mutation, epoch),
                    Err(_) => this.refuse_hint(envelope),
                }
                this.begin_waiting_hints(turn);
            });
        }
    }

    /// Stores a hint that was prepared in `epoch`, unless a view was created since.
    fn store_hint(&self, envelope: HintEnvelope, mutation: &Ready<Payload>, epoch: u64) {
        let Some(cluster) = self.context.cluster_state() else { return };
        if cluster.base_tables().values().any(|base| base.since_epoch > epoch) {
            return self.refuse_hint(envelope);
        }
        if let Err(answer) = self.replica.commit_hint(&cluster, envelope, mutation) {
            self.answer_hint(envelope, answer);
        }
    }

    fn refuse_hint(&self, envelope: HintEnvelope) {
        self.answer_hint(envelope, ReplicaFailure::Overloaded.into());
    }

    fn answer_hint(&self, HintEnvelope { sender, reply_to, .. }: HintEnvelope, answer: ReplicaAnswer) {
        if sender == self.context.local {
            self.handoff.on_answer(reply_to.operation, sender, &answer.into());
        } else {
            self.replica.answer(sender, reply_to, answer);
        }
    }
}
