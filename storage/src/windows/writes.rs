//! Sends each written row to its home, and creates the windows.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_model::expiry::Lifetime;
use starling_model::key;
use starling_model::model::TableRef;

use super::reads::bounds_in;
use super::time::Place;
use super::{Table, Windows, place_of_row, renumbered, table_of};
use crate::engine::BatchOperation::{self, Delete, DeleteRange, Merge, Put};
use crate::engine::{EngineError, Space};

impl Windows {
    /// Changes the layout if a row needs that, and then updates the caller's copy of it. The planner sees the rows that `is_sample`, and the
    /// rows that change the layout.
    #[inline]
    pub(super) fn admit(
        &self,
        (id, table): (TableRef, &mut Table),
        (place, row): (Place, &Lifetime),
        size_bytes: usize,
        is_sample: bool,
    ) -> Result<(), EngineError> {
        table.activity.written_bytes.fetch_add(size_bytes as u64, Ordering::Relaxed);
        let is_admitted = table.layout.admits(place, row);
        if is_sample || !is_admitted && table.layout.window_at(place).is_none() {
            let mut planner = table.planner.lock();
            planner.vote(row);
            planner.note_home(place, row, table.layout.window_at(place).is_some());
        }
        if !is_admitted {
            let (plan, mut is_created) = (table.planner.lock().plan(&table.activity), false);
            self.change(id, |layout, next_number| is_created = layout.admit(place, row, plan, next_number))?;
            if is_created {
                table.planner.lock().note_created(&table.activity);
            }
            self.table(id).into_iter().for_each(|changed| *table = changed);
        }
        Ok(())
    }

    /// Changes the keys of the rows in windows. The writer must hold the locks of their shards.
    pub(super) fn translate(&self, operations: &mut Vec<BatchOperation>) -> Result<(), EngineError> {
        let (mut last, mut deletions) = (None::<(TableRef, Option<Table>)>, Vec::new());
        for operation in operations.iter_mut() {
            let (Put(Space::Rows, key, _)
            | Merge(Space::Rows, key, _)
            | Delete(Space::Rows, key)
            | DeleteRange(Space::Rows, key, _)) = operation
            else {
                continue;
            };
            let Some(id) = table_of(key) else { continue };
            last.take_if(|(known, _)| *known != id);
            let is_first = last.is_none();
            let (_, Some(table)) = last.get_or_insert_with(|| (id, self.table(id))) else { continue };
            let (key, value, replaces) = match operation {
                Merge(_, key, value) => (key, Some(value), false),
                Put(_, key, value) => (key, Some(value), true),
                Delete(_, key) => (key, None, true),
                DeleteRange(_, start, end) => {
                    let windows =
                        table.layout.windows.iter().filter(|_| *start < *end && *end <= key::incarnation_end(id));
                    let bounds = windows.map(|window| bounds_in(window, start, end));
                    deletions.extend(bounds.map(|(start, end)| DeleteRange(Space::Rows, start.into(), end.into())));
                    continue;
                }
            };
            let place = place_of_row(key);
            if let Some(value) = value {
                let row = Lifetime::of_stored(value);
                self.admit((id, table), (place, &row), key.len() + value.len(), is_first && !replaces)?;
            }
            match table.layout.window_at(place) {
                Some(window) if !window.is_closed => *key = Bytes::from(renumbered(std::mem::take(key), window.number)),
                Some(closed) if replaces => {
                    deletions.push(Delete(Space::Rows, renumbered(&key[..], closed.number).into()))
                }
                _ => {}
            }
        }
        // No batch writes a row and then deletes its range.
        operations.splice(..0, deletions);
        Ok(())
    }
}
