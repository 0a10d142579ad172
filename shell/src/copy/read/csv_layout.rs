//! Finds the delimiter and the header of a CSV file from its beginning.

use super::csv_syntax::{Dialect, Split, is_blank};
use super::{REJECTION_FIELDS, Record, field_for};
use crate::copy::options::Options;
use crate::copy::table::Table;

/// Of delimiters that fit equally well, the first one wins: tabs and semicolons are rarer in values than commas are.
const DELIMITERS: [u8; 4] = *b"\t;,|";
/// The number of records that are looked at.
const RECORDS_MAX: usize = 100;
/// The header must be among this many records.
const HEADER_RECORDS_MAX: usize = 20;

pub(super) struct Layout {
    pub dialect: Dialect,
    /// The names of the fields as the header has them, if there is one.
    pub header: Option<Vec<String>>,
    /// The fields of the first record that is not blank.
    pub first_record: Vec<String>,
    /// The number of fields that most records have.
    pub width: usize,
    /// The bytes before the first row of data.
    pub skipped_bytes: usize,
    /// The number of records above the header that are not empty.
    pub titles: usize,
    /// Whether another delimiter fits as well.
    pub is_guess: bool,
    /// Whether each field is quoted, so that `""` is null.
    pub quotes_all: bool,
    /// Whether some fields are quoted, although others have quotes as ordinary characters.
    pub mixes_quotes: bool,
}

struct Candidate {
    dialect: Dialect,
    /// The records that are not blank, each with the offset of its end.
    records: Vec<(usize, Split, Record)>,
}

fn texts<'r>(split: &Split, record: &'r Record) -> impl Iterator<Item = &'r str> {
    record.cells[..split.fields].iter().map(|cell| cell.text.trim()).filter(|text| !text.is_empty())
}

fn trimmed(split: &Split, record: &Record) -> Vec<String> {
    record.cells[..split.fields].iter().map(|cell| cell.text.trim().to_owned()).collect()
}

impl Candidate {
    fn new(text: &str, dialect: Dialect) -> Candidate {
        let mut end = 0;
        let records = dialect.records(text, "").filter_map(|(split, record)| {
            end += split.length;
            (!is_blank(&record, &split) || split.quoted_fields > 1).then_some((end, split, record))
        });
        Candidate { dialect, records: records.take(RECORDS_MAX).collect() }
    }

    /// The number of fields that most records have, and how many have it.
    fn usual_width(&self) -> (usize, usize) {
        let count = |width: usize| self.records.iter().filter(|(_, split, _)| split.fields == width).count();
        self.records
            .iter()
            .map(|(_, split, _)| (split.fields, count(split.fields)))
            .max_by_key(|found| (found.1, found.0))
            .unwrap_or_default()
    }

    /// Whether a record can be a title above a header of this width: it has fewer fields, or few texts at its beginning.
    fn is_title(&self, index: usize, width: usize) -> bool {
        let (_, split, record) = &self.records[index];
        split.fields < width
            || texts(split, record).count() * 2 <= width && record.cells[split.fields - 1].text.trim().is_empty()
    }

    /// The first record of which most fields name columns, if only titles stand above it.
    fn header_by_names(&self, table: &Table, options: &Options) -> Option<usize> {
        let is_header = |(_, split, record): &(usize, Split, Record)| {
            let names = trimmed(split, record);
            let is_known = |index: &usize| {
                let name = names[*index].as_str();
                field_for(table, &names, *index).is_some()
                    || REJECTION_FIELDS.contains(&name)
                    || options.skips(name, &[])
            };
            let known = (0..names.len()).filter(is_known).count();
            let all = (0..names.len()).filter(|index| !names[*index].is_empty() || is_known(index)).count();
            known * 2 > all && all * 2 > self.usual_width().0.min(table.fields.len())
        };
        let index = self.records.iter().take(HEADER_RECORDS_MAX).position(is_header)?;
        (0..index).all(|above| self.is_title(above, self.records[index].1.fields)).then_some(index)
    }

    /// How well the delimiter fits. Earlier parts count more.
    fn score(&self, has_header: bool, table: Option<&Table>) -> (bool, bool, bool, bool, usize, usize) {
        let (width, count) = self.usual_width();
        let clean = self.records.iter().filter(|(_, _, record)| record.problem.is_none()).count();
        let quoted: usize = self.records.iter().map(|(_, split, _)| split.quoted_fields).sum();
        let quotes_fit =
            self.records.iter().all(|(_, split, record)| !split.has_stray_quote && record.problem.is_none());
        let has_width = |table: &Table| {
            table.fields.len() == width || table.generated_key().is_some() && table.fields.len() == width + 1
        };
        (has_header, table.is_some_and(has_width), width > 1, quoted > 0 && quotes_fit, count + clean, quoted)
    }

    /// The first record that is no title.
    fn first_row(&self) -> Option<usize> {
        // Some programs end each row of data with a delimiter, but not the header.
        let ends_empty =
            |(_, split, record): &(usize, Split, Record)| record.cells[split.fields - 1].text.trim().is_empty();
        let (width, last_rows) = (self.usual_width().0, &self.records[self.records.len() / 2..]);
        let width = width - usize::from(width > 2 && last_rows.iter().all(ends_empty));
        (0..self.records.len()).find(|index| !self.is_title(*index, width))
    }
}

impl Layout {
    /// Whether the text has a whole record for each delimiter. Otherwise a wrong delimiter could win, by cutting a long field apart.
    pub fn can_be_found(text: &str, quote: u8) -> bool {
        let has_record = |delimiter, escape| {
            Dialect { delimiter, quote, escape, skips_space: false }.records(text, "").next().is_some()
        };
        DELIMITERS.into_iter().all(|delimiter| has_record(delimiter, None) && has_record(delimiter, Some(b'\\')))
    }

    pub fn find(text: &str, options: &Options, table: Option<&Table>, escape: Option<u8>) -> Layout {
        // Excel's way to name the delimiter.
        let (named, start) = match text.as_bytes() {
            [b's', b'e', b'p', b'=', delimiter, b'\r', b'\n', ..] => (Some(*delimiter), 7),
            [b's', b'e', b'p', b'=', delimiter, b'\n', ..] => (Some(*delimiter), 6),
            _ => (None, 0),
        };
        let delimiters = options.delimiter.or(named).map_or(DELIMITERS.to_vec(), |delimiter| vec![delimiter]);
        let quote = options.quote.unwrap_or(b'"');
        let candidate =
            |delimiter| Candidate::new(&text[start..], Dialect { delimiter, quote, escape, skips_space: false });
        let by_names = |each: &Candidate| {
            table.filter(|_| options.has_header != Some(false)).and_then(|table| each.header_by_names(table, options))
        };
        let score = |each: &Candidate| each.score(by_names(each).is_some(), table);
        let mut candidates: Vec<_> = delimiters.into_iter().map(candidate).map(|each| (score(&each), each)).collect();
        // A file with one column counts as separated by commas, because semicolons suggest decimal commas.
        let is_default = |each: &Candidate| each.dialect.delimiter == b',' && each.usual_width().0 <= 1;
        candidates.sort_by_key(|(score, each)| std::cmp::Reverse((*score, is_default(each))));
        let (best_score, best) = candidates.remove(0);
        let is_guess = best.usual_width().0 > 1 && candidates.first().is_some_and(|(score, _)| *score == best_score);
        let is_demanded = options.has_header.unwrap_or(table.is_none());
        let index = by_names(&best).or_else(|| best.first_row().or(Some(0)).filter(|_| is_demanded));
        let header = index.and_then(|index| best.records.get(index));
        let cells = header.map(|(_, split, record)| &record.cells[..split.fields]);
        let skips_space =
            cells.is_some_and(|cells| cells.len() > 1 && cells[1..].iter().all(|cell| cell.text.starts_with(' ')));
        let rows = &best.records[index.unwrap_or(0)..];
        let is_needless = |text: &str| text != options.null && text.chars().all(char::is_alphanumeric);
        Layout {
            dialect: Dialect { skips_space, ..best.dialect },
            header: header.map(|(_, split, record)| trimmed(split, record)),
            first_record: best.records.first().map(|(_, split, record)| trimmed(split, record)).unwrap_or_default(),
            width: best.usual_width().0,
            mixes_quotes: rows.iter().any(|(_, split, _)| split.has_stray_quote)
                && rows.iter().any(|(_, split, _)| split.quoted_fields > 0),
            skipped_bytes: start + header.map_or(0, |(end, ..)| *end),
            titles: index.unwrap_or(0),
            is_guess,
            quotes_all: rows.iter().all(|(_, split, _)| split.quoted_fields == split.fields)
                && rows.iter().any(|(_, split, record)| {
                    record.cells[..split.fields].iter().any(|cell| !cell.text.is_empty() && is_needless(&cell.text))
                }),
        }
    }
}

#[test]
fn a_comma_does_not_win_over_a_delimiter_that_fits_as_well() {
    let found = |text: &str| {
        let layout = Layout::find(text, &Options::default(), None, None);
        (char::from(layout.dialect.delimiter), layout.is_guess)
    };
    assert_eq!(found("a;1,5\nb;2,5\n"), (';', true));
    assert_eq!(found("a\t(1, 2)\n"), ('\t', true));
    assert_eq!(found("a,\"b;c\"\n"), (',', false));
    assert_eq!(found("1.234\n"), (',', false));
}
