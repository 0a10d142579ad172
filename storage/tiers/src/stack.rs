//! Frees level 1 of a slice for the next merge of level 0, by a move if a level is free, and otherwise by a merge of the newest tiers.
//!
//! The merges follow the binomial schedule, which rewrites the fewest bytes for a fixed number of runs (Mathieu and others, "Bigtable Merge
//! Compaction", 2014). In that schedule, the run at depth `d` has `C(m + d - 1, d)` times the size of the newest run, for some order `m`. A merge
//! takes the newest runs that have the same order. The orders are estimated from the sizes, so any state of the tiers has a next step.

use crate::{BASE, LEVELS};

/// Orders count as equal within this distance.
const ORDER_TOLERANCE: f64 = 0.5;
/// A merge of up to this many times the usual arrival never waits.
const ARRIVALS_AT_ONCE: f64 = 16.0;

/// The next step for a slice's tiers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Move {
        from: usize,
        to: usize,
    },
    /// Merges the levels from 1 to this level, into this level.
    Merge {
        to: usize,
    },
}

/// `arrival_bytes` is the size that a merge of level 0 would add to this slice if writes were spread evenly. The slice may have `runs_max` runs
/// between level 1 and the base.
pub(crate) fn next_step(level_bytes: &[u64; LEVELS], arrival_bytes: u64, runs_max: usize) -> Option<Step> {
    if level_bytes[1] == 0 {
        return None;
    }
    let runs = Vec::from_iter((1..BASE).filter(|level| level_bytes[*level] > 0));
    if let Some(free) = (2..BASE).find(|level| level_bytes[*level] == 0 && runs.len() <= runs_max) {
        let to = (free..BASE).take_while(|level| level_bytes[*level] == 0).last()?;
        return Some(Step::Move { from: free - 1, to });
    }
    let newest = level_bytes[1] as f64;
    let order = |index: usize| {
        let (depth, factorial) = (index as f64, (1..=index).product::<usize>() as f64);
        (level_bytes[runs[index]] as f64 / newest * factorial).powf(1.0 / depth) - (depth - 1.0) / 2.0
    };
    let last = (2..runs.len()).take_while(|index| order(*index) <= order(index - 1) + ORDER_TOLERANCE).last();
    let to = runs[last.unwrap_or(1)];
    // Each merge of level 0 rewrites level 1. That is cheaper than a large merge until it has cost about as much.
    let merged_bytes: u64 = level_bytes[1..=to].iter().sum();
    (newest * newest * ARRIVALS_AT_ONCE >= arrival_bytes as f64 * merged_bytes as f64).then_some(Step::Merge { to })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that merges write for so many arrivals of one byte, and the tiers afterwards.
    fn merged_bytes(arrivals: u64) -> (u64, [u64; LEVELS]) {
        let (mut levels, mut written) = ([0; LEVELS], 0);
        for _ in 0..arrivals {
            written += levels[1];
            levels[1] += 1;
            while let Some(step) = next_step(&levels, 1, 4) {
                match step {
                    Step::Move { from, to } => levels[to] = std::mem::take(&mut levels[from]),
                    Step::Merge { to } => {
                        levels[to] = levels[1..=to].iter_mut().map(std::mem::take).sum();
                        written += levels[to];
                    }
                }
            }
        }
        (written, levels)
    }

    #[test]
    fn few_arrivals_are_rewritten_at_most_once_and_many_only_a_few_times() {
        assert_eq!(merged_bytes(4), (0, [0, 0, 1, 1, 1, 1, 0]));
        assert_eq!(merged_bytes(14), (14, [0, 0, 2, 3, 4, 5, 0]));
        for (arrivals, rewrites_max) in [(50, 3), (500, 7)] {
            let (written, _) = merged_bytes(arrivals);
            assert!(written <= arrivals * rewrites_max, "{written} bytes for {arrivals} arrivals");
        }
    }

    #[test]
    fn a_slice_with_its_most_runs_merges_although_levels_are_free() {
        assert_eq!(next_step(&[0, 1, 0, 0, 1, 9, 0], 1, 3), Some(Step::Move { from: 1, to: 3 }));
        assert_eq!(next_step(&[0, 1, 0, 0, 1, 9, 0], 1, 2), Some(Step::Merge { to: 4 }));
    }

    #[test]
    fn a_trickle_does_not_rewrite_large_tiers() {
        assert_eq!(next_step(&[0, 1, 100, 10_000, 10_000, 10_000, 0], 30, 4), None);
    }
}
