//! Limits the transactions over several partitions that one coordinator runs at a time.
//!
//! A transaction needs several rounds on each partition, and all its work is wasted if the last round is late. Under overload, all
//! transactions would begin, and none would end. So a transaction needs room in a window, which counts partitions, and which shrinks
//! when transactions get slow. A transaction takes its room after its gates, and gives it back at a conflict. So the transactions that
//! queue for a hot row do not fill the window.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Flaw, Limit, limit};

use super::Request;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::step::AfterStep;
use crate::shared::depths::Depth;

/// Sizes of the window, in partitions. An empty window has room for any transaction.
const WINDOW_MIN: usize = 64;
const WINDOW_FIRST: usize = 400;
/// Maximum number of waiting transactions. Further transactions are refused at once.
const WAITERS_MAX: usize = 4_096;

/// A transaction's room in the window, or a part of that room.
pub(super) struct Room {
    partitions: usize,
    /// Number of all partitions of the transaction.
    width: usize,
    /// Monotonic time, in microseconds.
    since_us: u64,
    /// Whether the window [was light](Window::is_light) then.
    was_light: bool,
}

/// Begins a transaction, or refuses it.
type Start = Box<dyn FnOnce(&Proposer, Result<Option<Room>, CqlError>, &mut WorkBatch) + Send>;

struct Waiter {
    partitions: usize,
    deadline_ms: u64,
    start: Start,
}

/// Times are in microseconds.
#[derive(Default)]
struct Window {
    /// By how much the window is larger than at first, in partitions.
    growth: f64,
    in_flight: usize,
    /// The time that a transaction takes without load. So a very long link does not count as overload.
    unloaded_us: u64,
    /// The average time of the last transactions.
    recent_us: u64,
    /// In the order of their deadlines.
    waiters: VecDeque<Waiter>,
}

#[derive(Default)]
pub(in crate::coordinator::paxos) struct Admission(Mutex<Window>);

impl Window {
    fn size(&self) -> usize {
        (WINDOW_FIRST as f64 + self.growth) as usize
    }

    /// Whether the smallest window would have room for all transactions in flight, of which one has so many partitions.
    fn is_light(&self, partitions: usize) -> bool {
        self.in_flight <= WINDOW_MIN.max(partitions)
    }

    fn take_room(&mut self, partitions: usize, now_us: u64) -> Option<Room> {
        let has_room = self.in_flight == 0 || self.in_flight + partitions <= limit(Limit::Transactions, self.size());
        (has_room || Flaw::AllTransactionsBegin.is_planted()).then(|| {
            self.in_flight += partitions;
            Room { partitions, width: partitions, since_us: now_us, was_light: self.is_light(partitions) }
        })
    }

    /// Resizes the window so that a transaction takes a third of its timeout. In the time of one transaction, it can double or halve.
    fn give_back(&mut self, room: &Room, now_us: u64, timeout_us: u64) {
        let took_us = now_us.saturating_sub(room.since_us);
        if took_us < self.unloaded_us || room.was_light && self.is_light(room.width) {
            self.unloaded_us = took_us;
        }
        self.recent_us = (7 * self.recent_us + took_us) / 8;
        let target_us = (self.unloaded_us + self.unloaded_us / 2).clamp(timeout_us / 3, timeout_us * 3 / 4);
        // Beyond its first size, the window grows only while it is used.
        let may_grow = !self.waiters.is_empty() || self.size() < WINDOW_FIRST.max(2 * self.in_flight);
        let change = (1.0 - took_us as f64 / target_us.max(1) as f64).clamp(-0.5, if may_grow { 1.0 } else { 0.0 });
        self.growth = (self.growth + change * room.partitions as f64).max(WINDOW_MIN as f64 - WINDOW_FIRST as f64);
        self.in_flight -= room.partitions;
    }

    /// Takes the first waiters that now have room, or that have too little time left.
    fn take_due(&mut self, now_us: u64, timeout_us: u64) -> Vec<(Start, Option<Room>)> {
        let (needed_us, mut due) = ((2 * self.recent_us).clamp(timeout_us / 4, timeout_us * 3 / 4), Vec::new());
        while let Some(&Waiter { partitions, deadline_ms, .. }) = self.waiters.front() {
            let is_late = now_us + needed_us > 1_000 * deadline_ms;
            let room = if is_late { None } else { self.take_room(partitions, now_us) };
            if !is_late && room.is_none() {
                break;
            }
            due.extend(self.waiters.pop_front().map(|waiter| (waiter.start, room)));
        }
        due
    }
}

impl Room {
    /// Takes away the room of so many partitions, or all that is left.
    pub(super) fn split(&mut self, partitions: usize) -> Room {
        let partitions = partitions.min(self.partitions);
        self.partitions -= partitions;
        Room { partitions, ..*self }
    }
}

/// Passes the room of one partition on to the step that unlocks the partition, because that step may outlast the answer.
pub(super) fn with_room(room: &mut Option<Room>, then: AfterStep) -> AfterStep {
    let Some(part) = room.as_mut().map(|room| room.split(1)).filter(|part| part.partitions > 0) else { return then };
    Box::new(move |this, ended, turn| {
        this.give_back(&part, turn);
        then(this, ended, turn);
    })
}

impl Proposer {
    /// Number of transactions that wait for room in the window, and its limit.
    pub fn admission_depth(&self) -> Depth {
        Depth::new(self.admission.0.lock().waiters.len(), WAITERS_MAX)
    }

    /// Calls `start` when a transaction of so many partitions has room, or is refused. A single partition needs no room.
    pub(super) fn when_admitted(
        &self,
        (partitions, deadline_ms): (usize, u64),
        turn: &mut WorkBatch,
        start: impl FnOnce(&Proposer, Result<Option<Room>, CqlError>, &mut WorkBatch) + Send + 'static,
    ) {
        if partitions <= 1 {
            return start(self, Ok(None), turn);
        }
        let mut window = self.admission.0.lock();
        let room = if window.waiters.is_empty() { window.take_room(partitions, self.context.now().us) } else { None };
        if room.is_some() || window.waiters.len() >= WAITERS_MAX {
            drop(window);
            return start(self, self.or_refusal(room), turn);
        }
        let place = window.waiters.partition_point(|other| other.deadline_ms <= deadline_ms);
        window.waiters.insert(place, Waiter { partitions, deadline_ms, start: Box::new(start) });
    }

    /// Gives back the room that a transaction still has.
    pub(super) fn leave_window(&self, request: &mut Request, turn: &mut WorkBatch) {
        if let Some(room) = request.room.take().filter(|room| room.partitions > 0) {
            self.give_back(&room, turn);
        }
    }

    fn give_back(&self, room: &Room, turn: &mut WorkBatch) {
        self.admission.0.lock().give_back(room, self.context.now().us, self.timeout_us());
        self.admit_waiters(turn);
    }

    /// Starts the waiting transactions that have room, and refuses those that would time out.
    pub(in crate::coordinator::paxos) fn admit_waiters(&self, turn: &mut WorkBatch) {
        let due = self.admission.0.lock().take_due(self.context.now().us, self.timeout_us());
        for (start, room) in due {
            // A transaction can fail at once, so a direct call could recurse once for each waiter.
            self.dispatcher.pause(0, turn, |this, turn| start(&this.proposer, this.proposer.or_refusal(room), turn));
        }
    }

    fn timeout_us(&self) -> u64 {
        1_000 * self.context.settings.write_request_timeout.get().ms
    }

    fn or_refusal(&self, room: Option<Room>) -> Result<Option<Room>, CqlError> {
        room.map(Some).ok_or_else(|| {
            self.context.attempts.refused_early.fetch_add(1, Ordering::Relaxed);
            let reason = "This node has more transactions than can finish before their timeout";
            CqlError::Overloaded(format!("{reason}; nothing was done. Retry later"))
        })
    }
}
