//! Reads of several token ranges, and their answers.
//!
//! # Format
//!
//! Since version 7. The request: version byte; 1 byte (`01`: this answer alone meets the level); `bytes` read command, whose range
//! includes all ranges; `varint` count of ranges, each a `token` start and a `token` end, ascending.
//!
//! The answer: version byte; 1 byte and a `varint` that say how a lookup was answered; `varint` number of ranges that were read;
//! `varint` count of parts, each `bytes` read result. Rows have one part for each range, and candidates have one part in all.

use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;

use super::wire::{Reader, put_bytes, put_varint};
use super::{FORMAT_VERSION, FormatError};
use crate::index::{LookupPath, PREDICATES_MAX};
use crate::model::{DeadRows, ReadCommand, ReadTarget};
use crate::packed::PackedRead;
use crate::range_read::{RangeAnswer, RangeRead};

const IS_ALONE: u8 = 0x01;

impl RangeRead {
    /// Encodes the request.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT_VERSION, if self.is_alone { IS_ALONE } else { 0 }];
        put_bytes(&mut out, &self.command.encode());
        put_varint(&mut out, self.ranges.len() as u64);
        self.ranges.iter().flat_map(|(start, end)| [start, end]).for_each(|token| out.extend(token.0.to_be_bytes()));
        out.into()
    }

    /// Decodes what [`RangeRead::encode`] made.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let is_alone = reader.flags(IS_ALONE)? != 0;
        let command = ReadCommand::decode(&reader.bytes()?)?;
        let ReadTarget::TokenRange { start: mut lowest, end: highest } = command.target else {
            return Err(FormatError::Malformed("ranges of a partition"));
        };
        let mut ranges = Vec::new();
        for _ in 0..reader.count(16)? {
            let (start, end) = (Token(reader.token()?), Token(reader.token()?));
            if !(lowest <= start && start <= end && end <= highest) {
                return Err(FormatError::Malformed("token ranges not ascending"));
            }
            ranges.push((start, end));
            lowest = end;
        }
        reader.finish()?;
        if ranges.is_empty() {
            return Err(FormatError::Malformed("no token range"));
        }
        Ok(RangeRead { command: Arc::new(command), ranges, is_alone })
    }
}

impl RangeAnswer {
    /// Encodes the answer.
    pub fn encode(&self) -> Bytes {
        let parts: Vec<Bytes> = self.parts.iter().map(PackedRead::encode).collect();
        let mut out = Vec::with_capacity(24 + parts.iter().map(|part| 5 + part.len()).sum::<usize>());
        let (kind, number) = match self.path {
            None => (0, 0),
            Some(LookupPath::Entries(driver)) => (1, driver.into()),
            Some(LookupPath::TableScan(driver)) => (2, driver.into()),
            Some(LookupPath::LeftToScan { rows_per_match }) => (3, rows_per_match.into()),
            Some(LookupPath::TooMany) => (4, 0),
            Some(LookupPath::AllCodes) => (5, 0),
            Some(LookupPath::AllRows) => (6, 0),
            Some(LookupPath::FewRows) => (7, 0),
            Some(LookupPath::NearestLists) => (8, 0),
        };
        out.extend([FORMAT_VERSION, kind]);
        [number, self.ranges_read as u64, parts.len() as u64].into_iter().for_each(|count| put_varint(&mut out, count));
        parts.iter().for_each(|part| put_bytes(&mut out, part));
        out.into()
    }

    /// Decodes what [`RangeAnswer::encode`] made; the rows share the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let path = match (reader.byte()?, reader.varint_u32()?) {
            (0, 0) => None,
            (1, driver) if (driver as usize) < PREDICATES_MAX => Some(LookupPath::Entries(driver as u8)),
            (2, driver) if (driver as usize) < PREDICATES_MAX => Some(LookupPath::TableScan(driver as u8)),
            (3, rows_per_match) => Some(LookupPath::LeftToScan { rows_per_match }),
            (4, 0) => Some(LookupPath::TooMany),
            (5, 0) => Some(LookupPath::AllCodes),
            (6, 0) => Some(LookupPath::AllRows),
            (7, 0) => Some(LookupPath::FewRows),
            (8, 0) => Some(LookupPath::NearestLists),
            _ => return Err(FormatError::Malformed("unknown path of a lookup")),
        };
        let (ranges_read, mut parts) = (reader.varint_u32()? as usize, Vec::new());
        for _ in 0..reader.count(5)? {
            parts.push(PackedRead::decode(&reader.bytes()?, DeadRows::default())?);
        }
        reader.finish().map(|()| RangeAnswer { parts, ranges_read, path })
    }
}
