//! Finds the homes of rows that are written to files, and ingested later.

use starling_model::expiry::Lifetime;
use starling_model::model::TableRef;

use super::{Table, Windows, place_of_row};
use crate::engine::EngineError;

/// While it exists, no window of its table closes and no census begins. So each home stays valid.
pub(crate) struct Loading<'a> {
    windows: &'a Windows,
    table: TableRef,
    known: Option<Table>,
}

impl<'a> Loading<'a> {
    pub fn begin(windows: &'a Windows, table: TableRef) -> Self {
        windows.loading.lock().push(table);
        Loading { windows, table, known: windows.table(table) }
    }

    /// The incarnation or window that stores a row, and whether the row will be dropped with that window.
    pub fn admit(&mut self, key: &[u8], value: &[u8]) -> Result<(u32, bool), EngineError> {
        let outside = (self.table.incarnation, false);
        let Some(known) = &mut self.known else { return Ok(outside) };
        let (place, row) = (place_of_row(key), Lifetime::of_stored(value));
        self.windows.admit((self.table, known), (place, &row), key.len() + value.len(), true)?;
        let window = known.layout.window_at(place).filter(|window| !window.is_closed);
        Ok(window.map_or(outside, |window| (window.number, window.takes_along(&row))))
    }
}

impl Drop for Loading<'_> {
    fn drop(&mut self) {
        self.windows.loading.lock().extract_if(.., |table| *table == self.table).next();
    }
}
