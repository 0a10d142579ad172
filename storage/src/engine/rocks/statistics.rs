//! Gathers RocksDB's counters and properties.

use std::sync::atomic::Ordering;

use rocksdb::properties;
use rocksdb::statistics::Ticker;

use super::{RocksEngine, trash};
use crate::engine::EngineStats;

/// RocksDB's default number of levels.
const LEVELS: usize = 7;

impl RocksEngine {
    pub(super) fn statistics(&self) -> EngineStats {
        let ticker = |ticker| self.options.get_ticker_count(ticker);
        let files_at = |level| self.sum_of(&properties::num_files_at_level(level));
        let pending = self.pending_compactions();
        EngineStats {
            memtable_bytes: self.sum_of(properties::CUR_SIZE_ALL_MEM_TABLES),
            memtables_waiting: self.sum_of(properties::NUM_IMMUTABLE_MEM_TABLE),
            flushes_running: self.shared(properties::NUM_RUNNING_FLUSHES),
            compactions_running: self.shared(properties::NUM_RUNNING_COMPACTIONS)
                + self.tiers.running.load(Ordering::Relaxed),
            compaction_pending_bytes: pending.level_bytes + pending.tiers.excess_bytes,
            is_write_stopped: self.shared(properties::IS_WRITE_STOPPED) > 0,
            delayed_write_rate_bytes: self.background.writers_bytes_per_s.load(Ordering::Relaxed),
            stalled_us: ticker(Ticker::StallMicros) + self.background.delayed_us.load(Ordering::Relaxed),
            background_write_limit_bytes_per_s: self.background.limit_bytes_per_s(),
            background_errors: self.background_errors().saturating_sub(self.compactions_postponed()),
            compactions_postponed: self.compactions_postponed(),
            block_cache_bytes: self.shared(properties::BLOCK_CACHE_USAGE),
            block_cache_limit_bytes: self.shared(properties::BLOCK_CACHE_CAPACITY),
            block_cache_pinned_bytes: self.shared(properties::BLOCK_CACHE_PINNED_USAGE),
            block_cache_hits: ticker(Ticker::BlockCacheHit),
            block_cache_misses: ticker(Ticker::BlockCacheMiss),
            table_reader_bytes: self.table_reader_bytes(),
            sst_bytes: self.file_sizes().total_bytes(),
            level_files: (0..LEVELS).map(files_at).collect(),
            trash_bytes: self.background.trash.size_bytes(),
            trash_limit_bytes: trash::BYTES_MAX,
            wal_bytes: self.wal_bytes(),
            wal_written_bytes: ticker(Ticker::WalFileBytes),
            flush_written_bytes: ticker(Ticker::FlushWriteBytes),
            compaction_read_bytes: ticker(Ticker::CompactReadBytes),
            compaction_written_bytes: ticker(Ticker::CompactWriteBytes),
            snapshots: self.shared(properties::NUM_SNAPSHOTS),
            reencryption_files: self.old_files.count(),
            // The row cache is above.
            ..EngineStats::default()
        }
    }
}
