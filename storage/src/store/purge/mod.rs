//! Purging: removes shadowed and expired data, and after `gc_grace_seconds` the tombstones themselves.
//!
//! Each partition is purged from a snapshot. Shadowed data is removed first, in batches of limited size, and the last
//! batch removes the partition and range tombstones. A batch is written under the shard's lock, and only if the
//! partition has not been written since the snapshot. Otherwise the purge could lose a new write, or remove the
//! tombstone that shadows it. Compaction frees the disk space later.

use bytes::Bytes;
use starling_ring::Token;

use crate::canonical::{PurgeTimes, reduce_row, row_is_empty};
use crate::engine::{Batch, Direction, Durability, Snapshot, Space};
use crate::format::Stored;
use crate::header::Header;
use crate::key;
use crate::model::{Position, Row, TableRef};

use super::read::PositionedCursor;
use super::{Store, StoreError};

/// A batch is written when it reaches this size, in bytes.
const BATCH_BYTES_MAX: usize = 256 << 10;
const SHARD_EXISTS: &str = "`shard_of` returns an index below the number of shards";

/// Which part of a table to purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeCommand {
    /// The table.
    pub table: TableRef,
    /// The table's `gc_grace_seconds`.
    pub gc_grace_s: u32,
    /// The time from which `gc_grace_s` counts back, in seconds since 1970.
    pub now_s: i64,
    /// The purge covers the tokens `start < token <= end`.
    pub start: Token,
    /// See `start`.
    pub end: Token,
    /// Continue after this partition.
    pub resume: Option<Position>,
    /// Maximum number of partitions to visit (at least 1).
    pub partitions_max: usize,
}

/// The result of a purge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeProgress {
    /// Where to continue; `None`: the range is done.
    pub resume: Option<Position>,
    /// Partitions visited.
    pub partitions: usize,
    /// Keys removed or rewritten.
    pub keys: usize,
    /// Partitions that were skipped because they were written during the purge.
    pub postponed: usize,
    /// Partitions that were skipped or purged in part because of corrupt values.
    pub damaged: usize,
}

/// The purge of one partition.
struct PartitionPurge<'a> {
    store: &'a Store,
    times: PurgeTimes,
    shard: usize,
    /// The shard's commit sequence number before the snapshot was taken.
    sequence: u64,
    prefix: Vec<u8>,
    batch: Batch,
    keys: usize,
}

impl Store {
    /// Purges the next partitions of a table.
    pub fn purge(&self, command: &PurgeCommand) -> Result<PurgeProgress, StoreError> {
        self.check_table(command.table)?;
        let (mut from, end) = key::token_range(command.table, command.start, command.end);
        if let Some(resume) = &command.resume {
            let prefix = key::partition_prefix(command.table, resume.token, &resume.key);
            from = from.max(key::partition_end(&prefix));
        }
        let times = PurgeTimes::new(command.now_s, command.gc_grace_s);
        // Raise the horizon first, so that the Merkle trees do not count the data that is about to be purged.
        self.trees().raise_purge_horizon(command.table, times.purge_before_s)?;
        let mut progress = PurgeProgress::default();
        while from < end {
            let Some(found) = self.next_partition(&from, &end)? else {
                break;
            };
            let parsed = key::parse_engine_key(&found)?;
            let prefix = found.get(..parsed.prefix_length).expect("the prefix was parsed from this key").to_vec();
            from = key::partition_end(&prefix);
            match self.purge_partition(parsed.token, prefix, times) {
                Ok(Some(keys)) => progress.keys += keys,
                Ok(None) => progress.postponed += 1,
                // One corrupt value must not stop the purge of all other partitions.
                Err(StoreError::Corrupt(_)) => progress.damaged += 1,
                Err(error) => return Err(error),
            }
            progress.partitions += 1;
            if progress.partitions >= command.partitions_max.max(1) {
                let key = parsed.key;
                progress.resume = Some(Position { token: parsed.token, key, clustering: None });
                break;
            }
        }
        self.stats.purged(&progress);
        Ok(progress)
    }

    /// The first row key or header key at or after `from`.
    fn next_partition(&self, from: &[u8], end: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let snapshot = self.engine.snapshot()?;
        let mut first: Option<Vec<u8>> = None;
        for space in [Space::Rows, Space::Headers] {
            let mut cursor = snapshot.cursor(space, from, end, Direction::Forward)?;
            if cursor.advance()? && first.as_deref().is_none_or(|first| cursor.key() < first) {
                first = Some(cursor.key().to_vec());
            }
        }
        Ok(first)
    }

    /// Purges a partition. Returns the number of keys removed or rewritten; `None` if it was written meanwhile.
    fn purge_partition(&self, token: Token, prefix: Vec<u8>, times: PurgeTimes) -> Result<Option<usize>, StoreError> {
        let shard = self.shard_of(token);
        // Read before the snapshot is taken, so that a commit in between counts as a write after the snapshot.
        let sequence = self.shards.get(shard).expect(SHARD_EXISTS).recent.lock().sequence();
        let snapshot = self.engine.snapshot()?;
        let purge = PartitionPurge { store: self, times, shard, sequence, prefix, batch: Batch::new(), keys: 0 };
        purge.run(&*snapshot)
    }
}

impl PartitionPurge<'_> {
    fn run(mut self, snapshot: &dyn Snapshot) -> Result<Option<usize>, StoreError> {
        let stored_header = snapshot.get(Space::Headers, &self.prefix)?;
        let mut header = match &stored_header {
            Some(value) => Header::from_stored(value)?.0,
            None => Header::default(),
        };
        let before = header.clone();
        header.reduce(&self.times);
        let end = key::partition_end(&self.prefix);
        let mut rows = PositionedCursor::new(snapshot.cursor(Space::Rows, &self.prefix, &end, Direction::Forward)?)?;
        while rows.valid {
            self.purge_row(rows.cursor.key(), rows.cursor.value(), &header)?;
            rows.advance()?;
            if self.batch.size_bytes() >= BATCH_BYTES_MAX && !self.write_batch()? {
                return Ok(None);
            }
        }
        header.drop_purgeable(&self.times);
        if stored_header.is_some() && header != before {
            self.keys += 1;
            if header.is_empty() {
                self.batch.delete(Space::Headers, self.prefix.clone());
            } else {
                self.batch.put(Space::Headers, self.prefix.clone(), header.to_stored(0));
            }
        }
        Ok(if self.write_batch()? { Some(self.keys) } else { None })
    }

    fn purge_row(&mut self, key: &[u8], value: &[u8], header: &Header) -> Result<(), StoreError> {
        let (mut row, _) = Row::from_stored(&Bytes::copy_from_slice(value))?;
        let before = row.clone();
        let clustering = key.get(self.prefix.len()..).unwrap_or_default();
        reduce_row(&mut row, header.covering(clustering), &self.times);
        if row_is_empty(&row) {
            self.keys += 1;
            self.batch.delete(Space::Rows, key.to_vec());
        } else if row != before {
            self.keys += 1;
            self.batch.put(Space::Rows, key.to_vec(), row.to_stored(0));
        }
        Ok(())
    }

    /// Writes the current batch. Returns false, and writes nothing, if the partition was written since the snapshot.
    fn write_batch(&mut self) -> Result<bool, StoreError> {
        if self.batch.is_empty() {
            return Ok(true);
        }
        let shard = self.store.shards.get(self.shard).expect(SHARD_EXISTS);
        let recent = shard.recent.lock();
        if recent.touched_since(&self.prefix, self.sequence) {
            return Ok(false);
        }
        self.store.engine.write(std::mem::take(&mut self.batch), Durability::NoSync)?;
        drop(recent);
        Ok(true)
    }
}
