//! Writes rows in the format of an export.

use std::io::Write;

use starling_driver::{Column, Value, WireRow};

use super::output::Output;
use super::parquet::ParquetWriter;
use crate::copy::FileFormat;
use crate::copy::options::Options;
use crate::copy::table::{Field, Role, loosely, resembles_header};
use crate::encodings::{has_several_encodings, has_usual_encoding};
use crate::values::{CsvStyle, write_json_object};

const ESCAPES_NOTE: &str = "quotes and backslashes in values are escaped by a backslash, as cqlsh expects. Python, pandas and most \
    other programs misread that; for them, export WITH ESCAPE = '\"'.";
const KEY_NOTE: &str = "a row has a partition key in an unusual encoding. An import moves it to the partition with the usual \
    encoding, where it can replace another row. `starling migrate` keeps such keys.";
const HEADER_NOTE: &str = "the first row looks like a header, so import this file WITH HEADER = false.";

/// cqlsh's dialect, unless the options say otherwise.
pub(in crate::copy) fn csv_style(options: &Options, path: Option<&str>) -> CsvStyle {
    let is_tsv = path.is_some_and(|path| path.to_lowercase().trim_end_matches(".gz").ends_with(".tsv"));
    let quote = options.quote.unwrap_or(b'"');
    CsvStyle {
        delimiter: options.delimiter.unwrap_or(if is_tsv { b'\t' } else { b',' }).into(),
        quote: quote.into(),
        escape: options.escape.unwrap_or(if options.is_for_spreadsheets { quote } else { b'\\' }).into(),
        null: options.null.clone(),
        decimal_mark: options.spelling.decimal_mark.unwrap_or('.'),
        booleans: options.spelling.booleans.clone().unwrap_or(["True", "False"].map(str::to_owned)),
        datetime_format: options.spelling.datetime_format.clone(),
        guards_formulas: options.is_for_spreadsheets,
    }
}

enum Sink {
    Text(Output),
    Parquet(Box<ParquetWriter>),
}

pub(in crate::copy) struct Encoder<'a> {
    fields: &'a [Field],
    format: FileFormat,
    style: CsvStyle,
    sink: Sink,
    rows: u64,
    values: Vec<Value>,
    text: String,
    has_header: bool,
    /// Whether the user has chosen the escape character.
    knows_escape: bool,
    /// The fields of the partition key that can have an unusual encoding, until a row has one.
    watched_keys: Vec<usize>,
    notes: Vec<&'static str>,
}

impl<'a> Encoder<'a> {
    /// `written_rows` is present if the file has been begun already.
    pub fn begin(
        fields: &'a [Field],
        options: &Options,
        (format, style): (FileFormat, CsvStyle),
        output: Output,
        written_rows: Option<u64>,
    ) -> Result<Self, String> {
        let (mut text, has_header) =
            (String::new(), options.has_header.unwrap_or(options.is_for_spreadsheets || options.keeps_times));
        if format == FileFormat::Csv && written_rows.is_none() {
            // Excel needs the BOM to recognise UTF-8.
            text.extend(options.is_for_spreadsheets.then_some('\u{feff}'));
            if has_header {
                style.write_row(&fields.iter().map(|field| field.name.as_str().into()).collect::<Vec<_>>(), &mut text);
            }
        }
        let sink = match format {
            FileFormat::Parquet => Sink::Parquet(Box::new(ParquetWriter::new(fields, output)?)),
            _ => Sink::Text(output),
        };
        let (rows, knows_escape) = (written_rows.unwrap_or(0), options.escape.is_some());
        let is_watched = |field: &Field| field.role == Role::PartitionKey && has_several_encodings(&field.cql_type);
        let mut encoder = Encoder {
            fields,
            format,
            style,
            sink,
            rows,
            values: Vec::new(),
            text,
            has_header,
            knows_escape,
            watched_keys: (0..fields.len()).filter(|index| is_watched(&fields[*index])).collect(),
            notes: Vec::new(),
        };
        encoder.write_text().map(|()| encoder)
    }

    pub fn write(&mut self, columns: &[Column], row: &WireRow) -> Result<(), String> {
        self.values.clear();
        for (column, cell) in columns.iter().zip(row) {
            let value = Value::decode_shown(&column.cql_type, cell.as_deref());
            self.values.push(value.map_err(|error| format!("a value of {} cannot be decoded: {error}", column.name))?);
        }
        let is_usual = |index: &usize| {
            has_usual_encoding(&self.fields[*index].cql_type, &self.values[*index], row[*index].as_deref())
        };
        if !self.watched_keys.iter().all(is_usual) {
            self.watched_keys.clear();
            self.notes.push(KEY_NOTE);
        }
        self.rows += 1;
        let members = self.fields.iter().map(|field| field.name.as_str()).zip(&self.values);
        match (&mut self.sink, self.format) {
            (Sink::Parquet(writer), _) => return writer.write(&self.values),
            (_, FileFormat::Json) => {
                self.text.push_str(if self.rows == 1 { "[\n" } else { ",\n" });
                write_json_object(members, &mut self.text);
            }
            (_, FileFormat::Jsonl) => {
                write_json_object(members, &mut self.text);
                self.text.push('\n');
            }
            _ => self.write_csv(),
        }
        self.write_text()
    }

    fn write_csv(&mut self) {
        if self.style.write_row(&self.values, &mut self.text) && !std::mem::replace(&mut self.knows_escape, true) {
            self.notes.push(ESCAPES_NOTE);
        }
        if self.rows == 1 && !self.has_header {
            let shown: Vec<String> =
                self.values.iter().filter(|value| **value != Value::Null).map(Value::to_display).collect();
            let texts: Vec<&str> = shown.iter().map(String::as_str).collect();
            let names =
                texts.iter().filter(|text| self.fields.iter().any(|field| loosely(&field.name) == loosely(text)));
            if names.count() * 2 > texts.len() || resembles_header(self.fields, &texts) {
                self.notes.push(HEADER_NOTE);
            }
        }
    }

    fn write_text(&mut self) -> Result<(), String> {
        if let Sink::Text(output) = &mut self.sink {
            output.write_all(self.text.as_bytes()).map_err(|error| output.failed(&error))?;
        }
        self.text.clear();
        Ok(())
    }

    /// Puts the rows so far on disk, and returns the length of the file. Parquet cannot be continued, so it has none.
    pub fn sync(&mut self) -> Result<Option<u64>, String> {
        if let Sink::Text(output) = &mut self.sink { output.sync().map(Some) } else { Ok(None) }
    }

    /// Returns the notes to print about the file.
    pub fn finish(mut self) -> Result<Vec<&'static str>, String> {
        if self.format == FileFormat::Json {
            self.text.push_str(if self.rows == 0 { "[]\n" } else { "\n]\n" });
            self.write_text()?;
        }
        match self.sink {
            Sink::Text(mut output) => output.sync(),
            Sink::Parquet(writer) => writer.finish()?.sync(),
        }?;
        Ok(self.notes)
    }
}
