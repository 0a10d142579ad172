//! Lookups and snapshots that find the rows in windows.

use std::sync::Arc;

use bytes::Bytes;
use starling_model::key;
use starling_model::model::TableRef;

use super::cursor::{Chain, Merging, Source};
use super::layout::{Layout, Window};
use super::time::{ALL_PLACES, place_of};
use super::{Table, Tables, Windows, place_of_row, renumbered, table_of};
use crate::engine::{Cursor, Direction, EngineError, Snapshot, Space};

type Taken<'a> = Result<Box<dyn Snapshot + 'a>, EngineError>;

/// The stored keys of a window for the keys `start..end` of its table.
pub(super) fn bounds_in(window: &Window, start: &[u8], end: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let end = match table_of(start).filter(|table| table_of(end) != Some(*table)) {
        Some(table) => key::incarnation_end(TableRef { incarnation: window.number, ..table }),
        None => renumbered(end, window.number),
    };
    (renumbered(start, window.number), end)
}

fn window_of<'a>(tables: &'a Tables, space: Space, key: &[u8]) -> Option<&'a Window> {
    tables.get(&table_of(key).filter(|_| space == Space::Rows)?)?.layout.window_at(place_of_row(key))
}

impl Windows {
    #[inline]
    pub(super) fn look_up<'a>(
        &self,
        space: Space,
        key: &[u8],
        get: impl FnOnce(&[u8]) -> Result<Option<Bytes>, EngineError>,
        snapshot: impl FnOnce() -> Taken<'a>,
    ) -> Result<Option<Bytes>, EngineError> {
        let home = || window_of(&self.tables.read(), space, key).map(|window| (window.number, window.is_closed));
        let Some((number, _)) = self.is_used().then(home).flatten() else { return get(key) };
        let found = get(&renumbered(key, number));
        // The rows of a closed window move.
        if home() == Some((number, false)) { found } else { snapshot()?.get(space, key) }
    }

    #[inline]
    pub(super) fn translated<'a>(&self, take: impl Fn() -> Taken<'a>) -> Taken<'a> {
        if !self.is_used() {
            let stored = take();
            if !self.is_used() {
                return stored;
            }
        }
        let tables = self.tables.read();
        Ok(Box::new(Translated { stored: take()?, tables: tables.clone() }))
    }
}

struct Translated<'a> {
    stored: Box<dyn Snapshot + 'a>,
    tables: Arc<Tables>,
}

impl Translated<'_> {
    fn table_of(&self, space: Space, start: &[u8], end: &[u8]) -> Option<&Table> {
        let (table, found) = self.tables.get_key_value(&table_of(start).filter(|_| space == Space::Rows)?)?;
        (start < end && (table_of(end) == Some(*table) || *end == key::incarnation_end(*table))).then_some(found)
    }

    fn source<'a>(&'a self, table: &'a Table, direction: Direction, fills_cache: bool) -> Source<'a> {
        Source { stored: &*self.stored, direction, fills_cache, activity: &table.activity }
    }
}

/// A cursor over the rows `start..end` of a table with this layout.
fn rows<'a>(
    source: Source<'a>,
    layout: &'a Layout,
    start: &[u8],
    end: &[u8],
) -> Result<Box<dyn Cursor + 'a>, EngineError> {
    let prefix = key::partition_length(start).map(|length| &start[..length]).ok();
    let partition_end = prefix.and_then(|prefix| match end.starts_with(prefix) {
        true => Some(end.to_vec()),
        // No clustering key begins with 0xFF. Filters help only if both bounds have the partition's prefix.
        false => (*end == key::partition_end(prefix)).then(|| key::bound_after(prefix).into()),
    });
    let (mut places, mut cursors) = (ALL_PLACES, Vec::<Box<dyn Cursor>>::new());
    if let Some((prefix, end)) = prefix.zip(partition_end).filter(|(_, end)| start < &end[..]) {
        places = place_of(&start[prefix.len()..])..place_of(&end[prefix.len()..]) + 1;
        cursors.push(Box::new(Chain::new(source, layout.windows_in(&places), start, end)));
    } else {
        cursors.extend(
            layout.windows.chunks(1).map(|window| Box::new(Chain::new(source, window, start, end.to_vec())) as _),
        );
    }
    if layout.windows_in(&places).is_empty() {
        return source.open(start, end);
    }
    if layout.outside.overlaps(&places) {
        cursors.push(source.open(start, end)?);
    }
    Ok(if cursors.len() == 1 { cursors.remove(0) } else { Box::new(Merging::new(cursors, source.direction)) })
}

impl Snapshot for Translated<'_> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let Some(window) = window_of(&self.tables, space, key) else { return self.stored.get(space, key) };
        let outside = if window.is_closed { self.stored.get(space, key)? } else { None };
        Ok(match (self.stored.get(space, &renumbered(key, window.number))?, outside) {
            (Some(inside), Some(outside)) => Some(space.combine([&inside[..], &outside].into_iter()).into()),
            (inside, outside) => inside.or(outside),
        })
    }

    fn cursor(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        match self.table_of(space, start, end) {
            Some(table) => rows(self.source(table, direction, true), &table.layout, start, end),
            None => self.stored.cursor(space, start, end, direction),
        }
    }

    fn cursor_uncached(&self, space: Space, start: &[u8], end: &[u8]) -> Result<Box<dyn Cursor + '_>, EngineError> {
        match self.table_of(space, start, end) {
            Some(table) => rows(self.source(table, Direction::Forward, false), &table.layout, start, end),
            None => self.stored.cursor_uncached(space, start, end),
        }
    }
}
