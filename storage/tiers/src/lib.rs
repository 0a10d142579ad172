//! Chooses the compactions of a large store, so that each byte is rewritten about half as often as with RocksDB's levels.
//!
//! The key space is cut into [slices](layout::Slice), and no file below level 0 crosses a slice's boundary. Within a slice, each of the
//! levels 1 to 5 is a *tier*: a sorted run of any size. The last level is the *base*. Level 0 is merged into level 1, tiers are merged
//! only when no level is free, and the slices take turns at merging their tiers into the base.
//!
//! RocksDB checks each compaction, so a bad choice costs time but never data. Only `starling-storage` is meant to use this crate.
#![doc(hidden)]

mod family;
mod layout;
mod planner;
mod stack;

pub use family::{Error, Family, Outcome, SortedFile};
pub use planner::{Compaction, Plan, Planner, Reason};

/// The number of levels, which is RocksDB's default. Earlier releases open a store only with that number.
const LEVELS: usize = 7;
/// The level of the base.
const BASE: usize = LEVELS - 1;
