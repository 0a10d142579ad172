//! Group commit: writes are collected in a bounded queue and committed in batches. Pure.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use starling_model::model::{Mutation, Partition, Row};
use starling_ring::Token;

use crate::hints::Hint;

/// Limits of a committer's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitterLimits {
    /// Maximum number of mutations that are queued or being written.
    pub count_max: usize,
    /// Maximum size of these mutations, in bytes. A single mutation is accepted whatever its size.
    pub bytes_max: usize,
    /// Maximum number of mutations in a batch. With a sync per batch, throughput stops growing at about 1,000.
    pub batch_count_max: usize,
    /// Maximum size of a batch, in bytes. A larger mutation gets a batch of its own.
    pub batch_bytes_max: usize,
}

impl Default for CommitterLimits {
    fn default() -> Self {
        CommitterLimits { count_max: 16 << 10, bytes_max: 64 << 20, batch_count_max: 1024, batch_bytes_max: 4 << 20 }
    }
}

/// A write for the committer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all are of the large kind, and a box would be an allocation each")]
pub enum Write {
    /// A mutation of this node's own data.
    Apply(Mutation),
    /// A hint for another replica.
    Hint(Hint),
    /// Mutations that are applied together or not at all.
    Group(Group),
    /// A change of the node's own metadata.
    Record(Record),
}

/// Mutations of one token, in a table and its companions. They are applied together or not at all, and always synced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The token of all mutations.
    pub token: Token,
    /// The mutations.
    pub mutations: Vec<Mutation>,
    /// The epoch in which this node was found to be a replica of the token. The group is refused if replicas have changed
    /// since: see [`Store::fence_groups`](crate::store::Store::fence_groups).
    pub epoch: u64,
}

/// Stores or removes a value of the node's own metadata. Storing is always synced. A removal follows all earlier writes of its committer,
/// so it can serve as a barrier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Chooses the committer. Records with the same token are written in order.
    pub token: Token,
    /// The key.
    pub key: Bytes,
    /// The value; `None` removes the key.
    pub value: Option<Bytes>,
}

impl From<Mutation> for Write {
    fn from(mutation: Mutation) -> Self {
        Write::Apply(mutation)
    }
}

impl Write {
    /// The token by which its shard is chosen.
    pub fn token(&self) -> Token {
        match self {
            Write::Apply(mutation) => mutation.partition.token,
            Write::Hint(hint) => hint.token,
            Write::Group(group) => group.token,
            Write::Record(record) => record.token,
        }
    }

    fn size_bytes(&self) -> usize {
        match self {
            Write::Apply(mutation) => size_bytes(mutation),
            Write::Hint(hint) => 128 + hint.mutation.len(),
            Write::Group(group) => group.mutations.iter().map(size_bytes).sum(),
            Write::Record(record) => 128 + record.value.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// A queued write.
#[derive(Debug)]
pub struct Pending<T> {
    /// What to write.
    pub write: Write,
    /// Identifies the caller that gets the outcome.
    pub ticket: T,
    size_bytes: usize,
}

/// The queue of one shard's committer.
#[derive(Debug)]
pub struct Committer<T> {
    limits: CommitterLimits,
    queue: VecDeque<Pending<T>>,
    /// The writes that wait for an ingestion, oldest first, and their tokens.
    deferred: Vec<Pending<T>>,
    deferred_tokens: BTreeSet<Token>,
    /// Number of writes that are queued, deferred or being written.
    count: usize,
    bytes: usize,
}

impl<T> Committer<T> {
    /// An empty queue.
    pub fn new(limits: CommitterLimits) -> Self {
        let (queue, deferred, deferred_tokens) = Default::default();
        Committer { limits, queue, deferred, deferred_tokens, count: 0, bytes: 0 }
    }

    /// Queues a write. Returns the ticket if the queue is full.
    pub fn enqueue(&mut self, write: impl Into<Write>, ticket: T) -> Result<(), T> {
        let write = write.into();
        let size_bytes = write.size_bytes();
        let is_full = self.count >= self.limits.count_max || self.bytes + size_bytes > self.limits.bytes_max;
        if self.count > 0 && is_full {
            return Err(ticket);
        }
        self.count += 1;
        self.bytes += size_bytes;
        self.queue.push_back(Pending { write, ticket, size_bytes });
        Ok(())
    }

    /// Moves the next batch into `batch`, oldest first; it stays empty if nothing is queued. The batch counts against
    /// the limits until [`Committer::complete`].
    pub fn take_batch(&mut self, batch: &mut Vec<Pending<T>>) {
        self.take_batch_or_defer(batch, |_| false);
    }

    /// Like [`Committer::take_batch`], but sets some writes aside until [`Committer::resume_deferred`]. The later writes of their tokens
    /// wait too, so that the writes of a token keep their order.
    pub(crate) fn take_batch_or_defer(&mut self, batch: &mut Vec<Pending<T>>, must_wait: impl Fn(&Write) -> bool) {
        let mut bytes = 0;
        while let Some(next) = self.queue.front() {
            let is_barrier =
                !self.deferred.is_empty() && matches!(next.write, Write::Record(Record { value: None, .. }));
            if is_barrier || must_wait(&next.write) || self.deferred_tokens.contains(&next.write.token()) {
                self.deferred_tokens.insert(next.write.token());
                self.deferred.extend(self.queue.pop_front());
                continue;
            }
            let is_full =
                batch.len() >= self.limits.batch_count_max || bytes + next.size_bytes > self.limits.batch_bytes_max;
            if !batch.is_empty() && is_full {
                return;
            }
            bytes += next.size_bytes;
            batch.extend(self.queue.pop_front());
        }
    }

    /// Puts the deferred writes back at the front of the queue.
    pub(crate) fn resume_deferred(&mut self) {
        self.deferred.drain(..).rev().for_each(|pending| self.queue.push_front(pending));
        self.deferred_tokens.clear();
    }

    pub(crate) fn deferred(&self) -> usize {
        self.deferred.len()
    }

    /// A batch was written or has failed, and no longer counts against the limits.
    pub fn complete(&mut self, batch: &[Pending<T>]) {
        debug_assert!(batch.len() + self.queue.len() <= self.count, "only writes in flight are completed");
        self.count -= batch.len();
        self.bytes -= batch.iter().map(|pending| pending.size_bytes).sum::<usize>();
        debug_assert!(self.count > 0 || self.bytes == 0, "an empty committer holds no bytes");
    }

    /// Number of mutations in the queue.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Number of mutations that are queued or being written.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Size of the mutations that are queued or being written, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Approximate size of a mutation in memory, in bytes.
pub fn size_bytes(mutation: &Mutation) -> usize {
    let Partition { key, range_tombstones, static_row, rows, .. } = &mutation.partition;
    let row = |row: &Row| -> usize {
        let cells = row.columns.iter().flat_map(|column| &column.cells);
        let cell = |cell: &starling_model::model::Cell| {
            let content = match &cell.content {
                starling_model::model::CellContent::Live { value, .. } => value.len(),
                starling_model::model::CellContent::Counter { shards } => shards.len(),
                starling_model::model::CellContent::Tombstone { .. } => 0,
            };
            96 + content + cell.path.as_ref().map_or(0, Bytes::len)
        };
        128 + row.columns.len() * 80 + cells.map(cell).sum::<usize>()
    };
    let tombstones: usize = range_tombstones.iter().map(|t| 96 + t.start.len() + t.end.len()).sum();
    let rows: usize = rows.iter().map(|(clustering, fragment)| 32 + clustering.len() + row(fragment)).sum();
    256 + key.len().max(mutation.partition.repeated_key_bytes())
        + tombstones
        + static_row.as_ref().map_or(0, row)
        + rows
}
