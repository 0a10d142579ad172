//! Merges the checkpoints of a snapshot into the data that a restore writes.

use starling_planted::{Limit, limit};
use starling_repair::reconcile;
use starling_ring::Token;
use starling_storage::model::{Mutation, Partition, ReadCommand, ReadResult, ReadTarget, TableRef};
use starling_storage::store::{Store, StoreError};
use starling_storage::stub;

use crate::batch_log::for_each_logged_batch;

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

/// Reads one page from every checkpoint and merges the pages. The merge must happen before the write: a tombstone that
/// only one checkpoint has may be old enough for the replicas to purge it at once, and the deleted data from another
/// checkpoint would then come back.
///
/// # Errors
/// If a checkpoint cannot be read.
pub fn read_merged(checkpoints: &[Store], command: &ReadCommand) -> Result<ReadResult, StoreError> {
    let pages = checkpoints.iter().map(|checkpoint| checkpoint.read(command)).collect::<Result<Vec<_>, _>>()?;
    let mut merged = reconcile(command, pages.into_iter().enumerate().collect()).result;
    // This cluster may write an older format version than the cluster that took the snapshot.
    merged.partitions.iter_mut().for_each(stub::replace_by_tombstones);
    Ok(merged)
}

/// A table's parts of the batches that were in a node's batch log when it took its checkpoint. A restore writes them too, so that
/// each batch is whole.
///
/// # Errors
/// If the batch log cannot be read.
pub fn logged_parts(checkpoint: &Store, table: TableRef) -> Result<Vec<Partition>, String> {
    let mut partitions = Vec::new();
    for_each_logged_batch(checkpoint, |batch, _| {
        let mutations = batch.mutations.iter().filter_map(|mutation| Mutation::decode(&mutation.0).ok());
        partitions.extend(mutations.filter(|mutation| mutation.table == table).map(|mutation| mutation.partition));
    })?;
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use starling_storage::engine::Durability;
    use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
    use starling_storage::model::{Cell, CellContent, ColumnData, ColumnId, Deletion, Expiry, Marker, Row, TableId};
    use starling_storage::store::StoreSettings;

    use super::*;

    const TABLE: TableRef = TableRef { id: TableId(1_024), incarnation: 0 };

    fn checkpoint(row: Row) -> Store {
        let store = Store::open(Arc::new(MemoryEngine::new(MemorySettings::default())), StoreSettings::default());
        let store = store.expect("an empty engine");
        let key = Bytes::from_static(b"key");
        let rows = vec![(Bytes::new(), row)];
        let (deletion, range_tombstones, static_row) = (None, Vec::new(), None);
        let partition = Partition { token: Token::from_key(&key), key, deletion, range_tombstones, static_row, rows };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::Sync).expect("it is open");
        store
    }

    #[test]
    fn a_stub_is_restored_as_a_tombstone() {
        let row = |content: CellContent| {
            let cells = vec![Cell { path: None, timestamp_us: 1, content }];
            Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() }
        };
        let stub = CellContent::Live { value: vec![7; 8].into(), expiry: Some(Expiry { ttl_s: 0, expires_at_s: 9 }) };
        let page = read_merged(&[checkpoint(row(stub))], &full_scan(TABLE, false)).expect("the checkpoint is readable");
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
        let page = read_merged(&[deleted, written], &full_scan(TABLE, false)).expect("the checkpoints are readable");
        let [partition] = &page.partitions[..] else { panic!("{page:?}") };
        assert_eq!(
            partition.rows.iter().map(|(_, row)| (row.marker, row.deletion)).collect::<Vec<_>>(),
            [(None, deletion)]
        );
    }
}
