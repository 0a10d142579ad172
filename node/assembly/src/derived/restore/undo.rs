//! Finds the data that one DELETE has removed. That data is written again a microsecond after the deletion, so later writes still win.

use std::collections::BTreeMap;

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
    /// Calls `write` with the data that the mutations with exactly this stamp have deleted, one partition after the other. `table` is the
    /// table as it is now.
    ///
    /// # Errors
    /// If no mutation has this stamp, the snapshot or the log cannot be read, or `write` fails.
    #[doc(hidden)]
    pub fn undo(
        &self,
        (checkpoints, log): (&[Store], &ChangeLog<'_>),
        (table, now_s): (&Table, i64),
        mut write: impl FnMut(Partition) -> Result<(), String>,
    ) -> Result<(), String> {
        if table.table != self.table {
            return Err("the table was truncated after that deletion".into());
        }
        let mut deletions = BTreeMap::<Bytes, Partition>::new();
        self.visit(
            log,
            |stamp| stamp == self.until,
            |Mutation { partition, .. }, _| {
                let empty = Partition::empty(partition.token, partition.key.clone());
                merge_partition(deletions.entry(partition.key.clone()).or_insert(empty), partition);
                Ok(())
            },
        )?;
        if deletions.is_empty() {
            return Err(format!("no write in {}.{}_changes has the stamp {}", table.keyspace, table.name, self.until));
        }
        let (mut reader, mut held_bytes) = (TableReader::new(checkpoints, table)?, 0);
        self.visit(log, |stamp| stamp < self.until, |mutation, size_bytes| {
            if !deletions.contains_key(&mutation.partition.key) {
                return Ok(());
            }
            held_bytes += size_bytes;
            if held_bytes > CHANGES_MIB_MAX << 20 {
                return Err(format!("the deleted partitions have over {CHANGES_MIB_MAX} MiB of changes since the snapshot. Nothing was written"));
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

    /// Calls `take` with each published mutation whose stamp is wanted, and with its size in bytes.
    fn visit(
        &self,
        log: &ChangeLog<'_>,
        is_wanted: impl Fn(u64) -> bool,
        mut take: impl FnMut(Mutation, usize) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut visit = |block: &Block| {
            block.items.iter().filter(|item| item.kind.is_mutation() && is_wanted(item.id.stamp)).try_for_each(|item| {
                let mutation =
                    Mutation::decode(&item.content).map_err(|error| format!("a logged change is damaged: {error}"))?;
                if mutation.table == self.table { take(mutation, item.content.len()) } else { Ok(()) }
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

/// The timestamp with which a write to a column deletes a cell. To replace a collection is no deletion.
fn deleted_us(written: &ColumnData, cell: &Cell) -> Option<i64> {
    let whole = written.deletion.filter(|_| written.cells.is_empty()).map(|deletion| deletion.timestamp_us);
    let own = written.cells.binary_search_by(|own| own.path.cmp(&cell.path)).ok().map(|at| &written.cells[at]);
    whole.max(own.filter(|own| matches!(own.content, CellContent::Tombstone { .. })).map(|own| own.timestamp_us))
}
