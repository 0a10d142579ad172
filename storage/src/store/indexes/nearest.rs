//! Exact vector search: scores every row of the range.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::nominations::Nominations;
use super::values::{TableScan, Values};
use crate::index::rank;
use crate::model::{ReadCommand, ReadResult};
use crate::store::StoreError;

/// Nominates the `row_limit` rows with the highest scores. Of rows with the same score, the first in token order wins.
pub(super) fn nearest(
    command: &ReadCommand,
    mut scan: TableScan<'_>,
    mut values: Values<'_>,
    mut nominations: Nominations<'_>,
    score: &dyn Fn(&[u8]) -> f32,
) -> Result<ReadResult, StoreError> {
    let count_max = command.row_limit.max(1) as usize;
    // The worst row is on top.
    let mut best: BinaryHeap<(Reverse<i64>, Vec<u8>)> = BinaryHeap::new();
    while let Some(place) = scan.next_place()? {
        let mut found = None;
        if nominations.allows(place.key)? {
            values.visit(place, &mut |value| {
                if command.now_s < value.expires_s && !value.bytes.is_empty() {
                    found = Some(rank(score(value.bytes)));
                }
            })?;
        }
        let Some(found) = found else { continue };
        if best.len() < count_max || best.peek().is_some_and(|(Reverse(worst), _)| *worst < found) {
            best.push((Reverse(found), place.key.to_vec()));
        }
        if best.len() > count_max {
            best.pop();
        }
    }
    let mut best = best.into_vec();
    best.sort_unstable_by(|a, b| a.1.cmp(&b.1));
    best.iter().try_for_each(|(Reverse(rank), key)| nominations.add(key, *rank))?;
    Ok(nominations.finish())
}
