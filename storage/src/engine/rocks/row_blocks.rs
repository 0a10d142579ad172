//! The options of RocksDB that follow the tables: their blocks, the filters of time windows, and the size of the first level.

use std::sync::atomic::Ordering;

use rocksdb::{Options, ReadOptions, SliceTransform};
use starling_file_index::rows::{Codec, TableRule, TableRules};
use starling_model::expiry::newest_timestamp_us;
use starling_model::key;
use starling_model::table_options::BlockOptions;

use super::RocksEngine;
use crate::engine::{FIRST_WINDOW, Space};

/// The size of a block of wide partitions before compression, in bytes. A read of one uncached row decodes all of it.
const WIDE_BLOCK_BYTES: usize = 24 << 10;
/// The size of other blocks if a table asks for Zstandard, and the largest size that it can ask for.
const ZSTANDARD_BLOCK_BYTES: usize = 16 << 10;
const BLOCK_BYTES_MAX: usize = 256 << 10;
/// The level below level 0 has its full size for rows of so many bytes in files. It shrinks with smaller rows, down to a sixteenth.
const USUAL_ROW_BYTES: u64 = 32;
const HALVINGS_MAX: u32 = 4;

pub(super) fn rule_of(options: BlockOptions) -> TableRule {
    let chunk_bytes = options.chunk_kib.map(|kib| (usize::from(kib) << 10).min(BLOCK_BYTES_MAX));
    let (codec, block_bytes) = match options.zstandard_level {
        _ if options.is_uncompressed => (Codec::Off, 0),
        Some(_) => (Codec::Zstandard, chunk_bytes.unwrap_or(ZSTANDARD_BLOCK_BYTES)),
        None => (Codec::Level, 0),
    };
    let is_wide = options.has_clustering && !options.is_uncompressed;
    let wide_block_bytes = if is_wide { chunk_bytes.unwrap_or(WIDE_BLOCK_BYTES) } else { 0 };
    TableRule { codec, zstandard_level: options.zstandard_level.unwrap_or(1).into(), block_bytes, wide_block_bytes }
}

#[inline]
fn is_in_window(key: &[u8]) -> bool {
    key.first_chunk().is_some_and(|table| u64::from_be_bytes(*table) as u32 >= FIRST_WINDOW)
}

/// Whether a row has a clustering key, and no filter lists its partition.
pub(super) fn is_sliced(key: &[u8]) -> bool {
    !is_in_window(key) && partition_of(key).len() < key.len()
}

fn partition_of(key: &[u8]) -> &[u8] {
    &key[..key::partition_length(key).unwrap_or(key.len())]
}

/// Completes the options of rows. The filters of windows also list partitions, so that a slice skips the windows without its partition.
pub(super) fn apply(rules: &TableRules, options: &mut Options) {
    rules.apply(options);
    starling_file_index::newest::record(options, |row| newest_timestamp_us(row).unwrap_or(i64::MAX));
    options.set_prefix_extractor(SliceTransform::create("starling.windows.1", partition_of, Some(is_in_window)));
}

/// Lets a cursor over the rows `start..end` use those filters, if it stays within one partition of a window.
#[inline]
pub(super) fn use_filters(options: &mut ReadOptions, start: &[u8], end: &[u8]) {
    if is_in_window(start) && key::partition_length(start).is_ok_and(|length| end.starts_with(&start[..length])) {
        options.set_prefix_same_as_start(true);
    }
}

impl RocksEngine {
    /// Each compaction of level 0 rewrites the level below it, and RocksDB sizes that level in compressed bytes. With rows of five bytes,
    /// it would rewrite fifty old rows for each new row. After a failure, the next call tries again.
    pub(super) fn follow_row_size(&self) {
        let full_bytes = self.background.disk.shape.first_level_bytes(Space::Rows, &self.settings);
        let sizes = &self.file_sizes().spaces[Space::Rows.index()];
        if sizes.live_bytes < full_bytes >> HALVINGS_MAX {
            return;
        }
        let halvings =
            (sizes.keys.saturating_mul(2 * USUAL_ROW_BYTES) / sizes.live_bytes).max(1).ilog2().min(HALVINGS_MAX);
        if halvings != self.level_halvings.load(Ordering::Relaxed)
            && let Ok(family) = self.family(Space::Rows)
        {
            let level_bytes = (full_bytes >> halvings).to_string();
            if self.db.set_options_cf(family, &[("max_bytes_for_level_base", &level_bytes)]).is_ok() {
                self.level_halvings.store(halvings, Ordering::Relaxed);
            }
        }
    }
}
