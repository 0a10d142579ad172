//! Writes the data of a snapshot's parts to the replicas that are to have it now.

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
use super::parts::Parts;

/// Writes that wait for their acknowledgement, at most. More are faster, and take more from clients. 16 to 1,024.
const OPEN_MAX: usize = 128;
/// Size of what is read at a time, in bytes.
const PAGE_BYTES: u32 = 1 << 20;
/// How often a write is tried, and the pause before it is tried again.
const TRIES: u32 = 40;
const TRY_AGAIN: Duration = Duration::from_millis(500);

/// The writes that are not acknowledged.
#[derive(Default)]
struct Open {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// By number, with how often it was tried.
    waiting: BTreeMap<u64, (Partition, u32)>,
    failed: VecDeque<(Partition, u32, CqlError)>,
}

impl ClientSink for Open {
    fn respond(&self, request: u64, response: ClientResponse) {
        let mut state = self.state.lock();
        if let (Some((partition, tries)), ClientResponse::Error(error)) = (state.waiting.remove(&request), response) {
            state.failed.push_back((partition, tries, error));
        }
        self.changed.notify_one();
    }
}

/// Writes tables, one after the other.
pub(super) struct Writer<'a> {
    node: &'a Arc<Node>,
    restores: &'a Restores,
    open: Arc<Open>,
    next_number: u64,
}

impl<'a> Writer<'a> {
    pub fn new(node: &'a Arc<Node>, restores: &'a Restores) -> Self {
        Writer { node, restores, open: Arc::default(), next_number: 0 }
    }

    /// Writes these tables, each given as it was and as it is now.
    pub fn write_all(mut self, parts: &Parts, tables: &[(Arc<Table>, Arc<Table>)]) -> Result<(), String> {
        for (before, now) in tables {
            self.restores.update(|progress| progress.table = format!("{}.{}", now.keyspace, now.name));
            self.write_table(&parts.stores, before, now)?;
            self.wait_for(0, now)?;
            self.restores.update(|progress| progress.tables_done += 1);
        }
        Ok(())
    }

    fn write_table(&mut self, parts: &[Store], before: &Table, now: &Arc<Table>) -> Result<(), String> {
        let mut command = everything(before.table, before.has_clustering());
        loop {
            let page = read_merged(parts, &command).map_err(|error| format!("the snapshot cannot be read: {error}"))?;
            for partition in page.partitions {
                self.wait_for(OPEN_MAX - 1, now)?;
                self.write(partition, 1, now);
            }
            command.resume = page.truncated_at;
            if command.resume.is_none() {
                return Ok(());
            }
        }
    }

    /// Waits until at most so many writes are open, and tries those again that have failed.
    fn wait_for(&mut self, open_max: usize, table: &Arc<Table>) -> Result<(), String> {
        loop {
            let failed = {
                let mut state = self.open.state.lock();
                while state.waiting.len() > open_max && state.failed.is_empty() {
                    self.open.changed.wait(&mut state);
                }
                state.failed.pop_front()
            };
            let Some((partition, tries, error)) = failed else { return Ok(()) };
            if tries >= TRIES || matches!(error, CqlError::Invalid(_)) {
                return Err(format!("{}.{}: {error}", table.keyspace, table.name));
            }
            tracing::debug!("a write is tried again: {error}");
            std::thread::sleep(TRY_AGAIN);
            self.write(partition, tries + 1, table);
        }
    }

    fn write(&mut self, partition: Partition, tries: u32, table: &Arc<Table>) {
        self.next_number += 1;
        self.open.state.lock().waiting.insert(self.next_number, (partition.clone(), tries));
        let ticket = ClientTicket { sink: self.open.clone(), request: self.next_number };
        let size_bytes = self.node.write_stored(ticket, table, partition) as u64;
        self.restores.update(|progress| {
            progress.partitions += u64::from(tries == 1);
            progress.bytes += if tries == 1 { size_bytes } else { 0 };
        });
    }
}

/// The first page of a table.
fn everything(table: TableRef, has_clustering: bool) -> ReadCommand {
    ReadCommand {
        table,
        has_clustering,
        // Deletions of any age, as another part may have what they delete.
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

/// What all parts have together. Merged before it is written: a deletion that only one of them has may be old enough to be
/// purged at once, and would then not meet what another one brings.
fn read_merged(parts: &[Store], command: &ReadCommand) -> Result<ReadResult, StoreError> {
    let pages = parts.iter().map(|part| part.read(command)).collect::<Result<Vec<_>, _>>()?;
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

    fn part(row: Row) -> Store {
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
    fn what_one_part_has_deleted_no_other_brings_back() {
        let marker = Some(Marker { timestamp_us: 1, expiry: None });
        let written = part(Row { marker, deletion: None, columns: Vec::new() });
        let deletion = Some(Deletion { timestamp_us: 2, local_deletion_time_s: 1, issue_stamp: 0 });
        let deleted = part(Row { marker: None, deletion, columns: Vec::new() });
        let page = read_merged(&[deleted, written], &everything(TABLE, false)).expect("it is there");
        let [partition] = &page.partitions[..] else { panic!("{page:?}") };
        assert_eq!(
            partition.rows.iter().map(|(_, row)| (row.marker, row.deletion)).collect::<Vec<_>>(),
            [(None, deletion)]
        );
    }
}
