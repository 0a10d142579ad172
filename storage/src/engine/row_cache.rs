//! The row cache: rows that are read again and again, as the engine returns them.
//!
//! No lookup may return what a write has replaced, once anybody can have seen that write. So writes do not search the cache:
//! they change the version of a slot that the row shares with few others, before and after. What was cached under an older
//! version, or while a write was under way, does not count.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use xxhash_rust::xxh3::xxh3_64;

/// One slot for so many bytes of the cache: about as many slots as rows.
const BYTES_PER_SLOT: usize = 256;
/// Memory of a row besides its key and value, in bytes.
const ENTRY_BYTES: u64 = 112;
/// The lower bits of a version count the writes under way, the others those that have ended.
const ENDED: u64 = 1 << 24;
const UNDER_WAY: u64 = ENDED - 1;
/// Number of counters that threads share, so that they seldom need the same one. A power of two.
const COUNTERS: usize = 16;

/// A cache of rows, bounded in memory.
pub(super) struct RowCache {
    rows: Cache<Box<[u8]>, CachedRow, EntrySize>,
    slots: Box<[AtomicU64]>,
    /// Bytes that were ever cached. Once they are more than the limit, rows are cached only when they are missed twice: of data that
    /// is much larger than the cache, most would go before they are read again.
    admitted_bytes: AtomicU64,
    /// The row of each slot that was last looked for in vain, by a part of its hash.
    last_missed: Box<[AtomicU8]>,
    /// Version of all rows together, for writes that do not name theirs.
    all: AtomicU64,
    lookups: [Lookups; COUNTERS],
}

/// Counters of lookups, on a cache line of their own.
#[derive(Default)]
#[repr(align(64))]
struct Lookups {
    hits: AtomicU64,
    misses: AtomicU64,
}

#[derive(Clone)]
struct CachedRow {
    value: Bytes,
    version: Version,
}

/// Version of a row: that of its slot, and that of all rows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version(u64, u64);

#[derive(Clone)]
struct EntrySize;

impl Weighter<Box<[u8]>, CachedRow> for EntrySize {
    fn weight(&self, key: &Box<[u8]>, row: &CachedRow) -> u64 {
        ENTRY_BYTES + key.len() as u64 + row.value.len() as u64
    }
}

/// Figures of the cache.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RowCacheStats {
    pub bytes: u64,
    pub limit_bytes: u64,
    pub hits: u64,
    pub misses: u64,
}

/// A write under way: no lookup returns a cached row that it may change.
pub(super) struct Write<'a> {
    cache: &'a RowCache,
    slots: Vec<u32>,
    is_of_all: bool,
}

impl RowCache {
    /// A cache that takes up to `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Self {
        let slots = (limit_bytes / BYTES_PER_SLOT).clamp(1, 1 << 30).next_power_of_two();
        RowCache {
            rows: Cache::with_weighter(slots, limit_bytes as u64, EntrySize),
            slots: (0..slots).map(|_| AtomicU64::new(0)).collect(),
            admitted_bytes: AtomicU64::new(0),
            last_missed: (0..slots).map(|_| AtomicU8::new(0)).collect(),
            all: AtomicU64::new(0),
            lookups: Default::default(),
        }
    }

    fn slot_of(&self, hash: u64) -> usize {
        hash as usize & (self.slots.len() - 1)
    }

    /// The row's present version; `None` while a write may change it.
    fn version(&self, slot: usize) -> Option<Version> {
        let version = Version(self.slots[slot].load(Ordering::SeqCst), self.all.load(Ordering::SeqCst));
        ((version.0 | version.1) & UNDER_WAY == 0).then_some(version)
    }

    /// The row under a key; `read` reads what is not cached.
    pub fn get_or_read<E>(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        let hash = xxh3_64(key);
        let slot = self.slot_of(hash);
        let lookups = &self.lookups[(hash >> 32) as usize % COUNTERS];
        // The version is read after the row, so that it covers all writes that have ended by now.
        let found = self.rows.get(key).filter(|row| self.version(slot) == Some(row.version));
        if let Some(row) = found {
            lookups.hits.fetch_add(1, Ordering::Relaxed);
            return Ok(Some(row.value));
        }
        let version = self.version(slot);
        let value = read()?;
        lookups.misses.fetch_add(1, Ordering::Relaxed);
        if let (Some(value), Some(version)) = (&value, version)
            && self.admits(slot, hash)
        {
            let (key, row) = (key.into(), CachedRow { value: value.clone(), version });
            self.admitted_bytes.fetch_add(EntrySize.weight(&key, &row), Ordering::Relaxed);
            self.rows.insert(key, row);
        }
        Ok(value)
    }

    /// Whether a row that was missed is to be cached.
    fn admits(&self, slot: usize, hash: u64) -> bool {
        if self.admitted_bytes.load(Ordering::Relaxed) < self.rows.capacity() {
            return true;
        }
        let part = (hash >> 56) as u8;
        self.last_missed[slot].swap(part, Ordering::Relaxed) == part
    }

    /// Begins a write of the rows under these keys.
    pub fn write<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Write<'_> {
        let slots: Vec<u32> = keys.map(|key| self.slot_of(xxh3_64(key)) as u32).collect();
        for slot in &slots {
            self.slots[*slot as usize].fetch_add(1, Ordering::SeqCst);
        }
        Write { cache: self, slots, is_of_all: false }
    }

    /// Begins a write that may change any row.
    pub fn write_all(&self) -> Write<'_> {
        self.all.fetch_add(1, Ordering::SeqCst);
        Write { cache: self, slots: Vec::new(), is_of_all: true }
    }

    /// The figures.
    pub fn stats(&self) -> RowCacheStats {
        let sum = |of: fn(&Lookups) -> &AtomicU64| self.lookups.iter().map(|l| of(l).load(Ordering::Relaxed)).sum();
        RowCacheStats {
            bytes: self.rows.weight(),
            limit_bytes: self.rows.capacity(),
            hits: sum(|lookups| &lookups.hits),
            misses: sum(|lookups| &lookups.misses),
        }
    }
}

impl Drop for Write<'_> {
    /// Also after a failed write, of which a part may be visible.
    fn drop(&mut self) {
        for slot in &self.slots {
            self.cache.slots[*slot as usize].fetch_add(ENDED - 1, Ordering::SeqCst);
        }
        if self.is_of_all {
            self.cache.all.fetch_add(ENDED - 1, Ordering::SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use parking_lot::Mutex;

    use super::*;

    fn read(cache: &RowCache, key: &[u8], value: &'static [u8]) -> Bytes {
        let found: Result<_, ()> = cache.get_or_read(key, || Ok(Some(Bytes::from_static(value))));
        found.unwrap().unwrap()
    }

    #[test]
    fn what_is_read_again_is_kept_until_it_is_written() {
        let cache = RowCache::new(1 << 20);
        for value in [&b"first"[..], b"second"] {
            assert_eq!(read(&cache, b"key", value), &b"first"[..]);
        }
        let write = cache.write([&b"key"[..]].into_iter());
        assert_eq!(read(&cache, b"key", b"being written"), &b"being written"[..]);
        drop(write);
        assert_eq!(read(&cache, b"key", b"written"), &b"written"[..]);
        assert_eq!(read(&cache, b"key", b"later"), &b"written"[..]);
        drop(cache.write_all());
        assert_eq!(read(&cache, b"key", b"all new"), &b"all new"[..]);
        let stats = cache.stats();
        assert_eq!((stats.hits, stats.misses), (2, 4));
    }

    #[test]
    fn what_was_written_during_a_read_is_not_hidden_by_it() {
        let cache = RowCache::new(1 << 20);
        let key = &b"key"[..];
        let old: Result<_, ()> = cache.get_or_read(key, || {
            drop(cache.write([key].into_iter()));
            Ok(Some(Bytes::from_static(b"old")))
        });
        assert_eq!(old.unwrap().unwrap(), &b"old"[..]);
        assert_eq!(read(&cache, key, b"new"), &b"new"[..]);
    }

    #[test]
    fn it_keeps_to_its_size() {
        let cache = RowCache::new(64 << 10);
        for key in 0..2_000u32 {
            read(&cache, &key.to_be_bytes(), &[7; 100]);
        }
        assert_eq!(read(&cache, &2_000u32.to_be_bytes(), b"once"), &b"once"[..]);
        assert_eq!(read(&cache, &2_000u32.to_be_bytes(), b"twice"), &b"twice"[..], "it was full");
        assert_eq!(read(&cache, &2_000u32.to_be_bytes(), b"again"), &b"twice"[..]);
        let RowCacheStats { bytes, limit_bytes, .. } = cache.stats();
        assert!(bytes > limit_bytes / 2 && bytes <= limit_bytes, "{bytes} of {limit_bytes}");
    }

    /// Readers never see a value older than one that was there when they began.
    #[test]
    fn no_reader_sees_what_was_replaced() {
        const KEYS: u64 = 8;
        let cache = RowCache::new(1 << 16);
        let engine: Mutex<HashMap<u64, u64>> = Mutex::new((0..KEYS).map(|key| (key, 0)).collect());
        let current = |key: u64| engine.lock()[&key];
        std::thread::scope(|threads| {
            for writer in 0..2u64 {
                let (cache, engine) = (&cache, &engine);
                threads.spawn(move || {
                    for turn in 0..40_000u64 {
                        let key = (turn * 2 + writer) % KEYS;
                        let _write = cache.write([&key.to_be_bytes()[..]].into_iter());
                        engine.lock().entry(key).and_modify(|value| *value += 1);
                    }
                });
            }
            for reader in 0..2u64 {
                let (cache, current) = (&cache, &current);
                threads.spawn(move || {
                    for turn in 0..80_000u64 {
                        let key = turn.wrapping_mul(reader + 3) % KEYS;
                        let before = current(key);
                        let read = || Ok::<_, ()>(Some(Bytes::copy_from_slice(&current(key).to_be_bytes())));
                        let found = cache.get_or_read(&key.to_be_bytes(), read).unwrap().unwrap();
                        let found = u64::from_be_bytes(found[..].try_into().unwrap());
                        assert!(found >= before, "{found} was read after {before}");
                    }
                });
            }
        });
        assert!(cache.stats().hits > 0);
    }
}
