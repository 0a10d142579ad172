//! Sends restored data through the write path: replayed changes, and the tables that the replicas cannot ingest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use starling_assembly::Node;
use starling_assembly::restore::{TableReader, full_scan};
use starling_catalog::schema::Table;
use starling_ring::Token;
use starling_storage::expiry::date_no_earlier_than;
use starling_storage::model::{Partition, ReadCommand, ReadTarget, TableRef};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::new_partitions::NewPartitions;
use super::progress::Tracker;
use super::resume::{RECORD_INTERVAL, TableProgress, Unfinished};
use super::until::Rewind;
use super::write_queue::WriteQueue;
use super::{Failures, TablePair};

/// Writes tables, one after the other.
pub(super) struct Writer<'a> {
    node: &'a Node,
    /// This node's store, in which the progress is recorded.
    store: &'a Store,
    tracker: &'a Tracker,
    record: Unfinished,
}

impl<'a> Writer<'a> {
    pub fn new(node: &'a Node, store: &'a Store, tracker: &'a Tracker, record: Unfinished) -> Self {
        Writer { node, store, tracker, record }
    }

    /// Writes these tables. If a table fails, the later tables are still written.
    pub fn write_all(mut self, checkpoints: &[Store], tables: &[TablePair]) -> Failures {
        let mut failures = Failures::new();
        for (source, target) in tables {
            self.tracker.update(|progress| progress.table = format!("{}.{}", target.keyspace, target.name));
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
        self,
        checkpoints: &[Store],
        rewind: &Rewind,
        target: &Arc<Table>,
        mut new: NewPartitions,
    ) -> Result<(), String> {
        self.tracker.update(|progress| {
            (progress.table, progress.tables_done) = (format!("{}.{}", target.keyspace, target.name), 0)
        });
        let (mut changes, mut queue) = (0u64, self.queue_of(target));
        let saved = if rewind.point.is_truncated { &[] } else { checkpoints };
        rewind.point.replay(&rewind.log, |partition| {
            changes += 1;
            new.add(partition.token, || is_absent(saved, &rewind.source, &partition))?;
            self.write_change(partition, &mut queue)
        })?;
        queue.flush()?;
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
        self,
        checkpoints: &[Store],
        rewind: &Rewind,
        target: &Arc<Table>,
        stamps: &BTreeSet<u64>,
    ) -> Result<(), String> {
        let (now_s, mut last_key) = (self.node.clock().now_us() / 1_000_000, None);
        let mut queue = self.queue_of(target);
        rewind.point.undo((checkpoints, &rewind.log), (target, now_s), stamps, |partition| {
            self.tracker.count(
                last_key.replace(partition.key.clone()).is_none_or(|last| last != partition.key).into(),
                0,
                false,
            );
            self.write_change(partition, &mut queue)
        })?;
        last_key
            .ok_or("that write has deleted nothing that is missing now, or another deletion covers the same data")?;
        queue.flush()?;
        self.tracker.update(|progress| progress.tables_done += 1);
        Ok(())
    }

    fn queue_of(&self, table: &Arc<Table>) -> WriteQueue<'a> {
        let (node, table) = (self.node, table.clone());
        WriteQueue::new(move |ticket, partition| node.write_stored(ticket, &table, partition))
    }

    fn write_change(&self, mut partition: Partition, queue: &mut WriteQueue<'_>) -> Result<(), String> {
        // A replica may miss this change, and keep the value that the change replaces.
        date_no_earlier_than(&mut partition, self.node.clock().now_us() / 1_000_000);
        self.tracker.count(0, queue.write(partition)?, false);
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
        let (mut recorded_at, mut queue) = (None::<Instant>, self.queue_of(target));
        let (earlier_bytes, first_token) = (table.bytes, table.position().map_or(Token::MIN, |at| at.token).0 as f64);
        self.tracker.begin_stage("writing", 0);
        while !table.is_done {
            let position = walk.position().cloned();
            let page = walk
                .next_page(|after| reader.page(after))
                .map_err(|error| format!("the snapshot cannot be read: {error}"))?;
            for partition in page {
                let is_new = position.as_ref().is_none_or(|previous| previous.key != partition.key);
                let size_bytes = queue.write(partition)?;
                table.partitions += u64::from(is_new);
                table.bytes += size_bytes;
                self.tracker.count(u64::from(is_new), size_bytes, false);
            }
            table.advance_to(walk.position());
            let token = walk.position().map_or(Token::MAX, |at| at.token).0 as f64;
            let share = (token - first_token) / (Token::MAX.0 as f64 - first_token);
            self.tracker.estimate_stage(table.bytes - earlier_bytes, share);
            if table.is_done || recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL) {
                queue.flush()?;
                self.record.tables.insert(id.0, table.clone());
                self.record.save(self.store)?;
                recorded_at = Some(Instant::now());
            }
        }
        Ok(())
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
