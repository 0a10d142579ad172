//! The state that a store derives from its rows matches those rows: the Merkle trees, and the runs of dead rows that reads
//! skip. Clients notice a mismatch only in rare runs, so it is checked directly.

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::live::live_rows;
use starling_storage::model::{Partition, ReadCommand, ReadTarget, TableRef};
use starling_storage::store::{Store, StoreError};

use super::whole_partition;
use crate::machine::Machine;

/// The first mismatch on a machine. Data that cannot be read is left to the oracles of disk faults.
pub fn problem(machine: &Machine, now_s: i64) -> Option<String> {
    let life = machine.life.as_ref()?;
    life.node.cluster_state()?.stored_tables().find_map(|table| {
        let stale = stale_leaf(&life.store, table.table).ok().flatten();
        let problem = stale.or_else(|| {
            table.has_clustering().then(|| skipped_row(&life.store, table.table, now_s).ok().flatten()).flatten()
        })?;
        Some(format!("{}.{}: {problem}", table.keyspace, table.name))
    })
}

fn stale_leaf(store: &Store, table: TableRef) -> Result<Option<String>, StoreError> {
    let verified = store.trees().verify_some(table, &Bytes::new(), usize::MAX)?;
    Ok(verified.changed.first().map(|leaf| format!("the leaf {leaf:?} is not dirty, and does not match its rows")))
}

/// Compares a scan, which walks over every row, with reads of single partitions, which skip runs of dead rows.
fn skipped_row(store: &Store, table: TableRef, now_s: i64) -> Result<Option<String>, StoreError> {
    let read = |key: Bytes| ReadCommand { now_s, ..whole_partition(table, true, key) };
    let keys = |partition: &Partition| -> Vec<Vec<u8>> {
        live_rows(partition, now_s).map(|row| row.clustering.to_vec()).collect()
    };
    let target = ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX };
    for walked in store.read(&ReadCommand { target, ..read(Bytes::new()) })?.partitions {
        let Some(skipping) = store.read_live(&read(walked.key.clone()), None)? else { continue };
        let (expected, found) = (keys(&walked), skipping.result.partitions.iter().flat_map(keys).collect::<Vec<_>>());
        if found != expected {
            return Ok(Some(format!(
                "partition {:?} has the live rows {expected:?}, but a read finds {found:?}",
                walked.key
            )));
        }
    }
    Ok(None)
}
