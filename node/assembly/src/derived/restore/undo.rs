//! Finds the data that would be alive without some DELETEs, from a snapshot and all other logged writes.
//!
//! That data is written again a microsecond after the deletion, so later writes still win.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_storage::canonical::{canonical, partition_is_empty, row_is_empty};
use starling_storage::changes::block::Block;
use starling_storage::merge::merge_partition;
use starling_storage::model::{Cell, CellContent, ColumnData, Deletion, Expiry, Mutation, Partition, ReadTarget, Row};
use starling_storage::ranges::{covering, greater};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::{ChangeLog, PointInTime, TableReader};

/// The limit of the changes to the deletion's partitions since the snapshot, in MiB. They are merged in memory.
const CHANGES_MIB_MAX: usize = 256;

impl PointInTime {
    /// Calls `write` with the data that the mutations with these stamps have deleted, one partition after the other. `table` is the
    /// table as it is now.
    ///
    /// # Errors
    /// If a stamp has no mutation, the snapshot or the log cannot be read, or `write` fails.
    #[doc(hidden)]
    pub fn undo(
        &self,
        (checkpoints, log): (&[Store], &ChangeLog<'_>),
        (table, now_s): (&Table, i64),
        stamps: &BTreeSet<u64>,
        mut write: impl FnMut(Partition) -> Result<(), String>,
    ) -> Result<(), String> {
        if table.table != self.table {
            return Err("the table was truncated after that deletion".into());
        }
        let (mut deletions, mut missing) = (BTreeMap::<Bytes, Partition>::new(), stamps.clone());
        self.visit(log, |stamp, Mutation { partition, .. }, _| {
            if stamps.contains(&stamp) {
                missing.remove(&stamp);
                let empty = Partition::empty(partition.token, partition.key.clone());
                merge_partition(
                    deletions.entry(partition.key.clone()).or_insert(empty),
                    keep(partition, Part::Deletions),
                );
            }
            Ok(())
        })?;
        if let Some(stamp) = missing.first() {
            return Err(format!("no write in {}.{}_changes has the stamp {stamp}", table.keyspace, table.name));
        }
        let (mut reader, mut held_bytes) =
            (TableReader::new(if self.is_truncated { &[] } else { checkpoints }, table)?, 0);
        self.visit(log, |stamp, mut mutation, size_bytes| {
            if !deletions.contains_key(&mutation.partition.key) {
                return Ok(());
            }
            held_bytes += size_bytes;
            if held_bytes > CHANGES_MIB_MAX << 20 {
                return Err(format!("those partitions have over {CHANGES_MIB_MAX} MiB of changes since the snapshot"));
            }
            if stamps.contains(&stamp) {
                mutation.partition = keep(mutation.partition, Part::Values);
            }
            reader.add(mutation).map_err(|error| error.to_string())
        })?;
        for (key, deletion) in deletions {
            reader.restrict(ReadTarget::Partition { token: deletion.token, key });
            let mut walk = TableWalk::whole(None);
            while !walk.is_done() {
                let page = walk
                    .next_page(|after| reader.page(after))
                    .map_err(|error| format!("the snapshot cannot be read: {error}"))?;
                let lost = page.into_iter().map(|before| Loss { table, now_s }.of_partition(before, &deletion));
                lost.filter(|lost| !partition_is_empty(lost)).try_for_each(&mut write)?;
            }
        }
        Ok(())
    }

    /// Calls `take` with the stamp, the content and the size in bytes of each published mutation.
    fn visit(
        &self,
        log: &ChangeLog<'_>,

        mut take: impl FnMut(u64, Mutation, usize) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut visit = |block: &Block| {
            block.items.iter().filter(|item| item.kind.is_mutation()).try_for_each(|item| {
                let mutation =
                    Mutation::decode(&item.content).map_err(|error| format!("a logged change is damaged: {error}"))?;
                if mutation.table == self.table { take(item.id.stamp, mutation, item.content.len()) } else { Ok(()) }
            })
        };
        (0..).zip(&self.sequences).try_for_each(|(shard, sequences)| log.visit(shard, *sequences, &mut visit))
    }
}

/// Finds the data that would be alive now without a deletion.
struct Loss<'a> {
    table: &'a Table,
    now_s: i64,
}

impl Loss<'_> {
    fn of_partition(&self, before: Partition, deletion: &Partition) -> Partition {
        let Partition { token, key, static_row, rows, .. } = canonical(before, self.now_s, u32::MAX);
        let rows = rows.into_iter().filter_map(|(clustering, row)| {
            let own =
                deletion.rows.binary_search_by(|(key, _)| key.cmp(&clustering)).ok().map(|at| &deletion.rows[at].1);
            let outer = greater(deletion.deletion, covering(&deletion.range_tombstones, &clustering));
            Some((clustering, self.of_row(row, outer, own)?))
        });
        let static_row = static_row.and_then(|row| self.of_row(row, deletion.deletion, deletion.static_row.as_ref()));
        Partition { static_row, rows: rows.collect(), ..Partition::empty(token, key) }
    }

    /// `own` is what the deletion has written to this row.
    fn of_row(&self, mut row: Row, outer: Option<Deletion>, own: Option<&Row>) -> Option<Row> {
        let row_us = greater(outer, own.and_then(|own| own.deletion)).map(|deletion| deletion.timestamp_us);
        row.deletion = None;
        row.marker.take_if(|marker| !self.revive(&mut marker.timestamp_us, marker.expiry, row_us));
        row.columns.retain_mut(|data| {
            let own = own.and_then(|own| own.columns.iter().find(|own| own.column == data.column));
            data.deletion = None;
            data.cells.retain_mut(|cell| {
                let CellContent::Live { expiry, .. } = cell.content else { return false };
                let deleted_us = row_us.max(own.and_then(|own| deleted_us(own, cell)));
                self.revive(&mut cell.timestamp_us, expiry, deleted_us)
            });
            !data.cells.is_empty() && self.table.columns.iter().any(|column| column.id == data.column)
        });
        (!row_is_empty(&row)).then_some(row)
    }

    /// Moves a timestamp past the deletion. Returns false if the value has expired, or was not deleted.
    fn revive(&self, timestamp_us: &mut i64, expiry: Option<Expiry>, deleted_us: Option<i64>) -> bool {
        let Some(later_us) =
            deleted_us.filter(|deleted_us| deleted_us >= timestamp_us).and_then(|at_us| at_us.checked_add(1))
        else {
            return false;
        };
        *timestamp_us = later_us;
        expiry.is_none_or(|expiry| expiry.expires_at_s > self.now_s)
    }
}

/// The timestamp with which the deletions in a column delete a cell.
fn deleted_us(deletions: &ColumnData, cell: &Cell) -> Option<i64> {
    let own = deletions.cells.binary_search_by(|own| own.path.cmp(&cell.path)).ok();
    deletions.deletion.map(|deletion| deletion.timestamp_us).max(own.map(|at| deletions.cells[at].timestamp_us))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Deletions,
    Values,
}

/// One part of a write. The tombstone that replaces a collection belongs to the values.
fn keep(mut partition: Partition, part: Part) -> Partition {
    let keeps_deletions = part == Part::Deletions;
    partition.deletion.take_if(|_| !keeps_deletions);
    partition.range_tombstones.retain(|_| keeps_deletions);
    let keep_row = |row: &mut Row| {
        row.deletion.take_if(|_| !keeps_deletions);
        row.marker.take_if(|_| keeps_deletions);
        row.columns.retain_mut(|ColumnData { deletion, cells, .. }| {
            deletion.take_if(|deletion| {
                cells.iter().any(|cell| cell.timestamp_us > deletion.timestamp_us) == keeps_deletions
            });
            cells.retain(|cell| matches!(cell.content, CellContent::Tombstone { .. }) == keeps_deletions);
            deletion.is_some() || !cells.is_empty()
        });
        !row_is_empty(row)
    };
    partition.static_row.take_if(|row| !keep_row(row));
    partition.rows.retain_mut(|(_, row)| keep_row(row));
    partition
}
