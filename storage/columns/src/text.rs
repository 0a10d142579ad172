//! The bytes of a block that are not stored as numbers. They are compressed together with Zstandard.

use std::cell::RefCell;

use zstd::zstd_safe::{CCtx, DCtx};

use crate::BLOCK_BYTES_MAX;
use crate::bits::{put_varint, take_length};

/// Shorter text is not worth the time that a decompression takes to start, in bytes.
const COMPRESSED_BYTES_MIN: usize = 256;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// Appends the length, the stored length and the stored bytes. Equal lengths mean that the text is not compressed.
pub(crate) fn append(text: &[u8], level: i32, out: &mut Vec<u8>) {
    let mut compressed = Vec::with_capacity(text.len());
    let is_compressed = text.len() >= COMPRESSED_BYTES_MIN
        && COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&mut compressed, text, level)).is_ok()
        && compressed.len() < text.len() - text.len() / 16;
    let stored = if is_compressed { &compressed } else { text };
    put_varint(out, text.len() as u64);
    put_varint(out, stored.len() as u64);
    out.extend_from_slice(stored);
}

pub(crate) fn take(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let (length, stored_length) = (take_length(rest).filter(|length| *length <= BLOCK_BYTES_MAX)?, take_length(rest)?);
    let stored = rest.split_off(..stored_length)?;
    if stored_length == length {
        return Some(stored.to_vec());
    }
    let mut text = Vec::with_capacity(length);
    (DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(&mut text, stored)) == Ok(length)).then_some(text)
}
