//! Counters of anti-entropy, and the measurement of the time that its work takes.

use std::sync::atomic::AtomicU64;

use crate::shared::context::Context;

/// Counters of repair, streaming and scrubs, for the metrics page.
#[derive(Debug, Default)]
pub struct AntiEntropyMetrics {
    /// Repair sessions that ended with both replicas in sync.
    pub completed: AtomicU64,
    /// Repair sessions that were aborted, for example because the peer was down or the replicas changed.
    pub failed: AtomicU64,
    /// Rows hashed.
    pub rows_hashed: AtomicU64,
    /// Merkle tree leaves hashed.
    pub leaves_hashed: AtomicU64,
    /// Rows sent to a peer that lacked them, in sessions that this node initiated.
    pub rows_sent: AtomicU64,
    /// Rows received because this node lacked them, in sessions that it initiated.
    pub rows_received: AtomicU64,
    /// Bytes of the rows sent and received.
    pub row_bytes: AtomicU64,
    /// Bytes streamed to this node as a new replica.
    pub stream_bytes_received: AtomicU64,
    /// Bytes that this node streamed to new replicas.
    pub stream_bytes_sent: AtomicU64,
    /// The share of one core that streaming may use while this node serves requests, in percent.
    pub stream_share_percent: AtomicU64,
    /// Leaves that differed, in sessions that this node initiated.
    pub leaves_differing: AtomicU64,
    /// Rows that a scrub or a verification hashed again.
    pub rows_verified: AtomicU64,
    /// Leaves whose data had changed without a write.
    pub leaves_altered: AtomicU64,
    /// Leaves that a scrub or a verification could not read.
    pub leaves_unreadable: AtomicU64,
    /// Tables whose verification stopped early because the disk failed.
    pub tables_unverified: AtomicU64,
    /// Elapsed time spent on anti-entropy, in microseconds.
    pub busy_us: AtomicU64,
    /// CPU time spent on anti-entropy, in microseconds.
    pub cpu_us: AtomicU64,
    /// Messages from other nodes that were dropped because the inbox was full.
    pub dropped: AtomicU64,
}

/// The time that some work took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effort {
    /// Elapsed time, in microseconds.
    pub busy_us: u64,
    /// CPU time, in microseconds.
    pub cpu_us: u64,
}

impl Effort {
    /// Reads the monotonic clock and the calling thread's CPU time.
    pub(super) fn now(context: &Context) -> Effort {
        Effort { busy_us: context.now().us, cpu_us: context.platform.cpu_us() }
    }

    pub(super) fn since(self, before: Effort) -> Effort {
        Effort {
            busy_us: self.busy_us.saturating_sub(before.busy_us),
            cpu_us: self.cpu_us.saturating_sub(before.cpu_us),
        }
    }

    pub(super) fn plus(self, other: Effort) -> Effort {
        Effort { busy_us: self.busy_us + other.busy_us, cpu_us: self.cpu_us + other.cpu_us }
    }
}
