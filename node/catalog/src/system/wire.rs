//! Encodes values of system tables in CQL's wire format.

use std::net::IpAddr;

use bytes::Bytes;
use starling_cql_lite::collection::{encode_list, encode_map, encode_set};
use starling_cql_lite::types::CqlType;
use uuid::Uuid;

/// A `text`.
pub fn text(value: &str) -> Bytes {
    Bytes::copy_from_slice(value.as_bytes())
}

/// A `boolean`.
pub fn boolean(value: bool) -> Bytes {
    Bytes::from_static(if value { &[1] } else { &[0] })
}

/// An `int`; values out of range become its maximum.
pub fn int(value: impl TryInto<i32>) -> Bytes {
    Bytes::copy_from_slice(&value.try_into().unwrap_or(i32::MAX).to_be_bytes())
}

/// The position of a key column; -1 for other columns.
pub fn position(value: Option<usize>) -> Bytes {
    value.map_or_else(|| int(-1), int)
}

/// A `double`.
pub fn double(value: f64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

/// A `uuid`.
pub fn uuid(value: Uuid) -> Bytes {
    Bytes::copy_from_slice(value.as_bytes())
}

/// An `inet`.
pub fn inet(value: IpAddr) -> Bytes {
    match value {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

/// A `bigint`.
pub fn bigint(value: i64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

/// A `timestamp`, from milliseconds since 1970.
pub fn timestamp(ms: i64) -> Bytes {
    bigint(ms)
}

/// A `set<text>`. Encoding fails only beyond 2^31 elements, which does not happen here.
pub fn text_set(values: impl Iterator<Item = String>) -> Bytes {
    encode_set(&CqlType::Text, values.collect()).unwrap_or_default()
}

/// A list; see [`text_set`].
pub fn list(values: impl Iterator<Item = Bytes>) -> Bytes {
    encode_list(&values.collect::<Vec<_>>()).unwrap_or_default()
}

/// A `map<text, text>`; see [`text_set`].
pub fn text_map<'a>(entries: impl Iterator<Item = (&'a String, &'a String)>) -> Bytes {
    let entries = entries.map(|(key, value)| (key.as_bytes(), value.as_bytes())).collect();
    encode_map(&CqlType::Text, entries).unwrap_or_default()
}
