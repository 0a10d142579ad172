//! Custom payloads. Starling understands three entries, and ignores all others, as Cassandra does.
//!
//! The stamp is a value of the cluster's hybrid logical clock, which clients carry from one request to the next for
//! causal consistency. A request carries the highest stamp that the client has received, and the coordinator gives later
//! timestamps to the request's writes. The response carries the clock value of the answering node.
//!
//! The request id makes a conditional write or a counter update safe to retry: a request with an id that the cluster has
//! already executed returns the first outcome.
//!
//! The third entry is the [trace parent](super::trace_parent).

use bytes::{BufMut, BytesMut};

use super::trace_parent::{TRACE_PARENT_KEY, TraceParent};
use super::wire::{DecodeError, Reader, put_bytes, put_string};

/// Key of the stamp in a custom payload. The value is a big-endian integer of 8 bytes: microseconds since 1970.
pub const STAMP_KEY: &str = "starling-stamp";
/// Option in SUPPORTED that lists the supported versions of the stamp.
pub const STAMP_OPTION: &str = "STARLING_STAMP";
/// Version of the stamp as described here, for [`STAMP_OPTION`].
pub const STAMP_VERSION: &str = "1";

/// Key of the request id in a custom payload. The value has 16 bytes, which the client draws at random.
pub const REQUEST_ID_KEY: &str = "starling-request-id";
/// Option in SUPPORTED that lists the supported versions of request ids.
pub const REQUEST_ID_OPTION: &str = "STARLING_REQUEST_ID";
/// Version of request ids as described here, for [`REQUEST_ID_OPTION`].
pub const REQUEST_ID_VERSION: &str = "1";
/// Option of SUPPORTED and STARTUP for the close notice: an error on stream -1, by which a stopping node promises that it has
/// executed no request that it leaves unanswered.
pub const CLOSE_NOTICE_OPTION: &str = "STARLING_CLOSE_NOTICE";
/// Version of the close notice, for [`CLOSE_NOTICE_OPTION`].
pub const CLOSE_NOTICE_VERSION: &str = "1";

/// The entries of a custom payload that Starling understands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The value of [`STAMP_KEY`].
    pub stamp: Option<u64>,
    /// The value of [`REQUEST_ID_KEY`], read as a big-endian integer.
    pub request_id: Option<u128>,
    /// The value of [`TRACE_PARENT_KEY`].
    pub trace_parent: Option<TraceParent>,
}

impl Payload {
    /// Whether the payload has no entries. A frame then needs no custom payload.
    pub(crate) fn is_empty(&self) -> bool {
        self.stamp.is_none() && self.request_id.is_none() && self.trace_parent.is_none()
    }

    /// Appends the payload.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        let entries = [self.stamp.is_some(), self.request_id.is_some(), self.trace_parent.is_some()];
        out.put_u16(entries.into_iter().map(u16::from).sum());
        if let Some(parent) = self.trace_parent {
            put_string(out, TRACE_PARENT_KEY);
            put_bytes(out, Some(parent.to_string().as_bytes()));
        }
        if let Some(stamp) = self.stamp {
            put_string(out, STAMP_KEY);
            put_bytes(out, Some(&stamp.to_be_bytes()));
        }
        if let Some(id) = self.request_id {
            put_string(out, REQUEST_ID_KEY);
            put_bytes(out, Some(&id.to_be_bytes()));
        }
    }

    /// Reads a custom payload. If a key is repeated, the last entry counts.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Payload, DecodeError> {
        let whole_bytes = reader.rest().len();
        let mut payload = Payload::default();
        for number in 1..=reader.short()? {
            let at = whole_bytes - reader.rest().len();
            let (key, value) = (reader.string()?, reader.bytes()?);
            match key {
                STAMP_KEY => payload.stamp = Some(u64::from_be_bytes(sized(value, key, number, at)?)),
                REQUEST_ID_KEY => payload.request_id = Some(u128::from_be_bytes(sized(value, key, number, at)?)),
                TRACE_PARENT_KEY => payload.trace_parent = value.and_then(TraceParent::parse),
                _ => {}
            }
        }
        Ok(payload)
    }
}

/// Checks that an entry's value has `BYTES` bytes. The key, the entry's number and its offset are for the error message.
fn sized<const BYTES: usize>(
    value: Option<&[u8]>,
    key: &str,
    number: u16,
    at: usize,
) -> Result<[u8; BYTES], DecodeError> {
    value.and_then(|value| value.try_into().ok()).ok_or_else(|| {
        let held = value.map_or_else(|| "is null".to_owned(), |value| format!("has {} bytes", value.len()));
        DecodeError::invalid(format!(
            "Invalid custom payload: entry {number} at byte {at}, '{key}', {held} where {BYTES} are wanted"
        ))
    })
}
