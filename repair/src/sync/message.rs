//! The requests and responses of a repair session. The sender keeps to the size limits, and the receiver checks them.

use serde::{Deserialize, Serialize};
use starling_storage::trees::ItemDigest;

use super::journal::message::is_message;
use crate::payload::Payload;

/// Maximum number of spans in a request, about 30 KiB.
pub(super) const SPANS_MAX: usize = 1_024;
/// Maximum number of row digests in a request, 32 KiB.
pub(super) const DIGESTS_MAX: usize = 2_048;
/// No more rows are added to a message once its rows have this size, in bytes. A higher limit takes fewer messages and
/// more memory.
pub(super) const ROWS_BYTES_MAX: usize = 1 << 20;

/// A part of an interval, with the sum of its row hashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Start of the next span; empty: the end of the table.
    pub end: Payload,
    /// Sum of the row hashes, modulo 2^128.
    pub sum: u128,
}

/// An interval, divided into spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpansOf {
    /// Start of the first span.
    pub start: Payload,
    /// The spans in ascending order, without gaps.
    pub spans: Vec<Span>,
}

/// The digest of a row, in 16 bytes: 7 bytes of the hash of its content, 6 of the hash of its position, and 3 of its
/// newest timestamp.
///
/// Equal content hashes mean equal rows. If the replicas have different versions of a row, the newer version is sent
/// first, which usually makes sending the older version unnecessary. If position hashes collide or the truncated
/// timestamps mislead, more rows are sent, or the next session finds the remaining difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest([u8; 16]);

/// Timestamps are in units of 2^20 microseconds; 3 bytes cover half a year.
const TIMESTAMP_SHIFT: u32 = 20;

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |all, byte| (all << 8) | u64::from(*byte))
}

impl Digest {
    /// Hash of the content.
    pub fn content(self) -> u64 {
        number(&self.0[..7])
    }

    /// Hash of the position.
    pub fn place(self) -> u64 {
        number(&self.0[7..13])
    }

    /// The newest timestamp, truncated.
    pub fn newest(self) -> u64 {
        number(&self.0[13..])
    }
}

impl From<ItemDigest> for Digest {
    fn from(item: ItemDigest) -> Self {
        let mut bytes = [0; 16];
        bytes[..7].copy_from_slice(&item.content.to_be_bytes()[1..]);
        bytes[7..13].copy_from_slice(&item.place.to_be_bytes()[2..]);
        bytes[13..].copy_from_slice(&(item.newest_us >> TIMESTAMP_SHIFT).to_be_bytes()[5..]);
        Digest(bytes)
    }
}

/// An interval with the digests of its rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsOf {
    /// First position.
    pub start: Payload,
    /// First position after the interval; empty: none.
    pub end: Payload,
    /// The digests of all rows that the sender has in the interval.
    pub digests: Vec<Digest>,
}

/// Rows of one partition that the receiver lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    /// Encoded `Partition`.
    pub rows: Payload,
    /// The receiver has a different version of these rows, and must send back the data that the sender's version lacks.
    pub wants_rest: bool,
}

/// A request of the initiator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareRequest {
    /// Compare the sums of spans.
    Spans(Vec<SpansOf>),
    /// Compare the digests of rows.
    Rows(Vec<RowsOf>),
    /// Apply these rows.
    Take(Vec<Sent>),
}

fn row_bytes(payload: &Payload) -> u64 {
    if is_message(payload) { 0 } else { payload.0.len() as u64 }
}

impl CompareRequest {
    /// Size of the rows in the request, in bytes.
    pub fn row_bytes(&self) -> u64 {
        match self {
            CompareRequest::Take(sent) => sent.iter().map(|sent| row_bytes(&sent.rows)).sum(),
            CompareRequest::Spans(_) | CompareRequest::Rows(_) => 0,
        }
    }
}

/// Adjacent spans that differ. They count as one group, because the responder has no leaf boundary between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Different {
    /// Index of the first span.
    pub first: u32,
    /// Number of spans.
    pub count: u32,
}

/// The differences within an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsAnswer {
    /// Encoded `Partition`s that the initiator lacks or has in an older version.
    pub rows: Vec<Payload>,
    /// The indexes of the digests whose rows the responder lacks. The flag says that it has a different version of that
    /// row.
    pub wanted: Vec<(u32, bool)>,
    /// The responder cannot read its data in this interval.
    pub is_damaged: bool,
    /// Set if the response did not fit into one message: `rows` ends before this position, and `wanted` is empty.
    pub cut_at: Option<Payload>,
}

/// A response to the initiator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareResponse {
    /// For each interval, the spans that differ.
    Spans(Vec<Vec<Different>>),
    /// For each interval, the rows that differ.
    Rows(Vec<RowsAnswer>),
    /// All rows were applied. The encoded `Partition`s hold the responder's data that those rows lacked. The flag is
    /// true if not all of that data fitted.
    Taken(Vec<Payload>, bool),
}

impl CompareResponse {
    /// Size of the rows in the response, in bytes.
    pub fn row_bytes(&self) -> u64 {
        let size_bytes = |rows: &Vec<Payload>| rows.iter().map(row_bytes).sum::<u64>();
        match self {
            CompareResponse::Spans(_) => 0,
            CompareResponse::Rows(parts) => parts.iter().map(|part| size_bytes(&part.rows)).sum(),
            CompareResponse::Taken(rest, _) => size_bytes(rest),
        }
    }
}
