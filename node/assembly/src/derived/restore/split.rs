//! Splits a partition that is too large for one mutation. Replicas merge the pieces, in any order.

use starling_storage::model::{ColumnData, Partition, Row};

/// Splits `partition` into pieces of at most `bytes_max` when encoded. A piece with a single cell may be larger.
pub fn split(partition: Partition, bytes_max: usize) -> Vec<Partition> {
    let (mut pieces, mut open) = (Vec::new(), vec![partition]);
    while let Some(mut piece) = open.pop() {
        match (piece.encode().len() > bytes_max).then(|| split_off_half(&mut piece)).flatten() {
            Some(half) => open.extend([half, piece]),
            None => pieces.push(piece),
        }
    }
    pieces
}

/// Moves about half of `partition` into a new partition. Returns `None` if `partition` cannot be split.
pub fn split_off_half(partition: &mut Partition) -> Option<Partition> {
    let (token, key) = (partition.token, partition.key.clone());
    let mut half =
        Partition { token, key, deletion: None, range_tombstones: Vec::new(), static_row: None, rows: Vec::new() };
    let Partition { range_tombstones, static_row, rows, .. } = partition;
    match (range_tombstones.len(), static_row, rows.len()) {
        (0, None, 1) => half.rows = vec![(rows[0].0.clone(), split_row(&mut rows[0].1)?)],
        (0, Some(row), 0) => half.static_row = Some(split_row(row)?),
        (0 | 1, None, 0) => return None,
        (count, _, 0) => half.range_tombstones = range_tombstones.split_off(count / 2),
        (_, _, count) => half.rows = rows.split_off(count / 2),
    }
    Some(half)
}

fn split_row(row: &mut Row) -> Option<Row> {
    let count = row.columns.len();
    let columns = match &mut row.columns[..] {
        [ColumnData { column, cells, .. }] if cells.len() > 1 => {
            vec![ColumnData { column: *column, deletion: None, cells: cells.split_off(cells.len() / 2) }]
        }
        [] | [_] => return None,
        _ => row.columns.split_off(count / 2),
    };
    Some(Row { marker: None, deletion: None, columns })
}
