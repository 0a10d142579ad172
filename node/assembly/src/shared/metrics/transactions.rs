//! Counters of lightweight transactions, counter updates and logged batches.

use std::sync::atomic::AtomicU64;

/// Counters since the node's start.
#[derive(Debug, Default)]
pub struct TransactionMetrics {
    /// Conditional writes that were applied.
    pub applied: AtomicU64,
    /// Conditional writes whose condition was false.
    pub not_applied: AtomicU64,
    /// Conditional writes that failed before anything was proposed.
    pub failed: AtomicU64,
    /// Conditional writes that failed after they were proposed.
    pub unknown: AtomicU64,
    /// Commands of serial reads.
    pub serial_reads: AtomicU64,
    /// Serial reads that met an unfinished round or differing replicas, and needed a round of their own.
    pub disturbed_reads: AtomicU64,
    /// Rounds that were begun again.
    pub retries: AtomicU64,
    /// Unfinished proposals that a later round proposed again.
    pub proposed_again: AtomicU64,
    /// Rounds that the sweep began, for proposals that were left behind.
    pub abandoned: AtomicU64,
    /// Requests that got the outcome that was stored under their request id.
    pub repeated: AtomicU64,
    /// Synced writes under a partition's lock, for steps of Paxos and for counter updates.
    pub partition_commits: AtomicU64,
    /// Counter updates and counter batches.
    pub counter_updates: AtomicU64,
    /// Shards of earlier counter leaders that were folded.
    pub shards_folded: AtomicU64,
    /// Logged batches that this node has coordinated.
    pub batches_logged: AtomicU64,
    /// Attempts to replay a batch from this node's log.
    pub batches_replayed: AtomicU64,
    /// Batches that this node's log has refused.
    pub batches_refused: AtomicU64,
    /// Mutations of logged batches that were too old to be replayed.
    pub batch_parts_expired: AtomicU64,
}
