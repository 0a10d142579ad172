//! Streaming: copies a token range as it is stored, for a node that becomes a replica of it.
//!
//! Values travel as the engine has them, without decoding, in blocks of ascending keys: first the partition headers, then
//! the rows. At the other end the engine merges them into what is there, so that a block may arrive twice, and meet newer
//! writes. A stream needs no state at its source: each block says where the next one begins.
//!
//! Since format version 8, a full copy sends the rows in [parts](super::parts), mostly as compressed blocks of files.
//!
//! What was written during a copy is [compared](super::changes) before it is sent: most of it has come as a write.
//!
//! # Format
//!
//! - Stream position: 1 byte (`00`: in `headers`, `01`: in `rows`, `02`: at the end), and the last key that was sent, or nothing.
//! - Block: that byte, then ascending keys with their stored values, each as `bytes`; at the end XXH3, 64 bits, of all before,
//!   big-endian.
//! - Digests of what was written during the copy: a block whose first byte has the bit `80` too, with the XXH3, 128 bits, of each
//!   value, folded, in its place.
//! - What the new replica then asks for: that byte without the bit, and the keys, each as `bytes`.

use std::sync::Arc;

use bytes::Bytes;
use starling_model::format::wire::{Reader, put_bytes};
use starling_model::format::{FormatError, is_readable};
use starling_model::key;
use starling_model::model::TableRef;
use starling_ring::Token;
use xxhash_rust::xxh3::xxh3_64;

use super::changed_keys::ChangedKeys;
use super::changes::digest;
use super::key_reader::KeyReader;
use super::parts::PARTS;
use super::write_sums::WriteSums;
use crate::engine::{Cursor, Space};
use crate::indexes::Indexer;
use crate::purge::Purger;
use crate::shared::{Shared, StoreError};
use crate::trees::TreeState;

pub use super::ingest::StagedStream;

/// The spaces of a table's data, in the order in which they are streamed.
pub(super) const STREAMED: [Space; 2] = [Space::Headers, Space::Rows];

/// Maximum size of a block for which memory is reserved, in bytes.
const RESERVED_BYTES_MAX: usize = 4 << 20;
/// Number of changed keys that are looked up for one block at most.
const CHANGED_KEYS_EACH: usize = 2 << 10;
/// A block ends after this many pages of changed keys, even if the new replica has all of them.
const CHANGED_PAGES_MAX: usize = 64;
/// Added to the space of a block that has digests in the place of values.
pub(super) const DIGESTS: u8 = 0x80;

/// Where a stream is: after this key of this space. The default is its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamPosition {
    /// Index of the space in the order in which they are streamed; after the last one the stream is at its end.
    pub(super) space: u8,
    /// The last key that was sent; empty: none.
    pub(super) key: Bytes,
}

/// What of a range is streamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Streamed {
    /// All of it.
    All,
    /// Digests of what was written since [`RangeTransfers::track_changes`]; of all if it is not known what that is.
    Changed,
}

/// A part of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamBlock {
    /// Keys and values of one space, encoded; with a checksum at the end.
    pub entries: Bytes,
    /// Where the next block begins.
    pub next: StreamPosition,
}

impl StreamBlock {
    /// A block without entries.
    pub fn empty(next: StreamPosition) -> Self {
        StreamBlock { entries: sealed(vec![0]), next }
    }

    /// The space and the entries, if they are undamaged.
    pub(super) fn body(&self) -> Result<Bytes, FormatError> {
        let (body, sum) = self.entries.split_last_chunk::<8>().ok_or(FormatError::Truncated)?;
        if xxh3_64(body) != u64::from_be_bytes(*sum) {
            return Err(FormatError::Malformed("checksum of a stream block"));
        }
        Ok(self.entries.slice(..body.len()))
    }
}

impl StreamPosition {
    /// Where nothing is left.
    pub const END: StreamPosition = StreamPosition { space: STREAMED.len() as u8, key: Bytes::new() };

    /// Whether nothing is left.
    pub fn is_end(&self) -> bool {
        usize::from(self.space) >= STREAMED.len() && self.space != PARTS
    }

    /// About which part of the tokens `start < token <= end` is sent, from 0 to 1.
    pub fn done(&self, start: Token, end: Token) -> f64 {
        let token = key::parse_engine_key(&self.key).map_or(start, |parsed| parsed.token);
        match STREAMED.get(usize::from(self.space)) {
            None => self.in_parts().map_or(1.0, |(done, _)| done),
            Some(Space::Rows) => (token.0 as f64 - start.0 as f64) / (end.0 as f64 - start.0 as f64).max(1.0),
            // What comes before the rows is short.
            Some(_) => 0.0,
        }
    }

    /// Encodes the position, for storing or sending.
    pub fn encode(&self) -> Bytes {
        [&[self.space], self.key.as_ref()].concat().into()
    }

    /// Decodes the result of [`StreamPosition::encode`].
    ///
    /// # Errors
    /// If there are no bytes.
    pub fn decode(bytes: &Bytes) -> Result<StreamPosition, FormatError> {
        let space = *bytes.first().ok_or(FormatError::Truncated)?;
        Ok(StreamPosition { space, key: bytes.slice(1..) })
    }
}

/// Streamed data of a table, gathered until it makes a file: token ranges in ascending order.
#[derive(Debug)]
pub struct StreamBatch {
    pub(super) table: TableRef,
    pub(super) ranges: Vec<(Token, Token)>,
    /// Ascending keys with their values, by space.
    pub(super) entries: [Vec<(Bytes, Bytes)>; STREAMED.len()],
    /// Size of keys and values, in bytes.
    pub size_bytes: usize,
    /// Number of bytes that are written to a file between two fsyncs.
    pub synced_bytes: usize,
}

/// Default number of bytes between two fsyncs. A sync of the commit log may wait behind them.
const SYNCED_BYTES: usize = 2 << 20;

impl StreamBatch {
    /// An empty batch.
    pub fn new(table: TableRef) -> Self {
        StreamBatch {
            table,
            ranges: Vec::new(),
            entries: Default::default(),
            size_bytes: 0,
            synced_bytes: SYNCED_BYTES,
        }
    }

    /// Whether data of these tokens of a table can be added: it goes on with the last range, or begins a later one.
    pub fn takes(&self, table: TableRef, (start, end): (Token, Token)) -> bool {
        table == self.table && self.ranges.last().is_none_or(|last| *last == (start, end) || last.1 <= start)
    }

    /// Adds the next block of the tokens `start < token <= end`.
    ///
    /// # Errors
    /// If the block is damaged, or has keys from elsewhere. The batch is then as before.
    pub fn add(&mut self, (start, end): (Token, Token), block: &StreamBlock) -> Result<(), StoreError> {
        let body = block.body()?;
        let mut reader = Reader::new(&body);
        let gathered = self
            .entries
            .get_mut(usize::from(reader.byte()?))
            .ok_or(FormatError::Malformed("space of a stream block"))?;
        let (first, last) = key::token_range(self.table, start, end);
        let mut added: Vec<(Bytes, Bytes)> = Vec::new();
        let mut size_bytes = 0;
        while reader.remaining() > 0 {
            let (key, value) = (reader.bytes()?, reader.bytes()?);
            let before = added.last().or(gathered.last()).map(|(key, _)| key);
            let is_here = *key >= *first && *key < *last && before.is_none_or(|before| *before < key);
            if !is_here || !is_readable(&value) {
                return Err(StoreError::Corrupt(FormatError::Malformed("entry of a stream block")));
            }
            size_bytes += key.len() + value.len();
            added.push((key, value));
        }
        gathered.extend(added);
        self.size_bytes += size_bytes;
        if self.ranges.last() != Some(&(start, end)) {
            self.ranges.push((start, end));
        }
        Ok(())
    }
}

/// Reads token ranges for a new replica, and ingests them there.
pub struct RangeTransfers {
    pub(super) shared: Arc<Shared>,
    pub(super) trees: Arc<TreeState>,
    pub(super) indexer: Arc<Indexer>,
    pub(super) purger: Arc<Purger>,
    pub(crate) changed_keys: ChangedKeys,
    /// The writes to the ranges that are copied to this node.
    pub(crate) received: ChangedKeys,
}

/// The former name of [`RangeTransfers`].
pub use RangeTransfers as Streams;

impl RangeTransfers {
    pub(crate) fn new(shared: Arc<Shared>, trees: Arc<TreeState>, indexer: Arc<Indexer>, purger: Arc<Purger>) -> Self {
        if !shared.settings.is_read_only {
            // A full disk must not keep the store from opening.
            _ = super::changed_keys::delete_spilled(&*shared.engine);
        }
        RangeTransfers {
            shared,
            trees,
            indexer,
            purger,
            changed_keys: ChangedKeys::default(),
            received: ChangedKeys::default(),
        }
    }

    /// The next block of a stream of the tokens `start < token <= end` of a table, of about `bytes_max`.
    ///
    /// # Errors
    /// If the table is gone, or a value is damaged or cannot be read.
    pub fn stream_block(
        &self,
        table: TableRef,
        (start, end): (Token, Token),
        after: &StreamPosition,
        streamed: Streamed,
        bytes_max: usize,
    ) -> Result<StreamBlock, StoreError> {
        self.read_block((table, (start, end)), after, (streamed, None), bytes_max)
    }

    /// Like a block of [`Streamed::Changed`], without the keys for which the new replica has the same sums.
    ///
    /// # Errors
    /// As [`RangeTransfers::stream_block`].
    #[doc(hidden)]
    pub fn changed_block(
        &self,
        table: TableRef,
        range: (Token, Token),
        (after, received): (&StreamPosition, Option<&WriteSums>),
        bytes_max: usize,
    ) -> Result<StreamBlock, StoreError> {
        self.read_block((table, range), after, (Streamed::Changed, received), bytes_max)
    }

    fn read_block(
        &self,
        (table, range): (TableRef, (Token, Token)),
        after: &StreamPosition,
        (streamed, received): (Streamed, Option<&WriteSums>),
        bytes_max: usize,
    ) -> Result<StreamBlock, StoreError> {
        self.shared.check_table(table)?;
        let (first, last) = key::token_range(table, range.0, range.1);
        let snapshot = self.shared.engine.snapshot()?;
        let sums = received.and_then(|received| Some((self.changed_keys.sums(table, range)?, received)));
        let is_received = |key: &Bytes| sums.as_ref().is_some_and(|(own, received)| own.agrees_with(received, key));
        let mut block = BlockBuilder::new(after.clone(), streamed, bytes_max);
        let mut looked_up = 0;
        for _ in 0..CHANGED_PAGES_MAX {
            let Some(space) = STREAMED.get(usize::from(block.next.space)) else { break };
            block.begin(*space);
            let after = &block.next.key;
            let from =
                if after.is_empty() { first.clone() } else { [after.as_ref(), &[0]].concat().max(first.clone()) };
            let changed = match streamed {
                Streamed::All => None,
                Streamed::Changed => {
                    self.changed_keys.next(&*snapshot, (table, range), *space, (&from, &last), CHANGED_KEYS_EACH)?
                }
            };
            let is_done = match changed {
                Some(keys) => {
                    let unsure = keys.iter().filter(|key| !is_received(key)).inspect(|_| looked_up += 1);
                    let has_all = block.add_keys(&mut KeyReader::new(&*snapshot, *space, &last), unsure)?;
                    if let Some(last_key) = keys.last().filter(|_| has_all) {
                        block.next.key = last_key.clone();
                    }
                    has_all && keys.len() < CHANGED_KEYS_EACH
                }
                None => block.add_all(&mut *snapshot.cursor_uncached(*space, &from, &last)?)?,
            };
            if is_done {
                block.next = StreamPosition { space: block.next.space + 1, key: Bytes::new() };
            }
            // A block has the entries of only one space.
            if !block.is_empty() && (is_done || block.is_full() || looked_up >= CHANGED_KEYS_EACH) {
                break;
            }
        }
        Ok(block.finish())
    }
}

/// A block that is being put together.
pub(super) struct BlockBuilder {
    body: Vec<u8>,
    /// What the entries are of.
    space: Space,
    next: StreamPosition,
    has_digests: bool,
    bytes_max: usize,
    /// Size of the entries that were read for it, in bytes.
    read_bytes: usize,
}

impl BlockBuilder {
    pub fn new(next: StreamPosition, streamed: Streamed, bytes_max: usize) -> Self {
        // To grow would copy all, and the last entry may exceed the limit.
        let has_digests = streamed == Streamed::Changed;
        let reserved = if has_digests { 0 } else { bytes_max.min(RESERVED_BYTES_MAX) };
        let mut block = BlockBuilder {
            body: Vec::with_capacity(reserved + reserved / 8),
            space: STREAMED[0],
            next,
            has_digests,
            bytes_max,
            read_bytes: 0,
        };
        block.body.push(0);
        block
    }

    /// The entries to come are of this space, at which the position is.
    pub fn begin(&mut self, space: Space) {
        self.space = space;
        self.body[0] = if self.has_digests { self.next.space | DIGESTS } else { self.next.space };
    }

    /// Whether it has no entry yet.
    pub fn is_empty(&self) -> bool {
        self.read_bytes == 0
    }

    fn is_full(&self) -> bool {
        !self.is_empty() && self.read_bytes >= self.bytes_max
    }

    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if !is_readable(value) {
            return Err(StoreError::Corrupt(FormatError::Malformed("stored value")));
        }
        put_bytes(&mut self.body, key);
        match self.has_digests {
            true => put_bytes(&mut self.body, &digest(self.space, value)),
            false => put_bytes(&mut self.body, value),
        }
        self.read_bytes += key.len() + value.len();
        self.next.key = Bytes::copy_from_slice(key);
        Ok(())
    }

    /// Adds what a cursor has, until the block is full. Whether that was all.
    fn add_all(&mut self, cursor: &mut dyn Cursor) -> Result<bool, StoreError> {
        while !self.is_full() {
            if !cursor.advance()? {
                return Ok(true);
            }
            self.add(cursor.key(), cursor.value())?;
        }
        Ok(false)
    }

    /// Adds what is under these ascending keys, until the block is full. Whether that was all.
    pub fn add_keys<'a>(
        &mut self,
        values: &mut KeyReader<'_>,
        keys: impl IntoIterator<Item = &'a Bytes>,
    ) -> Result<bool, StoreError> {
        for key in keys {
            if self.is_full() {
                return Ok(false);
            }
            match values.value_of(key)? {
                Some(value) => self.add(key, value)?,
                // It is being written right now.
                None => self.next.key = key.clone(),
            }
        }
        Ok(true)
    }

    pub fn finish(self) -> StreamBlock {
        StreamBlock { entries: sealed(self.body), next: self.next }
    }
}

/// The body of a block, with its checksum.
pub(super) fn sealed(mut body: Vec<u8>) -> Bytes {
    let sum = xxh3_64(&body);
    body.extend_from_slice(&sum.to_be_bytes());
    body.into()
}
