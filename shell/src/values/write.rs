//! Writes values as CSV and JSON, with all their digits. Writing to a `String` cannot fail, so those results are ignored.

use std::fmt::Write;

use starling_driver::Value;

use super::epochs::{ORDINARY_MOMENTS, write_marked};
use super::{EMPTY_VALUE, FORMULA_STARTS, dates};
use crate::language::quoted;

/// Writes a value without quotes around it. Collections are written as CQL literals.
pub(crate) fn write_scalar(value: &Value, out: &mut String) {
    let _ = match value {
        Value::Text(text) => out.write_str(text),
        Value::Empty => out.write_str(EMPTY_VALUE),
        Value::Int(number) => write!(out, "{number}"),
        Value::BigInt(number) | Value::Counter(number) => write!(out, "{number}"),
        Value::Float(_) | Value::Double(_) => out.write_str(&value.to_literal()),
        Value::Timestamp(milliseconds) if !ORDINARY_MOMENTS.contains(milliseconds) => write_marked(*milliseconds, out),
        Value::Timestamp(_) => write!(out, "{}+0000", value.to_display().trim_end_matches("000+0000")),
        Value::List(items) | Value::Vector(items) => write_all(items, "[]", out, write_literal),
        Value::Set(items) => write_all(items, "{}", out, write_literal),
        Value::Tuple(items) => write_all(items, "()", out, write_literal),
        Value::Map(entries) => write_all(entries, "{}", out, |(key, value), out| {
            write_literal(key, out);
            out.push_str(": ");
            write_literal(value, out);
        }),
        Value::Udt(fields) => write_all(fields, "{}", out, |(name, value), out| {
            out.push_str(&(quoted(name) + ": "));
            write_literal(value, out);
        }),
        _ => out.write_str(&value.to_display()),
    };
}

/// Writes an element of a collection.
fn write_literal(value: &Value, out: &mut String) {
    if !matches!(value, Value::Text(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::Inet(_)) {
        return write_scalar(value, out);
    }
    let mut text = String::new();
    write_scalar(value, &mut text);
    let _ = write!(out, "'{}'", text.replace('\'', "''"));
}

fn write_all<T>(
    items: impl IntoIterator<Item = T>,
    brackets: &str,
    out: &mut String,
    mut write: impl FnMut(T, &mut String),
) -> std::fmt::Result {
    out.push_str(&brackets[..1]);
    for (index, item) in items.into_iter().enumerate() {
        out.push_str(if index == 0 { "" } else { ", " });
        write(item, out);
    }
    out.write_str(&brackets[1..])
}

pub(crate) fn write_json_string(text: &str, out: &mut String) {
    if text.bytes().all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\') {
        out.extend(["\"", text, "\""]);
    } else {
        out.push_str(&serde_json::Value::from(text).to_string());
    }
}

/// Numbers and booleans are JSON's own. JSON has no NaN and no infinities, so those are strings.
pub(crate) fn write_json(value: &Value, out: &mut String) {
    let is_number = match value {
        Value::Float(number) => number.is_finite(),
        Value::Double(number) => number.is_finite(),
        Value::Varint(_) | Value::Decimal(_) => true,
        _ => value.as_i64().is_some(),
    };
    let _ = match value {
        _ if is_number => return write_scalar(value, out),
        Value::Null | Value::Unset => out.write_str("null"),
        Value::Boolean(truth) => write!(out, "{truth}"),
        Value::Text(text) => return write_json_string(text, out),
        Value::Timestamp(milliseconds) if ORDINARY_MOMENTS.contains(milliseconds) => {
            write!(out, "\"{}Z\"", value.to_display().trim_end_matches("000+0000").replace(' ', "T"))
        }
        Value::List(items) | Value::Set(items) | Value::Tuple(items) | Value::Vector(items) => {
            write_all(items, "[]", out, write_json)
        }
        Value::Map(entries) => write_all(entries, "{}", out, |(key, value), out| {
            // A key must be a string, so any other key becomes a string with its JSON.
            let start = out.len();
            write_json(key, out);
            if !out[start..].starts_with('"') {
                write_json_string(&out.split_off(start), out);
            }
            out.push_str(": ");
            write_json(value, out);
        }),
        Value::Udt(fields) => return write_json_object(fields.iter().map(|(name, value)| (name.as_str(), value)), out),
        _ => {
            out.push('"');
            write_scalar(value, out);
            out.write_char('"')
        }
    };
}

pub(crate) fn write_json_object<'a>(members: impl Iterator<Item = (&'a str, &'a Value)>, out: &mut String) {
    let _ = write_all(members, "{}", out, |(name, value), out| {
        write_json_string(name, out);
        out.push_str(": ");
        write_json(value, out);
    });
}

/// How CSV is written.
#[derive(Clone, Debug)]
pub(crate) struct CsvStyle {
    pub delimiter: char,
    pub quote: char,
    /// The character before a quote inside a value. If it is the quote itself, this is CSV as in RFC 4180.
    pub escape: char,
    pub null: String,
    pub decimal_mark: char,
    /// The words for true and for false.
    pub booleans: [String; 2],
    pub datetime_format: Option<String>,
    /// Whether text that a spreadsheet would take for a formula gets an apostrophe before it.
    pub guards_formulas: bool,
}

#[derive(Default)]
struct WrittenRow {
    /// The number of quoted fields.
    quoted: usize,
    /// The index of the last quoted field, if that has a line break and a delimiter.
    with_lines: Option<usize>,
    has_escape: bool,
}

impl CsvStyle {
    /// RFC 4180. Null is an empty field, and empty text is `""`.
    pub fn standard() -> CsvStyle {
        CsvStyle {
            delimiter: ',',
            quote: '"',
            escape: '"',
            null: String::new(),
            decimal_mark: '.',
            booleans: ["true".to_owned(), "false".to_owned()],
            datetime_format: None,
            guards_formulas: false,
        }
    }

    /// Returns whether the row has an escape character, which RFC 4180 does not have.
    pub fn write_row(&self, values: &[Value], out: &mut String) -> bool {
        let start = out.len();
        let written = self.write_fields(values, None, out);
        // The lines of one quoted field could be rows that have a stray quote. A second quoted field tells an import that they are not.
        if let (1, Some(long)) = (written.quoted, written.with_lines) {
            out.truncate(start);
            self.write_fields(values, (0..values.len()).find(|at| *at != long && values[*at] != Value::Null), out);
        }
        written.has_escape && self.escape != self.quote
    }

    /// The field with the index `forced` is quoted even if it needs no quotes.
    fn write_fields(&self, values: &[Value], forced: Option<usize>, out: &mut String) -> WrittenRow {
        let mut written = WrittenRow::default();
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                out.push(self.delimiter);
            }
            if *value == Value::Null {
                out.push_str(&self.null);
                continue;
            }
            let start = out.len();
            self.write_value(value, out);
            if self.needs_quotes(&out[start..]) || forced == Some(index) {
                let text = out.split_off(start);
                out.push(self.quote);
                for character in text.chars() {
                    out.extend((character == self.quote || character == self.escape).then_some(self.escape));
                    out.push(character);
                }
                written.has_escape |= out.len() > start + 1 + text.len();
                written.quoted += 1;
                written.with_lines = (text.contains('\n') && text.contains(self.delimiter)).then_some(index);
                out.push(self.quote);
            }
        }
        out.push('\n');
        written
    }

    fn write_value(&self, value: &Value, out: &mut String) {
        let start = out.len();
        match (value, &self.datetime_format) {
            (Value::Boolean(truth), _) => out.push_str(&self.booleans[usize::from(!truth)]),
            (Value::Timestamp(moment), Some(format)) if ORDINARY_MOMENTS.contains(moment) => {
                dates::write(*moment, format, out)
            }
            (Value::Text(text), _) if self.guards_formulas && text.starts_with(FORMULA_STARTS) => {
                out.extend(["'", text])
            }
            (Value::Float(_) | Value::Double(_) | Value::Decimal(_), _) if self.decimal_mark != '.' => {
                write_scalar(value, out);
                let number = out.split_off(start);
                out.push_str(&number.replace('.', self.decimal_mark.encode_utf8(&mut [0; 4])));
            }
            _ => write_scalar(value, out),
        }
    }

    /// Other delimiters are quoted too, so that a reader which has to find the delimiter is not misled.
    fn needs_quotes(&self, text: &str) -> bool {
        let is_special =
            |c: char| c == self.delimiter || c == self.quote || c == self.escape || ";|\t\r\n\u{feff}".contains(c);
        text.is_empty()
            || text == self.null
            || text.starts_with("sep=")
            || text.starts_with([' ', '\\'])
            || text.ends_with(' ')
            || text.contains(is_special)
    }
}
