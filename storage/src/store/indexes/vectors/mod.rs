//! Vector indexes. docs/INDEXES.md describes the design.
//!
//! The index holds a [`code`] for each vector. A code is a rounded copy of the vector with one byte per dimension, and
//! a bound on the rounding error. Codes are packed into [`block`]s in token order. A [`search`] reads the blocks, and
//! then reads only the rows whose codes show that they may be among the best.
//!
//! A write does not touch the blocks. It adds a *mark*: an entry whose term is the number of the present *generation*. A sweep
//! starts a new generation, and [`pack`]s the rows with older marks into the blocks.
//!
//! Invariant: outside the unindexed ranges, every live vector has its code in a block, or has a mark in one of the
//! generations that the index's state lists.

mod block;
mod check;
mod code;
mod pack;
mod search;

pub(super) use check::VectorCheck;
pub(super) use search::Nearest;

use std::ops::RangeInclusive;

use super::keys::{IndexRef, position};
use super::values::{Place, Values};
use crate::store::StoreError;

/// The generations that may have marks. Writes add their marks to the last generation.
pub(super) type Generations = RangeInclusive<u64>;

impl IndexRef {
    /// The key of a mark. The parts of `position` are concatenated to the row's position.
    pub(super) fn mark(self, generation: u64, position: &[&[u8]]) -> Vec<u8> {
        self.term_key(&generation.to_be_bytes(), position)
    }
}

/// The mark for the vector of a row or partition, and the vector's expiry time. `None` if there is no vector.
pub(super) fn needed_mark(
    values: &mut Values<'_>,
    index: IndexRef,
    generation: u64,
    place: Place<'_>,
) -> Result<Option<(Vec<u8>, i64)>, StoreError> {
    let mut expires_s = None;
    values.visit(place, &mut |value| expires_s = Some(value.expires_s))?;
    Ok(expires_s.map(|expires_s| (index.mark(generation, &[position(place.key)]), expires_s)))
}

/// The code for the vector of a row or partition, and the vector's expiry time. `None` if there is no vector.
fn code_at(values: &mut Values<'_>, place: Place<'_>) -> Result<Option<(Vec<u8>, i64)>, StoreError> {
    let mut found = None;
    values.visit(place, &mut |value| {
        if !value.bytes.is_empty() {
            found = Some((code::encode(value.bytes), value.expires_s));
        }
    })?;
    Ok(found)
}
