//! Text indexes. docs/INDEXES.md describes the design, and `segment.rs` the keys.
//!
//! The index is a set of [`segment`]s that never change. A segment numbers its *documents*, which are the texts of rows, in token
//! order. For each word it has *postings*: the numbers of the documents with that word. A document has the *stamp* of its
//! text, and is stale if its row has no text with that stamp any more.
//!
//! A write only adds a mark, as in a [vector index](super::vectors). Background work turns the marked rows into a segment
//! ([`builder`]), and [`merge`]s segments. [`schedule`] orders that work. A search reads the marked rows and all segments.
//!
//! Invariant: outside the unindexed ranges, every live text with words has a mark, or a document with its stamp.

mod builder;
mod check;
mod merge;
mod pages;
mod ranking;
mod schedule;
mod search;
mod segment;
mod statistics;
mod top;
mod walk;

pub(super) use check::TextCheck;
pub(super) use schedule::TextWork;
pub(super) use search::search;
pub(super) use walk::{WordSet, WordWalk};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::values::{Place, Value, Values};
use crate::shared::StoreError;

/// Analysing a text costs about as much as reading so many times its bytes.
pub(super) const ANALYSIS_COST: usize = 32;

/// Tells the versions of a row's text apart. The timestamp is included, so that writing the same text again leaves one live document.
fn stamp(text: &Value<'_>) -> u32 {
    xxh3_64_with_seed(text.bytes, text.timestamp_us as u64) as u32
}

/// The stamp of a row's text, and its expiry time. `None` if there is no text.
fn stamp_at(values: &mut Values<'_>, place: Place<'_>) -> Result<Option<(u32, i64)>, StoreError> {
    let mut found = None;
    values.visit(place, &mut |text| found = Some((stamp(&text), text.expires_s)))?;
    Ok(found)
}
