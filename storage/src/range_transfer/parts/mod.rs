//! The full copy of a range since format version 8. After the headers, it sends one *part* of the table after another: each time window, and then
//! the rows outside windows. Rows only ever move in that direction, so the copy misses none.
//!
//! [`outgoing`] reads the blocks on the source, and [`incoming`] turns them into files on the new replica.
//!
//! # Format
//!
//! A response has `10`; `bytes` layout of its window, or of the rows outside windows; `varint` count of tokens to purge plus 1 (0:
//! all), and those tokens; `bytes` compressed rows; any number of `bytes` extents (`storage/splice/src/extent.rs`); and the XXH3 of all
//! that, 64 bits. Its position has `10`, the share that is done (u16, big-endian), and the source's next stored key.

mod incoming;
mod outgoing;

use bytes::Bytes;
use starling_model::format::FormatError;
use starling_model::format::wire::{Reader, put_bytes, put_varint};
use starling_model::model::TableRef;
use starling_ring::Token;
use starling_splice::Prefix;

pub use incoming::IncomingRange;

use super::stream::{StreamBlock, StreamPosition, sealed};
use crate::purge::Unpurged;
use crate::windows::Origin;

/// It takes the place of the space in the blocks and the positions of parts.
pub(super) const PARTS: u8 = 0x10;

pub(crate) fn prefix_of(table: TableRef) -> Prefix {
    (u64::from(table.id.0) << 32 | u64::from(table.incarnation)).to_be_bytes()
}

impl StreamPosition {
    /// The position before a stored key of the source, with the share of the range that is done.
    fn of_part(done: f64, next_key: &[u8]) -> Self {
        let done = (done * f64::from(u16::MAX)) as u16;
        StreamPosition { space: PARTS, key: [&done.to_be_bytes(), next_key].concat().into() }
    }

    pub(super) fn in_parts(&self) -> Option<(f64, &[u8])> {
        let (done, next_key) = self.key.split_first_chunk().filter(|_| self.space == PARTS)?;
        Some((f64::from(u16::from_be_bytes(*done)) / f64::from(u16::MAX), next_key))
    }
}

/// The content of a block of one part.
struct PartBlock {
    origin: Origin,
    unpurged: Unpurged,
    /// The entries of an ordinary block, compressed. Their keys are those of the table.
    rows: Bytes,
    extents: Vec<Bytes>,
}

impl PartBlock {
    fn encode(&self) -> Bytes {
        let mut out = vec![PARTS];
        put_bytes(&mut out, &self.origin.encode());
        put_varint(&mut out, self.unpurged.0.as_ref().map_or(0, |tokens| tokens.len() as u64 + 1));
        out.extend(self.unpurged.0.iter().flatten().flat_map(|token| token.0.to_be_bytes()));
        let contents = || std::iter::once(&self.rows).chain(&self.extents);
        out.reserve(contents().map(|content| content.len() + 16).sum());
        contents().for_each(|content| put_bytes(&mut out, content));
        sealed(out)
    }

    /// `None` for an ordinary block.
    fn decode(block: &StreamBlock) -> Result<Option<Self>, FormatError> {
        if block.entries.first() != Some(&PARTS) {
            return Ok(None);
        }
        let body = block.body()?;
        let mut reader = Reader::new(&body);
        reader.byte()?;
        let (origin, count) = (Origin::decode(reader.slice()?)?, reader.varint()?);
        let tokens = (1..count).map(|_| reader.token().map(Token)).collect::<Result<_, _>>()?;
        let rows = reader.bytes()?;
        let extents =
            std::iter::from_fn(|| (reader.remaining() > 0).then(|| reader.bytes())).collect::<Result<_, _>>()?;
        Ok(Some(PartBlock { origin, unpurged: Unpurged((count > 0).then_some(tokens)), rows, extents }))
    }
}
