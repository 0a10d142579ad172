//! The blocks and files of rows, which follow their tables: wide partitions get large blocks that are stored by column, and each time
//! window gets files of its own. Releases before format version 8 cannot read such blocks, so a table has no rule until then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::RwLock;
use rocksdb::{AsRawPtr, Options};
use starling_splice::relabel;

use crate::levels::Levels;

pub use bridge::{Codec, TableRule};

/// A block is stored by column if it has so many entries, and is larger than a block of narrow partitions with small rows.
const COLUMN_ENTRIES_MIN: usize = 16;
const COLUMN_BYTES_MIN: usize = 5 << 10;

#[allow(missing_docs, reason = "cxx adds a field to each enum")]
#[cxx::bridge(namespace = "starling")]
mod bridge {
    /// How a block is compressed.
    #[derive(Debug)]
    enum Codec {
        /// By RocksDB, as the level of its file says.
        Level,
        Off,
        Zstandard,
        Columns,
    }

    /// How a table's blocks are made.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct TableRule {
        /// The codec of the blocks that are not stored by column.
        codec: Codec,
        zstandard_level: i32,
        /// The least size of any block, or 0 for RocksDB's own size.
        block_bytes: usize,
        /// The size of a block of wide partitions, or 0 if the table has none.
        wide_block_bytes: usize,
    }

    extern "Rust" {
        type TableRules;

        fn rule_of(&self, key: &[u8]) -> TableRule;
        fn boundary_after(&self, key: &[u8]) -> Vec<u8>;
        fn codec_of(&self, block: &[u8]) -> Codec;
        fn encode(&self, block: &[u8], output: &mut [u8], is_compaction: bool) -> usize;
    }

    extern "Rust" {
        fn is_in_window(key: &[u8]) -> bool;
        fn partition_length(key: &[u8]) -> usize;
        fn column_count(row: &[u8]) -> usize;
        fn decoded_length(stored: &[u8]) -> usize;
        fn decode(stored: &[u8], output: &mut [u8]) -> bool;
        fn relabel(block: &mut [u8], prefix: &[u8]) -> bool;
    }

    unsafe extern "C++" {
        include!("starling-file-index/src/rows.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_options_t"]
        type RawOptions = crate::bridge::RawOptions;

        /// # Safety
        /// The options must exist, and `limit_index` must have been applied to them.
        unsafe fn cut_rows(options: *mut RawOptions, rules: Box<TableRules>);
        /// # Safety
        /// The options must exist, and have a compression manager.
        unsafe fn compress_rows(options: *mut RawOptions, rules: Box<TableRules>);
        /// # Safety
        /// The options must exist.
        unsafe fn read_renamed_filters(options: *mut RawOptions);
    }
}

/// The rules for the blocks and files of a store's rows. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct TableRules {
    by_table: Arc<RwLock<BTreeMap<u32, TableRule>>>,
    levels: Arc<Levels>,
    boundaries: Arc<RwLock<Vec<Vec<u8>>>>,
}

impl TableRules {
    /// Replaces all rules. They apply to the blocks that are written from now on.
    pub fn set(&self, rules: BTreeMap<u32, TableRule>) {
        *self.by_table.write() = rules;
    }

    /// Tells that writes depend on quick compactions for the next seconds. High levels of compression are rationed meanwhile.
    pub fn note_load(&self) {
        self.levels.note_load(Instant::now());
    }

    /// Sets the ascending keys before which compactions end their files.
    pub fn set_boundaries(&self, keys: Vec<Vec<u8>>) {
        *self.boundaries.write() = keys;
    }

    /// The first boundary above `key`; empty if there is none.
    fn boundary_after(&self, key: &[u8]) -> Vec<u8> {
        let boundaries = self.boundaries.read();
        boundaries.get(boundaries.partition_point(|boundary| **boundary <= *key)).cloned().unwrap_or_default()
    }

    /// All rules.
    pub fn get(&self) -> BTreeMap<u32, TableRule> {
        self.by_table.read().clone()
    }

    /// Makes the options of rows follow these rules, and read all blocks. It includes [`crate::limit_index`] and
    /// [`crate::skip_incompressible`].
    pub fn apply(&self, options: &mut Options) {
        crate::limit_index(options);
        crate::skip_incompressible(options);
        // SAFETY: the two calls above have prepared the options. They are borrowed for these calls, which keep no pointer to them.
        unsafe {
            bridge::cut_rows(options.as_raw_ptr().cast(), Box::new(self.clone()));
            bridge::read_renamed_filters(options.as_raw_ptr().cast());
            bridge::compress_rows(options.as_raw_ptr().cast(), Box::new(self.clone()));
        }
    }

    fn rule_of(&self, key: &[u8]) -> TableRule {
        let rule = key.first_chunk().and_then(|table| self.by_table.read().get(&u32::from_be_bytes(*table)).copied());
        rule.unwrap_or(TableRule { codec: Codec::Level, zstandard_level: 0, block_bytes: 0, wide_block_bytes: 0 })
    }

    fn rule_of_block(&self, block: &[u8]) -> TableRule {
        self.rule_of(starling_columns::key_suffixes(block).next().unwrap_or_default())
    }

    fn codec_of(&self, block: &[u8]) -> Codec {
        let rule = self.rule_of_block(block);
        let is_large = rule.wide_block_bytes > 0 && block.len() >= COLUMN_BYTES_MIN.min(rule.wide_block_bytes / 2);
        if is_large && starling_columns::key_suffixes(block).nth(COLUMN_ENTRIES_MIN - 1).is_some() {
            Codec::Columns
        } else {
            rule.codec
        }
    }

    /// Returns the length of the output; 0 leaves the block to RocksDB.
    fn encode(&self, block: &[u8], output: &mut [u8], is_compaction: bool) -> usize {
        let stored = self.levels.with_level(self.rule_of_block(block).zstandard_level, is_compaction, |level| {
            let by_column =
                (self.codec_of(block) == Codec::Columns).then(|| starling_columns::encode(block, level)).flatten();
            by_column.or_else(|| starling_columns::compress(block, level)).unwrap_or_default()
        });
        output.get_mut(..stored.len()).map_or(0, |output| {
            output.copy_from_slice(&stored);
            stored.len()
        })
    }
}

/// Whether the highest bit of the key's incarnation is set.
fn is_in_window(key: &[u8]) -> bool {
    key.get(4).is_some_and(|byte| byte & 0x80 != 0)
}

fn partition_length(key: &[u8]) -> usize {
    starling_columns::partition_length(key).unwrap_or(key.len())
}

fn column_count(row: &[u8]) -> usize {
    starling_columns::column_count(row).unwrap_or(0)
}

/// It is 0 for a damaged block.
fn decoded_length(stored: &[u8]) -> usize {
    starling_columns::decoded_length(stored).unwrap_or(0)
}

fn decode(stored: &[u8], output: &mut [u8]) -> bool {
    let block = starling_columns::decode(stored).ok().filter(|block| block.len() == output.len());
    block.map(|block| output.copy_from_slice(&block)).is_some()
}
