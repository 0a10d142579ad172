//! The coordinator: runs plain reads and writes, and continues each operation that has ended. Paxos, counters and logged
//! batches have parts of their own. All of them reach the replicas through the [`Dispatcher`].
//!
//! 1. [`mod@write`], [`read`] and [`paxos`] choose the replicas, and how many answers the consistency level needs.
//! 2. The [`dispatcher`] sends each replica its part. Answers and timeouts then advance the operation until it ends. If the replicas
//!    have changed, the operation is [`parked`] until this node has the newer entries of the epoch log.
//! 3. The [`call`] answers the client, counts the request, and notes it for the [`audit`] log.
//!
//! | part | does | owns |
//! | --- | --- | --- |
//! | `Dispatcher` | sends requests to replicas, and takes their answers and timeouts | the shards with the operations in flight |
//! | `Proposer` | Paxos rounds | the queues of transactions, and the requests for companion tables |
//! | `Counters`, `LoggedBatches` | counter updates; storing and replaying logged batches | nothing: each operation carries its state |
//! | `Coordinator` | plain reads and writes | the operations that wait for the epoch log |

pub(crate) mod audit;
pub(crate) mod call;
mod dispatcher;
mod parked;
pub(crate) mod paxos;
pub(crate) mod read;
pub(crate) mod write;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_coordinate::ReplicaResponse;
use starling_message::{Fence, ReplicaRequest, ReplyTo};
use starling_ring::HostId;

use crate::replica::anti_entropy::AntiEntropy;
use crate::replica::batch_log::BatchLog;
use crate::replica::epoch_log::EpochLog;
use crate::replica::handoff::HintedHandoff;
use crate::replica::partition::PartitionLocks;
use crate::replica::serving::Replica;
use crate::shared::context::Context;
use crate::shared::depths::{Depth, Depths};
use crate::shared::platform::{Deferral, PendingRead};
use crate::shared::reply::Reply;
use dispatcher::Dispatcher;
use dispatcher::shard::{Ended, Shard};
use dispatcher::turn::WorkBatch;
use parked::Parked;
use paxos::Proposer;
use write::counter::Counters;
use write::hints::HintWindow;
use write::logged_batch::LoggedBatches;

/// Coordinates the requests of this node's clients.
pub struct Coordinator {
    context: Arc<Context>,
    epoch_log: Arc<EpochLog>,
    anti_entropy: Arc<AntiEntropy>,
    replica: Arc<Replica>,
    handoff: Arc<HintedHandoff>,
    parked: Parked,
    hint_window: Mutex<HintWindow>,
    pub(crate) locks: Arc<PartitionLocks>,
    pub(crate) batch_log: Arc<BatchLog>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) counters: Counters,
    pub(crate) batches: LoggedBatches,
}

/// The other parts of the node that a coordinator uses.
#[derive(Clone)]
pub struct Parts {
    pub epoch_log: Arc<EpochLog>,
    pub handoff: Arc<HintedHandoff>,
    pub anti_entropy: Arc<AntiEntropy>,
    pub replica: Arc<Replica>,
    pub(crate) batch_log: Arc<BatchLog>,
}

impl Coordinator {
    /// `first_sequence` must be above every operation number that this node gave out before it was restarted.
    pub fn new(context: Arc<Context>, parts: Parts, shard_count: u8, first_sequence: u64) -> Self {
        let Parts { epoch_log, anti_entropy, replica, batch_log, handoff } = parts.clone();
        let shards = (0..shard_count.max(1)).map(|i| Shard::new(i, first_sequence)).collect();
        let locks = Arc::new(PartitionLocks::new(context.clone(), anti_entropy.clone()));
        let dispatcher = Arc::new(Dispatcher::new(context.clone(), parts, locks.clone(), shards));
        let proposer = Arc::new(Proposer::new(dispatcher.clone(), epoch_log.clone()));
        Coordinator {
            counters: Counters::new(dispatcher.clone(), epoch_log.clone(), proposer.clone()),
            batches: LoggedBatches::new(dispatcher.clone(), batch_log.clone()),
            parked: Parked::default(),
            hint_window: Mutex::default(),
            context,
            epoch_log,
            anti_entropy,
            replica,
            handoff,
            locks,
            batch_log,
            dispatcher,
            proposer,
        }
    }

    /// Sizes and limits of the coordinator's queues; those of other parts are left empty.
    pub fn depths(&self) -> Depths {
        Depths {
            parked: self.parked.depth(),
            transactions: self.proposer.depth(),
            partition_requests: self.locks.depth(),
            batch_log_bytes: self.batch_log.depth(),
            ..self.dispatcher.depths()
        }
    }

    /// The size of the received hints that wait for their view entries to be written, and its limit, in bytes.
    pub(crate) fn hints_waiting(&self) -> Depth {
        self.hint_window.lock().depth()
    }

    /// Takes another node's request for a partition's lock or for the batch log.
    pub fn on_request(&self, coordinator: HostId, reply_to: ReplyTo, fence: Fence, request: ReplicaRequest) {
        if self.context.cluster_state().is_some_and(|cluster| fence.position > cluster.metadata.position) {
            self.epoch_log.fetch_if_newer(coordinator, fence.position);
        }
        self.anti_entropy.note_foreground();
        self.send_replies(self.dispatcher.serve(coordinator, reply_to, fence, request));
    }

    /// Sends this node's answers, and continues with its own operations that they end.
    pub(crate) fn send_replies(&self, replies: impl IntoIterator<Item = Reply>) {
        self.in_turn(|turn| self.dispatcher.reply(replies, turn));
    }

    /// Takes a replica's answer; the replica may be this node.
    pub fn on_answer(&self, reply_to: ReplyTo, from: HostId, answer: ReplicaResponse) {
        self.in_turn(|turn| self.dispatcher.deliver(reply_to, from, answer, turn));
    }

    /// Carries out a deferred read of this node's own data.
    pub fn on_pending_read(&self, read: &PendingRead, deferral: Deferral) {
        if !self.dispatcher.is_open(read.reply_to.operation) {
            // The operation has ended, so that the result would be thrown away.
            self.context.metrics.late_reads.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if let Some(answer) = self.replica.read(read, deferral) {
            self.on_answer(read.reply_to, self.context.local, answer);
        }
    }

    /// Does `work` in a turn of its own, and then continues with the operations that have ended.
    pub(crate) fn in_turn<T>(&self, work: impl FnOnce(&mut WorkBatch) -> T) -> T {
        let mut turn = WorkBatch::default();
        let result = work(&mut turn);
        self.finish(turn);
        result
    }

    /// Continues with the operations that have ended: answers clients, or starts the next command of a read.
    fn finish(&self, mut turn: WorkBatch) {
        while let Some(over) = turn.ended.pop() {
            match over {
                Ended::Write(run, outcome) => run.finish(self, outcome, &mut turn),
                Ended::Step(gather, then) => then(self, *gather, &mut turn),
                Ended::Read(run, outcome) => self.on_command_read(run, outcome, &mut turn),
                Ended::Ranges(run, outcome) => self.on_ranges_read(run, outcome, &mut turn),
                Ended::Stale(from, position, operation) => self.park(from, position, operation),
            }
        }
    }
}
