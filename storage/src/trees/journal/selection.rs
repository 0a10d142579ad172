//! Selects the entries of a journal that concern one peer: by their tokens, or by their hashes.

use std::ops::Range;
use std::sync::Arc;

use starling_model::format::FormatError;
use starling_planted::Flaw;
use starling_ring::Token;

use super::hash_cache::{Chunk, JournalId};
use super::{Journal, JournalEntry};
use crate::shared::StoreError;

/// A chunk of the cache covers at most so many offsets.
const CHUNK_BYTES: u64 = 64 << 10;
/// A table with fewer peers does not use the cache, because it would save at most one read of each record.
const CACHED_PEERS_MIN: usize = 3;

/// The hashes of some entries of a journal.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct JournalHashes {
    /// The highest issue stamp in the records, or in a few more records.
    pub stamp: u64,
    pub hashes: Vec<u64>,
    /// Whether some of the entries have no hash.
    pub has_unique: bool,
    /// The size of the records that were not cached, in bytes.
    pub read_bytes: u64,
}

impl JournalHashes {
    fn add(&mut self, hash: Option<u64>) {
        self.hashes.extend(hash);
        self.has_unique |= hash.is_none();
    }
}

impl Journal<'_> {
    pub(super) fn id(&self) -> JournalId {
        (self.table, self.run())
    }

    /// Whether the journal's hashes are cached for its peers.
    #[doc(hidden)]
    pub fn is_cached(&self) -> bool {
        self.state().progress.lock().peer_count >= CACHED_PEERS_MIN
    }

    /// The hashes of the entries that [`Journal::read`] visits, without the writes outside some ascending ranges. Each range has its first and
    /// its last token. Returns `None` if some of the records are gone.
    ///
    /// # Errors
    /// If the disk fails.
    #[doc(hidden)]
    pub fn hashes(&self, offsets: Range<u64>, tokens: &[(Token, Token)]) -> Result<Option<JournalHashes>, StoreError> {
        // A later record may still be written, and would be missing from a cached chunk.
        let is_complete = offsets.end <= self.state().progress.lock().cut;
        if !self.is_cached() || !is_complete || offsets.start < self.offsets().start {
            return self.read_hashes(offsets, tokens);
        }
        let (mut found, mut offset) = (JournalHashes::default(), offsets.start);
        while offset < offsets.end {
            let next = self.state.hashes.lock().first_after(self.id(), offset);
            let chunk = match next {
                Some(chunk) if chunk.offsets.start <= offset => chunk,
                next => {
                    let end = next.map_or(offsets.end, |next| next.offsets.start.min(offsets.end));
                    let Some(chunk) = self.load_chunk(offset..end.min(offset + CHUNK_BYTES))? else { return Ok(None) };
                    found.read_bytes += chunk.offsets.end - offset;
                    chunk
                }
            };
            chunk.visit(&offsets, tokens, |entry| found.add(entry.hash()));
            (found.stamp, offset) = (found.stamp.max(chunk.stamp), chunk.offsets.end);
        }
        Ok(Some(found))
    }

    fn read_hashes(&self, offsets: Range<u64>, tokens: &[(Token, Token)]) -> Result<Option<JournalHashes>, StoreError> {
        let is_wanted = |token| {
            tokens.get(tokens.partition_point(|(_, last)| *last < token)).is_some_and(|(first, _)| *first <= token)
        };
        let mut found = JournalHashes { read_bytes: offsets.end.saturating_sub(offsets.start), ..Default::default() };
        let is_stored = self.read(offsets, |entry| {
            found.stamp = found.stamp.max(entry.stamp());
            if entry.token().is_none_or(is_wanted) {
                found.add(entry.hash());
            }
            Ok(())
        })?;
        Ok(is_stored.then_some(found))
    }

    fn load_chunk(&self, offsets: Range<u64>) -> Result<Option<Arc<Chunk>>, StoreError> {
        let mut chunk = Chunk::new(offsets.clone());
        let is_stored = self.read_with_offsets(offsets, |offset, entry| {
            chunk.stamp = chunk.stamp.max(entry.stamp());
            if entry.token().is_some() || !Flaw::HashCacheOmitsRanges.is_planted() {
                chunk.add(offset, entry.token(), entry.hash());
            }
            Ok(())
        })?;
        let chunk = is_stored.then(|| chunk.finish());
        chunk.iter().for_each(|chunk| self.state.hashes.lock().insert(self.id(), chunk.clone()));
        Ok(chunk)
    }

    /// Like [`Journal::read`], for the entries that have one of these ascending hashes, or no hash.
    ///
    /// # Errors
    /// If the disk fails.
    #[doc(hidden)]
    pub fn read_matching(
        &self,
        offsets: Range<u64>,
        hashes: &[u64],
        mut visit: impl FnMut(JournalEntry<'_>) -> Result<(), FormatError>,
    ) -> Result<bool, StoreError> {
        let (mut offset, mut is_stored) = (offsets.start, offsets.start >= self.offsets().start);
        while is_stored && offset < offsets.end {
            let next = self.state.hashes.lock().first_after(self.id(), offset);
            let (span, end) = match next {
                Some(chunk) if chunk.offsets.start <= offset => (chunk.span_of(&offsets, hashes), chunk.offsets.end),
                next => {
                    let end = next.map_or(offsets.end, |next| next.offsets.start.min(offsets.end));
                    (Some(offset..end), end)
                }
            };
            if let Some(span) = span {
                is_stored = self.read(span, |entry| match entry.hash() {
                    Some(hash) if hashes.binary_search(&hash).is_err() => Ok(()),
                    _ => visit(entry),
                })?;
            }
            offset = end;
        }
        Ok(is_stored)
    }
}
