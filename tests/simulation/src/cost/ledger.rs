//! Adds up the work of a cluster, by the request or job that has caused it.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::{Bill, Item};

/// The cause of some work. It also pays for the work that its messages cause on other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Payer {
    /// The statements of clients.
    #[default]
    Requests,
    /// Gossip, the epoch log, the clocks and the watermark.
    Membership,
    /// The delivery of hints.
    Hints,
    /// The replay of batches, and the sweep of Paxos proposals.
    Transactions,
    /// Hashing, repair sessions and range transfers.
    Repair,
    /// The scrub, and the verification that operators ask for.
    Scrub,
    /// The purge of tombstones and expired values.
    Purge,
    /// The builds and sweeps of indexes.
    Indexes,
    /// The builds and sweeps of views.
    Views,
    /// The publishers of change streams.
    Streams,
}

/// A number of keys or messages, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Keys of the storage engine, or messages.
    pub count: u64,
    /// Their size, without compression.
    pub bytes: u64,
}

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// Lookups and steps of cursors, even if they find nothing.
    Read,
    /// Writes and deletions.
    Written,
    /// Messages between nodes.
    Sent,
}

/// The work of all nodes together.
pub type Costs = BTreeMap<(Payer, Activity), Amount>;

#[derive(Default)]
pub(crate) struct Ledger(Mutex<State>);

#[derive(Default)]
struct State {
    payer: Payer,
    /// The payer of each scheduled event, by the event's number.
    events: BTreeMap<u64, Payer>,
    costs: Costs,
    /// Set if the ledger also keeps the costs of each node.
    bill: Option<Bill>,
}

impl Ledger {
    /// A ledger that also keeps the costs of each node.
    pub fn itemised() -> Self {
        Ledger(Mutex::new(State { bill: Some(Bill::default()), ..State::default() }))
    }

    pub fn set_payer(&self, payer: Payer) {
        self.0.lock().payer = payer;
    }

    /// Lets the present payer pay for a later event.
    pub fn on_scheduled(&self, event: u64) {
        let state = &mut *self.0.lock();
        state.events.insert(event, state.payer);
    }

    pub fn on_due(&self, event: u64) {
        let state = &mut *self.0.lock();
        state.payer = state.events.remove(&event).unwrap_or_default();
    }

    /// Charges a node's work to the present payer, whom `item` gets.
    pub fn charge(&self, node: usize, item: impl FnOnce(Payer) -> Item, count: usize, bytes: usize) {
        let state = &mut *self.0.lock();
        let item = item(state.payer);
        state.bill.iter_mut().for_each(|bill| bill.add(node, item, count, bytes));
        let activity = match item {
            Item::Sent(_) => Activity::Sent,
            Item::JournalRead | Item::RowsRead(_) | Item::KeysRead(_) => Activity::Read,
            Item::Written(_) => Activity::Written,
        };
        let amount = state.costs.entry((state.payer, activity)).or_default();
        amount.count += count as u64;
        amount.bytes += bytes as u64;
    }

    pub fn take_bill(&self) -> Bill {
        self.0.lock().bill.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub fn take(&self) -> Costs {
        std::mem::take(&mut self.0.lock().costs)
    }
}
