//! Finds the type that keeps every value of a column. In doubt, that is text.

use std::collections::BTreeSet;
use std::ops::Range;

use starling_driver::{CqlType, Value};

use crate::copy::read::{Cell, CellKind, Source};
use crate::copy::style::{Marks, Style};
use crate::values::{Problem, Spelling, accounting_negative, decimal_mark_of, has_sub_milliseconds, is_null_word};

/// The first of these that keeps all values of a column is its type.
const TYPES: [CqlType; 10] = [
    CqlType::Int,
    CqlType::BigInt,
    CqlType::Varint,
    CqlType::Double,
    CqlType::Decimal,
    CqlType::Boolean,
    CqlType::Uuid,
    CqlType::Date,
    CqlType::Timestamp,
    CqlType::Time,
];
/// The years 1800 to 2199, in milliseconds since 1970. Outside them, `1234-5-6` is more likely a code than a date.
const LIKELY_MOMENTS: Range<i64> = -5_364_662_400_000..7_258_118_400_000;
const ID_WORDS: [&str; 7] = ["id", "no", "nr", "number", "code", "key", "year"];
const TRUTH_WORDS: [[&str; 2]; 5] =
    [["false", "true"], ["no", "yes"], ["falsch", "wahr"], ["faux", "vrai"], ["falso", "verdadero"]];

/// A type that has kept all values so far.
struct Candidate {
    style: Style,
    has_values: bool,
    /// The different numbers of digits after the decimal mark.
    scales: BTreeSet<usize>,
    /// Whether a number has a last zero that a double would lose, as `1.10` has.
    has_last_zero: bool,
    /// The decimal marks that the numbers prove.
    marks: BTreeSet<char>,
    /// The words of a boolean column, in lower case.
    words: BTreeSet<String>,
    /// Whether a whole number has decimals, as `1001.0` has.
    has_zero_fraction: bool,
    /// The first whole number with marks between its thousands, and that mark.
    grouped: Option<(String, char)>,
    /// Whether an option says what the marks in numbers mean.
    is_told: bool,
}

/// The types that still fit one field of a file, after the rows that were read so far.
pub(super) struct Profile {
    candidates: Vec<Candidate>,
    is_declared: bool,
    /// Whether the file tells strings from numbers.
    has_types: bool,
    pub has_values: bool,
    /// The fields without quotes that would be null in a column that is not text.
    pub bare_null_words: BTreeSet<String>,
    /// Why the column is text although it may be something else.
    pub doubt: Option<String>,
    /// The number of digits after the comma in each value so far, if all values can be lists of whole numbers.
    list_scales: Option<BTreeSet<usize>>,
}

impl Profile {
    pub fn new(declared: Option<CqlType>, source: &dyn Source, spelling: &Spelling, sample: &[&Cell]) -> Profile {
        let (has_types, is_told) = (source.has_types(), spelling.decimal_mark.or(spelling.thousands_mark).is_some());
        let list_scales = (source.doubts_comma() && !is_told).then(BTreeSet::new);
        let is_declared = declared.is_some();
        let types = declared.map_or(TYPES.to_vec(), |declared| vec![declared]);
        let candidate = |cql_type: &CqlType| Candidate {
            style: Style::learn(cql_type, spelling.clone(), Marks::default(), sample),
            has_values: false,
            scales: BTreeSet::new(),
            has_last_zero: false,
            marks: BTreeSet::new(),
            words: BTreeSet::new(),
            has_zero_fraction: false,
            grouped: None,
            is_told,
        };
        let candidates = types.iter().map(candidate).collect();
        Profile {
            candidates,
            is_declared,
            has_types,
            has_values: false,
            bare_null_words: BTreeSet::new(),
            doubt: None,
            list_scales,
        }
    }

    pub fn add(&mut self, cell: &Cell) {
        if matches!(cell.kind, CellKind::Missing | CellKind::Null) {
            return;
        }
        let text = cell.text.trim();
        self.has_values |= !text.is_empty();
        if cell.is_bare && !text.is_empty() && is_null_word(text) {
            self.bare_null_words.insert(text.to_owned());
        }
        if !text.is_empty() && !is_null_word(text) {
            self.list_scales.take_if(|_| self.candidates.is_empty() || !text.split(',').all(is_plain_integer));
            self.list_scales
                .iter_mut()
                .for_each(|scales| _ = scales.insert(text.split_once(',').map_or(0, |(_, rest)| rest.len())));
        }
        let is_string = self.has_types && cell.kind == CellKind::Text;
        self.candidates.retain_mut(|candidate| match candidate.style.read(cell) {
            Ok(value) if self.is_declared => {
                let cql_type = &candidate.style.cql_type;
                value.encode(cql_type).is_ok() && !(*cql_type == CqlType::Timestamp && has_sub_milliseconds(text))
            }
            Ok(Value::Null) => !is_string,
            Ok(value) => candidate.keeps(cell, &value, is_string),
            Err(Problem::Ambiguous(problem)) => {
                // A whole number is more likely a number than a timestamp, so that is no doubt.
                self.doubt = self.doubt.take().or(text.parse::<i64>().is_err().then_some(problem));
                false
            }
            Err(Problem::Invalid(_)) => false,
        });
    }

    /// Gives up the numeric types if values such as `2,4` may be lists. Two or more decimals in every value, as in prices, are no doubt.
    pub fn finish(&mut self) {
        let are_lists = self.list_scales.as_ref().is_some_and(|scales| scales.len() > 1 || scales.contains(&1));
        if are_lists && self.choose().0.is_numeric() {
            self.candidates.clear();
            self.doubt = Some("its values may be lists; if they are numbers, set DECIMALSEP = ','".to_owned());
        }
        let grouped = self.candidates.iter().find_map(|candidate| candidate.grouped.as_ref());
        let doubt = grouped.map(|(text, mark)| {
            format!("if {text} is a number, set THOUSANDSSEP = '{}'", mark.to_string().replace('\'', "''"))
        });
        let has_versions =
            self.candidates.iter().any(|candidate| candidate.has_last_zero && candidate.scales.len() > 1);
        let versions = "its numbers may be versions, such as 1.1 and 1.10; if they are amounts, create the table with a decimal column";
        self.doubt = self.doubt.take().or(doubt).or(has_versions.then(|| versions.to_owned()));
    }

    /// The integer type that keeps a column of numbers such as `1001.0`, which programs write for ids that they hold as floats.
    /// Such numbers are amounts, unless the column's header says that they are ids.
    pub fn whole_type(&self, header: &str) -> Option<CqlType> {
        if !names_ids(header) {
            return None;
        }
        let whole = self.candidates.iter().find(|candidate| candidate.has_zero_fraction)?;
        matches!(self.choose().0, CqlType::Double | CqlType::Decimal).then(|| whole.style.cql_type.clone())
    }

    /// The type, and the word for null that the column uses with it.
    pub fn choose(&self) -> (CqlType, Option<&String>) {
        let chosen =
            self.candidates.iter().find(|candidate| self.is_declared || candidate.is_convincing(self.has_types));
        chosen.map_or((CqlType::Text, None), |chosen| (chosen.style.cql_type.clone(), chosen.style.null_words.first()))
    }
}

/// Whether a header such as `order_no` or `CustomerID` has a word for an identifier.
fn names_ids(header: &str) -> bool {
    let is_id = |word: &str| {
        ID_WORDS.iter().any(|known| word.eq_ignore_ascii_case(known))
            || ["ID", "Id"]
                .iter()
                .any(|id| word.strip_suffix(id).is_some_and(|rest| rest.ends_with(char::is_lowercase)))
    };
    header.split(|c: char| !c.is_alphanumeric()).any(is_id)
}

/// Whether digits are written as a program writes a number. Codes have a plus or leading zeros.
fn is_plain_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) && (!digits.starts_with('0') || text == "0")
}

/// The digits of a number without its exponent, and without zeros at both ends.
fn significant_digits(number: &str) -> String {
    let digits: String = number.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

impl Candidate {
    /// Whether an export of `value` says all that the cell has said.
    fn keeps(&mut self, cell: &Cell, value: &Value, is_string: bool) -> bool {
        let text = cell.text.trim();
        self.has_values = true;
        match value {
            Value::Uuid(_) => text.len() == 36,
            Value::Date(days) => {
                !text.contains(':') && is_likely_date(text, (i64::from(*days) - (1 << 31)) * 86_400_000)
            }
            Value::Timestamp(milliseconds) => is_likely_date(text, *milliseconds) && !has_sub_milliseconds(text),
            // `12:30` can be a score or a length of time.
            Value::Time(_) => text.matches(':').count() == 2 || text.ends_with(['m', 'M']),
            // `(0.5)` can be a remark, and `5-` the start of a range.
            _ if is_string || accounting_negative(text).is_some() => false,
            Value::Int(_) | Value::BigInt(_) => self.keeps_integer(cell),
            Value::Varint(_) => cell.kind == CellKind::Exact && is_plain_integer(text),
            Value::Double(number) if !number.is_finite() => true,
            Value::Double(_) | Value::Decimal(_) => self.keeps_fraction(cell, value),
            Value::Boolean(_) => {
                self.words.insert(text.to_lowercase());
                TRUTH_WORDS.iter().any(|pair| self.words.iter().all(|word| pair.contains(&word.as_str())))
            }
            _ => false,
        }
    }

    fn keeps_integer(&mut self, cell: &Cell) -> bool {
        let text = cell.text.trim();
        let is_plain = cell.kind == CellKind::Exact || is_plain_integer(text);
        let plain = if is_plain { Ok(Some(text.into())) } else { self.style.spelling.plain_number(text, true) };
        let Ok(Some(plain)) = plain else { return false };
        let (whole, zeros) = plain.split_once('.').map_or((&plain[..], None), |(whole, zeros)| (whole, Some(zeros)));
        let marks = Vec::from_iter(text.trim_start_matches(['-', '\u{2212}']).matches(|c: char| !c.is_ascii_digit()));
        if self.grouped.is_none() && marks.len() > usize::from(zeros.is_some()) {
            self.grouped = marks[0].chars().next().map(|mark| (text.to_owned(), mark));
        }
        self.has_zero_fraction |= zeros.is_some();
        is_plain_integer(whole) && zeros != Some("")
    }

    /// Whether an option says that the marks within whole numbers separate thousands. Phone numbers, addresses and lists have
    /// the same groups, so the values alone prove nothing.
    fn are_groups_thousands(&self) -> bool {
        self.grouped.as_ref().is_none_or(|(_, mark)| match mark {
            _ if self.style.spelling.thousands_mark == Some(*mark) => true,
            '.' | ',' => self.is_told,
            _ => false,
        })
    }

    fn keeps_fraction(&mut self, cell: &Cell, value: &Value) -> bool {
        let (text, is_exact) = (cell.text.trim(), cell.kind == CellKind::Exact);
        let plain = if is_exact { Ok(Some(text.into())) } else { self.style.spelling.plain_number(text, false) };
        // `1.100.200` beside `1.5` is a version.
        self.marks.extend(decimal_mark_of(text));
        let (Ok(Some(plain)), 0..=1) = (plain, self.marks.len()) else { return false };
        let (digits, exponent) = plain.split_once(['e', 'E']).unwrap_or((&plain, ""));
        let (whole, fraction) =
            digits.split_once('.').map_or((digits, None), |(whole, fraction)| (whole, Some(fraction)));
        // A plus begins an amount such as `+5.00`, but also a phone number such as `+49.301234567`.
        let whole = whole.strip_prefix('+').filter(|_| fraction.is_some_and(|cents| cents.len() == 2)).unwrap_or(whole);
        // `1E5` is a code as often as it is a number, and `1.` is a rank.
        let is_code =
            !exponent.is_empty() && fraction.is_none() && !exponent.starts_with(['+', '-']) || fraction == Some("");
        if !(is_plain_integer(whole) || ["-0", "", "-"].contains(&whole) && fraction.is_some()) || is_code && !is_exact
        {
            return false;
        }
        self.scales.extend(fraction.map(str::len).or((!exponent.is_empty()).then_some(0)));
        self.has_last_zero |=
            exponent.is_empty() && fraction.is_some_and(|fraction| fraction.len() > 1 && fraction.ends_with('0'));
        match value {
            Value::Double(number) => {
                !self.has_last_zero && significant_digits(&plain) == significant_digits(&format!("{number:e}"))
            }
            _ => true,
        }
    }

    /// Whether the values as a whole are of this type.
    fn is_convincing(&self, has_types: bool) -> bool {
        let is_likely = match self.style.cql_type {
            CqlType::Int | CqlType::BigInt => !self.has_zero_fraction && self.are_groups_thousands(),
            // Without any fraction, these are phone numbers, IP addresses or long identifiers.
            CqlType::Double => !self.scales.is_empty(),
            // `1.1` beside `1.10` are versions.
            CqlType::Decimal => !self.scales.is_empty() && (has_types || !self.has_last_zero || self.scales.len() == 1),
            // `NO` alone is Norway.
            CqlType::Boolean => {
                self.words.len() == 2 || self.words.iter().all(|word| TRUTH_WORDS[0].contains(&word.as_str()))
            }
            _ => true,
        };
        is_likely && self.has_values && self.style.null_words.len() <= 1
    }
}

fn is_likely_date(text: &str, milliseconds: i64) -> bool {
    match text.as_bytes() {
        [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, ..] => true,
        // Versions are often named by a year.
        [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'.', ..] => false,
        _ => text.parse::<i64>().is_err() && LIKELY_MOMENTS.contains(&milliseconds),
    }
}
