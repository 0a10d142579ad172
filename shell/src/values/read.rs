//! Reads a value of a known type from the text of a field.

use std::borrow::Cow;

use starling_cql_lite::literal::{LiteralKind, NUMBER_LENGTH_MAX, literal_to_wire};
use starling_driver::{CqlType, Uuid, Value};

use super::dates::DateOrder;
use super::{EMPTY_VALUE, FORMULA_STARTS};

/// What programs write for a missing number or date. In a text column these are text.
const NULL_WORDS: [&str; 9] = ["", "null", "na", "n/a", "#n/a", "\\n", "none", "nat", "nan"];

/// Why a text is not a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Problem {
    Invalid(String),
    /// It can be read in several ways. The message names the option that decides.
    Ambiguous(String),
}

/// How a column of a file spells its values, as far as that is known.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spelling {
    pub decimal_mark: Option<char>,
    /// A further character that separates thousands.
    pub thousands_mark: Option<char>,
    /// Whether `1.234` may mean 1234, as it may in a file with semicolons.
    pub doubts_point: bool,
    pub date_order: Option<DateOrder>,
    /// Whether the column has dates of both orders, so that `01.02.2024` is unclear too.
    pub doubts_order: bool,
    /// Whether a number of the column has shown that its timestamps count milliseconds.
    pub counts_milliseconds: bool,
    pub datetime_format: Option<String>,
    /// Further words for true and for false.
    pub booleans: Option<[String; 2]>,
    /// Whether the apostrophe that keeps a formula as text is removed.
    pub removes_guards: bool,
    /// Whether `\n`, `\\` and the like in text stand for the characters that cqlsh has replaced with them.
    pub unescapes: bool,
}

/// The truth value that a word stands for. Spreadsheets translate TRUE and FALSE.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" | "wahr" | "vrai" | "verdadero" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" | "falsch" | "faux" | "falso" => Some(false),
        _ => None,
    }
}

/// Whether a text stands for null in a column that is not text.
pub(crate) fn is_null_word(text: &str) -> bool {
    let text = text.trim();
    NULL_WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

pub(super) fn invalid(text: &str, cql_type: &CqlType) -> Problem {
    let cut = text.floor_char_boundary(60);
    Problem::Invalid(format!(
        "'{}{}' is not a valid {cql_type}",
        &text[..cut],
        if cut < text.len() { "..." } else { "" }
    ))
}

/// Reads text by the rules for a literal in a statement.
pub(super) fn literal(kind: LiteralKind, text: &str, cql_type: &CqlType) -> Option<Value> {
    Value::decode(cql_type, Some(&literal_to_wire(kind, text, cql_type).ok()?)).ok()
}

impl Spelling {
    /// For the numbers of JSON and Parquet, and for the elements of collections: they have one spelling everywhere.
    pub fn exact() -> Spelling {
        Spelling { decimal_mark: Some('.'), ..Spelling::default() }
    }

    /// Reads a whole field.
    pub fn field(&self, text: &str, cql_type: &CqlType) -> Result<Value, Problem> {
        match cql_type {
            CqlType::Text | CqlType::Ascii => {
                let unguarded =
                    text.strip_prefix('\'').filter(|rest| self.removes_guards && rest.starts_with(FORMULA_STARTS));
                self.value(unguarded.unwrap_or(text), cql_type)
            }
            _ => self
                .value(text, cql_type)
                .or_else(|problem| if is_null_word(text) { Ok(Value::Null) } else { Err(problem) }),
        }
    }

    /// Reads a value that is not null.
    pub(super) fn value(&self, whole: &str, cql_type: &CqlType) -> Result<Value, Problem> {
        use CqlType as T;
        let text = whole.trim();
        let value = match cql_type.unfrozen() {
            T::Ascii if !whole.is_ascii() => None,
            T::Text | T::Ascii => Some(Value::Text(if self.unescapes { unescape(whole) } else { whole.to_owned() })),
            T::List(_) | T::Set(_) | T::Map(..) | T::Tuple(_) | T::Vector(..) | T::Udt { .. } => {
                return super::composite::read(text, cql_type, self);
            }
            T::Blob | T::Custom(_) => {
                let digits = text.strip_prefix("\\x").unwrap_or(text);
                literal(LiteralKind::Hex, digits, &T::Blob).filter(|_| !text.is_empty())
            }
            _ if text == EMPTY_VALUE => Value::decode(cql_type, Some(&[])).ok(),
            _ if text.is_empty() || text.len() > NUMBER_LENGTH_MAX => None,
            T::Timestamp | T::Date | T::Time => self.moment(text, cql_type)?,
            T::Boolean => {
                let named = self
                    .booleans
                    .as_ref()
                    .and_then(|words| words.iter().position(|word| word.eq_ignore_ascii_case(text)));
                named.map(|index| index == 0).or_else(|| boolean(text)).map(Value::Boolean)
            }
            T::Uuid | T::TimeUuid => {
                let id = Uuid::try_parse(text.trim_start_matches("0x")).ok();
                id.filter(|id| *cql_type == T::Uuid || id.get_version_num() == 1).map(Value::Uuid)
            }
            T::Inet => text.parse().ok().map(Value::Inet),
            T::Duration => literal(LiteralKind::Duration, text, cql_type),
            T::Float | T::Double | T::Decimal => {
                self.plain_number(text, false)?.and_then(|text| fraction(&text, cql_type))
            }
            _ => self.plain_number(text, true)?.and_then(|text| integer(text, cql_type)),
        };
        value.ok_or_else(|| invalid(whole, cql_type))
    }
}

fn integer(text: Cow<'_, str>, cql_type: &CqlType) -> Option<Value> {
    // Programs that keep numbers as floats write 12.0.
    let text = match text.split_once('.') {
        Some((whole, zeros)) if zeros.bytes().all(|digit| digit == b'0') => whole,
        _ => &text,
    };
    match cql_type {
        CqlType::TinyInt => text.parse().ok().map(Value::TinyInt),
        CqlType::SmallInt => text.parse().ok().map(Value::SmallInt),
        CqlType::Int => text.parse().ok().map(Value::Int),
        CqlType::Varint => text.parse().ok().map(Value::Varint),
        _ => text.parse().ok().map(Value::BigInt),
    }
}

fn fraction(text: &str, cql_type: &CqlType) -> Option<Value> {
    // A number that is too large must not turn into infinity.
    let may_be_infinite = !text.contains(|c: char| c.is_ascii_digit());
    match cql_type {
        CqlType::Float => {
            text.parse().ok().filter(|number: &f32| number.is_finite() || may_be_infinite).map(Value::Float)
        }
        CqlType::Double => {
            text.parse().ok().filter(|number: &f64| number.is_finite() || may_be_infinite).map(Value::Double)
        }
        _ => text.parse().ok().map(Value::Decimal),
    }
}

/// Undoes what cqlsh does to text before it writes CSV.
fn unescape(mut text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    while let Some((before, after)) = text.split_once('\\') {
        let code = || after.get(1..3).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let (character, length) = match after.as_bytes().first() {
            Some(b'\\') => ('\\', 1),
            Some(b'n') => ('\n', 1),
            Some(b'r') => ('\r', 1),
            Some(b't') => ('\t', 1),
            Some(b'x') => code().map_or(('\\', 0), |code| (char::from(code), 3)),
            _ => ('\\', 0),
        };
        plain.push_str(before);
        plain.push(character);
        text = &after[length..];
    }
    plain + text
}
