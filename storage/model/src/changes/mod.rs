//! The data of change streams (docs/CHANGE-STREAMS.md): outbox entries, the messages that pull them, and the rows of the log.
//!
//! Each replica captures its writes in its outbox. A publisher [pulls](pull) the entries of all
//! replicas, and appends them to the [`log`] in [blocks](block).
//!
//! # Format
//!
//! The gossip value 10 lists the streams whose outboxes are full at a node.
//!
//! An *id* is a stamp and a hash, each u64 big-endian; the hash of a touch has its highest bit set. The *kinds* are `00` write, `01`
//! write with a range or partition deletion, `02` to `04` touches (repaired, deleted, expired), `05` barrier, `06` truncation and `07`
//! alteration. If a truncation's stamp is only an upper bound, its content is a lower bound (u64 big-endian).
//!
//! | what | key | value |
//! | --- | --- | --- |
//! | outbox entry, in `default` | `FF FF FF FF`, the log's table id, shard (u16), id | kind, token, `varint` incarnation, `varint` number of changes, mutation. Empty for the barrier, whose id is 0 |
//! | head, the static cell of the log's partition | | version; as `varint`: number of appends, shards, last sequence, stamp of the last block, mark, incarnation, stamp of the last alteration, highest stamp; as `signed`: start and `complete_until` in microseconds; 1 byte of flags; with `01`, as `varint`, the epoch and the two quorums of when all nodes were last drained; with `02`, as `varint`, the stamp of the first mark |
//! | block, a row of the log | `40`, last sequence number as a `bigint` | version; as `varint`: first sequence, stamps of this and of the previous append, lead of stamps, incarnation, count; for each entry its id, kind, `varint` number of changes, and as `bytes` its mutation or a record of the table's schema |
//! | published ids, a row of the log | `10`, second, number of the append (each u64) | the ids |

pub mod block;
pub mod log;
pub mod pull;

use starling_ring::Token;

use crate::format::FormatError;
use crate::format::wire::Reader;
use crate::model::{Partition, Row};

/// The highest bit of an id's hash is set for touches. So a deletion is listed before the touches that it has caused.
const TOUCH_BIT: u64 = 1 << 63;

/// Identifies an outbox entry. All replicas compute the same id for the same write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EntryId {
    /// The issue stamp of the write, or the time of a touch's cause, in microseconds since 1970.
    pub stamp: u64,
    /// A hash of the entry's content.
    pub hash: u64,
}

impl EntryId {
    /// The id of a node's [`EntryKind::Barrier`].
    pub const BARRIER: EntryId = EntryId { stamp: 0, hash: 0 };

    #[doc(hidden)]
    pub fn new(kind: EntryKind, stamp: u64, hash: u64) -> Self {
        EntryId { stamp: stamp.max(1), hash: if kind.is_touch() { hash | TOUCH_BIT } else { hash & !TOUCH_BIT } }
    }

    /// An additional id of a range or partition deletion, which can be computed from its touches too.
    pub fn of_deletion(stamp: u64, token: Token) -> Self {
        EntryId::new(EntryKind::Deletion, stamp, token.0.cast_unsigned())
    }

    /// The second of the stamp. The log lists the published ids by second.
    pub fn second(self) -> u64 {
        self.stamp / 1_000_000
    }

    #[doc(hidden)]
    pub fn to_bytes(self) -> [u8; 16] {
        ((u128::from(self.stamp) << 64) | u128::from(self.hash)).to_be_bytes()
    }

    #[doc(hidden)]
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        EntryId { stamp: (both >> 64) as u64, hash: both as u64 }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(EntryId { stamp: reader.token()?.cast_unsigned(), hash: reader.token()?.cast_unsigned() })
    }
}

/// The kinds of entries in an outbox or a block. A *touch* has only the keys of rows, and means "read these rows again".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A client's mutation without a range or partition deletion.
    Write,
    /// A client's mutation with a range or partition deletion.
    Deletion,
    /// A touch of rows that repair has written.
    Repaired,
    /// A touch of a row that was under a range or partition deletion.
    Deleted,
    /// A touch of a row in which a value has expired.
    Expired,
    /// Only in an outbox: the node may have lost entries with the tail of its commit log.
    Barrier,
    /// Only in a block: the table was truncated.
    Truncate,
    /// Only in a block: the table's definition has changed. The content is the new definition.
    Alter,
}

impl EntryKind {
    /// All kinds, in the order of their stored numbers.
    const ALL: [EntryKind; 8] = {
        use EntryKind::{Alter, Barrier, Deleted, Deletion, Expired, Repaired, Truncate, Write};
        [Write, Deletion, Repaired, Deleted, Expired, Barrier, Truncate, Alter]
    };

    /// Whether the entry is a client's mutation.
    pub fn is_mutation(self) -> bool {
        matches!(self, EntryKind::Write | EntryKind::Deletion)
    }

    /// Whether the entry has only the keys of rows.
    pub fn is_touch(self) -> bool {
        matches!(self, EntryKind::Repaired | EntryKind::Deleted | EntryKind::Expired)
    }

    #[doc(hidden)]
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        EntryKind::ALL.get(usize::from(reader.byte()?)).copied().ok_or(FormatError::Malformed("unknown kind of entry"))
    }
}

/// The shard that has a token. The shards are equal slices of the token space.
pub fn shard_of(token: Token, shards: u16) -> u16 {
    ((u128::from(token.0.cast_unsigned() ^ (1 << 63)) * u128::from(shards)) >> 64) as u16
}

/// The first and the last token of a shard.
pub fn shard_tokens(shard: u16, shards: u16) -> (Token, Token) {
    let start = |shard: u16| (u128::from(shard) << 64).div_ceil(u128::from(shards.max(1)));
    let token = |offset: u128| Token((offset as u64 ^ (1 << 63)).cast_signed());
    (token(start(shard)), token(start(shard + 1) - 1))
}

/// One change of a mutation. Each change is a row of the log's CQL table, and has a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The partition's deletion.
    PartitionDeletion(&'a crate::model::Deletion),
    /// The deletion of a range of rows.
    RangeDeletion(&'a crate::model::RangeTombstone),
    /// A write to the static columns.
    Static(&'a Row),
    /// The deletion of the row with this clustering key.
    RowDeletion(&'a [u8], &'a crate::model::Deletion),
    /// A write to the row with this clustering key, or a touch of that row.
    Row(&'a [u8], &'a Row),
}

/// The changes of a mutation, in the order of their sequence numbers. Stored blocks depend on this order.
pub fn changes_of(partition: &Partition) -> impl Iterator<Item = Change<'_>> {
    let rows = partition.rows.iter().flat_map(|(clustering, row)| {
        let is_written = row.deletion.is_none() || row.marker.is_some() || !row.columns.is_empty();
        let deletion = row.deletion.as_ref().map(|deletion| Change::RowDeletion(clustering, deletion));
        deletion.into_iter().chain(is_written.then_some(Change::Row(clustering, row)))
    });
    let deletion = partition.deletion.iter().map(Change::PartitionDeletion);
    let ranges = partition.range_tombstones.iter().map(Change::RangeDeletion);
    deletion.chain(ranges).chain(partition.static_row.iter().map(Change::Static)).chain(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_all_tokens_without_overlap() {
        for shards in [1, 3, 16, 255, 256] {
            let bounds: Vec<(Token, Token)> = (0..shards).map(|shard| shard_tokens(shard, shards)).collect();
            assert_eq!((bounds[0].0, bounds[bounds.len() - 1].1), (Token(i64::MIN), Token(i64::MAX)));
            assert!(bounds.windows(2).all(|pair| pair[0].1.0 + 1 == pair[1].0.0));
            for (shard, (first, last)) in (0..).zip(bounds) {
                assert_eq!((shard_of(first, shards), shard_of(last, shards)), (shard, shard));
            }
        }
    }
}
