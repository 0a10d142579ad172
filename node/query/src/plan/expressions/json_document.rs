//! Reads JSON one level at a time and keeps numbers as they are written. `serde_json::Value` would round numbers beyond
//! 64 bits to a double, which loses digits of varints and decimals.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use starling_cql_lite::protocol::error::CqlError;

use crate::plan::errors::invalid;

/// Maximum size of a document in bytes: converted, it takes up to 32 times as much memory.
const DOCUMENT_BYTES_MAX: usize = 2 << 20;

/// The members of a JSON object, with their values still as text.
pub(crate) type Members<'a> = BTreeMap<String, &'a RawValue>;

/// A JSON value. The values inside an array or object are still text.
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    /// A number without a fraction or exponent, as written.
    Integer(&'a str),
    /// Any other number, as written.
    Fraction(&'a str),
    String(String),
    Array(Vec<&'a RawValue>),
    Object(Members<'a>),
}

impl<'a> Json<'a> {
    /// Parses a document.
    pub fn parse(text: &'a str) -> Result<Json<'a>, CqlError> {
        check_length(text)?;
        Json::of(serde_json::from_str(text).map_err(|error| malformed(text, &error))?)
    }

    /// Parses a value inside an array or object.
    pub fn of(raw: &'a RawValue) -> Result<Json<'a>, CqlError> {
        let text = raw.get();
        let parsed = match text.bytes().next() {
            Some(b'n') => Ok(Json::Null),
            Some(b't' | b'f') => Ok(Json::Bool(text == "true")),
            Some(b'"') => serde_json::from_str(text).map(Json::String),
            Some(b'[') => serde_json::from_str(text).map(Json::Array),
            Some(b'{') => serde_json::from_str(text).map(Json::Object),
            _ if text.contains(['.', 'e', 'E']) => Ok(Json::Fraction(text)),
            _ => Ok(Json::Integer(if text == "-0" { "0" } else { text })),
        };
        parsed.map_err(|error| malformed(text, &error))
    }

    /// The name of the value's kind in Cassandra's error messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "Boolean",
            Json::Integer(text) if text.parse::<i32>().is_ok() => "Integer",
            Json::Integer(text) if text.parse::<i64>().is_ok() => "Long",
            Json::Integer(_) => "BigInteger",
            Json::Fraction(_) => "Double",
            Json::String(_) => "String",
            Json::Array(_) => "ArrayList",
            Json::Object(_) => "LinkedHashMap",
        }
    }

    /// The beginning of the value for error messages, without the quotes of a string.
    pub fn shown(&self) -> String {
        let whole = match self {
            Json::Null => "null".to_owned(),
            Json::Bool(value) => value.to_string(),
            Json::Integer(text) | Json::Fraction(text) => (*text).to_owned(),
            Json::String(text) => text.clone(),
            Json::Array(items) => serde_json::to_string(items).unwrap_or_default(),
            Json::Object(members) => serde_json::to_string(members).unwrap_or_default(),
        };
        excerpt(&whole).to_owned()
    }
}

fn malformed(text: &str, error: &serde_json::Error) -> CqlError {
    invalid(format!("Could not decode JSON string '{}': {error}", excerpt(text)))
}

/// Refuses documents that are too long.
pub(crate) fn check_length(text: &str) -> Result<(), CqlError> {
    if text.len() > DOCUMENT_BYTES_MAX {
        return Err(invalid(format!(
            "A JSON document of {} bytes, at most {DOCUMENT_BYTES_MAX} are allowed",
            text.len()
        )));
    }
    Ok(())
}

/// The beginning of a text, for error messages.
pub(crate) fn excerpt(text: &str) -> &str {
    let end = text.char_indices().nth(200).map_or(text.len(), |(at, _)| at);
    text.get(..end).unwrap_or(text)
}

/// The name of a column or field for a JSON key: case-insensitive unless the key contains quotes.
pub(crate) fn column_name(name: &str) -> String {
    match name.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(exact) => exact.replace("\"\"", "\""),
        None => name.to_ascii_lowercase(),
    }
}
