//! Converts JSON to CQL values, by the same rules as Cassandra.

use std::cell::Cell;

use bytes::Bytes;
use serde_json::value::RawValue;
use starling_cql_lite::literal::{LiteralKind, literal_to_wire};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::ValueError;

use super::composite::{assemble, check_built};
use super::json_document::{Json, Members, column_name, excerpt};
use crate::plan::errors::invalid;

/// The state of the conversion of one document.
pub(crate) struct Conversion {
    /// The value of the timestamp `"now"`, in milliseconds since 1970.
    now_ms: i64,
    /// Bytes that the lengths of fields have taken so far. A field takes 4 bytes even if the document leaves it out.
    field_bytes: Cell<usize>,
}

impl Conversion {
    pub fn at(now_ms: i64) -> Self {
        Conversion { now_ms, field_bytes: Cell::new(0) }
    }

    fn count_fields(&self, fields: usize) -> Result<(), CqlError> {
        self.field_bytes.set(self.field_bytes.get() + 4 * fields);
        check_built(self.field_bytes.get())
    }
}

/// Evaluates `from_json` for a document.
pub(crate) fn from_json(cql_type: &CqlType, document: &str, now_ms: i64) -> Result<Option<Bytes>, CqlError> {
    to_wire(cql_type, &Json::parse(document)?, &Conversion::at(now_ms))
}

/// Converts a JSON value to wire format. A value that is made of other values may also be given as a string that contains
/// its JSON.
pub(crate) fn to_wire(cql_type: &CqlType, json: &Json<'_>, conversion: &Conversion) -> Result<Option<Bytes>, CqlError> {
    if matches!(json, Json::Null) {
        return Ok(None);
    }
    let cql_type = cql_type.unfrozen();
    let expected = |what: &str| invalid(format!("Expected {what}, but got a {}: {}", json.kind(), json.shown()));
    let elements = |element: &CqlType, items: &[&RawValue], what: &str| -> Result<Vec<Option<Bytes>>, CqlError> {
        items
            .iter()
            .map(|item| match to_wire(element, &Json::of(item)?, conversion)? {
                None => Err(invalid(format!("Invalid null element in {what}"))),
                value => Ok(value),
            })
            .collect()
    };
    if let Json::String(text) = json
        && !cql_type.inner_types().is_empty()
    {
        return match Json::parse(text)? {
            Json::String(_) => {
                Err(invalid(format!("Expected a document of type {cql_type}, but got {}", excerpt(text))))
            }
            parsed => to_wire(cql_type, &parsed, conversion),
        };
    }
    match (cql_type, json) {
        (CqlType::List(element), Json::Array(items)) => assemble(cql_type, elements(element, items, "list")?).map(Some),
        (CqlType::Set(element), Json::Array(items)) => assemble(cql_type, elements(element, items, "set")?).map(Some),
        (CqlType::Vector(element, dimension), Json::Array(items)) => {
            if items.len() != usize::from(*dimension) {
                return Err(invalid(format!("List had {} elements, but the vector has {dimension}", items.len())));
            }
            assemble(cql_type, elements(element, items, "vector")?).map(Some)
        }
        (CqlType::Tuple(types), Json::Array(items)) => {
            if items.len() > types.len() {
                return Err(invalid(format!(
                    "Tuple contains extra items (expected {}): {}",
                    types.len(),
                    json.shown()
                )));
            }
            conversion.count_fields(types.len())?;
            let fields: Result<Vec<_>, CqlError> =
                types.iter().zip(items).map(|(ty, item)| to_wire(ty, &Json::of(item)?, conversion)).collect();
            assemble(cql_type, fields?).map(Some)
        }
        (CqlType::Map(key, value), Json::Object(entries)) => {
            let mut parts = Vec::with_capacity(2 * entries.len());
            for (name, item) in entries {
                parts.push(map_key(key, name, conversion)?);
                match to_wire(value, &Json::of(item)?, conversion)? {
                    None => return Err(invalid("Invalid null value in map")),
                    value => parts.push(value),
                }
            }
            assemble(cql_type, parts).map(Some)
        }
        (CqlType::Udt { .. }, Json::Object(members)) => user_type(cql_type, members, conversion).map(Some),
        (CqlType::List(_) | CqlType::Vector(..), _) => Err(expected("a list")),
        (CqlType::Set(_), _) => Err(expected("a list (representing a set)")),
        (CqlType::Tuple(_), _) => Err(expected("a list representation of a tuple")),
        (CqlType::Map(..) | CqlType::Udt { .. }, _) => Err(expected("a map")),
        (CqlType::Timestamp, Json::String(text)) if is_now(text) => {
            Ok(Some(Bytes::copy_from_slice(&conversion.now_ms.to_be_bytes())))
        }
        _ => scalar(cql_type, json).map(Some),
    }
}

/// Converts an object to a user-defined type. A field that the object lacks is null.
fn user_type(cql_type: &CqlType, members: &Members<'_>, conversion: &Conversion) -> Result<Bytes, CqlError> {
    let fields = cql_type.fields().map_or(0, <[_]>::len);
    conversion.count_fields(fields)?;
    let mut values = vec![None; fields];
    for (key, item) in members {
        let name = column_name(key);
        let unknown = || invalid(format!("Unknown field '{name}' in value of user defined type {cql_type}"));
        let (position, field_type) = cql_type.field(&name).ok_or_else(unknown)?;
        values[position] = to_wire(field_type, &Json::of(item)?, conversion)?;
    }
    assemble(cql_type, values)
}

/// Whether a timestamp is that of its use.
pub(crate) fn is_now(text: &str) -> bool {
    text.eq_ignore_ascii_case("now")
}

/// Converts a map's key. JSON keys are strings; for other types the string contains JSON.
fn map_key(key: &CqlType, name: &str, conversion: &Conversion) -> Result<Option<Bytes>, CqlError> {
    match to_wire(key, &Json::String(name.to_owned()), conversion)? {
        None => Err(invalid("Invalid null key in map")),
        key => Ok(key),
    }
}

fn scalar(cql_type: &CqlType, json: &Json<'_>) -> Result<Bytes, CqlError> {
    use CqlType as T;
    let article = |name: &str| if name.starts_with(['a', 'i']) { "an" } else { "a" };
    let expected = |what: String| invalid(format!("Expected {what}, but got a {}: {}", json.kind(), json.shown()));
    let literal = |kind: LiteralKind, text: &str| {
        literal_to_wire(kind, text, cql_type).map_err(|error: ValueError| invalid(error.to_string()))
    };
    let name = cql_type.to_string();
    match (cql_type, json) {
        // SELECT JSON writes the empty value as "".
        (_, Json::String(text)) if text.is_empty() && *cql_type != T::Blob && cql_type.validate(&[]).is_ok() => {
            Ok(Bytes::new())
        }
        (T::Text, Json::String(text)) | (T::Ascii, Json::String(text)) => literal(LiteralKind::String, text),
        (T::Text, _) => Err(expected("a UTF-8 string".to_owned())),
        (T::Ascii, _) => Err(expected("an ascii string".to_owned())),
        (T::Boolean, Json::Bool(value)) => literal(LiteralKind::Boolean, &value.to_string()),
        (T::Boolean, Json::String(text)) => literal(LiteralKind::Boolean, text),
        (T::TinyInt | T::SmallInt | T::Int | T::BigInt | T::Counter | T::Varint, Json::String(text)) => {
            literal(LiteralKind::Integer, text)
        }
        (
            T::TinyInt | T::SmallInt | T::Int | T::BigInt | T::Counter | T::Varint | T::Timestamp,
            Json::Integer(text),
        ) => literal(LiteralKind::Integer, text),
        (T::Float | T::Double | T::Decimal, Json::Integer(text) | Json::Fraction(text)) => {
            literal(LiteralKind::Float, text)
        }
        (T::Float | T::Double | T::Decimal, Json::String(text)) => literal(LiteralKind::Float, text),
        (T::Timestamp | T::Date | T::Time | T::Inet, Json::String(text)) => literal(LiteralKind::String, text),
        (T::Uuid | T::TimeUuid, Json::String(text)) => literal(LiteralKind::Uuid, text),
        (T::Duration, Json::String(text)) => literal(LiteralKind::Duration, text),
        (T::Blob, Json::String(text)) if text.starts_with("0x") => literal(LiteralKind::Hex, text),
        (T::Blob, Json::String(text)) => Err(invalid(format!(
            "Value '{0}' is not a valid blob representation: String representation of blob is missing 0x prefix: {0}",
            excerpt(text)
        ))),
        (T::Timestamp, _) => Err(expected("a long or a datestring representation of a timestamp value".to_owned())),
        (T::Date | T::Time | T::Inet | T::Uuid | T::TimeUuid | T::Duration | T::Blob, _) => {
            Err(expected(format!("a string representation of {} {name} value", article(&name))))
        }
        _ => Err(expected(format!("{} {name} value", article(&name)))),
    }
}
