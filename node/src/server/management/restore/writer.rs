//! Sends restored data through the write path: replayed changes, and the tables that the replicas cannot ingest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use starling_assembly::Node;
use starling_assembly::client::{ClientResponse, ClientSink, ClientTicket};
use starling_assembly::restore::{TableReader, full_scan, split, split_off_half};
use starling_catalog::schema::Table;
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::Token;
use starling_storage::expiry::date_no_earlier_than;
use starling_storage::model::{Partition, ReadCommand, ReadTarget, TableRef};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::new_partitions::NewPartitions;
use super::progress::Tracker;
use super::resume::{RECORD_INTERVAL, TableProgress, Unfinished};
use super::until::Rewind;
use super::{Failures, TablePair};

/// Maximum number of writes in flight. A higher value restores faster, but leaves less capacity for clients. Sensible
/// range: 16 to 1,024.
const IN_FLIGHT_MAX: usize = 128;
/// Larger partitions and rows are split into mutations of this size, in bytes.
const MUTATION_BYTES_MAX: usize = 512 << 10;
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

    /// Writes these tables. If a table fails, the later tables are still written.
    pub fn write_all(mut self, checkpoints: &[Store], tables: &[TablePair]) -> Failures {
        let mut failures = Failures::new();
        for (source, target) in tables {
            self.tracker.update(|progress| progress.table = format!("{}.{}", target.keyspace, target.name));
            // Late responses to the writes of a failed table must not count for this table.
            self.pending = Arc::default();
            match self.write_table(checkpoints, source, target) {
                Ok(()) => self.tracker.count(0, 0, true),
                Err(error) => failures.push((target.clone(), error)),
            }
        }
        self.tracker.update(|progress| progress.stage = None);
        failures
    }

    /// Writes the changes from the snapshot up to a point in time. A resumed restore repeats all changes.
    pub fn replay(
        mut self,
        checkpoints: &[Store],
        rewind: &Rewind,
        target: &Arc<Table>,
        mut new: NewPartitions,
    ) -> Result<(), String> {
        self.tracker.update(|progress| {
            (progress.table, progress.tables_done) = (format!("{}.{}", target.keyspace, target.name), 0)
        });
        let mut changes = 0u64;
        let saved = if rewind.point.is_truncated { &[] } else { checkpoints };
        rewind.point.replay(&rewind.log, |partition| {
            changes += 1;
            new.add(partition.token, || is_absent(saved, &rewind.source, &partition))?;
            self.write_change(partition, target)
        })?;
        self.wait_for(0, target)?;
        self.tracker.update(|progress| {
            progress.notes.push(format!("Writes that were replayed from the change stream: {changes}."));
            progress.notes.extend((!new.is_exact()).then(|| "The number of partitions is an estimate.".into()));
            progress.partitions += new.count();
            progress.tables_done += 1;
        });
        Ok(())
    }

    /// Writes the data that the deletions with these stamps have removed.
    pub fn write_deleted(
        mut self,
        checkpoints: &[Store],
        rewind: &Rewind,
        target: &Arc<Table>,
        stamps: &BTreeSet<u64>,
    ) -> Result<(), String> {
        let (now_s, mut last_key) = (self.node.clock().now_us() / 1_000_000, None);
        rewind.point.undo((checkpoints, &rewind.log), (target, now_s), stamps, |partition| {
            self.tracker.count(
                last_key.replace(partition.key.clone()).is_none_or(|last| last != partition.key).into(),
                0,
                false,
            );
            self.write_change(partition, target)
        })?;
        last_key
            .ok_or("that write has deleted nothing that is missing now, or another deletion covers the same data")?;
        self.wait_for(0, target)?;
        self.tracker.update(|progress| progress.tables_done += 1);
        Ok(())
    }

    fn write_change(&mut self, mut partition: Partition, target: &Arc<Table>) -> Result<(), String> {
        // A replica may miss this change, and keep the value that the change replaces.
        date_no_earlier_than(&mut partition, self.node.clock().now_us() / 1_000_000);
        for piece in split(partition, MUTATION_BYTES_MAX) {
            self.wait_for(IN_FLIGHT_MAX - 1, target)?;
            let size_bytes = self.write(piece, 1, target);
            self.tracker.count(0, size_bytes, false);
        }
        Ok(())
    }

    fn write_table(&mut self, checkpoints: &[Store], source: &Table, target: &Arc<Table>) -> Result<(), String> {
        let TableRef { id, incarnation } = target.table;
        let recorded = Some(self.record.progress_of(target)).filter(|table| table.ranges.is_empty());
        let mut table = recorded.unwrap_or_else(|| TableProgress::new(incarnation));
        self.tracker.count(table.partitions, table.bytes, false);
        let (mut reader, mut walk) = (TableReader::new(checkpoints, source)?, TableWalk::whole(table.position()));
        if !self.record.is_timed {
            reader.add_locked_parts(source)?;
        }
        let mut recorded_at = None::<Instant>;
        let (earlier_bytes, first_token) = (table.bytes, table.position().map_or(Token::MIN, |at| at.token).0 as f64);
        self.tracker.begin_stage("writing", 0);
        while !table.is_done {
            let position = walk.position().cloned();
            let page = walk
                .next_page(|after| reader.page(after))
                .map_err(|error| format!("the snapshot cannot be read: {error}"))?;
            for partition in page {
                let is_new = position.as_ref().is_none_or(|previous| previous.key != partition.key);
                let mut size_bytes = 0;
                for piece in split(partition, MUTATION_BYTES_MAX) {
                    self.wait_for(IN_FLIGHT_MAX - 1, target)?;
                    size_bytes += self.write(piece, 1, target);
                }
                table.partitions += u64::from(is_new);
                table.bytes += size_bytes;
                self.tracker.count(u64::from(is_new), size_bytes, false);
            }
            table.advance_to(walk.position());
            let token = walk.position().map_or(Token::MAX, |at| at.token).0 as f64;
            let share = (token - first_token) / (Token::MAX.0 as f64 - first_token);
            self.tracker.estimate_stage(table.bytes - earlier_bytes, share);
            if table.is_done || recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL) {
                self.wait_for(0, target)?;
                self.record.tables.insert(id.0, table.clone());
                self.record.save(self.store)?;
                recorded_at = Some(Instant::now());
            }
        }
        Ok(())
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

/// Whether no checkpoint has anything of a partition.
fn is_absent(checkpoints: &[Store], table: &Table, partition: &Partition) -> Result<bool, String> {
    let target = ReadTarget::Partition { token: partition.token, key: partition.key.clone() };
    let command = ReadCommand { target, row_limit: 1, ..full_scan(table.table, table.has_clustering()) };
    for checkpoint in checkpoints {
        let found = checkpoint.read(&command).map_err(|error| format!("the snapshot cannot be read: {error}"))?;
        if !found.partitions.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the coordinator has refused a write because of `max_mutation_size`. The protocol has no error code for that.
fn is_too_large(error: &CqlError) -> bool {
    matches!(error, CqlError::Invalid(message) if message.contains("too large for the maximum size"))
}
