//! Writes the data in a snapshot's checkpoints to the replicas that own it now.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use starling_assembly::client::{ClientResponse, ClientSink, ClientTicket};
use starling_assembly::{Node, for_each_logged_batch};
use starling_catalog::schema::Table;
use starling_coordinate::counter::combine_shards;
use starling_cql_lite::protocol::error::CqlError;
use starling_repair::reconcile;
use starling_ring::Token;
use starling_storage::model::{Mutation, Partition, ReadCommand, ReadResult, ReadTarget, TableRef};
use starling_storage::store::{Store, StoreError};
use starling_storage::stub;

use super::progress::Tracker;
use super::resume::{TableProgress, Unfinished};
use super::split::{split, split_off_half};

/// Maximum number of writes in flight. A higher value restores faster, but leaves less capacity for clients. Sensible
/// range: 16 to 1,024.
const IN_FLIGHT_MAX: usize = 128;
/// Size of a page that is read from the checkpoints, in bytes.
const PAGE_BYTES: u32 = 1 << 20;
/// Larger partitions and rows are split into mutations of this size, in bytes.
const MUTATION_BYTES_MAX: usize = 512 << 10;
/// Interval at which the progress is recorded. A resumed restore repeats the writes since then.
const RECORD_INTERVAL: Duration = Duration::from_secs(2);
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
    failed: Vec<(Partition, u32, CqlError)>,
}

impl ClientSink for PendingWrites {
    fn respond(&self, request: u64, response: ClientResponse) {
        let mut state = self.state.lock();
        if let (Some((partition, attempts)), ClientResponse::Error(error)) = (state.waiting.remove(&request), response)
        {
            state.failed.push((partition, attempts, error));
        }
        self.changed.notify_one();
    }
}

/// Writes tables, one after the other.
pub(super) struct Writer<'a> {
    node: &'a Node,
    /// This node's store, in which the progress is recorded.
    store: &'a Store,
    tracker: &'a Tracker,
    record: Unfinished,
    pending: Arc<PendingWrites>,
    next_number: u64,
}

impl<'a> Writer<'a> {
    pub fn new(node: &'a Node, store: &'a Store, tracker: &'a Tracker, record: Unfinished) -> Self {
        Writer { node, store, tracker, record, pending: Arc::default(), next_number: 0 }
    }

    /// Writes these tables. Each pair is a table of the snapshot and the new table that receives its data. If a table
    /// fails, the later tables are still written, and the error names every table that is incomplete.
    pub fn write_all(mut self, checkpoints: &[Store], tables: &[(Arc<Table>, Arc<Table>)]) -> Result<(), String> {
        let mut failures = Vec::new();
        for (source, target) in tables {
            let name = format!("{}.{}", target.keyspace, target.name);
            self.tracker.update(|progress| progress.table.clone_from(&name));
            // Late responses to the writes of a failed table must not count for this table.
            self.pending = Arc::default();
            match self.write_table(checkpoints, source, target) {
                Ok(()) => self.tracker.update(|progress| progress.tables_done += 1),
                Err(error) => failures.push(format!("{name}: {error}")),
            }
        }
        if failures.is_empty() {
            return Ok(());
        }
        let (done, all) = (tables.len() - failures.len(), tables.len());
        Err(format!("{done} of {all} tables are restored, and these are incomplete: {}", failures.join("; ")))
    }

    fn write_table(&mut self, checkpoints: &[Store], source: &Table, target: &Arc<Table>) -> Result<(), String> {
        let TableRef { id, incarnation } = target.table;
        let recorded = self.record.tables.get(&id.0).filter(|table| table.incarnation == incarnation);
        let mut table = recorded.cloned().unwrap_or_else(|| TableProgress::new(incarnation));
        self.count(table.partitions, table.bytes);
        let mut command = ReadCommand { resume: table.position(), ..full_scan(source.table, source.has_clustering()) };
        let mut recorded_at = None::<Instant>;
        while !table.is_done {
            let page =
                read_merged(checkpoints, &command).map_err(|error| format!("the snapshot cannot be read: {error}"))?;
            for mut partition in page.partitions {
                if source.is_counter() {
                    combine_shards(&mut partition);
                }
                let is_new = command.resume.as_ref().is_none_or(|previous| previous.key != partition.key);
                let mut size_bytes = 0;
                for piece in split(partition, MUTATION_BYTES_MAX) {
                    self.wait_for(IN_FLIGHT_MAX - 1, target)?;
                    size_bytes += self.write(piece, 1, target);
                }
                table.partitions += u64::from(is_new);
                table.bytes += size_bytes;
                self.count(u64::from(is_new), size_bytes);
            }
            command.resume = page.truncated_at;
            table.advance_to(command.resume.as_ref());
            if table.is_done || recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL) {
                self.wait_for(0, target)?;
                self.record.tables.insert(id.0, table.clone());
                self.record.save(self.store)?;
                recorded_at = Some(Instant::now());
            }
        }
        checkpoints.iter().try_for_each(|checkpoint| self.replay_batches(checkpoint, source, target))
    }

    /// Writes a table's part of the batches that were in a node's batch log when the snapshot was taken.
    fn replay_batches(&mut self, checkpoint: &Store, source: &Table, target: &Arc<Table>) -> Result<(), String> {
        let mut partitions = Vec::new();
        for_each_logged_batch(checkpoint, |batch, _| {
            let mutations = batch.mutations.iter().filter_map(|mutation| Mutation::decode(&mutation.0).ok());
            partitions
                .extend(mutations.filter(|mutation| mutation.table == source.table).map(|mutation| mutation.partition));
        })?;
        for piece in partitions.into_iter().flat_map(|partition| split(partition, MUTATION_BYTES_MAX)) {
            self.wait_for(IN_FLIGHT_MAX - 1, target)?;
            self.write(piece, 1, target);
        }
        self.wait_for(0, target)
    }

    fn count(&self, partitions: u64, bytes: u64) {
        self.tracker.update(|progress| {
            progress.partitions += partitions;
            progress.bytes += bytes;
        });
    }

    /// Waits until at most `in_flight_max` writes are in flight, and retries the writes that have failed.
    fn wait_for(&mut self, in_flight_max: usize, table: &Arc<Table>) -> Result<(), String> {
        loop {
            let failed = {
                let mut state = self.pending.state.lock();
                while state.waiting.len() > in_flight_max && state.failed.is_empty() {
                    self.pending.changed.wait(&mut state);
                }
                std::mem::take(&mut state.failed)
            };
            if failed.is_empty() {
                return Ok(());
            }
            if failed.iter().any(|(.., error)| !is_too_large(error)) {
                std::thread::sleep(RETRY_DELAY);
            }
            for (mut partition, attempts, error) in failed {
                if is_too_large(&error) {
                    // `max_mutation_size` is below the size that the partition was split to.
                    let half =
                        split_off_half(&mut partition).ok_or_else(|| format!("{error}: raise max_mutation_size"))?;
                    self.write(half, attempts, table);
                    self.write(partition, attempts, table);
                } else if attempts >= ATTEMPTS_MAX || matches!(error, CqlError::Invalid(_)) {
                    return Err(error.to_string());
                } else {
                    tracing::debug!("retrying a write of the restore: {error}");
                    self.write(partition, attempts + 1, table);
                }
            }
        }
    }

    /// Sends a write, and returns its size in bytes.
    fn write(&mut self, partition: Partition, attempts: u32, table: &Arc<Table>) -> u64 {
        self.next_number += 1;
        self.pending.state.lock().waiting.insert(self.next_number, (partition.clone(), attempts));
        let ticket = ClientTicket { sink: self.pending.clone(), request: self.next_number };
        self.node.write_stored(ticket, table, partition) as u64
    }
}

/// Whether the coordinator has refused a write because of `max_mutation_size`. The protocol has no error code for that.
fn is_too_large(error: &CqlError) -> bool {
    matches!(error, CqlError::Invalid(message) if message.contains("too large for the maximum size"))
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
        narrowing: None,
    }
}

/// Reads one page from every checkpoint and merges the pages. The merge must happen before the write: a tombstone that
/// only one checkpoint has may be old enough for the replicas to purge it at once, and the deleted data from another
/// checkpoint would then come back.
fn read_merged(checkpoints: &[Store], command: &ReadCommand) -> Result<ReadResult, StoreError> {
    let pages = checkpoints.iter().map(|checkpoint| checkpoint.read(command)).collect::<Result<Vec<_>, _>>()?;
    let mut merged = reconcile(command, pages.into_iter().enumerate().collect()).result;
    // This cluster may write an older format version than the cluster that took the snapshot.
    merged.partitions.iter_mut().for_each(stub::replace_by_tombstones);
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use starling_storage::engine::Durability;
    use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
    use starling_storage::model::{
        Cell, CellContent, ColumnData, ColumnId, Deletion, Expiry, Marker, Mutation, Row, TableId,
    };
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
