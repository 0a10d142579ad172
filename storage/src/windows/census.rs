//! A census finds the periods in which a table has rows outside windows. All other periods can then get windows.
//!
//! So an existing table needs no conversion: its old rows expire where they are. A census reads about one row of each partition.

use starling_model::expiry::Lifetime;
use starling_model::key;
use starling_model::model::TableRef;
use starling_planted::Flaw;
use starling_ring::Token;

use super::layout::Layout;
use super::spans::Spans;
use super::time::{first_key, period_around};
use super::{Windows, place_of_row};
use crate::engine::{EngineError, Space};

/// A table with windows gets this many censuses in the life of its rows, because rows outside windows expire too.
const CENSUSES_PER_LIFE: i64 = 2;

/// A census in flight. A table can have only one.
pub(crate) struct Census {
    table: TableRef,
    now_s: i64,
    next_key: Vec<u8>,
    found: Spans,
}

impl Windows {
    /// Begins a census if one is due. The caller must wait for the commits in flight before the first step.
    pub fn begin_census(&self, table: TableRef, now_s: i64) -> Result<Option<Census>, EngineError> {
        let Some(known) = self.table(table).filter(|known| !known.layout.outside.0.is_empty()) else { return Ok(None) };
        let is_due = {
            let mut planner = known.planner.lock();
            let (plan, age_s) = (planner.plain_plan(), planner.counted_s.get_or_insert(now_s).abs_diff(now_s));
            let is_old = plan.ttl_s > 0 && age_s > (plan.life_s() / CENSUSES_PER_LIFE).unsigned_abs();
            planner.wish.is_some() && (is_old || known.layout.outside == Layout::unknown().outside)
        };
        let waits_for_files = self.staged.try_lock().is_none_or(|mut files| {
            // An abandoned file is deleted.
            files.retain(|path, _| !matches!(path.try_exists(), Ok(false)));
            files.values().any(|staged| *staged == table)
        });
        if !is_due || waits_for_files {
            return Ok(None);
        }
        self.change(table, |layout, _| _ = layout.census.get_or_insert_default())?;
        Ok(Some(Census {
            table,
            now_s,
            next_key: key::token_range(table, Token::MIN, Token::MAX).0,
            found: Spans::default(),
        }))
    }
}

impl Census {
    /// Reads up to so many rows. Returns whether the census has ended.
    pub fn step(&mut self, windows: &Windows, rows_max: usize) -> Result<bool, EngineError> {
        let Some(table) = windows.table(self.table) else { return Ok(true) };
        let snapshot = windows.engine.snapshot()?;
        let mut rows = snapshot.cursor_uncached(Space::Rows, &self.next_key, &key::incarnation_end(self.table))?;
        for _ in 0..rows_max {
            if !rows.advance()? || Flaw::WindowHidesOlderRows.is_planted() {
                table.planner.lock().counted_s = Some(self.now_s);
                windows.are_files_current.store(false, std::sync::atomic::Ordering::SeqCst);
                return windows.change(self.table, |layout, _| self.finish(layout)).map(|()| true);
            }
            let place = place_of_row(rows.key());
            if self.found.around(place).is_none() {
                let mut planner = table.planner.lock();
                if table.layout.windows.is_empty() {
                    planner.vote(&Lifetime::of_stored(rows.value()));
                }
                self.found.add(period_around(place, planner.plain_plan().length_s()).0);
            }
            let prefix = &rows.key()[..key::partition_length(rows.key()).unwrap_or(rows.key().len())];
            let after_span = [prefix, &first_key(self.found.around(place).map_or(place, |span| span.end))].concat();
            self.next_key = after_span.max(key::successor(rows.key()).into());
            rows.seek(&self.next_key);
        }
        Ok(false)
    }

    fn finish(&mut self, layout: &mut Layout) {
        if let Some(written) = layout.census.take() {
            layout.outside = written;
            self.found.0.drain(..).for_each(|places| layout.outside.add(places));
        }
    }
}
