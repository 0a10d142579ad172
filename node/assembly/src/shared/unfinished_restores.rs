//! The restores that this node has begun and not finished.

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_storage::model::{TableId, TableRef};
use uuid::Uuid;

/// The UUID of a table that a restore creates.
pub(crate) fn table_uuid(restore: Uuid, id: TableId) -> Uuid {
    Uuid::from_u128(restore.as_u128() ^ u128::from(id.0))
}

/// A restore that may still add rows to the tables that it has created.
#[doc(hidden)]
pub struct UnfinishedRestore {
    pub uuid: Uuid,
    /// Its start, in seconds since 1970.
    pub began_s: u64,
    /// The tables that get no more rows.
    pub filled: Vec<TableRef>,
}

#[derive(Default)]
pub(crate) struct UnfinishedRestores(pub Mutex<Vec<UnfinishedRestore>>);

impl UnfinishedRestores {
    /// The start of the restore that may still add rows to a table. Later tombstones must stay, because they may cover those rows.
    pub fn began_s(&self, table: &Table) -> Option<u64> {
        let restores = self.0.lock();
        let restore = restores.iter().find(|restore| table.uuid == table_uuid(restore.uuid, table.table.id))?;
        (!restore.filled.contains(&table.table)).then_some(restore.began_s)
    }
}
