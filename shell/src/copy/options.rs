//! The options of COPY: those of cqlsh, and a few more.

use encoding_rs::{Encoding, UTF_8};

use super::FileFormat;
use super::statement::CopyStatement;
use super::table::loosely;
use crate::cqlshrc::Cqlshrc;
use crate::input::text::encoding_named;
use crate::language::suggest::nearest;
use crate::values::{DateOrder, Spelling, boolean, check_format};

const FOR_BOTH: &str = "BOOLSTYLE DATETIMEFORMAT DECIMALSEP DELIMITER ENCODING ESCAPE FORMAT HEADER KEEPTIMES MAXATTEMPTS \
    MAXREQUESTS NULL QUOTE REQUESTTIMEOUT RESUME SPREADSHEET";
const FOR_IMPORT: &str = "CHUNKSIZE CREATE DATEORDER ERRFILE INGESTRATE MAXBATCHSIZE MAXINSERTERRORS MAXPARSEERRORS MAXROWS SKIPCOLS \
    SHORTROWS SKIPNULLS SKIPROWS THOUSANDSSEP TTL UNESCAPE";
const FOR_EXPORT: &str = "BEGINTOKEN ENDTOKEN GZIP MAXOUTPUTSIZE PAGESIZE PAGETIMEOUT";
/// These can also be set for one column, as in `DECIMALSEP(price) = ','`.
pub(super) const FOR_COLUMNS: [&str; 5] = ["BOOLSTYLE", "DATEORDER", "DATETIMEFORMAT", "DECIMALSEP", "THOUSANDSSEP"];
/// The value of [`Options::quote`] for a file without quoting. UTF-8 never has this byte.
pub(super) const NO_QUOTE: u8 = 0xff;
/// These tune cqlsh's processes, or cut digits off numbers.
const WITHOUT_EFFECT: &str = "CHILDTIMEOUT DOUBLEPRECISION FLOATPRECISION MAXBACKOFFATTEMPTS MAXINFLIGHTMESSAGES \
    MAXPENDINGCHUNKS MINBATCHSIZE NUMPROCESSES PREPAREDSTATEMENTS RATEFILE REPORTFREQUENCY";

pub(crate) fn option_names(is_import: bool) -> impl Iterator<Item = &'static str> {
    FOR_BOTH.split(' ').chain(if is_import { FOR_IMPORT } else { FOR_EXPORT }.split(' '))
}

/// An option that is `None` has a default, or is found out from the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    pub format: Option<FileFormat>,
    pub encoding: Option<&'static Encoding>,
    pub is_gzipped: Option<bool>,
    pub has_header: Option<bool>,
    pub delimiter: Option<u8>,
    pub quote: Option<u8>,
    pub escape: Option<u8>,
    pub null: String,
    /// Whether `null` was set, and is not only the default.
    pub has_null: bool,
    pub spelling: Spelling,
    /// The columns that have options of their own.
    pub column_spellings: Vec<(String, Spelling)>,
    pub creates_table: bool,
    pub is_for_spreadsheets: bool,
    pub keeps_times: bool,
    pub resumes: bool,
    pub attempts_max: Option<u64>,
    pub requests_max: Option<u64>,
    pub timeout_ms: Option<u64>,
    pub chunk_rows: Option<u64>,
    pub batch_rows: Option<u64>,
    pub rows_per_second: Option<u64>,
    pub error_file: Option<String>,
    pub parse_errors_max: Option<u64>,
    pub insert_errors_max: Option<u64>,
    pub rows_max: Option<u64>,
    pub skipped_rows: u64,
    pub has_skipped_rows: bool,
    pub skipped_columns: Vec<String>,
    pub skips_nulls: bool,
    pub allows_short_rows: Option<bool>,
    pub ttl: Option<i32>,
    pub begin_token: Option<i64>,
    pub end_token: Option<i64>,
    pub file_rows_max: Option<u64>,
    pub page_rows: Option<u64>,
}

/// A timeout of at most a day, in milliseconds.
fn timeout_ms(seconds: u64) -> u64 {
    seconds.min(86_400) * 1_000
}

impl Options {
    /// The statement's options, over those in cqlshrc. `table` is `keyspace.name`.
    pub fn of(statement: &CopyStatement, table: &str, cqlshrc: &Cqlshrc) -> Result<Options, String> {
        let mut options = Options { insert_errors_max: Some(1_000), ..Options::default() };
        let direction = if statement.is_import { "copy-from" } else { "copy-to" };
        let applies = |name: &str| option_names(statement.is_import).any(|known| known.eq_ignore_ascii_case(name));
        for section in
            ["copy".to_owned(), direction.to_owned(), format!("copy:{table}"), format!("{direction}:{table}")]
        {
            for (name, value) in cqlshrc.section(&section).filter(|(name, _)| applies(name)) {
                options
                    .set(name, value)
                    .map_err(|problem| format!("{}: [{section}] {problem}", cqlshrc.path.display()))?;
            }
        }
        for (name, value) in statement.options.iter().filter(|(name, _)| !name.contains('(')) {
            let (name, shown) = (if name == "nullval" { "null" } else { name }, name.to_uppercase());
            if applies(name) {
                options.set(name, value)?;
            } else if WITHOUT_EFFECT.split(' ').chain(option_names(!statement.is_import)).any(|known| known == shown) {
                eprintln!("Note: {shown} has no effect here");
            } else {
                let meant =
                    nearest(name, option_names(statement.is_import)).map(|meant| format!(". Did you mean {meant}?"));
                return Err(format!("COPY has no option {shown}{}", meant.unwrap_or_default()));
            }
        }
        for (name, value) in &statement.options {
            if let Some((name, column)) = name.strip_suffix(')').and_then(|name| name.split_once('(')) {
                options.set_for_column(statement.is_import, column, name, value)?;
            }
        }
        if !statement.is_import && options.quote == Some(NO_QUOTE) {
            return Err("COPY TO needs a QUOTE, because a value may contain the delimiter".to_owned());
        }
        if !statement.is_import && options.encoding.is_some_and(|encoding| encoding != UTF_8) {
            return Err("COPY TO writes only UTF-8".to_owned());
        }
        if options
            .delimiter
            .is_some_and(|delimiter| [options.quote.or(Some(b'"')), options.escape].contains(&Some(delimiter)))
        {
            return Err("DELIMITER must differ from QUOTE and ESCAPE".to_owned());
        }
        Ok(options)
    }

    /// The spelling that the options set for a column.
    pub fn spelling_of(&self, column: &str) -> &Spelling {
        let own = self.column_spellings.iter().rfind(|(name, _)| loosely(name) == loosely(column));
        own.map_or(&self.spelling, |(_, spelling)| spelling)
    }

    /// Whether SKIPCOLS means the field `name`. If it has the exact name of one of the file's fields, it means no similar field.
    pub fn skips(&self, name: &str, all_names: &[String]) -> bool {
        let means =
            |skipped: &String| skipped == name || !all_names.contains(skipped) && loosely(skipped) == loosely(name);
        self.skipped_columns.iter().any(means)
    }

    fn set_for_column(&mut self, is_import: bool, column: &str, name: &str, value: &str) -> Result<(), String> {
        if !is_import || !FOR_COLUMNS.contains(&name.to_uppercase().as_str()) {
            return Err(format!(
                "only COPY FROM has options for one column, and only these: {}",
                FOR_COLUMNS.join(", ")
            ));
        }
        let mut own = Options { spelling: self.spelling_of(column).clone(), ..Options::default() };
        own.set(name, value)?;
        self.column_spellings.push((column.to_owned(), own.spelling));
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let wrong = |expected: &str| format!("{} takes {expected}, not '{value}'", name.to_uppercase());
        let flag = || boolean(value).ok_or_else(|| wrong("true or false"));
        let number = || value.parse::<i64>().map_err(|_| wrong("a whole number"));
        // As in cqlsh, a negative number means that there is no limit.
        let limit = || number().map(|number| u64::try_from(number).ok());
        let positive = || limit()?.filter(|number| *number > 0).map(Some).ok_or_else(|| wrong("a positive number"));
        let character = || match value.as_bytes() {
            b"\\t" => Ok(Some(b'\t')),
            [character] if !b"\r\n".contains(character) => Ok(Some(*character)),
            _ => Err(wrong("one ASCII character")),
        };
        let list =
            || value.split(',').map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect::<Vec<_>>();
        match name {
            "format" => {
                self.format = Some(FileFormat::named(value).ok_or_else(|| wrong("csv, json, jsonl or parquet"))?)
            }
            "encoding" => self.encoding = Some(encoding_named(value)?),
            "gzip" => self.is_gzipped = Some(flag()?),
            "header" => self.has_header = Some(flag()?),
            "delimiter" => self.delimiter = character()?,
            "quote" if value.is_empty() => self.quote = Some(NO_QUOTE),
            "quote" => self.quote = character()?,
            "escape" => self.escape = character()?,
            "null" => (self.null, self.has_null) = (value.to_owned(), true),
            "create" => self.creates_table = flag()?,
            "decimalsep" => self.spelling.decimal_mark = character()?.map(char::from),
            "thousandssep" => self.spelling.thousands_mark = value.chars().next(),
            "boolstyle" => {
                self.spelling.booleans = Some(list().try_into().map_err(|_| wrong("two words, as in 'yes,no'"))?)
            }
            "datetimeformat" => {
                let format = if value.contains('%') { value.to_owned() } else { value.to_lowercase() };
                check_format(&format)?;
                self.spelling.datetime_format = Some(format);
            }
            "dateorder" if value.eq_ignore_ascii_case("dmy") => self.spelling.date_order = Some(DateOrder::DayFirst),
            "dateorder" if value.eq_ignore_ascii_case("mdy") => self.spelling.date_order = Some(DateOrder::MonthFirst),
            "dateorder" => return Err(wrong("'DMY' or 'MDY'")),
            "unescape" => self.spelling.unescapes = flag()?,
            "spreadsheet" => (self.is_for_spreadsheets, self.spelling.removes_guards) = (flag()?, flag()?),
            "keeptimes" => self.keeps_times = flag()?,
            "resume" => self.resumes = flag()?,
            "maxattempts" => self.attempts_max = positive()?,
            "maxrequests" => self.requests_max = positive()?,
            "requesttimeout" | "pagetimeout" => self.timeout_ms = positive()?.map(timeout_ms),
            "chunksize" => self.chunk_rows = positive()?,
            "maxbatchsize" => self.batch_rows = positive()?,
            "ingestrate" => self.rows_per_second = positive()?,
            "errfile" => self.error_file = Some(value.to_owned()),
            "maxparseerrors" => self.parse_errors_max = limit()?,
            "maxinserterrors" => self.insert_errors_max = limit()?,
            "maxrows" => self.rows_max = limit()?,
            "skiprows" => (self.skipped_rows, self.has_skipped_rows) = (limit()?.unwrap_or(0), true),
            "skipcols" => self.skipped_columns = list(),
            "shortrows" => self.allows_short_rows = Some(flag()?),
            "skipnulls" => self.skips_nulls = flag()?,
            "ttl" => {
                self.ttl = limit()?.map(i32::try_from).transpose().map_err(|_| wrong("at most 630720000 seconds"))?
            }
            "begintoken" => self.begin_token = Some(number()?),
            "endtoken" => self.end_token = Some(number()?),
            "maxoutputsize" => self.file_rows_max = limit()?.filter(|rows| *rows > 0),
            "pagesize" => self.page_rows = positive()?,
            _ => return Err(format!("COPY has no option {}", name.to_uppercase())),
        }
        Ok(())
    }
}

#[test]
fn each_listed_option_is_known() {
    for name in option_names(true).chain(option_names(false)) {
        let result = Options::default().set(&name.to_lowercase(), "1");
        assert!(!result.is_err_and(|problem| problem.contains("no option")), "{name}");
    }
}
