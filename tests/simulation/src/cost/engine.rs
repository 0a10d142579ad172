//! A storage engine that charges each read and write to a ledger.

use std::sync::Arc;

use bytes::Bytes;
use starling_storage::engine::{
    Batch, Cursor, Direction, Durability, Engine, EngineError, EngineSize, Snapshot, Space,
};

use super::{Item, Ledger};

/// The first byte of the keys of journal records.
const JOURNAL: u8 = b'J';

/// Wraps an engine, or one of its snapshots or cursors.
pub(crate) struct Metered<T> {
    engine: T,
    ledger: Arc<Ledger>,
    node: usize,
    /// The space of a cursor.
    space: Option<Space>,
}

impl<T> Metered<T> {
    pub fn new(engine: T, ledger: Arc<Ledger>, node: usize) -> Self {
        Metered { engine, ledger, node, space: None }
    }

    fn wrap<U>(&self, engine: U, space: Option<Space>) -> Box<Metered<U>> {
        Box::new(Metered { engine, ledger: self.ledger.clone(), node: self.node, space })
    }

    fn charge_read(&self, space: Option<Space>, key: &[u8], value_bytes: usize) {
        let item = |payer| match space {
            Some(Space::Trees) if key.first() == Some(&JOURNAL) => Item::JournalRead,
            Some(Space::Rows) if value_bytes > 0 => Item::RowsRead(payer),
            _ => Item::KeysRead(payer),
        };
        self.ledger.charge(self.node, item, 1, key.len() + value_bytes);
    }

    fn looked_up(&self, space: Space, key: &[u8], value: Option<Bytes>) -> Option<Bytes> {
        self.charge_read(Some(space), key, value.as_ref().map_or(0, Bytes::len));
        value
    }
}

impl Engine for Metered<Arc<dyn Engine>> {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        self.ledger.charge(self.node, Item::Written, batch.operations().len(), batch.size_bytes());
        self.engine.write(batch, durability)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.looked_up(space, key, self.engine.get(space, key)?))
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        Ok(self.wrap(self.engine.snapshot()?, None))
    }

    starling_storage::forward_to_engine! {
        sync() -> Result<(), EngineError>;
        flush() -> Result<(), EngineError>;
        compact() -> Result<(), EngineError>;
        size() -> EngineSize;
        failure() -> Option<EngineError>;
    }
}

impl Snapshot for Metered<Box<dyn Snapshot + '_>> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.looked_up(space, key, self.engine.get(space, key)?))
    }

    fn cursor(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        Ok(self.wrap(self.engine.cursor(space, start, end, direction)?, Some(space)))
    }
}

impl Cursor for Metered<Box<dyn Cursor + '_>> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        let has_entry = self.engine.advance()?;
        self.charge_read(self.space, self.key(), self.value().len());
        Ok(has_entry)
    }

    fn seek(&mut self, key: &[u8]) {
        self.engine.seek(key);
    }

    fn key(&self) -> &[u8] {
        self.engine.key()
    }

    fn value(&self) -> &[u8] {
        self.engine.value()
    }
}
