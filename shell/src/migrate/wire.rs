//! Values as the bytes that the source has sent. Decoding and encoding them could change them: a tuple that lacks its last field
//! would get a null there, and so become another key.

use starling_cql_lite::collection::{encode_list, sort_parts};
use starling_driver::{BigInt, Bytes, CqlType, DriverError, Value};

/// The type that keeps the bytes of each element of a collection that is not frozen. A set becomes a list, which is not sorted again.
pub(super) fn elements_type(collection: &CqlType) -> CqlType {
    match collection {
        CqlType::Map(..) => CqlType::Map(CqlType::Blob.into(), CqlType::Blob.into()),
        _ => CqlType::List(CqlType::Blob.into()),
    }
}

/// The bytes of a key, a cell or an element; nothing for any other value.
pub(super) fn bytes_of(value: &Value) -> &[u8] {
    if let Value::Blob(bytes) = value { bytes } else { &[] }
}

/// Turns values into blobs for a statement that [binds bytes](starling_driver::PreparedStatement::binding_bytes).
pub(super) fn bound(values: impl IntoIterator<Item = Value>) -> Result<Vec<Value>, DriverError> {
    let blob = |value: Value| {
        Ok(Value::Blob(match value {
            Value::Int(number) => Bytes::copy_from_slice(&number.to_be_bytes()),
            Value::BigInt(number) | Value::Counter(number) => Bytes::copy_from_slice(&number.to_be_bytes()),
            Value::List(elements) => encode_list(&elements.iter().map(bytes_of).collect::<Vec<_>>())?,
            Value::Map(entries) => {
                // A map is a list of its keys and values in turns, but its first four bytes count the entries.
                let parts: Vec<&[u8]> =
                    entries.iter().flat_map(|(key, value)| [bytes_of(key), bytes_of(value)]).collect();
                [&(entries.len() as u32).to_be_bytes(), &encode_list(&parts)?[4..]].concat().into()
            }
            other => return Ok(other),
        }))
    };
    values.into_iter().map(blob).collect()
}

/// The bytes of a cell with its sets and maps sorted. Cassandra can store them unsorted, and Starling cannot.
pub(super) fn sorted(cql_type: &CqlType, bytes: &[u8]) -> Option<Bytes> {
    cql_type.has_sorted_parts().then(|| sort_parts(cql_type, bytes).ok()).flatten()
}

/// The same bytes for all spellings of a clustering key or of an element of a set, such as `12.5` and `12.50`. They name the same
/// row or cell, and Starling returns one spelling for all of them.
pub(super) fn canonical(cql_type: &CqlType, bytes: &[u8]) -> Option<Bytes> {
    if !matches!(cql_type, CqlType::Decimal | CqlType::Varint | CqlType::Boolean | CqlType::Float | CqlType::Double)
        && cql_type.is_native()
    {
        return None;
    }
    let mut value = Value::decode(cql_type, Some(bytes)).ok()?;
    simplify(&mut value);
    value.encode(cql_type).ok()?
}

fn simplify(value: &mut Value) {
    match value {
        Value::Decimal(number) if number.unscaled == BigInt::ZERO => number.scale = 0,
        Value::Decimal(number) => {
            while &number.unscaled % 10 == BigInt::ZERO && number.scale > i32::MIN {
                (number.unscaled, number.scale) = (&number.unscaled / 10, number.scale - 1);
            }
        }
        Value::Float(number) if number.is_nan() => *number = f32::NAN,
        Value::Double(number) if number.is_nan() => *number = f64::NAN,
        Value::List(items) | Value::Set(items) | Value::Tuple(items) | Value::Vector(items) => {
            items.iter_mut().for_each(simplify)
        }
        Value::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).for_each(simplify),
        Value::Udt(fields) => fields.iter_mut().for_each(|(_, value)| simplify(value)),
        _ => {}
    }
}
