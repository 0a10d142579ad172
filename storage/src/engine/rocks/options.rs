//! How RocksDB is set up.

use rocksdb::statistics::StatsLevel;
use rocksdb::{
    BlockBasedOptions, Cache, ChecksumType, DBCompressionType, DataBlockIndexType, Env, LogLevel, MergeOperands,
    Options,
};
use starling_encryption::Keys;
use starling_file_index::rows::TableRules;

use super::RocksSettings;
use super::index_layout::IndexLayout;
use super::shape::Shape;
use crate::engine::{EngineError, Space};

/// RocksDB's format of table files. Older releases read this format, and `storage/splice` reads and writes it, with XXH3 checksums. So
/// neither may follow RocksDB's defaults.
const FILE_FORMAT: i32 = 7;
/// Bits per key in the Bloom filters, for 1% false positives.
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// Keys for each entry of the hash index in a data block. A lower ratio has fewer collisions, after which a lookup searches the
/// block, and takes more memory. 0.5 to 1.
const HASH_INDEX_RATIO: f64 = 0.75;
/// Size of a memtable's Bloom filter, as a part of the memtable. It spares most lookups the search of memtables that do not have
/// their key. 0 to 0.25.
const MEMTABLE_BLOOM_RATIO: f64 = 0.02;
/// Number of memtables of a column family, and of the index entries. RocksDB stops all writes while those of one family are full.
pub(super) const MEMTABLES: u64 = 3;
const INDEXES_MEMTABLES: u64 = 2;
/// Memtable size of the small spaces, in bytes.
const SMALL_WRITE_BUFFER_BYTES: usize = 4 << 20;
/// The memtables of headers and trees grow with those of rows, at this fraction.
const SMALL_WRITE_BUFFER_SHARE: usize = 12;
/// Memtable size of the hints, in bytes. As hints are written in order, each memtable becomes one file without overlap.
/// 4 to 64 MiB.
const HINTS_WRITE_BUFFER_BYTES: usize = 16 << 20;
/// A memtable of index entries is this fraction of a memtable of rows, and there are two instead of three.
const INDEXES_WRITE_BUFFER_SHARE: usize = 3;
/// A memtable of large values is this fraction of a memtable of rows.
const BLOBS_WRITE_BUFFER_SHARE: usize = 2;
/// Size of a file with the keys of large values, in bytes. It stands for a few GB of values.
const KEY_FILE_BYTES: u64 = 2 << 20;
/// Length of the table's id and incarnation at the start of a key.
const TABLE_PREFIX_BYTES: usize = 8;
/// A file of index entries or of leaves is compacted if this share of it is tombstones, which lookups would have to step over.
const TOMBSTONE_SHARE: f64 = 0.3;
/// How much a flush or compaction gathers before it writes and meets its rate limit, in bytes. It keeps a core meanwhile: 4 ms for
/// each MiB. 64 KiB to 1 MiB.
const FILE_BUFFER_BYTES: u64 = 128 << 10;
/// How much of a table file goes to the disk at once, in bytes. A sync of the log may wait behind it. 256 KiB to 1 MiB.
const WRITE_BACK_BYTES: u64 = 256 << 10;
/// How the last level is compressed. A block that shrinks by less than a quarter is stored as it is, so reading it costs nothing.
const ZSTANDARD: &str = "enabled=true;level=1;max_compressed_bytes_per_kb=768";
/// Each file of rows gets a dictionary of 8 KiB, trained on 400 kB of its first 4 MB. Without one, small blocks compress badly.
const DICTIONARY: &str = "max_dict_bytes=8192;zstd_max_train_bytes=400000;max_dict_buffer_bytes=4000000";
/// Number and size of RocksDB's information logs.
const INFO_LOGS_KEPT: usize = 4;
const INFO_LOG_BYTES_MAX: usize = 1 << 20;

/// Options of the whole database.
pub(super) fn database_options(settings: &RocksSettings, keys: &Keys) -> Result<Options, EngineError> {
    counting_database_options(settings, keys, true)
}

/// With `counts_entries`, a compaction fails unless it has read as many entries as its files should have.
pub(super) fn counting_database_options(
    settings: &RocksSettings,
    keys: &Keys,
    counts_entries: bool,
) -> Result<Options, EngineError> {
    // Without the first option, each cursor would stay within one partition of a window. The crate has no setters for these options.
    let options = Options::default().get_options_from_string(format!(
        "prefix_seek_opt_in_only=true;compaction_verify_record_count={counts_entries}"
    ));
    let mut options = options.map_err(|error| EngineError::Open(error.to_string()))?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_max_total_wal_size(settings.wal_bytes_max);
    options.set_max_background_jobs(settings.background_jobs.max(2));
    // Only one compaction of level 0 runs at a time, so it needs several threads.
    options.set_max_subcompactions((settings.background_jobs / 4).max(1).unsigned_abs());
    // Compactions keep the normal CPU priority: they take RocksDB's mutex, and must keep up while clients use all cores.
    options.set_env(&environment(keys)?);
    if keys.newest().is_some() {
        // RocksDB's information log is not encrypted, and its messages hold keys of the data.
        options.set_log_level(LogLevel::Fatal);
    }
    options.set_max_open_files(settings.open_files_max.max(64));
    // Writes dirty pages continuously, so that a sync of the log never waits for a whole table file.
    options.set_bytes_per_sync(WRITE_BACK_BYTES);
    options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    options.set_keep_log_file_num(INFO_LOGS_KEPT);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_stats_dump_period_sec(0);
    // No timers, which read the clock at every operation. The crate numbers this level one too high, so histograms are kept too.
    options.enable_statistics();
    options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    Ok(options)
}

pub(super) fn write_options(is_synced: bool) -> rocksdb::WriteOptions {
    let mut options = rocksdb::WriteOptions::default();
    options.set_sync(is_synced);
    options
}

/// The files as RocksDB sees them.
pub(super) fn environment(keys: &Keys) -> Result<Env, EngineError> {
    if keys.is_empty() {
        return Env::new().map_err(|error| EngineError::Open(error.to_string()));
    }
    starling_encryption::environment(keys).map_err(EngineError::Open)
}

/// Size of a space's memtable on a large volume, in bytes.
pub(super) fn memtable_bytes(space: Space, settings: &RocksSettings) -> usize {
    match space {
        Space::Rows => settings.write_buffer_bytes,
        Space::Meta => SMALL_WRITE_BUFFER_BYTES,
        Space::Headers | Space::Trees => {
            SMALL_WRITE_BUFFER_BYTES.max(settings.write_buffer_bytes / SMALL_WRITE_BUFFER_SHARE)
        }
        Space::Hints => HINTS_WRITE_BUFFER_BYTES,
        Space::Indexes => settings.write_buffer_bytes / INDEXES_WRITE_BUFFER_SHARE,
    }
}

/// Size of a memtable of large values on a large volume, in bytes.
pub(super) fn blob_memtable_bytes(settings: &RocksSettings) -> usize {
    settings.write_buffer_bytes / BLOBS_WRITE_BUFFER_SHARE
}

pub(super) fn memtables_max(space: Space) -> u64 {
    if space == Space::Indexes { INDEXES_MEMTABLES } else { MEMTABLES }
}

/// Options of one space of a running store. Its compactions compress the last level, which holds most rows, with Zstandard.
pub(super) fn compacting_space_options(
    space: Space,
    settings: &RocksSettings,
    cache: &Cache,
    layout: (IndexLayout, &TableRules),
) -> Result<Options, EngineError> {
    let zstandard = |options: &str| format!("bottommost_compression=kZSTD;bottommost_compression_opts={{{options}}}");
    let last_level = match space {
        Space::Rows => zstandard(&format!("{ZSTANDARD};{DICTIONARY}")),
        Space::Headers | Space::Trees => zstandard(ZSTANDARD),
        Space::Meta | Space::Hints | Space::Indexes => String::new(),
    };
    // The crate has no setters for some of these options.
    let options = Options::default().get_options_from_string(last_level);
    Ok(complete(options.map_err(|error| EngineError::Open(error.to_string()))?, space, settings, cache, layout))
}

/// Options of one space with LZ4 on all levels. They are for reading checkpoints, and for the files of streamed ranges, which must
/// be written quickly.
pub(super) fn space_options(
    space: Space,
    settings: &RocksSettings,
    cache: &Cache,
    layout: (IndexLayout, &TableRules),
) -> Options {
    complete(Options::default(), space, settings, cache, layout)
}

/// Options of the family that keeps its values in blob files. RocksDB's own collection of garbage stays off, because it moves old
/// values in every compaction, and does not look at the free space.
pub(super) fn blob_family_options(
    settings: &RocksSettings,
    cache: &Cache,
    shape: Shape,
) -> Result<Options, EngineError> {
    let options =
        Options::default().get_options_from_string("blob_compression_type=kZSTD;blob_compression_opts={level=1}");
    let options = options.map_err(|error| EngineError::Open(error.to_string()))?;
    // Like metadata, the family has filters and no merge operator.
    let mut options =
        complete(options, Space::Meta, settings, cache, (IndexLayout::Partitioned, &TableRules::default()));
    options.set_write_buffer_size(shape.memtable_bytes(blob_memtable_bytes(settings)));
    options.set_target_file_size_base(KEY_FILE_BYTES);
    options.set_max_bytes_for_level_base(4 * KEY_FILE_BYTES);
    options.add_compact_on_deletion_collector_factory(0, 0, TOMBSTONE_SHARE);
    options.set_enable_blob_files(true);
    options.set_blob_file_size(shape.file_bytes());
    options.set_blob_cache(cache);
    starling_blob_files::prepare(&mut options, TABLE_PREFIX_BYTES);
    Ok(options)
}

/// Adds the options that a space always has.
fn complete(
    mut options: Options,
    space: Space,
    settings: &RocksSettings,
    cache: &Cache,
    (layout, rules): (IndexLayout, &TableRules),
) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_format_version(FILE_FORMAT);
    blocks.set_checksum_type(ChecksumType::XXH3);
    blocks.set_block_cache(cache);
    // Index entries are found by seeks, which use no filter.
    if space != Space::Indexes {
        blocks.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
    }
    // Keeps index and filter blocks within the size of the cache, and those of the newest files in it.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    layout.apply(&mut blocks);
    if space == Space::Rows {
        // Lookups find their key in a block at once, instead of by a binary search. The other spaces are walked, or small.
        blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
        blocks.set_data_block_hash_ratio(HASH_INDEX_RATIO);
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
    }
    options.set_block_based_table_factory(&blocks);
    match space {
        Space::Rows => super::row_blocks::apply(rules, &mut options),
        _ => starling_file_index::limit_index(&mut options),
    }
    options.set_compression_type(DBCompressionType::Lz4);
    if space == Space::Hints {
        starling_file_index::skip_incompressible(&mut options);
    }
    options.set_write_buffer_size(memtable_bytes(space, settings));
    options.set_max_write_buffer_number(memtables_max(space) as i32);
    // RocksDB never reaches these limits. `pressure.rs` slows writers down instead, and does not stop them.
    options.set_level_zero_slowdown_writes_trigger(1 << 20);
    options.set_level_zero_stop_writes_trigger(1 << 20);
    options.set_soft_pending_compaction_bytes_limit(usize::MAX >> 8);
    options.set_hard_pending_compaction_bytes_limit(usize::MAX >> 8);
    options.set_max_successive_merges(settings.successive_merges_max);
    if matches!(space, Space::Indexes | Space::Trees) {
        options.add_compact_on_deletion_collector_factory(0, 0, TOMBSTONE_SHARE);
    }
    if !matches!(space, Space::Meta | Space::Hints | Space::Indexes) {
        let merge = move |_: &[u8], existing: Option<&[u8]>, operands: &MergeOperands| {
            Some(space.combine(existing.into_iter().chain(operands)))
        };
        options.set_merge_operator_associative(&format!("starling.{}.1", space.name()), merge);
    }
    options
}
