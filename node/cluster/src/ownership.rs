//! History of token ownership: since which log position each token range has had its present replicas.
//!
//! Fences use it: a coordinator and a replica with different log positions agree on the owners of a range as long as
//! neither lacks the last change of its replicas.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use starling_format::Since;
use starling_ring::placement::Placement;
use starling_ring::{HostId, ReplicationStrategy, Token, Topology};

use super::LogPosition;

/// Maximum number of ranges per keyspace whose history is kept apart. Beyond it neighbours are merged at the later
/// position, so that some requests wait for the log without need. Higher values take more memory, also in the snapshot.
const RUNS_MAX: usize = 4_096;

/// When the replicas of each token range of a keyspace last changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RangeHistory {
    /// Inclusive ends of the ranges in ascending order, the last being [`Token::MAX`], with the position at which the
    /// replicas last changed.
    runs: Vec<(Token, LogPosition)>,
    /// The former replication factors, in all and in the smallest datacenter, each with the last epoch in which a range had it.
    #[serde(with = "Since::<8>")]
    former_factors: BTreeMap<(u32, u32), u64>,
}

impl RangeHistory {
    /// A history in which all ranges changed at `position`.
    pub fn new(position: LogPosition) -> Self {
        RangeHistory { runs: vec![(Token::MAX, position)], ..RangeHistory::default() }
    }

    /// The position at which the replicas of `token` last changed.
    pub fn changed_at(&self, token: Token) -> LogPosition {
        let at = self.runs.partition_point(|(end, _)| *end < token);
        self.runs.get(at).map_or(LogPosition::ZERO, |(_, position)| *position)
    }

    /// The latest position at which the replicas of any token changed.
    pub fn last_change(&self) -> LogPosition {
        self.runs.iter().map(|(_, position)| *position).max().unwrap_or(LogPosition::ZERO)
    }

    /// The latest position at which the replicas of any token in (`start`, `end`] changed.
    pub fn changed_within(&self, start: Token, end: Token) -> LogPosition {
        let from = self.runs.partition_point(|(to, _)| *to <= start);
        let to = self.runs.partition_point(|(to, _)| *to < end).saturating_add(1).min(self.runs.len());
        let runs = self.runs.get(from..to).unwrap_or_default();
        runs.iter().map(|(_, position)| *position).max().unwrap_or(self.changed_at(end))
    }

    /// The history after a change of placement at `position`. Ranges that keep their replicas keep their history.
    pub fn after(
        &self,
        position: LogPosition,
        before: (&Topology, &Placement),
        after: (&Topology, &Placement),
    ) -> RangeHistory {
        let ends = |placement: &Placement| placement.ranges().map(|(_, end, _)| end).collect::<Vec<Token>>();
        let mut all: BTreeSet<Token> = ends(before.1).into_iter().chain(ends(after.1)).collect();
        all.extend(self.runs.iter().map(|(end, _)| *end));
        all.insert(Token::MAX);
        let mut next = self.without_runs();
        for end in all {
            let is_same = replicas(before, end) == replicas(after, end);
            next.push(end, if is_same { self.changed_at(end) } else { position });
        }
        next.limit();
        next
    }

    /// This history after changes at `position` of the ranges `(start exclusive, end inclusive)`, which must be ascending
    /// and disjoint.
    pub fn with_changed(&self, position: LogPosition, changed: &[(Token, Token)]) -> RangeHistory {
        let mut ends: BTreeSet<Token> = self.runs.iter().map(|(end, _)| *end).collect();
        ends.extend(changed.iter().flat_map(|(start, end)| [*start, *end]).filter(|token| *token > Token::MIN));
        let mut next = self.without_runs();
        let mut changed = changed.iter().peekable();
        for end in ends {
            while changed.next_if(|(_, last)| *last < end).is_some() {}
            let is_changed = changed.peek().is_some_and(|(start, _)| *start < end);
            next.push(end, if is_changed { position } else { self.changed_at(end) });
        }
        next.limit();
        next
    }

    /// The former replication factors that a range had in `epoch` or later: in all, and in the smallest datacenter.
    #[doc(hidden)]
    pub fn former_factors_since(&self, epoch: u64) -> impl Iterator<Item = (u32, u32)> {
        self.former_factors.iter().filter(move |(_, last)| **last >= epoch).map(|(factors, _)| *factors)
    }

    /// Records that some ranges still had a former replication in `epoch`.
    pub(crate) fn note_former(&mut self, replication: &ReplicationStrategy, epoch: u64) {
        self.former_factors.insert(factors(replication), epoch);
    }

    fn without_runs(&self) -> RangeHistory {
        RangeHistory { runs: Vec::new(), former_factors: self.former_factors.clone() }
    }

    fn push(&mut self, end: Token, position: LogPosition) {
        debug_assert!(self.runs.last().is_none_or(|(last, _)| *last < end), "ranges are added in token order");
        match self.runs.last_mut() {
            Some(last) if last.1 == position => last.0 = end,
            _ => self.runs.push((end, position)),
        }
    }

    fn limit(&mut self) {
        while self.runs.len() > RUNS_MAX {
            let joined = self.runs.chunks(2).filter_map(|pair| {
                let position = pair.iter().map(|(_, position)| *position).max()?;
                Some((pair.last()?.0, position))
            });
            let runs: Vec<_> = joined.collect();
            self.runs.clear();
            runs.into_iter().for_each(|(end, position)| self.push(end, position));
        }
    }
}

/// The number of replicas in all, and in the datacenter that has the fewest.
#[doc(hidden)]
pub fn factors(replication: &ReplicationStrategy) -> (u32, u32) {
    let total = replication.replication_factor();
    let ReplicationStrategy::NetworkTopology { datacenters } = replication else { return (total, total) };
    (total, datacenters.values().copied().filter(|replicas| *replicas > 0).min().unwrap_or(total))
}

fn replicas((topology, placement): (&Topology, &Placement), token: Token) -> BTreeSet<HostId> {
    placement.replicas(token).iter().filter_map(|&index| Some(topology.member(index)?.host_id)).collect()
}
