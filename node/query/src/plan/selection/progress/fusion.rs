//! Fuses the rankings of a hybrid search by their reciprocal ranks.

use std::collections::BTreeMap;

use starling_storage::model::Position;

use super::best_rows::BestRows;
use crate::plan::selection::row::RowValues;

/// Each ranking contributes at least so many rows.
pub(super) const FUSED_ROWS_MIN: u32 = 100;
/// A row gets `1 / (RANK_OFFSET + n)` for place `n` in a ranking. The value is that of Cormack, Clarke and Büttcher (SIGIR 2009).
const RANK_OFFSET: f64 = 60.0;

/// The rows of all rankings with their scores, the best first. Rows with equal scores are in token order.
pub(super) fn fuse(rankings: &[BestRows]) -> Vec<(f32, &RowValues)> {
    let mut rows: BTreeMap<&Position, (f64, &RowValues)> = BTreeMap::new();
    for ranking in rankings {
        for (place, (_, position, values)) in (1..).zip(ranking.rows()) {
            rows.entry(position).or_insert((0.0, values)).0 += 1.0 / (RANK_OFFSET + f64::from(place));
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.sort_by(|a, b| b.0.total_cmp(&a.0));
    rows.into_iter().map(|(score, values)| (score as f32, values)).collect()
}
