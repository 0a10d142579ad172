//! The frame of a file in RocksDB's block-based format, version 7: numbers, handles, checksums and the footer.

pub use starling_columns::{put_varint, take_length, take_varint};
use xxhash_rust::xxh3::xxh3_64;

/// The names of the blocks that the metaindex lists.
pub const DICTIONARY: &str = "rocksdb.compression_dict";
pub const INDEX: &str = "rocksdb.index";
pub const PROPERTIES: &str = "rocksdb.properties";
pub const RANGE_DELETIONS: &str = "rocksdb.range_del";
pub const WHOLE_FILTER: &str = "fullfilter.rocksdb.BuiltinBloomFilter";
pub const PARTITIONED_FILTER: &str = "partitionedfilter.rocksdb.BuiltinBloomFilter";

/// The properties that are both read and written.
pub const DATA_BYTES: &str = "rocksdb.data.size";
pub const ENTRIES: &str = "rocksdb.num.entries";
pub const HAS_USER_KEYS: &str = "rocksdb.index.key.is.user.key";
pub const INDEX_TYPE: &str = "rocksdb.block.based.table.index.type";
pub const KEY_BYTES: &str = "rocksdb.raw.key.size";
pub const LARGEST_SEQUENCE: &str = "rocksdb.key.largest.seqno";
pub const PREFIX_EXTRACTOR: &str = "rocksdb.prefix.extractor.name";
pub const VALUE_BYTES: &str = "rocksdb.raw.value.size";
pub const TWO_LEVEL_INDEX: u32 = 2;

pub const FOOTER_BYTES: usize = 53;
/// The checksum type XXH3 and a magic number; the version and another magic number.
const FOOTER_START: [u8; 5] = [4, 0x3E, 0, 0x7A, 0];
const FOOTER_END: [u8; 12] = [7, 0, 0, 0, 0xF7, 0xCF, 0xF4, 0x85, 0xB7, 0x41, 0xE2, 0x88];
/// A block is followed by its compression type and its checksum.
pub const BLOCK_END_BYTES: u64 = 5;

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(rest)?;
    rest.split_off(..length)
}

/// The place of a block in its file.
#[derive(Clone, Copy)]
pub struct Handle {
    pub offset: u64,
    pub size_bytes: u64,
}

impl Handle {
    pub fn take(rest: &mut &[u8]) -> Option<Handle> {
        Some(Handle { offset: take_varint(rest)?, size_bytes: take_length(rest)? as u64 })
    }

    pub fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(&mut out, self.offset);
        put_varint(&mut out, self.size_bytes);
        out
    }

    /// The offset after the checksum.
    pub fn end(self) -> u64 {
        self.offset.saturating_add(self.size_bytes + BLOCK_END_BYTES)
    }
}

/// The checksum of a block with its compression type. It depends on the block's place, and on the file's `salt`.
pub fn checksum(stored: &[u8], salt: u32, offset: u64) -> [u8; 4] {
    let (last, rest) = stored.split_last().unwrap_or((&0, &[]));
    let sum = xxh3_64(rest) as u32 ^ u32::from(*last).wrapping_mul(0x6B90_83D9);
    sum.wrapping_add(salt ^ (offset as u32).wrapping_add((offset >> 32) as u32)).to_le_bytes()
}

/// The footer, which follows the metaindex. The salt must not be 0.
pub fn footer(salt: u32, metaindex: Handle) -> Vec<u8> {
    let size = (metaindex.size_bytes as u32).to_le_bytes();
    let mut footer = [&FOOTER_START[..], &[0; 4], &salt.to_le_bytes(), &size, &[0; 24], &FOOTER_END].concat();
    let sum = checksum(&footer, salt, metaindex.end());
    footer[5..9].copy_from_slice(&sum);
    footer
}

/// The salt and the metaindex; `None` for a footer that is damaged or of another version.
pub fn parse_footer(stored: &[u8], offset: u64) -> Option<(u32, Handle)> {
    let number = |at: usize| Some(u32::from_le_bytes(*stored.get(at..)?.first_chunk()?));
    let (salt, size_bytes) = (number(9)?, u64::from(number(13)?));
    let metaindex = Handle { offset: offset.checked_sub(size_bytes + BLOCK_END_BYTES)?, size_bytes };
    (footer(salt, metaindex) == stored).then_some((salt, metaindex))
}
