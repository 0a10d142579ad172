//! What a consumer delivers.

use crate::Row;

/// A change of the table, with its place in the stream.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ChangeEvent<T = Row> {
    /// The change.
    pub change: Change<T>,
    /// The shard. All rows of a partition are in the same shard.
    pub shard: u16,
    /// The change's sequence number in its shard. `None` in the initial scan.
    pub sequence: Option<u64>,
    /// When the change was made, in milliseconds since 1970. `None` in the initial scan.
    pub issued_at_ms: Option<i64>,
    /// Grows whenever the shard gets another consumer. A copy that ignores an event with a lower token than its row has is safe from a
    /// consumer that was paused while it lost the shard.
    pub fencing_token: u64,
    /// Whether the row of a [`Change::Deleted`] has expired, and was not deleted. If a row gets several such events, the last one counts.
    pub has_expired: bool,
}

/// The present state of a row that has changed. A key has the columns of the primary key.
///
/// Rows are those of `SELECT *`. So a partition with static values and no other rows has one row whose clustering columns are null.
#[derive(Clone, Debug, PartialEq)]
pub enum Change<T = Row> {
    /// The row exists.
    Upserted {
        /// The row's key.
        key: Row,
        /// The whole row.
        row: T,
        /// Why the row is delivered.
        cause: Cause,
    },
    /// The row does not exist: it was deleted, or has expired.
    Deleted {
        /// The row's key.
        key: Row,
    },
    /// The table was truncated. One consumer of a group gets this event, after all earlier events of all shards are committed.
    Truncated,
}

/// Why a row is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The initial scan has found it.
    Scan,
    /// An INSERT has written it. The row may have existed before.
    Insert,
    /// It has changed in another way.
    Update,
}
