//! The tables of `system_views`: this node's settings, and the state of anti-entropy repair.

use bytes::Bytes;
use starling_ring::{HostId, Token};

use super::ClusterView;
use super::partitions::PartitionsBuilder;
use super::wire::{bigint, double, text, text_set, timestamp};

/// A token range of a table of which this node is a replica, with the state of its anti-entropy repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeInSync {
    /// Name of the keyspace.
    pub keyspace: String,
    /// Name of the table.
    pub table: String,
    /// Exclusive start of the range.
    pub start: Token,
    /// Inclusive end of the range.
    pub end: Token,
    /// Host ids of the other replicas.
    pub others: Vec<HostId>,
    /// When this replica was last known to be in sync with all others, in milliseconds since 1970; `None` if that has
    /// not been the case with each of them.
    pub level_at_ms: Option<i64>,
    /// Rows sent to replicas that lacked them, in comparisons that this node has led since its start.
    pub rows_sent: u64,
    /// Rows received because this node lacked them, in the same comparisons.
    pub rows_received: u64,
    /// Size of the rows sent and received, in bytes.
    pub row_bytes: u64,
    /// Time spent on hashing and comparing on this node, in microseconds.
    pub busy_us: u64,
    /// CPU time used for that, in microseconds.
    pub cpu_us: u64,
}

/// A table whose ranges are copied to this node.
#[derive(Clone, Debug, PartialEq)]
pub struct TableTransfer {
    /// Name of the keyspace.
    pub keyspace: String,
    /// Name of the table.
    pub table: String,
    /// Addresses of the nodes that they are copied from.
    pub sources: Vec<String>,
    /// Number of ranges.
    pub ranges: u64,
    /// Number of ranges that are not copied yet.
    pub ranges_left: u64,
    /// Part that is copied, from 0 to 1, by tokens.
    pub done: f64,
    /// Bytes that have come since this node started.
    pub bytes: u64,
    /// Time that they took, in microseconds.
    pub elapsed_us: u64,
}

impl TableTransfer {
    /// Bytes per second so far.
    pub fn bytes_per_s(&self) -> u64 {
        (self.bytes as f64 / (self.elapsed_us.max(1) as f64 / 1e6)) as u64
    }

    /// Seconds until all is copied, if it goes on as before; `None` while there is nothing to tell by.
    pub fn left_s(&self) -> Option<u64> {
        let per_part_s = self.elapsed_us as f64 / 1e6 / self.done;
        (self.done > 0.0).then(|| ((1.0 - self.done) * per_part_s).ceil() as u64)
    }
}

/// `system_views.transfers`.
pub fn transfers(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    for transfer in view.transfers {
        let left = transfer.left_s().map(|left_s| ("seconds_left", count(left_s)));
        let row = [
            ("keyspace_name", text(&transfer.keyspace)),
            ("table_name", text(&transfer.table)),
            ("sources", text_set(transfer.sources.iter().cloned())),
            ("ranges", count(transfer.ranges)),
            ("ranges_left", count(transfer.ranges_left)),
            ("percent_done", double(transfer.done * 100.0)),
            ("bytes", count(transfer.bytes)),
            ("bytes_per_second", count(transfer.bytes_per_s())),
        ];
        builder.row(row.into_iter().chain(left));
    }
}

/// `system_views.anti_entropy`.
pub fn anti_entropy(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    for range in view.ranges {
        let level_at = range.level_at_ms.map(|at_ms| ("last_in_sync", timestamp(at_ms)));
        let row = [
            ("keyspace_name", text(&range.keyspace)),
            ("table_name", text(&range.table)),
            ("start_token", bigint(range.start.0)),
            ("end_token", bigint(range.end.0)),
            ("replicas", text_set(range.others.iter().map(ToString::to_string))),
            ("rows_sent", count(range.rows_sent)),
            ("rows_received", count(range.rows_received)),
            ("row_bytes", count(range.row_bytes)),
            ("busy_us", count(range.busy_us)),
            ("cpu_us", count(range.cpu_us)),
        ];
        builder.row(row.into_iter().chain(level_at));
    }
}

fn count(value: u64) -> Bytes {
    bigint(i64::try_from(value).unwrap_or(i64::MAX))
}

/// `system_views.settings`.
pub fn settings(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    for (name, value) in view.settings {
        let value = value.as_ref().map(|value| ("value", text(value)));
        builder.row([("name", text(name))].into_iter().chain(value));
    }
}
