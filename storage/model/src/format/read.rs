//! Read commands and their answers.
//!
//! # Format
//!
//! A position: `token`; `bytes` partition key; 1 byte (0: the whole partition is done, 1: `bytes` last clustering key follows). Alone
//! it is preceded by the version byte.
//!
//! A read command:
//!
//! | part | content |
//! | --- | --- |
//! | 1 byte | version |
//! | | `varint` table id, `varint` incarnation |
//! | 1 byte | flags: `01` the table has clustering columns, `02` reversed, `04` resume position, `08` token range; since version 6, `10` narrowed (only with `08`) |
//! | with `08` | `token` start (exclusive; the lowest token includes itself), `token` end (inclusive) |
//! | without | `token`, `bytes` partition key |
//! | | `varint` count of slices, each `bytes` start, `bytes` end (exclusive), ascending and disjoint |
//! | | `varint` gc_grace_seconds, row limit, limit per partition, size limit in bytes |
//! | | `signed` now, in seconds |
//! | with `04` | position |
//! | with `10` | the narrowing (`narrowing.rs`) |
//!
//! A read result: version byte; `varint` count of partitions, each a partition; `varint` count of cuts (partitions left at their own
//! limit), each `varint` index of the partition and `bytes` last clustering key, ascending; 1 byte (1: truncated) and then the position
//! it was truncated at.
//!
//! The digest of an answer is XXH3, 128 bits, of these bytes. Answers are in canonical form, so equal states have equal digests. Since
//! version 6, every expiring cell with a value of more than 8 bytes is hashed as its stub, in digests and in leaves.

use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;

use super::narrowing::{narrowing, put_narrowing};
use super::partition::{partition, partition_bytes, put_partition, put_table, table};
use super::wire::{Reader, put_bytes, put_signed, put_varint};
use super::{FORMAT_VERSION, FormatError};
use crate::model::{Partition, PartitionCut, Position, ReadCommand, ReadResult, ReadTarget, Slice};

const READ_CLUSTERING: u8 = 0x01;
const READ_REVERSED: u8 = 0x02;
const READ_RESUME: u8 = 0x04;
const READ_TOKEN_RANGE: u8 = 0x08;
const READ_NARROWED: u8 = 0x10;

const RESULT_TRUNCATED: u8 = 0x01;
const POSITION_CLUSTERING: u8 = 0x01;

fn put_position(out: &mut Vec<u8>, position: &Position) {
    out.extend_from_slice(&position.token.0.to_be_bytes());
    put_bytes(out, &position.key);
    match &position.clustering {
        None => out.push(0),
        Some(clustering) => {
            out.push(POSITION_CLUSTERING);
            put_bytes(out, clustering);
        }
    }
}

fn position(reader: &mut Reader<'_>) -> Result<Position, FormatError> {
    let (token, key) = (Token(reader.token()?), reader.bytes()?);
    let clustering = if reader.flags(POSITION_CLUSTERING)? != 0 { Some(reader.bytes()?) } else { None };
    Ok(Position { token, key, clustering })
}

fn put_target(out: &mut Vec<u8>, target: &ReadTarget) {
    match target {
        ReadTarget::Partition { token, key } => {
            out.extend_from_slice(&token.0.to_be_bytes());
            put_bytes(out, key);
        }
        ReadTarget::TokenRange { start, end } => {
            out.extend_from_slice(&start.0.to_be_bytes());
            out.extend_from_slice(&end.0.to_be_bytes());
        }
    }
}

pub(super) fn put_slices(out: &mut Vec<u8>, slices: &[Slice]) {
    put_varint(out, slices.len() as u64);
    for slice in slices {
        put_bytes(out, &slice.start);
        put_bytes(out, &slice.end);
    }
}

pub(super) fn slices(reader: &mut Reader<'_>) -> Result<Vec<Slice>, FormatError> {
    let count = reader.count(2)?;
    let mut slices: Vec<Slice> = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        let slice = Slice { start: reader.bytes()?, end: reader.bytes()? };
        if slices.last().is_some_and(|before| before.end > slice.start) {
            return Err(FormatError::Malformed("slices not ascending"));
        }
        slices.push(slice);
    }
    Ok(slices)
}

impl Position {
    /// Encodes it in format version 1.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT_VERSION];
        put_position(&mut out, self);
        out.into()
    }

    /// Decodes what [`Position::encode`] made.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let position = position(&mut reader)?;
        reader.finish().map(|()| position)
    }
}

impl ReadCommand {
    /// Encodes it in format version 1.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(96);
        out.push(FORMAT_VERSION);
        put_table(&mut out, self.table);
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        out.push(
            flag(self.has_clustering, READ_CLUSTERING)
                | flag(self.reversed, READ_REVERSED)
                | flag(self.resume.is_some(), READ_RESUME)
                | flag(self.narrowing.is_some(), READ_NARROWED)
                | flag(matches!(self.target, ReadTarget::TokenRange { .. }), READ_TOKEN_RANGE),
        );
        put_target(&mut out, &self.target);
        put_slices(&mut out, &self.slices);
        for number in [self.gc_grace_s, self.row_limit, self.per_partition_limit, self.size_limit_bytes] {
            put_varint(&mut out, u64::from(number));
        }
        put_signed(&mut out, self.now_s);
        if let Some(resume) = &self.resume {
            put_position(&mut out, resume);
        }
        if let Some(narrowing) = &self.narrowing {
            put_narrowing(&mut out, narrowing);
        }
        out.into()
    }

    /// Decodes what [`ReadCommand::encode`] made.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let table = table(&mut reader)?;
        let flags = reader.flags(READ_CLUSTERING | READ_REVERSED | READ_RESUME | READ_TOKEN_RANGE | READ_NARROWED)?;
        let first = Token(reader.token()?);
        let target = if flags & READ_TOKEN_RANGE != 0 {
            ReadTarget::TokenRange { start: first, end: Token(reader.token()?) }
        } else {
            ReadTarget::Partition { token: first, key: reader.bytes()? }
        };
        let slices = slices(&mut reader)?;
        let gc_grace_s = reader.varint_u32()?;
        let row_limit = reader.varint_u32()?;
        let per_partition_limit = reader.varint_u32()?;
        let size_limit_bytes = reader.varint_u32()?;
        let now_s = reader.signed()?;
        let resume = if flags & READ_RESUME != 0 { Some(position(&mut reader)?) } else { None };
        let narrowing = if flags & READ_NARROWED != 0 { Some(Arc::new(narrowing(&mut reader)?)) } else { None };
        if narrowing.is_some() && flags & READ_TOKEN_RANGE == 0 {
            return Err(FormatError::Malformed("narrowed read without a token range"));
        }
        reader.finish()?;
        Ok(ReadCommand {
            table,
            has_clustering: flags & READ_CLUSTERING != 0,
            gc_grace_s,
            target,
            slices,
            reversed: flags & READ_REVERSED != 0,
            row_limit,
            per_partition_limit,
            size_limit_bytes,
            now_s,
            resume,
            narrowing,
        })
    }
}

impl ReadResult {
    /// Encodes it in format version 1. The digest of an answer is taken over these bytes.
    pub fn encode(&self) -> Bytes {
        self.encoded().into()
    }

    pub(crate) fn encoded(&self) -> Vec<u8> {
        self.encoded_with(0, put_partition)
    }

    /// Encodes it, with `put` for each partition. That appends about `more_bytes` in all besides the partitions.
    pub(crate) fn encoded_with(&self, more_bytes: usize, mut put: impl FnMut(&mut Vec<u8>, &Partition)) -> Vec<u8> {
        let mut out = Vec::with_capacity(32 + more_bytes + self.partitions.iter().map(partition_bytes).sum::<usize>());
        out.push(FORMAT_VERSION);
        put_varint(&mut out, self.partitions.len() as u64);
        for partition in &self.partitions {
            put(&mut out, partition);
        }
        put_varint(&mut out, self.cuts.len() as u64);
        for cut in &self.cuts {
            put_varint(&mut out, u64::from(cut.partition));
            put_bytes(&mut out, &cut.clustering);
        }
        out.push(if self.truncated_at.is_some() { RESULT_TRUNCATED } else { 0 });
        if let Some(truncated_at) = &self.truncated_at {
            put_position(&mut out, truncated_at);
        }
        out
    }

    /// Decodes what [`ReadResult::encode`] made; values share the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        Self::decode_with(bytes, partition)
    }

    /// Decodes it, with `partition` for each partition.
    pub(crate) fn decode_with<'a>(
        bytes: &'a Bytes,
        mut partition: impl FnMut(&mut Reader<'a>) -> Result<Partition, FormatError>,
    ) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let count = reader.count(12)?;
        let mut partitions = Vec::with_capacity(count.min(64));
        for _ in 0..count {
            partitions.push(partition(&mut reader)?);
        }
        let count = reader.count(2)?;
        let mut cuts: Vec<PartitionCut> = Vec::with_capacity(count.min(64));
        for _ in 0..count {
            let cut = PartitionCut { partition: reader.varint_u32()?, clustering: reader.bytes()? };
            if cuts.last().is_some_and(|before| before.partition >= cut.partition)
                || cut.partition as usize >= partitions.len()
            {
                return Err(FormatError::Malformed("cut of a partition"));
            }
            cuts.push(cut);
        }
        let truncated_at = if reader.flags(RESULT_TRUNCATED)? != 0 { Some(position(&mut reader)?) } else { None };
        reader.finish().map(|()| ReadResult { partitions, cuts, truncated_at })
    }
}
