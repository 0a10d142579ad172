//! Frees the space of replaced values. RocksDB deletes a blob file once it has no live blob, and can move only the blobs of its oldest
//! files. So a collection empties the files in the order of their age, a few at a time.

use std::sync::atomic::Ordering;

use starling_blob_files::{BLOB_FAMILY, BlobFile, Family};

use crate::engine::EngineError;
use crate::engine::large_values::Collection;
use crate::engine::rocks::RocksEngine;
use crate::engine::rocks::errors::{blob_error, engine_error};

/// A routine collection begins when this fraction of the files is garbage. So at most two bytes are moved for each byte that is freed.
const ROUTINE_SHARE: u64 = 3;
/// The same after a deletion of tables or ranges, and while the disk has less spare space than garbage.
const THOROUGH_SHARE: u64 = 20;
/// Rare large writes leave a small file with each flush. Files are joined if there are more than this, plus one for each `FILE_BYTES_MIN`.
const SMALL_FILES_MAX: u64 = 256;
const FILE_BYTES_MIN: u64 = 2 << 20;
/// Each step rewrites all keys of the family, so it moves this fraction of the values if the disk has room for them.
const STEPS_PER_LAP: u64 = 32;
/// Size of the values that one compaction should move, in bytes. Other compactions and a shutdown wait for it.
const COMPACTION_BYTES: u64 = 256 << 20;

/// The number of the newest file that has to go, so that each run of oldest files is left with less than this fraction of garbage.
fn last_to_collect(files: &[BlobFile], share: u64) -> Option<u64> {
    let (mut all_bytes, mut garbage_bytes, mut last) = (0, 0_u64, None);
    for file in files {
        all_bytes += file.live_bytes + file.garbage_bytes;
        garbage_bytes += file.garbage_bytes;
        if file.garbage_bytes > 0 && garbage_bytes.saturating_mul(share) >= all_bytes {
            last = Some(file.number);
        }
    }
    last
}

impl RocksEngine {
    pub(super) fn collect_garbage(
        &self,
        family: Family<'_>,
        collection: Collection,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<bool, EngineError> {
        let share = match collection {
            Collection::Routine if self.is_collection_due() => {
                return self.empty_oldest_files(family, u64::MAX, must_stop);
            }
            Collection::Routine => return Ok(true),
            Collection::Thorough => THOROUGH_SHARE,
            Collection::Complete => u64::MAX,
        };
        let Some(last) = last_to_collect(&family.blob_files(), share) else { return Ok(true) };
        while family.blob_files().first().is_some_and(|oldest| oldest.number <= last) {
            if !self.empty_oldest_files(family, last, must_stop)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_collection_due(&self) -> bool {
        let (blobs, disk) = (self.file_sizes().blobs, &self.background.disk);
        let is_short = blobs.garbage_bytes > disk.spare_bytes();
        let has_garbage = blobs.garbage_bytes >= disk.shape.file_bytes() / 4
            && blobs.garbage_bytes * if is_short { THOROUGH_SHARE } else { ROUTINE_SHARE } >= blobs.file_bytes;
        let is_behind = has_garbage && (is_short || 5 * blobs.garbage_bytes >= 2 * blobs.file_bytes);
        self.separation.is_behind.store(is_behind, Ordering::Relaxed);
        has_garbage || blobs.count > SMALL_FILES_MAX + blobs.file_bytes / FILE_BYTES_MIN && disk.spare_bytes() > 0
    }

    /// Takes one step: moves the live blobs out of some of the files with numbers up to `last`. Returns whether a file has gone.
    pub(in crate::engine::rocks) fn empty_oldest_files(
        &self,
        family: Family<'_>,
        last: u64,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<bool, EngineError> {
        let _moving = self.separation.moving.lock();
        // With all keys in the last level, each of the following compactions covers only its own keys.
        if must_stop() || !self.compact_blob_family(family, (&[], &[]), 0.0)? {
            return Ok(false);
        }
        let (files, key_files, disk) = (family.blob_files(), self.key_files()?, &self.background.disk);
        let wanted_bytes = (files.iter().map(|file| file.live_bytes).sum::<u64>() / STEPS_PER_LAP)
            .min(key_files.len() as u64 * COMPACTION_BYTES)
            .max(disk.shape.file_bytes() / 2)
            .min(disk.room_bytes() / 2);
        let (mut moved_bytes, mut newest) = (0, None);
        for file in files.iter().take_while(|file| file.number <= last) {
            if newest.is_some() && moved_bytes + file.live_bytes > wanted_bytes {
                break;
            }
            (moved_bytes, newest) = (moved_bytes + file.live_bytes, Some(file.number));
        }
        let Some(newest) = newest else { return Ok(true) };
        let compactions = moved_bytes.div_ceil(COMPACTION_BYTES).max(1);
        for group in key_files.chunks(key_files.len().div_ceil(compactions as usize).max(1)) {
            let now = family.blob_files();
            let count = now.partition_point(|file| file.number <= newest);
            if count == 0 || must_stop() || disk.room_bytes() < moved_bytes / compactions {
                break;
            }
            let last_key = group.iter().map(|(_, last_key)| &last_key[..]).max().unwrap_or_default();
            // RocksDB rounds the number of files down.
            self.compact_blob_family(
                family,
                (&group[0].0, last_key),
                ((count as f64 + 0.1) / now.len() as f64).min(1.0),
            )?;
        }
        Ok(family.blob_files().first().is_none_or(|oldest| oldest.number > files[0].number))
    }

    /// The first and the last key of each of the family's sorted files, in ascending order.
    fn key_files(&self) -> Result<Vec<KeyRange>, EngineError> {
        let files = self.db.live_files().map_err(|error| engine_error(&error))?.into_iter();
        let files = files.filter(|file| file.column_family_name == BLOB_FAMILY && file.level > 0);
        let mut ranges: Vec<KeyRange> = files.filter_map(|file| file.start_key.zip(file.end_key)).collect();
        ranges.sort_unstable();
        Ok(ranges)
    }

    pub(super) fn compact_blob_family(
        &self,
        family: Family<'_>,
        keys: (&[u8], &[u8]),
        moved_share: f64,
    ) -> Result<bool, EngineError> {
        self.check()?;
        self.check_space()?;
        family.compact(keys, moved_share).map_err(|error| blob_error(&error))
    }
}

type KeyRange = (Vec<u8>, Vec<u8>);
