//! Sizes and limits of a node's queues and caches, for the metrics page.

/// The size of a queue or cache, and its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Present size, in the unit of the queue or cache: entries or bytes.
    pub now: u64,
    /// Largest allowed size, in the same unit.
    pub limit: u64,
}

impl Depth {
    /// Builds it from a present size and its limit.
    pub fn new(now: usize, limit: usize) -> Self {
        Depth { now: now as u64, limit: limit as u64 }
    }
}

/// Sizes and limits of a node's queues and caches, except those of its connections and its storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depths {
    /// Operations that clients wait for, in all coordinator shards; each shard has an equal part of the limit.
    pub operations: Depth,
    /// Entries in the timer queues: a few for each operation at most.
    pub timers: u64,
    /// Number of statements in the prepared-statement cache.
    pub prepared: Depth,
    /// Memory of the prepared-statement cache, in bytes.
    pub prepared_bytes: Depth,
    /// Prepared statements evicted from the cache since the node's start.
    pub prepared_evicted: u64,
    /// Changes of schema or membership that are queued at this node.
    pub changes: Depth,
    /// Operations that wait until this node has newer entries of the epoch log.
    pub parked: Depth,
    /// Conditional writes, serial reads and counter updates with a request id that this node coordinates.
    pub transactions: Depth,
    /// Requests that hold a partition's lock at this replica, or wait for it.
    pub partition_requests: Depth,
    /// Size of this node's batch log, in bytes.
    pub batch_log_bytes: Depth,
}
