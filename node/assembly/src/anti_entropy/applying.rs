//! Rows that came from another replica are applied here; what comes next waits until they are durable.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_coordinate::ReplicaResponse;
use starling_message::{
    Destination, OperationId, PeerMessage, ReplicaAnswer, ReplicaFailure, ReplyTo, SyncAnswer, SyncMessage,
};
use starling_ring::HostId;
use starling_storage::model::Mutation;

use super::super::context::Context;
use super::super::platform::CommitTicket;

/// The commits of these rows have this in place of a coordinating shard in their operation's number.
pub(crate) const SHARD: usize = u8::MAX as usize - 1;

/// What waits for rows to be applied.
pub(super) enum Waiting {
    /// Another replica, for the answer to its question.
    Other { host: HostId, number: u64, answer: SyncAnswer },
    /// The comparison that this node leads.
    Own,
}

struct Batch {
    left: usize,
    failure: Option<ReplicaFailure>,
    waiting: Waiting,
}

/// Batches of rows that are being applied.
pub(super) struct Applying {
    context: Arc<Context>,
    batches: Mutex<HashMap<OperationId, Batch>>,
    next_sequence: AtomicU64,
    /// How the last batch of the comparison that this node leads has ended.
    own: Mutex<Option<(OperationId, Result<(), ReplicaFailure>)>>,
}

impl Applying {
    /// `first_sequence` is above every operation number of the node's earlier lives.
    pub fn new(context: Arc<Context>, first_sequence: u64) -> Self {
        let next_sequence = AtomicU64::new(first_sequence);
        Applying { context, batches: Mutex::default(), next_sequence, own: Mutex::new(None) }
    }

    /// How this batch has ended, if it has.
    pub fn take_own(&self, operation: OperationId) -> Option<Result<(), ReplicaFailure>> {
        self.own.lock().take_if(|(ended, _)| *ended == operation).map(|(_, outcome)| outcome)
    }

    /// Applies rows; then what waits goes on.
    pub fn apply(&self, rows: Vec<Mutation>, waiting: Waiting) -> OperationId {
        let operation = OperationId::new(SHARD as u8, self.next_sequence.fetch_add(1, Ordering::Relaxed));
        // One more than there are, so that it does not end before all are on their way.
        let batch = Batch { left: rows.len() + 1, failure: None, waiting };
        self.batches.lock().insert(operation, batch);
        for (leg, mutation) in (0..).zip(rows) {
            let (coordinator, reply_to) = (self.context.local, ReplyTo { operation, leg });
            let ticket = CommitTicket { coordinator, reply_to, hint_for: None, place: None };
            if let Err(failure) = self.context.platform.commit(mutation.into(), ticket) {
                self.on_answer(operation, &ReplicaResponse::Failed(failure));
            }
        }
        self.on_answer(operation, &ReplicaResponse::Applied);
        operation
    }

    /// One row is durable, or failed.
    pub fn on_answer(&self, operation: OperationId, answer: &ReplicaResponse) {
        let mut batches = self.batches.lock();
        let Some(batch) = batches.get_mut(&operation) else { return };
        batch.left -= 1;
        if !matches!(answer, ReplicaResponse::Applied) {
            let failure =
                if let ReplicaResponse::Failed(failure) = answer { *failure } else { ReplicaFailure::Storage };
            batch.failure = Some(failure);
        }
        if batch.left > 0 {
            return;
        }
        let Some(Batch { failure, waiting, .. }) = batches.remove(&operation) else { return };
        drop(batches);
        match waiting {
            Waiting::Own => *self.own.lock() = Some((operation, failure.map_or(Ok(()), Err))),
            Waiting::Other { host, number, answer } => {
                send_answer(&self.context, host, number, failure.map_or(answer, SyncAnswer::Refused));
            }
        }
    }
}

/// Answers another replica's question.
pub(super) fn send_answer(context: &Context, host: HostId, number: u64, answer: SyncAnswer) {
    context.send(Destination::Host(host), PeerMessage::Sync(SyncMessage::Answer { number, answer }));
}

/// A refusal for another node's view of the owners, as the answer to its question.
pub(super) fn refused(answer: &ReplicaAnswer) -> SyncAnswer {
    match answer {
        ReplicaAnswer::Stale(position) => SyncAnswer::Stale(*position),
        ReplicaAnswer::Failed(failure) => SyncAnswer::Refused(*failure),
        _ => SyncAnswer::Refused(ReplicaFailure::Malformed),
    }
}
