//! Order-preserving encoding of values: comparing the encoded bytes (memcmp) gives CQL's order. Used for clustering
//! keys; what storage adds around each component, such as inverted bytes for DESC, is not done here.
//!
//! Values that are equal in CQL's order are encoded as the same bytes, since as clustering keys they are the same key:
//! `1.0` and `1.00`, a varint with superfluous leading bytes, all NaNs, all bytes that mean true. [`decode`] then
//! returns one normalised form: a decimal loses trailing zeros after the point (`1.50` becomes `1.5`, but `100` stays
//! `100`). All other values are decoded to the original bytes.

mod compare;
mod composite;
mod number;

use crate::types::CqlType;
use crate::value::ValueError;

pub use compare::compare;

/// Appends the order-preserving encoding of a valid value.
///
/// # Errors
/// [`ValueError::Unordered`] for the types duration, counter and custom, and for the empty value of types with a fixed
/// length; [`ValueError::Invalid`] if the bytes have a wrong length.
pub fn encode(ty: &CqlType, wire: &[u8], out: &mut Vec<u8>) -> Result<(), ValueError> {
    use CqlType as T;
    let ty = ty.unfrozen();
    match ty {
        T::Boolean => out.push(u8::from(fixed::<1>(ty, wire)? != [0])),
        T::TinyInt => push_signed(fixed::<1>(ty, wire)?, out),
        T::SmallInt => push_signed(fixed::<2>(ty, wire)?, out),
        T::Int => push_signed(fixed::<4>(ty, wire)?, out),
        T::BigInt | T::Timestamp => push_signed(fixed::<8>(ty, wire)?, out),
        // Unsigned or never negative, so the wire format is already in order.
        T::Date => out.extend_from_slice(&fixed::<4>(ty, wire)?),
        T::Time => out.extend_from_slice(&fixed::<8>(ty, wire)?),
        T::Float => {
            let bits = number::float_to_ordered(fixed(ty, wire)?);
            out.extend_from_slice(&bits.to_be_bytes());
        }
        T::Double => {
            let bits = number::double_to_ordered(fixed(ty, wire)?);
            out.extend_from_slice(&bits.to_be_bytes());
        }
        T::Uuid => {
            let (high, low) = halves(fixed(ty, wire)?);
            out.extend_from_slice(&uuid_to_ordered(high).to_be_bytes());
            out.extend_from_slice(&low.to_be_bytes());
        }
        T::TimeUuid => {
            let (high, low) = halves(fixed(ty, wire)?);
            out.extend_from_slice(&time_to_front(high).to_be_bytes());
            out.extend_from_slice(&(low ^ SIGN_OF_EACH_BYTE).to_be_bytes());
        }
        T::Varint => number::encode_varint(wire, out),
        T::Decimal => number::encode_decimal(wire, out)?,
        T::Duration | T::Counter | T::Custom(_) => {
            return Err(ValueError::Unordered(format!("Values of type {ty} have no order")));
        }
        // The wire format is already in order.
        T::Text | T::Ascii | T::Blob | T::Inet => out.extend_from_slice(wire),
        composite => {
            composite::encode_composite(composite, wire, out)?;
        }
    }
    Ok(())
}

/// Decodes an order-preserving encoding to the wire format.
///
/// # Errors
/// The bytes were not written by [`encode`].
pub fn decode(ty: &CqlType, ordered: &[u8]) -> Result<Vec<u8>, ValueError> {
    let mut wire = Vec::with_capacity(ordered.len());
    decode_into(ty, ordered, &mut wire)?;
    Ok(wire)
}

/// Like [`decode`], but appends the value to `out`.
///
/// # Errors
/// As [`decode`].
pub fn decode_into(ty: &CqlType, ordered: &[u8], out: &mut Vec<u8>) -> Result<(), ValueError> {
    use CqlType as T;
    let ty = ty.unfrozen();
    match ty {
        T::Boolean => out.extend(fixed::<1>(ty, ordered)?),
        T::TinyInt => push_signed(fixed::<1>(ty, ordered)?, out),
        T::SmallInt => push_signed(fixed::<2>(ty, ordered)?, out),
        T::Int => push_signed(fixed::<4>(ty, ordered)?, out),
        T::BigInt | T::Timestamp => push_signed(fixed::<8>(ty, ordered)?, out),
        T::Date => out.extend(fixed::<4>(ty, ordered)?),
        T::Time => out.extend(fixed::<8>(ty, ordered)?),
        T::Float => out.extend(number::float_from_ordered(u32::from_be_bytes(fixed(ty, ordered)?))),
        T::Double => out.extend(number::double_from_ordered(u64::from_be_bytes(fixed(ty, ordered)?))),
        T::Uuid => {
            let (high, low) = halves(fixed(ty, ordered)?);
            out.extend(uuid_from_ordered(high).to_be_bytes());
            out.extend(low.to_be_bytes());
        }
        T::TimeUuid => {
            let (high, low) = halves(fixed(ty, ordered)?);
            out.extend(time_to_back(high).to_be_bytes());
            out.extend((low ^ SIGN_OF_EACH_BYTE).to_be_bytes());
        }
        T::Varint => out.extend(number::decode_varint(ordered)?),
        T::Decimal => out.extend(number::decode_decimal(ordered)?),
        T::Duration | T::Counter | T::Custom(_) => {
            return Err(ValueError::Unordered(format!("Values of type {ty} have no order")));
        }
        T::Text | T::Ascii | T::Blob | T::Inet => out.extend_from_slice(ordered),
        composite => {
            out.extend_from_slice(composite::decode_composite(composite, ordered)?.as_deref().unwrap_or(ordered))
        }
    }
    Ok(())
}

/// Cassandra's TimeUUIDType compares each byte of the lower half as a signed number (CASSANDRA-8730).
const SIGN_OF_EACH_BYTE: u64 = 0x8080_8080_8080_8080;

fn fixed<const N: usize>(ty: &CqlType, bytes: &[u8]) -> Result<[u8; N], ValueError> {
    match bytes.try_into() {
        Ok(array) => Ok(array),
        Err(_) if bytes.is_empty() => {
            Err(ValueError::Unordered(format!("The empty value of type {ty} cannot be part of a clustering key")))
        }
        Err(_) => Err(ValueError::Invalid(format!("Expected {N} bytes for a {ty} ({})", bytes.len()))),
    }
}

fn flip_sign<const N: usize>(mut bytes: [u8; N]) -> [u8; N] {
    if let Some(first) = bytes.first_mut() {
        *first ^= 0x80;
    }
    bytes
}

fn push_signed<const N: usize>(bytes: [u8; N], out: &mut Vec<u8>) {
    out.extend_from_slice(&flip_sign(bytes));
}

fn halves(bytes: [u8; 16]) -> (u64, u64) {
    let all = u128::from_be_bytes(bytes);
    ((all >> 64) as u64, all as u64)
}

/// Reorders the upper half of a time UUID from `low 32 | mid 16 | version 4, high 12` to `version, high | mid | low`,
/// which sorts by time.
fn time_to_front(high: u64) -> u64 {
    (high << 48) | ((high << 16) & 0x0000_FFFF_0000_0000) | (high >> 32)
}

fn time_to_back(ordered: u64) -> u64 {
    (ordered << 32) | ((ordered >> 16) & 0xFFFF_0000) | (ordered >> 48)
}

/// UUIDs sort by version first: version 1 then by time, the others by their bytes. So the version moves to the front.
fn uuid_to_ordered(high: u64) -> u64 {
    let version = (high >> 12) & 0xF;
    if version == 1 { time_to_front(high) } else { (version << 60) | ((high >> 16) << 12) | (high & 0xFFF) }
}

fn uuid_from_ordered(ordered: u64) -> u64 {
    let version = ordered >> 60;
    if version == 1 {
        time_to_back(ordered)
    } else {
        (((ordered >> 12) & 0x0000_FFFF_FFFF_FFFF) << 16) | (version << 12) | (ordered & 0xFFF)
    }
}
