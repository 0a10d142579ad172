//! Sends each written row to its home, and creates the windows.

use bytes::Bytes;
use starling_model::expiry::Lifetime;
use starling_model::key;
use starling_model::model::TableRef;

use super::layout::Plan;
use super::reads::bounds_in;
use super::time::Place;
use super::{Table, Windows, place_of_row, renumbered, table_of};
use crate::engine::BatchOperation::{self, Delete, DeleteRange, Merge, Put};
use crate::engine::{EngineError, Space};

/// A new usual TTL takes over after this many writes.
const LEAD_MAX: u8 = 16;
/// TTLs that differ by at most this fraction count as the longer one. People add a random part, so that rows do not expire together.
const ALIKE_TTL_SHARE: u32 = 32;
/// A longer value stays outside windows if it expires before it is settled, because a stub then frees its space sooner.
const UNSTUBBED_BYTES_MAX: usize = 64;
/// A grace period above this many seconds and above the TTL suspends purging, as during a restore. A window that was sized for it would
/// keep expired rows long after that suspension.
const GRACE_MAX_S: u32 = 32 * 86_400;
/// The length of the periods of a table that gets no windows, in seconds.
const UNWANTED_PERIOD_S: u32 = 86_400;

/// Finds the TTL of most of a table's recent writes, by Boyer and Moore's majority vote.
#[derive(Default)]
pub(super) struct Planner {
    /// The length of a window and the grace period.
    pub wanted_s: Option<(u32, u32)>,
    ttl_s: u32,
    lead: u8,
    /// When the last census ended, in seconds since 1970.
    pub counted_s: Option<i64>,
}

impl Planner {
    pub fn plan(&self) -> Plan {
        let (window_s, grace_s) = self.wanted_s.unwrap_or((UNWANTED_PERIOD_S, 0));
        let is_wanted = self.wanted_s.is_some() && grace_s <= GRACE_MAX_S.max(self.ttl_s);
        Plan {
            window_s: window_s.into(),
            grace_s: grace_s.into(),
            ttl_s: if is_wanted { self.ttl_s.into() } else { 0 },
            is_tentative: self.lead < LEAD_MAX / 2,
        }
    }

    pub fn vote(&mut self, row: &Lifetime) {
        let Some((window_s, grace_s)) = self.wanted_s.filter(|_| row.expires_s > row.written_s) else { return };
        let ttl_s = u32::try_from(row.expires_s.saturating_sub(row.written_s)).unwrap_or(0);
        let is_postdated = row.settles_s.abs_diff(row.written_s) > window_s.into();
        let ttl_s =
            if is_postdated || ttl_s < grace_s && row.longest_value_bytes > UNSTUBBED_BYTES_MAX { 0 } else { ttl_s };
        if self.lead == 0 {
            self.ttl_s = ttl_s;
        }
        let longer_s = ttl_s.max(self.ttl_s);
        if ttl_s.abs_diff(self.ttl_s) <= longer_s / ALIKE_TTL_SHARE {
            (self.ttl_s, self.lead) = (longer_s, LEAD_MAX.min(self.lead + 1));
        } else {
            self.lead -= 1;
        }
    }
}

impl Windows {
    /// Changes the layout if a row needs that, and then updates the caller's copy of it.
    #[inline]
    pub(super) fn admit(
        &self,
        (id, table): (TableRef, &mut Table),
        place: Place,
        row: &Lifetime,
    ) -> Result<(), EngineError> {
        if !table.layout.admits(place, row) {
            let plan = table.planner.lock().plan();
            self.change(id, |layout, next_number| layout.admit(place, row, plan, next_number))?;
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
            if let Some(row) = value.map(|value| Lifetime::of_stored(value)) {
                if is_first && !replaces {
                    table.planner.lock().vote(&row);
                }
                self.admit((id, table), place, &row)?;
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
