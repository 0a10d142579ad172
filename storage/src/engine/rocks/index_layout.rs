//! Partitions the indexes and filters of new files once the store is larger than its block cache.
//!
//! A whole index is quicker to search, but a read that misses it in the cache loads hundreds of kB. A partition has 4 KiB.

use std::path::Path;
use std::sync::atomic::Ordering;

use rocksdb::{BlockBasedIndexType, BlockBasedOptions};

use super::disk_use::sorted_bytes_in;
use super::{RocksEngine, RocksSettings};
use crate::engine::Space;

/// [`IndexLayout::Partitioned`] as an option for an open store.
const PARTITIONED: (&str, &str) =
    ("block_based_table_factory", "{index_type=kTwoLevelIndexSearch;partition_filters=true}");

/// How a file stores its index and its filter. Each file records its layout, so RocksDB reads both layouts with any options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IndexLayout {
    Whole,
    Partitioned,
}

impl IndexLayout {
    fn of(sorted_bytes: u64, settings: &RocksSettings) -> Self {
        if sorted_bytes > settings.block_cache_bytes as u64 { Self::Partitioned } else { Self::Whole }
    }

    /// The layout for a store that is about to be opened.
    pub(super) fn before_open(directory: &Path, settings: &RocksSettings) -> Self {
        Self::of(sorted_bytes_in(directory), settings)
    }

    pub(super) fn apply(self, blocks: &mut BlockBasedOptions) {
        // With long keys, the top level is as large as the whole index. The cache keeps it anyway while reads need it.
        blocks.set_pin_top_level_index_and_filter(false);
        if self == Self::Partitioned {
            blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
            blocks.set_partition_filters(true);
        }
    }
}

impl RocksEngine {
    /// The layout that suits the store's present size.
    pub(super) fn index_layout(&self) -> IndexLayout {
        IndexLayout::of(self.file_sizes().total_bytes(), &self.settings)
    }

    /// Changes the layout of flushes and compactions if the store has outgrown its cache. After a failure, the next call tries again.
    pub(super) fn follow_growth(&self) {
        if !self.is_partitioned.load(Ordering::Relaxed) && self.index_layout() == IndexLayout::Partitioned {
            let set =
                |space| self.family(space).is_ok_and(|family| self.db.set_options_cf(family, &[PARTITIONED]).is_ok());
            self.is_partitioned.store(Space::ALL.into_iter().all(set), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;
    use crate::engine::{Batch, Direction, DiskLimit, Durability, Engine, EngineError};

    const ROWS: u64 = 100_000;

    fn key(row: u64) -> Vec<u8> {
        // The first half names the table.
        u128::from(xxh3_64(&row.to_be_bytes())).to_be_bytes().to_vec()
    }

    /// The bytes that a lookup loads from files, and the same for a short background scan.
    fn bytes_per_read(engine: &RocksEngine) -> [u64; 2] {
        let snapshot = engine.snapshot().unwrap();
        let look_up = |key: &[u8]| snapshot.get(Space::Rows, key).unwrap().is_some();
        let scan = |key: &[u8]| snapshot.cursor_uncached(Space::Rows, key, &[0xFF; 9]).unwrap().advance().unwrap();
        set_perf_stats(PerfStatsLevel::EnableCount);
        [&look_up as &dyn Fn(&[u8]) -> bool, &scan].map(|read| {
            let mut counts = PerfContext::default();
            counts.reset();
            assert!((0..200).all(|row| read(&key(row))));
            counts.metric(PerfMetric::BlockReadByte) / 200
        })
    }

    /// A partition that is not in the cache must not look like a row that does not exist.
    fn assert_cached_reads_miss_no_row(engine: &RocksEngine) {
        let snapshot = engine.snapshot_cached().unwrap();
        for key in (0..1_000).map(key) {
            let first = |start: &[u8], end: &[u8], direction| {
                let mut rows = snapshot.cursor(Space::Rows, start, end, direction)?;
                Ok(rows.advance()? && rows.key() == key)
            };
            let found = [
                engine.get_cached(Space::Rows, &key).map(|value| value.is_some()),
                first(&key, &[0xFF; 9], Direction::Forward),
                first(&[], &[&key[..], &[0]].concat(), Direction::Reverse),
            ];
            assert!(found.iter().all(|found| matches!(found, Ok(true) | Err(EngineError::NotCached))), "{found:?}");
        }
    }

    #[test]
    fn a_read_loads_a_few_blocks_when_the_indexes_exceed_the_cache() {
        for restarts in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let settings = RocksSettings { block_cache_bytes: 64 << 10, ..RocksSettings::default() };
            let mut engine = RocksEngine::open(directory.path(), &settings).unwrap();
            let mut batch = Batch::new();
            (0..ROWS).for_each(|row| batch.put(Space::Rows, key(row), key(row)[8..].repeat(30)));
            engine.write(batch, Durability::NoSync).unwrap();
            engine.compact().unwrap();
            let whole = bytes_per_read(&engine);
            assert!(whole[0] > 50_000, "{whole:?}");
            if restarts {
                drop(engine);
                engine = RocksEngine::open(directory.path(), &settings).unwrap();
            } else {
                let limit = DiskLimit { free_bytes: 1 << 40, spare_bytes: 1 << 40, kept_bytes: 0 };
                engine.limit_disk_use(limit, &engine.disk_needs());
            }
            engine.compact().unwrap();
            let partitioned = bytes_per_read(&engine);
            assert!(partitioned.iter().all(|bytes| *bytes < 16_000), "{partitioned:?}, and before {whole:?}");
            assert_cached_reads_miss_no_row(&engine);
        }
    }
}
