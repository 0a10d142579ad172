//! The compression of blocks. A *stored* block ends with its compression type.

use std::io::Result;

use zstd::bulk::Decompressor;

use crate::layout::{put_varint, take_length};
use crate::{PREFIX_BYTES, malformed, relabel};

pub const UNCOMPRESSED: u8 = 0;
const LZ4: u8 = 4;
const ZSTANDARD: u8 = 7;
const COLUMNS: u8 = 0x80;
/// Another stored block, followed by the prefix of its keys.
pub const LABELLED: u8 = 0x81;
/// No input of these codecs grows by more.
const ZSTANDARD_RATIO_MAX: usize = 32 << 10;
const LZ4_RATIO_MAX: usize = 255;

/// A stored block without its label, and the label's prefix.
pub fn split_label(stored: &[u8]) -> (&[u8], Option<&[u8]>) {
    let labelled = stored.strip_suffix(&[LABELLED]).and_then(<[u8]>::split_last_chunk::<PREFIX_BYTES>);
    labelled.map_or((stored, None), |(inner, prefix)| (inner, Some(prefix)))
}

/// Stores any bytes with LZ4, if that makes them shorter.
pub fn compress(block: &[u8]) -> Vec<u8> {
    let (mut length, compressed) = (Vec::new(), lz4_flex::block::compress(block));
    put_varint(&mut length, block.len() as u64);
    match length.len() + compressed.len() < block.len() {
        true => [&length[..], &compressed, &[LZ4]].concat(),
        false => [block, &[UNCOMPRESSED]].concat(),
    }
}

/// Stores what is left of another stored block.
pub fn compress_like(original: &[u8], block: &[u8]) -> Vec<u8> {
    let stored = match split_label(original).0.last() {
        Some(&UNCOMPRESSED) => return [block, &[UNCOMPRESSED]].concat(),
        Some(&COLUMNS) => starling_columns::encode(block, 1),
        Some(&ZSTANDARD) => starling_columns::compress(block, 1),
        _ => None,
    };
    stored.map_or_else(|| compress(block), |stored| [&stored[..], &[COLUMNS]].concat())
}

/// Decodes a stored block that needs no dictionary.
pub fn decompress(stored: &[u8]) -> Result<Vec<u8>> {
    Decoder::new(&[]).decode(stored)
}

/// Decodes the data blocks of one file.
pub struct Decoder<'a> {
    dictionary: &'a [u8],
    zstandard: Option<Decompressor<'static>>,
}

impl<'a> Decoder<'a> {
    pub fn new(dictionary: &'a [u8]) -> Self {
        Decoder { dictionary, zstandard: None }
    }

    pub fn decode(&mut self, stored: &[u8]) -> Result<Vec<u8>> {
        let (inner, prefix) = split_label(stored);
        let labelled = |mut block: Vec<u8>| prefix.is_none_or(|prefix| relabel(&mut block, prefix)).then_some(block);
        self.decode_inner(inner).and_then(labelled).ok_or_else(|| malformed("a compressed block"))
    }

    fn decode_inner(&mut self, stored: &[u8]) -> Option<Vec<u8>> {
        let (kind, mut rest) = stored.split_last()?;
        let length = match *kind {
            UNCOMPRESSED => return Some(rest.to_vec()),
            COLUMNS => return starling_columns::decode(rest).ok(),
            _ => take_length(&mut rest)?,
        };
        let block = match *kind {
            LZ4 if length / LZ4_RATIO_MAX <= rest.len() => lz4_flex::block::decompress(rest, length).ok(),
            ZSTANDARD if length / ZSTANDARD_RATIO_MAX <= rest.len() => {
                self.zstandard = self.zstandard.take().or_else(|| Decompressor::with_dictionary(self.dictionary).ok());
                self.zstandard.as_mut()?.decompress(rest, length).ok()
            }
            _ => None,
        };
        block.filter(|block| block.len() == length)
    }
}
