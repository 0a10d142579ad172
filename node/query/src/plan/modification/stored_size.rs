//! Limits what a write takes on its replicas. That can be thousands of times the size of the request: IN repeats a value for
//! each row, each row repeats the partition key, and each index entry repeats the whole primary key.

use starling_catalog::schema::{ColumnKind, Index, Table};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::model::{Cell, CellContent, Partition, REPEATED_KEY_BYTES_MAX, Row};

use crate::plan::errors::invalid;

/// Maximum size of the values and clustering keys that one statement or batch writes, in bytes. It is twice the highest
/// `max_mutation_size`.
const DATA_BYTES_MAX: usize = 64 << 20;
/// Maximum size of the index entries that one statement or batch writes, in bytes.
const ENTRIES_BYTES_MAX: usize = 128 << 20;
/// What an index entry counts for besides its term and its primary key, in bytes.
const ENTRY_BYTES: usize = 64;
/// An index stores at most this many bytes of a term.
const TERM_BYTES_MAX: usize = 256;

/// The sizes of the mutations of a statement or batch so far, in bytes.
#[derive(Default)]
pub(crate) struct StoredSize {
    partition_keys: usize,
    data: usize,
    entries: usize,
}

impl StoredSize {
    /// Adds a mutation.
    ///
    /// # Errors
    /// `Invalid` if a size exceeds its limit.
    pub fn add(&mut self, table: &Table, partition: &Partition) -> Result<(), CqlError> {
        self.partition_keys += partition.repeated_key_bytes();
        check(self.partition_keys, REPEATED_KEY_BYTES_MAX, "partition keys", "each row repeats its partition key")?;
        self.data += data_bytes(partition);
        check(self.data, DATA_BYTES_MAX, "values", "a value counts once for each row that gets it")?;
        self.entries += table.indexes.iter().map(|index| entries_bytes(table, index, partition)).sum::<usize>();
        check(self.entries, ENTRIES_BYTES_MAX, "index entries", "each indexed value or element repeats the primary key")
    }
}

fn check(size_bytes: usize, max_bytes: usize, what: &str, why: &str) -> Result<(), CqlError> {
    if size_bytes > max_bytes {
        let mib = max_bytes >> 20;
        return Err(invalid(format!("More than {mib} MiB of {what} would be written at once: {why}. Split the write")));
    }
    Ok(())
}

/// The rows with their clustering keys, and the static row.
fn rows(partition: &Partition) -> impl Iterator<Item = (&[u8], &Row)> {
    let rows = partition.rows.iter().map(|(clustering, row)| (&clustering[..], row));
    rows.chain(partition.static_row.iter().map(|row| (&[][..], row)))
}

/// The path and the value of a cell. Either may be empty.
fn parts(cell: &Cell) -> [&[u8]; 2] {
    let value: &[u8] = if let CellContent::Live { value, .. } = &cell.content { value } else { &[] };
    [cell.path.as_deref().unwrap_or_default(), value]
}

fn data_bytes(partition: &Partition) -> usize {
    let cells = rows(partition).flat_map(|(_, row)| &row.columns).flat_map(|data| &data.cells);
    cells.flat_map(parts).map(<[u8]>::len).sum::<usize>()
        + partition.rows.iter().map(|(clustering, _)| clustering.len()).sum::<usize>()
        + partition.range_tombstones.iter().map(|range| range.start.len() + range.end.len()).sum::<usize>()
}

/// An estimate of the size of the entries that a mutation adds to an index.
fn entries_bytes(table: &Table, index: &Index, partition: &Partition) -> usize {
    let splitter = index.analyzer().filter(|analyzer| analyzer.delimiter.is_some());
    // A write to a text index adds one entry, whatever its text is.
    let words = index.word_analyzer().filter(|_| !index.is_text());
    let of_value = |clustering: &[u8], parts: [&[u8]; 2]| {
        let mut count: usize = splitter.map_or(1, |analyzer| {
            parts.iter().map(|part| analyzer.split(&String::from_utf8_lossy(part)).count()).sum()
        });
        if let Some(analyzer) = words {
            parts.iter().for_each(|part| analyzer.for_each_term(&String::from_utf8_lossy(part), |_| count += 1));
        }
        let term_bytes = (parts[0].len() + parts[1].len()).min(count * TERM_BYTES_MAX);
        term_bytes + count * (ENTRY_BYTES + partition.key.len() + clustering.len())
    };
    let of_cells = |(clustering, row): (&[u8], &Row)| {
        let cells = row.columns.iter().filter(|data| data.column == index.column).flat_map(|data| &data.cells);
        let live = cells.filter(|cell| matches!(cell.content, CellContent::Live { .. }));
        live.map(|cell| of_value(clustering, parts(cell))).sum::<usize>()
    };
    match table.column_by_id(index.column).map(|column| column.kind) {
        Some(ColumnKind::PartitionKey(_)) => of_value(&[], [&[], &partition.key]),
        Some(ColumnKind::Clustering { .. }) => partition.rows.iter().map(|(key, _)| of_value(key, [&[], key])).sum(),
        Some(ColumnKind::Static | ColumnKind::Regular) | None => rows(partition).map(of_cells).sum(),
    }
}
