//! The lists of an approximate vector index.
//!
//! Each vector is a *member* of one [`list`]: the list whose *centroid* was nearest when the vector arrived. A list has a [`sketch`]
//! of each member, with one bit per dimension. The [`directory`] has the centroids, in *groups* of near lists. A search
//! ([`probe`]) reads the nearest lists, and scores the rows whose sketches are promising.
//!
//! Only background work changes these keys ([`schedule`], [`edit`]). It splits a list that has grown and dissolves a list that has
//! shrunk. Each step writes one batch, so every snapshot has a consistent index, and nothing is kept in memory between steps.
//!
//! # Format
//!
//! Since version 7, an approximate index has these keys after its prefix (`indexes/keys.rs`). Each value begins with the version `01`.
//! Ids in keys are u32, big-endian. In values, ids and counts are u32 and floats are f32, both little-endian. Centroids and means are
//! rotated as `geometry.rs` describes.
//!
//! | rest of the key | value |
//! | --- | --- |
//! | `02 00` | `varint` dimensions of a centroid, last id, number of lists, number of members |
//! | `02 01`, position | a member: the id of its list (0 if the vector can have no score), and its code |
//! | `02 02`, group | the group's centroid: id, the factor from the centroid to the mean, and the floats |
//! | `02 03`, group | the centroids of the group's lists, each in the same form |
//! | `02 04`, list | the counts of records, of sign bytes per record and of floats in the mean; the mean; then for all records the low 32 bits of the position's XXH3, then three floats each (offset, scale, error), then the signs, then where each position ends, then the positions |
//! | `02 04`, list, `00` | the list's latest changes in the same form, without a mean; or an empty value. A record with a negative error is a removal |

mod check;
mod directory;
mod edit;
mod geometry;
mod list;
mod probe;
mod schedule;
mod sketch;

use bytes::Bytes;
use starling_model::format::wire::{Reader, put_varint};
use starling_model::format::{FORMAT_VERSION, FormatError};
use xxhash_rust::xxh3::xxh3_64;

pub(super) use check::ListCheck;
pub(super) use probe::ListSearch;
pub(in crate::indexes) use schedule::ListWork;

use crate::engine::{Batch, Snapshot, Space};
use crate::indexes::area::{Area, TOKEN_BYTES};
use crate::indexes::keys::IndexRef;
use crate::indexes::scan::{Walker, Way};
use crate::indexes::state::KeyRange;
use crate::shared::StoreError;

/// The kinds of keys.
const ROOT: u8 = 0;
const MEMBER: u8 = 1;
const GROUP_CENTROID: u8 = 2;
const GROUP: u8 = 3;
const LIST: u8 = 4;

/// The id of a list or a group.
type Id = u32;
/// The list of a vector that can have no score, such as a vector with an infinite component.
const NO_LIST: Id = 0;

/// Number of members from which the size of an area is estimated.
const SAMPLED_MEMBERS: u64 = 32;

/// The counts of an index.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Root {
    /// Number of dimensions of a [point](geometry::point); 0 before the first list.
    dimensions: usize,
    last_id: Id,
    lists: u64,
    pub members: u64,
}

impl Root {
    pub fn read(snapshot: &dyn Snapshot, index: IndexRef) -> Result<Root, StoreError> {
        let Some(stored) = snapshot.get(Space::Indexes, &index.approximate_key(ROOT, &[]))? else {
            return Ok(Root::default());
        };
        let mut reader = Reader::versioned(&stored)?;
        let (dimensions, last_id) = (reader.varint_u32()? as usize, reader.varint_u32()?);
        let root = Root { dimensions, last_id, lists: reader.varint()?, members: reader.varint()? };
        reader.finish()?;
        Ok(root)
    }

    fn write(self, index: IndexRef, batch: &mut Batch) {
        let mut stored = vec![FORMAT_VERSION];
        let numbers = [self.dimensions as u64, self.last_id.into(), self.lists, self.members];
        numbers.into_iter().for_each(|number| put_varint(&mut stored, number));
        batch.put(Space::Indexes, index.approximate_key(ROOT, &[]), stored);
    }

    fn new_id(&mut self) -> Result<Id, StoreError> {
        self.last_id = self.last_id.checked_add(1).ok_or(FormatError::Malformed("the ids of lists are used up"))?;
        Ok(self.last_id)
    }
}

/// The index's record of one vector: its list and its code. The key is the row's position.
pub(super) struct Member<'a> {
    list: Id,
    /// The [code](super::code) for exact searches.
    pub code: &'a [u8],
}

impl<'a> Member<'a> {
    #[inline]
    pub fn decode(stored: &'a [u8]) -> Result<Self, FormatError> {
        let (list, code) = unversioned(stored)?.split_first_chunk().ok_or(FormatError::Truncated)?;
        Ok(Member { list: Id::from_le_bytes(*list), code })
    }

    fn encode(&self) -> Bytes {
        [&[FORMAT_VERSION][..], &self.list.to_le_bytes(), self.code].concat().into()
    }
}

#[inline]
fn unversioned(stored: &[u8]) -> Result<&[u8], FormatError> {
    match stored.split_first() {
        Some((&FORMAT_VERSION, rest)) => Ok(rest),
        Some((version, _)) => Err(FormatError::Version(*version)),
        None => Err(FormatError::Truncated),
    }
}

pub(super) fn member_key(index: IndexRef, position: &[u8]) -> Vec<u8> {
    index.approximate_key(MEMBER, position)
}

/// The keys of the members at the positions `start..end`. An empty `end` is the end of the table.
pub(super) fn member_keys(index: IndexRef, (start, end): (&[u8], &[u8])) -> KeyRange {
    (member_key(index, start), if end.is_empty() { all_keys(index, MEMBER).1 } else { member_key(index, end) })
}

fn all_keys(index: IndexRef, kind: u8) -> KeyRange {
    (index.approximate_key(kind, &[]), index.approximate_key(kind + 1, &[]))
}

fn key_of(index: IndexRef, kind: u8, id: Id) -> Vec<u8> {
    index.approximate_key(kind, &id.to_be_bytes())
}

/// The hash by which a filter rules out the members of a list. It is part of the storage format.
pub(super) fn position_hash(position: &[u8]) -> u32 {
    xxh3_64(position) as u32
}

/// Estimates the number of members in the token ranges of an area from the tokens of its first members.
pub(super) fn estimate_members(snapshot: &dyn Snapshot, index: IndexRef, area: &Area<'_>) -> Result<u64, StoreError> {
    let token =
        |position: &[u8]| position.first_chunk::<TOKEN_BYTES>().map_or(u64::MAX, |token| u64::from_be_bytes(*token));
    let width = |(start, end): (&[u8], &[u8])| token(end).saturating_sub(token(start)) as f64;
    let Some(bounds) = area.bounds() else { return Ok(0) };
    let mut members = Walker::new(snapshot, Space::Indexes, member_keys(index, bounds), Way::Forward)?;
    let (mut count, mut walked) = (0, 0.0);
    for (start, end) in &area.ranges {
        let (first, last) = member_keys(index, (start, end));
        members.skip_to(&first)?;
        while let Some(key) = members.key().filter(|key| **key < *last) {
            count += 1;
            if count == SAMPLED_MEMBERS {
                let all: f64 = area.ranges.iter().map(|(start, end)| width((start, end))).sum();
                return Ok(
                    (count as f64 * all / (walked + width((start, IndexRef::approximate_rest(key)))).max(1.0)) as u64
                );
            }
            members.advance()?;
        }
        walked += width((start, end));
    }
    Ok(count)
}
