//! The part of a read command that asks an index, or lists rows. Sent since format version 6 of the cluster.
//!
//! # Format
//!
//! One byte, and what follows it in this table. After `01` to `03` comes also the `varint` id of the index.
//!
//! | byte | narrows the read to | what follows |
//! | --- | --- | --- |
//! | `00` | listed rows | `varint` count of partitions, ascending; each `token`, `bytes` key, and slices as in a read command |
//! | `01` | candidates with a term in a range | `varint` count of ranges; each `bytes` start, and `00` (no end) or `01` and `bytes` end (exclusive) |
//! | `02` | candidates with a term that contains bytes | `bytes` |
//! | `03` | the nearest vectors | `bytes` vector; 1 byte (0 cosine, 1 dot product, 2 Euclidean) |
//! | `04` | a search; since version 7 | 1 byte of flags (`01` all rows if they are few, `02` the nearest vectors, `04` a partition, `08` a driver); `varint` count of predicates, each as `01` or `02` with its index; with flag `02`, a `03` with its index; with `04`, `bytes` partition key; with `08`, the driver's number in 1 byte |
//!
//! A candidate is a row that has only a marker, or such a static row for a whole partition. The marker's timestamp is 0, or the rank of
//! a vector's score. In a search without a vector, a negative timestamp is the negated mask of the predicates that the row fails.

use starling_ring::Token;

use super::FormatError;
use super::read::{put_slices, slices};
use super::wire::{Reader, check_ascending, put_bytes, put_varint};
use crate::index::{
    IndexId, IndexLookup, Lookup, Narrowing, PREDICATES_MAX, RowKeys, Search, SearchGoal, Similarity, TermRange,
};

const LISTED: u8 = 0;
const RANGES: u8 = 1;
const CONTAINING: u8 = 2;
const NEAREST: u8 = 3;
/// Since format version 7.
const SEARCH: u8 = 4;

const GOAL_FEW: u8 = 0x01;
const GOAL_NEAREST: u8 = 0x02;
const HAS_PARTITION: u8 = 0x04;
const HAS_DRIVER: u8 = 0x08;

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
        Narrowing::Candidates { index, lookup } => put_lookup(out, *index, lookup),
        Narrowing::Search(search) => put_search(out, search),
    }
}

fn put_search(out: &mut Vec<u8>, Search { predicates, goal, partition, driver }: &Search) {
    let (goal, nearest) = match goal {
        SearchGoal::Page => (0, None),
        SearchGoal::Few => (GOAL_FEW, None),
        SearchGoal::Nearest(nearest) => (GOAL_NEAREST, Some(nearest)),
    };
    out.extend([SEARCH, goal | partition.as_ref().map_or(0, |_| HAS_PARTITION) | driver.map_or(0, |_| HAS_DRIVER)]);
    put_varint(out, predicates.len() as u64);
    predicates.iter().chain(nearest).for_each(|asked| put_lookup(out, asked.index, &asked.lookup));
    partition.iter().for_each(|key| put_bytes(out, key));
    out.extend(driver);
}

fn put_lookup(out: &mut Vec<u8>, index: IndexId, lookup: &Lookup) {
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
    put_varint(out, u64::from(index.0));
}

pub(super) fn narrowing(reader: &mut Reader<'_>) -> Result<Narrowing, FormatError> {
    match reader.byte()? {
        LISTED => listed(reader).map(Narrowing::Listed),
        SEARCH => search(reader).map(Narrowing::Search),
        kind => lookup(kind, reader).map(|IndexLookup { index, lookup }| Narrowing::Candidates { index, lookup }),
    }
}

fn search(reader: &mut Reader<'_>) -> Result<Search, FormatError> {
    let flags = reader.flags(GOAL_FEW | GOAL_NEAREST | HAS_PARTITION | HAS_DRIVER)?;
    let (count, malformed) = (reader.count(3)?, FormatError::Malformed("the predicates of a search"));
    let mut next = |is_nearest: bool| match reader.byte()? {
        kind if is_nearest == (kind == NEAREST) && count <= PREDICATES_MAX => lookup(kind, reader),
        _ => Err(malformed),
    };
    let predicates = (0..count).map(|_| next(false)).collect::<Result<Vec<IndexLookup>, _>>()?;
    let goal = match flags & (GOAL_FEW | GOAL_NEAREST) {
        GOAL_NEAREST => SearchGoal::Nearest(next(true)?),
        GOAL_FEW if count > 0 => SearchGoal::Few,
        0 if count > 0 => SearchGoal::Page,
        _ => return Err(malformed),
    };
    let partition = if flags & HAS_PARTITION != 0 { Some(reader.bytes()?) } else { None };
    let driver = if flags & HAS_DRIVER != 0 { Some(reader.byte()?) } else { None };
    if driver.is_some_and(|driver| usize::from(driver) >= count) {
        return Err(malformed);
    }
    Ok(Search { predicates, goal, partition, driver })
}

fn lookup(kind: u8, reader: &mut Reader<'_>) -> Result<IndexLookup, FormatError> {
    let lookup = match kind {
        RANGES => Lookup::Ranges(ranges(reader)?),
        CONTAINING => Lookup::Containing(reader.bytes()?),
        NEAREST => Lookup::Nearest { vector: reader.bytes()?, similarity: similarity(reader)? },
        _ => return Err(FormatError::Malformed("unknown kind of lookup")),
    };
    Ok(IndexLookup { index: IndexId(reader.varint_u32()?), lookup })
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
