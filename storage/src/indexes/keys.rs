//! The keys of an index in [`Space::Indexes`](crate::engine::Space::Indexes).
//!
//! # Format
//!
//! Every key begins with table, incarnation and index id (u32 each, big-endian).
//!
//! | rest of the key | value |
//! | --- | --- |
//! | `00` | the state: version `01`; `signed` latest swept expiry and `signed` time of the last full sweep, in seconds; `varint` entries and live entries; `varint` first and last generation of marks; `varint` count of unindexed ranges, each `bytes` first engine key and `bytes` end. Without a state, the whole table is unindexed |
//! | `01`, the first 256 bytes of a term (escaped like a partition key), position | nothing: an entry. The term `FE`, followed by the letters `unknown`, is the unknown term |
//! | `02`, position | a block of an exact vector index that ends before this position: version `01`, then ascending positions, each followed by its code. Each position and each code has its length before it (u32, big-endian) |
//! | `03` | the block that ends at the end of the table |
//! | `04` | nothing: the index is deleted, and its disk space has yet to be reclaimed |
//!
//! A mark of a vector or text index is an entry whose term is the generation (u64, big-endian). Approximate vector indexes
//! (`vectors/lists/mod.rs`) and text indexes (`text/segment.rs`) have their own keys instead of blocks.

use starling_model::index::IndexId;
use starling_model::key::TABLE_LENGTH;
use starling_model::key::{self, KeyError};
use starling_model::model::{TableId, TableRef};

/// A longer term is truncated to this many bytes. The limit is part of the storage format.
pub(super) const TERM_BYTES_MAX: usize = 256;
/// Length of the prefix that every key has: table id, incarnation, index id and kind of key.
const HEAD_LENGTH: usize = TABLE_LENGTH + 4 + 1;

/// The kinds of keys.
const STATE: u8 = 0;
const ENTRY: u8 = 1;
const BLOCK: u8 = 2;
const LAST_BLOCK: u8 = 3;
const DROPPED: u8 = 4;

/// An index of one incarnation of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexRef {
    pub table: TableRef,
    pub id: IndexId,
}

impl IndexRef {
    pub(super) fn of_key(key: &[u8]) -> Result<IndexRef, KeyError> {
        let [table, incarnation, id] = *key.as_chunks().0.first_chunk().ok_or(KeyError::Truncated)?;
        let table = TableRef { id: TableId(u32::from_be_bytes(table)), incarnation: u32::from_be_bytes(incarnation) };
        Ok(IndexRef { table, id: IndexId(u32::from_be_bytes(id)) })
    }

    fn head(self, kind: u8, more_bytes: usize) -> Vec<u8> {
        let mut key = Vec::with_capacity(HEAD_LENGTH + more_bytes);
        for number in [self.table.id.0, self.table.incarnation, self.id.0] {
            key.extend_from_slice(&number.to_be_bytes());
        }
        key.push(kind);
        key
    }

    /// The key of the index's state. It sorts before all other keys of the index.
    pub(super) fn state_key(self) -> Vec<u8> {
        self.head(STATE, 0)
    }

    /// The keys `start..end` of all entries.
    pub(super) fn entries(self) -> (Vec<u8>, Vec<u8>) {
        (self.head(ENTRY, 0), self.head(BLOCK, 0))
    }

    /// The key of a block of a vector index. `end` is the first position after the block, or `None` for the last block.
    pub(super) fn block_key(self, end: Option<&[u8]>) -> Vec<u8> {
        end.map_or_else(|| self.head(LAST_BLOCK, 0), |end| [&self.head(BLOCK, 0)[..], end].concat())
    }

    /// A key of an approximate vector index. Such an index has no blocks, so its keys take their place.
    pub(super) fn approximate_key(self, kind: u8, rest: &[u8]) -> Vec<u8> {
        let mut key = self.head(BLOCK, 1 + rest.len());
        key.push(kind);
        key.extend_from_slice(rest);
        key
    }

    /// A key of a text index. Such an index has no blocks either.
    pub(super) fn text_key(self, kind: u8, rest: &[&[u8]]) -> Vec<u8> {
        let mut key = self.head(BLOCK, 48);
        key.push(kind);
        rest.iter().for_each(|part| key.extend_from_slice(part));
        key
    }

    /// The part of an [`IndexRef::approximate_key`] after its kind.
    pub(super) fn approximate_rest(key: &[u8]) -> &[u8] {
        key.get(HEAD_LENGTH + 1..).unwrap_or_default()
    }

    /// The inverse of [`IndexRef::block_key`].
    pub(super) fn block_end(key: &[u8]) -> Option<&[u8]> {
        key.get(HEAD_LENGTH..).filter(|_| key[HEAD_LENGTH - 1] == BLOCK)
    }

    /// The keys `start..end` of the blocks that end after a position.
    pub(super) fn blocks_from(self, position: &[u8]) -> (Vec<u8>, Vec<u8>) {
        ([&self.head(BLOCK, 0)[..], position, &[0]].concat(), self.dropped_key())
    }

    /// The engine key of the row or partition at a position.
    pub(super) fn engine_key_at(self, position: &[u8]) -> Vec<u8> {
        [&self.table.id.0.to_be_bytes()[..], &self.table.incarnation.to_be_bytes(), position].concat()
    }

    /// The key of the marker that records a dropped index until its disk space is reclaimed.
    pub(super) fn dropped_key(self) -> Vec<u8> {
        self.head(DROPPED, 0)
    }

    /// The first key after all keys of the index.
    pub(super) fn end_key(self) -> Vec<u8> {
        self.head(DROPPED + 1, 0)
    }

    /// The key of the entry for `term`. The engine key of the entry's row or partition is `prefix` followed by `rest`.
    pub(super) fn entry(self, term: &[u8], prefix: &[u8], rest: &[u8]) -> Vec<u8> {
        self.term_key(term.get(..TERM_BYTES_MAX).unwrap_or(term), &[position(prefix), rest])
    }

    /// Builds a key from `term` and the concatenated parts of `position`. It does not truncate the term.
    pub(super) fn term_key(self, term: &[u8], position: &[&[u8]]) -> Vec<u8> {
        let zeros = term.iter().filter(|byte| **byte == 0).count();
        let mut key = self.head(ENTRY, term.len() + zeros + 2 + position.iter().map(|part| part.len()).sum::<usize>());
        key::escape(term, 0x00, &mut key);
        position.iter().for_each(|part| key.extend_from_slice(part));
        key
    }
}

/// The *position* of a row or partition: its engine key without the table id and the incarnation.
pub(super) fn position(engine_key: &[u8]) -> &[u8] {
    engine_key.get(TABLE_LENGTH..).unwrap_or_default()
}

/// Splits an entry into two parts: the prefix that ends with the term, and the position of the row.
pub(super) fn split(entry: &[u8]) -> Result<(&[u8], &[u8]), KeyError> {
    Ok(entry.split_at(key::escaped_end(entry, HEAD_LENGTH)?))
}

/// Copies the term of an entry into `term`, and overwrites the buffer's old contents.
pub(super) fn term_of(entry: &[u8], term: &mut Vec<u8>) -> Result<(), KeyError> {
    term.clear();
    key::unescape_into(entry.get(HEAD_LENGTH..).unwrap_or_default(), 0x00, term).map(|_| ())
}

/// The engine key of the row or partition that an entry points to.
pub(super) fn engine_key(entry: &[u8]) -> Result<Vec<u8>, KeyError> {
    let (head, position) = split(entry)?;
    Ok([&head[..TABLE_LENGTH], position].concat())
}
