//! The restores that this node has begun and not finished.

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_storage::model::TableId;
use uuid::Uuid;

/// The UUID of a table that a restore creates.
pub(crate) fn table_uuid(restore: Uuid, id: TableId) -> Uuid {
    Uuid::from_u128(restore.as_u128() ^ u128::from(id.0))
}

/// Each restore has the time of its start, in seconds since 1970.
#[derive(Default)]
pub(crate) struct UnfinishedRestores(pub Mutex<Vec<(Uuid, u64)>>);

impl UnfinishedRestores {
    /// The start of the restore that may still add rows to a table. Later tombstones must stay, because they may cover those rows.
    pub fn began_s(&self, table: &Table) -> Option<u64> {
        self.0
            .lock()
            .iter()
            .find(|(restore, _)| table.uuid == table_uuid(*restore, table.table.id))
            .map(|(_, at_s)| *at_s)
    }
}
