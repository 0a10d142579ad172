//! Changed keys: what is written to a token range while it is copied, so that the new replica can get it afterwards without
//! a second copy or a comparison. The source keeps the keys and their [sums](super::write_sums), and the new replica only the sums.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use starling_model::key;
use starling_model::model::TableRef;
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::Token;

use super::stream::{RangeTransfers, STREAMED};
use super::write_sums::WriteSums;
use crate::engine::{Batch, Durability, Engine, EngineError, Snapshot, Space};

/// Memory for changed keys, in bytes. Further keys are *spilled*: they are stored together with their writes.
const BYTES_MAX: usize = 64 << 20;
/// The start of a spilled key among the metadata. Its space and the changed key follow.
/// The space is `00` for a header or `01` for a row. The value is empty, and the next start deletes the key.
const SPILLED: &[u8] = b"sync/changed/";
/// What a key takes besides its own bytes, about.
const KEY_BYTES: usize = 64;
/// Maximum number of ranges with sums, which take 16 KiB each. All changed keys of further ranges are compared.
const SUMMED_RANGES_MAX: usize = 2_048;

/// The keys that were written to some ranges since they are tracked.
#[derive(Debug, Default)]
pub(crate) struct ChangedKeys {
    /// Disjoint ranges, by table and last token.
    ranges: RwLock<BTreeMap<(TableRef, Token), ChangedRange>>,
    /// Whether there are any: each write looks at it.
    is_tracking: AtomicBool,
    size_bytes: AtomicUsize,
    summed_ranges: AtomicUsize,
}

#[derive(Debug)]
struct ChangedRange {
    /// First token, exclusive; [`Token::MIN`] includes the lowest.
    start: Token,
    /// Keys with their spaces; `None`: any key may have changed.
    keys: Mutex<Option<BTreeSet<(Space, Bytes)>>>,
    /// Whether no more are noted.
    is_closed: AtomicBool,
    has_spilled: AtomicBool,
    sums: Mutex<Summed>,
}

#[derive(Debug)]
enum Summed {
    Nothing,
    Writes(WriteSums),
    Unknown,
}

impl ChangedRange {
    fn new(start: Token, keys: Option<BTreeSet<(Space, Bytes)>>) -> Self {
        let (keys, sums) = (Mutex::new(keys), Mutex::new(Summed::Nothing));
        ChangedRange { start, keys, is_closed: false.into(), has_spilled: false.into(), sums }
    }

    fn contains(&self, token: Token) -> bool {
        self.start < token || self.start == Token::MIN
    }
}

impl ChangedKeys {
    /// Notes a fragment that is about to be written with this batch.
    #[inline]
    pub fn note(&self, place: (TableRef, Token), space: Space, entry: (&Bytes, &[u8]), batch: &mut Batch) {
        if self.is_tracking.load(Ordering::Relaxed) && !is_planted(Bug::ForgetChangedKeys) {
            self.note_if_tracked(place, space, entry, batch);
        }
    }

    fn note_if_tracked(
        &self,
        (table, token): (TableRef, Token),
        space: Space,
        (key, fragment): (&Bytes, &[u8]),
        batch: &mut Batch,
    ) {
        let ranges = self.ranges.read();
        let found =
            ranges.range((table, token)..).next().filter(|((of, _), range)| *of == table && range.contains(token));
        let Some((_, range)) = found.filter(|(_, range)| !range.is_closed.load(Ordering::Relaxed)) else { return };
        self.add_to_sums(range, key, fragment);
        let mut noted = range.keys.lock();
        let Some(keys) = noted.as_mut() else { return };
        if self.size_bytes.load(Ordering::Relaxed) >= limit(Limit::RepairBytes, BYTES_MAX) {
            range.has_spilled.store(true, Ordering::Relaxed);
            batch.put(Space::Meta, spilled_key(space, key), Bytes::new());
        } else if keys.insert((space, key.clone())) {
            self.size_bytes.fetch_add(key.len() + KEY_BYTES, Ordering::Relaxed);
        }
    }

    fn add_to_sums(&self, range: &ChangedRange, key: &[u8], fragment: &[u8]) {
        let mut summed = range.sums.lock();
        if let Summed::Nothing = *summed {
            let one_more = |count| (count < limit(Limit::RepairDigests, SUMMED_RANGES_MAX)).then_some(count + 1);
            let has_room = self.summed_ranges.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok();
            *summed = if has_room { Summed::Writes(WriteSums::default()) } else { Summed::Unknown };
        }
        if let Summed::Writes(sums) = &mut *summed {
            sums.add(key, fragment);
        }
    }

    /// The sums of the tracked range that covers these tokens. `None` if they are unknown, or nothing was written.
    pub fn sums(&self, table: TableRef, (start, end): (Token, Token)) -> Option<WriteSums> {
        let ranges = self.ranges.read();
        let (_, range) =
            ranges.range((table, end)..).next().filter(|((of, _), range)| *of == table && range.start <= start)?;
        if let Summed::Writes(sums) = &*range.sums.lock() { Some(sums.clone()) } else { None }
    }

    /// Call this when a batch has failed, before its shards are unlocked. Its writes are in the sums, but may not be stored.
    pub fn forget_sums(&self) {
        for range in self.ranges.read().values() {
            self.drop_sums(std::mem::replace(&mut range.sums.lock(), Summed::Unknown));
        }
    }

    fn drop_sums(&self, summed: Summed) {
        self.summed_ranges.fetch_sub(usize::from(matches!(summed, Summed::Writes(_))), Ordering::Relaxed);
    }

    /// Begins to track a range, in the place of all ranges that overlap it.
    fn track(&self, engine: &dyn Engine, table: TableRef, end: Token, range: ChangedRange) {
        let start = range.start;
        self.retain(engine, (table, start)..=(table, Token::MAX), |_, from, to| to <= start || end <= from);
        self.ranges.write().insert((table, end), range);
        self.is_tracking.store(true, Ordering::Relaxed);
    }

    /// The next changed keys of a space from `first` to before `last`, at most `count_max`; `None` if it is not known which
    /// they are.
    pub fn next(
        &self,
        snapshot: &dyn Snapshot,
        (table, range): (TableRef, (Token, Token)),
        space: Space,
        (first, last): (&[u8], &[u8]),
        count_max: usize,
    ) -> Result<Option<Vec<Bytes>>, EngineError> {
        let Some(mut keys) = self.next_in_memory(table, range, space, (first, last), count_max) else {
            return Ok(None);
        };
        let mut spilled =
            snapshot.cursor_uncached(Space::Meta, &spilled_key(space, first), &spilled_key(space, last))?;
        let length_max = keys.len() + count_max;
        while keys.len() < length_max && spilled.advance()? {
            keys.push(Bytes::copy_from_slice(&spilled.key()[SPILLED.len() + 1..]));
        }
        keys.sort();
        keys.dedup();
        keys.truncate(count_max);
        Ok(Some(keys))
    }

    fn next_in_memory(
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
        engine: &dyn Engine,
        among: impl RangeBounds<(TableRef, Token)>,
        mut is_kept: impl FnMut(TableRef, Token, Token) -> bool,
    ) {
        let (mut ranges, mut batch) = (self.ranges.write(), Batch::new());
        for ((table, end), range) in ranges.extract_if(among, |(table, end), range| !is_kept(*table, range.start, *end))
        {
            self.size_bytes.fetch_sub(range.keys.into_inner().as_ref().map_or(0, size_bytes), Ordering::Relaxed);
            self.drop_sums(range.sums.into_inner());
            if range.has_spilled.into_inner() {
                let (first, last) = key::token_range(table, range.start, end);
                STREAMED.into_iter().for_each(|space| {
                    batch.delete_range(Space::Meta, spilled_key(space, &first), spilled_key(space, &last))
                });
            }
        }
        self.is_tracking.store(!ranges.is_empty(), Ordering::Relaxed);
        drop(ranges);
        if !batch.is_empty() {
            // Keys that stay are compared needlessly, until the next start.
            _ = engine.write(batch, Durability::NoSync);
        }
    }
}

fn spilled_key(space: Space, key: &[u8]) -> Vec<u8> {
    [SPILLED, &[u8::from(space == Space::Rows)], key].concat()
}

/// Deletes the keys that were spilled before a restart.
pub(super) fn delete_spilled(engine: &dyn Engine) -> Result<(), EngineError> {
    let (end, mut batch) = ([SPILLED, &[u8::MAX]].concat(), Batch::new());
    if engine.snapshot()?.cursor_uncached(Space::Meta, SPILLED, &end)?.advance()? {
        batch.delete_range(Space::Meta, SPILLED, end);
        engine.write(batch, Durability::NoSync)?;
    }
    Ok(())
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
        if self.changed_keys.is_open(table, (start, end)) {
            return;
        }
        self.changed_keys.track(&*self.shared.engine, table, end, ChangedRange::new(start, Some(BTreeSet::new())));
    }

    /// On a new replica: sums the writes to a range from now on. Call it whenever the range's copy begins.
    #[doc(hidden)]
    pub fn sum_received_writes(&self, table: TableRef, (start, end): (Token, Token)) {
        self.received.track(&*self.shared.engine, table, end, ChangedRange::new(start, None));
    }

    /// On a new replica: the sums of writes to a range, all of which are stored.
    #[doc(hidden)]
    pub fn received_sums(&self, table: TableRef, range: (Token, Token)) -> Option<WriteSums> {
        let sums = self.received.sums(table, range)?;
        self.shared.shards.wait_for_commits();
        // A commit that has failed meanwhile has made the sums unknown.
        self.received.sums(table, range).and(Some(sums))
    }

    /// On a new replica: forgets the sums of all ranges but those for which `is_kept` holds, by table, first and last token.
    #[doc(hidden)]
    pub fn forget_received_sums(&self, is_kept: impl FnMut(TableRef, Token, Token) -> bool) {
        self.received.retain(&*self.shared.engine, .., is_kept);
    }

    /// Notes no more keys of a range: what is written from now on needs no copy.
    pub fn close_changes(&self, table: TableRef, (start, end): (Token, Token)) {
        let ranges = self.changed_keys.ranges.read();
        // Of a longer one another part may still be copied.
        let closed = ranges.get(&(table, end)).filter(|range| range.start == start);
        closed.iter().for_each(|range| range.is_closed.store(true, Ordering::Relaxed));
    }

    /// Forgets the changed keys of all ranges but those for which `is_kept` holds, by table, first and last token.
    pub fn forget_changes(&self, is_kept: impl FnMut(TableRef, Token, Token) -> bool) {
        if self.changed_keys.is_tracking.load(Ordering::Relaxed) {
            self.changed_keys.retain(&*self.shared.engine, .., is_kept);
        }
    }

    /// Memory taken by changed keys, in bytes.
    pub fn changed_keys_bytes(&self) -> usize {
        self.changed_keys.size_bytes.load(Ordering::Relaxed)
    }
}
