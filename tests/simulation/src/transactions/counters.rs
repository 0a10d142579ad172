//! Checks counters update by update. No update counts twice, a refused update never counts, and an acknowledged update counts
//! in every later read at a quorum. Clients retry updates with an id until they are acknowledged, so those sums are exact.

use std::collections::BTreeMap;

use super::calls::Call;
use super::reply::Reply;
use super::request::{Increment, Work};

/// The first wrong read of counters. The calls from `first_final` on are the reads after the replicas have converged.
pub fn problem(calls: &[Call], first_final: usize) -> Option<String> {
    let updates = calls.iter().flat_map(|call| {
        let increments = if let Work::Count(increments) = &call.request.work { &increments[..] } else { &[] };
        increments.iter().map(move |increment| (*increment, call))
    });
    let updates: Vec<(Increment, &Call)> = updates.collect();
    calls.iter().enumerate().find_map(|(index, read)| {
        let (Work::ReadCounters(key), (at, Reply::Values(values))) = (&read.request.work, read.success()?) else {
            return None;
        };
        let updates = updates.iter().filter(|(increment, _)| increment.key == *key);
        let problem = read_problem(read, index >= first_final, values, updates)?;
        Some(format!("counters of partition {key}, read at {at} us: {problem}"))
    })
}

fn read_problem<'a>(
    read: &Call,
    is_final: bool,
    values: &BTreeMap<i32, i64>,
    updates: impl Iterator<Item = &'a (Increment, &'a Call)>,
) -> Option<String> {
    let mut unexplained = values.clone();
    for (increment, update) in updates {
        let times = values.get(&increment.row()).map_or(0, |value| value / increment.delta() % 4);
        let least = update.is_visible_to(read) || is_final && update.success().is_some();
        if !(i64::from(least)..=i64::from(update.may_show_in(read))).contains(&times) {
            return Some(format!("{increment:?} counts {times} times in {values:?}: {update:?}"));
        }
        unexplained.entry(increment.row()).and_modify(|rest| *rest -= times * increment.delta());
    }
    let (row, rest) = unexplained.into_iter().find(|(_, rest)| *rest != 0)?;
    Some(format!("no update explains {rest} of the value of row {row}"))
}
