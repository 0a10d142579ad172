//! Proposes a table that holds a file without loss. It reads the file once for the types, and once more for the key.

mod column;
mod key;
mod units;

use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use indicatif::ProgressBar;
use starling_driver::CqlType;
use tempfile::NamedTempFile;

use super::import::convert::Converter;
use super::import::files;
use super::options::Options;
use super::read::{self, Cell, Origin, Record, Source, spare_name};
use super::style::Marks;
use super::table::{Field, GENERATED_KEY, Role, Table, loosely};
use super::{progress_bar, rows_text};
use crate::input::UntilMarker;
use crate::language::quoted;
use crate::values::Spelling;
use column::Profile;
use key::KeySearch;

/// A source, the first records that were read from it, and the bar that shows its progress.
type Opened<'a> = (Box<dyn Source + 'a>, Vec<Record>, ProgressBar);

/// Input that can be read several times.
pub(super) enum Input {
    File(PathBuf),
    Stdin(NamedTempFile),
}

impl Input {
    /// The file at `path`, or else a copy of the standard input. `data` is the standard input if a script is read from it.
    pub fn new(path: Option<&str>, data: Option<&mut dyn Read>) -> Result<Input, String> {
        if let Some(path) = path {
            return match <[PathBuf; 1]>::try_from(files(path)?) {
                Ok([file]) if file.is_file() => Ok(Input::File(file)),
                _ => Err(format!("{path}: a table can be proposed only for one regular file, or for STDIN")),
            };
        }
        let stored = NamedTempFile::new().and_then(|mut file| {
            match data {
                Some(data) => io::copy(data, &mut file),
                None if io::stdin().is_terminal() => {
                    eprintln!("Enter the rows, and then \\. on a line of its own.");
                    io::copy(&mut UntilMarker::new(io::stdin().lock()), &mut file)
                }
                None => io::copy(&mut io::stdin(), &mut file),
            }?;
            Ok(Input::Stdin(file))
        });
        stored.map_err(|error| format!("the standard input cannot be stored in a temporary file: {error}"))
    }

    pub fn origin(&self) -> Origin<'_> {
        match self {
            Input::File(path) => Origin::File(path),
            Input::Stdin(file) => Origin::StoredStdin(file.path()),
        }
    }

    /// A name for the table, from the name of the file.
    pub fn table_name(&self) -> String {
        let stem = if let Input::File(path) = self {
            path.file_name().and_then(|name| name.to_str()?.split('.').next())
        } else {
            None
        };
        let name: String = identifier(stem.unwrap_or_default())
            .chars()
            .filter(|c| c.is_ascii_alphanumeric() || *c == '_')
            .take(48)
            .collect();
        if name.is_empty() { "data".to_owned() } else { name }
    }

    fn open(&self, options: &Options, table: Option<&Table>) -> Result<Opened<'_>, String> {
        let bar = progress_bar(None);
        bar.set_message("choosing the types and the key");
        let mut source = read::open(self.origin(), options, table, &bar)?;
        let sample = read::sample(source.as_mut())?;
        Ok((source, sample, bar))
    }
}

pub(super) struct Proposal {
    /// The columns in the order of the file, after a generated key.
    pub table: Table,
    /// The comments that are printed below the CREATE TABLE, one line for each.
    pub remarks: Vec<String>,
    /// The decisions about the file's format, such as its header.
    pub decisions: Vec<String>,
}

impl Proposal {
    pub fn of(input: &Input, options: &Options) -> Result<Proposal, String> {
        let (mut proposal, key_types) = Proposal::with_types(input, options)?;
        // A column of numbers such as `1001.0` becomes an integer only if that makes it a part of the key.
        let as_keys =
            proposal.table.fields.iter().zip(key_types).map(|(own, key_type)| field(own.name.clone(), key_type));
        let keyed = Table { fields: as_keys.collect(), ..Table::default() };
        let (rows, key_length) = find_key(input, options, &keyed)?;
        let fields = &mut proposal.table.fields;
        for (own, key) in fields.iter_mut().zip(keyed.fields).take(key_length.unwrap_or(0)) {
            if own.cql_type != key.cql_type {
                proposal.remarks.push(format!("{} is {}, because all its decimals are 0.", key.name, key.cql_type));
                *own = key;
            }
        }
        let remark = match key_length {
            Some(length) => {
                fields[..length].iter_mut().for_each(|field| field.role = Role::Clustering);
                format!("The types and the key fit all {}. Choose the key by your queries.", rows_text(rows))
            }
            None => {
                let name = free_name(GENERATED_KEY, fields);
                fields.insert(0, field(name.clone(), CqlType::Uuid));
                format!("The types fit all {}. The first columns are no key, so COPY fills {name}.", rows_text(rows))
            }
        };
        fields[0].role = Role::PartitionKey;
        proposal.remarks.insert(0, remark);
        Ok(proposal)
    }

    /// Also returns the type that each column would have as a part of the key.
    fn with_types(input: &Input, options: &Options) -> Result<(Proposal, Vec<CqlType>), String> {
        let (mut source, sample, _bar) = input.open(options, None)?;
        let clean: Vec<&Record> =
            sample.iter().skip(options.skipped_rows as usize).filter(|record| record.problem.is_none()).collect();
        let doubts_point = source.doubts_point() || Marks::of(clean.iter().flat_map(|record| &record.cells)).has_comma;
        let units = units::check(&clean, source.as_ref(), options)
            .map_err(|problem| format!("{}: {problem}", input.origin().name()))?;
        let (mut profiles, mut key_types) = (Vec::<Profile>::new(), Vec::new());
        let malformed = for_each_record(source.as_mut(), &sample, options, |record, source| {
            for index in profiles.len()..source.names().len() {
                let cells: Vec<&Cell> = clean.iter().filter_map(|record| record.cells.get(index)).collect();
                let spelling = Spelling { doubts_point, ..options.spelling_of(&source.names()[index]).clone() };
                profiles.push(Profile::new(source.declared_type(index), source, &spelling, &cells));
            }
            profiles.iter_mut().zip(&record.cells).for_each(|(profile, cell)| profile.add(cell));
        })?;
        profiles.iter_mut().for_each(Profile::finish);
        let mut proposal =
            Proposal { table: Table::default(), remarks: Vec::from_iter(units), decisions: source.take_decisions() };
        proposal
            .remarks
            .extend((malformed > 0).then(|| format!("An import will reject {} as malformed.", rows_text(malformed))));
        let names = source.names();
        let is_wanted = |index: &usize| {
            !options.skips(&names[*index], names) && (!names[*index].is_empty() || profiles[*index].has_values)
        };
        let wanted: Vec<usize> = (0..profiles.len()).filter(is_wanted).collect();
        let texts = wanted.iter().map(|index| &profiles[*index]).filter(|profile| profile.choose().0 == CqlType::Text);
        let words_in_text: Vec<&String> =
            texts.flat_map(|profile| &profile.bare_null_words).filter(|_| !options.has_null).collect();
        for index in wanted {
            let name = column_name(names, index);
            let (cql_type, doubt) = match profiles[index].choose() {
                (_, Some(word)) if words_in_text.contains(&word) => {
                    (CqlType::Text, Some(format!("if {word} means null, set NULL = '{word}'")))
                }
                (CqlType::Text, _) => (CqlType::Text, profiles[index].doubt.clone()),
                (other, _) => (other, None),
            };
            proposal.remarks.extend(doubt.map(|doubt| format!("{name} is text, to lose nothing: {doubt}.")));
            key_types.push(
                profiles[index]
                    .whole_type(&names[index])
                    .filter(|_| cql_type.is_numeric())
                    .unwrap_or_else(|| cql_type.clone()),
            );
            proposal.table.fields.push(field(name, cql_type));
        }
        if proposal.table.fields.is_empty() {
            return Err("the file has no header with rows under it, so no table can be proposed".to_owned());
        }
        Ok((proposal, key_types))
    }

    /// The CREATE TABLE for a table with this name, which is quoted already.
    pub fn statement(&self, name: &str) -> String {
        let fields = &self.table.fields;
        let columns: String =
            fields.iter().map(|field| format!("    {} {},\n", field.selector, field.cql_type)).collect();
        let key: Vec<&str> =
            fields.iter().filter(|field| field.role.is_key()).map(|field| field.selector.as_str()).collect();
        format!("CREATE TABLE {name} (\n{columns}    PRIMARY KEY ({})\n);", key.join(", "))
    }

    pub fn print(&self, name: &str) {
        say!("{}", self.statement(name));
        self.remarks.iter().for_each(|remark| say!("-- {}", remark.replace(char::is_control, "?")));
    }
}

/// Calls `visit` with each well-formed record that the options select. `sample` has the records that were read already.
/// Returns the number of malformed records.
fn for_each_record(
    source: &mut dyn Source,
    sample: &[Record],
    options: &Options,
    mut visit: impl FnMut(&Record, &dyn Source),
) -> Result<u64, String> {
    let mut malformed = 0;
    let (end, mut next) =
        (options.rows_max.map_or(u64::MAX, |rows| rows.saturating_add(options.skipped_rows)), Record::default());
    for number in 0..end {
        let record = match sample.get(number as usize) {
            Some(record) => record,
            None if source.read(&mut next)? => &next,
            None => break,
        };
        match record.problem {
            _ if number < options.skipped_rows => {}
            Some(_) => malformed += 1,
            None => visit(record, source),
        }
    }
    Ok(malformed)
}

/// Converts the rows as an import would. Returns their number, and how many of the first columns are a key.
fn find_key(input: &Input, options: &Options, table: &Table) -> Result<(u64, Option<usize>), String> {
    let (mut source, sample, _bar) = input.open(options, Some(table))?;
    let name = input.origin().name();
    let mut converter =
        Converter::new(table, options, source.as_ref(), &sample).map_err(|problem| format!("{name}{problem}"))?;
    let (mut rows, mut search) = (0, KeySearch::new(table.fields.len()));
    for_each_record(source.as_mut(), &sample, options, |record, source| {
        if let Ok(values) = converter.convert(record, source.names()) {
            search.add(&values);
            rows += 1;
        }
    })?;
    Ok((rows, search.length()))
}

fn field(name: String, cql_type: CqlType) -> Field {
    Field { selector: quoted(&name), name, role: Role::Regular, cql_type, is_open_list: false }
}

/// `name`, with a number if a field has it already.
fn free_name(name: &str, fields: &[Field]) -> String {
    let mut names = std::iter::once(name.to_owned()).chain((2..).map(|number: u64| format!("{name}_{number}")));
    names.find(|name| fields.iter().all(|field| loosely(&field.name) != loosely(name))).unwrap_or_default()
}

/// A name in lower case, with underscores for spaces and hyphens.
fn identifier(name: &str) -> String {
    name.trim().to_lowercase().replace(|c: char| c.is_whitespace() || c == '-', "_")
}

/// A name by which an import finds the column for a field. Fields with similar names keep their exact names.
fn column_name(names: &[String], index: usize) -> String {
    let name = spare_name(names, index).unwrap_or_else(|| names[index].clone());
    let has_rival = names.iter().any(|other| *other != name && loosely(other) == loosely(&name));
    if has_rival || loosely(&name).is_empty() { name } else { identifier(&name) }
}
