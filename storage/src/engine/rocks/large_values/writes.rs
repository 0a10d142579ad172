//! Decides for each write whether it replaces the row's separate part, or becomes a merge operand.
//!
//! A write that can replace a large value reads the row and stores the merged row, because no compaction would drop the old value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rocksdb::{ColumnFamily, WriteBatch};
use starling_blob_files::Family;
use starling_model::format::Stored;
use starling_model::model::{Cell, CellContent, ColumnData, Row, TableId};

use super::columns::{LargeTable, table_of};
use crate::engine::large_values::LARGE_VALUE_BYTES;
use crate::engine::merge_rules::fold_row;
use crate::engine::rocks::RocksEngine;
use crate::engine::{Batch, BatchOperation, EngineError, Space};

/// A row is stored anew only if it is at most this many times as large as the write, or as the space that the write frees.
const REWRITE_FACTOR: usize = 4;
/// A write may read this many bytes in vain. For each further `DEBT_PER_WRITE`, one later write to the table does not read.
const FREE_READ_BYTES: usize = 1 << 20;
const DEBT_PER_WRITE: usize = 128 << 10;

/// Elements of collections do not count, because a write seldom replaces all of them.
fn is_large(column: &ColumnData) -> bool {
    matches!(&column.cells[..], [Cell { path: None, content: CellContent::Live { value, .. }, .. }] if value.len() >= LARGE_VALUE_BYTES)
}

/// Translates the rows of one batch.
pub(in crate::engine::rocks) struct RowWriter<'a> {
    engine: &'a RocksEngine,
    inline: &'a ColumnFamily,
    separate: Family<'a>,
    /// The same tables for the whole batch, although another thread may add one.
    tables: Arc<BTreeMap<u32, LargeTable>>,
    has_locked_rows: bool,
    /// The keys that the batch has written so far. A read would miss those writes.
    written: BTreeSet<&'a [u8]>,
}

impl RocksEngine {
    /// `None` if the store has no large values, and this batch brings none.
    #[inline]
    pub(in crate::engine::rocks) fn row_writer(&self, batch: &Batch) -> Result<Option<RowWriter<'_>>, EngineError> {
        if !batch.separable_tables.is_empty() && self.separation.is_enabled.load(Ordering::Relaxed) {
            self.add_large_columns(batch)?;
        }
        let Some(separate) = self.db.blob_family() else { return Ok(None) };
        let (inline, has_locked_rows) = (self.family(Space::Rows)?, batch.has_locked_rows);
        Ok(Some(RowWriter {
            engine: self,
            inline,
            separate,
            tables: self.separation.columns.0.load_full(),
            has_locked_rows,
            written: BTreeSet::new(),
        }))
    }

    fn add_large_columns(&self, batch: &Batch) -> Result<(), EngineError> {
        for operation in batch.operations() {
            if let BatchOperation::Merge(Space::Rows, key, fragment) = operation
                && fragment.len() >= LARGE_VALUE_BYTES
                && batch.separable_tables.contains(&TableId(table_of(key)))
                && let Ok((row, _)) = Row::from_stored(fragment)
            {
                let mut large = row.columns.iter().filter(|column| is_large(column));
                large.try_for_each(|large| self.add_large_column(table_of(key), large.column.0))?;
            }
        }
        Ok(())
    }
}

impl<'a> RowWriter<'a> {
    /// Adds what an operation does to the blob family. Returns whether that replaces the operation.
    pub fn add(&mut self, operation: &'a BatchOperation, native: &mut WriteBatch) -> bool {
        use BatchOperation::{Delete, DeleteRange, Merge, Put};
        let columns = &self.engine.separation.columns;
        if let DeleteRange(Space::Rows, start, end) = operation
            && start < end
            && columns.has_keys_in(start, end)
        {
            native.delete_range_cf(&self.separate, start, end);
        }
        let (Put(Space::Rows, key, _) | Merge(Space::Rows, key, _) | Delete(Space::Rows, key)) = operation else {
            return false;
        };
        let Some(table) = self.tables.get(&table_of(key)) else { return false };
        let is_first = self.written.insert(key);
        match operation {
            Merge(_, _, fragment) => {
                let merged = (is_first && self.has_locked_rows).then(|| self.merged(table, key, fragment)).flatten();
                merged.map(|(row, has_inline_part)| self.replace(key, &row, has_inline_part, native)).is_some()
            }
            Put(_, _, row) if row.len() >= LARGE_VALUE_BYTES => {
                self.note_replaced(row.len());
                self.replace(key, row, true, native);
                true
            }
            _ => {
                if !is_first || self.engine.db.key_may_exist_cf(&self.separate, key) {
                    native.delete_cf(&self.separate, key);
                }
                false
            }
        }
    }

    fn note_replaced(&self, size_bytes: usize) {
        self.engine.separation.uncounted_bytes.fetch_add(size_bytes as u64, Ordering::Relaxed);
    }

    fn replace(&self, key: &[u8], row: &[u8], has_inline_part: bool, native: &mut WriteBatch) {
        if row.len() < LARGE_VALUE_BYTES {
            native.delete_cf(&self.separate, key);
            return native.put_cf(self.inline, key, row);
        }
        native.put_cf(&self.separate, key, row);
        if has_inline_part {
            native.delete_cf(self.inline, key);
        }
    }

    /// The whole row after a write, and whether it had an inline part. `None` if the write should stay a merge operand. That includes a
    /// row that cannot be read: its reads report the error.
    fn merged(&self, table: &LargeTable, key: &[u8], fragment: &Bytes) -> Option<(Bytes, bool)> {
        let (row, _) = Row::from_stored(fragment).ok()?;
        let has_large_column = row.columns.iter().any(|column| table.columns.contains(&column.column.0));
        let pay =
            |debt_bytes: usize| (debt_bytes > 0).then(|| debt_bytes.saturating_sub(DEBT_PER_WRITE.max(fragment.len())));
        let is_in_debt = || table.debt_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, pay).is_ok();
        if row.deletion.is_none() && (!has_large_column || is_in_debt()) {
            return None;
        }
        let (db, options) = (&self.engine.db, &self.engine.reads);
        let separate = db.get_pinned_cf_opt(&self.separate, key, options).ok()?;
        if separate.is_none() && !row.columns.iter().any(is_large) {
            return None;
        }
        let inline = db.get_pinned_cf_opt(self.inline, key, options).ok()?;
        let stored = || separate.as_deref().into_iter().chain(inline.as_deref());
        let stored_bytes: usize = stored().map(<[u8]>::len).sum();
        let whole = if stored_bytes == 0 {
            fragment.clone()
        } else {
            let merged = Bytes::from(Space::Rows.combine(stored().chain([&fragment[..]])));
            fold_row(&merged).map_or(merged, Bytes::from)
        };
        if whole.len() > REWRITE_FACTOR * fragment.len().max(stored_bytes.saturating_sub(whole.len())) {
            table.debt_bytes.fetch_add(stored_bytes.saturating_sub(FREE_READ_BYTES), Ordering::Relaxed);
            return None;
        }
        self.note_replaced(separate.as_deref().map_or(0, <[u8]>::len));
        Some((whole, inline.is_some()))
    }
}
