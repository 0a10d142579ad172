//! Merges the checkpoints of a snapshot into the data that a restore writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_catalog::schema::Table;
use starling_coordinate::counter::combine_shards;
use starling_planted::{Limit, limit};
use starling_repair::reconcile;
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::{Mutation, Position, ReadCommand, ReadResult, ReadTarget, TableRef};
use starling_storage::store::{Store, StoreError, StoreSettings};
use starling_storage::stub;

use crate::replica::batch_log::for_each_logged_batch;

/// Size of a page that is read from the checkpoints, in bytes.
const PAGE_BYTES: u32 = 1 << 20;

/// The command that reads the first page of a full table scan.
pub fn full_scan(table: TableRef, has_clustering: bool) -> ReadCommand {
    ReadCommand {
        table,
        has_clustering,
        // Read tombstones of any age, because another checkpoint may still hold the data that they delete.
        gc_grace_s: u32::MAX,
        target: ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX },
        slices: Vec::new(),
        reversed: false,
        row_limit: u32::MAX,
        per_partition_limit: u32::MAX,
        size_limit_bytes: limit(Limit::RestoreBytes, PAGE_BYTES),
        now_s: 0,
        resume: None,
        narrowing: None,
    }
}

/// Reads a table from all checkpoints and from their batch logs, and merges the data page by page.
///
/// The merge must happen before the write. A tombstone may be old enough for the replicas to purge it at once, so deleted data
/// would come back if it arrived in a write of its own.
pub struct TableReader<'a> {
    checkpoints: &'a [Store],
    /// The table's parts of the batches that were in the batch logs. They make each batch whole.
    logged: Store,
    command: ReadCommand,
    is_counter: bool,
}

impl<'a> TableReader<'a> {
    /// A reader of a table, as the snapshot defines it.
    ///
    /// # Errors
    /// If a batch log cannot be read.
    pub fn new(checkpoints: &'a [Store], table: &Table) -> Result<Self, String> {
        Self::of_scan(checkpoints, full_scan(table.table, table.has_clustering()), table.is_counter())
    }

    fn of_scan(checkpoints: &'a [Store], command: ReadCommand, is_counter: bool) -> Result<Self, String> {
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let logged = Store::open(engine, StoreSettings::default()).map_err(|error| error.to_string())?;
        let (mut seen, mut committed) = (BTreeSet::new(), Ok(()));
        for checkpoint in checkpoints {
            for_each_logged_batch(checkpoint, |batch, _| {
                // Two nodes have a copy of each batch.
                if batch.tables.contains(&command.table.id.0) && committed.is_ok() && seen.insert(batch.id) {
                    let parts = batch.mutations.iter().filter_map(|mutation| Mutation::decode(&mutation.0).ok());
                    let parts: Vec<Mutation> = parts.filter(|mutation| mutation.table == command.table).collect();
                    committed = logged.commit(&parts, Durability::NoSync).map(drop);
                }
            })?;
        }
        committed.map_err(|error| error.to_string())?;
        Ok(TableReader { checkpoints, logged, command, is_counter })
    }

    /// Adds a write to the data of the checkpoints. It is kept in memory.
    pub(super) fn add(&self, mutation: Mutation) -> Result<(), StoreError> {
        self.logged.commit(&[mutation], Durability::NoSync).map(drop)
    }

    /// Makes the transactions whole that the snapshot has caught in part. A restore to a point in time gets their writes from the stream.
    #[doc(hidden)]
    pub fn add_locked_parts(&self, table: &Table) -> Result<(), String> {
        super::locked_parts::find(self.checkpoints, table)?.values().try_for_each(|encoded| {
            self.add(Mutation::decode(encoded).map_err(|error| error.to_string())?).map_err(|error| error.to_string())
        })
    }

    /// Limits the following pages to a part of the table.
    pub(super) fn restrict(&mut self, target: ReadTarget) {
        self.command.target = target;
    }

    /// The first page, or the page after the position at which another page was truncated.
    ///
    /// # Errors
    /// If a checkpoint cannot be read.
    pub fn page(&mut self, after: Option<Position>) -> Result<ReadResult, StoreError> {
        self.command.resume = after;
        let stores = self.checkpoints.iter().chain([&self.logged]);
        let pages = stores.map(|store| store.read(&self.command)).collect::<Result<Vec<_>, _>>()?;
        let mut merged = reconcile(&self.command, pages.into_iter().enumerate().collect()).result;
        // This cluster may write an older format version than the cluster that took the snapshot.
        merged.partitions.iter_mut().for_each(stub::replace_by_tombstones);
        if self.is_counter {
            merged.partitions.iter_mut().for_each(combine_shards);
        }
        Ok(merged)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use starling_message::{LoggedBatch, Payload};
    use starling_storage::model::{
        Cell, CellContent, ColumnData, ColumnId, Deletion, Expiry, Marker, Partition, Row, TableId,
    };

    use super::*;
    use crate::replica::batch_log;

    const TABLE: TableRef = TableRef { id: TableId(1_024), incarnation: 0 };

    fn mutation(row: Row) -> Mutation {
        let key = Bytes::from_static(b"key");
        let partition = Partition { rows: vec![(Bytes::new(), row)], ..Partition::empty(Token::from_key(&key), key) };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    }

    fn checkpoint(row: Row) -> Store {
        let store = Store::open(Arc::new(MemoryEngine::new(MemorySettings::default())), StoreSettings::default());
        let store = store.expect("an empty engine");
        store.commit(&[mutation(row)], Durability::Sync).expect("it is open");
        store
    }

    fn first_page(checkpoints: &[Store]) -> ReadResult {
        let reader = TableReader::of_scan(checkpoints, full_scan(TABLE, false), false);
        reader.expect("the batch logs are readable").page(None).expect("the checkpoints are readable")
    }

    #[test]
    fn a_stub_is_restored_as_a_tombstone() {
        let row = |content: CellContent| {
            let cells = vec![Cell { path: None, timestamp_us: 1, content }];
            Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() }
        };
        let stub = CellContent::Live { value: vec![7; 8].into(), expiry: Some(Expiry { ttl_s: 0, expires_at_s: 9 }) };
        let page = first_page(&[checkpoint(row(stub))]);
        assert_eq!(
            page.partitions[0].rows[0].1,
            row(CellContent::Tombstone { local_deletion_time_s: 9, issue_stamp: 0 })
        );
    }

    #[test]
    fn a_row_deleted_in_one_checkpoint_is_not_resurrected_by_another() {
        let marker = Some(Marker { timestamp_us: 1, expiry: None });
        let written = checkpoint(Row { marker, deletion: None, columns: Vec::new() });
        let deletion = Some(Deletion { timestamp_us: 2, local_deletion_time_s: 1, issue_stamp: 0 });
        let deleted = checkpoint(Row { marker: None, deletion, columns: Vec::new() });
        let page = first_page(&[deleted, written]);
        let [partition] = &page.partitions[..] else { panic!("{page:?}") };
        assert_eq!(
            partition.rows.iter().map(|(_, row)| (row.marker, row.deletion)).collect::<Vec<_>>(),
            [(None, deletion)]
        );
    }

    #[test]
    fn deleted_rows_are_left_out_whether_the_batch_log_has_the_row_or_its_deletion() {
        let written = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
        let deletion = Some(Deletion { timestamp_us: 2, local_deletion_time_s: 1, issue_stamp: 0 });
        let deleted = Row { deletion, ..Row::default() };
        for (stored, logged) in [(&written, &deleted), (&deleted, &written)] {
            let mutations = vec![Payload(mutation(logged.clone()).encode())];
            let batch = LoggedBatch { id: 1, stamp: 1, tables: vec![TABLE.id.0], mutations };
            let (store, entry) = (checkpoint(stored.clone()), batch.encode().expect("the batch is small"));
            store.meta().put_all(&[(&batch_log::key(1), Some(&entry))], Durability::Sync).expect("it is open");
            assert_eq!(first_page(&[store]).partitions, [mutation(deleted.clone()).partition]);
        }
    }
}
