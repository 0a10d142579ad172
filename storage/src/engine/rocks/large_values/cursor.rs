//! A cursor over rows that may have a separate part, an inline part, or both.

use std::cmp::Ordering;

use crate::engine::{Cursor, Direction, EngineError, Space};

/// The cursor over one kind of parts.
struct Side<'a> {
    cursor: Box<dyn Cursor + 'a>,
    has_entry: bool,
    /// Whether the cursor has to advance before the next row: it stands at the present row, or has been told to seek.
    is_used: bool,
}

pub(in crate::engine::rocks) struct BothParts<'a> {
    /// The separate parts, and the inline parts.
    sides: [Side<'a>; 2],
    direction: Direction,
    /// The present row, if it has both parts.
    merged: Option<Vec<u8>>,
    /// Whether the cursor stands at a row.
    is_at_row: bool,
}

impl<'a> BothParts<'a> {
    pub fn new(separate: Box<dyn Cursor + 'a>, inline: Box<dyn Cursor + 'a>, direction: Direction) -> Self {
        let sides = [separate, inline].map(|cursor| Side { cursor, has_entry: false, is_used: true });
        BothParts { sides, direction, merged: None, is_at_row: false }
    }

    fn present(&self) -> &dyn Cursor {
        &*self.sides[usize::from(!self.sides[0].is_used)].cursor
    }
}

impl Cursor for BothParts<'_> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        self.is_at_row = false;
        let mut used = self.sides.iter_mut().filter(|side| side.is_used);
        if let Err(error) = used.try_for_each(|side| side.cursor.advance().map(|has_entry| side.has_entry = has_entry))
        {
            // One side alone would give parts of rows, so the cursor ends until the next seek.
            self.sides.iter_mut().for_each(|side| (side.has_entry, side.is_used) = (false, false));
            return Err(error);
        }
        let [separate, inline] = &mut self.sides;
        let order = match (separate.has_entry, inline.has_entry, self.direction) {
            (false, false, _) => None,
            (true, false, _) => Some(Ordering::Less),
            (false, true, _) => Some(Ordering::Greater),
            (true, true, Direction::Forward) => Some(separate.cursor.key().cmp(inline.cursor.key())),
            (true, true, Direction::Reverse) => Some(inline.cursor.key().cmp(separate.cursor.key())),
        };
        (separate.is_used, inline.is_used) = (order.is_some_and(Ordering::is_le), order.is_some_and(Ordering::is_ge));
        let merge = || Space::Rows.combine([separate.cursor.value(), inline.cursor.value()].into_iter());
        self.merged = (order == Some(Ordering::Equal)).then(merge);
        self.is_at_row = order.is_some();
        Ok(self.is_at_row)
    }

    fn seek(&mut self, key: &[u8]) {
        let is_forward = self.direction == Direction::Forward;
        let is_skipped = |other: &[u8]| (other < key) == is_forward;
        let goes_on = std::mem::take(&mut self.is_at_row) && is_skipped(self.key());
        for side in &mut self.sides {
            // A side that is beyond the target already stays there, and need not load its blob again.
            if !goes_on || side.has_entry && is_skipped(side.cursor.key()) {
                side.cursor.seek(key);
                side.is_used = true;
            }
        }
    }

    fn key(&self) -> &[u8] {
        self.present().key()
    }

    fn value(&self) -> &[u8] {
        self.merged.as_deref().unwrap_or_else(|| self.present().value())
    }
}
