//! The part of a read command that asks an index, or lists rows. Sent since format version 6 of the cluster.

use starling_ring::Token;

use crate::index::{IndexId, Lookup, Narrowing, RowKeys, Similarity, TermRange};

use super::FormatError;
use super::read::{put_slices, slices};
use super::wire::{Reader, check_ascending, put_bytes, put_varint};

const LISTED: u8 = 0;
const RANGES: u8 = 1;
const CONTAINING: u8 = 2;
const NEAREST: u8 = 3;

const RANGE_END: u8 = 0x01;

pub(super) fn put_narrowing(out: &mut Vec<u8>, narrowing: &Narrowing) {
    match narrowing {
        Narrowing::Listed(listed) => {
            out.push(LISTED);
            put_varint(out, listed.len() as u64);
            for rows in listed {
                out.extend_from_slice(&rows.token.0.to_be_bytes());
                put_bytes(out, &rows.key);
                put_slices(out, &rows.slices);
            }
        }
        Narrowing::Candidates { index, lookup } => {
            put_lookup(out, lookup);
            put_varint(out, u64::from(index.0));
        }
    }
}

fn put_lookup(out: &mut Vec<u8>, lookup: &Lookup) {
    match lookup {
        Lookup::Ranges(ranges) => {
            out.push(RANGES);
            put_varint(out, ranges.len() as u64);
            for range in ranges {
                put_bytes(out, &range.start);
                out.push(if range.end.is_some() { RANGE_END } else { 0 });
                if let Some(end) = &range.end {
                    put_bytes(out, end);
                }
            }
        }
        Lookup::Containing(part) => {
            out.push(CONTAINING);
            put_bytes(out, part);
        }
        Lookup::Nearest { vector, similarity } => {
            out.push(NEAREST);
            put_bytes(out, vector);
            out.push(match similarity {
                Similarity::Cosine => 0,
                Similarity::DotProduct => 1,
                Similarity::Euclidean => 2,
            });
        }
    }
}

pub(super) fn narrowing(reader: &mut Reader<'_>) -> Result<Narrowing, FormatError> {
    let lookup = match reader.byte()? {
        LISTED => return listed(reader).map(Narrowing::Listed),
        RANGES => Lookup::Ranges(ranges(reader)?),
        CONTAINING => Lookup::Containing(reader.bytes()?),
        NEAREST => Lookup::Nearest { vector: reader.bytes()?, similarity: similarity(reader)? },
        _ => return Err(FormatError::Malformed("unknown kind of lookup")),
    };
    Ok(Narrowing::Candidates { index: IndexId(reader.varint_u32()?), lookup })
}

fn listed(reader: &mut Reader<'_>) -> Result<Vec<RowKeys>, FormatError> {
    let count = reader.count(10)?;
    let mut listed: Vec<RowKeys> = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        let rows = RowKeys { token: Token(reader.token()?), key: reader.bytes()?, slices: slices(reader)? };
        let before = listed.last().map(|before| (before.token, &before.key));
        check_ascending(before.as_ref(), &(rows.token, &rows.key))?;
        listed.push(rows);
    }
    Ok(listed)
}

fn ranges(reader: &mut Reader<'_>) -> Result<Vec<TermRange>, FormatError> {
    let count = reader.count(2)?;
    let mut ranges = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        let start = reader.bytes()?;
        let end = if reader.flags(RANGE_END)? != 0 { Some(reader.bytes()?) } else { None };
        ranges.push(TermRange { start, end });
    }
    Ok(ranges)
}

fn similarity(reader: &mut Reader<'_>) -> Result<Similarity, FormatError> {
    match reader.byte()? {
        0 => Ok(Similarity::Cosine),
        1 => Ok(Similarity::DotProduct),
        2 => Ok(Similarity::Euclidean),
        _ => Err(FormatError::Malformed("unknown similarity function")),
    }
}
