//! Reads a range of one key by a lookup.

use bytes::Bytes;

use super::StoreError;
use super::read::PositionedCursor;
use crate::engine::{Cursor, EngineError, Snapshot, Space};

impl<'a> PositionedCursor<'a> {
    /// A cursor over the keys `start..end` for background work.
    pub(crate) fn uncached(
        snapshot: &'a dyn Snapshot,
        space: Space,
        start: &[u8],
        end: &[u8],
    ) -> Result<Self, StoreError> {
        Self::new(match end.strip_suffix(&[0]) == Some(start) {
            true => Box::new(OneKey { key: start.to_vec(), value: snapshot.get(space, start)?, is_read: false }),
            false => snapshot.cursor_uncached(space, start, end)?,
        })
    }
}

/// A cursor over one key that was looked up. Unlike a seek, a lookup skips the files whose Bloom filters lack the key.
struct OneKey {
    key: Vec<u8>,
    value: Option<Bytes>,
    is_read: bool,
}

impl Cursor for OneKey {
    fn advance(&mut self) -> Result<bool, EngineError> {
        Ok(!std::mem::replace(&mut self.is_read, true) && self.value.is_some())
    }

    fn seek(&mut self, key: &[u8]) {
        self.is_read = key > self.key.as_slice();
    }

    fn key(&self) -> &[u8] {
        &self.key
    }

    fn value(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }
}
