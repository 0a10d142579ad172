//! Encoding of hints.
//!
//! Hints are in the space `hints`, by host id of the target and sequence number, so the files of a target need no
//! compaction. Summaries change often, and are in the space `meta`.
//!
//! # Format
//!
//! Values begin with their version, `01`. Numbers are u64, big-endian.
//!
//! | space | key | value |
//! | --- | --- | --- |
//! | `meta` | `hints/`, host id of the replica (16 bytes) | count of its hints; size of their keys and values in bytes; when the oldest was made (milliseconds since 1970, 0 for none); number of the oldest; number of the next |
//! | `hints` | host id, number of the hint | when it was made, then the mutation, with its original stamp |

use bytes::Bytes;
use starling_model::format::FormatError;
use starling_ring::HostId;
use uuid::Uuid;

const VERSION: u8 = 1;
const HOST_BYTES: usize = 16;
const SUMMARY_BYTES: usize = 1 + 5 * 8;
/// Prefix of the keys of summaries.
pub(super) const SUMMARY_PREFIX: &[u8] = b"hints/";
const HINT_HEADER_BYTES: usize = 1 + 8;

/// Summary of a target's hints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of hints.
    pub count: u64,
    /// Size of their keys and values, in bytes.
    pub size_bytes: u64,
    /// Creation time of the oldest one, in milliseconds since 1970; 0 if there is none.
    pub oldest_ms: u64,
    /// Number of the oldest hint; those before it were delivered.
    pub first: u64,
    /// Number of the next hint. Numbers are never used twice.
    pub next: u64,
}

pub(super) fn summary_key(target: HostId) -> Bytes {
    Bytes::from([SUMMARY_PREFIX, target.0.as_bytes()].concat())
}

pub(super) fn hint_key(target: HostId, number: u64) -> Bytes {
    Bytes::from([&target.0.as_bytes()[..], &number.to_be_bytes()].concat())
}

/// The target that a summary is about.
pub(super) fn parse_summary_key(key: &[u8]) -> Result<HostId, FormatError> {
    let host = key.strip_prefix(SUMMARY_PREFIX).and_then(|host| <[u8; HOST_BYTES]>::try_from(host).ok());
    host.map(|host| HostId(Uuid::from_bytes(host))).ok_or(FormatError::Malformed("key of a summary of hints"))
}

/// The number of a hint.
pub(super) fn parse_hint_key(key: &[u8]) -> Result<u64, FormatError> {
    let number = key.get(HOST_BYTES..).and_then(|number| <[u8; 8]>::try_from(number).ok());
    number.map(u64::from_be_bytes).ok_or(FormatError::Malformed("key of a hint"))
}

impl Summary {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(SUMMARY_BYTES);
        out.push(VERSION);
        for number in [self.count, self.size_bytes, self.oldest_ms, self.first, self.next] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        out.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Summary, FormatError> {
        let rest = versioned(bytes)?;
        let mut numbers = rest.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let mut next = || numbers.next().ok_or(FormatError::Truncated);
        let (count, size_bytes, oldest_ms) = (next()?, next()?, next()?);
        let summary = Summary { count, size_bytes, oldest_ms, first: next()?, next: next()? };
        if bytes.len() == SUMMARY_BYTES { Ok(summary) } else { Err(FormatError::Malformed("summary of hints")) }
    }
}

pub(super) fn hint_value(created_ms: u64, mutation: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(HINT_HEADER_BYTES + mutation.len());
    out.push(VERSION);
    out.extend_from_slice(&created_ms.to_be_bytes());
    out.extend_from_slice(mutation);
    out.into()
}

/// When a hint was made, and its mutation.
pub(super) fn parse_hint(value: &[u8]) -> Result<(u64, Bytes), FormatError> {
    let (created_ms, mutation) = versioned(value)?.split_first_chunk::<8>().ok_or(FormatError::Truncated)?;
    Ok((u64::from_be_bytes(*created_ms), Bytes::copy_from_slice(mutation)))
}

fn versioned(bytes: &[u8]) -> Result<&[u8], FormatError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&other, _)) => Err(FormatError::Version(other)),
        None => Err(FormatError::Truncated),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn records_round_trip_and_keys_are_ordered_by_target() {
        let target = HostId(Uuid::from_u128(7));
        let summary = Summary { count: 3, size_bytes: 900, oldest_ms: 1_700_000_000_000, first: 9, next: 12 };
        assert_eq!(Summary::decode(&summary.encode()), Ok(summary));
        assert_eq!(parse_summary_key(&summary_key(target)), Ok(target));
        assert_eq!(parse_hint_key(&hint_key(target, 12)), Ok(12));
        assert_eq!(parse_hint(&hint_value(5, b"mutation")), Ok((5, Bytes::from_static(b"mutation"))));
        assert!(hint_key(target, 255) < hint_key(target, 256));
    }

    proptest! {
        #[test]
        fn damaged_records_are_errors(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            if let Ok(summary) = Summary::decode(&bytes) {
                prop_assert_eq!(summary.encode(), bytes.clone());
            }
            if let Ok((created_ms, mutation)) = parse_hint(&bytes) {
                prop_assert_eq!(hint_value(created_ms, &mutation), bytes.clone());
            }
            let _ = (parse_summary_key(&bytes), parse_hint_key(&bytes));
        }
    }
}
