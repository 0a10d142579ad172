//! Drops the time windows whose rows have expired. The few rows that outlive a window are moved out of it first.

use bytes::Bytes;
use starling_model::expiry::{Lifetime, Settled};
use starling_model::key;
use starling_model::model::{Slice, TableRef};
use starling_ring::Token;

use super::index::Section;
use super::{PurgeProgress, Purger};
use crate::engine::{Batch, Durability, Space};
use crate::shared::StoreError;
use crate::windows::{Census, Window, renumbered};

/// The limits of one step: the rows that it seeks or moves, and the bytes that it reads.
const STEP_ROWS_MAX: usize = 64;
const STEP_BYTES_MAX: usize = 512 << 10;

/// The work on a table's windows in one pass.
pub(super) struct WindowWork {
    table: TableRef,
    due: Vec<Window>,
    /// Where the search for survivors goes on in the last of those windows.
    next_key: Option<Vec<u8>>,
    census: Option<Census>,
}

impl WindowWork {
    /// Closes the due windows. `None` if there is nothing to do.
    pub fn begin(purger: &Purger, table: TableRef, settled: Settled, now_s: i64) -> Result<Option<Self>, StoreError> {
        let windows = &purger.shared.windows;
        windows.observe(table, now_s);
        let loading = windows.loading.lock();
        if loading.contains(&table) {
            return Ok(None);
        }
        let due = || Vec::from_iter(windows.of(table).into_iter().filter(|window| window.is_due(settled)));
        let census = windows.begin_census(table, now_s)?;
        if census.is_none() && due().is_empty() {
            return Ok(None);
        }
        let _guards = purger.shared.shards.lock_all();
        let due = due();
        due.iter().try_for_each(|window| windows.close(table, window.number))?;
        Ok(Some(WindowWork { table, due, next_key: None, census }))
    }

    pub fn is_done(&self) -> bool {
        self.due.is_empty() && self.census.is_none()
    }

    /// Damaged data ends only the work that has met it. The next pass tries again.
    pub fn step(&mut self, purger: &Purger, progress: &mut PurgeProgress) -> Result<(), StoreError> {
        let has_ended = match (self.due.last().cloned(), &mut self.census) {
            (Some(window), _) => self.drop_some(purger, &window, progress),
            (None, Some(census)) => census.step(&purger.shared.windows, STEP_ROWS_MAX).map_err(StoreError::from),
            (None, None) => Ok(true),
        };
        let is_damaged = has_ended.as_ref().is_err_and(StoreError::is_damage);
        progress.damaged += usize::from(is_damaged);
        if is_damaged || has_ended? {
            self.next_key = None;
            if self.due.pop().is_none() {
                self.census = None;
            }
        }
        Ok(())
    }

    /// Returns whether the window is dropped.
    fn drop_some(
        &mut self,
        purger: &Purger,
        window: &Window,
        progress: &mut PurgeProgress,
    ) -> Result<bool, StoreError> {
        if window.has_survivors {
            let (start, end) =
                key::token_range(TableRef { incarnation: window.number, ..self.table }, Token::MIN, Token::MAX);
            let snapshot = purger.shared.engine.snapshot()?;
            let mut rows = snapshot.cursor_uncached(Space::Rows, self.next_key.as_ref().unwrap_or(&start), &end)?;
            let mut read_bytes = 0;
            while rows.advance()? {
                if read_bytes >= STEP_BYTES_MAX || progress.keys >= STEP_ROWS_MAX {
                    self.next_key = Some(rows.key().to_vec());
                    return Ok(false);
                }
                read_bytes += rows.key().len() + rows.value().len();
                if window.is_outlived_by(&Lifetime::of_stored(rows.value())) {
                    self.move_out(purger, renumbered(rows.key(), self.table.incarnation).into())?;
                    progress.keys += 1;
                }
            }
        }
        purger.reclaimer.drop_window(self.table, window).map(|()| true)
    }

    /// Stores a row anew, which puts it outside its closed window. It may have cells that relied on the window, so it gets a visit.
    fn move_out(&self, purger: &Purger, row_key: Bytes) -> Result<(), StoreError> {
        let (shared, parsed) = (&purger.shared, key::parse_engine_key(&row_key)?);
        let (_locked, mut batch) = (shared.shards.lock(shared.shards.number_of(parsed.token)), Batch::new());
        let Some(row) = shared.engine.snapshot()?.get(Space::Rows, &row_key)? else { return Ok(()) };
        let rows = vec![Slice::of_row(row_key.slice(parsed.prefix_length..))];
        let inbox = Section::Inbox(purger.inboxes.uses_second(self.table));
        inbox.add_rows(&mut batch, self.table, &row_key[..parsed.prefix_length], rows);
        batch.put(Space::Rows, row_key, row);
        Ok(shared.engine.write(batch, Durability::NoSync)?)
    }
}
