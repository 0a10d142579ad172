//! The records of a JSON file: an array of objects, or objects one after the other, as in JSON Lines.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead, Cursor};

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{CellKind, RECORD_BYTES_MAX, REJECTION_FIELDS, Record, Source};
use crate::copy::options::Options;
use crate::copy::table::Table;
use crate::values::write_json_string;

/// A file whose objects have more different keys than this is not a table.
const NAMES_MAX: usize = 10_000;

/// JSON has no such numbers, but Python writes them.
const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// The text with quotes around the [`NON_FINITE`] numbers; `None` if it has none.
fn with_quoted_non_finite(text: &str) -> Option<String> {
    let (mut changed, mut rest) = (String::new(), text);
    let (mut is_in_string, mut is_escaped) = (false, false);
    while let Some(next) = rest.chars().next() {
        if let Some(word) = NON_FINITE.iter().find(|word| !is_in_string && rest.starts_with(**word)) {
            changed.extend(["\"", word, "\""]);
            rest = &rest[word.len()..];
            continue;
        }
        is_in_string ^= next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        changed.push(next);
        rest = &rest[next.len_utf8()..];
    }
    (changed.len() > text.len()).then_some(changed)
}

/// Whether a text begins like JSON with objects.
pub(super) fn begins(text: &[u8]) -> bool {
    let first: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(3).collect();
    matches!(first[..], [b'{', b'"', ..] | [b'[', b'{', b'"'] | [b'[', b']'])
}

/// A rejected record as a line of JSON Lines.
pub(super) fn rejection(line: u64, reason: &str, raw: &str) -> String {
    let mut text = format!("{{\"{}\": {line}, \"{}\": ", REJECTION_FIELDS[0], REJECTION_FIELDS[1]);
    write_json_string(reason, &mut text);
    let valid = with_quoted_non_finite(raw);
    let Ok(Members(members)) = serde_json::from_str(valid.as_deref().unwrap_or(raw)) else {
        text.push_str(", \"#text\": ");
        write_json_string(raw, &mut text);
        return text + "}\n";
    };
    for (Key(name), value) in members.iter().filter(|(Key(name), _)| !REJECTION_FIELDS.contains(&&**name)) {
        text.push_str(", ");
        write_json_string(name, &mut text);
        text += &format!(": {}", value.get().replace(['\r', '\n'], " "));
    }
    text + "}\n"
}

#[derive(serde::Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// The members of an object. Their values stay text, so that numbers keep all their digits.
struct Members<'a>(Vec<(Key<'a>, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object with the values of one row")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Finds where records begin and end, one byte at a time.
#[derive(Default)]
struct Scanner {
    is_in_array: bool,
    /// Whether records have one line each, so that a malformed one ends with its line. Known after the first record.
    is_by_lines: Option<bool>,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    lines: u64,
    first_line: u64,
    record: Vec<u8>,
}

impl Scanner {
    /// Returns whether this byte ends a record.
    fn push(&mut self, byte: u8) -> bool {
        self.lines += u64::from(byte == b'\n');
        if self.record.is_empty() {
            match byte {
                b'[' if !self.is_in_array && self.is_by_lines != Some(true) => self.is_in_array = true,
                b']' if self.is_in_array => self.is_in_array = false,
                b',' | b'\x1a' => {}
                _ if byte.is_ascii_whitespace() => {}
                _ => {
                    (self.first_line, self.depth, self.is_in_string, self.is_escaped) =
                        (self.lines + 1, 0, false, false);
                    return self.push_inside(byte);
                }
            }
            return false;
        }
        let ends_line = byte == b'\n'
            && (self.is_by_lines == Some(true) || self.depth == 0 || self.is_in_string && !self.is_in_array);
        if self.is_in_array && self.depth == 0 && !self.is_in_string && matches!(byte, b',' | b']') {
            self.is_in_array = byte == b',';
            return true;
        }
        ends_line || self.push_inside(byte)
    }

    fn push_inside(&mut self, byte: u8) -> bool {
        self.record.push(byte);
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' if self.is_in_string => self.is_escaped = true,
            b'"' => self.is_in_string = !self.is_in_string,
            b'{' | b'[' if !self.is_in_string => self.depth += 1,
            b'}' | b']' if !self.is_in_string && self.depth > 0 => {
                self.depth -= 1;
                if self.depth == 0 {
                    self.is_by_lines.get_or_insert(!self.is_in_array && self.first_line == self.lines + 1);
                    return true;
                }
            }
            _ => {}
        }
        false
    }
}

pub(super) struct JsonSource<'a> {
    file: String,
    text: Box<dyn BufRead + 'a>,
    scanner: Scanner,
    /// Records that were scanned ahead, each with its line.
    ahead: VecDeque<(u64, Vec<u8>)>,
    names: Vec<String>,
    decisions: Vec<String>,
}

/// Whether the members of an object are the fields of a row of the table.
fn is_row(members: &[(Key<'_>, &RawValue)], table: &Table) -> bool {
    let fields: Vec<Option<usize>> = members.iter().map(|(Key(name), _)| table.field_named(name)).collect();
    let mut key = (0..table.fields.len()).filter(|index| table.fields[*index].role.is_key());
    let has_key = fields.iter().any(Option::is_some) && key.all(|index| fields.contains(&Some(index)));
    has_key || table.generated_key().is_some() && !fields.contains(&None)
}

/// Whether an array has the rows, although the object around it could be a row too. Its objects then have exactly the table's fields.
fn are_rows(name: &str, array: &RawValue, table: &Table, options: &Options) -> bool {
    // A table that is being proposed has no key yet.
    if options.creates_table || !table.fields.iter().any(|field| field.role.is_key()) {
        return true;
    }
    let is_usual = ["data", "items", "records", "results", "rows"].iter().any(|usual| name.eq_ignore_ascii_case(usual));
    if !is_usual || table.field_named(name).is_some() || options.skips(name, &[]) {
        return false;
    }
    let objects: Vec<Members<'_>> = serde_json::from_str(array.get()).unwrap_or_default();
    let names = BTreeSet::from_iter(objects.iter().flat_map(|object| &object.0).map(|(Key(name), _)| name));
    let fields =
        BTreeSet::from_iter(names.iter().map(|name| table.field_named(name)).chain(table.generated_key().map(Some)));
    fields.into_iter().eq((0..table.fields.len()).map(Some))
}

impl<'a> JsonSource<'a> {
    pub fn new(file: &str, text: Box<dyn BufRead + 'a>) -> Self {
        let (scanner, ahead) = (Scanner::default(), VecDeque::new());
        JsonSource { file: file.to_owned(), text, scanner, ahead, names: Vec::new(), decisions: Vec::new() }
    }

    /// If the file is one object around an array of rows, as web services return them, goes on with that array.
    pub fn find_wrapped_rows(&mut self, table: Option<&Table>, options: &Options) -> Result<(), String> {
        for _ in 0..2 {
            self.scan()?;
            self.ahead.push_back((self.scanner.first_line, std::mem::take(&mut self.scanner.record)));
            if self.scanner.is_in_array {
                return Ok(());
            }
        }
        let text =
            String::from_utf8_lossy(if self.ahead[1].1.is_empty() { &self.ahead[0].1[..] } else { &[] }).into_owned();
        let Ok(Members(members)) = serde_json::from_str(&text) else { return Ok(()) };
        let is_array_of_objects =
            |json: &str| json.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('{'));
        let arrays: Vec<_> = members.iter().filter(|(_, value)| is_array_of_objects(value.get())).collect();
        // The outer object may have the same names as the rows, such as `id`.
        let wraps_rows =
            |table: &Table| matches!(arrays[..], [(Key(name), rows)] if are_rows(name, rows, table, options));
        match arrays[..] {
            _ if members.len() > 1 && table.is_some_and(|table| is_row(&members, table) && !wraps_rows(table)) => {}
            [(Key(name), rows)] => {
                let others: Vec<&str> =
                    members.iter().map(|(Key(other), _)| &**other).filter(|other| other != name).collect();
                let left_out = if others.is_empty() {
                    String::new()
                } else {
                    format!(", and the rest is left out: {}", others.join(", "))
                };
                self.decisions.push(format!("the rows are the objects in \"{name}\"{left_out}"));
                let before = &text[..text.find(rows.get()).unwrap_or(0)];
                self.scanner =
                    Scanner { lines: self.ahead[0].0 - 1 + before.matches('\n').count() as u64, ..Scanner::default() };
                self.text = Box::new(Cursor::new(rows.get().to_owned()));
                self.ahead.clear();
            }
            _ if table.is_none() && members.iter().any(|(_, value)| value.get().starts_with(['[', '{'])) => {
                return Err(format!(
                    "{}: the file is one object with nested values, and not an array of rows. If it is one row, set FORMAT = 'jsonl'",
                    self.file
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// Leaves the next record in the scanner; nothing at the end of the file.
    fn scan(&mut self) -> Result<(), String> {
        self.scanner.record.clear();
        loop {
            let place = |line: u64| format!("{}:{line}", self.file);
            let bytes = self.text.fill_buf().map_err(|error| format!("{}: {error}", place(self.scanner.lines + 1)))?;
            if bytes.is_empty() && self.scanner.is_in_array {
                return Err(format!("{}: the file ends before its array is closed", place(self.scanner.lines + 1)));
            }
            let (end, length) = (bytes.iter().position(|byte| self.scanner.push(*byte)), bytes.len());
            self.text.consume(end.map_or(length, |end| end + 1));
            if end.is_some() || length == 0 {
                return Ok(());
            }
            if self.scanner.record.len() > RECORD_BYTES_MAX {
                return Err(format!(
                    "{}: this object is longer than 40 MiB; each row must be an object of its own",
                    place(self.scanner.first_line)
                ));
            }
        }
    }

    fn fill(&mut self, text: &str, record: &mut Record) -> Result<(), String> {
        let parsed = serde_json::from_str(text);
        let valid = parsed.is_err().then(|| with_quoted_non_finite(text)).flatten();
        let Members(members) = (valid.as_deref().map_or(parsed, serde_json::from_str))
            .map_err(|error| format!("malformed JSON: {error} of the object"))?;
        for (position, (Key(name), value)) in members.into_iter().enumerate() {
            let usual = self.names.get(position).filter(|usual| **usual == name).map(|_| position);
            let index =
                usual.or_else(|| self.names.iter().position(|known| *known == name)).unwrap_or(self.names.len());
            if index == NAMES_MAX {
                return Err(format!("the file has more than {NAMES_MAX} different keys"));
            } else if index == self.names.len() {
                self.names.push(name.into_owned());
            } else if record.cells.get(index).is_some_and(|cell| cell.kind != CellKind::Missing) {
                return Err(format!("the key {name} appears twice"));
            }
            match value.get() {
                "null" => drop(record.begin_cell(index, CellKind::Null)),
                string if string.starts_with('"') => {
                    let Key(text) =
                        serde_json::from_str(string).map_err(|error| format!("malformed JSON: {error} of a string"))?;
                    let is_number = valid.is_some() && NON_FINITE.contains(&&*text);
                    record.begin_cell(index, if is_number { CellKind::Exact } else { CellKind::Text }).push_str(&text);
                }
                other => record.begin_cell(index, CellKind::Exact).push_str(other),
            }
        }
        Ok(())
    }
}

impl Source for JsonSource<'_> {
    fn read(&mut self, record: &mut Record) -> Result<bool, String> {
        let ahead = self.ahead.pop_front();
        if ahead.is_none() {
            self.scan()?;
        }
        let (line, bytes) =
            ahead.as_ref().map_or((self.scanner.first_line, &self.scanner.record), |(line, bytes)| (*line, bytes));
        record.reset(line);
        let mut raw = std::mem::take(&mut record.raw);
        raw.push_str(&String::from_utf8_lossy(bytes));
        record.problem = self.fill(&raw, record).err();
        record.raw = raw;
        Ok(!record.raw.is_empty())
    }

    fn names(&self) -> &[String] {
        &self.names
    }

    fn take_decisions(&mut self) -> Vec<String> {
        std::mem::take(&mut self.decisions)
    }
}
