//! Collections and user-defined types that are not frozen: each element or field is a cell of its own, whose path determines
//! its order.
//!
//! The path of a set's element or a map's key is its order-preserving encoding. The path of a list's element is a
//! position that contains the time: it ascends for appended elements and descends for prepended ones, so that
//! independent coordinators agree on one order. The path of a field is its position in the type, in two bytes.
//!
//! # Format
//!
//! The empty value has an empty path. The value of a set's element is empty, or the element itself if it has a decimal whose trailing
//! zeros or exponent the path does not keep; earlier releases ignore that value.
//!
//! The path of a list's element has 16 bytes, big-endian:
//!
//! - microseconds since 1970 that its coordinator gives only once, negated for a prepended element, with the sign bit inverted;
//! - 4 random bytes of the request;
//! - the element's number within the request, from 0 up, or from `FFFFFFFF` down for prepended elements.

use bytes::Bytes;
use starling_cql_lite::collection::{all_elements, encode_list, encode_map, encode_set, encode_tuple};
use starling_cql_lite::ordered;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_model::live::LiveCell;
use starling_model::model::{Cell, CellContent};
use starling_planted::{Bug, is_planted};

use super::errors::invalid;
use super::keys::KEY_BYTES_MAX;
use super::values::Environment;

/// A live element of a collection, or a live field.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// Element of a set or key of a map, in wire format; for a list or a field, the path of the cell.
    pub key: Bytes,
    /// Value of a field, or of an element of a map or list.
    pub value: Bytes,
    /// Write timestamp in microseconds.
    pub timestamp_us: i64,
    /// Remaining time to live in seconds; `None` if it does not expire.
    pub ttl_s: Option<u32>,
}

/// Cell path of a set's element or a map's key.
pub(crate) fn path(cql_type: &CqlType, key: &[u8], what: &str) -> Result<Bytes, CqlError> {
    if key.len() > KEY_BYTES_MAX {
        return Err(invalid(format!(
            "{what} is too long. {what}s are limited to {KEY_BYTES_MAX} bytes but {} bytes were provided",
            key.len()
        )));
    }
    let mut ordered = Vec::with_capacity(key.len());
    // The empty value has the empty path, which comes first and which no other value has.
    if !key.is_empty() {
        ordered::encode(cql_type, key, &mut ordered).map_err(|error| invalid(error.to_string()))?;
    }
    Ok(Bytes::from(ordered))
}

/// Path and value of the cell of a set's element. Equal decimals such as 1.5 and 1.50 have the same path. The value is the
/// element as written if the path decodes to another spelling, and is empty otherwise.
pub(crate) fn set_cell(cql_type: &CqlType, element: Bytes) -> Result<(Bytes, Bytes), CqlError> {
    let path = path(cql_type, &element, "Set value")?;
    let loses_spelling = has_decimals(cql_type) && key_of(cql_type, &path)? != element;
    Ok((path, if loses_spelling { element } else { Bytes::new() }))
}

fn has_decimals(cql_type: &CqlType) -> bool {
    *cql_type == CqlType::Decimal || cql_type.inner_types().into_iter().any(has_decimals)
}

/// Cell path of the field at this position. The limit on a type's size keeps positions below 2^16.
pub(crate) fn field_path(position: usize) -> Bytes {
    Bytes::copy_from_slice(&(position as u16).to_be_bytes())
}

/// The live fields of a type with `count` fields, by position. Fields that were added after the statement was planned are left
/// out.
pub(crate) fn by_position(count: usize, parts: &[Part]) -> Vec<Option<&Part>> {
    let mut fields = vec![None; count];
    for part in parts {
        let position = <[u8; 2]>::try_from(&part.key[..]).map(u16::from_be_bytes);
        if let Some(field) = position.ok().and_then(|position| fields.get_mut(usize::from(position))) {
            *field = Some(part);
        }
    }
    fields
}

fn key_of(cql_type: &CqlType, path: &[u8]) -> Result<Bytes, CqlError> {
    let mut key = Vec::with_capacity(path.len());
    append_key(cql_type, path, &mut key)?;
    Ok(key.into())
}

/// Appends the set's element or the map's key that has this path, in wire format.
pub(crate) fn append_key(cql_type: &CqlType, path: &[u8], out: &mut Vec<u8>) -> Result<(), CqlError> {
    if path.is_empty() {
        return Ok(());
    }
    let damaged = |error| CqlError::Server(format!("damaged element of a collection: {error}"));
    ordered::decode_into(cql_type, path, out).map_err(damaged)
}

/// Decodes the elements of a collection from its live cells.
pub(crate) fn parts<'a>(cql_type: &CqlType, cells: impl Iterator<Item = LiveCell<'a>>) -> Result<Vec<Part>, CqlError> {
    cells
        .map(|cell| {
            let path = cell.path.map(|path| &path[..]).unwrap_or_default();
            let key = match cql_type {
                CqlType::Set(_) if !cell.value.is_empty() => cell.value.clone(),
                CqlType::Set(key) | CqlType::Map(key, _) => key_of(key, path)?,
                _ => Bytes::copy_from_slice(path),
            };
            let (timestamp_us, ttl_s) = (cell.timestamp_us, cell.ttl_s);
            Ok(Part { key, value: cell.value.clone(), timestamp_us, ttl_s })
        })
        .collect()
}

/// The cells of a collection in a virtual table, whose rows are computed.
pub(crate) fn virtual_table_cells(cql_type: &CqlType, wire: &Bytes, timestamp_us: i64) -> Result<Vec<Cell>, CqlError> {
    let (key, per_entry) = match cql_type {
        CqlType::Set(key) => (Some(key), 1),
        CqlType::Map(key, _) => (Some(key), 2),
        _ => (None, 1),
    };
    let elements = all_elements(wire, per_entry).map_err(|error| invalid(error.to_string()))?;
    let mut cells = Vec::with_capacity(elements.len() / per_entry);
    for (number, entry) in elements.chunks_exact(per_entry).enumerate() {
        let (Some(first), Some(last)) = (entry.first(), entry.last()) else { continue };
        let path = match key {
            Some(key) => path(key, first, "Key")?,
            None => Bytes::copy_from_slice(&(number as u64).to_be_bytes()),
        };
        let value = if matches!(cql_type, CqlType::Set(_)) { Bytes::new() } else { wire.slice_ref(last) };
        cells.push(Cell { path: Some(path), timestamp_us, content: CellContent::Live { value, expiry: None } });
    }
    cells.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(cells)
}

/// Encodes a value from its elements or fields, in wire format.
pub(crate) fn assemble(cql_type: &CqlType, parts: &[Part]) -> Result<Bytes, CqlError> {
    match cql_type {
        CqlType::Set(element) => encode_set(element, parts.iter().map(|part| &part.key).collect()),
        CqlType::Map(key, _) => encode_map(key, parts.iter().map(|part| (&part.key, &part.value)).collect()),
        CqlType::Udt { fields, .. } => {
            let values = by_position(fields.len(), parts).into_iter().map(|part| part.map(|part| &part.value));
            encode_tuple(&values.collect::<Vec<_>>())
        }
        _ => encode_list(&parts.iter().map(|part| &part.value).collect::<Vec<_>>()),
    }
    .map_err(|error| invalid(error.to_string()))
}

/// Cell paths for `count` elements that are appended together, ascending.
pub(crate) fn positions_after(environment: &Environment<'_>, count: usize) -> Vec<Bytes> {
    (0..count).map(|_| position(environment, environment.position_us, environment.entropy.sequence())).collect()
}

/// Cell paths for `count` elements that are prepended together, ascending.
pub(crate) fn positions_before(environment: &Environment<'_>, count: usize) -> Vec<Bytes> {
    let mirrored_us = environment.position_us.saturating_neg();
    let mut positions: Vec<Bytes> =
        (0..count).map(|_| position(environment, mirrored_us, u32::MAX - environment.entropy.sequence())).collect();
    positions.reverse();
    positions
}

/// The time in the cell path of a list element. It is negative if the element was prepended.
pub(crate) fn time_of_position(path: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(*path.first_chunk()?) ^ i64::MIN)
}

/// The cell path of a list element, with another time.
pub(crate) fn position_at(path: &[u8], time_us: i64) -> Bytes {
    [&(time_us ^ i64::MIN).to_be_bytes(), path.get(8..).unwrap_or_default()].concat().into()
}

/// Cell path of a list element: the time, a tag that tells apart requests of the same microsecond, and the element's
/// number within the request.
fn position(environment: &Environment<'_>, time_us: i64, number: u32) -> Bytes {
    let (time_us, own_tag) = if is_planted(Bug::SharedListPositions) {
        (time_us - time_us.rem_euclid(10_000), 0)
    } else {
        (time_us, environment.entropy.tag())
    };
    let mut position = [0; 16];
    let (time, rest) = position.split_at_mut(8);
    time.copy_from_slice(&((time_us as u64) ^ (1 << 63)).to_be_bytes());
    let (tag, sequence) = rest.split_at_mut(4);
    tag.copy_from_slice(&own_tag.to_be_bytes());
    sequence.copy_from_slice(&number.to_be_bytes());
    Bytes::copy_from_slice(&position)
}
