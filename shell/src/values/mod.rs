//! CQL values as text in CSV and JSON. Whatever is written here is read back as the same value.

mod composite;
mod dates;
mod epochs;
mod numbers;
mod read;
mod write;

pub(crate) use dates::{DateOrder, check_format, has_sub_milliseconds, order_of};
pub(crate) use epochs::proves_milliseconds;
pub(crate) use numbers::{accounting_negative, decimal_mark_of, unsure_mark_of};
pub(crate) use read::{Problem, Spelling, boolean, is_null_word};
pub(crate) use write::{CsvStyle, write_json, write_json_object, write_json_string, write_scalar};

/// How CQL's "empty value" of zero bytes is written for a type such as int, where an empty field means null.
const EMPTY_VALUE: &str = "0x";

/// A spreadsheet takes text that begins with one of these for a formula. The apostrophe is what protects such text.
const FORMULA_STARTS: [char; 7] = ['=', '+', '-', '@', '\t', '\r', '\''];
