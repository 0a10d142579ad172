//! Keeps the hashes of recent journal entries in memory, sorted by token.
//!
//! In a large cluster, each peer shares a small part of a table's ranges. With the cache, the first session reads the records, and
//! the sessions with the other peers look up only their own ranges. A full cache drops its oldest chunks, which are then read again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use starling_model::model::TableRef;
use starling_planted::{Limit, limit};
use starling_ring::Token;

/// The limit of the cache, in KiB. It holds two million entries.
const SIZE_KIB_MAX: usize = 32 << 10;
/// The memory of a chunk without its entries, in bytes.
const CHUNK_OVERHEAD_BYTES: usize = 192;

/// A journal entry without its keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct CachedEntry {
    /// The upper half of a write's token. A write just outside a range may count as inside, which only costs a comparison.
    token_high: i32,
    /// The offset of the entry's record, from the start of the chunk.
    offset: u32,
    /// 0 if the entry has no hash.
    hash: u64,
}

impl CachedEntry {
    pub fn hash(self) -> Option<u64> {
        (self.hash != 0).then_some(self.hash)
    }
}

fn upper_half(token: Token) -> i32 {
    (token.0 >> 32) as i32
}

/// The entries of the records that begin at some consecutive offsets.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub offsets: Range<u64>,
    /// The highest issue stamp in the records.
    pub stamp: u64,
    /// In token order, after [`Chunk::finish`].
    writes: Vec<CachedEntry>,
    /// The entries about intervals, which concern every peer.
    intervals: Vec<CachedEntry>,
}

impl Chunk {
    pub fn new(offsets: Range<u64>) -> Self {
        Chunk { offsets, ..Chunk::default() }
    }

    pub fn add(&mut self, record_offset: u64, token: Option<Token>, hash: Option<u64>) {
        let offset = (record_offset - self.offsets.start) as u32;
        let entry = CachedEntry { token_high: token.map_or(0, upper_half), offset, hash: hash.unwrap_or(0) };
        if token.is_some() { self.writes.push(entry) } else { self.intervals.push(entry) }
    }

    pub fn finish(mut self) -> Arc<Self> {
        self.writes.sort_by_key(|entry| entry.token_high);
        self.writes.shrink_to_fit();
        Arc::new(self)
    }

    fn size_bytes(&self) -> usize {
        CHUNK_OVERHEAD_BYTES + (self.writes.len() + self.intervals.len()) * size_of::<CachedEntry>()
    }

    fn offset_of(&self, entry: &CachedEntry) -> u64 {
        self.offsets.start + u64::from(entry.offset)
    }

    /// Visits the entries at these offsets that concern some ascending ranges. Each range has its first and its last token.
    pub fn visit(&self, offsets: &Range<u64>, tokens: &[(Token, Token)], mut visit: impl FnMut(CachedEntry)) {
        let mut visit_all = |entries: &[CachedEntry]| {
            entries.iter().filter(|entry| offsets.contains(&self.offset_of(entry))).copied().for_each(&mut visit);
        };
        visit_all(&self.intervals);
        let mut rest = &self.writes[..];
        for (first, last) in tokens {
            rest = &rest[rest.partition_point(|entry| entry.token_high < upper_half(*first))..];
            let (inside, later) = rest.split_at(rest.partition_point(|entry| entry.token_high <= upper_half(*last)));
            visit_all(inside);
            rest = later;
        }
    }

    /// The shortest part of `offsets` that has all entries with one of these ascending hashes, or with no hash.
    pub fn span_of(&self, offsets: &Range<u64>, hashes: &[u64]) -> Option<Range<u64>> {
        let entries = self.writes.iter().chain(&self.intervals);
        let wanted = entries.filter(|entry| entry.hash().is_none_or(|hash| hashes.binary_search(&hash).is_ok()));
        let found = wanted.map(|entry| self.offset_of(entry)).filter(|offset| offsets.contains(offset));
        found.map(|offset| offset..offset + 1).reduce(|all, one| all.start.min(one.start)..all.end.max(one.end))
    }
}

/// A table and the run of its journal.
pub(super) type JournalId = (TableRef, u64);

/// The chunks of all journals of a store.
#[derive(Debug, Default)]
pub(in crate::trees) struct HashCache {
    /// By journal and end offset, each chunk with its number in `ages`. The chunks of a journal do not overlap.
    chunks: BTreeMap<(JournalId, u64), (Arc<Chunk>, u64)>,
    /// The keys of the chunks, the oldest first.
    ages: BTreeMap<u64, (JournalId, u64)>,
    size_bytes: usize,
}

impl HashCache {
    /// The size of the cache and its limit, in bytes.
    pub fn usage_bytes(&self) -> (usize, usize) {
        (self.size_bytes, limit(Limit::KnownLeaves, SIZE_KIB_MAX) << 10)
    }

    /// The first chunk of a journal that ends after an offset.
    pub(super) fn first_after(&self, journal: JournalId, offset: u64) -> Option<Arc<Chunk>> {
        let ((of, _), (chunk, _)) = self.chunks.range((journal, offset + 1)..).next()?;
        (*of == journal).then(|| chunk.clone())
    }

    pub(super) fn insert(&mut self, journal: JournalId, chunk: Arc<Chunk>) {
        let (key, age) = ((journal, chunk.offsets.end), self.ages.last_key_value().map_or(0, |(last, _)| last + 1));
        self.remove(key);
        self.size_bytes += chunk.size_bytes();
        self.chunks.insert(key, (chunk, age));
        self.ages.insert(age, key);
        while self.size_bytes > self.usage_bytes().1
            && let Some((_, oldest)) = self.ages.pop_first()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, key: (JournalId, u64)) {
        if let Some((chunk, age)) = self.chunks.remove(&key) {
            self.size_bytes -= chunk.size_bytes();
            self.ages.remove(&age);
        }
    }

    /// Drops the chunks of a journal that have no record from this offset on.
    pub(super) fn trim(&mut self, journal: JournalId, floor: u64) {
        let trimmed = Vec::from_iter(self.chunks.range((journal, 0)..=(journal, floor)).map(|(key, _)| *key));
        trimmed.into_iter().for_each(|key| self.remove(key));
    }

    /// Drops the chunks of the tables for which `is_kept` returns false.
    pub fn retain(&mut self, is_kept: impl Fn(TableRef) -> bool) {
        let dropped = Vec::from_iter(self.chunks.keys().copied().filter(|((table, _), _)| !is_kept(*table)));
        dropped.into_iter().for_each(|key| self.remove(key));
    }
}

#[cfg(test)]
mod tests {
    use starling_model::model::TableId;

    use super::*;

    const JOURNAL: JournalId = (TableRef { id: TableId(1), incarnation: 0 }, 7);

    fn token(high: i64) -> Token {
        Token(high << 32)
    }

    #[test]
    fn a_lookup_returns_the_writes_of_its_ranges_and_offsets_and_all_intervals() {
        let mut chunk = Chunk::new(100..200);
        for (offset, high) in [(100, 5), (110, -3), (110, 9), (120, 5), (190, 1)] {
            chunk.add(offset, Some(token(high)), Some(offset + high.unsigned_abs()));
        }
        chunk.add(130, None, None);
        let (chunk, mut found) = (chunk.finish(), Vec::new());
        // The last two ranges meet within one upper half.
        let ranges = [(Token::MIN, token(1)), (token(4), token(5)), (Token(token(5).0 + 9), token(8))];
        chunk.visit(&(101..190), &ranges, |entry| found.push(entry.hash()));
        assert_eq!(found, [None, Some(113), Some(125)]);
        assert_eq!(chunk.span_of(&(100..200), &[119, 191]), Some(110..191));
        assert_eq!(chunk.span_of(&(100..130), &[191]), None);
    }

    #[test]
    fn a_full_cache_drops_its_oldest_chunks() {
        let (mut cache, entries) = (HashCache::default(), 1 << 16);
        for number in 0..40 {
            let mut chunk = Chunk::new(10 * number..10 * number + 10);
            (0..entries).for_each(|_| chunk.add(10 * number, None, None));
            cache.insert(JOURNAL, chunk.finish());
        }
        let first = |cache: &HashCache| cache.first_after(JOURNAL, 0).map(|chunk| chunk.offsets.clone());
        assert!(cache.usage_bytes().0 <= cache.usage_bytes().1);
        assert_eq!(first(&cache), Some(90..100));
        cache.trim(JOURNAL, 205);
        assert_eq!(first(&cache), Some(200..210));
        cache.retain(|_| false);
        assert_eq!((first(&cache), cache.usage_bytes().0, cache.ages.len()), (None, 0, 0));
    }
}
