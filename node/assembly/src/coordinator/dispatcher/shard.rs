//! Coordinator shard: the bookkeeping of operations under way, their answers and timeouts. Pure: the caller sends the
//! orders, and continues with the operations that have ended.
//!
//! Each operation belongs to one shard and each shard has its own lock, so that threads can coordinate in parallel.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use starling_cluster::LogPosition;
use starling_coordinate::{
    Gather, Instant, Latencies, Order, RangeCoordination, RangeOutcome, ReadCoordination, ReplicaResponse,
    SpeculationConfig, WriteCoordination,
};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{OperationId, ReplyTo};
use starling_planted::{Limit, limit};
use starling_ring::HostId;
use starling_storage::packed::PackedRead;

use super::step::AfterStep;
use super::timers::Timers;
use crate::coordinator::read::ReadRun;
use crate::coordinator::write::WriteRun;
use crate::coordinator::write::preparation::Ready;
use crate::shared::traces::TraceKey;
use crate::shared::workloads::RoleTag;

/// Memory limit of writes that were answered to the client while some replicas had not acknowledged them, in bytes.
/// Beyond it, hints are written at once for the missing replicas. A higher limit means fewer hints for replicas that
/// are only a little slow. Sensible: from 1 MiB to a part of the memory.
const SETTLING_BYTES_MAX: usize = 8 << 20;

/// An operation under way.
pub enum InFlight {
    /// A write, and the client's call that waits for it.
    Write(Ready<WriteCoordination>, WriteRun),
    /// A write that was answered to the client, while some replicas have yet to acknowledge it.
    Settling(Ready<WriteCoordination>),
    /// One command of a read, and the read that it is part of.
    Read(Box<ReadCoordination>, Box<ReadRun>),
    /// One command of a read that covers token ranges, and the read that it is part of.
    Ranges(Box<RangeCoordination>, Box<ReadRun>),
    /// One step of a longer operation, and what follows it.
    Step(Box<Gather>, AfterStep),
}

/// An operation that has ended, or has to be restarted.
pub enum Ended {
    /// A write has succeeded or failed for its client.
    Write(WriteRun, Result<(), CqlError>),
    /// One command of a read has ended; the read may continue with another one.
    Read(Box<ReadRun>, Result<PackedRead, CqlError>),
    /// The same for a command that covers token ranges.
    Ranges(Box<ReadRun>, Result<Box<RangeOutcome>, CqlError>),
    /// One step of a longer operation has ended.
    Step(Box<Gather>, AfterStep),
    /// This replica reports that the owners of the data have changed, no later than at this position of the epoch log.
    /// The operation has to be restarted with the new replicas.
    Stale(HostId, LogPosition, InFlight),
}

/// The consequences of a replica's answer.
#[derive(Default)]
pub struct Answered {
    /// The operation, if the answer has ended it.
    pub ended: Option<Ended>,
    /// A new, earlier time at which [`Shard::on_time`] must be called, in monotonic milliseconds.
    pub wake_ms: Option<u64>,
}

/// Orders of one operation that are to be sent to replicas.
pub type Orders = (OperationId, Vec<Order>);

/// One of the parts that the coordinator's operations are divided into.
pub struct Shard {
    index: u8,
    next_sequence: u64,
    operations: HashMap<u64, Slot, BuildHasherDefault<SequenceHasher>>,
    timers: Timers,
    /// Memory that settling writes take, in bytes.
    settling_bytes: usize,
    settling: usize,
    /// Response times of the replicas, as measured.
    pub latencies: Latencies,
    /// When to send a speculative read to another replica.
    pub speculation: SpeculationConfig,
}

/// Hashes operation numbers. They come from this node's own sequence, so that one multiplication spreads them well
/// enough.
#[derive(Default)]
struct SequenceHasher(u64);

impl Hasher for SequenceHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0 ^ value).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(32);
    }
}

struct Slot {
    operation: InFlight,
    /// Time of the operation's valid timer, in monotonic milliseconds; its other timers are outdated.
    look_at_ms: u64,
}

impl Shard {
    /// Creates shard number `index`. Operations are numbered from `first_sequence`, which is different after each
    /// restart, so that late answers to operations from before the restart find nothing.
    pub fn new(index: u8, first_sequence: u64) -> Self {
        Shard {
            index,
            next_sequence: first_sequence,
            operations: HashMap::default(),
            timers: Timers::default(),
            settling_bytes: 0,
            settling: 0,
            latencies: Latencies::default(),
            speculation: SpeculationConfig::default(),
        }
    }

    /// Number of operations that clients wait for.
    pub fn operation_count(&self) -> usize {
        self.operations.len() - self.settling
    }

    /// Number of writes that were answered to the client, while some replicas have yet to acknowledge them.
    pub fn settling_count(&self) -> usize {
        self.settling
    }

    /// Number of entries in the timer queue.
    pub fn timer_count(&self) -> usize {
        self.timers.len()
    }

    /// Whether an operation is still under way.
    pub fn is_open(&self, operation: OperationId) -> bool {
        self.operations.contains_key(&operation.0)
    }

    /// Registers an operation. Returns its id, and when the shard must check it at the latest, in monotonic
    /// milliseconds.
    pub fn insert(&mut self, operation: InFlight) -> (OperationId, u64) {
        let id = OperationId::new(self.index, self.next_sequence);
        self.next_sequence += 1;
        let deadline_ms = operation.next_deadline_ms();
        debug_assert!(!self.is_open(id), "each operation in flight has its own id");
        self.operations.insert(id.0, Slot { operation, look_at_ms: u64::MAX });
        self.set_timer(id.0, 0);
        (id, deadline_ms)
    }

    /// Sets a timer for the operation's next deadline. Returns its time if it is earlier than the timer before.
    fn set_timer(&mut self, id: u64, earliest_ms: u64) -> Option<u64> {
        let slot = self.operations.get_mut(&id)?;
        let at_ms = slot.operation.next_deadline_ms().max(earliest_ms);
        if at_ms >= slot.look_at_ms {
            return None;
        }
        slot.look_at_ms = at_ms;
        let operations = &self.operations;
        self.timers.set(at_ms, id, |id| operations.contains_key(&id));
        Some(at_ms)
    }

    /// Takes a replica's answer.
    pub fn on_answer(
        &mut self,
        now: Instant,
        reply_to: ReplyTo,
        from: HostId,
        answer: ReplicaResponse,
        orders: &mut Vec<Order>,
    ) -> Answered {
        let id = reply_to.operation.0;
        let Some(slot) = self.operations.get_mut(&id) else {
            return Answered::default();
        };
        if let ReplicaResponse::Stale(position) = answer
            && !matches!(slot.operation, InFlight::Settling(_) | InFlight::Step(..))
        {
            let stale = self.operations.remove(&id).map(|slot| Ended::Stale(from, position, slot.operation));
            return Answered { ended: stale, wake_ms: None };
        }
        let ended = match &mut slot.operation {
            InFlight::Write(write, _) => {
                let outcome = write.on_answer(now.us / 1_000, reply_to.leg, from, &answer);
                outcome.and_then(|outcome| self.end_write(now.us / 1_000, id, outcome, orders))
            }
            InFlight::Settling(write) => {
                write.on_late_answer(now.us / 1_000, reply_to.leg, from, &answer);
                if !write.awaits_others() {
                    self.settle(id, orders);
                }
                None
            }
            InFlight::Read(read, _) => {
                let outcome = read.on_answer_packed(
                    now,
                    RoleTag::remove_from(reply_to.leg),
                    from,
                    answer,
                    &mut self.latencies,
                    orders,
                );
                outcome.and_then(|outcome| self.end_read(id, outcome))
            }
            InFlight::Ranges(read, _) => {
                let outcome = read.on_answer(
                    now,
                    (RoleTag::remove_from(reply_to.leg), from),
                    answer,
                    &mut self.latencies,
                    orders,
                );
                outcome.and_then(|outcome| self.end_ranges(id, outcome))
            }
            InFlight::Step(gather, _) => {
                if gather.on_answer(now.us / 1_000, from, answer) {
                    self.end_step(id)
                } else {
                    gather.ask_spares(now.us / 1_000, orders);
                    None
                }
            }
        };
        self.tag(id, orders);
        // Any answer may bring the next deadline forward: to ask again, or to send a repair to a spare replica.
        Answered { ended, wake_ms: self.set_timer(id, 0) }
    }

    /// Names the role of a read in its further orders.
    #[inline]
    fn tag(&self, id: u64, orders: &mut [Order]) {
        if !orders.is_empty()
            && let Some(Slot { operation: InFlight::Read(_, run) | InFlight::Ranges(_, run), .. }) =
                self.operations.get(&id)
        {
            run.tag(orders);
        }
    }

    /// Ends a write for its client. It stays registered while replicas that may need a hint have not answered.
    fn end_write(
        &mut self,
        now_ms: u64,
        id: u64,
        outcome: Result<(), CqlError>,
        orders: &mut Vec<Order>,
    ) -> Option<Ended> {
        let Slot { operation: InFlight::Write(mut write, run), look_at_ms } = self.operations.remove(&id)? else {
            unreachable!("only a write ends with the outcome of a write");
        };
        if let WriteRun::Client(call, _) = &run
            && let Some(rare) = &call.rare
        {
            write.extend_deadline(rare.shortened_by_ms);
        }
        let size_bytes = write.size_bytes();
        // A replay has to wait for the other replicas, or its batch would never leave the batch log.
        let is_replay = write.is_logged() && matches!(run, WriteRun::Step(_));
        let has_room = is_replay || self.settling_bytes + size_bytes <= limit(Limit::SettlingBytes, SETTLING_BYTES_MAX);
        if write.awaits_others() && now_ms < write.deadline_ms() && has_room {
            self.settling_bytes += size_bytes;
            self.settling += 1;
            self.operations.insert(id, Slot { operation: InFlight::Settling(write), look_at_ms });
        } else {
            write.keep_missed(orders);
        }
        Some(Ended::Write(run, outcome))
    }

    /// Removes a write that all replicas have answered or that has timed out, and orders the missing hints.
    fn settle(&mut self, id: u64, orders: &mut Vec<Order>) {
        if let Some(Slot { operation: InFlight::Settling(mut write), .. }) = self.operations.remove(&id) {
            self.settling_bytes -= write.size_bytes();
            self.settling -= 1;
            debug_assert!(self.settling <= self.operations.len(), "every settling write is registered");
            debug_assert!(self.settling > 0 || self.settling_bytes == 0, "a write gives back the memory that it took");
            write.keep_missed(orders);
        }
    }

    fn end_read(&mut self, id: u64, outcome: Result<PackedRead, CqlError>) -> Option<Ended> {
        match self.operations.remove(&id)?.operation {
            InFlight::Read(read, mut run) => {
                run.note(&read);
                Some(Ended::Read(run, outcome))
            }
            _ => unreachable!("only a read ends with the outcome of a read"),
        }
    }

    fn end_ranges(&mut self, id: u64, outcome: Result<RangeOutcome, CqlError>) -> Option<Ended> {
        let InFlight::Ranges(read, mut run) = self.operations.remove(&id)?.operation else {
            unreachable!("only a read of ranges ends with such an outcome");
        };
        run.note_ranges(&read);
        Some(Ended::Ranges(run, outcome.map(Box::new)))
    }

    fn end_step(&mut self, id: u64) -> Option<Ended> {
        match self.operations.remove(&id)?.operation {
            InFlight::Step(gather, then) => Some(Ended::Step(gather, then)),
            _ => unreachable!("only a step ends as a step"),
        }
    }

    /// Removes the operations that need the new replicas of a moving range and began before the log entry at `position`.
    pub fn take_joint_operations(&mut self, position: LogPosition) -> Vec<InFlight> {
        let taken = self.operations.extract_if(|_, slot| match &slot.operation {
            InFlight::Write(write, _) => write.is_joint_before(position),
            InFlight::Read(_, run) | InFlight::Ranges(_, run) => run.is_joint_before(position),
            InFlight::Settling(_) | InFlight::Step(..) => false,
        });
        taken.map(|(_, slot)| slot.operation).collect()
    }

    /// Handles the deadlines that have passed. Returns the ended operations, the orders to send, and when to call this
    /// again, in monotonic milliseconds.
    pub fn on_time(&mut self, now: Instant) -> (Vec<Ended>, Vec<Orders>, Option<u64>) {
        let now_ms = now.us / 1_000;
        let (mut ended, mut orders) = (Vec::new(), Vec::new());
        while let Some((at_ms, id)) = self.timers.pop_due(now_ms) {
            let Some(slot) = self.operations.get_mut(&id).filter(|slot| slot.look_at_ms == at_ms) else {
                continue;
            };
            slot.look_at_ms = u64::MAX;
            let mut sends = Vec::new();
            let over = match &mut slot.operation {
                InFlight::Write(write, _) => {
                    let outcome = write.on_time(now_ms, &mut sends);
                    outcome.and_then(|outcome| self.end_write(now_ms, id, outcome, &mut sends))
                }
                InFlight::Settling(write) if now_ms >= write.deadline_ms() => {
                    self.settle(id, &mut sends);
                    None
                }
                InFlight::Settling(write) => {
                    write.on_late_time(now_ms, &mut sends);
                    None
                }
                InFlight::Read(read, _) => {
                    let outcome = read.on_time(now, &mut self.latencies, &mut sends);
                    outcome.and_then(|outcome| self.end_read(id, outcome.map(PackedRead::from)))
                }
                InFlight::Ranges(read, _) => {
                    read.on_time(now, &mut self.latencies, &mut sends).and_then(|outcome| self.end_ranges(id, outcome))
                }
                InFlight::Step(gather, _) if now_ms >= gather.until_ms() => self.end_step(id),
                InFlight::Step(gather, _) => {
                    gather.ask_spares(now_ms, &mut sends);
                    None
                }
            };
            self.tag(id, &mut sends);
            ended.extend(over);
            // A write that has ended for its client may still be settling.
            self.set_timer(id, now_ms + 1);
            if !sends.is_empty() {
                orders.push((OperationId(id), sends));
            }
        }
        let operations = &self.operations;
        let next_ms = self.timers.next_ms(|id| operations.contains_key(&id));
        (ended, orders, next_ms)
    }
}

impl InFlight {
    /// The trace of the client's request. A step does not know it.
    pub fn trace(&self) -> Option<TraceKey> {
        match self {
            InFlight::Write(_, run) => run.trace(),
            InFlight::Read(_, run) | InFlight::Ranges(_, run) => run.trace(),
            InFlight::Settling(_) | InFlight::Step(..) => None,
        }
    }

    /// Time at which the client gets a timeout error, in monotonic milliseconds.
    pub fn deadline_ms(&self) -> u64 {
        match self {
            InFlight::Write(write, _) | InFlight::Settling(write) => write.deadline_ms(),
            InFlight::Read(read, _) => read.deadline_ms(),
            InFlight::Ranges(read, _) => read.deadline_ms(),
            InFlight::Step(gather, _) => gather.until_ms(),
        }
    }

    fn next_deadline_ms(&self) -> u64 {
        match self {
            InFlight::Write(write, _) | InFlight::Settling(write) => write.next_deadline_ms(),
            InFlight::Read(read, _) => read.next_deadline_ms(),
            InFlight::Ranges(read, _) => read.next_deadline_ms(),
            InFlight::Step(gather, _) => gather.next_deadline_ms(),
        }
    }
}
