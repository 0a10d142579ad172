//! Divides a restored table into *slices*: token ranges that each of their replicas merges and ingests by itself (docs/RESTORE.md).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use starling_catalog::schema::Table;
use starling_cluster::LogPosition;
use starling_ring::{HostId, ReplicationStrategy, Token};
use starling_storage::model::{TableId, TableRef};

use crate::shared::cluster_state::ClusterState;

/// The tokens `start < token <= end`.
pub type Tokens = (Token, Token);

/// A range in which a checkpoint has data.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    pub checkpoint: usize,
    pub range: Tokens,
    pub bytes: u64,
}

/// The tables, the range and the fence of a slice, as a replica gets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceOrder {
    source: (u32, u32),
    target: (u32, u32),
    pub range: Tokens,
    /// The last change of the range's replicas. It fences a slice as it fences a write.
    changed_at: LogPosition,
}

/// Why a replica has not restored a slice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SliceError {
    /// The replica lacks an entry of the epoch log.
    Behind,
    /// The range has other replicas now, or the table is gone.
    Outdated,
    /// The rows have to pass the write path, for this reason.
    NeedsWrites(String),
    /// A checkpoint cannot be read.
    Unreadable(String),
    Failed(String),
}

impl SliceOrder {
    /// The table in the snapshot.
    pub fn source(&self) -> TableRef {
        TableRef { id: TableId(self.source.0), incarnation: self.source.1 }
    }

    pub fn target(&self) -> TableRef {
        TableRef { id: TableId(self.target.0), incarnation: self.target.1 }
    }

    /// Returns the table, if this order is valid.
    pub fn check<'a>(&self, cluster: &'a ClusterState) -> Result<&'a Table, SliceError> {
        let TableRef { id, incarnation } = self.target();
        let Some((table, ranges)) = cluster.table(id).zip(cluster.table_ranges(id)) else {
            return Err(if id.0 < cluster.metadata.schema.next_table_id {
                SliceError::Outdated
            } else {
                SliceError::Behind
            });
        };
        let known = (table.table.incarnation, ranges.history.changed_within(self.range.0, self.range.1));
        if known != (incarnation, self.changed_at) {
            return Err(if known < (incarnation, self.changed_at) { SliceError::Behind } else { SliceError::Outdated });
        }
        if !table.views.is_empty() || table.stream.is_some() {
            return Err(SliceError::NeedsWrites("it has a view or a change stream already".into()));
        }
        Ok(table)
    }
}

#[derive(Clone, Debug)]
pub struct Slice {
    pub order: SliceOrder,
    /// An estimate of the merged size.
    pub bytes: u64,
    /// The checkpoints that have data in the range.
    pub checkpoints: BTreeSet<usize>,
    pub replicas: BTreeSet<HostId>,
    /// Sets of replicas, and how many of each must have the slice.
    quorums: Vec<(BTreeSet<HostId>, usize)>,
}

impl Slice {
    /// Whether these replicas are as many as a write at QUORUM needs.
    pub fn is_quorum(&self, hosts: &BTreeSet<HostId>) -> bool {
        self.quorums.iter().all(|(replicas, needed)| replicas.intersection(hosts).count() >= *needed)
    }

    /// Appends the next slice, unless the result would be too large, or would need more checkpoints than either slice.
    fn absorb(&mut self, next: &Slice, bytes_max: u64) -> bool {
        let fits = (self.order.range.1, &self.replicas, &self.quorums)
            == (next.order.range.0, &next.replicas, &next.quorums)
            && self.bytes + next.bytes <= bytes_max
            && (self.checkpoints.is_subset(&next.checkpoints) || next.checkpoints.is_subset(&self.checkpoints));
        if fits {
            (self.order.range.1, self.order.changed_at) =
                (next.order.range.1, self.order.changed_at.max(next.order.changed_at));
            self.bytes += next.bytes;
            self.checkpoints.extend(&next.checkpoints);
        }
        fits
    }
}

/// Divides a range into up to `count` ranges of equal width.
pub fn divide((start, end): Tokens, count: u64) -> impl Iterator<Item = Tokens> {
    let bound = move |place: u64| {
        Token(
            (i128::from(start.0) + i128::from(end.0.abs_diff(start.0)) * i128::from(place) / i128::from(count)) as i64,
        )
    };
    (0..count).map(move |place| (bound(place), bound(place + 1))).filter(|(start, end)| start < end)
}

/// Adds a range to ascending ranges that it does not overlap, and joins the ranges that touch.
pub fn add_range(ranges: &mut Vec<Tokens>, range: Tokens) {
    ranges.insert(ranges.partition_point(|other| *other < range), range);
    ranges.dedup_by(|next, kept| (kept.1 == next.0).then(|| kept.1 = next.1).is_some());
}

/// The slices of all tokens that are not `done`, in ascending order. `None` if the target table was dropped or truncated.
pub fn plan(
    cluster: &ClusterState,
    [source, target]: [TableRef; 2],
    pieces: &[Piece],
    done: &[Tokens],
    bytes_max: u64,
) -> Option<Vec<Slice>> {
    let table = cluster.table(target.id).filter(|table| table.table == target)?;
    let (ranges, keyspace) =
        (cluster.table_ranges(target.id)?, cluster.metadata.schema.keyspaces.get(&table.keyspace)?);
    let cut = ranges
        .written()
        .ranges()
        .map(|(start, end, _)| (start, end))
        .chain(ranges.movements().iter().map(|moved| (moved.start, moved.end)));
    let cut = cut.chain(pieces.iter().map(|piece| piece.range)).chain(done.iter().copied());
    let bounds = Vec::from_iter(BTreeSet::from_iter(cut.flat_map(|(start, end)| [start, end])));
    let mut segments = Vec::from_iter(bounds.windows(2).map(|pair| ((pair[0], pair[1]), 0, BTreeSet::new())));
    let width = |(start, end): Tokens| u128::from(end.0.abs_diff(start.0));
    for piece in pieces {
        let [first, end] = [piece.range.0, piece.range.1].map(|token| bounds.partition_point(|bound| *bound < token));
        for (range, bytes, checkpoints) in &mut segments[first..end] {
            *bytes = ((u128::from(piece.bytes) * width(*range) / width(piece.range)) as u64).max(*bytes);
            checkpoints.insert(piece.checkpoint);
        }
    }
    segments.retain(|((_, end), ..)| {
        done.get(done.partition_point(|range| range.1 < *end)).is_none_or(|range| *end <= range.0)
    });
    let mut slices = Vec::new();
    for (range, bytes, checkpoints) in segments {
        let members = ranges.written().replicas(range.1).iter().filter_map(|index| cluster.topology().member(*index));
        let replicas = Vec::from_iter(members.map(|member| member.host_id));
        let quorums = match ranges.movement(range.1) {
            None => vec![quorum(&replicas, &keyspace.replication)],
            Some(moved) => [&moved.from]
                .into_iter()
                .chain(moved.is_joint.then_some(&moved.to))
                .map(|set| quorum(&set.hosts, &set.replication))
                .collect(),
        };
        let (count, [source, target]) =
            (bytes.div_ceil(bytes_max).max(1), [source, target].map(|table| (table.id.0, table.incarnation)));
        slices.extend(divide(range, count).map(|range| Slice {
            order: SliceOrder { source, target, range, changed_at: ranges.history.changed_within(range.0, range.1) },
            bytes: bytes / count,
            checkpoints: checkpoints.clone(),
            replicas: replicas.iter().copied().collect(),
            quorums: quorums.clone(),
        }));
    }
    slices.dedup_by(|next, kept| kept.absorb(next, bytes_max));
    Some(slices)
}

fn quorum(hosts: &[HostId], replication: &ReplicationStrategy) -> (BTreeSet<HostId>, usize) {
    (hosts.iter().copied().collect(), (replication.replication_factor() as usize / 2 + 1).min(hosts.len()).max(1))
}
