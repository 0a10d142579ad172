//! Values as they are stored in the engine, and the merge operator.
//!
//! A stored value counts the fragments that were merged into it since it was folded, so that reads find the keys to
//! fold. The merge cannot fail: fragments that do not decode are kept beside the merged value, and reading it returns
//! an error.
//!
//! # Format
//!
//! | length | content |
//! | --- | --- |
//! | 1 | version: `01` |
//! | 1 | fragments merged in since the last fold, at most 255; a folded value has 0, a written fragment 1 |
//! | rest | a row, or a header |
//!
//! Writes are RocksDB merge operands in this form. An operand that does not decode is kept beside the rest: `FE`, `varint` count, then
//! that many `bytes`, first the merged value if there is one, then the undecodable operands in byte order. Reading it is an error.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::partition::{header, put_header};
use super::row::{put_row, row, row_bytes};
use super::supersede::supersedes;
use super::wire::{Reader, put_bytes, put_varint};
use super::{FORMAT_VERSION, FormatError};
use crate::header::Header;
use crate::merge::merge_row;
use crate::model::Row;
use crate::packed::RowSummary;

/// First byte of a value with fragments that do not decode.
const DAMAGED: u8 = 0xFE;

/// Length of the part of a stored value before the row or header: the version, and the number of fragments.
pub const STORED_HEAD_BYTES: usize = 2;
/// Offset of the number of fragments in a stored value.
pub const FRAGMENTS_AT: usize = 1;

/// Whether a stored value has a form that can be merged and read, as far as its first byte tells.
pub fn is_readable(stored: &[u8]) -> bool {
    stored.first() == Some(&FORMAT_VERSION)
}

/// A type of value that the engine merges.
pub trait Stored: Default {
    fn put(&self, out: &mut Vec<u8>);
    fn take(reader: &mut Reader<'_>) -> Result<Self, FormatError>;
    /// About as many bytes as [`Stored::put`] appends.
    fn size_bytes(&self) -> usize {
        64
    }
    /// Merges a fragment. [`Stored::settle`] must follow the last one.
    fn join(&mut self, other: Self);
    fn settle(&mut self) {}
    /// Whether merging the `older` encodings into the `newest` one is known to change nothing, and all of them are valid.
    fn is_overwritten<'a>(_older: impl Iterator<Item = &'a [u8]>, _newest: &[u8]) -> bool {
        false
    }

    /// The stored form, with the number of fragments since the last fold.
    fn to_stored(&self, fragments: u8) -> Vec<u8> {
        let mut out = Vec::with_capacity(STORED_HEAD_BYTES + self.size_bytes());
        out.extend_from_slice(&[FORMAT_VERSION, fragments]);
        self.put(&mut out);
        out
    }

    /// The value, and the number of fragments since the last fold.
    fn from_stored(bytes: &Bytes) -> Result<(Self, u8), FormatError> {
        if bytes.first() == Some(&DAMAGED)
            && let Ok(parts) = damaged_parts(bytes)
        {
            return Err(FormatError::Damaged(parts.len()));
        }
        let mut reader = Reader::versioned(bytes)?;
        let fragments = reader.byte()?;
        let value = Self::take(&mut reader)?;
        reader.finish()?;
        Ok((value, fragments))
    }
}

impl Stored for Row {
    fn put(&self, out: &mut Vec<u8>) {
        put_row(out, self);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        row(reader)
    }

    fn size_bytes(&self) -> usize {
        row_bytes(self)
    }

    fn join(&mut self, other: Self) {
        merge_row(self, other);
    }

    fn is_overwritten<'a>(mut older: impl Iterator<Item = &'a [u8]>, newest: &[u8]) -> bool {
        let mut reader = Reader::borrowing(newest);
        older.all(|old| supersedes(newest, old)) && RowSummary::read(&mut reader).is_ok() && reader.remaining() == 0
    }
}

impl Stored for Header {
    fn put(&self, out: &mut Vec<u8>) {
        put_header(out, self);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        header(reader)
    }

    fn join(&mut self, other: Self) {
        self.merge_unnormalised(other);
    }

    fn settle(&mut self) {
        self.normalise();
    }
}

/// A fragment, as a write stores it.
pub fn fragment<T: Stored>(value: &T) -> Vec<u8> {
    value.to_stored(1)
}

fn damaged_parts(bytes: &Bytes) -> Result<Vec<Bytes>, FormatError> {
    let mut reader = Reader::new(bytes);
    reader.byte()?;
    let count = reader.count(1)?;
    let mut parts = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        parts.push(reader.bytes()?);
    }
    reader.finish()?;
    Ok(parts)
}

#[derive(Default)]
struct Accumulator<T> {
    /// The oldest part is often large, so the others are merged first.
    first: Option<T>,
    others: Option<T>,
    fragments: u8,
    damaged: BTreeSet<Bytes>,
}

impl<T: Stored> Accumulator<T> {
    fn add(&mut self, bytes: Bytes) {
        match T::from_stored(&bytes) {
            Ok((value, fragments)) => {
                self.fragments = self.fragments.saturating_add(fragments);
                match (&self.first, &mut self.others) {
                    (None, _) => self.first = Some(value),
                    (Some(_), None) => self.others = Some(value),
                    (Some(_), Some(others)) => others.join(value),
                }
            }
            Err(FormatError::Damaged(_)) => {
                for part in damaged_parts(&bytes).unwrap_or_default() {
                    // Only this function creates such lists, and it does not nest them.
                    if part.first() == Some(&DAMAGED) {
                        self.damaged.insert(part);
                    } else {
                        self.add(part);
                    }
                }
            }
            Err(_) => {
                self.damaged.insert(bytes);
            }
        }
    }

    fn finish(mut self) -> Vec<u8> {
        if let (Some(first), Some(others)) = (&mut self.first, self.others) {
            first.join(others);
            first.settle();
        }
        let merged = self.first.map(|merged| merged.to_stored(self.fragments));
        if self.damaged.is_empty() {
            return merged.unwrap_or_else(|| T::default().to_stored(0));
        }
        let mut out = vec![DAMAGED];
        put_varint(&mut out, (self.damaged.len() + usize::from(merged.is_some())) as u64);
        for part in merged.iter().map(Vec::as_slice).chain(self.damaged.iter().map(Bytes::as_ref)) {
            put_bytes(&mut out, part);
        }
        out
    }
}

/// Merges stored values, oldest first. Cannot fail, and is associative.
pub fn combine<'a, T: Stored>(mut parts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let (first, second) = (parts.next(), parts.next());
    // Most rows have been written once. The engine combines such a one at each read too.
    if let (Some(only), None) = (first, second)
        && is_readable(only)
    {
        return only.to_vec();
    }
    let parts: Vec<&[u8]> = first.into_iter().chain(second).chain(parts).collect();
    // Most other rows have been overwritten as a whole.
    if let Some((newest, older)) = parts.split_last()
        && parts.iter().all(|part| is_readable(part) && part.len() > STORED_HEAD_BYTES)
        && T::is_overwritten(older.iter().map(|old| &old[STORED_HEAD_BYTES..]), &newest[STORED_HEAD_BYTES..])
    {
        let mut merged = newest.to_vec();
        merged[FRAGMENTS_AT] = parts.iter().fold(0, |sum, part| part[FRAGMENTS_AT].saturating_add(sum));
        return merged;
    }
    let mut accumulator = Accumulator::<T> { first: None, others: None, fragments: 0, damaged: BTreeSet::new() };
    for part in parts {
        accumulator.add(Bytes::copy_from_slice(part));
    }
    accumulator.finish()
}
