//! A coordinator runs one transaction of a partition at a time, in the order of arrival, so that its own requests never compete.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use starling_planted::{Limit, limit};
use starling_ring::Token;
use starling_storage::model::TableId;

use super::purpose::Purpose;
use super::riders::Line;
use super::step::Action;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::replica::partition::{STRIPES, stripe_of};
use crate::shared::depths::Depth;

/// Maximum number of transactions in one stripe. Further ones are refused as overloaded.
const STRIPE_TRANSACTIONS_MAX: usize = 2_048;
/// Maximum number of counter updates that share a round.
const INCREMENTS_MAX: usize = 256;

/// Partitions with the same token share a queue. Decisions do not, because one may wait for a step that waits for another.
type QueueKey = (TableId, Token, u128);

#[derive(Default)]
struct Stripe {
    /// For each partition with a running transaction: the transactions that wait.
    waiting: BTreeMap<QueueKey, Line>,
    /// Number of transactions that run or wait.
    count: usize,
}

/// The transactions that this node coordinates.
#[derive(Default)]
pub(super) struct Queues {
    stripes: [Mutex<Stripe>; STRIPES],
}

impl Queues {
    pub(super) fn take_riders(&self, leader: &mut Transaction, now_ms: u64) {
        let stripe = &mut *self.stripes[stripe_of(leader.token)].lock();
        if let Some(waiting) = stripe.waiting.get_mut(&leader.queue_key()) {
            stripe.count -= leader.take_riders_from(waiting, now_ms);
        }
    }

    pub(super) fn put_back(&self, leader: &Transaction, riders: Line) {
        let stripe = &mut *self.stripes[stripe_of(leader.token)].lock();
        let waiting = stripe.waiting.get_mut(&leader.queue_key()).expect("the leader holds the queue");
        stripe.count += riders.len();
        for mut rider in riders.into_iter().rev() {
            rider.holds_queue = true;
            waiting.push_front(rider);
        }
    }

    /// Lets the counter updates that wait right behind a transaction share its round.
    pub(super) fn absorb(&self, transaction: &mut Transaction) {
        let key = transaction.queue_key();
        let Purpose::Count(increments) = &mut transaction.purpose else { return };
        let stripe = &mut *self.stripes[stripe_of(key.1)].lock();
        let Some(waiting) = stripe.waiting.get_mut(&key) else { return };
        let is_alike = |next: &Transaction| {
            matches!(next.purpose, Purpose::Count(_)) && next.level == transaction.level && next.key == transaction.key
        };
        while increments.len() < INCREMENTS_MAX && waiting.front().is_some_and(|next| is_alike(next)) {
            if let Some(Purpose::Count(more)) = waiting.pop_front().map(|next| next.purpose) {
                increments.extend(more);
                stripe.count -= 1;
            }
        }
    }
}

impl Transaction {
    fn queue_key(&self) -> QueueKey {
        let decision =
            if let Some(Action::Decide { lock, .. }) = self.purpose.action() { lock.decision_key } else { 0 };
        (self.table.table.id, self.token, decision)
    }
}

impl Proposer {
    /// Number of transactions that run or wait, and its limit.
    pub fn depth(&self) -> Depth {
        Depth::new(
            self.queues.stripes.iter().map(|stripe| stripe.lock().count).sum(),
            STRIPES * STRIPE_TRANSACTIONS_MAX,
        )
    }

    /// Starts a transaction, or lets it wait for the earlier ones of its partition. Those end within the cluster's timeout, so it has no
    /// timer while it waits.
    pub(super) fn enqueue(&self, mut transaction: Box<Transaction>, turn: &mut WorkBatch) {
        let key = transaction.queue_key();
        let mut stripe = self.queues.stripes[stripe_of(key.1)].lock();
        if stripe.count >= limit(Limit::Transactions, STRIPE_TRANSACTIONS_MAX) {
            drop(stripe);
            return self.fail(transaction, self.dispatcher.overloaded(), turn);
        }
        stripe.count += 1;
        transaction.holds_queue = true;
        if let Some(waiting) = stripe.waiting.get_mut(&key) {
            return waiting.push_back(transaction);
        }
        stripe.waiting.insert(key, Line::new());
        drop(stripe);
        // The requests that have waited for the same lock are queued next, and can ride in this round.
        if transaction.polls.is_some() { self.begin_again(transaction, turn) } else { self.prepare(transaction, turn) }
    }

    /// Starts the partition's next transaction, once this one has sent its last Paxos message.
    pub(super) fn leave_queue(&self, transaction: &mut Transaction, turn: &mut WorkBatch) {
        self.return_riders(transaction);
        if !std::mem::take(&mut transaction.holds_queue) {
            return;
        }
        let key = transaction.queue_key();
        let mut stripe = self.queues.stripes[stripe_of(key.1)].lock();
        stripe.count -= 1;
        match stripe.waiting.get_mut(&key).and_then(Line::pop_front) {
            Some(next) => self.begin_again(next, turn),
            None => _ = stripe.waiting.remove(&key),
        }
    }
}
