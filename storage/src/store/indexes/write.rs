//! Adds index entries to the batch that writes their values. Nothing is read, so the entries of overwritten values stay
//! until a sweep finds them.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_planted::{Bug, is_planted};

use super::keys::position;
use super::state::{IndexState, KeyRange};
use super::values::{cells, row_expires_s};
use super::{Indexes, LocalIndex};
use crate::engine::{Batch, BatchOperation, Durability, Space};
use crate::format::Stored;
use crate::header::Header;
use crate::index::{IndexDefinition, Source};
use crate::key;
use crate::model::{CellContent, ColumnId, Partition, Row, TableRef};
use crate::store::{Indexer, StoreError};

/// The changes that a deletion counts for: it may add a stale entry, and takes away a live one.
const DELETION_CHANGES: u64 = 2;

impl Indexes {
    /// Adds the entries for a write to the partition with this engine prefix. The caller must hold the partition's shard lock
    /// until the batch is written.
    pub(in crate::store) fn note_write(
        &self,
        batch: &mut Batch,
        table: TableRef,
        prefix: &[u8],
        partition: &Partition,
    ) {
        for LocalIndex { definition, state } in self.of(table) {
            match definition {
                Some(definition) if definition.is_vector => add_marks(batch, definition, state, prefix, partition),
                Some(definition) => add_entries(batch, definition, state, prefix, partition),
                None => state.invalidate(batch),
            }
        }
    }

    /// Adds the entries for a batch of streamed rows and headers. The caller must hold all shard locks until both batches are
    /// written.
    pub(in crate::store) fn note_streamed(&self, batch: &mut Batch, table: TableRef, streamed: &Batch) {
        if self.of(table).is_empty() || is_planted(Bug::StreamWithoutIndexing) {
            return;
        }
        for operation in streamed.operations() {
            // Reads of a value that does not decode fail, with or without entries.
            if let BatchOperation::Merge(space, key, value) = operation
                && let Ok((prefix_length, partition)) = streamed_partition(*space, key, value)
            {
                self.note_write(batch, table, &key[..prefix_length], &partition);
            }
        }
    }
}

impl Indexer {
    /// Durably records that these parts of a table are about to get rows without entries. The caller must hold
    /// `Indexer::work` until the rows are there, so that the build cannot pass them too early.
    pub(in crate::store) fn mark_unindexed(&self, table: TableRef, ranges: &[KeyRange]) -> Result<(), StoreError> {
        if ranges.is_empty() || is_planted(Bug::StreamWithoutIndexing) {
            return Ok(());
        }
        let mut batch = Batch::new();
        for LocalIndex { definition, state } in self.shared.tables.read().indexes.of(table) {
            match definition {
                Some(_) => state.change(&mut batch, |progress| progress.add_unindexed(ranges)),
                None => state.invalidate(&mut batch),
            }
        }
        if batch.is_empty() { Ok(()) } else { Ok(self.shared.engine.write(batch, Durability::Sync)?) }
    }
}

/// A stored row or header as a fragment of its partition, and the length of the partition's engine prefix.
fn streamed_partition(space: Space, key: &Bytes, value: &Bytes) -> Result<(usize, Partition), StoreError> {
    let parsed = key::parse_engine_key(key)?;
    let mut partition = Partition::empty(parsed.token, parsed.key);
    if space == Space::Headers {
        let Header { deletion, range_tombstones, static_row } = Header::from_stored(value)?.0;
        partition = Partition { deletion, range_tombstones, static_row, ..partition };
    } else {
        partition.rows.push((key.slice(parsed.prefix_length..), Row::from_stored(value)?.0));
    }
    Ok((parsed.prefix_length, partition))
}

fn add_entries(
    batch: &mut Batch,
    definition: &IndexDefinition,
    state: &IndexState,
    prefix: &[u8],
    partition: &Partition,
) {
    let mut added = 0;
    let mut add = |clustering: &[u8], path: Option<&[u8]>, value: &[u8]| {
        definition.terms.terms(path, value, &mut |term| {
            batch.put(Space::Indexes, state.index.entry(term, prefix, clustering), Bytes::new());
            added += 1;
        });
    };
    let rows = || partition.rows.iter().map(|(_, row)| row).chain(&partition.static_row);
    match definition.source {
        Source::Column(column) => {
            for (clustering, row) in &partition.rows {
                cells(row, column).for_each(|cell| add(clustering, cell.path, cell.bytes));
            }
        }
        Source::StaticColumn(column) => {
            let cells = partition.static_row.iter().flat_map(|row| cells(row, column));
            cells.for_each(|cell| add(&[], cell.path, cell.bytes));
        }
        Source::Clustering => {
            let written = partition.rows.iter().filter(|(_, row)| row_expires_s(row).is_some());
            written.for_each(|(clustering, _)| add(clustering, None, clustering));
        }
        Source::PartitionKey if rows().any(|row| row_expires_s(row).is_some()) => add(&[], None, &partition.key),
        Source::PartitionKey => {}
    }
    let deletions = usize::from(partition.deletion.is_some())
        + partition.range_tombstones.len()
        + rows().filter(|row| has_deletion(row, definition.source)).count();
    let changes = added + DELETION_CHANGES * deletions as u64;
    if changes > 0 {
        state.changes.fetch_add(changes, Ordering::Relaxed);
    }
}

/// Marks the rows whose vector is written or deleted. A sweep finds those under a wider deletion by sampling.
fn add_marks(
    batch: &mut Batch,
    definition: &IndexDefinition,
    state: &IndexState,
    prefix: &[u8],
    partition: &Partition,
) {
    let mut changes = u64::from(partition.deletion.is_some()) + partition.range_tombstones.len() as u64;
    let generation = state.generation();
    let mut mark = |clustering: &[u8], row: &Row, column: ColumnId| {
        if row.deletion.is_some() || row.columns.iter().any(|data| data.column == column) {
            batch.put(Space::Indexes, state.index.mark(generation, &[position(prefix), clustering]), Bytes::new());
            changes += 1;
        }
    };
    match definition.source {
        Source::Column(column) => partition.rows.iter().for_each(|(clustering, row)| mark(clustering, row, column)),
        Source::StaticColumn(column) => partition.static_row.iter().for_each(|row| mark(&[], row, column)),
        Source::Clustering | Source::PartitionKey => debug_assert!(false, "key columns have no vector indexes"),
    }
    state.changes.fetch_add(changes, Ordering::Relaxed);
}

/// Whether a fragment of a row has a deletion that may make entries of this source stale.
fn has_deletion(row: &Row, source: Source) -> bool {
    let mut columns = row.columns.iter().filter(|data| match source {
        Source::Column(column) | Source::StaticColumn(column) => data.column == column,
        Source::PartitionKey | Source::Clustering => row.marker.is_none(),
    });
    let is_tombstone = |content: &CellContent| matches!(content, CellContent::Tombstone { .. });
    row.deletion.is_some()
        || columns.any(|data| data.deletion.is_some() || data.cells.iter().any(|cell| is_tombstone(&cell.content)))
}
