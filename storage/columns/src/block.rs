//! RocksDB's data blocks: entries with shared key prefixes, restart points, an optional hash index, and a footer.

use crate::bits::{put_varint, take_length};

/// Every so many entries, a key is stored whole.
const RESTART_INTERVAL: usize = 16;
/// The bit of the footer that announces a hash index. Blocks with other features are not understood.
const HAS_HASH_INDEX: u32 = 1 << 31;
/// RocksDB appends a sequence number and a type to each key.
pub(crate) const TRAILER_BYTES: usize = 8;
/// Blocks with longer keys are not stored by column, because each key is copied whole.
pub(crate) const KEY_BYTES_MAX: usize = 1_024;

pub(crate) struct Block<'a> {
    pub entries: &'a [u8],
    /// The entries and the restart points.
    content: &'a [u8],
}

#[doc(hidden)]
pub struct Entry<'a> {
    /// The number of bytes that the key shares with the key before it.
    pub shared: usize,
    pub key_suffix: &'a [u8],
    pub value: &'a [u8],
}

#[inline]
#[doc(hidden)]
pub fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    let (shared, suffix, value) = (take_length(rest)?, take_length(rest)?, take_length(rest)?);
    Some(Entry { shared, key_suffix: rest.split_off(..suffix)?, value: rest.split_off(..value)? })
}

impl<'a> Block<'a> {
    pub fn parse(block: &'a [u8]) -> Option<Self> {
        let (mut content, footer) = block.split_last_chunk()?;
        let footer = u32::from_le_bytes(*footer);
        if footer & HAS_HASH_INDEX != 0 {
            let (rest, buckets) = content.split_last_chunk()?;
            content = &rest[..rest.len().checked_sub(u16::from_le_bytes(*buckets).into())?];
        }
        let restart_bytes = ((footer & !HAS_HASH_INDEX) as usize).checked_mul(size_of::<u32>())?;
        Some(Block { entries: &content[..content.len().checked_sub(restart_bytes)?], content })
    }

    /// The length without a hash index.
    pub fn plain_length(&self) -> usize {
        self.content.len() + size_of::<u32>()
    }

    pub fn has_content(&self, block: &[u8]) -> bool {
        Block::parse(block)
            .is_some_and(|other| other.content == self.content && other.entries.len() == self.entries.len())
    }
}

pub(crate) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    entries: usize,
    last_key: Vec<u8>,
}

impl BlockBuilder {
    pub fn with_capacity(bytes: usize) -> Self {
        BlockBuilder { bytes: Vec::with_capacity(bytes), restarts: Vec::new(), entries: 0, last_key: Vec::new() }
    }

    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Adds an entry, and leaves `key` empty.
    #[inline]
    pub fn add(&mut self, key: &mut Vec<u8>, value: &[u8]) {
        if self.entries.is_multiple_of(RESTART_INTERVAL) {
            self.restarts.push(self.bytes.len() as u32);
            self.last_key.clear();
        }
        let shared = shared_length(key, &self.last_key);
        for length in [shared, key.len() - shared, value.len()] {
            put_varint(&mut self.bytes, length as u64);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value);
        self.entries += 1;
        std::mem::swap(key, &mut self.last_key);
        key.clear();
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.restarts.push(self.restarts.len() as u32);
        self.bytes.extend(self.restarts.iter().flat_map(|number| number.to_le_bytes()));
        self.bytes
    }
}

#[doc(hidden)]
pub fn shared_length(a: &[u8], b: &[u8]) -> usize {
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0).take_while(|(a, b)| a == b).count() * 8;
    words + a[words..].iter().zip(&b[words..]).take_while(|(a, b)| a == b).count()
}
