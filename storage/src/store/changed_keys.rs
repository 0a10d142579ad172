//! Changed keys: what is written to a token range while it is copied, so that the new replica can get it afterwards without
//! a second copy or a comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use starling_planted::{Bug, is_planted};
use starling_ring::Token;

use crate::engine::Space;
use crate::model::TableRef;

use super::RangeTransfers;

/// Memory for changed keys, in bytes. A range whose keys find no room counts as changed altogether.
const BYTES_MAX: usize = 64 << 20;
/// What a key takes besides its own bytes, about.
const KEY_BYTES: usize = 64;

/// The keys that were written to some ranges since they are tracked.
#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    /// Disjoint ranges, by table and last token.
    ranges: RwLock<BTreeMap<(TableRef, Token), ChangedRange>>,
    /// Whether there are any: each write looks at it.
    is_tracking: AtomicBool,
    size_bytes: AtomicUsize,
}

#[derive(Debug)]
struct ChangedRange {
    /// First token, exclusive; [`Token::MIN`] includes the lowest.
    start: Token,
    /// Keys with their spaces; `None`: there were too many.
    keys: Mutex<Option<BTreeSet<(Space, Bytes)>>>,
    /// Whether no more are noted.
    is_closed: AtomicBool,
}

impl ChangedRange {
    fn contains(&self, token: Token) -> bool {
        self.start < token || self.start == Token::MIN
    }
}

impl ChangedKeys {
    /// Notes a key that is about to be written.
    pub fn note(&self, table: TableRef, token: Token, space: Space, key: &Bytes) {
        if !self.is_tracking.load(Ordering::Relaxed) || is_planted(Bug::ForgetChangedKeys) {
            return;
        }
        let ranges = self.ranges.read();
        let found =
            ranges.range((table, token)..).next().filter(|((of, _), range)| *of == table && range.contains(token));
        let Some((_, range)) = found.filter(|(_, range)| !range.is_closed.load(Ordering::Relaxed)) else { return };
        let mut noted = range.keys.lock();
        let Some(keys) = noted.as_mut() else { return };
        if !keys.insert((space, key.clone())) {
            return;
        }
        let key_bytes = key.len() + KEY_BYTES;
        if self.size_bytes.fetch_add(key_bytes, Ordering::Relaxed) + key_bytes > BYTES_MAX {
            self.size_bytes.fetch_sub(size_bytes(keys), Ordering::Relaxed);
            *noted = None;
        }
    }

    /// The next changed keys of a space from `first` to before `last`, at most `count_max`; `None` if it is not known which
    /// they are.
    pub fn next(
        &self,
        table: TableRef,
        (start, end): (Token, Token),
        space: Space,
        (first, last): (&[u8], &[u8]),
        count_max: usize,
    ) -> Option<Vec<Bytes>> {
        let ranges = self.ranges.read();
        let (_, range) =
            ranges.range((table, end)..).next().filter(|((of, _), range)| *of == table && range.start <= start)?;
        let keys = range.keys.lock();
        let from = (space, Bytes::copy_from_slice(first));
        let next = keys.as_ref()?.range(from..).take_while(|(of, key)| *of == space && **key < *last);
        Some(next.take(count_max).map(|(_, key)| key.clone()).collect())
    }

    /// Whether keys of all these tokens are noted.
    fn is_open(&self, table: TableRef, (start, end): (Token, Token)) -> bool {
        let ranges = self.ranges.read();
        let next = ranges.range((table, end)..).next();
        next.is_some_and(|((of, _), range)| {
            *of == table && range.start <= start && !range.is_closed.load(Ordering::Relaxed)
        })
    }

    /// All of these tokens may have changed.
    pub fn note_all(&self, table: TableRef, (start, end): (Token, Token)) {
        let ranges = self.ranges.read();
        let later = ranges.range((table, start)..).take_while(|((of, _), range)| *of == table && range.start < end);
        for (_, range) in later {
            if let Some(keys) = range.keys.lock().take() {
                self.size_bytes.fetch_sub(size_bytes(&keys), Ordering::Relaxed);
            }
        }
    }

    /// Forgets those of the ranges with keys in `among` for which `is_kept` does not hold.
    fn retain(
        &self,
        among: impl RangeBounds<(TableRef, Token)>,
        mut is_kept: impl FnMut(TableRef, Token, Token) -> bool,
    ) {
        let mut ranges = self.ranges.write();
        for (_, range) in ranges.extract_if(among, |(table, end), range| !is_kept(*table, range.start, *end)) {
            self.size_bytes.fetch_sub(range.keys.into_inner().as_ref().map_or(0, size_bytes), Ordering::Relaxed);
        }
        self.is_tracking.store(!ranges.is_empty(), Ordering::Relaxed);
    }
}

fn size_bytes(keys: &BTreeSet<(Space, Bytes)>) -> usize {
    keys.iter().map(|(_, key)| key.len() + KEY_BYTES).sum()
}

impl RangeTransfers {
    /// Notes from now on which keys of the tokens `start < token <= end` of a table are written, for
    /// [`Streamed::Changed`](super::stream::Streamed::Changed). What is written before is in every later snapshot.
    pub fn track_changes(&self, table: TableRef, (start, end): (Token, Token)) {
        // No write may be on its way that is not noted.
        let _guards = self.shared.shards.lock_all();
        if self.changed_keys().is_open(table, (start, end)) {
            return;
        }
        self.changed_keys().retain((table, start)..=(table, Token::MAX), |_, from, to| to <= start || end <= from);
        let range = ChangedRange { start, keys: Mutex::new(Some(BTreeSet::new())), is_closed: AtomicBool::new(false) };
        self.changed_keys().ranges.write().insert((table, end), range);
        self.changed_keys().is_tracking.store(true, Ordering::Relaxed);
    }

    /// Notes no more keys of a range: what is written from now on needs no copy.
    pub fn close_changes(&self, table: TableRef, (start, end): (Token, Token)) {
        let ranges = self.changed_keys().ranges.read();
        // Of a longer one another part may still be copied.
        let closed = ranges.get(&(table, end)).filter(|range| range.start == start);
        closed.iter().for_each(|range| range.is_closed.store(true, Ordering::Relaxed));
    }

    /// Forgets the changed keys of all ranges but those for which `is_kept` holds, by table, first and last token.
    pub fn forget_changes(&self, is_kept: impl FnMut(TableRef, Token, Token) -> bool) {
        if self.changed_keys().is_tracking.load(Ordering::Relaxed) {
            self.changed_keys().retain(.., is_kept);
        }
    }

    /// Memory taken by changed keys, in bytes.
    pub fn changed_keys_bytes(&self) -> usize {
        self.changed_keys().size_bytes.load(Ordering::Relaxed)
    }
}
