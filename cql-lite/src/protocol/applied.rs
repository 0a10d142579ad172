//! The entry of a response's custom payload that says whether the condition of a transaction held.
//!
//! The result of a transaction has the shape that Cassandra gives it, without a column `[applied]`. Only a response with a
//! [stamp](super::payload) gets this entry, so other drivers see no difference.

use bytes::BytesMut;

use super::frame::{FLAG_CUSTOM_PAYLOAD, FLAG_TRACING, FLAG_WARNING, HEADER_BYTES, Header, Opcode};
use super::wire::{Reader, put_bytes, put_string};

/// Key of the entry. Its value is one byte: 1 if the condition held or there was none, otherwise 0.
pub const APPLIED_KEY: &str = "starling-applied";

/// Adds the entry to the last frame of `out`, which begins at `start`. Does nothing unless that frame is a RESULT with a custom payload.
pub fn add(out: &mut BytesMut, start: usize, is_applied: bool) {
    let Some((&[_, flags, _, _, opcode, ..], body)) = out[start..].split_first_chunk::<HEADER_BYTES>() else { return };
    let Some(mut payload) = payload_of(flags, body).filter(|_| opcode == Opcode::Result as u8) else { return };
    let (count_at, old_end) = (out.len() - payload.rest().len(), out.len());
    let Ok(count) = payload.short() else { return };
    put_string(out, APPLIED_KEY);
    put_bytes(out, Some(&[u8::from(is_applied)]));
    let (entry_bytes, body_bytes) = (out.len() - old_end, out.len() - start - HEADER_BYTES);
    debug_assert!(i32::try_from(body_bytes).is_ok(), "the result of a transaction is limited to some MiB");
    out[count_at + 2..].rotate_right(entry_bytes);
    out[count_at..count_at + 2].copy_from_slice(&(count + 1).to_be_bytes());
    out[start + HEADER_BYTES - 4..start + HEADER_BYTES].copy_from_slice(&(body_bytes as u32).to_be_bytes());
}

/// The value of the entry in a response; `None` if the response has no valid entry.
pub fn read(header: &Header, body: &[u8]) -> Option<bool> {
    let mut payload = payload_of(header.flags, body)?;
    for _ in 0..payload.short().ok()? {
        if let (APPLIED_KEY, Some(&[value @ (0 | 1)])) = (payload.string().ok()?, payload.bytes().ok()?) {
            return Some(value == 1);
        }
    }
    None
}

/// A reader at the beginning of a response's custom payload.
fn payload_of(flags: u8, body: &[u8]) -> Option<Reader<'_>> {
    let mut reader = (flags & FLAG_CUSTOM_PAYLOAD != 0).then(|| Reader::new(body))?;
    if flags & FLAG_TRACING != 0 {
        reader.uuid().ok()?;
    }
    if flags & FLAG_WARNING != 0 {
        reader.string_list().ok()?;
    }
    Some(reader)
}
