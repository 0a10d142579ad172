//! Writes the consecutive extents of one source file to a file that RocksDB can ingest.

use std::collections::BTreeMap;
use std::io::{Result, Write};

use crate::block::Builder;
use crate::codec::{LABELLED, UNCOMPRESSED, compress};
use crate::extent::Extent;
use crate::layout::{self, Handle, put_varint};
use crate::{Prefix, malformed};

const INDEX_PARTITION_BYTES: usize = 4 << 10;
/// How much is written at once, in bytes.
const BUFFER_BYTES: usize = 128 << 10;
/// The end of a filter whose keys had another prefix. That prefix comes before it. `row_filters.cc` reads such filters.
const RENAMED_FILTER: &[u8] = b"\x9CStrl";
/// RocksDB takes this for a filter that matches all keys.
const NO_FILTER: &[u8] = &[0; 6];
/// RocksDB's name for its own codecs, and the compression types that the file may have.
const COMPRESSION: &[u8] = b"BuiltinV2;04078081;";

/// A filter that the source may not send again.
#[derive(Clone, Default)]
pub struct LastFilter {
    /// Its offset in the source's file.
    offset: u64,
    /// The prefix of the keys on the source and here. One filter can span several time windows, but the bits are renamed for only one window.
    prefixes: [Prefix; 2],
    bits: Vec<u8>,
}

struct Blocks<W> {
    output: W,
    buffer: Vec<u8>,
    length: u64,
    salt: u32,
}

impl<W: Write> Blocks<W> {
    /// Appends the stored block that consists of these parts.
    fn add(&mut self, parts: &[&[u8]]) -> Result<Handle> {
        let start = self.buffer.len();
        parts.iter().for_each(|part| self.buffer.extend_from_slice(part));
        let handle = Handle { offset: self.length, size_bytes: (self.buffer.len() - start - 1) as u64 };
        self.buffer.extend(layout::checksum(&self.buffer[start..], self.salt, self.length));
        self.length = handle.end();
        if self.buffer.len() >= BUFFER_BYTES {
            self.output.write_all(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(handle)
    }

    /// Appends stored blocks with their last keys, and then their index.
    fn add_indexed(&mut self, blocks: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Handle> {
        let mut index = Builder::<1>::default();
        for (last, stored) in blocks {
            index.add(&last, &[], &self.add(&[&stored])?.encode());
        }
        self.add(&[&index.finish().1, &[UNCOMPRESSED]])
    }

    fn add_named(&mut self, entries: BTreeMap<&str, Vec<u8>>) -> Result<Handle> {
        let mut block = Builder::<1>::default();
        entries.iter().for_each(|(name, value)| block.add(name.as_bytes(), &[], value));
        self.add(&[&block.finish().1, &[UNCOMPRESSED]])
    }
}

pub struct Splicer<W> {
    blocks: Blocks<W>,
    prefix: Prefix,
    index: Vec<Builder<1>>,
    /// Each filter with its last key.
    filters: Vec<(Option<Vec<u8>>, LastFilter)>,
    earlier_filter: LastFilter,
    dictionary: Vec<u8>,
    prefix_extractor: Vec<u8>,
    counts: [u64; 3],
    data_blocks: u64,
}

impl<W: Write> Splicer<W> {
    /// Begins a file whose keys have this prefix. `earlier_filter` is from the previous file of the same source file.
    pub fn new(output: W, prefix: Prefix, first: &Extent<'_>, earlier_filter: LastFilter) -> Self {
        let salt = xxhash_rust::xxh3::xxh3_64(first.blocks.first().map_or(&[], |(_, stored)| stored)) as u32 | 1;
        Splicer {
            blocks: Blocks { output, buffer: Vec::new(), length: 0, salt },
            prefix,
            index: Vec::new(),
            filters: Vec::new(),
            earlier_filter,
            dictionary: first.dictionary.to_vec(),
            prefix_extractor: first.prefix_extractor.to_vec(),
            counts: [0; 3],
            data_blocks: 0,
        }
    }

    /// Adds the first extent, or the extent of the cut that follows the last one.
    pub fn add(&mut self, extent: &Extent<'_>) -> Result<()> {
        for (last, stored) in &extent.blocks {
            let last = [&self.prefix, *last].concat();
            if self.index.last().is_some_and(|partition| partition.last_key >= last) {
                return Err(malformed("an extent that is out of order"));
            }
            let mut partition = self.index.pop_if(|last| last.size_bytes() < INDEX_PARTITION_BYTES).unwrap_or_default();
            partition.add(&last, &[], &self.blocks.add(&[stored, &self.prefix, &[LABELLED]])?.encode());
            self.index.push(partition);
        }
        for filter in &extent.filters {
            if self.filters.last().is_some_and(|(_, known)| known.offset == filter.offset) {
                continue;
            }
            let (offset, prefixes) = (filter.offset, [extent.prefix, self.prefix]);
            let bits = match filter.bits {
                [] if (self.earlier_filter.offset, self.earlier_filter.prefixes) == (offset, prefixes) => {
                    std::mem::take(&mut self.earlier_filter).bits
                }
                [] => NO_FILTER.to_vec(),
                bits if extent.prefix == self.prefix || bits.ends_with(RENAMED_FILTER) => bits.to_vec(),
                bits => [bits, &extent.prefix, RENAMED_FILTER].concat(),
            };
            let last = filter.last.map(|last| [&self.prefix, last].concat());
            self.filters.push((last, LastFilter { offset, prefixes, bits }));
        }
        self.counts.iter_mut().zip(extent.counts).for_each(|(sum, count)| *sum = sum.saturating_add(count));
        self.data_blocks += extent.blocks.len() as u64;
        Ok(())
    }

    /// Writes the rest of the file, and flushes it.
    pub fn finish(self) -> Result<LastFilter> {
        let Splicer { mut blocks, index, filters, counts: [entries, key_bytes, value_bytes], .. } = self;
        let (data_bytes, partitions) = (blocks.length, index.len() as u64);
        let last_filter = filters.last().map(|(_, filter)| filter.clone()).unwrap_or_default();
        let prefix_end = u64::from_be_bytes(self.prefix).saturating_add(1).to_be_bytes();
        let filters = filters.into_iter().map(|(last, LastFilter { bits, .. })| {
            (last.unwrap_or_else(|| prefix_end.to_vec()), [&bits[..], &[UNCOMPRESSED]].concat())
        });
        let filter = blocks.add_indexed(filters)?;
        let index =
            blocks.add_indexed(index.into_iter().map(Builder::finish).map(|(last, block)| (last, compress(&block))))?;
        // The number of entries is an estimate. Compactions do not verify it, because the property `rocksdb.format.version` is missing.
        let numbers = [
            (layout::DATA_BYTES, data_bytes),
            (layout::ENTRIES, entries.max(1)),
            (layout::HAS_USER_KEYS, 1),
            (layout::KEY_BYTES, key_bytes),
            (layout::LARGEST_SEQUENCE, 0),
            (layout::VALUE_BYTES, value_bytes),
            ("rocksdb.filter.size", filter.end() - data_bytes),
            ("rocksdb.index.partitions", partitions),
            ("rocksdb.index.size", index.end() - filter.end()),
            ("rocksdb.key.smallest.seqno", 0),
            ("rocksdb.num.data.blocks", self.data_blocks),
            ("rocksdb.tail.start.offset", data_bytes),
        ];
        let mut properties = BTreeMap::from([
            (layout::INDEX_TYPE, layout::TWO_LEVEL_INDEX.to_le_bytes().to_vec()),
            (layout::PREFIX_EXTRACTOR, self.prefix_extractor),
            ("rocksdb.comparator", b"leveldb.BytewiseComparator".to_vec()),
            ("rocksdb.compression", COMPRESSION.to_vec()),
            ("rocksdb.external_sst_file.global_seqno", vec![0; 8]),
            ("rocksdb.external_sst_file.version", 2u32.to_le_bytes().to_vec()),
        ]);
        numbers.into_iter().for_each(|(name, number)| put_varint(properties.entry(name).or_default(), number));
        let mut names =
            BTreeMap::from([(layout::PARTITIONED_FILTER, filter.encode()), (layout::INDEX, index.encode())]);
        if !self.dictionary.is_empty() {
            names.insert(layout::DICTIONARY, blocks.add(&[&self.dictionary, &[UNCOMPRESSED]])?.encode());
        }
        names.insert(layout::PROPERTIES, blocks.add_named(properties)?.encode());
        let metaindex = blocks.add_named(names)?;
        blocks.buffer.extend(layout::footer(blocks.salt, metaindex));
        blocks.output.write_all(&blocks.buffer)?;
        blocks.output.flush().map(|()| last_filter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extent::Filter;

    /// Splices an extent of the source's window `from` into the window `to`.
    fn splice([from, to]: [u8; 2], bits: &[u8], earlier: LastFilter) -> LastFilter {
        let extent = Extent {
            file: 1,
            prefix: [from; 8],
            counts: [0; 3],
            prefix_extractor: &[],
            dictionary: &[],
            filters: vec![Filter { offset: 500, last: None, bits }],
            blocks: Vec::new(),
        };
        let mut splicer = Splicer::new(std::io::sink(), [to; 8], &extent, earlier);
        splicer.add(&extent).unwrap();
        splicer.finish().unwrap()
    }

    #[test]
    fn a_filter_that_is_not_sent_again_is_reused_only_in_its_own_window() {
        for windows in [[1, 1], [1, 5]] {
            let first = splice(windows, b"bits", LastFilter::default());
            assert_eq!(splice(windows, b"", first.clone()).bits, first.bits);
            for next in [[2, 6], [2, windows[1]], [1, 6]] {
                assert_eq!(splice(next, b"", first.clone()).bits, NO_FILTER, "{windows:?}, then {next:?}");
            }
        }
    }
}
