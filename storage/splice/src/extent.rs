//! The neighbouring blocks of one file, as they travel to a new replica.

use std::io::Result;

use crate::block::{self, TRAILER_BYTES};
use crate::codec::Decoder;
use crate::layout::{put_bytes, put_varint, take_bytes, take_length, take_varint};
use crate::{Prefix, malformed, relabel};

/// Its keys lack their prefix.
pub struct Extent<'a> {
    /// The file's number on the source.
    pub file: u64,
    /// The prefix of the keys on the source.
    pub(crate) prefix: Prefix,
    /// Estimates of the number of entries, and of the sizes of their keys and values.
    pub(crate) counts: [u64; 3],
    pub(crate) prefix_extractor: &'a [u8],
    pub(crate) dictionary: &'a [u8],
    pub(crate) filters: Vec<Filter<'a>>,
    /// Each block's key in the index, and the stored block without a label.
    pub(crate) blocks: Vec<(&'a [u8], &'a [u8])>,
}

pub(crate) struct Filter<'a> {
    /// It identifies the filter within the source's file.
    pub offset: u64,
    /// `None` if the filter reaches beyond the prefix.
    pub last: Option<&'a [u8]>,
    /// It is empty if the previous extent should have had the filter, or if the filter is not worth its size.
    pub bits: &'a [u8],
}

impl<'a> Extent<'a> {
    /// Encodes all but the blocks, which follow as pairs of `bytes`.
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.prefix);
        [self.file].into_iter().chain(self.counts).for_each(|number| put_varint(out, number));
        put_bytes(out, self.prefix_extractor);
        put_bytes(out, self.dictionary);
        put_varint(out, self.filters.len() as u64);
        for filter in &self.filters {
            put_varint(out, filter.offset << 1 | u64::from(filter.last.is_some()));
            put_bytes(out, filter.last.unwrap_or_default());
            put_bytes(out, filter.bits);
        }
    }

    pub fn decode(mut encoded: &'a [u8]) -> Result<Self> {
        Self::take(&mut encoded).ok_or_else(|| malformed("an extent"))
    }

    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let mut extent = Extent {
            prefix: rest.split_off(..size_of::<Prefix>())?.try_into().ok()?,
            file: take_varint(rest)?,
            counts: [take_varint(rest)?, take_varint(rest)?, take_varint(rest)?],
            prefix_extractor: take_bytes(rest)?,
            dictionary: take_bytes(rest)?,
            filters: Vec::new(),
            blocks: Vec::new(),
        };
        for _ in 0..take_length(rest)? {
            let (flagged, last, bits) = (take_varint(rest)?, take_bytes(rest)?, take_bytes(rest)?);
            extent.filters.push(Filter { offset: flagged >> 1, last: (flagged & 1 == 1).then_some(last), bits });
        }
        while !rest.is_empty() {
            extent.blocks.push((take_bytes(rest)?, take_bytes(rest)?));
        }
        let ascends = extent.blocks.is_sorted_by(|a, b| a.0 < b.0);
        (ascends && (extent.is_empty() || !extent.filters.is_empty())).then_some(extent)
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// The first key, and an upper bound of the last key.
    pub fn bounds(&self, prefix: Prefix) -> Result<(Vec<u8>, Vec<u8>)> {
        let mut first = None;
        self.visit(self.blocks.get(..1).unwrap_or_default(), prefix, |key, _| {
            _ = first.get_or_insert_with(|| key.to_vec())
        })?;
        first.zip(self.blocks.last().map(|(last, _)| [&prefix, *last].concat())).ok_or_else(|| malformed("an extent"))
    }

    /// An estimate of the size of the keys and values.
    pub fn decoded_bytes(&self) -> u64 {
        self.counts[1].saturating_add(self.counts[2])
    }

    /// Decodes the blocks, for a replica that cannot store them as they are.
    pub fn for_each_row(&self, prefix: Prefix, visit: impl FnMut(&[u8], &[u8])) -> Result<()> {
        self.visit(&self.blocks, prefix, visit)
    }

    fn visit(&self, blocks: &[(&[u8], &[u8])], prefix: Prefix, mut visit: impl FnMut(&[u8], &[u8])) -> Result<()> {
        let mut decoder = Decoder::new(self.dictionary);
        blocks.iter().try_for_each(|(_, stored)| {
            let mut block = decoder.decode(stored)?;
            relabel(&mut block, &prefix).then_some(()).ok_or_else(|| malformed("a block of an extent"))?;
            block::for_each::<TRAILER_BYTES>(&block, |key, _, value| visit(key, value))
        })
    }
}
