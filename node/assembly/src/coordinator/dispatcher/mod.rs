//! Keeps the operations in flight: sends each replica its part, and advances the operations on answers and timeouts. An
//! operation that ends is added to the caller's [`WorkBatch`], from which the coordinator continues it.

pub(crate) mod shard;
pub(crate) mod step;
mod timers;
pub(crate) mod turn;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use starling_cluster::LogPosition;
use starling_coordinate::{Order, ReplicaResponse, Work};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{
    Destination, Fence, LiveReadRequest, OperationId, Payload, PeerMessage, ReplicaAnswer, ReplicaFailure,
    ReplicaRequest, ReplyTo,
};
use starling_ring::HostId;
use starling_storage::model::Mutation;

use super::Parts;
use crate::replica::partition::{Deferred, Job, PartitionLocks};
use crate::replica::serving::ReadReply;
use crate::shared::context::Context;
use crate::shared::depths::{Depth, Depths};
use crate::shared::platform::CommitTicket;
use crate::shared::reply::Reply;
use crate::shared::traces::TraceKey;
use shard::{InFlight, Shard};
use turn::WorkBatch;

pub(crate) struct Dispatcher {
    pub(crate) context: Arc<Context>,
    parts: Parts,
    pub(crate) locks: Arc<PartitionLocks>,
    /// A shard is locked for bookkeeping only, never while data is read, encoded or sent.
    shards: Vec<Mutex<Shard>>,
    next_shard: AtomicU64,
    /// The last timestamp that a write has got to win over data from the future.
    pub(super) lifted_us: AtomicI64,
}

impl Dispatcher {
    pub(crate) fn new(context: Arc<Context>, parts: Parts, locks: Arc<PartitionLocks>, shards: Vec<Shard>) -> Self {
        let shards = shards.into_iter().map(Mutex::new).collect();
        Dispatcher { context, parts, locks, shards, next_shard: AtomicU64::new(0), lifted_us: AtomicI64::new(0) }
    }

    /// Sizes and limits of the operations and their timers. The other queues are left empty.
    pub(super) fn depths(&self) -> Depths {
        let limit = self.shards.len() * self.context.config.operations_per_shard_max;
        let timers = self.shards.iter().map(|shard| shard.lock().timer_count() as u64).sum();
        Depths { operations: Depth::new(self.client_operations(), limit), timers, ..Depths::default() }
    }

    pub(super) fn lock_shard(&self, shard: usize) -> MutexGuard<'_, Shard> {
        self.shards[shard].lock()
    }

    pub(super) fn is_open(&self, operation: OperationId) -> bool {
        self.shards.get(operation.shard()).is_some_and(|shard| shard.lock().is_open(operation))
    }

    /// Registers an operation and sends its orders to the replicas. Returns the operation if its shard is full.
    #[allow(clippy::result_large_err, reason = "it goes straight back to whoever answers it")]
    pub(crate) fn start(&self, operation: InFlight, orders: Vec<Order>, turn: &mut WorkBatch) -> Result<(), InFlight> {
        let (shard, trace) = (self.pick_shard(), operation.trace());
        let (id, at_ms) = {
            let mut shard = self.shards[shard].lock();
            if shard.operation_count() >= self.context.config.operations_per_shard_max {
                return Err(operation);
            }
            shard.insert(operation)
        };
        self.context.platform.wake_at(shard, at_ms);
        self.context.traces.follow(id, trace);
        self.carry_out(id, orders, turn);
        Ok(())
    }

    /// Handles the deadlines of one shard that have passed. Returns the monotonic time of the next one, in milliseconds.
    pub fn on_shard_time(&self, shard: usize, turn: &mut WorkBatch) -> Option<u64> {
        let now = self.context.now();
        let (ended, orders, next_ms) = self.shards.get(shard)?.lock().on_time(now);
        turn.note(now);
        turn.ended.extend(ended);
        for (operation, orders) in orders {
            self.carry_out(operation, orders, turn);
        }
        next_ms
    }

    /// Number of shards that operations are divided among.
    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Number of operations in flight, including writes whose client has its answer but that still wait for replicas.
    pub fn operations(&self) -> usize {
        let of_shard = |shard: &Mutex<Shard>| {
            let shard = shard.lock();
            shard.operation_count() + shard.settling_count()
        };
        self.shards.iter().map(of_shard).sum()
    }

    /// Number of operations whose clients wait for an answer.
    pub fn client_operations(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().operation_count()).sum()
    }

    /// Registers a further step of a request. There is no limit here: the request was admitted when it arrived.
    pub(super) fn register(&self, operation: InFlight, trace: Option<TraceKey>) -> OperationId {
        let shard = self.pick_shard();
        let (id, at_ms) = self.shards[shard].lock().insert(operation);
        self.context.platform.wake_at(shard, at_ms);
        self.context.traces.follow(id, trace);
        id
    }

    /// Fails if a request of several steps must not begin, because too many operations are in flight.
    pub(crate) fn admit(&self) -> Result<(), CqlError> {
        let count = self.shards[self.pick_shard()].lock().operation_count();
        if count < self.context.config.operations_per_shard_max { Ok(()) } else { Err(self.overloaded()) }
    }

    pub(super) fn pick_shard(&self) -> usize {
        let next = self.next_shard.fetch_add(1, Ordering::Relaxed);
        (next % self.shards.len() as u64) as usize
    }

    /// Counts a request that was refused because too many are in flight, and returns its error.
    pub(crate) fn overloaded(&self) -> CqlError {
        self.context.metrics.overloaded.fetch_add(1, Ordering::Relaxed);
        CqlError::Overloaded("Too many requests are under way on this node; nothing was done".into())
    }

    pub(super) fn deliver(&self, reply_to: ReplyTo, from: HostId, answer: ReplicaResponse, turn: &mut WorkBatch) {
        let Some(shard) = self.shards.get(reply_to.operation.shard()) else {
            return;
        };
        self.context.traces.on_answer(&*self.context, reply_to, from, &answer);
        let mut orders = Vec::new();
        let now = self.context.now();
        turn.note(now);
        let answered = shard.lock().on_answer(now, reply_to, from, answer, &mut orders);
        turn.ended.extend(answered.ended);
        if let Some(at_ms) = answered.wake_ms {
            self.context.platform.wake_at(reply_to.operation.shard(), at_ms);
        }
        if !orders.is_empty() {
            self.carry_out(reply_to.operation, orders, turn);
        }
    }

    /// Sends orders to their replicas, and carries out those for this node itself, except long reads, which are
    /// deferred. Operations that end by that are added to `turn`.
    pub(super) fn carry_out(&self, operation: OperationId, mut orders: Vec<Order>, turn: &mut WorkBatch) {
        let coordinator = self.context.local;
        self.context.traces.on_orders(&*self.context, operation, &orders);
        let is_remote = |order: &mut Order| order.to != coordinator && !matches!(order.work, Work::Hint { .. });
        for Order { to, leg, fence, work } in orders.extract_if(.., is_remote) {
            let reply_to = ReplyTo { operation, leg };
            let send = |to, request| {
                self.context.send(Destination::Host(to), PeerMessage::Request { coordinator, reply_to, fence, request })
            };
            let request = match work {
                Work::Mutate { encoded, mut forward_to, .. } => {
                    if !forward_to.is_empty() && !self.context.troubles.can_forward(to) {
                        for other in forward_to.drain(..) {
                            send(
                                other,
                                ReplicaRequest::Mutate { mutation: Payload(encoded.clone()), forward_to: Vec::new() },
                            );
                        }
                    }
                    ReplicaRequest::Mutate { mutation: Payload(encoded), forward_to }
                }
                Work::Read { command, digest_only, live_only } => {
                    let command = Payload(command.encode());
                    match live_only {
                        true => ReplicaRequest::ReadLive(LiveReadRequest { command, digest_only }),
                        false => ReplicaRequest::Read { command, digest_only, is_resync: false },
                    }
                }
                Work::ReadRanges(read) => ReplicaRequest::ReadRanges(Payload(read.encode())),
                Work::Serve(request) => {
                    debug_assert!(
                        !matches!(request, ReplicaRequest::Mutate { .. } | ReplicaRequest::Hint { .. }),
                        "a write needs its preparation"
                    );
                    request
                }
                Work::Hint { .. } => continue,
            };
            send(to, request);
        }
        if !orders.is_empty() {
            self.parts.anti_entropy.note_foreground();
        }
        // After the sends, so that the other replicas work in parallel.
        for order in orders {
            self.carry_out_here(operation, order, turn);
        }
    }

    fn carry_out_here(&self, operation: OperationId, order: Order, turn: &mut WorkBatch) {
        let local = self.context.local;
        let reply_to = ReplyTo { operation, leg: order.leg };
        match order.work {
            Work::Mutate { mutation, encoded, .. } => {
                let decoded = mutation.map_or_else(|| Mutation::decode(&encoded), Ok);
                let decoded = decoded.map_err(|_| ReplicaAnswer::Failed(ReplicaFailure::Malformed));
                let taken = decoded.and_then(|mutation| {
                    let mut place = None;
                    self.context.check_cluster_state(|cluster| {
                        place = Some(cluster.place_of(&mutation));
                        cluster.check_write(order.fence, local, &mutation)
                    })?;
                    let ticket = CommitTicket { coordinator: local, reply_to, hint_for: None, place };
                    self.parts.replica.commit(mutation, ticket)
                });
                if let Err(answer) = taken {
                    self.deliver(reply_to, local, answer.into(), turn);
                }
            }
            Work::ReadRanges(read) => {
                let Some(cluster) = self.context.cluster_state() else { return };
                if let Some(outcome) =
                    self.parts.replica.read_ranges(&cluster, order.fence, (local, reply_to), read, turn.deferral())
                {
                    self.deliver(
                        reply_to,
                        local,
                        outcome.map_or_else(ReplicaResponse::from, ReplicaResponse::Ranges),
                        turn,
                    );
                }
            }
            Work::Serve(request) => self.reply(self.serve(local, reply_to, order.fence, request), turn),
            Work::Hint { encoded, token, must_sync } => {
                if !self.parts.handoff.keep(order.to, reply_to, token, must_sync, encoded) {
                    self.deliver(reply_to, order.to, ReplicaResponse::NotHinted, turn);
                }
            }
            Work::Read { command, digest_only, live_only } => {
                let mut position = LogPosition::ZERO;
                let owner = self.context.check_cluster_state(|cluster| {
                    position = cluster.metadata.position;
                    cluster.check_read(order.fence, local, &command)
                });
                let checked = owner.and_then(|()| self.parts.anti_entropy.check_read(false, &command));
                if let Err(refused) = checked {
                    self.deliver(reply_to, local, refused.into(), turn);
                } else if let Some(answer) = self.parts.replica.read_own(
                    ReadReply { coordinator: local, reply_to, digest_only, live_only },
                    command,
                    position,
                    turn.deferral(),
                ) {
                    self.deliver(reply_to, local, answer, turn);
                }
            }
        }
    }

    /// Carries out an order for this node's partition lock, in a round that has deferred this node's promise.
    pub(super) fn carry_out_deferred(
        &self,
        operation: OperationId,
        order: Order,
        deferred: Deferred,
        turn: &mut WorkBatch,
    ) {
        self.context.traces.on_orders(&*self.context, operation, std::slice::from_ref(&order));
        self.parts.anti_entropy.note_foreground();
        let Order { to: coordinator, leg, fence, work: Work::Serve(ReplicaRequest::Partition(request)) } = order else {
            unreachable!("only Paxos defers promises");
        };
        let (reply_to, deferred) = (ReplyTo { operation, leg }, Some(deferred));
        self.reply(self.locks.submit(Job { coordinator, reply_to, fence, request: *request, deferred }), turn);
    }

    /// Passes a request on to a partition's lock or to the batch log.
    pub(crate) fn serve(
        &self,
        coordinator: HostId,
        reply_to: ReplyTo,
        fence: Fence,
        request: ReplicaRequest,
    ) -> Vec<Reply> {
        match request {
            ReplicaRequest::Partition(request) => {
                self.locks.submit(Job { coordinator, reply_to, fence, request: *request, deferred: None })
            }
            ReplicaRequest::BatchLog(request) => {
                self.parts.batch_log.on_request(coordinator, reply_to, *request).into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Sends answers to their coordinators, which may include this node.
    pub(crate) fn reply(&self, replies: impl IntoIterator<Item = Reply>, turn: &mut WorkBatch) {
        for Reply { coordinator, reply_to, answer } in
            replies.into_iter().filter(|reply| reply.reply_to != ReplyTo::NOBODY)
        {
            match coordinator == self.context.local {
                true => self.deliver(reply_to, coordinator, answer.into(), turn),
                false => self.context.answer(coordinator, reply_to, answer),
            }
        }
    }
}
