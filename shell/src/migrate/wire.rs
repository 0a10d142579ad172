//! Values as the bytes that the source has sent. Decoding and encoding them could change them: a tuple that lacks its last field
//! would get a null there, and so become another key.

use starling_cql_lite::collection::encode_list;
use starling_driver::{Bytes, CqlType, DriverError, Value};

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
