//! Remembers the accepts of short rounds whose writes have failed.
//!
//! A failed write may still be in the commit log, and take effect after a restart. In a full round, the stored promise tells later
//! rounds that a proposal may exist. A short round has stored no promise, so the replica reports that promise from memory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_message::Ballot;

use super::LockKey;

/// No short round begins while there is a failed accept, so the map has at most one entry for each round that was in flight.
#[derive(Default)]
pub(super) struct FailedAccepts {
    ballots: Mutex<BTreeMap<LockKey, Ballot>>,
    /// The number of failures since the node's start, and the number of forgotten failures. Both change only while `ballots` is locked.
    count: AtomicU64,
    forgotten: AtomicU64,
}

impl FailedAccepts {
    pub fn is_empty(&self) -> bool {
        self.forgotten.load(Ordering::SeqCst) == self.count()
    }

    /// The number of failures since the node's start.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    /// The ballot of a partition's failed accept.
    pub fn ballot(&self, key: LockKey) -> Option<Ballot> {
        if self.is_empty() { None } else { self.ballots.lock().get(&key).copied() }
    }

    pub fn add(&self, key: LockKey, ballot: Ballot) {
        let mut ballots = self.ballots.lock();
        ballots.entry(key).and_modify(|highest| *highest = ballot.max(*highest)).or_insert(ballot);
        self.count.fetch_add(1, Ordering::SeqCst);
    }

    /// Takes the success of a write that began after `count` failures. The engine has recovered from those failures, and has discarded
    /// their writes.
    pub fn on_later_success(&self, count: u64) {
        if count > self.forgotten.load(Ordering::SeqCst) {
            let mut ballots = self.ballots.lock();
            if count == self.count() {
                ballots.clear();
                self.forgotten.store(count, Ordering::SeqCst);
            }
        }
    }
}
