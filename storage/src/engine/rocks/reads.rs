//! Lookups, snapshots and cursors: of all data, or of what is in memory.

use bytes::Bytes;
use rocksdb::{DBPinnableSlice, DBRawIterator, ErrorKind, ReadOptions, ReadTier};
use starling_file_index::newest::Probe;
use starling_model::key;

use super::RocksEngine;
use super::errors::engine_error;
use super::large_values::{BothParts, whole_row};
use super::tombstone_runs::{REPORTED_STEPS_MIN, steps_of_thread};
use crate::engine::{Cursor, Direction, EngineError, Snapshot, Space};

/// Options of reads that go no further than `tier`.
pub(super) fn read_options(tier: ReadTier) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(tier);
    options
}

impl RocksEngine {
    #[inline]
    pub(super) fn lookup(&self, space: Space, key: &[u8], tier: ReadTier) -> Result<Option<Bytes>, EngineError> {
        if self.separate_family(space, key).is_none() {
            let options = if tier == ReadTier::All { &self.reads } else { &self.cached_reads };
            let found = copied(self.db.get_pinned_cf_opt(self.family(space)?, key, options));
            // The table's first large write may have moved the row meanwhile.
            if self.separate_family(space, key).is_none() {
                return found;
            }
        }
        self.snapshot_of(tier).get(space, key)
    }

    pub(super) fn snapshot_of(&self, tier: ReadTier) -> Box<dyn Snapshot + '_> {
        Box::new(RocksSnapshot { engine: self, snapshot: self.db.snapshot(), tier })
    }
}

/// The outcome of a lookup, in memory of its own.
fn copied(found: Result<Option<DBPinnableSlice<'_>>, rocksdb::Error>) -> Result<Option<Bytes>, EngineError> {
    Ok(found.map_err(|error| read_error(&error))?.map(|value| Bytes::copy_from_slice(&value)))
}

fn read_error(error: &rocksdb::Error) -> EngineError {
    if error.kind() == ErrorKind::Incomplete { EngineError::NotCached } else { engine_error(error) }
}

struct RocksSnapshot<'a> {
    engine: &'a RocksEngine,
    snapshot: rocksdb::Snapshot<'a>,
    tier: ReadTier,
}

impl RocksSnapshot<'_> {
    fn cursor_with(
        &self,
        fills_cache: bool,
        space: Space,
        (start, end): (&[u8], &[u8]),
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        let options = || {
            let mut options = read_options(self.tier);
            options.fill_cache(fills_cache);
            options.set_iterate_lower_bound(start);
            options.set_iterate_upper_bound(end);
            if space == Space::Rows {
                super::row_blocks::use_filters(&mut options, start, end);
            }
            options
        };
        let cursor = |iterator| {
            let next = if start < end { Next::First } else { Next::End };
            Box::new(RocksCursor {
                iterator,
                direction,
                next,
                space,
                bounds: [start, end].concat(),
                start_length: start.len(),
                snapshot: self,
                earlier_steps: steps_of_thread(),
            })
        };
        let inline = cursor(self.snapshot.raw_iterator_cf_opt(self.engine.family(space)?, options()));
        let Some(family) = self.engine.separate_family_in(space, start, end) else { return Ok(inline) };
        Ok(Box::new(BothParts::new(cursor(self.snapshot.raw_iterator_cf_opt(&family, options())), inline, direction)))
    }
}

impl Snapshot for RocksSnapshot<'_> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let inline = copied(self.snapshot.get_pinned_cf_opt(self.engine.family(space)?, key, read_options(self.tier)))?;
        let Some(family) = self.engine.separate_family(space, key) else { return Ok(inline) };
        Ok(whole_row(copied(self.snapshot.get_pinned_cf_opt(&family, key, read_options(self.tier)))?, inline))
    }

    fn cursor(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        self.cursor_with(true, space, (start, end), direction)
    }

    fn cursor_uncached(&self, space: Space, start: &[u8], end: &[u8]) -> Result<Box<dyn Cursor + '_>, EngineError> {
        self.cursor_with(false, space, (start, end), Direction::Forward)
    }
}

/// The next step of a cursor.
enum Next {
    First,
    Seek(Vec<u8>),
    Step,
    End,
}

struct RocksCursor<'a> {
    iterator: DBRawIterator<'a>,
    direction: Direction,
    next: Next,
    space: Space,
    /// The start key, followed by the end key.
    bounds: Vec<u8>,
    start_length: usize,
    snapshot: &'a RocksSnapshot<'a>,
    /// The thread's steps over tombstones before this cursor was made.
    earlier_steps: u64,
}

impl Drop for RocksCursor<'_> {
    fn drop(&mut self) {
        // The count includes the thread's other open cursors. Counting at each step would slow down all scans.
        let steps = steps_of_thread().saturating_sub(self.earlier_steps);
        if steps >= REPORTED_STEPS_MIN {
            let ((start, end), reached) = (self.bounds.split_at(self.start_length), self.iterator.key());
            let (start, end) = match self.direction {
                Direction::Forward => (start, reached.unwrap_or(end)),
                Direction::Reverse => (reached.unwrap_or(start), end),
            };
            if start < end {
                self.snapshot.engine.tombstone_runs.report(self.space, start.to_vec()..end.to_vec(), steps);
            }
        }
    }
}

impl Cursor for RocksCursor<'_> {
    fn advance(&mut self) -> Result<bool, EngineError> {
        match (std::mem::replace(&mut self.next, Next::Step), self.direction) {
            (Next::First, Direction::Forward) => self.iterator.seek_to_first(),
            (Next::First, Direction::Reverse) => self.iterator.seek_to_last(),
            (Next::Seek(key), Direction::Forward) => self.iterator.seek(key),
            (Next::Seek(key), Direction::Reverse) => {
                self.iterator.seek_for_prev(&key);
                if self.iterator.key() == Some(&key) {
                    self.iterator.prev();
                }
            }
            (Next::Step, Direction::Forward) => self.iterator.next(),
            (Next::Step, Direction::Reverse) => self.iterator.prev(),
            (Next::End, _) => {
                self.next = Next::End;
                return Ok(false);
            }
        }
        if self.iterator.valid() {
            return Ok(true);
        }
        self.next = Next::End;
        self.iterator.status().map_err(|error| read_error(&error))?;
        Ok(false)
    }

    fn seek(&mut self, key: &[u8]) {
        self.next = Next::Seek(key.to_vec());
    }

    fn skip_shadowed(&mut self, bound: &[u8], timestamp_us: i64) {
        let (RocksSnapshot { engine, tier, snapshot }, row) = (self.snapshot, self.key());
        let (Ok(length), Ok(family)) = (key::partition_length(row), engine.family(Space::Rows)) else { return };
        let ((first, last), after) = (self.bounds.split_at(self.start_length), key::successor(row));
        let is_reversed = self.direction == Direction::Reverse;
        let (start, end) = if is_reversed { (bound.max(first), row) } else { (&after[..], bound.min(last)) };
        let probe = Probe {
            partition: &row[..length],
            start,
            end,
            timestamp_us,
            is_reversed,
            sequence: snapshot.sequence_number(),
        };
        if *tier == ReadTier::All
            && start < end
            && let Some(key) = probe.skip_to(&engine.db, family)
        {
            self.next = Next::Seek(key);
        }
    }

    fn key(&self) -> &[u8] {
        self.iterator.key().unwrap_or_default()
    }

    fn value(&self) -> &[u8] {
        self.iterator.value().unwrap_or_default()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::engine::rocks::RocksSettings;
    use crate::engine::{Batch, Durability, Engine};
    use starling_model::format::fragment;
    use starling_model::model::{Marker, Row};

    const KEYS: u32 = 5_000;

    /// Each row has a fragment in each of two files and in the memtable. That in the oldest file wins.
    fn layered(folder: &std::path::Path) -> RocksEngine {
        let engine = RocksEngine::open(folder, &RocksSettings::default()).unwrap();
        // Releasing a snapshot can start a compaction, whose new file would not be in the cache.
        engine.db.set_options_cf(engine.family(Space::Rows).unwrap(), &[("disable_auto_compactions", "true")]).unwrap();
        for timestamp_us in [3, 2, 1] {
            engine.flush().unwrap();
            let row = fragment(&Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() });
            let mut batch = Batch::new();
            (0..KEYS).for_each(|key| batch.merge(Space::Rows, key.to_be_bytes().to_vec(), row.clone()));
            engine.write(batch, Durability::NoSync).unwrap();
        }
        engine
    }

    /// Reads around every 97th key: from memory, from everywhere, and from memory again.
    fn is_whole_or_refused(read: impl Fn(&RocksEngine, ReadTier, u32) -> Result<Vec<Bytes>, EngineError>) {
        let folder = tempfile::tempdir().unwrap();
        let (engine, mut refused) = (layered(folder.path()), 0);
        for key in (0..KEYS).step_by(97) {
            let [cold, whole, warm] =
                [ReadTier::BlockCache, ReadTier::All, ReadTier::BlockCache].map(|tier| read(&engine, tier, key));
            assert!(whole.as_ref().is_ok_and(|values| !values.is_empty()));
            assert!(cold == whole || cold == Err(EngineError::NotCached), "{key}: {cold:?}");
            assert_eq!(warm, whole);
            refused += u32::from(cold.is_err());
        }
        assert!(refused > 5, "{refused} reads needed a file");
    }

    #[test]
    fn lookups_in_memory_never_return_a_part_of_a_row() {
        is_whole_or_refused(|engine, tier, key| {
            let get = if tier == ReadTier::All { RocksEngine::get } else { RocksEngine::get_cached };
            get(engine, Space::Rows, &key.to_be_bytes()).map(Vec::from_iter)
        });
        is_whole_or_refused(|engine, tier, key| {
            engine.snapshot_of(tier).get(Space::Rows, &key.to_be_bytes()).map(Vec::from_iter)
        });
    }

    #[test]
    fn cursors_in_memory_never_end_early() {
        for direction in [Direction::Forward, Direction::Reverse] {
            is_whole_or_refused(|engine, tier, key| {
                let (snapshot, mut values) = (engine.snapshot_of(tier), Vec::new());
                let mut cursor =
                    snapshot.cursor(Space::Rows, &key.to_be_bytes(), &(key + 150).to_be_bytes(), direction)?;
                while cursor.advance()? {
                    values.push(Bytes::copy_from_slice(cursor.value()));
                }
                Ok(values)
            });
        }
    }
}
