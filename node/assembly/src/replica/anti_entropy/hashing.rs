//! Brings the Merkle trees up to date before repair compares them: hashes the dirty leaves, one table at a time. A table with a
//! journal needs no such pass.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_planted::{Bug, is_planted};
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;
use starling_storage::trees::TreeRehash;

use super::Effort;
use super::refreshing::Refreshes;
use super::replicas::shared_ranges;
use super::tick::Tick;

/// Which tables need hashing, and how fresh each table's tree is. Times are monotonic microseconds.
#[derive(Default)]
pub(crate) struct Hasher {
    /// The pass in flight, and when it began.
    pass: Option<(TreeRehash, u64)>,
    /// Tables that wait for a pass.
    queue: VecDeque<TableRef>,
    /// When the last complete pass over each table began.
    hashed_us: BTreeMap<TableRef, u64>,
    /// For each table with moving ranges: the last change of its replicas, and when this node noticed that change.
    replicas_changed: BTreeMap<TableRef, (LogPosition, u64)>,
    /// Whether a peer's purge horizon was adopted that is ahead of this node's clock.
    has_adopted_future: bool,
    refreshes: Refreshes,
}

impl Hasher {
    /// Queues a table for hashing, unless it is queued or being hashed.
    pub fn enqueue(&mut self, table: TableRef) {
        let is_in_flight = self.pass.as_ref().is_some_and(|(pass, _)| pass.table() == table);
        if !is_in_flight && !self.queue.contains(&table) {
            self.queue.push_back(table);
        }
    }

    pub fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Prepares a table for a session that covers all writes up to `since_us`. Returns whether the session can begin.
    pub fn prepare(&mut self, tick: &Tick, table: TableRef, since_us: u64) -> Result<bool, StoreError> {
        let trees = tick.context.store.trees();
        tick.context.store.check_table(table)?;
        if let Some(journal) = trees.journal(table) {
            if is_planted(Bug::HashByTheClock) {
                trees.raise_purge_horizon(table, tick.context.wall_s())?;
            }
            return self.refreshes.begin(table, &journal).map(|()| true);
        }
        let is_hashed = self.is_hashed_since(table, since_us);
        if !is_hashed {
            self.enqueue(table);
        }
        Ok(is_hashed)
    }

    /// Whether the table's tree covers all writes up to `since_us`. If the table's replicas changed later, the tree
    /// must cover all writes up to that change, because the new replicas were not sent those writes.
    fn is_hashed_since(&self, table: TableRef, since_us: u64) -> bool {
        let changed_us = self.replicas_changed.get(&table).map_or(0, |(_, changed_us)| *changed_us);
        self.hashed_us.get(&table).is_some_and(|began_us| *began_us >= since_us.max(changed_us))
    }

    /// Raises a table's purge horizon to a peer's horizon. The table then needs another pass.
    pub fn raise_horizon(&mut self, tick: &Tick, table: TableRef, purge_before_s: i64) -> Result<(), StoreError> {
        tick.context.store.trees().raise_purge_horizon(table, purge_before_s)?;
        self.hashed_us.remove(&table);
        self.has_adopted_future |= purge_before_s > tick.context.wall_s();
        Ok(())
    }

    /// Whether a peer's purge horizon was adopted since the last call that was ahead of this node's clock. A node does that while
    /// most other clocks are ahead of its own.
    pub fn take_adopted_future(&mut self) -> bool {
        std::mem::take(&mut self.has_adopted_future)
    }

    /// Forgets a table's purge horizon, and all that was hashed at that horizon.
    pub fn forget_horizon(&mut self, tick: &Tick, table: TableRef) -> Result<(), StoreError> {
        let _no_purge = tick.context.purging.lock();
        self.pass.take_if(|(pass, _)| pass.table() == table);
        self.hashed_us.remove(&table);
        tick.context.store.purger().forget_horizon(table)
    }

    /// Forgets dropped tables, and records when the replicas of tables with moving ranges changed.
    pub fn follow_cluster_state(&mut self, tick: &Tick) {
        self.hashed_us.retain(|table, _| tick.context.store.check_table(*table).is_ok());
        let moving = tick.cluster.stored_tables().filter_map(|table| {
            let ranges = tick.cluster.table_ranges(table.table.id).filter(|ranges| ranges.is_moving())?;
            Some((table.table, ranges.history.last_change()))
        });
        let known = std::mem::take(&mut self.replicas_changed);
        self.replicas_changed = moving
            .map(|(table, changed_at)| {
                let before = known.get(&table).filter(|(before, _)| *before == changed_at);
                (table, before.copied().unwrap_or((changed_at, tick.began_us)))
            })
            .collect();
    }

    /// Hashes the next rows. Returns whether there was work.
    pub fn step(&mut self, tick: &mut Tick) -> bool {
        let Tick { cluster, context, shared, metrics, .. } = *tick;
        let trees = context.store.trees();
        self.pass.take_if(|(pass, _)| trees.journal(pass.table()).is_some());
        self.queue.retain(|table| trees.journal(*table).is_none());
        if self.pass.is_none() {
            let Some(table) = self.queue.pop_front() else {
                return self.refreshes.step(&context.store).unwrap_or_else(|error| self.abort_pass(tick, &error));
            };
            if is_planted(Bug::HashByTheClock) {
                let _ = trees.raise_purge_horizon(table, context.wall_s());
            }
            let ranges =
                cluster.table_ranges(table.id).map(|ranges| shared_ranges(cluster, ranges, cluster.local_index));
            match trees.begin_rehash(table, &ranges.unwrap_or_default()) {
                Ok(Some(pass)) => self.pass = Some((pass, tick.began_us)),
                Ok(None) => {
                    self.hashed_us.insert(table, tick.began_us);
                    return true;
                }
                Err(error) => return self.abort_pass(tick, &error),
            }
        }
        let (pass, began_us) = self.pass.as_mut().expect("a pass was in flight, or has just begun");
        let began = Effort::now(context);
        match trees.rehash_some(pass, context.config.anti_entropy_rows_per_step) {
            Ok(progress) => {
                let table = pass.table();
                shared.repairs.add_effort(table, pass.range_start(), Effort::now(context).since(began));
                metrics.rows_hashed.fetch_add(progress.rows as u64, Ordering::Relaxed);
                metrics.leaves_hashed.fetch_add(progress.leaves as u64, Ordering::Relaxed);
                if progress.damaged > 0 {
                    tracing::error!(?table, places = progress.damaged, "hashing skipped data that cannot be read");
                }
                if progress.is_done {
                    self.hashed_us.insert(table, *began_us);
                    self.pass = None;
                }
                true
            }
            Err(error) => self.abort_pass(tick, &error),
        }
    }

    /// Gives up the pass. Its dirty marks stay, so the next pass does the rest. Returns false: no work was done.
    fn abort_pass(&mut self, tick: &mut Tick, error: &StoreError) -> bool {
        self.pass = None;
        if !matches!(error, StoreError::Refused(_)) {
            tick.fail(format!("cannot hash a table: {error}"));
        }
        false
    }
}
