//! Some values have several encodings: a varint can have leading zeros, a tuple can lack its last fields, and NaN has many bit patterns.

use starling_cql_lite::collection::sort_parts;
use starling_driver::{BigInt, Bytes, CqlType, Value};

/// Whether the type can have such values, or decimals, whose scale does not count in a clustering key.
pub(crate) fn has_several_encodings(cql_type: &CqlType) -> bool {
    matches!(
        cql_type,
        CqlType::Decimal | CqlType::Varint | CqlType::Boolean | CqlType::Float | CqlType::Double | CqlType::Inet
    ) || !cql_type.is_native()
}

/// Whether `bytes`, from which `value` was decoded, are the bytes that the value's text is read as.
pub(crate) fn has_usual_encoding(cql_type: &CqlType, value: &Value, bytes: Option<&[u8]>) -> bool {
    let mut usual = value.clone();
    simplify(&mut usual, true);
    usual.encode(cql_type).is_ok_and(|encoded| encoded.as_deref() == bytes)
}

/// The bytes of a cell with its sets and maps sorted. Cassandra can store them unsorted, and Starling cannot.
pub(crate) fn sorted(cql_type: &CqlType, bytes: &[u8]) -> Option<Bytes> {
    cql_type.has_sorted_parts().then(|| sort_parts(cql_type, bytes).ok()).flatten()
}

/// The same bytes for all spellings of a clustering key or of an element of a set, such as `12.5` and `12.50`. They name the same
/// row or cell, and Starling returns one spelling for all of them.
pub(crate) fn canonical(cql_type: &CqlType, bytes: &[u8]) -> Option<Bytes> {
    let mut value = Value::decode(cql_type, Some(bytes)).ok()?;
    simplify(&mut value, false);
    value.encode(cql_type).ok()?
}

fn simplify(value: &mut Value, keeps_scale: bool) {
    let recurse = |part: &mut Value| simplify(part, keeps_scale);
    match value {
        Value::Decimal(_) if keeps_scale => {}
        Value::Decimal(number) if number.unscaled == BigInt::ZERO => number.scale = 0,
        Value::Decimal(number) => {
            while &number.unscaled % 10 == BigInt::ZERO && number.scale > i32::MIN {
                (number.unscaled, number.scale) = (&number.unscaled / 10, number.scale - 1);
            }
        }
        Value::Float(number) if number.is_nan() => *number = f32::NAN,
        Value::Double(number) if number.is_nan() => *number = f64::NAN,
        Value::List(items) | Value::Set(items) | Value::Tuple(items) | Value::Vector(items) => {
            items.iter_mut().for_each(recurse)
        }
        Value::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).for_each(recurse),
        Value::Udt(fields) => fields.iter_mut().for_each(|(_, value)| recurse(value)),
        _ => {}
    }
}
