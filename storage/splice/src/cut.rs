//! Divides the next keys of a range into extents and rows. Merged in any order, they give the values that the source has.
//!
//! A put or a deletion *replaces* the older entries of its key. Such a key is taken out of all blocks, and its present value travels as a row.

use std::collections::BTreeMap;
use std::io::{Read, Result, Seek};
use std::ops::Bound::Included;

use crate::block::{self, Builder, MERGE, MERGE_TRAILER, TRAILER_BYTES};
use crate::codec::{Decoder, compress_like, split_label};
use crate::extent::{Extent, Filter};
use crate::layout::{self, put_bytes};
use crate::source::{FileBounds, Indexed, SourceFile};
use crate::{PREFIX_BYTES, malformed};

/// A larger filter is sent only with its first block, in bytes.
const REPEATED_FILTER_BYTES_MAX: u64 = 16 << 10;
/// The memory that a row takes besides its key and its values, in bytes.
const ROW_BYTES: usize = 32;

struct Layer<'a, R> {
    file: SourceFile<'a, R>,
    dictionary: Vec<u8>,
    blocks: Vec<Indexed>,
    /// Whether the file has enough of the whole range for a file on the new replica.
    is_large: bool,
    /// The size of its blocks in the whole range.
    stored_bytes: u64,
}

#[derive(Default)]
struct Row {
    is_replaced: bool,
    fragments: Vec<Vec<u8>>,
}

/// The rows of the keys `start..end`. The end moves closer when they get too large.
struct Rows<'a> {
    start: &'a [u8],
    end: Vec<u8>,
    by_key: BTreeMap<Vec<u8>, Row>,
    size_bytes: usize,
    bytes_max: usize,
}

impl Rows<'_> {
    fn covers(&self, key: &[u8]) -> bool {
        self.start <= key && *key < *self.end
    }

    fn replaces_any(&self, first: &[u8], last: &[u8]) -> bool {
        first <= last && self.by_key.range::<[u8], _>((Included(first), Included(last))).any(|(_, row)| row.is_replaced)
    }

    /// Without a fragment, it marks the key as replaced.
    fn add(&mut self, key: &[u8], fragment: Option<&[u8]>) {
        if !self.covers(key) {
            return;
        }
        self.size_bytes += fragment.map_or(0, <[u8]>::len);
        let row = self.by_key.entry(key.to_vec()).or_insert_with(|| {
            self.size_bytes += key.len() + ROW_BYTES;
            Row::default()
        });
        row.is_replaced |= fragment.is_none();
        row.fragments.extend(fragment.map(<[u8]>::to_vec));
        while self.size_bytes > self.bytes_max
            && self.by_key.len() > 1
            && let Some((key, row)) = self.by_key.pop_last()
        {
            self.size_bytes -= key.len() + ROW_BYTES + row.fragments.iter().map(Vec::len).sum::<usize>();
            self.end = key;
        }
    }

    /// Calls `visit` with each key, type and value in the blocks of a layer that are still covered.
    fn read<R: Read + Seek>(
        &mut self,
        layer: &Layer<R>,
        mut visit: impl FnMut(&mut Self, &[u8], u8, &[u8]),
    ) -> Result<()> {
        let mut decoder = Decoder::new(&layer.dictionary);
        layer.file.for_each(layer.before(&self.end), |block, stored| match block.first < self.end {
            true => block::for_each::<TRAILER_BYTES>(&decoder.decode(stored)?, |key, trailer, value| {
                visit(self, key, trailer[0], value)
            }),
            false => Ok(()),
        })
    }
}

/// The next keys of a range. The caller adds the rows in memtables, and the present values of the [replaced](Cut::replaced) keys.
pub struct Cut<'a, R> {
    range_start: &'a [u8],
    layers: Vec<Layer<'a, R>>,
    rows: Rows<'a>,
}

pub struct Finished {
    /// Where the next cut begins.
    pub end: Vec<u8>,
    pub extents: Vec<Vec<u8>>,
    /// Ascending keys, each with the fragments of its value.
    pub rows: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
}

impl<'a, R: Read + Seek> Cut<'a, R> {
    /// Takes about `bytes_max` of the files from `start` on. The files must be sorted by their first keys. `is_large` gets the size of a file's rows in the
    /// whole range, with and without compression. Returns `None` if the keys are in no large file, or meet a range deletion.
    pub fn begin(
        files: &'a [FileBounds],
        open: impl Fn(&FileBounds) -> Result<R>,
        [range_start, start, range_end]: [&'a [u8]; 3],
        bytes_max: usize,
        is_large: impl Fn(&FileBounds, u64, u64) -> bool,
    ) -> Result<Option<Self>> {
        let (mut layers, mut end) = (Vec::new(), range_end.to_vec());
        for bounds in files.iter().filter(|file| *file.last >= *start) {
            if bounds.first >= end {
                break;
            }
            let (file, mut taken_bytes) = (SourceFile::open(bounds, open(bounds)?)?, 0);
            // The versions of the last key may go on in further blocks.
            let blocks = file.blocks(start, |block| {
                taken_bytes += block.handle.size_bytes;
                if taken_bytes >= bytes_max as u64 && block.last < end {
                    end = [&block.last[..], &[0]].concat();
                }
                block.last < end
            })?;
            let stored_bytes = file.offset_of(range_end)?.saturating_sub(file.offset_of(range_start)?);
            let decoded_bytes =
                file.share(layout::KEY_BYTES, stored_bytes) + file.share(layout::VALUE_BYTES, stored_bytes);
            let is_large = is_large(bounds, stored_bytes, decoded_bytes);
            layers.push(Layer {
                dictionary: file.named_block(layout::DICTIONARY)?,
                file,
                blocks,
                is_large,
                stored_bytes,
            });
            end = end_after(&layers, bytes_max as u64).into_iter().fold(end, Ord::min);
        }
        let deletes =
            layers.iter().map(|layer| layer.file.deletes_range_in(start, &end)).collect::<Result<Vec<_>>>()?;
        if deletes.contains(&true) || !layers.iter().any(|layer| layer.is_large) {
            return Ok(None);
        }
        let mut rows = Rows { start, end, by_key: BTreeMap::new(), size_bytes: 0, bytes_max };
        for layer in layers.iter().filter(|layer| !layer.is_large || !layer.file.is_settled()) {
            let (mut previous, is_settled) = (Vec::new(), layer.file.is_settled());
            rows.read(layer, |rows, key, kind, value| {
                // Two versions of a key would look the same without their sequence numbers.
                if !is_settled && (kind != MERGE || *previous == *key) {
                    rows.add(key, None);
                } else if !layer.is_large {
                    rows.add(key, Some(value));
                }
                key.clone_into(&mut previous);
            })?;
        }
        let outdated = rows.by_key.values_mut().filter(|row| row.is_replaced).flat_map(|row| row.fragments.drain(..));
        rows.size_bytes -= outdated.map(|fragment| fragment.len()).sum::<usize>();
        Ok(Some(Cut { range_start, layers, rows }))
    }

    pub fn replaced(&self) -> Vec<Vec<u8>> {
        self.rows.by_key.iter().filter(|(_, row)| row.is_replaced).map(|(key, _)| key.clone()).collect()
    }

    /// Returns false once the key is beyond the cut.
    pub fn add_row(&mut self, key: &[u8], value: &[u8]) -> bool {
        self.rows.add(key, Some(value));
        self.rows.covers(key)
    }

    pub fn finish(self) -> Result<Finished> {
        let large = self.layers.iter().filter(|layer| layer.is_large);
        let extents = large.filter_map(|layer| self.extent(layer).transpose()).collect::<Result<_>>()?;
        let rows = self.rows.by_key.into_iter().map(|(key, row)| (key, row.fragments));
        Ok(Finished {
            end: self.rows.end,
            extents,
            rows: rows.filter(|(_, fragments)| !fragments.is_empty()).collect(),
        })
    }

    /// An extent without blocks keeps the new replica's file open, and has the filters of the gap. `None` if the file has not begun.
    fn extent(&self, layer: &Layer<R>) -> Result<Option<Vec<u8>>> {
        let (rows, mut decoder) = (&self.rows, Decoder::new(&layer.dictionary));
        let mut extent = self.head(layer)?;
        let head_bytes = extent.len();
        let mut add =
            |last: &[u8], stored: &[u8]| [&last[PREFIX_BYTES..], stored].map(|part| put_bytes(&mut extent, part));
        layer.file.for_each(layer.before(&rows.end), |Indexed { first, last, .. }, stored| {
            if rows.covers(first) && rows.covers(last) && !rows.replaces_any(first, last) {
                add(last, split_label(stored).0);
                return Ok(());
            }
            let mut kept = Builder::<16>::default();
            block::for_each::<TRAILER_BYTES>(&decoder.decode(stored)?, |key, _, value| {
                if rows.covers(key) && !rows.replaces_any(key, key) {
                    kept.add(key, &MERGE_TRAILER, value);
                }
            })?;
            if kept.size_bytes() > 0 {
                let (last, block) = kept.finish();
                add(&last, &compress_like(stored, &block));
            }
            Ok(())
        })?;
        Ok((extent.len() > head_bytes || *layer.file.bounds.first < *rows.start).then_some(extent))
    }

    fn head(&self, layer: &Layer<R>) -> Result<Vec<u8>> {
        let (Rows { start, end, .. }, file) = (&self.rows, &layer.file);
        let prefix = *start.first_chunk().ok_or_else(|| malformed("the start of a range"))?;
        let filters = file.filters(start, end)?;
        let read = |filter: &Indexed| {
            let is_repeated = self.range_start.max(&filter.first) < *start;
            // A small store has one filter for a whole file. A copy for each of the file's ranges could be larger than the rows.
            let is_wasteful =
                filter.handle.size_bytes > layer.stored_bytes / 8 && layer.stored_bytes < file.data_bytes() / 2;
            if (is_repeated || is_wasteful) && filter.handle.size_bytes > REPEATED_FILTER_BYTES_MAX {
                Ok(Vec::new())
            } else {
                file.block(filter.handle)
            }
        };
        let bits = filters.iter().map(read).collect::<Result<Vec<_>>>()?;
        let filters = filters.iter().zip(&bits);
        let stored_bytes = layer.before(end).iter().map(|block| block.handle.end() - block.handle.offset).sum();
        let head = Extent {
            file: file.bounds.number,
            prefix,
            counts: [layout::ENTRIES, layout::KEY_BYTES, layout::VALUE_BYTES]
                .map(|name| file.share(name, stored_bytes)),
            prefix_extractor: file.property(layout::PREFIX_EXTRACTOR),
            dictionary: &layer.dictionary,
            filters: filters
                .map(|(filter, bits)| Filter {
                    offset: filter.handle.offset,
                    last: filter.last.strip_prefix(&prefix),
                    bits,
                })
                .collect(),
            blocks: Vec::new(),
        };
        let mut encoded = Vec::new();
        head.encode_head(&mut encoded);
        encoded.reserve(stored_bytes as usize * 17 / 16);
        Ok(encoded)
    }
}

impl<R> Layer<'_, R> {
    fn before(&self, end: &[u8]) -> &[Indexed] {
        &self.blocks[..self.blocks.partition_point(|block| *block.first < *end)]
    }
}

/// The first key after so many bytes of blocks; `None` if the layers have less.
fn end_after<R>(layers: &[Layer<R>], mut left_bytes: u64) -> Option<Vec<u8>> {
    let mut blocks = Vec::from_iter(layers.iter().flat_map(|layer| &layer.blocks));
    blocks.sort_by_key(|block| &block.last);
    let last = blocks.into_iter().find(|block| {
        left_bytes = left_bytes.saturating_sub(block.handle.size_bytes);
        left_bytes == 0
    });
    last.map(|block| [&block.last[..], &[0]].concat())
}
