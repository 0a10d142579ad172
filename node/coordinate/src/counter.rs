//! Counters. The value of a counter is the sum of its cells (shards). Each shard has one writer, and holds the running total of
//! what that writer has added. So replicating a shard is idempotent, and last-write-wins merges shards correctly.
//!
//! # Format
//!
//! A counter is a column of live cells with paths, each with a total of 8 bytes, big-endian. The path is `00` (folded shards), `01`
//! (written through Paxos), `02` (restored), or `03`, the epoch (u64, big-endian) and the leader's host id.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_model::canonical::{PurgeTimes, reduce_partition};
use starling_model::merge::{merge_column, merge_partition};
use starling_model::model::{Cell, CellContent, ColumnData, ColumnId, Partition, Row, Slice};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;

/// Path of the shard that holds the sum of the folded shards.
const FOLDED: &[u8] = &[0];
/// Path of the shard that is written through Paxos, by updates with a request id.
pub const PAXOS_SHARD: &[u8] = &[1];
/// Path of the shard that holds the value from a backup.
const RESTORED: &[u8] = &[2];
/// First byte of the path of a leader's shard.
const LEADER: u8 = 3;

/// A counter in a partition: the clustering key, `None` for the static row, and the column.
type Place = (Option<Bytes>, ColumnId);

/// Path of the shard that a replica leads while the replicas of its range are those of `epoch`. A node that gets a range back
/// may lack its last total from before, so it begins a new shard.
pub fn leader_shard(epoch: u64, leader: HostId) -> Bytes {
    let leader = if is_planted(Bug::SharedCounterCell) { [0; 16] } else { *leader.0.as_bytes() };
    [&[LEADER][..], &epoch.to_be_bytes(), &leader].concat().into()
}

/// Updates of one partition, added up.
#[derive(Debug)]
pub struct Increments {
    deltas: BTreeMap<Place, i64>,
    /// The deletions that came with the increments.
    deletions: Partition,
}

/// Which shards of earlier leaders a leader may fold.
#[derive(Clone, Copy, Debug)]
pub struct Folding {
    /// The epoch of the present replicas. All replicas must have the final totals of all other epochs.
    pub epoch: u64,
    /// The leader's time, in seconds since 1970.
    pub now_s: i64,
}

impl Increments {
    /// No updates of the same partition as `like`.
    pub fn new(like: &Partition) -> Self {
        Increments { deltas: BTreeMap::new(), deletions: Partition::empty(like.token, like.key.clone()) }
    }

    /// Adds an update, whose live cells hold the deltas. A deletion wins over the increments of its own update.
    pub fn add(&mut self, mut update: Partition) {
        reduce_partition(&mut update, &PurgeTimes::keep_all());
        for (place, column) in columns(&update) {
            if !column.cells.is_empty() {
                let delta = self.deltas.entry(place).or_default();
                *delta = delta.wrapping_add(sum(&column.cells));
            }
        }
        for row in update.static_row.iter_mut().chain(update.rows.iter_mut().map(|(_, row)| row)) {
            row.columns.iter_mut().for_each(|column| column.cells.clear());
        }
        reduce_partition(&mut update, &PurgeTimes::keep_all());
        merge_partition(&mut self.deletions, update);
    }

    /// Has the counters of an update that was applied before written again, with their present totals.
    pub fn repeat(&mut self, update: &Partition) {
        for (place, _) in columns(update).filter(|(_, column)| !column.cells.is_empty()) {
            self.deltas.entry(place).or_default();
        }
    }

    /// The slices that read these counters in a table with clustering columns. Any slice brings the static row along.
    pub fn slices(&self) -> Vec<Slice> {
        let mut rows: Vec<&Bytes> = self.deltas.keys().filter_map(|(clustering, _)| clustering.as_ref()).collect();
        rows.dedup();
        match rows.is_empty() {
            true => vec![Slice::of_row(Bytes::from_static(&[0]))],
            false => rows.into_iter().map(|clustering| Slice::of_row(clustering.clone())).collect(),
        }
    }

    /// The write that gives `shard` its new totals. `current` is what is stored of these counters; the timestamp must be later
    /// than that. Also returns the number of folded shards.
    pub fn apply(
        self,
        current: Option<Partition>,
        shard: &Bytes,
        timestamp_us: i64,
        folding: Option<Folding>,
    ) -> (Partition, usize) {
        let Increments { deltas, deletions: mut written } = self;
        let mut current = current.unwrap_or_else(|| Partition::empty(written.token, written.key.clone()));
        merge_partition(&mut current, written.clone());
        reduce_partition(&mut current, &PurgeTimes::keep_all());
        let stored: BTreeMap<Place, &ColumnData> = columns(&current).collect();
        let (mut rows, mut folded) = (BTreeMap::<Option<Bytes>, Row>::new(), 0);
        for (place, delta) in deltas {
            let cells = stored.get(&place).map_or(&[][..], |column| &column.cells);
            let total = sum(cells.iter().filter(|cell| cell.path.as_ref() == Some(shard))).wrapping_add(delta);
            let mut column =
                ColumnData { column: place.1, deletion: None, cells: vec![live(shard.clone(), timestamp_us, total)] };
            if let Some(folding) = folding {
                let cells = folding.fold(cells, timestamp_us);
                folded += cells.len().saturating_sub(1);
                merge_column(&mut column, ColumnData { column: place.1, deletion: None, cells });
            }
            rows.entry(place.0).or_default().columns.push(column);
        }
        let mut totals =
            Partition { static_row: rows.remove(&None), ..Partition::empty(written.token, written.key.clone()) };
        totals.rows = rows.into_iter().filter_map(|(clustering, row)| Some((clustering?, row))).collect();
        merge_partition(&mut written, totals);
        (written, folded)
    }
}

impl Folding {
    /// The cells that replace the shards of other epochs by their sum. All leaders compute the same sum with the same timestamp,
    /// so it does not matter how many of them fold.
    fn fold(self, cells: &[Cell], timestamp_us: i64) -> Vec<Cell> {
        let is_retired = |cell: &&Cell| match cell.path.as_deref() {
            Some([LEADER, rest @ ..]) => value(cell).is_some() && !rest.starts_with(&self.epoch.to_be_bytes()),
            _ => false,
        };
        let retired = || cells.iter().filter(is_retired);
        let all = || retired().chain(cells.iter().filter(|cell| cell.path.as_deref() == Some(FOLDED)));
        let Some(newest_us) = retired().next().and(all().map(|cell| cell.timestamp_us).max()) else {
            return Vec::new();
        };
        let tombstone =
            CellContent::Tombstone { local_deletion_time_s: self.now_s, issue_stamp: timestamp_us.unsigned_abs() };
        let removed = retired().map(|cell| Cell { path: cell.path.clone(), timestamp_us, content: tombstone.clone() });
        std::iter::once(live(Bytes::from_static(FOLDED), newest_us.saturating_add(1), sum(all())))
            .chain(removed)
            .collect()
    }
}

/// Replaces the shards of each counter in a partition from a backup by one that holds their sum. The cluster that gets it may
/// give the same paths to its own leaders.
pub fn combine_shards(partition: &mut Partition) {
    let rows = partition.static_row.iter_mut().chain(partition.rows.iter_mut().map(|(_, row)| row));
    rows.for_each(combine_row_shards);
}

#[doc(hidden)]
pub fn combine_row_shards(row: &mut Row) {
    for column in &mut row.columns {
        let newest_us = column.cells.iter().filter(|cell| value(cell).is_some()).map(|cell| cell.timestamp_us).max();
        if let Some(newest_us) = newest_us {
            column.cells = vec![live(Bytes::from_static(RESTORED), newest_us, sum(&column.cells))];
        }
    }
}

fn columns(partition: &Partition) -> impl Iterator<Item = (Place, &ColumnData)> {
    let rows = partition.rows.iter().map(|(clustering, row)| (Some(clustering), row));
    let rows = partition.static_row.iter().map(|row| (None, row)).chain(rows);
    rows.flat_map(|(clustering, row)| row.columns.iter().map(move |data| ((clustering.cloned(), data.column), data)))
}

fn value(cell: &Cell) -> Option<i64> {
    let CellContent::Live { value, .. } = &cell.content else { return None };
    value[..].try_into().ok().map(i64::from_be_bytes)
}

fn sum<'a>(cells: impl IntoIterator<Item = &'a Cell>) -> i64 {
    cells.into_iter().filter_map(value).fold(0, i64::wrapping_add)
}

fn live(path: Bytes, timestamp_us: i64, total: i64) -> Cell {
    let content = CellContent::Live { value: Bytes::copy_from_slice(&total.to_be_bytes()), expiry: None };
    Cell { path: Some(path), timestamp_us, content }
}
