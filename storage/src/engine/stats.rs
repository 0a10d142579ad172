//! Statistics of an engine.

/// Statistics of an engine with files, a log and a block cache. Sizes are in bytes; counters start when it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Size of all memtables, with those that are being flushed.
    pub memtable_bytes: u64,
    /// Memtables that wait to be flushed.
    pub memtables_waiting: u64,
    /// Flushes under way.
    pub flushes_running: u64,
    /// Compactions under way.
    pub compactions_running: u64,
    /// Estimated number of bytes that compactions still have to rewrite.
    pub compaction_pending_bytes: u64,
    /// Writes are stopped because flushes or compactions are behind.
    pub is_write_stopped: bool,
    /// Rate to which writes are slowed down, in bytes per second; 0: they are not.
    pub delayed_write_rate_bytes: u64,
    /// Total time for which writes were stopped or slowed down, in microseconds.
    pub stalled_us: u64,
    /// What flushes and compactions may write, in bytes per second; 0: any amount, as they are behind.
    pub background_write_limit_bytes_per_s: u64,
    /// Size of the obsolete files that wait to be deleted.
    pub trash_bytes: u64,
    /// Size of those above which further files are deleted at once.
    pub trash_limit_bytes: u64,
    /// Background errors.
    pub background_errors: u64,
    /// Attempts to start a compaction for which the disk had no room.
    pub compactions_postponed: u64,
    /// Size of the blocks in the cache.
    pub block_cache_bytes: u64,
    /// Maximum size of the block cache.
    pub block_cache_limit_bytes: u64,
    /// Size of the blocks in the cache that are in use.
    pub block_cache_pinned_bytes: u64,
    /// Cache hits.
    pub block_cache_hits: u64,
    /// Cache misses.
    pub block_cache_misses: u64,
    /// Size of the rows in the row cache.
    pub row_cache_bytes: u64,
    /// Maximum size of the row cache.
    pub row_cache_limit_bytes: u64,
    /// Lookups that found their row in it.
    pub row_cache_hits: u64,
    /// Lookups that did not.
    pub row_cache_misses: u64,
    /// Memory of the readers of open files, outside the block cache.
    pub table_reader_bytes: u64,
    /// Size of the table files.
    pub sst_bytes: u64,
    /// Number of table files at each level.
    pub level_files: Vec<u64>,
    /// Size of the log on disk.
    pub wal_bytes: u64,
    /// Bytes written to the log.
    pub wal_written_bytes: u64,
    /// Bytes written by flushes.
    pub flush_written_bytes: u64,
    /// Bytes read by compactions.
    pub compaction_read_bytes: u64,
    /// Bytes written by compactions.
    pub compaction_written_bytes: u64,
    /// Open snapshots.
    pub snapshots: u64,
    /// Number of table files that still have to be encrypted as new ones are.
    pub reencryption_files: u64,
}

/// What is encrypted with one key, or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyUse {
    /// The key's id; `None`: not encrypted.
    pub key: Option<String>,
    /// Whether new files are written so.
    pub is_for_new_files: bool,
    /// Number of files with data, logs included.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// Names of checkpoints that have such files.
    pub checkpoints: Vec<String>,
}
