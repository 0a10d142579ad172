//! A coordinator runs one transaction of a partition at a time, in the order of arrival, so that its own requests never compete.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use starling_planted::{Limit, limit};

use super::purpose::Purpose;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::replica::partition::{LockKey, STRIPES, stripe_of};
use crate::shared::depths::Depth;

/// Maximum number of transactions in one stripe. Further ones are refused as overloaded.
const STRIPE_TRANSACTIONS_MAX: usize = 2_048;
/// Maximum number of counter updates that share a round.
const INCREMENTS_MAX: usize = 256;

#[derive(Default)]
struct Stripe {
    /// For each partition with a running transaction: the transactions that wait.
    #[allow(clippy::vec_box, reason = "a transaction stays in its box from arrival to answer")]
    waiting: BTreeMap<LockKey, VecDeque<Box<Transaction>>>,
    /// Number of transactions that run or wait.
    count: usize,
}

/// The transactions that this node coordinates.
#[derive(Default)]
pub(super) struct Queues {
    stripes: [Mutex<Stripe>; STRIPES],
}

impl Queues {
    /// Lets the counter updates that wait right behind a transaction share its round.
    pub(super) fn absorb(&self, transaction: &mut Transaction) {
        let key = transaction.lock_key();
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
    fn lock_key(&self) -> LockKey {
        (self.table.table.id, self.token)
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
        let key = transaction.lock_key();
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
        stripe.waiting.insert(key, VecDeque::new());
        drop(stripe);
        self.prepare(transaction, turn);
    }

    /// Starts the partition's next transaction, once this one has sent its last Paxos message.
    pub(super) fn leave_queue(&self, transaction: &mut Transaction, turn: &mut WorkBatch) {
        if !std::mem::take(&mut transaction.holds_queue) {
            return;
        }
        let key = transaction.lock_key();
        let mut stripe = self.queues.stripes[stripe_of(key.1)].lock();
        stripe.count -= 1;
        match stripe.waiting.get_mut(&key).and_then(VecDeque::pop_front) {
            Some(next) => self.dispatcher.pause(0, turn, |this, turn| this.proposer.prepare(next, turn)),
            None => _ = stripe.waiting.remove(&key),
        }
    }
}
