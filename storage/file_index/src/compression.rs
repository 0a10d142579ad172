//! Spends little time on data that does not compress, such as images and encrypted values.

use rocksdb::{AsRawPtr, Options};

/// After so many blocks in a row have not compressed, blocks that look random are skipped. One in so many is still tried, because
/// random bytes that repeat do compress. The number is prime, so that those tries do not fall in step with a pattern in the data.
const PATIENCE: usize = 31;
/// A file gets a dictionary only if its samples together compress to at most this percentage. Otherwise single blocks would not
/// compress well enough with a dictionary either.
const DICTIONARY_PERCENT_MAX: usize = 80;

#[cxx::bridge(namespace = "starling")]
mod bridge {
    unsafe extern "C++" {
        include!("starling-file-index/src/compression.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_options_t"]
        type RawOptions = crate::bridge::RawOptions;

        /// # Safety
        /// The options must exist, and `patience` must not be 0.
        unsafe fn skip_incompressible(options: *mut RawOptions, patience: usize, dictionary_percent_max: usize);
    }
}

/// Lets the files that are written with these options skip compression where it keeps failing. Their format stays the same.
pub fn skip_incompressible(options: &mut Options) {
    // SAFETY: the options are borrowed for the whole call, which keeps no pointer to them.
    unsafe { bridge::skip_incompressible(options.as_raw_ptr().cast(), PATIENCE, DICTIONARY_PERCENT_MAX) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test panics where it fails")]
mod tests {
    use std::hash::{DefaultHasher, Hash, Hasher};

    use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, DBCompressionType};

    use super::*;

    /// Each value fills one block.
    const BLOCKS: u32 = 2_000;

    struct Written {
        bytes: usize,
        failed_blocks: u64,
        has_dictionary: bool,
    }

    fn value(number: u32, is_random: bool) -> Vec<u8> {
        let word = |index: u32| {
            let mut hasher = DefaultHasher::new();
            (number, index).hash(&mut hasher);
            let random = hasher.finish();
            if is_random { random.to_le_bytes() } else { (random % 50).to_le_bytes() }
        };
        (0..520).flat_map(word).collect()
    }

    fn write(skips: bool, is_random: fn(u32) -> bool) -> Written {
        write_values(skips, |number| value(number, is_random(number)))
    }

    /// Writes and compacts a file. Checks that options without the wrapper read it, as those of older releases must.
    fn write_values(skips: bool, value: impl Fn(u32) -> Vec<u8>) -> Written {
        let zstandard = "bottommost_compression=kZSTD;\
            bottommost_compression_opts={enabled=true;level=1;max_dict_bytes=8192;zstd_max_train_bytes=400000}";
        let (folder, mut options) =
            (tempfile::tempdir().unwrap(), Options::default().get_options_from_string(zstandard).unwrap());
        options.create_if_missing(true);
        options.enable_statistics();
        options.set_compression_type(DBCompressionType::Lz4);
        if skips {
            skip_incompressible(&mut options);
        }
        let db = DB::open(&options, folder.path()).unwrap();
        (0..BLOCKS).for_each(|number| db.put(number.to_be_bytes(), value(number)).unwrap());
        let mut all_levels = CompactOptions::default();
        all_levels.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &all_levels);
        let [file] = &db.live_files().unwrap()[..] else { panic!("the data fits into one file") };
        let stored = std::fs::read(folder.path().join(file.name.trim_start_matches('/'))).unwrap();
        drop(db);
        let plain = DB::open(&Options::default(), folder.path()).unwrap();
        assert!((0..BLOCKS).all(|number| plain.get(number.to_be_bytes()).unwrap() == Some(value(number))));
        let statistics = options.get_statistics().unwrap();
        let failed =
            statistics.lines().find(|line| line.starts_with("rocksdb.number.block_compression_rejected")).unwrap();
        Written {
            bytes: stored.len(),
            failed_blocks: failed.rsplit(' ').next().unwrap().parse().unwrap(),
            has_dictionary: stored.windows(16).any(|name| name == b"compression_dict"),
        }
    }

    #[test]
    fn few_random_blocks_are_tried_and_no_dictionary_is_trained() {
        let (before, after) = (write(false, |_| true), write(true, |_| true));
        assert!(before.failed_blocks >= BLOCKS.into(), "{} blocks", before.failed_blocks);
        assert!(after.failed_blocks * 10 < before.failed_blocks, "{} blocks", after.failed_blocks);
        assert!(!after.has_dictionary);
    }

    #[test]
    fn a_large_block_is_compressed_although_it_looks_random() {
        let values = |number| value(number, true).repeat(if number % 40 == 39 { 64 } else { 1 });
        let (before, after) = (write_values(false, values).bytes, write_values(true, values).bytes);
        assert!(after * 100 <= before * 103, "{after} bytes instead of {before}");
    }

    #[test]
    fn compressible_blocks_stay_compressed_beside_random_ones() {
        assert!(write(true, |_| false).has_dictionary);
        let patterns: [fn(u32) -> bool; 5] = [
            |_| false,
            |number| number % 4 > 0,
            |number| number < BLOCKS / 2,
            |number| number % 45 < 40,
            |number| number < 40 || number % 2 == 0,
        ];
        for is_random in patterns {
            let (before, after) = (write(false, is_random).bytes, write(true, is_random).bytes);
            assert!(after * 100 <= before * 103, "{after} bytes instead of {before}");
        }
    }
}
