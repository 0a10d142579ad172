//! Remembers the partitions that several coordinators have recently competed for.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_ring::Token;

/// Number of slots. Partitions that share a slot count as contended together, which only makes their rounds dearer.
const SLOTS: usize = 1_024;
/// How long a partition counts as contended, in milliseconds. It must be much longer than a round.
const MEMORY_MS: u64 = 1_000;

/// For each slot: the monotonic time until which it counts as contended, in milliseconds.
pub(crate) struct Contention(Vec<AtomicU64>);

impl Contention {
    pub fn new() -> Self {
        Contention((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }

    pub fn note(&self, token: Token, now_ms: u64) {
        self.slot(token).store(now_ms + MEMORY_MS, Ordering::Relaxed);
    }

    pub fn is_recent(&self, token: Token, now_ms: u64) -> bool {
        now_ms < self.slot(token).load(Ordering::Relaxed)
    }

    fn slot(&self, token: Token) -> &AtomicU64 {
        &self.0[(token.0.cast_unsigned() >> 8) as usize % SLOTS]
    }
}
