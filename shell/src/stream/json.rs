//! Values as JSON and types as schemas, in the way of Kafka Connect's JSON converter and of Debezium.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value as Json, json};
use starling_driver::{CqlType, Value};

use crate::values::{write_json, write_json_string};

/// CQL counts days from this number, which is the first day of 1970.
const EPOCH_DAY: i64 = 1 << 31;

fn write_all<T>(
    items: impl IntoIterator<Item = T>,
    brackets: &str,
    out: &mut String,
    mut write: impl FnMut(T, &mut String),
) {
    out.push_str(&brackets[..1]);
    for (index, item) in items.into_iter().enumerate() {
        out.push_str(if index == 0 { "" } else { "," });
        write(item, out);
    }
    out.push_str(&brackets[1..]);
}

/// Writes named values as an object.
pub(super) fn write_struct<'a>(
    fields: impl Iterator<Item = (impl AsRef<str>, &'a CqlType, &'a Value)>,
    out: &mut String,
) {
    write_all(fields, "{}", out, |(name, cql_type, value), out| {
        write_json_string(name.as_ref(), out);
        out.push(':');
        write_value(cql_type, value, out);
    });
}

fn tuple_field(index: usize) -> String {
    format!("field{}", index + 1)
}

/// Whether the converter writes a map with such keys as an object. Other maps are arrays of pairs.
fn is_string(cql_type: &CqlType) -> bool {
    schema(cql_type)["type"] == "string"
}

fn write_value(cql_type: &CqlType, value: &Value, out: &mut String) {
    match (cql_type.unfrozen(), value) {
        (_, Value::Null | Value::Unset | Value::Empty) => out.push_str("null"),
        (_, Value::Blob(bytes)) => out.extend(["\"", &STANDARD.encode(bytes), "\""]),
        (_, Value::Timestamp(number) | Value::Time(number)) => _ = write!(out, "{number}"),
        (_, Value::Date(days)) => _ = write!(out, "{}", i64::from(*days) - EPOCH_DAY),
        (_, Value::Varint(_) | Value::Decimal(_)) => write_json_string(&value.to_display(), out),
        (
            CqlType::List(element) | CqlType::Set(element) | CqlType::Vector(element, _),
            Value::List(items) | Value::Set(items) | Value::Vector(items),
        ) => write_all(items, "[]", out, |item, out| write_value(element, item, out)),
        (CqlType::Map(key_type, value_type), Value::Map(entries)) => {
            let (brackets, [open, between, close]) =
                if is_string(key_type) { ("{}", ["", ":", ""]) } else { ("[]", ["[", ",", "]"]) };
            write_all(entries, brackets, out, |(key, value), out| {
                out.push_str(open);
                match key {
                    Value::Empty if open.is_empty() => out.push_str("\"\""),
                    key => write_value(key_type, key, out),
                }
                out.push_str(between);
                write_value(value_type, value, out);
                out.push_str(close);
            });
        }
        (CqlType::Tuple(types), Value::Tuple(items)) => {
            write_struct(
                types
                    .iter()
                    .zip(items)
                    .enumerate()
                    .map(|(index, (cql_type, item))| (tuple_field(index), cql_type, item)),
                out,
            );
        }
        (CqlType::Udt { fields, .. }, Value::Udt(values)) => {
            write_struct(fields.iter().zip(values).map(|((name, cql_type), (_, value))| (name, cql_type, value)), out);
        }
        _ => write_json(value, out),
    }
}

/// Whether a value is or contains NaN or an infinity, which JSON has no numbers for.
pub(super) fn has_non_finite(value: &Value) -> bool {
    match value {
        Value::Float(number) => !number.is_finite(),
        Value::Double(number) => !number.is_finite(),
        Value::List(items) | Value::Set(items) | Value::Vector(items) | Value::Tuple(items) => {
            items.iter().any(has_non_finite)
        }
        Value::Map(entries) => entries.iter().any(|(key, value)| has_non_finite(key) || has_non_finite(value)),
        Value::Udt(fields) => fields.iter().any(|(_, value)| has_non_finite(value)),
        _ => false,
    }
}

/// Replaces those numbers by null, except in the keys of maps.
pub(super) fn clear_non_finite(value: &mut Value) {
    match value {
        Value::List(items) | Value::Set(items) | Value::Vector(items) | Value::Tuple(items) => {
            items.iter_mut().for_each(clear_non_finite)
        }
        Value::Map(entries) => entries.iter_mut().for_each(|(_, value)| clear_non_finite(value)),
        Value::Udt(fields) => fields.iter_mut().for_each(|(_, value)| clear_non_finite(value)),
        _ if has_non_finite(value) => *value = Value::Null,
        _ => {}
    }
}

/// The schema of an object with these fields.
pub(super) fn struct_schema(name: Option<String>, fields: impl IntoIterator<Item = (impl Into<String>, Json)>) -> Json {
    let field = |(name, mut schema): (_, Json)| {
        schema["field"] = Json::String(Into::into(name));
        schema
    };
    let mut schema =
        json!({"type": "struct", "optional": true, "fields": fields.into_iter().map(field).collect::<Vec<_>>()});
    name.into_iter().for_each(|name| schema["name"] = name.into());
    schema
}

/// The schema of a type. Every value is optional.
pub(super) fn schema(cql_type: &CqlType) -> Json {
    let plain = |name: &str| json!({"type": name, "optional": true});
    let named = |name: &str, meaning: &str| json!({"type": name, "optional": true, "name": meaning, "version": 1});
    match cql_type {
        CqlType::Frozen(inner) => schema(inner),
        CqlType::Boolean => plain("boolean"),
        CqlType::TinyInt => plain("int8"),
        CqlType::SmallInt => plain("int16"),
        CqlType::Int => plain("int32"),
        CqlType::BigInt | CqlType::Counter => plain("int64"),
        CqlType::Float => plain("float"),
        CqlType::Double => plain("double"),
        CqlType::Blob | CqlType::Custom(_) => plain("bytes"),
        CqlType::Ascii | CqlType::Text | CqlType::Decimal | CqlType::Varint | CqlType::Duration | CqlType::Inet => {
            plain("string")
        }
        CqlType::Uuid | CqlType::TimeUuid => named("string", "io.debezium.data.Uuid"),
        CqlType::Date => named("int32", "io.debezium.time.Date"),
        CqlType::Time => named("int64", "io.debezium.time.NanoTime"),
        CqlType::Timestamp => named("int64", "io.debezium.time.Timestamp"),
        CqlType::List(element) | CqlType::Set(element) | CqlType::Vector(element, _) => {
            json!({"type": "array", "optional": true, "items": schema(element)})
        }
        CqlType::Map(key, value) => {
            json!({"type": "map", "optional": true, "keys": schema(key), "values": schema(value)})
        }
        CqlType::Tuple(types) => {
            struct_schema(None, types.iter().enumerate().map(|(index, field)| (tuple_field(index), schema(field))))
        }
        CqlType::Udt { keyspace, name, fields } => {
            struct_schema(Some(format!("{keyspace}.{name}")), fields.iter().map(|(name, field)| (name, schema(field))))
        }
    }
}

#[test]
fn values_follow_their_schemas() {
    let written = |cql_type: CqlType, value: Value| {
        let mut out = String::new();
        write_value(&cql_type, &value, &mut out);
        out
    };
    let map = |key: CqlType| CqlType::Map(Box::new(key), Box::new(CqlType::Date));
    let day = Value::Date((1 << 31) + 3);
    assert_eq!(written(map(CqlType::Text), Value::Map(vec![("a\"\n".into(), day.clone())])), r#"{"a\"\n":3}"#);
    assert_eq!(written(map(CqlType::Int), Value::Map(vec![(Value::Int(1), day)])), "[[1,3]]");
    assert_eq!(written(CqlType::Varint, Value::Varint(7.into())), r#""7""#);
    assert_eq!(written(CqlType::Blob, Value::Blob(vec![0xFF, 0].into())), r#""/wA=""#);
    let pair = CqlType::Tuple(vec![CqlType::Double, CqlType::Timestamp]);
    assert_eq!(
        written(pair, Value::Tuple(vec![Value::Double(f64::NAN), Value::Timestamp(-5)])),
        r#"{"field1":"NaN","field2":-5}"#
    );
}
