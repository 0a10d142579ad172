//! The records of a CSV file.

use std::io::{BufRead, Read};

use super::csv_header;
use super::csv_layout::Layout;
use super::csv_syntax::{Dialect, Split, is_blank, may_be_several_rows};
use super::{CellKind, RECORD_BYTES_MAX, REJECTION_FIELDS, Record, Source};
use crate::copy::options::{NO_QUOTE, Options};
use crate::copy::table::Table;

/// At least this much text after the current record is in memory, to tell what its backslashes mean.
const LOOKAHEAD_BYTES: usize = 256 << 10;

/// The words with which spreadsheets begin a row of totals.
const TOTAL_LABELS: [&str; 9] =
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "gesamtergebnis", "totale", "totaal"];

const SET_QUOTE: &str =
    "Set QUOTE = '' if quotes are ordinary characters in this file, or QUOTE = '\"' if they enclose fields";

/// What is known about backslashes. cqlsh escapes with them, and other programs do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backslashes {
    Undecided,
    /// They are taken as escapes because of how the file uses them.
    Guessed,
    Decided,
}

pub(super) struct CsvSource<'a> {
    file: String,
    text: Box<dyn BufRead + 'a>,
    buffer: String,
    offset: usize,
    is_at_end: bool,
    /// Why nothing follows the buffer, although the file goes on.
    unreadable: Option<String>,
    line: u64,
    dialect: Dialect,
    backslashes: Backslashes,
    null: String,
    quotes_all: bool,
    names: Vec<String>,
    header: Option<Vec<String>>,
    doubts_point: bool,
    /// Whether a file of rejected rows needs a BOM, so that the same ENCODING option does not misread it.
    marks_encoding: bool,
    /// Whether the QUOTE option has said what quotes mean.
    knows_quotes: bool,
    allows_short_rows: Option<bool>,
    /// The number of fields up to the last one that has a value, in the first buffer or in any row so far.
    used_fields: Option<usize>,
    has_short_rows: bool,
    lacks_last_line_end: bool,
    /// The line of the last row, if that row looks like a spreadsheet's total.
    total_line: Option<u64>,
    decisions: Vec<String>,
}

impl<'a> CsvSource<'a> {
    pub fn new(
        file: &str,
        text: Box<dyn BufRead + 'a>,
        has_bom: bool,
        options: &Options,
        table: Option<&Table>,
    ) -> Result<Self, String> {
        let quote = options.quote.unwrap_or(b'"');
        let mut source = CsvSource {
            file: file.to_owned(),
            text,
            buffer: String::new(),
            offset: 0,
            is_at_end: false,
            unreadable: None,
            line: 1,
            dialect: Dialect {
                delimiter: b',',
                quote,
                escape: options.escape.filter(|escape| *escape != quote),
                skips_space: false,
            },
            backslashes: Backslashes::Undecided,
            null: options.null.clone(),
            quotes_all: false,
            names: Vec::new(),
            header: None,
            doubts_point: false,
            allows_short_rows: options.allows_short_rows,
            used_fields: None,
            has_short_rows: false,
            lacks_last_line_end: false,
            total_line: None,
            marks_encoding: options.encoding.is_some(),
            knows_quotes: options.quote.is_some() || options.is_for_spreadsheets,
            decisions: Vec::new(),
        };
        source.fill(2 * LOOKAHEAD_BYTES);
        while !source.is_at_end
            && source.buffer.len() < RECORD_BYTES_MAX
            && !Layout::can_be_found(&source.buffer, quote)
        {
            source.fill(RECORD_BYTES_MAX.min(4 * source.buffer.len()));
        }
        // cqlsh writes no BOM.
        let is_from_spreadsheet =
            options.is_for_spreadsheets || has_bom && !source.buffer.starts_with(REJECTION_FIELDS[0]);
        if options.escape.is_some() || is_from_spreadsheet || quote == NO_QUOTE {
            source.backslashes = Backslashes::Decided;
        }
        let mut layout = Layout::find(&source.buffer, options, table, source.dialect.escape);
        if source.backslashes == Backslashes::Undecided && source.buffer.contains('\\') {
            let escaped = Layout::find(&source.buffer, options, table, Some(b'\\'));
            source.dialect = escaped.dialect;
            source.decide_backslashes();
            layout = if source.dialect.escape.is_some() { escaped } else { layout };
        }
        source.adopt(layout, options, table).map_err(|problem| format!("{file}: {problem}"))?;
        Ok(source)
    }

    fn adopt(&mut self, layout: Layout, options: &Options, table: Option<&Table>) -> Result<(), String> {
        (self.dialect, self.quotes_all) = (layout.dialect, layout.quotes_all);
        self.doubts_point = layout.dialect.delimiter == b';' && options.delimiter.is_none();
        self.advance(layout.skipped_bytes);
        // Many programs write tabs between fields and never quote. They would not write a stray quote if they did.
        if layout.mixes_quotes && self.dialect.delimiter == b'\t' && self.dialect.escape.is_none() && !self.knows_quotes
        {
            return Err(format!("some fields begin with a quote, and others have a quote inside. {SET_QUOTE}"));
        }
        if layout.is_guess {
            let delimiter = char::from(layout.dialect.delimiter);
            self.decisions
                .push(format!("several delimiters fit, and {delimiter:?} is used. To use another, set DELIMITER"));
        }
        if layout.header.is_some() && (layout.titles > 0 || options.has_header.is_none()) {
            let above = if layout.titles > 0 { ", and the lines above it are skipped" } else { "" };
            self.decisions.push(format!("line {} is the header{above}", self.line - 1));
        }
        if layout.header.is_some() && options.has_header.is_none() && options.skipped_rows > 0 {
            self.decisions.push(
                "SKIPROWS skips rows of data below the header. To count the header too, set HEADER = false".to_owned(),
            );
        }
        self.names = csv_header::names(&layout, options, table, &mut self.decisions)?;
        self.header = layout.header;
        let needed = self.needed_fields();
        let whole = self.dialect.records(&self.buffer[self.offset..], "").filter(|(split, _)| split.fields >= needed);
        self.used_fields = whole
            .filter_map(|(_, record)| Some(record.cells.iter().rposition(|cell| !cell.text.is_empty())? + 1))
            .max();
        Ok(())
    }

    /// Reads until the buffer has this many unused bytes. The last line gets a line end if it has none.
    fn fill(&mut self, wanted: usize) {
        if self.is_at_end {
            return;
        }
        let mut bytes = self.buffer.split_off(std::mem::take(&mut self.offset)).into_bytes();
        let missing = wanted.saturating_sub(bytes.len());
        let mut read = self.text.by_ref().take(missing as u64).read_to_end(&mut bytes);
        self.is_at_end = read.as_ref().is_ok_and(|count| *count < missing);
        // The buffer must end with a whole character.
        while read.is_ok()
            && !self.is_at_end
            && self.text.fill_buf().is_ok_and(|next| matches!(next.first(), Some(0x80..0xc0)))
        {
            read = self.text.by_ref().take(1).read_to_end(&mut bytes);
        }
        match read {
            Err(error) => (self.unreadable, self.is_at_end) = (Some(error.to_string()), true),
            Ok(_) if self.is_at_end => {
                // Old DOS programs end a file with Ctrl-Z.
                bytes.truncate(bytes.len() - usize::from(bytes.ends_with(b"\n\x1a")));
                self.lacks_last_line_end = !matches!(bytes.last(), Some(b'\n' | b'\r'));
                bytes.extend((!bytes.is_empty() && !bytes.ends_with(b"\n")).then_some(b'\n'));
            }
            Ok(_) => {}
        }
        self.buffer =
            String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
    }

    fn advance(&mut self, length: usize) {
        let used = &self.buffer.as_bytes()[self.offset..][..length];
        let count = |end: u8| used.iter().filter(|byte| **byte == end).count() as u64;
        self.line += if used.ends_with(b"\r") { count(b'\r') } else { count(b'\n') };
        self.offset += length;
    }

    /// Backslashes are escapes if each one stands before a quote or another backslash, and no quote is doubled instead.
    fn decide_backslashes(&mut self) {
        let (escaping, rest) = (Dialect { escape: Some(b'\\'), ..self.dialect }, &self.buffer[self.offset..]);
        let (mut used, mut fits) = (0, true);
        for (split, record) in escaping.records(rest, "") {
            used += split.length;
            fits &= !split.has_doubled_quote && !split.has_needless_escape && record.problem.is_none();
        }
        if fits && (used == rest.len() || !self.is_at_end) {
            self.decisions
                .push("backslashes are escapes, as cqlsh writes them. To keep them, set ESCAPE = '\"'".to_owned());
            (self.dialect, self.backslashes) = (escaping, Backslashes::Guessed);
        } else {
            (self.dialect.escape, self.backslashes) = (None, Backslashes::Decided);
        }
    }

    /// Splits the next record, blank or not. `None` at the end of the file.
    fn split_next(&mut self, record: &mut Record) -> Result<Option<Split>, String> {
        if self.buffer.len() - self.offset < LOOKAHEAD_BYTES {
            self.fill(2 * LOOKAHEAD_BYTES);
        }
        loop {
            record.reset(self.line);
            let rest = &self.buffer[self.offset..];
            let split = self.dialect.split(rest, &self.null, record);
            let is_undecided = self.backslashes == Backslashes::Undecided;
            let place = || format!("{}:{}", self.file, self.line);
            match split {
                Some(split) if is_undecided && rest[..split.length].contains('\\') => self.decide_backslashes(),
                Some(split) if self.hides_rows(&split, &rest[..split.length]) => {
                    return Err(format!(
                        "{}: a field that begins with a quote goes on over lines that look like rows. {SET_QUOTE}",
                        place()
                    ));
                }
                Some(split) => {
                    self.backslashes =
                        if is_undecided && split.has_doubled_quote { Backslashes::Decided } else { self.backslashes };
                    record.raw.push_str(rest[..split.length].trim_end_matches(['\r', '\n']));
                    self.advance(split.length);
                    return Ok(Some(split));
                }
                None if !self.is_at_end && rest.len() < RECORD_BYTES_MAX => {
                    self.fill((2 * rest.len()).min(RECORD_BYTES_MAX))
                }
                None if is_undecided && rest.contains('\\') => self.decide_backslashes(),
                None => {
                    return match &self.unreadable {
                        Some(problem) => Err(format!("{}: {problem}", place())),
                        None if rest.is_empty() => Ok(None),
                        None if self.is_at_end => Err(format!(
                            "{}: a quote in this row is never closed. Set QUOTE = '' if quotes are ordinary characters in this file",
                            place()
                        )),
                        None => Err(format!("{}: this row is longer than 40 MiB; a quote may not be closed", place())),
                    };
                }
            }
        }
    }

    /// Whether the only quotes of a record may be ordinary characters in several rows.
    fn hides_rows(&self, split: &Split, raw: &str) -> bool {
        split.quoted_fields == 1
            && !split.has_doubled_quote
            && !self.knows_quotes
            && may_be_several_rows(raw, self.dialect.delimiter, self.names.len())
    }

    /// The number of fields up to the last one with a name. A spreadsheet can add empty fields after that.
    fn needed_fields(&self) -> usize {
        self.header.as_ref().map_or(self.names.len(), |header| {
            header.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)
        })
    }

    /// Adds the missing fields of a well-formed row, and notes what later rows are compared with.
    fn complete(&mut self, record: &mut Record, fields: usize) {
        let mut filled = (1..fields + 1).zip(&record.cells).filter(|(_, cell)| !cell.text.is_empty());
        let label = filled.clone().next().map_or("", |(_, cell)| cell.text.trim_matches([' ', ':']));
        self.total_line = TOTAL_LABELS.iter().any(|total| label.eq_ignore_ascii_case(total)).then_some(record.line);
        self.used_fields = self.used_fields.max(filled.next_back().map(|(count, _)| count));
        for index in fields..self.needed_fields() {
            record.begin_cell(index, CellKind::Null);
            if !std::mem::replace(&mut self.has_short_rows, true) {
                self.decisions
                    .push(format!("missing fields at the end of a row are null, first in line {}", record.line));
            }
        }
    }

    fn problem_of(&self, record: &Record, split: &Split) -> Option<String> {
        let (cells, needed) = (&record.cells[..split.fields], self.needed_fields());
        // Some programs leave out the empty fields at the end of a row. A row that lacks other fields may have been cut off.
        let is_cut_off = self.lacks_last_line_end && self.offset == self.buffer.len();
        let may_be_short =
            self.allows_short_rows.unwrap_or(self.used_fields.is_some_and(|used| used <= cells.len()) && !is_cut_off);
        let is_header = |header: &Vec<String>| {
            header.len() == cells.len() && header.iter().zip(cells).all(|(name, cell)| *name == cell.text)
        };
        if self.backslashes == Backslashes::Guessed && split.has_needless_escape {
            Some("this row has a backslash that is no escape, unlike earlier rows; set ESCAPE to a backslash or to the quote".to_owned())
        } else if cells.len() < needed && !may_be_short {
            Some(format!(
                "the row has {} fields instead of {needed}; SHORTROWS = true reads the missing last fields as null",
                cells.len()
            ))
        } else if cells.iter().skip(needed).any(|cell| !cell.text.trim().is_empty()) {
            Some(format!("the row has {} fields instead of {needed}", cells.len()))
        } else {
            self.header.as_ref().is_some_and(is_header).then(|| "the row repeats the header".to_owned())
        }
    }
}

impl Source for CsvSource<'_> {
    fn read(&mut self, record: &mut Record) -> Result<bool, String> {
        while let Some(split) = self.split_next(record)? {
            // A key can consist of empty texts.
            if is_blank(record, &split) && (split.quoted_fields < 2 || self.quotes_all) {
                continue;
            }
            record.problem = record.problem.take().or_else(|| self.problem_of(record, &split));
            for cell in record.cells[..split.fields].iter_mut().filter(|cell| self.quotes_all && cell.text == self.null)
            {
                cell.kind = CellKind::Null;
            }
            if record.problem.is_none() {
                self.complete(record, split.fields);
            }
            return Ok(true);
        }
        let note = |line| format!("line {line} looks like a total, but counts as a row. To leave it out, set MAXROWS");
        self.decisions.extend(self.total_line.take().map(note));
        Ok(false)
    }

    fn names(&self) -> &[String] {
        &self.names
    }

    fn doubts_point(&self) -> bool {
        self.doubts_point
    }

    fn doubts_comma(&self) -> bool {
        self.dialect.delimiter == b','
    }

    fn has_types(&self) -> bool {
        false
    }

    fn take_decisions(&mut self) -> Vec<String> {
        std::mem::take(&mut self.decisions)
    }

    fn rejection_header(&self) -> String {
        let quoted = |name: &String| {
            if name.chars().all(|c| c.is_alphanumeric() || "_#".contains(c)) {
                name.clone()
            } else {
                self.enclosed(name)
            }
        };
        let names: Vec<String> = REJECTION_FIELDS.map(str::to_owned).iter().chain(&self.names).map(quoted).collect();
        format!("{}{}\n", if self.marks_encoding { "\u{feff}" } else { "" }, names.join(&self.separator()))
    }

    fn rejection(&self, line: u64, reason: &str, raw: &str) -> String {
        let (quote, separator) = (char::from(self.dialect.quote), self.separator());
        let reason = reason.replace(
            |c: char| c == quote || c == '\\' || c.is_control() || Some(c) == self.dialect.escape.map(char::from),
            " ",
        );
        format!("{line}{separator}{}{separator}{raw}\n", self.enclosed(&reason))
    }
}

impl CsvSource<'_> {
    /// A text as one field of a file of rejected rows.
    fn enclosed(&self, text: &str) -> String {
        match self.dialect.quote {
            NO_QUOTE => text.replace(char::from(self.dialect.delimiter), " "),
            quote => format!("{0}{text}{0}", char::from(quote)),
        }
    }

    fn separator(&self) -> String {
        format!("{}{}", char::from(self.dialect.delimiter), if self.dialect.skips_space { " " } else { "" })
    }
}
