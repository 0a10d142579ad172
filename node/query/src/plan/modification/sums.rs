//! The additions of a conditional batch, such as `v = v + 1`. All writes of the batch have the same timestamp, so the greater of
//! two sums would hide the other. Therefore each addition starts from the sum before it, and only the last sum is written.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_storage::model::{CellContent, ColumnData, ColumnId, Mutation, Partition, Row};

use super::list_state::ListStates;
use super::statement::Modification;

/// The latest sum of each cell, by clustering key (`None` for static columns) and column.
#[derive(Default)]
pub(super) struct Sums(BTreeMap<Option<Bytes>, BTreeMap<ColumnId, ColumnData>>);

impl Sums {
    /// Moves the sums out of the mutation of one statement, and stores them in `read` for the statements that follow.
    pub fn take_from(&mut self, modification: &Modification, mutation: &mut Mutation, read: &mut ListStates) {
        let increased: Vec<ColumnId> =
            modification.increased_columns().map(|column| modification.info.column(column).id).collect();
        if increased.is_empty() {
            return;
        }
        let Partition { key, static_row, rows, .. } = &mut mutation.partition;
        let regular = rows.iter_mut().map(|(clustering, row)| (Some(clustering.clone()), row));
        for (clustering, row) in static_row.iter_mut().map(|row| (None, row)).chain(regular) {
            for sum in row.columns.extract_if(.., |data| increased.contains(&data.column)) {
                if let Some(CellContent::Live { value, .. }) = sum.cells.first().map(|cell| &cell.content) {
                    read.set_value(mutation.table, key, clustering.clone(), sum.column, value.clone());
                }
                self.0.entry(clustering.clone()).or_default().insert(sum.column, sum);
            }
        }
    }

    /// The sums as the rows of `partition`, which must be empty.
    pub fn into_partition(self, mut partition: Partition) -> Partition {
        for (clustering, columns) in self.0 {
            let row = Row { columns: columns.into_values().collect(), ..Row::default() };
            match clustering {
                Some(clustering) => partition.rows.push((clustering, row)),
                None => partition.static_row = Some(row),
            }
        }
        partition
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
