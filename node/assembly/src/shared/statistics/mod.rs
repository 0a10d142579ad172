//! Statistics of the requests that this node coordinates: by statement, by table and by partition, and the slowest ones.
//!
//! A request updates a few atomic counters. It takes a lock only if its statement is not prepared, if it is slow, or if it is
//! sampled for the hot partitions.

mod fingerprint;
mod hot;
mod slow;
mod statements;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use starling_message::ReadCounts;
use starling_ring::Token;
use starling_storage::live::is_live;
use starling_storage::model::TableRef;
use starling_storage::packed::PackedRead;

pub use hot::HotPartition;
pub(crate) use hot::{HotPartitions, SAMPLE_ONE_IN};
pub use slow::SlowRequest;
pub(crate) use slow::SlowRequests;
pub use statements::{StatementStats, Statements, TableStats};

/// The statistics of one node.
#[derive(Default)]
pub struct Statistics {
    /// By statement and by table.
    pub statements: Statements,
    pub(crate) hot: Mutex<HotPartitions>,
    pub(crate) slow: Mutex<SlowRequests>,
    /// Reads whose client was warned of many tombstones.
    pub tombstone_warnings: AtomicU64,
    /// Reads whose client was warned of a large partition.
    pub large_partition_warnings: AtomicU64,
    /// Sizes in bytes of the partitions above `partition_size_warn_threshold`.
    large: RwLock<BTreeMap<(TableRef, Token), u64>>,
    has_large: AtomicBool,
}

impl Statistics {
    /// The partitions with the most requests, the hottest first. `now_us` is the monotonic time.
    pub fn hot_partitions(&self, now_us: u64) -> Vec<HotPartition> {
        self.hot.lock().hottest(now_us)
    }

    /// The latest slow requests, oldest first.
    pub fn slow_requests(&self) -> Vec<SlowRequest> {
        self.slow.lock().latest.iter().cloned().collect()
    }

    /// Number of slow requests since the node's start.
    pub fn slow_request_count(&self) -> u64 {
        self.slow.lock().count
    }

    /// Sets the partitions whose readers are warned, with their sizes in bytes.
    pub fn set_large_partitions(&self, large: BTreeMap<(TableRef, Token), u64>) {
        self.has_large.store(!large.is_empty(), Ordering::Relaxed);
        *self.large.write() = large;
    }

    /// The partition's size in bytes, if its readers are warned.
    pub(crate) fn large_partition(&self, table: TableRef, token: Token) -> Option<u64> {
        self.has_large.load(Ordering::Relaxed).then(|| self.large.read().get(&(table, token)).copied())?
    }
}

/// The live rows of a result, and its tombstones: dead rows, and deletions of ranges and partitions.
pub(crate) fn count_rows(read: &PackedRead, now_s: i64) -> ReadCounts {
    let live = read.rows.iter().filter(|row| row.is_alive(now_s)).count();
    let mut counts = ReadCounts { rows: live as u64, tombstones: (read.rows.len() - live) as u64 };
    for partition in &read.result.partitions {
        let live = partition.rows.iter().filter(|(_, row)| is_live(row, now_s)).count();
        let deletions = partition.range_tombstones.len() + usize::from(partition.deletion.is_some());
        counts.rows += live as u64;
        counts.tombstones += (partition.rows.len() - live + deletions) as u64;
    }
    counts
}
