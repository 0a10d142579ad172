//! Knows for which new replicas the store's changed keys are complete.
//!
//! The store has one set of changed keys for a range. After a restart, the copy of a second new replica begins a new set. That set lacks
//! the writes that the first new replica has missed since its own copy.

use std::collections::BTreeMap;

use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::store::Store;

/// The tokens `start < token <= end`.
type Range = (Token, Token);

/// The ranges that the store tracks, by table and last token. They are disjoint.
#[derive(Default)]
pub(super) struct Tracking(BTreeMap<(TableRef, Token), Tracked>);

struct Tracked {
    start: Token,
    is_closed: bool,
    /// The copies that have begun since the tracking began.
    copies: Vec<(HostId, Range)>,
}

impl Tracked {
    fn has_copy(&self, host: HostId, (start, end): Range) -> bool {
        self.copies.iter().any(|(to, copied)| *to == host && copied.0 <= start && end <= copied.1)
    }
}

impl Tracking {
    /// Call this before the first block of a full copy is read.
    pub fn begin_copy(&mut self, store: &Store, to: HostId, table: TableRef, range: Range) {
        match self.covering(table, range).filter(|tracked| !tracked.is_closed) {
            Some(tracked) if tracked.has_copy(to, range) => {}
            Some(tracked) => tracked.copies.push((to, range)),
            None => {
                // The store replaces the same ranges.
                let later = (table, range.0)..=(table, Token::MAX);
                self.0.extract_if(later, |(_, end), tracked| range.0 < *end && tracked.start < range.1).for_each(drop);
                self.0
                    .insert((table, range.1), Tracked { start: range.0, is_closed: false, copies: vec![(to, range)] });
                store.range_transfers().track_changes(table, range);
            }
        }
    }

    /// Call this before changes are read. It forgets the keys if they are incomplete for that replica, so that all keys count as changed.
    pub fn before_changes(&mut self, store: &Store, to: HostId, table: TableRef, range: Range) {
        if self.covering(table, range).is_some_and(|tracked| !tracked.has_copy(to, range)) {
            self.retain(store, |of, start, end| of != table || end < range.1 || range.0 < start);
        }
    }

    /// Tracks no further writes to a range.
    pub fn close(&mut self, store: &Store, table: TableRef, range: Range) {
        if let Some(tracked) = self.0.get_mut(&(table, range.1)).filter(|tracked| tracked.start == range.0) {
            tracked.is_closed = true;
            store.range_transfers().close_changes(table, range);
        }
    }

    /// Forgets all other ranges. `is_kept` gets a table, a first token and a last token.
    pub fn retain(&mut self, store: &Store, is_kept: impl Fn(TableRef, Token, Token) -> bool) {
        self.0.retain(|(table, end), tracked| is_kept(*table, tracked.start, *end));
        store.range_transfers().forget_changes(|table, _, end| self.0.contains_key(&(table, end)));
    }

    fn covering(&mut self, table: TableRef, (start, end): Range) -> Option<&mut Tracked> {
        let ((of, _), tracked) = self.0.range_mut((table, end)..).next()?;
        (*of == table && tracked.start <= start).then_some(tracked)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use starling_storage::committer::Write;
    use starling_storage::engine::Durability;
    use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
    use starling_storage::model::{Marker, Mutation, Partition, Row, TableId};
    use starling_storage::store::StoreSettings;
    use starling_storage::store::stream::{StreamPosition, Streamed};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_replica_whose_copy_is_older_than_the_tracking_gets_all_keys() {
        let store =
            Store::open(Arc::new(MemoryEngine::new(MemorySettings::default())), StoreSettings::default()).unwrap();
        let (table, range) = (TableRef { id: TableId(1), incarnation: 0 }, (Token(0), Token(9)));
        let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
        let partition =
            Partition { rows: vec![(Bytes::new(), row)], ..Partition::empty(Token(5), Bytes::from_static(b"missed")) };
        store
            .commit_each([Write::Apply(Mutation { table, issue_stamp: 1, partition })].iter(), Durability::NoSync)
            .unwrap();

        let (mut tracking, [old, second, third]) =
            (Tracking::default(), [1, 2, 3].map(|number| HostId(Uuid::from_u128(number))));
        [second, third].into_iter().for_each(|to| tracking.begin_copy(&store, to, table, range));
        let gets_row = [second, third, old].map(|to| {
            tracking.before_changes(&store, to, table, range);
            let block = store.range_transfers().stream_block(
                table,
                range,
                &StreamPosition::default(),
                Streamed::Changed,
                1 << 20,
            );
            block.unwrap().entries.windows(6).any(|bytes| bytes == b"missed")
        });
        assert_eq!(gets_row, [false, false, true]);
    }
}
