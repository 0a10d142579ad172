//! Turns the records of a file into values for the table's fields.

use starling_driver::{CqlType, Value};

use crate::copy::options::{FOR_COLUMNS, Options};
use crate::copy::read::{Cell, CellKind, REJECTION_FIELDS, Record, Source, field_for};
use crate::copy::style::{Marks, Style};
use crate::copy::table::{Table, loosely};
use crate::language::suggest::nearest;
use crate::values::{Problem, Spelling};

/// The null marker in dumps of PostgreSQL and MySQL.
const DUMP_NULL: &str = "\\N";

/// What becomes of the cells with one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Field(usize),
    Skipped,
    Unknown,
}

pub(in crate::copy) struct Converter<'a> {
    table: &'a Table,
    options: &'a Options,
    /// By the index of the name in the source.
    targets: Vec<Target>,
    /// By the index of the field.
    styles: Vec<Style>,
    /// The words that can be null or text in a text column, because other columns use them for null.
    unclear_words: Vec<String>,
    decisions: Vec<String>,
}

/// Whether an export with KEEPTIMES has written this field.
fn is_time_field(name: &str) -> bool {
    name.starts_with("writetime(") || name.starts_with("ttl(")
}

fn unclear_null(word: &str) -> Problem {
    let escapes = if word == DUMP_NULL { ". A dump of PostgreSQL or MySQL also needs UNESCAPE = true" } else { "" };
    Problem::Ambiguous(format!(
        "{word} can be null or text; set NULL = '{word}' for null, or NULL = '' for text{escapes}"
    ))
}

impl<'a> Converter<'a> {
    /// Learns from the first records how the file spells numbers and dates. It fails if the file does not fit the table, or
    /// those records are ambiguous. The message goes after the file's name.
    pub fn new(table: &'a Table, options: &'a Options, source: &dyn Source, sample: &[Record]) -> Result<Self, String> {
        let is_column = |name: &String| table.fields.iter().any(|field| loosely(&field.name) == loosely(name));
        if let Some((name, _)) = options.column_spellings.iter().find(|(name, _)| !is_column(name)) {
            return Err(format!(": an option names {name}, which is not among the columns"));
        }
        let (styles, unclear_words, decisions) = Default::default();
        let mut converter = Converter { table, options, targets: Vec::new(), styles, unclear_words, decisions };
        converter.follow_names(source.names());
        converter.skip_extra_fields(source.names());
        let first = (options.skipped_rows as usize).min(sample.len());
        let sample: Vec<&Record> = sample[first..].iter().filter(|record| record.problem.is_none()).collect();
        if !sample.is_empty() {
            converter.check_names(source.names(), &sample).map_err(|problem| format!(": {problem}"))?;
        }
        converter.learn(&sample, source.doubts_point());
        converter.check_text_columns(source.names(), &sample)?;
        for record in sample.iter().take(options.rows_max.map_or(usize::MAX, |rows| rows as usize)) {
            if let Err(Problem::Ambiguous(problem)) = converter.values(record, source.names()) {
                return Err(format!(":{}: {problem}", record.line));
            }
        }
        Ok(converter)
    }

    pub fn width(&self) -> usize {
        self.table.fields.len()
    }

    /// The decisions about the columns since the last call, one line for each.
    pub fn take_decisions(&mut self) -> Vec<String> {
        for (style, field) in self.styles.iter_mut().zip(&self.table.fields) {
            self.decisions.extend(style.decisions.drain(..).map(|decision| format!("{}: {decision}", field.name)));
        }
        std::mem::take(&mut self.decisions)
    }

    /// The index of the field that the import has to fill with generated keys.
    pub fn generated_key(&self) -> Option<usize> {
        self.table.generated_key().filter(|index| !self.targets.contains(&Target::Field(*index)))
    }

    fn follow_names(&mut self, names: &[String]) {
        for (index, name) in names.iter().enumerate().skip(self.targets.len()) {
            self.targets.push(match field_for(self.table, names, index) {
                _ if self.options.skips(name, names) => Target::Skipped,
                Some(field) => Target::Field(field),
                None if REJECTION_FIELDS.contains(&name.as_str()) => Target::Skipped,
                // An index column or an empty column of a spreadsheet has no name.
                None if name.is_empty() => Target::Skipped,
                None => Target::Unknown,
            });
        }
    }

    /// If every column has its field, a further field cannot be a misspelt column.
    fn skip_extra_fields(&mut self, names: &[String]) {
        if !(0..self.width())
            .all(|index| self.targets.contains(&Target::Field(index)) || self.generated_key() == Some(index))
        {
            return;
        }
        for (target, name) in self.targets.iter_mut().zip(names) {
            if *target == Target::Unknown && !is_time_field(name) {
                self.decisions.push(format!("the field {name:?} is not imported, because it is not among the columns"));
                *target = Target::Skipped;
            }
        }
    }

    fn unknown(&self, name: &str) -> String {
        let meant = nearest(name, self.table.fields.iter().map(|field| field.name.as_str()));
        let fix = match meant {
            _ if is_time_field(name) => "set KEEPTIMES = true".to_owned(),
            Some(meant) => format!("it may be {meant}, or you can leave it out with SKIPCOLS"),
            None => "leave it out with SKIPCOLS".to_owned(),
        };
        format!("the field '{name}' is not among the columns; {fix}")
    }

    /// A name that every record has must be a column, and the primary key must be there.
    fn check_names(&self, names: &[String], sample: &[&Record]) -> Result<(), String> {
        let is_everywhere = |index: usize| {
            sample.iter().all(|record| record.cells.get(index).is_some_and(|cell| cell.kind != CellKind::Missing))
        };
        if let Some(index) =
            (0..names.len()).find(|index| self.targets[*index] == Target::Unknown && is_everywhere(*index))
        {
            return Err(self.unknown(&names[index]));
        }
        for (index, field) in self.table.fields.iter().enumerate() {
            let sources: Vec<usize> =
                (0..names.len()).filter(|name| self.targets[*name] == Target::Field(index)).collect();
            if sources.is_empty() && field.role.is_key() && self.generated_key() != Some(index) {
                return Err(format!("it has no field for {}, which is in the primary key", field.name));
            }
            let rivals: Vec<&str> =
                sources.into_iter().filter(|name| is_everywhere(*name)).map(|name| names[name].as_str()).collect();
            if let [first, second, ..] = rivals[..] {
                let fix = if first == second { "rename one of them" } else { "leave one of them out with SKIPCOLS" };
                return Err(format!(
                    "it has several fields for the column {}, '{first}' and '{second}'; {fix}",
                    field.name
                ));
            }
        }
        Ok(())
    }

    /// The cells of some records that go to one field of the table, each with its line.
    fn cells_of<'r>(&self, field: usize, records: &[&'r Record]) -> Vec<(u64, &'r Cell)> {
        let sources: Vec<usize> =
            (0..self.targets.len()).filter(|index| self.targets[*index] == Target::Field(field)).collect();
        let of_record =
            |record: &'r Record| sources.iter().filter_map(move |index| Some((record.line, record.cells.get(*index)?)));
        records.iter().flat_map(|record| of_record(record)).collect()
    }

    fn learn(&mut self, sample: &[&Record], doubts_point: bool) {
        let fields = &self.table.fields;
        let cells_of = |field: usize| self.cells_of(field, sample).into_iter().map(|(_, cell)| cell).collect();
        let columns: Vec<Vec<&Cell>> = (0..fields.len()).map(cells_of).collect();
        let numeric = fields.iter().zip(&columns).filter(|(field, _)| field.cql_type.is_numeric());
        let marks = Marks::of(numeric.flat_map(|(_, cells)| cells.iter().copied()));
        for (field, cells) in fields.iter().zip(&columns) {
            let spelling = Spelling { doubts_point, ..self.options.spelling_of(&field.name).clone() };
            self.styles.push(Style::learn(&field.cql_type, spelling, marks, cells));
        }
        if !self.options.has_null {
            let used = self.styles.iter().flat_map(|style| style.null_words.iter().cloned());
            self.unclear_words = used.chain([DUMP_NULL.to_owned()]).collect();
        }
    }

    /// Fails if a dump of PostgreSQL or MySQL may have escapes in its text, and notes unnamed fields that are left out.
    fn check_text_columns(&mut self, names: &[String], sample: &[&Record]) -> Result<(), String> {
        for index in
            (0..names.len()).filter(|index| names[*index].is_empty() && self.targets[*index] == Target::Skipped)
        {
            let is_filled = |cell: &Cell| cell.kind != CellKind::Missing && !cell.text.trim().is_empty();
            if sample.iter().any(|record| record.cells.get(index).is_some_and(is_filled)) {
                self.decisions.push(format!("field {} is not imported, because it has no name", index + 1));
            }
        }
        let is_dump = self.options.null == DUMP_NULL
            || self.styles.iter().any(|style| style.null_words.iter().any(|word| word == DUMP_NULL));
        let has_escape = |(_, cell): &(u64, &Cell)| {
            cell.is_bare && ["\\t", "\\n", "\\r", "\\\\"].iter().any(|escape| cell.text.contains(escape))
        };
        for (index, field) in
            self.table.fields.iter().enumerate().filter(|_| is_dump && !self.options.spelling.unescapes)
        {
            let Some((line, _)) = self.cells_of(index, sample).into_iter().find(has_escape) else { continue };
            if !self.options.has_null {
                return Err(format!(
                    ":{line}: {}: the backslashes can be escapes, because the file has \\N for null. For a dump of PostgreSQL or MySQL, set \
                     NULL = '\\N' AND UNESCAPE = true. To keep the backslashes, set only NULL = '\\N'",
                    field.name
                ));
            }
            self.decisions
                .push(format!("{}: backslashes are kept. If they are escapes, set UNESCAPE = true", field.name));
        }
        Ok(())
    }

    /// One value for each field, which is unset if the record does not have the field. The error is the reason for rejecting it.
    pub fn convert(&mut self, record: &Record, names: &[String]) -> Result<Vec<Value>, String> {
        self.follow_names(names);
        match &record.problem {
            Some(problem) => Err(problem.clone()),
            None => {
                self.values(record, names).map_err(|(Problem::Invalid(reason) | Problem::Ambiguous(reason))| reason)
            }
        }
    }

    fn values(&mut self, record: &Record, names: &[String]) -> Result<Vec<Value>, Problem> {
        // A statement also takes a timestamp and a TTL.
        let mut values = Vec::with_capacity(self.width() + 2);
        values.resize(self.width(), Value::Unset);
        for ((cell, target), name) in record.cells.iter().zip(&self.targets).zip(names) {
            let index = match (cell.kind, target) {
                (CellKind::Missing, _) | (_, Target::Skipped) => continue,
                (_, Target::Unknown) => return Err(Problem::Invalid(self.unknown(name))),
                (_, Target::Field(index)) => *index,
            };
            let field = &self.table.fields[index];
            let is_text = matches!(field.cql_type, CqlType::Text | CqlType::Ascii);
            let value =
                if is_text && cell.is_bare && cell.kind == CellKind::Text && self.unclear_words.contains(&cell.text) {
                    Err(unclear_null(&cell.text))
                } else {
                    self.styles[index].read(cell)
                };
            values[index] = value.map_err(|problem| match problem {
                Problem::Invalid(reason) => Problem::Invalid(format!("{}: {reason}", field.name)),
                Problem::Ambiguous(reason) => {
                    let option = FOR_COLUMNS.iter().find(|option| reason.contains(**option));
                    let hint =
                        option.map(|option| format!(". For this column alone, write {option}({})", field.selector));
                    Problem::Ambiguous(format!("{}: {reason}{}", field.name, hint.unwrap_or_default()))
                }
            })?;
        }
        Ok(values)
    }
}
