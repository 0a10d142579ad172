//! A storage engine that charges each read and write to a ledger.

use std::sync::Arc;

use bytes::Bytes;
use starling_storage::engine::{
    Batch, Cursor, Direction, Durability, Engine, EngineError, EngineSize, Snapshot, Space,
};

use super::{Activity, Ledger};

/// Wraps an engine, a snapshot or a cursor.
pub(crate) struct Metered<T>(pub T, pub Arc<Ledger>);

impl<T> Metered<T> {
    fn looked_up(&self, key: &[u8], value: Option<Bytes>) -> Option<Bytes> {
        self.1.charge(Activity::Read, 1, key.len() + value.as_ref().map_or(0, Bytes::len));
        value
    }
}

impl Engine for Metered<Arc<dyn Engine>> {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        self.1.charge(Activity::Written, batch.operations().len(), batch.size_bytes());
        self.0.write(batch, durability)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.looked_up(key, self.0.get(space, key)?))
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        Ok(Box::new(Metered(self.0.snapshot()?, self.1.clone())))
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.0.sync()
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.0.flush()
    }

    fn compact(&self) -> Result<(), EngineError> {
        self.0.compact()
    }

    fn size(&self) -> EngineSize {
        self.0.size()
    }

    fn failure(&self) -> Option<EngineError> {
        self.0.failure()
    }
}

impl Snapshot for Metered<Box<dyn Snapshot + '_>> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.looked_up(key, self.0.get(space, key)?))
    }

    fn cursor(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        Ok(Box::new(Metered(self.0.cursor(space, start, end, direction)?, self.1.clone())))
    }
}

impl Cursor for Metered<Box<dyn Cursor + '_>> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        let has_entry = self.0.advance()?;
        self.1.charge(Activity::Read, 1, self.key().len() + self.value().len());
        Ok(has_entry)
    }

    fn seek(&mut self, key: &[u8]) {
        self.0.seek(key);
    }

    fn key(&self) -> &[u8] {
        self.0.key()
    }

    fn value(&self) -> &[u8] {
        self.0.value()
    }
}
