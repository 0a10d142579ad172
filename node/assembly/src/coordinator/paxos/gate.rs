//! The writes of one coordinator to a partition of a transactional table pass a gate, one at a time and the most urgent first.
//!
//! A transaction takes all its gates, in order, before it takes any lock. So it holds up no other node while it waits here, and only one
//! of a node's writes polls for another node's lock. Reads, and the rounds that unlock, do not pass the gate. Gates only make waiting
//! fair and cheap.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_coordinate::paxos::outcome::Outcome;
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Flaw, Limit, limit};
use starling_ring::Token;
use starling_storage::model::TableId;

use super::purpose::Purpose;
use super::riders::Line;
use super::step::Seen;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::replica::partition::{STRIPES, stripe_of};
use crate::shared::depths::Depth;

/// Maximum number of waiting requests in one stripe. Further requests are refused as overloaded.
const STRIPE_WAITERS_MAX: usize = 2_048;
/// A hold counts as at most two usual holds, plus so many microseconds.
const HOLD_GROWTH_US: u64 = 500_000;
/// A gate refuses nobody before it has measured so many holds.
const HOLDS_AVERAGED: u64 = 4;

/// A refusal is sent after so many milliseconds. Otherwise clients that retry at once would take the CPU from the gate's holder.
const REFUSAL_PAUSE_MS: u64 = 250;

/// A partition.
pub(super) type Place = (TableId, Token, Bytes);

/// A gate that is taken.
#[derive(Default)]
struct Gate {
    /// In the order of their deadlines.
    waiters: Line,
    /// The monotonic time at which the holder has passed, in microseconds. `None` if the holder does not lock.
    locking_since_us: Option<u64>,
    /// How long transactions have lately held the gate, in microseconds.
    hold_us: u64,
    /// The number of holds that `hold_us` is the average of.
    holds: u64,
}

#[derive(Default)]
struct Stripe {
    gates: BTreeMap<Place, Gate>,
    waiters: usize,
}

#[derive(Default)]
pub(super) struct Gates([Mutex<Stripe>; STRIPES]);

impl Transaction {
    pub(super) fn place(&self) -> Place {
        (self.table.table.id, self.token, self.key.clone())
    }
}

impl Gate {
    fn let_pass(&mut self, holder: &mut Transaction, now_us: u64) {
        holder.holds_gate = true;
        self.locking_since_us = holder.purpose.is_lock().then_some(now_us);
    }

    /// Takes the end of a holder's time, and returns the waiters that cannot finish before their deadlines.
    fn take_hopeless(&mut self, now_us: u64) -> Line {
        let Some(since_us) = self.locking_since_us else { return Line::new() };
        // One long hold, as behind a dead coordinator's lock, says little about the next.
        let last_us = now_us.saturating_sub(since_us).min(2 * self.hold_us + HOLD_GROWTH_US);
        self.holds = HOLDS_AVERAGED.min(self.holds + 1);
        self.hold_us = ((self.holds - 1) * self.hold_us + last_us) / self.holds;
        if self.holds < HOLDS_AVERAGED {
            return Line::new();
        }
        let (hold_us, mut ahead) = (self.hold_us, 0);
        let (mut kept, mut hopeless): (Line, Line) = self.waiters.drain(..).partition(|waiter| {
            // All other requests share their rounds.
            if !waiter.purpose.is_lock() || Flaw::HopelessRequestsWait.is_planted() {
                return true;
            }
            // A transaction that has other gates needs no reserve, because refusing it would waste the time for which it has held them.
            let has_other_gates = matches!(&waiter.purpose, Purpose::Step(step) if step.has_other_gates);
            let holds = ahead + if has_other_gates { 1 } else { 2 };
            let is_in_time = now_us + holds * hold_us < waiter.deadline_ms * 1_000;
            ahead += u64::from(is_in_time);
            is_in_time
        });
        // Refusing all would leave the partition idle, and lose the measurement.
        if kept.is_empty() {
            kept.extend(hopeless.pop_back());
        }
        self.waiters = kept;
        hopeless
    }
}

impl Gates {
    pub(super) fn take_riders(&self, leader: &mut Transaction, now_ms: u64) {
        let stripe = &mut *self.0[stripe_of(leader.token)].lock();
        if stripe.waiters > 0
            && let Some(gate) = stripe.gates.get_mut(&leader.place())
        {
            stripe.waiters -= leader.take_riders_from(&mut gate.waiters, now_ms);
        }
    }

    pub(super) fn put_back(&self, leader: &Transaction, riders: Line) {
        let stripe = &mut *self.0[stripe_of(leader.token)].lock();
        let waiters = &mut stripe.gates.get_mut(&leader.place()).expect("the leader holds the gate").waiters;
        stripe.waiters += riders.len();
        for rider in riders.into_iter().rev() {
            waiters.insert(waiters.partition_point(|other| other.deadline_ms < rider.deadline_ms), rider);
        }
    }

    /// Takes a gate for an attempt, unless it would have to wait.
    pub(super) fn try_to_take(&self, place: Place, now_us: u64) -> bool {
        let gates = &mut self.0[stripe_of(place.1)].lock().gates;
        let is_free = !gates.contains_key(&place);
        if is_free {
            gates.insert(place, Gate { locking_since_us: Some(now_us), ..Gate::default() });
        }
        is_free
    }
}

impl Proposer {
    /// Number of requests that wait at a gate, and its limit.
    pub fn gate_depth(&self) -> Depth {
        Depth::new(self.gates.0.iter().map(|stripe| stripe.lock().waiters).sum(), STRIPES * STRIPE_WAITERS_MAX)
    }

    /// Starts a request, after the gate if it needs that.
    pub(super) fn admit(&self, mut transaction: Box<Transaction>, turn: &mut WorkBatch) {
        if !transaction.table.is_transactional() || transaction.purpose.is_read() {
            return self.enqueue(transaction, turn);
        }
        let (place, mut stripe) = (transaction.place(), self.gates.0[stripe_of(transaction.token)].lock());
        let is_full = stripe.waiters >= limit(Limit::Transactions, STRIPE_WAITERS_MAX);
        let Some(Gate { waiters, .. }) = stripe.gates.get_mut(&place) else {
            stripe.gates.entry(place).or_default().let_pass(&mut transaction, self.context.now().us);
            drop(stripe);
            return self.on_gate_passed(transaction, turn);
        };
        if is_full {
            drop(stripe);
            return self.fail(transaction, self.dispatcher.overloaded(), turn);
        }
        self.note_wait(&mut transaction);
        // A transaction that holds other gates has begun early, so it goes first.
        waiters.insert(waiters.partition_point(|other| other.deadline_ms <= transaction.deadline_ms), transaction);
        stripe.waiters += 1;
    }

    /// A step that locks ends here. Its attempt may need further gates first.
    fn on_gate_passed(&self, transaction: Box<Transaction>, turn: &mut WorkBatch) {
        if transaction.purpose.is_lock() {
            self.end_at_gate(transaction, turn)
        } else {
            self.enqueue(transaction, turn)
        }
    }

    fn end_at_gate(&self, mut transaction: Box<Transaction>, turn: &mut WorkBatch) {
        if let Purpose::Step(step) = &mut transaction.purpose {
            step.seen = Some(Seen { has_gate: transaction.holds_gate, ..Seen::blocked(transaction.table.table, None) });
        }
        self.end(transaction, Ok(Outcome::Applied(None)), turn);
    }

    /// Ends the wait of the read-only transactions at a gate, without giving them the gate.
    pub(super) fn wake_readers(&self, place: &Place, turn: &mut WorkBatch) {
        let mut stripe = self.gates.0[stripe_of(place.1)].lock();
        let Some(gate) = stripe.gates.get_mut(place) else { return };
        let is_reader = |waiter: &Transaction| matches!(&waiter.purpose, Purpose::Step(step) if !step.is_part_of_write);
        let (readers, others): (Line, Line) = gate.waiters.drain(..).partition(|waiter| is_reader(waiter));
        gate.waiters = others;
        stripe.waiters -= readers.len();
        drop(stripe);
        readers.into_iter().for_each(|reader| self.end_at_gate(reader, turn));
    }

    /// Counts a request that has to wait for a partition, once.
    pub(super) fn note_wait(&self, transaction: &mut Transaction) {
        if std::mem::replace(&mut transaction.has_waited, true) {
            return;
        }
        self.context.attempts.waits.fetch_add(1, Ordering::Relaxed);
        self.context.attempts.note_contended(
            self.context.now().us,
            (transaction.table.table.id, transaction.token, &transaction.key),
            false,
        );
    }

    /// Lets the next request pass a gate, and refuses the transactions that would time out.
    pub(super) fn leave_gate(&self, place: &Place, turn: &mut WorkBatch) {
        let mut guard = self.gates.0[stripe_of(place.1)].lock();
        let stripe = &mut *guard;
        debug_assert!(stripe.gates.contains_key(place), "only the holder of a gate leaves it, and only once");
        let Some(gate) = stripe.gates.get_mut(place).filter(|gate| !gate.waiters.is_empty()) else {
            stripe.gates.remove(place);
            return;
        };
        let now_us = self.context.now().us;
        let hopeless = gate.take_hopeless(now_us);
        stripe.waiters -= hopeless.len();
        if let Some(mut next) = gate.waiters.pop_front() {
            stripe.waiters -= 1;
            gate.let_pass(&mut next, now_us);
            self.dispatcher.pause(0, turn, |this, turn| this.proposer.on_gate_passed(next, turn));
        } else {
            stripe.gates.remove(place);
        }
        drop(guard);
        hopeless.into_iter().for_each(|transaction| self.refuse_early(transaction, turn));
    }

    fn refuse_early(&self, transaction: Box<Transaction>, turn: &mut WorkBatch) {
        self.context.attempts.refused_early.fetch_add(1, Ordering::Relaxed);
        let message = format!(
            "More transactions wait for a partition of {}.{} than can finish before their timeout; nothing was done. Retry later. \
             `starling admin contention` names the partition",
            transaction.table.keyspace, transaction.table.name
        );
        let pause_ms = REFUSAL_PAUSE_MS.min(transaction.deadline_ms.saturating_sub(self.dispatcher.now_ms()) / 4);
        self.dispatcher
            .pause(pause_ms, turn, |this, turn| this.proposer.fail(transaction, CqlError::Overloaded(message), turn));
    }

    /// Fails the waiters whose time is up. To be called every 50 to 200 ms.
    pub fn expire_waiters(&self, turn: &mut WorkBatch) {
        let (now_ms, mut expired) = (self.dispatcher.now_ms(), Vec::new());
        for stripe in &self.gates.0 {
            let (stripe, before) = (&mut *stripe.lock(), expired.len());
            for Gate { waiters, .. } in stripe.gates.values_mut() {
                let late = waiters.partition_point(|waiter| waiter.deadline_ms <= now_ms);
                expired.extend(waiters.drain(..late));
            }
            stripe.waiters -= expired.len() - before;
        }
        for transaction in expired {
            let timeout = transaction.timeout();
            self.fail(transaction, timeout, turn);
        }
        self.admit_waiters(turn);
    }
}
