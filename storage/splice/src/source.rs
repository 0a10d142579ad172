//! Reads the blocks of one of RocksDB's files, and verifies their checksums.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Read, Result, Seek, SeekFrom};
use std::ops::Range;

use crate::block::{self, Block, TRAILER_BYTES};
use crate::codec::decompress;
use crate::layout::{self, FOOTER_BYTES, Handle, take_varint};
use crate::malformed;

/// A file, as RocksDB lists it.
#[derive(Clone, Debug)]
pub struct FileBounds {
    pub number: u64,
    pub first: Vec<u8>,
    pub last: Vec<u8>,
}

/// An entry of an index. All keys of its block lie between `first` and `last`, inclusive.
pub struct Indexed {
    pub first: Vec<u8>,
    pub last: Vec<u8>,
    pub handle: Handle,
}

type Named = BTreeMap<Vec<u8>, Vec<u8>>;

pub struct SourceFile<'a, R> {
    pub bounds: &'a FileBounds,
    content: RefCell<R>,
    length: u64,
    salt: u32,
    metaindex: Named,
    properties: Named,
    /// The whole index, or its top level.
    index: Vec<u8>,
}

impl<'a, R: Read + Seek> SourceFile<'a, R> {
    pub fn open(bounds: &'a FileBounds, mut content: R) -> Result<Self> {
        let (length, (salt, metaindex, properties, index)) = (content.seek(SeekFrom::End(0))?, Default::default());
        let mut file = SourceFile { bounds, content: content.into(), length, salt, metaindex, properties, index };
        let offset = length.saturating_sub(FOOTER_BYTES as u64);
        let (salt, metaindex) =
            layout::parse_footer(&file.bytes(offset..length)?, offset).ok_or_else(|| malformed("a footer"))?;
        file.salt = salt;
        file.metaindex = named(&file.block(metaindex)?)?;
        file.properties = named(&file.named_block(layout::PROPERTIES)?)?;
        file.index = file.named_block(layout::INDEX)?;
        Ok(file)
    }

    fn bytes(&self, offsets: Range<u64>) -> Result<Vec<u8>> {
        let length = offsets.end.checked_sub(offsets.start).filter(|_| offsets.end <= self.length);
        let (mut bytes, mut content) =
            (vec![0; length.ok_or_else(|| malformed("a handle"))? as usize], self.content.borrow_mut());
        content.seek(SeekFrom::Start(offsets.start))?;
        content.read_exact(&mut bytes).map(|()| bytes)
    }

    /// Takes a block with its checksum, and returns the stored block.
    fn verified<'b>(&self, bytes: Option<&'b [u8]>, offset: u64) -> Result<&'b [u8]> {
        match bytes.and_then(<[u8]>::split_last_chunk) {
            Some((stored, sum)) if layout::checksum(stored, self.salt, offset) == *sum => Ok(stored),
            _ => Err(Error::new(
                ErrorKind::InvalidData,
                format!("{:06}.sst has a wrong checksum at offset {offset}", self.bounds.number),
            )),
        }
    }

    pub fn block(&self, handle: Handle) -> Result<Vec<u8>> {
        decompress(self.verified(Some(&self.bytes(handle.offset..handle.end())?), handle.offset)?)
    }

    /// Reads neighbouring blocks at once, and calls `visit` with each stored block.
    pub fn for_each(&self, blocks: &[Indexed], mut visit: impl FnMut(&Indexed, &[u8]) -> Result<()>) -> Result<()> {
        let Some((first, last)) = blocks.first().zip(blocks.last()) else { return Ok(()) };
        let bytes = self.bytes(first.handle.offset..last.handle.end())?;
        blocks.iter().try_for_each(|block| {
            let [start, end] =
                [block.handle.offset, block.handle.end()].map(|at| at.wrapping_sub(first.handle.offset) as usize);
            visit(block, self.verified(bytes.get(start..end), block.handle.offset)?)
        })
    }

    fn handle(&self, name: &str) -> Option<Handle> {
        Handle::take(&mut &self.metaindex.get(name.as_bytes())?[..])
    }

    /// It is empty if the file has no such block.
    pub fn named_block(&self, name: &str) -> Result<Vec<u8>> {
        self.handle(name).map_or(Ok(Vec::new()), |handle| self.block(handle))
    }

    pub fn property(&self, name: &str) -> &[u8] {
        self.properties.get(name.as_bytes()).map_or(&[], Vec::as_slice)
    }

    fn number(&self, name: &str) -> Option<u64> {
        take_varint(&mut self.property(name))
    }

    /// Estimates the share of a count that so many bytes of data blocks have.
    pub fn share(&self, name: &str, data_bytes: u64) -> u64 {
        let [count, all_bytes] = [name, layout::DATA_BYTES].map(|name| u128::from(self.number(name).unwrap_or(0)));
        (count * u128::from(data_bytes)).div_ceil(all_bytes.max(1)) as u64
    }

    /// Whether the file has each key once, and replaces nothing in other files. RocksDB drops sequence numbers only where no older entry is left,
    /// and ingested files have only merge operands.
    pub fn is_settled(&self) -> bool {
        self.number(layout::LARGEST_SEQUENCE) == Some(0) && self.number("rocksdb.deleted.keys").unwrap_or(0) == 0
    }

    pub fn deletes_range_in(&self, start: &[u8], end: &[u8]) -> Result<bool> {
        let (deletions, mut overlaps) = (self.named_block(layout::RANGE_DELETIONS)?, false);
        if !deletions.is_empty() {
            block::for_each::<TRAILER_BYTES>(&deletions, |from, _, to| overlaps |= from < end && start < to)?;
        }
        Ok(overlaps)
    }

    /// Calls `visit` with the entries of an index from `start` on, while it returns true. Returns its last result.
    fn walk(
        &self,
        index: &[u8],
        first: &[u8],
        start: &[u8],
        visit: &mut dyn FnMut(Indexed) -> Result<bool>,
    ) -> Result<bool> {
        // The index has trailers only if the versions of some key span two blocks.
        let (trailer, after): (_, &[u8]) =
            if self.number(layout::HAS_USER_KEYS) == Some(1) { (0, &[0]) } else { (TRAILER_BYTES, &[]) };
        let has_lengths = self.number("rocksdb.index.value.is.delta.encoded") != Some(1);
        let (index, mut first) = (Block::parse(index).ok_or_else(|| malformed("an index"))?, first.to_vec());
        for entry in index.handles(has_lengths, |key| &key[..key.len().saturating_sub(trailer)] < start) {
            let (last, handle) = entry.ok_or_else(|| malformed("an index"))?;
            let last = &last[..last.len().saturating_sub(trailer)];
            let first = std::mem::replace(&mut first, [last, after].concat());
            if last >= start && !visit(Indexed { first, last: last.to_vec(), handle })? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The data blocks from `start` on, up to the one for which `wants_more` is false.
    pub fn blocks(&self, start: &[u8], mut wants_more: impl FnMut(&Indexed) -> bool) -> Result<Vec<Indexed>> {
        let mut blocks = Vec::new();
        let mut add = |block: Indexed| {
            let goes_on = wants_more(&block);
            blocks.push(block);
            Ok(goes_on)
        };
        let has_two_levels = self.property(layout::INDEX_TYPE) == layout::TWO_LEVEL_INDEX.to_le_bytes();
        self.walk(&self.index, &self.bounds.first, start, &mut |entry| match has_two_levels {
            true => self.walk(&self.block(entry.handle)?, &entry.first, start, &mut add),
            false => add(entry),
        })?;
        Ok(blocks)
    }

    /// The size of the data blocks before a key.
    pub fn offset_of(&self, key: &[u8]) -> Result<u64> {
        let found = self.blocks(key, |_| false)?.pop().map(|block| block.handle.offset);
        Ok(found.unwrap_or(self.data_bytes()))
    }

    pub fn data_bytes(&self) -> u64 {
        self.number(layout::DATA_BYTES).unwrap_or(0)
    }

    /// The filters of the keys `start..end`.
    pub fn filters(&self, start: &[u8], end: &[u8]) -> Result<Vec<Indexed>> {
        let FileBounds { first, last, .. } = self.bounds.clone();
        if let Some(handle) = self.handle(layout::WHOLE_FILTER) {
            return Ok(vec![Indexed { first, last, handle }]);
        }
        let mut filters = Vec::new();
        self.walk(&self.named_block(layout::PARTITIONED_FILTER)?, &first, start, &mut |filter| {
            let is_needed = *filter.first < *end;
            filters.extend(is_needed.then_some(filter));
            Ok(is_needed)
        })?;
        Ok(filters)
    }
}

fn named(block: &[u8]) -> Result<Named> {
    let mut named = Named::new();
    block::for_each::<0>(block, |name, _, value| _ = named.insert(name.to_vec(), value.to_vec()))?;
    Ok(named)
}
