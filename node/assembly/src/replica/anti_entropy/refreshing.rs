//! Hashes a table with a journal after most of it was written, as by a bulk load. Repair does not need that. But the scrub can tell
//! that a row has changed on this node's disk only if the row's leaf was hashed before.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_storage::model::TableRef;
use starling_storage::store::{Store, StoreError};
use starling_storage::trees::{Interval, Journal};

use super::journals::unless_gone;

/// A step reads this many bytes.
const STEP_BYTES: usize = 1 << 20;
/// A refresh with at most this budget takes one step, before the repair session that has begun it.
const AT_ONCE_BYTES_MAX: usize = 8 << 20;

/// The refreshes in flight.
#[derive(Default)]
pub(crate) struct Refreshes(BTreeMap<TableRef, Refresh>);

struct Refresh {
    from: Bytes,
    budget_bytes: usize,
    /// The end of the table's journal. The refresh is given up at the next write, because writes would make its leaves stale again.
    journal_end: u64,
}

impl Refreshes {
    /// Begins to hash a table, if enough of it was written.
    pub fn begin(&mut self, table: TableRef, journal: &Journal<'_>) -> Result<(), StoreError> {
        let budget_bytes = journal.refresh_budget_bytes();
        let mut refresh = Refresh { from: Bytes::new(), budget_bytes, journal_end: journal.offsets().end };
        if budget_bytes > AT_ONCE_BYTES_MAX {
            self.0.entry(table).or_insert(refresh);
        } else if budget_bytes > 0 && !self.0.contains_key(&table) {
            refresh.step(journal, budget_bytes)?;
        }
        Ok(())
    }

    /// Hashes the next rows. Returns whether there was work.
    pub fn step(&mut self, store: &Store) -> Result<bool, StoreError> {
        let Some((table, mut refresh)) = self.0.pop_first() else { return Ok(false) };
        let journal = store.trees().journal(table).filter(|journal| journal.offsets().end == refresh.journal_end);
        if journal.map_or(Ok(false), |journal| unless_gone(refresh.step(&journal, STEP_BYTES)))? {
            self.0.insert(table, refresh);
        }
        Ok(true)
    }
}

impl Refresh {
    /// Returns whether more is left.
    fn step(&mut self, journal: &Journal<'_>, step_bytes: usize) -> Result<bool, StoreError> {
        journal.invalidate_leaves()?;
        let mut left_bytes = step_bytes;
        (self.from, _) = journal.refresh(&Interval { start: self.from.clone(), ..Interval::ALL }, &mut left_bytes)?;
        let spent_bytes = if self.from.is_empty() { self.budget_bytes } else { step_bytes.min(self.budget_bytes) };
        journal.spend_refresh_budget(spent_bytes);
        self.budget_bytes -= spent_bytes;
        Ok(self.budget_bytes > 0)
    }
}
