//! Limits that the simulation makes small, so that its little data crosses them.
//!
//! The code passes its constant through [`limit`]. In a build without the feature `small-limits`, that call returns the constant.

/// A size, a count or a retention time. `tests/simulation/src/limits.rs` has the small values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Bytes in a replica's answer.
    AnswerBytes,
    /// Rows in a replica's answer.
    AnswerRows,
    /// Bytes in the one large answer from which a page of a partition is read again.
    LargeAnswerBytes,
    /// Bytes in a page for a client.
    PageBytes,
    /// Rows that a read walks before it moves to another thread.
    BriefRows,
    /// Work in one step of an index lookup or vector search.
    SearchStep,
    /// Hits from which a replica judges how selective a predicate is.
    ProbedHits,
    /// Hits up to which a replica reads all rows of a vector search's filter.
    SelectiveHits,
    /// Vectors in a list of an approximate index.
    ListVectors,
    /// Lists in a group of an approximate index.
    GroupLists,
    /// Token ranges that a coordinator reads at a time.
    WindowRanges,
    /// Bytes of rows in a message of a repair session.
    RepairBytes,
    /// Row digests in a message of a repair session.
    RepairDigests,
    /// Spans in a message of a repair session.
    RepairSpans,
    /// Bytes of hints that are read at a time.
    HintReadBytes,
    /// Entries of the batch log that are read at a time.
    BatchLogPage,
    /// Bytes that the Paxos sweep reads at a time.
    SweepBytes,
    /// Bytes that a restore reads at a time.
    RestoreBytes,
    /// Writes that a committer takes at a time.
    CommitBatch,
    /// Writes that wait for the committer.
    CommitQueue,
    /// Reads that wait for a thread.
    ReadQueue,
    /// Operations that a shard coordinates at a time.
    Operations,
    /// Operations that wait for the epoch log.
    Parked,
    /// Transactions that a coordinator queues in a stripe.
    Transactions,
    /// Requests that a replica queues in a stripe of partitions.
    PartitionRequests,
    /// Bytes of acknowledged writes that wait for their last replicas.
    SettlingBytes,
    /// Bytes of messages that wait for a checkpoint.
    HeldBytes,
    /// Bytes in the batch log.
    BatchLogBytes,
    /// Messages that wait for anti-entropy.
    RepairInbox,
    /// Proposals that one Paxos sweep finishes.
    SweepProposals,
    /// Keys that wait to be folded.
    FoldQueue,
    /// Merkle tree leaves that are known in memory.
    KnownLeaves,
    /// Bytes of stored hints.
    HintBytes,
    /// Milliseconds for which a replica gets hints.
    HintWindowMs,
    /// Decisions of a partition that Paxos remembers.
    PaxosHistory,
    /// Milliseconds for which an automatic snapshot is kept.
    AutoSnapshotMs,
    /// Entries in a node's listing of an outbox.
    ListedChanges,
    /// Bytes in a block of a change stream.
    BlockBytes,
    /// Published ids that a publisher remembers.
    PublishedIds,
    /// Bytes in an outbox.
    OutboxBytes,
}

#[cfg(feature = "small-limits")]
mod switch {
    use std::cell::Cell;

    use super::Limit;

    const CAPACITY: usize = 64;

    thread_local! {
        /// The value of each limit; 0 stands for its usual value.
        static SMALL: [Cell<u16>; CAPACITY] = const { [const { Cell::new(0) }; CAPACITY] };
    }

    /// Gives these limits small values and all other limits their usual values, for the calling thread.
    pub fn shrink_limits(small: &[(Limit, u16)]) {
        SMALL.with(|values| {
            values.iter().for_each(|value| value.set(0));
            small.iter().for_each(|(which, value)| values[*which as usize].set(*value));
        });
    }

    /// The value of a limit: `usual`, unless the simulation has made it small.
    #[inline]
    pub fn limit<T: From<u16>>(which: Limit, usual: T) -> T {
        match SMALL.with(|values| values[which as usize].get()) {
            0 => usual,
            small => small.into(),
        }
    }
}

#[cfg(feature = "small-limits")]
pub use switch::{limit, shrink_limits};

/// The value of a limit: always `usual`, in a build without the feature `small-limits`.
#[cfg(not(feature = "small-limits"))]
#[inline(always)]
pub const fn limit<T: From<u16>>(_: Limit, usual: T) -> T {
    usual
}
