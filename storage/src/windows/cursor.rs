//! Cursors that return the rows of several windows in the order of their table.

use std::ops::Range;

use starling_model::key::TABLE_LENGTH;

use super::layout::Window;
use super::planner::Activity;
use super::reads::bounds_in;
use super::{place_of_row, renumbered};
use crate::engine::{Cursor, Direction, EngineError, Snapshot, Space};

/// Opens cursors over stored rows.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub stored: &'a dyn Snapshot,
    pub direction: Direction,
    pub fills_cache: bool,
    pub activity: &'a Activity,
}

impl<'a> Source<'a> {
    pub fn open(self, start: &[u8], end: &[u8]) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        match self.fills_cache {
            true => self.stored.cursor(Space::Rows, start, end, self.direction),
            false => self.stored.cursor_uncached(Space::Rows, start, end),
        }
    }
}

/// Walks one window, or the windows of one partition in turn. It opens a window only when it gets there.
pub(super) struct Chain<'a> {
    source: Source<'a>,
    windows: &'a [Window],
    start: Vec<u8>,
    end: Vec<u8>,
    /// The indices of the windows that have not ended.
    left: Range<usize>,
    /// The cursor that was opened last, with the index of its window.
    open: Option<(usize, Box<dyn Cursor + 'a>)>,
    sought: Option<Vec<u8>>,
    key: Vec<u8>,
    opened_windows: u32,
    rows: u64,
}

impl<'a> Chain<'a> {
    pub fn new(source: Source<'a>, windows: &'a [Window], start: &[u8], end: Vec<u8>) -> Self {
        Chain {
            source,
            windows,
            start: start.to_vec(),
            end,
            left: 0..windows.len(),
            open: None,
            sought: None,
            key: Vec::new(),
            opened_windows: 0,
            rows: 0,
        }
    }
}

impl Drop for Chain<'_> {
    fn drop(&mut self) {
        // Background work reads without the cache.
        if self.source.fills_cache {
            self.source.activity.note_read(self.opened_windows, self.rows);
        }
    }
}

impl Cursor for Chain<'_> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        let is_forward = self.source.direction == Direction::Forward;
        self.key.clear();
        while !self.left.is_empty() {
            let index = if is_forward { self.left.start } else { self.left.end - 1 };
            let cursor = match &mut self.open {
                Some((open, cursor)) if *open == index => cursor,
                other => {
                    self.opened_windows += 1;
                    let (start, end) = bounds_in(&self.windows[index], &self.start, &self.end);
                    &mut other.insert((index, self.source.open(&start, &end)?)).1
                }
            };
            if let Some(sought) = self.sought.take() {
                cursor.seek(&bounds_in(&self.windows[index], &self.start, &sought).1);
            }
            if cursor.advance()? {
                self.rows += 1;
                self.key.extend_from_slice(cursor.key());
                self.key[..TABLE_LENGTH].copy_from_slice(&self.start[..TABLE_LENGTH]);
                return Ok(true);
            }
            self.left = if is_forward { index + 1..self.left.end } else { self.left.start..index };
        }
        Ok(false)
    }

    fn seek(&mut self, key: &[u8]) {
        let (key, count) = (key.clamp(&self.start, &self.end), self.windows.len());
        let place = place_of_row(key);
        self.left = match self.source.direction {
            _ if count == 1 => 0..1,
            Direction::Forward => self.windows.partition_point(|window| window.places.end <= place)..count,
            Direction::Reverse => 0..self.windows.partition_point(|window| window.places.start <= place),
        };
        self.sought = Some(key.to_vec());
    }

    fn skip_shadowed(&mut self, bound: &[u8], timestamp_us: i64) {
        if let Some((index, cursor)) = &mut self.open {
            cursor.skip_shadowed(&renumbered(bound, self.windows[*index].number), timestamp_us);
        }
    }

    fn key(&self) -> &[u8] {
        &self.key
    }

    fn value(&self) -> &[u8] {
        self.open.as_ref().filter(|_| !self.key.is_empty()).map_or(&[], |(_, cursor)| cursor.value())
    }
}

/// Merges cursors. At most two have the same key: a closed window, and the rows outside windows.
pub(super) struct Merging<'a> {
    cursors: Vec<Box<dyn Cursor + 'a>>,
    direction: Direction,
    /// The cursors that are at a later entry, the nearest last.
    ahead: Vec<usize>,
    /// The cursors that have to advance. After a step, they are at the current entry.
    behind: Vec<usize>,
    has_entry: bool,
    merged: Option<Vec<u8>>,
}

impl<'a> Merging<'a> {
    pub fn new(cursors: Vec<Box<dyn Cursor + 'a>>, direction: Direction) -> Self {
        let behind = (0..cursors.len()).collect();
        Merging { cursors, direction, ahead: Vec::new(), behind, has_entry: false, merged: None }
    }

    /// Whether a seek to `bound` skips `key`.
    fn precedes(&self, key: &[u8], bound: &[u8]) -> bool {
        (key < bound) == (self.direction == Direction::Forward)
    }

    fn current(&self) -> Option<&dyn Cursor> {
        self.has_entry.then(|| &*self.cursors[self.behind[0]] as _)
    }
}

impl Cursor for Merging<'_> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        (self.has_entry, self.merged) = (false, None);
        while let Some(index) = self.behind.pop() {
            if self.cursors[index].advance()? {
                let key = self.cursors[index].key();
                let is_later = |other: &usize| self.precedes(key, self.cursors[*other].key());
                let at = if self.ahead.last().is_none_or(is_later) {
                    self.ahead.len()
                } else {
                    self.ahead.partition_point(is_later)
                };
                self.ahead.insert(at, index);
            }
        }
        let Some(first) = self.ahead.pop() else { return Ok(false) };
        let second = self.ahead.pop_if(|other| self.cursors[*other].key() == self.cursors[first].key());
        self.behind.extend([first].into_iter().chain(second));
        self.merged = second.map(|_| Space::Rows.combine(self.behind.iter().map(|index| self.cursors[*index].value())));
        self.has_entry = true;
        Ok(true)
    }

    fn seek(&mut self, key: &[u8]) {
        if self.current().is_some_and(|current| self.precedes(current.key(), key)) {
            let staying = self.ahead.partition_point(|index| !self.precedes(self.cursors[*index].key(), key));
            self.behind.extend(self.ahead.drain(staying..));
        } else {
            (self.ahead, self.behind) = (Vec::new(), (0..self.cursors.len()).collect());
        }
        self.behind.iter().for_each(|index| self.cursors[*index].seek(key));
        (self.has_entry, self.merged) = (false, None);
    }

    fn skip_shadowed(&mut self, bound: &[u8], timestamp_us: i64) {
        self.behind.iter().for_each(|index| self.cursors[*index].skip_shadowed(bound, timestamp_us));
    }

    fn key(&self) -> &[u8] {
        self.current().map_or(&[], Cursor::key)
    }

    fn value(&self) -> &[u8] {
        self.merged.as_deref().or_else(|| self.current().map(Cursor::value)).unwrap_or_default()
    }
}
