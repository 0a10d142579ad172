//! Stores the rows in a block of a data file by column. Decision 25 gives the reasons.
//!
//! The encoder splits keys and rows into fields, and gathers equal fields in *columns*. It needs no schema, and a wrong guess only costs
//! space. The decoder knows nothing of rows: it follows *templates*, which say which constant bytes and which field come next.
//!
//! # Format
//!
//! A data block of `rows` with RocksDB's compression type `80` has a kind (1 byte), its decoded length, the length of its *text*, the
//! text's stored length, and the text. The text is a Zstandard frame if those two lengths differ. With kind 2, the text is the block.
//! With kind 1, bits follow, lowest first.
//!
//! | part of the bits | content |
//! | --- | --- |
//! | entries | their number, and a series of RocksDB's sequence numbers with their types |
//! | keys | columns of strings, which are joined |
//! | templates | each has constant bytes, and then takes the next item of a column or repeats earlier bytes of the value |
//! | shapes | a column of strings: the templates of each value |
//! | values | series of numbers, and columns of strings |
//!
//! A **series** may be stored as its difference from an earlier series in another unit, and from its own previous number. The rest is a
//! base plus multiples of a factor, with a fixed width or as exponential Golomb codes. A **column of strings** is constant, a
//! dictionary, series of 8-byte words (which may be decimals or timeuuids), or lengths of pieces of the text.

mod bits;
mod block;
mod decode;
mod encode;
mod fields;
mod numbers;
mod strings;
mod template;
mod text;

pub use fields::partition_length;
#[doc(hidden)]
pub use {
    bits::{put_varint, take_length, take_varint},
    block::{Entry, shared_length, take_entry},
    fields::column_count,
};

/// The first byte of a block that is stored by column, and of a block that is compressed as a whole.
const BY_COLUMN: u8 = 1;
const WHOLE: u8 = 2;
/// Larger blocks are left to RocksDB's compression, in bytes. This bounds the memory that a damaged block can claim.
const BLOCK_BYTES_MAX: usize = 1 << 20;

/// A stored block cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged;

/// Stores a data block of RocksDB by column. `level` is the Zstandard level for texts. Returns `None` for a block that does not suit.
///
/// The decoded block has the same entries, but lacks the optional hash index.
pub fn encode(block: &[u8], level: i32) -> Option<Vec<u8>> {
    let block = block::Block::parse(block).filter(|_| block.len() <= BLOCK_BYTES_MAX)?;
    let mut stored = head(BY_COLUMN, block.plain_length());
    encode::append(&block, level, &mut stored)?;
    // A compaction deletes its input, so nothing is stored that does not come back.
    decode(&stored).is_ok_and(|decoded| block.has_content(&decoded)).then_some(stored)
}

/// Compresses any block as a whole with Zstandard. Returns `None` if the block is too large.
pub fn compress(block: &[u8], level: i32) -> Option<Vec<u8>> {
    let mut stored = (block.len() <= BLOCK_BYTES_MAX).then(|| head(WHOLE, block.len()))?;
    text::append(block, level, &mut stored);
    Some(stored)
}

fn head(kind: u8, length: usize) -> Vec<u8> {
    let mut head = vec![kind];
    bits::put_varint(&mut head, length as u64);
    head
}

fn split_head(stored: &[u8]) -> Option<(u8, usize, &[u8])> {
    let (kind, mut rest) = stored.split_first()?;
    let length = bits::take_length(&mut rest).filter(|length| *length <= BLOCK_BYTES_MAX)?;
    Some((*kind, length, rest))
}

/// The length of the result of [`decode`].
pub fn decoded_length(stored: &[u8]) -> Result<usize, Damaged> {
    split_head(stored).map(|(_, length, _)| length).ok_or(Damaged)
}

/// The data block for a result of [`encode`] or [`compress`]. RocksDB's checksum covers the stored bytes, so this checks only their structure.
pub fn decode(stored: &[u8]) -> Result<Vec<u8>, Damaged> {
    let (kind, length, mut rest) = split_head(stored).ok_or(Damaged)?;
    let text = text::take(&mut rest).ok_or(Damaged)?;
    let block = match kind {
        BY_COLUMN => decode::block(text, rest, length),
        WHOLE => rest.is_empty().then_some(text),
        _ => None,
    };
    block.filter(|block| block.len() == length).ok_or(Damaged)
}

/// The keys of a data block, each without the bytes that it shares with the key before it.
pub fn key_suffixes(block: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = block::Block::parse(block).map_or(&[][..], |block| block.entries);
    std::iter::from_fn(move || block::take_entry(&mut rest).map(|entry| entry.key_suffix))
}
