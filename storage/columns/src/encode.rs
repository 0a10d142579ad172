//! Gathers the fields of a block's entries in columns, and writes them.

use std::collections::BTreeMap;

use crate::bits::put_varint;
use crate::block::{Block, KEY_BYTES_MAX, TRAILER_BYTES, take_entry};
use crate::fields::{Field, Piece, key_columns, split_value};
use crate::strings::StringWriter;
use crate::template::{Step, TEMPLATES_MAX};
use crate::text;

struct Template<'a> {
    constant: &'a [u8],
    field: Step<Field>,
    step: Step<usize>,
}

/// The values of a block.
#[derive(Default)]
struct Values<'a> {
    templates: Vec<Template<'a>>,
    by_content: BTreeMap<(Step<Field>, &'a [u8]), usize>,
    /// The template that was last used at each position of a row.
    recent: Vec<usize>,
    numbers: Vec<(Field, Vec<i64>)>,
    strings: Vec<(Field, Vec<&'a [u8]>)>,
    shapes: Strings,
}

/// Byte strings in one buffer.
#[derive(Default)]
struct Strings {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Strings {
    fn end_string(&mut self) {
        self.ends.push(self.bytes.len());
    }

    fn all(&self) -> Vec<&[u8]> {
        let mut start = 0;
        self.ends.iter().map(|end| &self.bytes[std::mem::replace(&mut start, *end)..*end]).collect()
    }
}

fn column_of<T>(columns: &mut Vec<(Field, Vec<T>)>, field: Field) -> usize {
    columns.iter().position(|(known, _)| *known == field).unwrap_or_else(|| {
        columns.push((field, Vec::with_capacity(256)));
        columns.len() - 1
    })
}

impl<'a> Values<'a> {
    fn add(&mut self, pieces: &[Piece<'a>]) -> Option<()> {
        self.recent.resize(self.recent.len().max(pieces.len()), 0);
        for (position, piece) in pieces.iter().enumerate() {
            let fits =
                |template: &Template| template.field == piece.step && template.constant.iter().eq(piece.constant);
            if !self.templates.get(self.recent[position]).is_some_and(fits) {
                self.recent[position] = self.template_of(piece)?;
            }
            put_varint(&mut self.shapes.bytes, self.recent[position] as u64);
            match self.templates[self.recent[position]].step {
                Step::Number(column) | Step::Near(column, _) => self.numbers[column].1.push(piece.number),
                Step::Sized(column) | Step::Raw(column) => self.strings[column].1.push(piece.string),
                Step::Repeat(..) => {}
            }
        }
        self.shapes.end_string();
        Some(())
    }

    fn template_of(&mut self, piece: &Piece<'a>) -> Option<usize> {
        let index = *self.by_content.entry((piece.step, piece.constant)).or_insert_with(|| {
            let step = match piece.step {
                Step::Number(field) => Step::Number(column_of(&mut self.numbers, field)),
                Step::Near(field, unit) => Step::Near(column_of(&mut self.numbers, field), unit),
                Step::Sized(field) => Step::Sized(column_of(&mut self.strings, field)),
                Step::Raw(field) => Step::Raw(column_of(&mut self.strings, field)),
                Step::Repeat(offset, length) => Step::Repeat(offset, length),
            };
            self.templates.push(Template { constant: piece.constant, field: piece.step, step });
            self.templates.len() - 1
        });
        (index < TEMPLATES_MAX).then_some(index)
    }

    /// `rows` is the usual length of a column, which is then stored as 0.
    fn put(self, rows: usize, writer: &mut StringWriter) {
        writer.numbers.bits.put_small(self.templates.len());
        for template in &self.templates {
            writer.put_string(template.constant);
            template.step.put(&mut writer.numbers.bits);
        }
        writer.put_column(&self.shapes.all());
        let stored = |count: usize| if count == rows { 0 } else { count };
        writer.numbers.bits.put_small(self.numbers.len());
        for (_, column) in self.numbers {
            writer.numbers.bits.put_small(stored(column.len()));
            writer.numbers.put_series(column);
        }
        writer.numbers.bits.put_small(self.strings.len());
        for (_, column) in self.strings {
            writer.numbers.bits.put_small(stored(column.len()));
            writer.put_column(&column);
        }
    }
}

/// Appends the text and the bits of a block.
pub(crate) fn append(block: &Block<'_>, level: i32, out: &mut Vec<u8>) -> Option<()> {
    let (mut keys, mut trailers, mut values) = (Strings::default(), Vec::new(), Values::default());
    let (mut rest, mut key, mut pieces) = (block.entries, Vec::new(), Vec::new());
    while !rest.is_empty() || trailers.is_empty() {
        let entry = take_entry(&mut rest)?;
        key.truncate(entry.shared);
        key.extend_from_slice(entry.key_suffix);
        let (user_key, trailer) = key.split_last_chunk::<TRAILER_BYTES>().filter(|_| key.len() <= KEY_BYTES_MAX)?;
        keys.bytes.extend_from_slice(user_key);
        keys.end_string();
        trailers.push(i64::from_le_bytes(*trailer));
        split_value(entry.value, &mut pieces);
        values.add(&pieces)?;
    }
    let (mut writer, rows, keys) = (StringWriter::default(), trailers.len(), key_columns(keys.all()));
    writer.numbers.bits.put_small(rows);
    writer.numbers.put_series(trailers);
    writer.numbers.bits.put_small(keys.len());
    keys.iter().for_each(|column| writer.put_column(column));
    values.put(rows, &mut writer);
    text::append(&writer.text, level, out);
    writer.numbers.bits.append_to(out);
    Some(())
}
