//! Writes the data in a snapshot's checkpoints to the replicas that own it now.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use starling_assembly::Node;
use starling_assembly::client::{ClientResponse, ClientSink, ClientTicket};
use starling_catalog::schema::Table;
use starling_cql_lite::protocol::error::CqlError;
use starling_repair::reconcile;
use starling_ring::Token;
use starling_storage::model::{Partition, ReadCommand, ReadResult, ReadTarget, TableRef};
use starling_storage::store::{Store, StoreError};

use super::Restores;
use super::checkpoints::Checkpoints;

/// Maximum number of writes in flight. A higher value restores faster, but leaves less capacity for clients. Sensible
/// range: 16 to 1,024.
const IN_FLIGHT_MAX: usize = 128;
/// Size of a page that is read from the checkpoints, in bytes.
const PAGE_BYTES: u32 = 1 << 20;
/// Maximum number of attempts per write, and the delay before a retry.
const ATTEMPTS_MAX: u32 = 40;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The writes that are not acknowledged yet.
#[derive(Default)]
struct PendingWrites {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// In-flight writes by request number, each with its number of attempts so far.
    waiting: BTreeMap<u64, (Partition, u32)>,
    failed: VecDeque<(Partition, u32, CqlError)>,
}

impl ClientSink for PendingWrites {
    fn respond(&self, request: u64, response: ClientResponse) {
        let mut state = self.state.lock();
        if let (Some((partition, attempts)), ClientResponse::Error(error)) = (state.waiting.remove(&request), response)
        {
            state.failed.push_back((partition, attempts, error));
        }
        self.changed.notify_one();
    }
}

/// Writes tables, one after the other.
pub(super) struct Writer<'a> {
    node: &'a Arc<Node>,
    restores: &'a Restores,
    pending: Arc<PendingWrites>,
    next_number: u64,
}

impl<'a> Writer<'a> {
    pub fn new(node: &'a Arc<Node>, restores: &'a Restores) -> Self {
        Writer { node, restores, pending: Arc::default(), next_number: 0 }
    }

    /// Writes these tables. Each pair is a table of the snapshot and the new table that receives its data.
    pub fn write_all(mut self, checkpoints: &Checkpoints, tables: &[(Arc<Table>, Arc<Table>)]) -> Result<(), String> {
        for (source, target) in tables {
            self.restores.update(|progress| progress.table = format!("{}.{}", target.keyspace, target.name));
            self.write_table(&checkpoints.stores, source, target)?;
            self.wait_for(0, target)?;
            self.restores.update(|progress| progress.tables_done += 1);
        }
        Ok(())
    }

    fn write_table(&mut self, checkpoints: &[Store], source: &Table, target: &Arc<Table>) -> Result<(), String> {
        let mut command = full_scan(source.table, source.has_clustering());
        loop {
            let page =
                read_merged(checkpoints, &command).map_err(|error| format!("the snapshot cannot be read: {error}"))?;
            for partition in page.partitions {
                self.wait_for(IN_FLIGHT_MAX - 1, target)?;
                self.write(partition, 1, target);
            }
            command.resume = page.truncated_at;
            if command.resume.is_none() {
                return Ok(());
            }
        }
    }

    /// Waits until at most `in_flight_max` writes are in flight, and retries the writes that have failed.
    fn wait_for(&mut self, in_flight_max: usize, table: &Arc<Table>) -> Result<(), String> {
        loop {
            let failed = {
                let mut state = self.pending.state.lock();
                while state.waiting.len() > in_flight_max && state.failed.is_empty() {
                    self.pending.changed.wait(&mut state);
                }
                state.failed.pop_front()
            };
            let Some((partition, attempts, error)) = failed else { return Ok(()) };
            if attempts >= ATTEMPTS_MAX || matches!(error, CqlError::Invalid(_)) {
                return Err(format!("{}.{}: {error}", table.keyspace, table.name));
            }
            tracing::debug!("retrying a write of the restore: {error}");
            std::thread::sleep(RETRY_DELAY);
            self.write(partition, attempts + 1, table);
        }
    }

    fn write(&mut self, partition: Partition, attempts: u32, table: &Arc<Table>) {
        self.next_number += 1;
        self.pending.state.lock().waiting.insert(self.next_number, (partition.clone(), attempts));
        let ticket = ClientTicket { sink: self.pending.clone(), request: self.next_number };
        let size_bytes = self.node.write_stored(ticket, table, partition) as u64;
        self.restores.update(|progress| {
            progress.partitions += u64::from(attempts == 1);
            progress.bytes += if attempts == 1 { size_bytes } else { 0 };
        });
    }
}

/// The command that reads the first page of a full table scan.
fn full_scan(table: TableRef, has_clustering: bool) -> ReadCommand {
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
        size_limit_bytes: PAGE_BYTES,
        now_s: 0,
        resume: None,
    }
}

/// Reads one page from every checkpoint and merges the pages. The merge must happen before the write: a tombstone that
/// only one checkpoint has may be old enough for the replicas to purge it at once, and the deleted data from another
/// checkpoint would then come back.
fn read_merged(checkpoints: &[Store], command: &ReadCommand) -> Result<ReadResult, StoreError> {
    let pages = checkpoints.iter().map(|checkpoint| checkpoint.read(command)).collect::<Result<Vec<_>, _>>()?;
    Ok(reconcile(command, pages.into_iter().enumerate().collect()).result)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use starling_storage::engine::Durability;
    use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
    use starling_storage::model::{Deletion, Marker, Mutation, Row, TableId};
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
