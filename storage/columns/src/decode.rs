//! Reads the columns of a block, and puts its entries together again.

use std::vec::IntoIter;

use crate::bits::{BitReader, put_varint, take_length, zigzag};
use crate::block::{BlockBuilder, KEY_BYTES_MAX};
use crate::numbers::NumberReader;
use crate::strings::{Span, StringReader};
use crate::template::{KEY_COLUMNS_MAX, Step, TEMPLATES_MAX};

/// A block may have this many numbers and strings for each of its decoded bytes.
const NUMBERS_PER_BYTE: usize = 4;
/// Strings up to this length are copied as this many bytes, which is faster than a copy of any length.
const SHORT_BYTES: usize = 16;

struct Values {
    templates: Vec<(Span, Step<usize>)>,
    shapes: Vec<Span>,
    numbers: Vec<IntoIter<i64>>,
    strings: Vec<IntoIter<Span>>,
}

/// Reads a number of items, and then each item.
fn take_list<T>(
    reader: &mut StringReader<'_>,
    count_max: usize,
    take: impl Fn(&mut StringReader<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    (0..reader.numbers.bits.take_small(count_max)?).map(|_| take(reader)).collect()
}

#[inline(always)]
fn append(out: &mut Vec<u8>, bytes: &[u8], span: &Span) {
    let rest = &bytes[span.start as usize..];
    match rest.first_chunk::<SHORT_BYTES>() {
        Some(short) if span.len() <= SHORT_BYTES => {
            out.extend_from_slice(short);
            out.truncate(out.len() - SHORT_BYTES + span.len());
        }
        _ => out.extend_from_slice(&rest[..span.len()]),
    }
}

impl Values {
    fn take(reader: &mut StringReader<'_>, rows: usize) -> Option<Values> {
        let count = |reader: &mut StringReader<'_>| {
            reader.numbers.bits.take_small(usize::MAX).map(|count| if count == 0 { rows } else { count })
        };
        Some(Values {
            templates: take_list(reader, TEMPLATES_MAX, |reader| {
                reader.take_string().zip(Step::take(&mut reader.numbers.bits))
            })?,
            shapes: reader.take_column(rows)?,
            numbers: take_list(reader, TEMPLATES_MAX, |reader| {
                let count = count(reader)?;
                reader.numbers.take_series(count).map(Vec::from).map(Vec::into_iter)
            })?,
            strings: take_list(reader, TEMPLATES_MAX, |reader| {
                let count = count(reader)?;
                reader.take_column(count).map(Vec::into_iter)
            })?,
        })
    }

    /// Writes the value of a row, which must be the next row.
    #[inline]
    fn write(&mut self, row: usize, bytes: &[u8], value: &mut Vec<u8>, length_max: usize) -> Option<()> {
        let mut shape = &bytes[self.shapes[row].start as usize..self.shapes[row].end as usize];
        let mut timestamp_us = None;
        while !shape.is_empty() {
            let ((constant, step), before) = (self.templates.get(take_length(&mut shape)?)?, value.len());
            append(value, bytes, constant);
            match *step {
                Step::Number(column) => {
                    let number = self.numbers.get_mut(column)?.next()?;
                    timestamp_us.get_or_insert(number);
                    put_varint(value, zigzag(number));
                }
                Step::Near(column, unit) => {
                    put_varint(value, unit.to_varint(self.numbers.get_mut(column)?.next()?, timestamp_us?))
                }
                Step::Sized(column) => {
                    let span = self.strings.get_mut(column)?.next()?;
                    put_varint(value, span.len() as u64);
                    append(value, bytes, &span);
                }
                Step::Raw(column) => append(value, bytes, &self.strings.get_mut(column)?.next()?),
                Step::Repeat(offset, length) if offset + length <= value.len() => {
                    value.extend_from_within(offset..offset + length)
                }
                Step::Repeat(..) => return None,
            }
            // Each template adds a byte, so the time for a damaged block follows its length too.
            if value.len() == before || value.len() > length_max {
                return None;
            }
        }
        Some(())
    }
}

/// The block with this text and these bits, which claims to have this length.
pub(crate) fn block(text: Vec<u8>, bits: &[u8], length: usize) -> Option<Vec<u8>> {
    let numbers =
        NumberReader { bits: BitReader::new(bits), series: Vec::new(), numbers_left: NUMBERS_PER_BYTE * length };
    let mut reader = StringReader { numbers, text: 0..text.len() as u32, bytes: text };
    let rows = reader.numbers.bits.take_small(length)?;
    reader.numbers.take_series(rows)?;
    let keys = take_list(&mut reader, KEY_COLUMNS_MAX, |reader| reader.take_column(rows))?;
    let mut values =
        Values::take(&mut reader, rows).filter(|_| reader.numbers.bits.is_at_end() && reader.text.is_empty())?;

    let (mut block, mut key, mut value) = (BlockBuilder::with_capacity(length), Vec::new(), Vec::new());
    for (row, trailer) in reader.numbers.series[0].iter().enumerate() {
        keys.iter().for_each(|column| append(&mut key, &reader.bytes, &column[row]));
        key.extend_from_slice(&trailer.to_le_bytes());
        value.clear();
        values
            .write(row, &reader.bytes, &mut value, length.checked_sub(block.size_bytes())?)
            .filter(|()| key.len() <= KEY_BYTES_MAX)?;
        block.add(&mut key, &value);
    }
    Some(block.finish())
}
