//! Reads the records of a file, in any format, as fields of text.

mod csv;
mod csv_header;
mod csv_layout;
mod csv_syntax;
mod json;
mod parquet;
mod parquet_types;

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Seek};
use std::path::Path;

use indicatif::ProgressBar;
use starling_driver::CqlType;

use super::FileFormat;
use super::options::Options;
use super::table::Table;
use crate::input::UntilMarker;
use crate::input::text::{self, PARQUET, Text};

/// The names of the two fields that a file of rejected rows has in addition.
pub(super) const REJECTION_FIELDS: [&str; 2] = ["#line", "#reason"];

/// The longest record. It is above twice the largest write, because a blob takes two characters per byte.
const RECORD_BYTES_MAX: usize = 40 << 20;

/// The beginning of a file shows how it spells numbers and dates. It has at most so many records and bytes.
const SAMPLE_RECORDS: usize = 10_000;
const SAMPLE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CellKind {
    /// The record does not mention the field.
    #[default]
    Missing,
    Null,
    /// Text that a person or a program may have spelt in any way.
    Text,
    /// A number or a collection of JSON or Parquet.
    Exact,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Cell {
    pub kind: CellKind,
    pub text: String,
    /// Whether it is a field of CSV without quotes. Only such a field can be a word for null, such as `NA`, in a text column.
    pub is_bare: bool,
}

/// One row of a file. It is reused for the next row, to keep its memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    /// The line on which it begins, or its number in a Parquet file.
    pub line: u64,
    /// The record as the file of rejected rows needs it.
    pub raw: String,
    /// By the index of their names in the source.
    pub cells: Vec<Cell>,
    /// Why it is malformed.
    pub problem: Option<String>,
}

impl Record {
    fn reset(&mut self, line: u64) {
        (self.line, self.problem) = (line, None);
        self.raw.clear();
        self.cells.iter_mut().for_each(|cell| cell.kind = CellKind::Missing);
    }

    /// Gives a cell this kind, and returns its emptied text.
    fn begin_cell(&mut self, index: usize, kind: CellKind) -> &mut String {
        if self.cells.len() <= index {
            self.cells.resize_with(index + 1, Cell::default);
        }
        let cell = &mut self.cells[index];
        (cell.kind, cell.is_bare) = (kind, false);
        cell.text.clear();
        &mut cell.text
    }
}

pub(super) trait Source {
    /// Reads the next record, and returns whether there was one. An error means that the rest of the file cannot be read.
    fn read(&mut self, record: &mut Record) -> Result<bool, String>;

    /// The names of the cells. Further names can appear with any record. A cell with an empty name is left out.
    fn names(&self) -> &[String];

    /// Whether a point in a number may separate thousands.
    fn doubts_point(&self) -> bool {
        false
    }

    /// Whether a field such as `2,4` is as likely a list as a number.
    fn doubts_comma(&self) -> bool {
        false
    }

    /// Whether the format tells strings from numbers.
    fn has_types(&self) -> bool {
        true
    }

    /// The type that the file's schema gives the cells with this index.
    fn declared_type(&self, _index: usize) -> Option<CqlType> {
        None
    }

    /// The decisions about the file since the last call, one line for each.
    fn take_decisions(&mut self) -> Vec<String>;

    /// The beginning of a file of rejected rows.
    fn rejection_header(&self) -> String {
        String::new()
    }

    /// A rejected record as a line of that file. `raw` is [`Record::raw`].
    fn rejection(&self, line: u64, reason: &str, raw: &str) -> String {
        json::rejection(line, reason, raw)
    }
}

/// Where the data comes from.
pub(super) enum Origin<'a> {
    File(&'a Path),
    Stdin,
    /// The lines after the statement, in a script that is itself the standard input.
    Script(&'a mut dyn Read),
    /// A temporary file with the standard input, which can be read several times.
    StoredStdin(&'a Path),
}

impl<'a> Origin<'a> {
    pub fn of_stdin<'d: 'a>(data: Option<&'d mut dyn Read>) -> Origin<'a> {
        match data {
            Some(data) => Origin::Script(data),
            None => Origin::Stdin,
        }
    }

    pub fn name(&self) -> String {
        if let Origin::File(path) = self { path.display().to_string() } else { "<stdin>".to_owned() }
    }
}

/// Opens a file, and finds out its format. `bar` follows the reading. Without a table, the first row of CSV is the header.
pub(super) fn open<'a>(
    origin: Origin<'a>,
    options: &Options,
    table: Option<&Table>,
    bar: &ProgressBar,
) -> Result<Box<dyn Source + 'a>, String> {
    let name = origin.name();
    let failed = |error: io::Error| format!("{name}: {error}");
    let path = if let Origin::File(path) = origin { Some(path) } else { None };
    let is_stdin = matches!(origin, Origin::Stdin | Origin::StoredStdin(_));
    let encoding = if matches!(origin, Origin::Script(_)) { Some(encoding_rs::UTF_8) } else { options.encoding };
    if matches!(origin, Origin::Stdin) && io::stdin().is_terminal() {
        eprintln!("Enter the rows, and then \\. on a line of its own.");
    }
    let opened = match origin {
        Origin::File(path) | Origin::StoredStdin(path) => text::open(bar.wrap_read(File::open(path).map_err(failed)?)),
        Origin::Stdin => text::open(io::stdin()),
        Origin::Script(data) => text::open(data),
    };
    let mut opened = opened.map_err(failed)?;
    let named = options.format.or_else(|| FileFormat::of_file(&name));
    if named.map_or(opened.beginning == PARQUET, |format| format == FileFormat::Parquet) {
        // Parquet has its index at the end, so a stream has to be stored first.
        let file = match path.filter(|path| !opened.was_gzipped && path.is_file()) {
            Some(path) => File::open(path),
            None => tempfile::tempfile().and_then(|mut file| {
                io::copy(&mut opened.bytes, &mut file)?;
                file.rewind().map(|()| file)
            }),
        };
        return Ok(Box::new(parquet::ParquetSource::new(&name, file.map_err(failed)?, table, bar.clone())?));
    }
    let text = Text::new(&name, opened, encoding);
    let has_bom = text.has_bom;
    let mut text: Box<dyn BufRead + 'a> = if is_stdin { Box::new(UntilMarker::new(text)) } else { Box::new(text) };
    let mut beginning = Vec::new();
    text.by_ref().take(256).read_to_end(&mut beginning).map_err(failed)?;
    let is_json = named.map_or_else(|| json::begins(&beginning), |format| format != FileFormat::Csv);
    let text = BufReader::with_capacity(64 << 10, io::Cursor::new(beginning).chain(text));
    if is_json {
        let mut source = json::JsonSource::new(&name, Box::new(text));
        if named != Some(FileFormat::Jsonl) {
            source.find_wrapped_rows(table, options)?;
        }
        return Ok(Box::new(source));
    }
    Ok(Box::new(csv::CsvSource::new(&name, Box::new(text), has_bom, options, table)?))
}

/// The name by which a table can have a column for a field that has no name, or the same name as an earlier field.
pub(super) fn spare_name(names: &[String], index: usize) -> Option<String> {
    let name = &names[index];
    match names[..index].iter().filter(|earlier| *earlier == name).count() {
        _ if name.is_empty() => Some(format!("column_{}", index + 1)),
        0 => None,
        earlier => Some(format!("{name}_{}", earlier + 1)),
    }
}

/// The index of the table's field that the file's field with this index goes to.
pub(super) fn field_for(table: &Table, names: &[String], index: usize) -> Option<usize> {
    spare_name(names, index).and_then(|spare| table.field_named(&spare)).or_else(|| table.field_named(&names[index]))
}

/// The first records of a source.
pub(super) fn sample(source: &mut dyn Source) -> Result<Vec<Record>, String> {
    let (mut records, mut bytes, mut record) = (Vec::new(), 0, Record::default());
    while records.len() < SAMPLE_RECORDS && bytes < SAMPLE_BYTES && source.read(&mut record)? {
        bytes += record.raw.len() + record.cells.len() * size_of::<Cell>() / 8;
        records.push(record.clone());
    }
    Ok(records)
}
