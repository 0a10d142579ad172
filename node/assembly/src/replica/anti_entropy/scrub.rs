//! Finds data that changed on disk without a write: hashes all rows again and checks them against the Merkle trees.
//!
//! A verification does this for the tables that an operator names. A scrub does it slowly for all tables, every
//! `scrub_interval`. Verifications also check the tables' secondary indexes.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_catalog::schema::TableRole;
use starling_message::SyncAsk;
use starling_storage::engine::Durability;
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::StoreError;
use starling_storage::trees::Interval;

use super::repair::notify_all;
use super::tick::Tick;
use crate::replica::indexing::IndexVerifier;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// Key of the time at which the last scrub began, in milliseconds since 1970.
/// The time is a u64, big-endian.
const LAST_SCRUB_KEY: &[u8] = b"sync/scrubbed";
/// Key of the scrub's cursor: table, incarnation and position. The scrub resumes there after a restart.
const CURSOR_KEY: &[u8] = b"sync/scrub";
/// Time between two writes of the cursor, in microseconds.
const SAVE_CURSOR_US: u64 = 60_000_000;

/// The tables that an operator wants verified. The first table is the one being verified.
#[derive(Default)]
pub(crate) struct VerifyQueue(Mutex<VecDeque<TableRef>>);

impl VerifyQueue {
    /// Queues tables that are not waiting yet. The first table is already partly verified, so it can be queued again.
    pub fn extend(&self, tables: impl Iterator<Item = TableRef>) {
        let mut queue = self.0.lock();
        for table in tables {
            if !queue.iter().skip(1).any(|queued| *queued == table) {
                queue.push_back(table);
            }
        }
    }

    pub fn len(&self) -> usize {
        self.0.lock().len()
    }

    fn first(&self) -> Option<TableRef> {
        self.0.lock().front().copied()
    }

    fn finish(&self, table: TableRef) {
        let finished = self.0.lock().pop_front();
        debug_assert_eq!(finished, Some(table), "only the job removes tables from the queue");
    }
}

/// The progress of the verification and of the scrub.
#[derive(Debug, Default)]
pub(crate) struct Scrubber {
    /// The position in the first table of the [`VerifyQueue`].
    verify_cursor: Option<Cursor>,
    /// Checks the indexes of that table, once its rows are done.
    index_verifier: Option<IndexVerifier>,
    /// The position of the scrub in flight.
    scrub_cursor: Option<Cursor>,
    /// The tables that this scrub has not begun yet.
    tables_left: VecDeque<TableRef>,
    /// When the last scrub began, in milliseconds since 1970; `None` until it is read from the store.
    last_scrub_ms: Option<u64>,
    /// Monotonic time at which the scrub's cursor was last stored, in microseconds.
    cursor_saved_us: u64,
}

/// The position up to which a table has been checked.
#[derive(Clone, Debug)]
struct Cursor {
    table: TableRef,
    at: Bytes,
}

impl Cursor {
    fn start_of(table: TableRef) -> Self {
        Cursor { table, at: Bytes::new() }
    }

    fn encode(&self) -> Vec<u8> {
        [&self.table.id.0.to_be_bytes(), &self.table.incarnation.to_be_bytes(), self.at.as_ref()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, rest) = bytes.split_first_chunk()?;
        let (incarnation, at) = rest.split_first_chunk()?;
        let table = TableRef { id: TableId(u32::from_be_bytes(*id)), incarnation: u32::from_be_bytes(*incarnation) };
        Some(Cursor { table, at: Bytes::copy_from_slice(at) })
    }
}

impl Scrubber {
    /// Continues a requested verification. Returns whether there was work.
    pub fn verify(&mut self, tick: &mut Tick) -> bool {
        let Some(table) = tick.shared.verify_queue.first() else { return false };
        if self.verify_some(tick, table) {
            tick.shared.verify_queue.finish(table);
        }
        true
    }

    /// Continues the scrub. Returns whether there was work.
    pub fn scrub(&mut self, tick: &mut Tick) -> bool {
        self.begin_scrub_if_due(tick.context, tick.cluster);
        let Some(cursor) = self.scrub_cursor.take().or_else(|| self.next_table()) else { return false };
        if cursor.at.is_empty()
            && tick.cluster.table(cursor.table.id).is_some_and(|table| table.role() == TableRole::ViewEntries)
        {
            tick.context.view_requests.check_share(cursor.table.id);
        }
        let next = check_leaves(tick, cursor);
        self.end_scrub_step(tick.context, next);
        true
    }

    /// Number of tables that the scrub has not finished.
    pub fn tables_left(&self) -> usize {
        self.tables_left.len() + usize::from(self.scrub_cursor.is_some())
    }

    /// Continues the verification of a table. Returns whether it has ended.
    fn verify_some(&mut self, tick: &mut Tick, table: TableRef) -> bool {
        if let Some(verifier) = &mut self.index_verifier {
            let is_done = verifier.step(tick.context).unwrap_or_else(|error| {
                let name = tick.cluster.table_name(table.id);
                tick.fail(format!("verification stopped before the end of the indexes of {name}: {error}"));
                tick.metrics.tables_unverified.fetch_add(1, Ordering::Relaxed);
                true
            });
            self.index_verifier.take_if(|_| is_done);
            return is_done;
        }
        let cursor = self.verify_cursor.take().unwrap_or_else(|| Cursor::start_of(table));
        debug_assert_eq!(cursor.table, table, "the cursor is in the first table of the queue");
        self.verify_cursor = check_leaves(tick, cursor);
        if self.verify_cursor.is_none() {
            self.index_verifier = IndexVerifier::new(tick.cluster, table);
        }
        self.verify_cursor.is_none() && self.index_verifier.is_none()
    }

    fn next_table(&mut self) -> Option<Cursor> {
        self.tables_left.pop_front().map(Cursor::start_of)
    }

    /// Begins the next scrub if it is due, or resumes the scrub that a restart interrupted.
    fn begin_scrub_if_due(&mut self, context: &Context, cluster: &ClusterState) {
        let interval_ms = context.settings.scrub_interval.get().ms;
        if interval_ms == 0 || self.scrub_cursor.is_some() {
            return;
        }
        let tables = || cluster.stored_tables().map(|table| table.table).collect::<BTreeSet<TableRef>>();
        let now_ms = context.wall_ms();
        // A failed write only shifts the time of the next scrub.
        let save_start =
            || _ = context.store.meta().put_all(&[(LAST_SCRUB_KEY, Some(&now_ms.to_be_bytes()))], Durability::NoSync);
        let last_scrub_ms = *self.last_scrub_ms.get_or_insert_with(|| {
            let cursor = context.store.meta().get(CURSOR_KEY).ok().flatten().and_then(|stored| Cursor::decode(&stored));
            if let Some(cursor) = cursor {
                self.tables_left = tables().into_iter().filter(|table| *table > cursor.table).collect();
                self.scrub_cursor = Some(cursor);
            }
            let stored = context.store.meta().get(LAST_SCRUB_KEY).ok().flatten();
            let stored = stored.and_then(|stored| Some(u64::from_be_bytes(stored[..].try_into().ok()?)));
            // A node's first scrub is due one interval from now.
            stored.unwrap_or_else(|| {
                save_start();
                now_ms
            })
        });
        if self.scrub_cursor.is_some() || now_ms < last_scrub_ms.saturating_add(interval_ms) {
            return;
        }
        self.last_scrub_ms = Some(now_ms);
        self.tables_left = tables().into_iter().collect();
        self.scrub_cursor = self.next_table();
        save_start();
    }

    /// Ends a step. The scrub continues at `next`, or else with the next table.
    fn end_scrub_step(&mut self, context: &Context, next: Option<Cursor>) {
        let ended_us = context.now().us;
        self.scrub_cursor = next.or_else(|| self.next_table());
        if self.scrub_cursor.is_none() || ended_us >= self.cursor_saved_us + SAVE_CURSOR_US {
            self.cursor_saved_us = ended_us;
            let cursor = self.scrub_cursor.as_ref().map(Cursor::encode);
            // If the write fails, the scrub resumes at an earlier position after a restart.
            let _ = context.store.meta().put_all(&[(CURSOR_KEY, cursor.as_deref())], Durability::NoSync);
        }
    }
}

/// Checks the next leaves of a table, and starts a repair if their data has changed. Returns where to continue; `None`
/// if the table is done, was dropped or cannot be read.
fn check_leaves(tick: &mut Tick, Cursor { table, at }: Cursor) -> Option<Cursor> {
    let Tick { cluster, context, shared, metrics, began_us, .. } = *tick;
    match context.store.trees().scrub_some(table, &at, context.config.anti_entropy_rows_per_step) {
        Ok(progress) => {
            metrics.rows_verified.fetch_add(progress.rows as u64, Ordering::Relaxed);
            metrics.leaves_altered.fetch_add(progress.changed.len() as u64, Ordering::Relaxed);
            progress.changed.iter().for_each(|leaf| log_altered(cluster, table, leaf));
            if progress.damaged > 0 {
                metrics.leaves_unreadable.fetch_add(progress.damaged as u64, Ordering::Relaxed);
                tracing::error!(?table, places = progress.damaged, "verification skipped data that cannot be read");
                tick.note_error(format!("some data of {} cannot be read", cluster.table_name(table.id)));
            }
            if !progress.changed.is_empty() {
                shared.repairs.schedule_now(began_us, |pair| pair.table == table);
                notify_all(context, cluster, &[table], &SyncAsk::Hurry { age_ms: 0 });
            }
            progress.resume.map(|at| Cursor { table, at })
        }
        Err(StoreError::Refused(_)) => None,
        Err(error) => {
            tick.fail(format!("verification stopped before the end of {}: {error}", cluster.table_name(table.id)));
            metrics.tables_unverified.fetch_add(1, Ordering::Relaxed);
            None
        }
    }
}

fn log_altered(cluster: &ClusterState, table: TableRef, leaf: &Interval) {
    let (first, last) = leaf.tokens();
    tracing::error!(
        table = cluster.table_name(table.id),
        "the data between the tokens {} and {} changed on disk without a write; repairing it with the other replicas",
        first.0,
        last.0
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_round_trips() {
        let table = TableRef { id: TableId(7), incarnation: 3 };
        let cursor = Cursor { table, at: Bytes::from_static(b"somewhere") };
        let decoded = Cursor::decode(&cursor.encode()).map(|decoded| (decoded.table, decoded.at));
        assert_eq!(decoded, Some((cursor.table, cursor.at)));
        assert!(Cursor::decode(b"short").is_none());
    }
}
