//! A set of positions in a table.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starling_storage::trees::Interval;

use crate::payload::Payload;

/// Ascending intervals that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(Payload, Payload)>", into = "Vec<(Payload, Payload)>")]
pub(crate) struct IntervalSet(Vec<Interval>);

/// Orders the ends of intervals. An empty end is the end of the table.
fn rank(end: &Bytes) -> (bool, &Bytes) {
    (end.is_empty(), end)
}

impl IntervalSet {
    pub fn new(mut intervals: Vec<Interval>) -> Self {
        intervals.retain(|interval| !interval.is_empty());
        intervals.sort_by(|a, b| a.start.cmp(&b.start));
        intervals.dedup_by(|next, kept| {
            let touches = (false, &next.start) <= rank(&kept.end);
            if touches && rank(&next.end) > rank(&kept.end) {
                kept.end = next.end.clone();
            }
            touches
        });
        IntervalSet(intervals)
    }

    pub fn intervals(&self) -> &[Interval] {
        &self.0
    }

    /// The first `count` intervals.
    pub fn first(&self, count: usize) -> Self {
        IntervalSet(self.0.iter().take(count).cloned().collect())
    }

    pub fn union(&self, other: &Self) -> Self {
        IntervalSet::new([&self.0[..], &other.0].concat())
    }

    pub fn intersection(&self, other: &Self) -> Self {
        self.without(&other.complement())
    }

    pub fn without(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    fn complement(&self) -> Self {
        let (mut gaps, mut from) = (Vec::new(), Some(Bytes::new()));
        for Interval { start, end } in &self.0 {
            gaps.extend(from.filter(|from| from < start).map(|from| Interval { start: from, end: start.clone() }));
            from = (!end.is_empty()).then(|| end.clone());
        }
        gaps.extend(from.map(|start| Interval { start, end: Bytes::new() }));
        IntervalSet(gaps)
    }
}

impl From<Vec<(Payload, Payload)>> for IntervalSet {
    fn from(bounds: Vec<(Payload, Payload)>) -> Self {
        IntervalSet::new(bounds.into_iter().map(|(Payload(start), Payload(end))| Interval { start, end }).collect())
    }
}

impl From<IntervalSet> for Vec<(Payload, Payload)> {
    fn from(set: IntervalSet) -> Self {
        set.0.into_iter().map(|Interval { start, end }| (Payload(start), Payload(end))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The set with the parts of a table whose bits are set. The table has five parts.
    fn set(bits: u8) -> IntervalSet {
        let bound = |part: u8| Bytes::from_iter((1..5).contains(&part).then_some(part));
        let parts = (0..5).rev().filter(|part| bits & (1 << part) != 0);
        IntervalSet::new(parts.map(|part| Interval { start: bound(part), end: bound(part + 1) }).collect())
    }

    #[test]
    fn operations_equal_those_on_bits() {
        assert_eq!(set(31).intervals(), [Interval::ALL]);
        for (a, b) in (0..32).flat_map(|a| (0..32).map(move |b| (a, b))) {
            assert_eq!(set(a).union(&set(b)), set(a | b));
            assert_eq!(set(a).intersection(&set(b)), set(a & b));
            assert_eq!(set(a).without(&set(b)), set(a & !b));
        }
    }
}
