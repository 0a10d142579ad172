//! Finds the fields in Starling's keys and rows (`storage/model/src/format/row.rs`). Only the encoder uses this, so it can change at any time.

use std::ops::Range;

use crate::bits::{take_length, take_varint, unzigzag};
use crate::template::{KEY_COLUMNS_MAX, Step, Unit};

/// The first byte of an ascending and of a descending clustering component.
const LEADS: [u8; 2] = [0x40, 0xBF];
/// The lengths of the types that have a fixed length, the likeliest first.
const FIXED_LENGTHS: [usize; 5] = [8, 4, 16, 2, 1];

/// The length of the part of a row's key that all rows of its partition share.
pub fn partition_length(key: &[u8]) -> Option<usize> {
    const TABLE_AND_TOKEN_BYTES: usize = 16;
    escaped_end(key, TABLE_AND_TOKEN_BYTES, 0)
}

fn escaped_end(key: &[u8], mut at: usize, mask: u8) -> Option<usize> {
    loop {
        at += key.get(at..)?.iter().position(|byte| *byte == mask)? + 2;
        match key.get(at - 1)? ^ mask {
            0x01 => return Some(at),
            0xFF => {}
            _ => return None,
        }
    }
}

/// Splits keys into columns: the partition, and each clustering component that all keys seem to have.
pub(crate) fn key_columns(mut keys: Vec<&[u8]>) -> Vec<Vec<&[u8]>> {
    let mut last: &[u8] = &[];
    let mut lengths = Some(Vec::from_iter(keys.iter().map(|key| {
        if last.is_empty() || !key.starts_with(last) {
            last = &key[..partition_length(key).unwrap_or(0)];
        }
        last.len()
    })));
    let mut columns = Vec::new();
    while let Some(found) = lengths.filter(|_| columns.len() + 1 < KEY_COLUMNS_MAX) {
        columns.push(
            keys.iter_mut().zip(found).map(|(key, length)| key.split_off(..length).unwrap_or_default()).collect(),
        );
        lengths = component_lengths(&keys);
    }
    columns.extend(keys.iter().any(|key| !key.is_empty()).then_some(keys));
    columns
}

fn component_lengths(keys: &[&[u8]]) -> Option<Vec<usize>> {
    let mask = keys.first()?.first()? ^ LEADS[0];
    let ends =
        |key: &[u8], length: usize| key.len() == length || key.get(length).is_some_and(|next| LEADS.contains(next));
    let escaped: Option<_> =
        keys.iter().map(|key| escaped_end(key, 1, mask).filter(|length| ends(key, *length))).collect();
    escaped.or_else(|| {
        let fixed = FIXED_LENGTHS.into_iter().find(|length| keys.iter().all(|key| ends(key, 1 + length)))?;
        Some(vec![1 + fixed; keys.len()])
    })
}

/// The fields that share a column. The numbers are the ids of CQL columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Timestamp,
    Ttl,
    ExpiresAt,
    /// One of the three numbers of the deletion of a row, a collection or a cell.
    Deletion(u32, Unit),
    OwnTimestamp(u32),
    Path(u32),
    Value(u32),
    /// A value that is no row.
    Unknown,
}

/// Constant bytes, and the field that follows them.
#[derive(Clone, Copy)]
pub(crate) struct Piece<'a> {
    pub constant: &'a [u8],
    pub step: Step<Field>,
    pub number: i64,
    pub string: &'a [u8],
}

/// Replaces `pieces` by the pieces of a stored value.
pub(crate) fn split_value<'a>(value: &'a [u8], pieces: &mut Vec<Piece<'a>>) {
    pieces.clear();
    if !value.is_empty() && (Splitter { value, rest: value, done: 0, expiry: None, pieces }).row().is_none() {
        pieces.clear();
        pieces.push(Piece { constant: &[], step: Step::Raw(Field::Unknown), number: 0, string: value });
    }
}

struct Splitter<'a, 'p> {
    value: &'a [u8],
    rest: &'a [u8],
    /// The length of the part of the value that is in `pieces`.
    done: usize,
    /// The row's first expiry, which its cells usually repeat.
    expiry: Option<Range<usize>>,
    pieces: &'p mut Vec<Piece<'a>>,
}

impl<'a> Splitter<'a, '_> {
    fn offset(&self) -> usize {
        self.value.len() - self.rest.len()
    }

    /// Adds the field from `start` to the present offset.
    #[inline]
    fn push(&mut self, start: usize, step: Step<Field>, number: i64, string: &'a [u8]) -> Option<()> {
        self.pieces.push(Piece { constant: &self.value[self.done..start], step, number, string });
        self.done = self.offset();
        Some(())
    }

    #[inline]
    fn number(&mut self, field: Field) -> Option<()> {
        let (start, number) = (self.offset(), take_varint(&mut self.rest)?);
        self.push(start, Step::Number(field), unzigzag(number), &[])
    }

    #[inline]
    fn string(&mut self, field: Field) -> Option<()> {
        let (start, length) = (self.offset(), take_length(&mut self.rest)?);
        let string = self.rest.split_off(..length)?;
        self.push(start, Step::Sized(field), 0, string)
    }

    fn deletion(&mut self, column: u32, first: usize) -> Option<()> {
        for unit in Unit::ALL.into_iter().skip(first) {
            let field = Field::Deletion(column, unit);
            match self
                .pieces
                .iter()
                .find(|piece| matches!(piece.step, Step::Number(_)))
                .map(|timestamp| timestamp.number)
            {
                Some(timestamp_us) => {
                    let (start, varint) = (self.offset(), take_varint(&mut self.rest)?);
                    self.push(start, Step::Near(field, unit), unit.to_distance(varint, timestamp_us), &[])?;
                }
                None => self.number(Field::Timestamp)?,
            }
        }
        Some(())
    }

    fn expiry(&mut self) -> Option<()> {
        let start = self.offset();
        if let Some(first) = self.expiry.clone()
            && let Some(rest) = self.rest.strip_prefix(&self.value[first.clone()])
        {
            self.rest = rest;
            return self.push(start, Step::Repeat(first.start, first.len()), 0, &[]);
        }
        self.number(Field::Ttl)?;
        self.number(Field::ExpiresAt)?;
        self.expiry = self.expiry.take().or(Some(start..self.offset()));
        Some(())
    }

    fn row(&mut self) -> Option<()> {
        let [1, _fragments, flags] = *self.rest.split_off(..3)? else { return None };
        let [expires, is_deleted, has_timestamp] = [0x02, 0x04, 0x08].map(|flag| flags & flag != 0);
        if has_timestamp {
            self.number(Field::Timestamp)?;
        }
        if expires {
            self.expiry()?;
        }
        if is_deleted {
            self.deletion(u32::MAX, 0)?;
        }
        for _ in 0..take_varint(&mut self.rest)? {
            let (column, head) = (take_varint(&mut self.rest)? as u32, take_varint(&mut self.rest)?);
            if head & 1 != 0 {
                self.deletion(column, 0)?;
            }
            (0..head >> 1).try_for_each(|_| self.cell(column))?;
        }
        if self.done < self.offset() {
            self.push(self.offset(), Step::Repeat(0, 0), 0, &[])?;
        }
        self.rest.is_empty().then_some(())
    }

    fn cell(&mut self, column: u32) -> Option<()> {
        const EXPIRING: u8 = 1;
        const TOMBSTONE: u8 = 2;
        let flags = *self.rest.split_off_first()?;
        let [has_path, has_timestamp] = [0x04, 0x08].map(|flag| flags & flag != 0);
        if has_timestamp {
            self.number(Field::OwnTimestamp(column))?;
        }
        if has_path {
            self.string(Field::Path(column))?;
        }
        match flags & 0x03 {
            TOMBSTONE => return self.deletion(column, 1),
            EXPIRING => self.expiry()?,
            _ => {}
        }
        self.string(Field::Value(column))
    }
}

/// The number of columns in a stored row.
pub fn column_count(mut row: &[u8]) -> Option<usize> {
    let [1, _fragments, flags] = *row.split_off(..3)? else { return None };
    // The numbers of the expiry, the deletion and the timestamp come first.
    let skipped: usize =
        [(0x02, 2), (0x04, 3), (0x08, 1)].iter().filter(|(flag, _)| flags & flag != 0).map(|(_, count)| count).sum();
    (0..skipped).try_for_each(|_| take_varint(&mut row).map(drop))?;
    usize::try_from(take_varint(&mut row)?).ok()
}
