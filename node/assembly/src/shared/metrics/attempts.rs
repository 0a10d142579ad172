//! Counters of the transactions on transactional tables, and the partitions at which they meet.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_ring::Token;
use starling_storage::model::TableId;

/// Number of partitions that are counted. The partition with the fewest events makes room.
const PARTITIONS_MAX: usize = 64;
/// A partition is forgotten after this many microseconds without an event.
const KEPT_US: u64 = 300_000_000;
/// A longer key is not kept.
const KEY_BYTES_MAX: usize = 1 << 10;

/// A partition at which requests have waited, or have found an abandoned lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ContendedPartition {
    pub table: TableId,
    pub token: Token,
    /// The partition's key, unless it is very long.
    pub key: Option<Bytes>,
    pub waits: u64,
    pub abandoned_locks: u64,
    /// The monotonic time of the last event, in microseconds.
    pub last_us: u64,
}

/// Counters since the node's start.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct AttemptMetrics {
    /// Transactions by their outcome.
    pub applied: AtomicU64,
    pub not_applied: AtomicU64,
    pub read_only: AtomicU64,
    pub failed: AtomicU64,
    pub unknown: AtomicU64,
    /// Attempts that were begun again, because what they had read has changed.
    pub restarts: AtomicU64,
    /// Times that a request has waited for a partition.
    pub waits: AtomicU64,
    /// Times that a request has shared another request's round.
    #[doc(hidden)]
    pub riders: AtomicU64,
    /// Transactions that were refused because they could not have finished in time.
    #[doc(hidden)]
    pub refused_early: AtomicU64,
    /// Abandoned locks that this node has removed: of committed attempts, and of other attempts.
    pub finished: AtomicU64,
    pub aborted: AtomicU64,
    contended: Mutex<BTreeMap<(TableId, Token), ContendedPartition>>,
}

impl AttemptMetrics {
    pub(crate) fn note_contended(&self, now_us: u64, (table, token, key): (TableId, Token, &[u8]), is_abandoned: bool) {
        let mut contended = self.contended.lock();
        if contended.len() >= PARTITIONS_MAX && !contended.contains_key(&(table, token)) {
            let weight = |one: &ContendedPartition| (one.last_us + KEPT_US > now_us, one.waits + one.abandoned_locks);
            let least = contended.iter().min_by_key(|(_, one)| weight(one)).map(|(place, _)| *place);
            contended.retain(|place, _| Some(*place) != least);
        }
        let partition = contended.entry((table, token)).or_insert_with(|| {
            // A copy, because the key may be a part of a large request.
            let key = (key.len() <= KEY_BYTES_MAX).then(|| Bytes::copy_from_slice(key));
            ContendedPartition { table, token, key, waits: 0, abandoned_locks: 0, last_us: 0 }
        });
        *(if is_abandoned { &mut partition.abandoned_locks } else { &mut partition.waits }) += 1;
        partition.last_us = now_us;
    }

    /// The partitions with the most events first. `now_us` is the monotonic time.
    pub fn contended(&self, now_us: u64) -> Vec<ContendedPartition> {
        let mut contended = self.contended.lock();
        contended.retain(|_, partition| partition.last_us + KEPT_US > now_us);
        let mut all = Vec::from_iter(contended.values().cloned());
        all.sort_by_key(|partition| std::cmp::Reverse(partition.waits + partition.abandoned_locks));
        all
    }
}
