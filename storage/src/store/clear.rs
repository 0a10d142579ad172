//! Deletes the data of token ranges that this node is no replica of any more.

use bytes::Bytes;
use starling_ring::Token;

use crate::engine::{Batch, Direction, Durability, Space};
use crate::key;
use crate::model::TableRef;
use crate::trees::{Interval, mark_changed};

use super::locked_shard::LockedShard;
use super::reclaim_queue::{Kind, Request};
use super::{Store, StoreError};

impl Store {
    /// Whether there is anything in the tokens `start < token <= end` of a table, deletions included.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub fn has_data_in(&self, table: TableRef, start: Token, end: Token) -> Result<bool, StoreError> {
        let (first, last) = key::token_range(table, start, end);
        let snapshot = self.engine.snapshot()?;
        for space in [Space::Rows, Space::Headers] {
            if snapshot.cursor(space, &first, &last, Direction::Forward)?.advance()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes everything in the tokens `start < token <= end` of tables, in one atomic batch. Its size does not depend on
    /// how much data there is. The disk space is queued to be [reclaimed](Store::reclaim_queued).
    ///
    /// # Errors
    /// If the disk fails.
    pub fn clear_ranges(&self, ranges: &[(TableRef, Token, Token)]) -> Result<(), StoreError> {
        if ranges.is_empty() {
            return Ok(());
        }
        // A joining node clears many ranges that are empty.
        let used = ranges.iter().filter(|(table, start, end)| {
            self.engine.has_files() && self.has_data_in(*table, *start, *end) != Ok(false)
        });
        let requests: Vec<_> =
            used.map(|&(table, start, end)| Request { kind: Kind::Cleared, table, start, end }).collect();
        let mut cleared: Vec<TableRef> = match self.engine.has_files() {
            true => requests.iter().map(|request| request.table).collect(),
            false => ranges.iter().map(|(table, ..)| *table).collect(),
        };
        cleared.dedup();
        let mut guards = self.lock_shards(u64::MAX);
        guards.iter_mut().for_each(LockedShard::touch_all);
        self.write_and_reclaim(self.range_deletion(ranges), &requests, Durability::Sync)?;
        cleared.into_iter().for_each(|table| self.request_full_sweep(table));
        Ok(())
    }

    /// The batch that deletes token ranges. The caller must hold all shard locks until it is written.
    pub(super) fn range_deletion(&self, ranges: &[(TableRef, Token, Token)]) -> Batch {
        let mut batch = Batch::new();
        for (table, start, end) in ranges {
            let (first, last) = key::token_range(*table, *start, *end);
            for space in [Space::Rows, Space::Headers] {
                batch.delete_range(space, Bytes::from(first.clone()), Bytes::from(last.clone()));
            }
            mark_changed(&mut batch, &self.marks, *table, &Interval::of_tokens(*start, *end));
        }
        batch
    }
}
