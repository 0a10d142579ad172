//! Keeps the indexes of RocksDB's files small when keys are long, and [skips](skip_incompressible) blocks that do not compress.
//!
//! A file's index has one key for each block, and RocksDB holds the whole index in memory to write or to read the file. By default,
//! a key that is larger than a block gets a block of its own, so the index repeats every such key. The `rocksdb` crate offers no
//! way to change where blocks and files end.
#![allow(unsafe_code)]

mod compression;
mod levels;
#[doc(hidden)]
pub mod newest;
#[doc(hidden)]
pub mod rows;
#[doc(hidden)]
pub mod single_file;

pub use compression::skip_incompressible;
use rocksdb::{AsRawPtr, Options};

/// A block is at least this many times as large as its key in the index. With blocks of 4 KiB, that changes nothing for keys of up
/// to 256 bytes. A higher ratio makes indexes smaller, and point reads of long keys slower.
const BLOCK_BYTES_PER_INDEX_BYTE: usize = 16;
/// A compaction starts a new file when the keys in the index reach this size. RocksDB's own limit counts compressed bytes, so it
/// does not bound the index of data that compresses well. Each file keeps its first and its last key in memory, so a lower limit
/// costs memory too.
const INDEX_BYTES_MAX: usize = 8 << 20;

#[cxx::bridge(namespace = "starling")]
mod bridge {
    unsafe extern "C++" {
        include!("starling-file-index/src/boundaries.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_options_t"]
        type RawOptions;

        /// # Safety
        /// The options must exist, and `block_bytes_per_index_byte` must not be 0.
        unsafe fn limit_index(options: *mut RawOptions, block_bytes_per_index_byte: usize, index_bytes_max: usize);
    }
}

/// Limits the index of each file that is written with these options. The format of the files stays the same. Call this after
/// [`Options::set_block_based_table_factory`], which would undo it.
pub fn limit_index(options: &mut Options) {
    // SAFETY: the options are borrowed for the whole call, which keeps no pointer to them.
    unsafe { bridge::limit_index(options.as_raw_ptr().cast(), BLOCK_BYTES_PER_INDEX_BYTE, INDEX_BYTES_MAX) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test panics where it fails")]
mod tests {
    use rocksdb::{BlockBasedOptions, BottommostLevelCompaction, CompactOptions, DB, DBCompressionType};

    use super::*;

    const LONG: usize = 65_000;

    #[derive(Debug, PartialEq)]
    struct Written {
        files: usize,
        blocks: usize,
        index_bytes: usize,
    }

    /// Writes and compacts `count` entries, checks that each can be read, and describes the files.
    fn write(is_limited: bool, count: u32, key: impl Fn(u32) -> Vec<u8>, value_bytes: usize) -> Written {
        let (folder, mut options) = (tempfile::tempdir().unwrap(), Options::default());
        options.create_if_missing(true);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_block_based_table_factory(&BlockBasedOptions::default());
        if is_limited {
            limit_index(&mut options);
        }
        let (db, value) = (DB::open(&options, folder.path()).unwrap(), vec![1; value_bytes]);
        (0..count).for_each(|number| db.put(key(number), &value).unwrap());
        let mut all_levels = CompactOptions::default();
        all_levels.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &all_levels);
        assert!((0..count).all(|number| db.get_pinned(key(number)).unwrap().as_deref() == Some(&value[..])));
        let properties = db.property_value("rocksdb.aggregated-table-properties").unwrap().unwrap();
        let property = |name: &str| {
            let found = properties.split("; ").find(|property| property.starts_with(name)).unwrap();
            found.rsplit_once('=').unwrap().1.parse().unwrap()
        };
        let files = db.live_files().unwrap().len();
        Written { files, blocks: property("# data blocks"), index_bytes: property("index block size") }
    }

    /// The key of a row: the partition's number, a partition key of `bytes`, and the row's number.
    fn row_key(number: u32, rows_per_partition: u32, bytes: usize) -> Vec<u8> {
        [&(number / rows_per_partition).to_be_bytes()[..], &vec![b'x'; bytes], &number.to_be_bytes()].concat()
    }

    #[test]
    fn short_keys_get_the_same_blocks_as_by_default() {
        let key = |number| row_key(number, 1_000, 248);
        assert_eq!(write(true, 10_000, key, 100), write(false, 10_000, key, 100));
    }

    #[test]
    fn long_keys_that_differ_early_get_the_same_blocks_as_by_default() {
        let key = |number| row_key(number, 1, LONG);
        assert_eq!(write(true, 100, key, 100), write(false, 100, key, 100));
    }

    #[test]
    fn the_index_does_not_repeat_a_long_partition_key_for_each_row() {
        let key = |number| row_key(number, u32::MAX, LONG);
        assert_eq!(write(false, 500, key, 10).blocks, 500);
        let written = write(true, 500, key, 10);
        assert!(written.index_bytes < 4 * LONG, "{written:?}");
    }

    #[test]
    fn blocks_end_between_small_partitions_with_long_keys() {
        let written = write(true, 600, |number| row_key(number, 3, LONG), 10);
        assert!(written.blocks == 200 && written.index_bytes < 2 * LONG, "{written:?}");
    }

    #[test]
    fn a_compaction_starts_a_new_file_when_the_index_is_full() {
        // Each row needs a block of its own, and all rows compress to a fraction of one file.
        let rows = (INDEX_BYTES_MAX / LONG + 10) as u32;
        let written = write(true, rows, |number| row_key(number, u32::MAX, LONG), 1 << 20);
        assert_eq!((written.files, written.blocks), (2, rows as usize));
    }
}
