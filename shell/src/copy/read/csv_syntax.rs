//! Splits CSV into fields. The `csv` crate cannot say whether a field was quoted, which tells empty text from null, and it has
//! no escapes outside quotes, which cqlsh writes.

use super::{CellKind, Record};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dialect {
    pub delimiter: u8,
    pub quote: u8,
    /// The character that makes the next one ordinary. Without one, a quote inside quotes is doubled.
    pub escape: Option<u8>,
    /// Whether a space after each delimiter is not part of the field.
    pub skips_space: bool,
}

/// The length of a record, its number of fields, and how it uses quotes and escapes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Split {
    /// The length of the record with its line end, in bytes.
    pub length: usize,
    pub fields: usize,
    pub quoted_fields: usize,
    pub has_doubled_quote: bool,
    /// Whether a field that is not quoted contains a quote.
    pub has_stray_quote: bool,
    /// Whether the escape character stands before a character that needs none, as in `C:\temp`.
    pub has_needless_escape: bool,
}

impl Dialect {
    /// Splits the first record of a text into the cells of `record`. An unquoted field that equals `null` is null. Returns
    /// `None` if the record does not end within the text.
    pub fn split(&self, text: &str, null: &str, record: &mut Record) -> Option<Split> {
        let (bytes, mut split, mut at) = (text.as_bytes(), Split::default(), 0);
        loop {
            if self.skips_space && split.fields > 0 && bytes.get(at) == Some(&b' ') {
                at += 1;
            }
            let is_quoted = *bytes.get(at)? == self.quote;
            let cell = record.begin_cell(split.fields, CellKind::Text);
            let mut has_stray_text = false;
            if is_quoted {
                at = self.quoted(text, at + 1, cell, &mut split)?;
                at += bytes[at..].iter().take_while(|byte| **byte == b' ' && self.delimiter != b' ').count();
                has_stray_text = !self.ends_field(*bytes.get(at)?);
            }
            at = self.until(text, at, cell, &mut split, |byte| self.ends_field(byte))?;
            split.has_stray_quote |= !is_quoted && cell.as_bytes().contains(&self.quote);
            if !is_quoted && cell == null {
                record.cells[split.fields].kind = CellKind::Null;
            }
            record.cells[split.fields].is_bare = !is_quoted;
            split.fields += 1;
            split.quoted_fields += usize::from(is_quoted);
            if has_stray_text {
                record.problem.get_or_insert_with(|| format!("field {} goes on after its closing quote", split.fields));
            }
            if bytes[at] != self.delimiter {
                return Some(Split { length: at + if bytes[at..].starts_with(b"\r\n") { 2 } else { 1 }, ..split });
            }
            at += 1;
        }
    }

    fn ends_field(&self, byte: u8) -> bool {
        byte == self.delimiter || byte == b'\n' || byte == b'\r'
    }

    /// Appends the rest of a quoted field, and returns the offset after its closing quote.
    fn quoted(&self, text: &str, mut at: usize, cell: &mut String, split: &mut Split) -> Option<usize> {
        loop {
            at = self.until(text, at, cell, split, |byte| byte == self.quote)? + 1;
            if *text.as_bytes().get(at)? != self.quote {
                return Some(at);
            }
            split.has_doubled_quote = true;
            cell.push(char::from(self.quote));
            at += 1;
        }
    }

    /// Appends the text up to the first byte that `is_end` and that is not escaped, and returns that byte's offset.
    fn until(
        &self,
        text: &str,
        mut at: usize,
        cell: &mut String,
        split: &mut Split,
        is_end: impl Fn(u8) -> bool,
    ) -> Option<usize> {
        loop {
            let length = text.as_bytes()[at..].iter().position(|byte| is_end(*byte) || Some(*byte) == self.escape)?;
            cell.push_str(&text[at..at + length]);
            at += length;
            if Some(text.as_bytes()[at]) != self.escape {
                return Some(at);
            }
            let escaped = text[at + 1..].chars().next()?;
            split.has_needless_escape |= ![Some(self.quote), self.escape].contains(&u8::try_from(escaped).ok());
            cell.push(escaped);
            at += 1 + escaped.len_utf8();
        }
    }

    /// The complete records at the beginning of a text.
    pub fn records<'t>(self, mut text: &'t str, null: &'t str) -> impl Iterator<Item = (Split, Record)> + 't {
        std::iter::from_fn(move || {
            let mut record = Record::default();
            let split = self.split(text, null, &mut record)?;
            text = &text[split.length..];
            Some((split, record))
        })
    }
}

/// Whether all fields of a record are empty, as in a spreadsheet's empty row.
pub(super) fn is_blank(record: &Record, split: &Split) -> bool {
    record.cells[..split.fields]
        .iter()
        .all(|cell| cell.text.is_empty() || split.quoted_fields == 0 && cell.text.trim().is_empty())
}

/// Whether each line of a record is a row of `width` fields, if its quotes are ordinary characters. Commas are common in text, so
/// the lines must then also have a number in the same field.
pub(super) fn may_be_several_rows(raw: &str, delimiter: u8, width: usize) -> bool {
    let lines = || raw.lines().filter(|line| !line.is_empty()).map(|line| line.split(char::from(delimiter)));
    let is_number = |field: &str| field.trim().parse::<f64>().is_ok();
    width > 1
        && lines().nth(1).is_some()
        && lines().all(|fields| fields.count() == width)
        && (delimiter == b'\t'
            || (0..width).any(|index| lines().all(|mut fields| fields.nth(index).is_some_and(is_number))))
}
