//! Compacts a range of keys on request, in steps of a limited size.

use std::time::{Duration, Instant};

use rocksdb::{BottommostLevelCompaction, CompactOptions, Range, properties};

use super::{RocksEngine, engine_error};
use crate::engine::{Compacted, EngineError, Space};

/// Size of one step through live data, in files. Other compactions and a shutdown wait for the step.
const FILES_PER_STEP: u64 = 4;
/// How long to wait for older snapshots, and the pause between two checks. Reads hold a snapshot for one page or block.
const READERS_PATIENCE: Duration = Duration::from_secs(2);
const READERS_PAUSE: Duration = Duration::from_millis(5);

impl RocksEngine {
    pub(super) fn file_bytes_in(&self, space: Space, start: &[u8], end: &[u8]) -> u64 {
        match self.family(space) {
            Ok(family) if start < end => {
                self.db.get_approximate_sizes_cf(family, &[Range::new(start, end)]).iter().sum()
            }
            _ => 0,
        }
    }

    pub(super) fn wait_for_older_snapshots(&self) -> bool {
        let (sequence, began) = (self.db.latest_sequence_number(), Instant::now());
        loop {
            // The property is 0 while there is no snapshot.
            let oldest = self.db.property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten();
            if oldest.is_some_and(|oldest| oldest == 0 || oldest >= sequence) {
                return true;
            }
            if began.elapsed() > READERS_PATIENCE {
                return false;
            }
            std::thread::sleep(READERS_PAUSE);
        }
    }

    pub(super) fn compact_step(
        &self,
        space: Space,
        (start, end): (&[u8], &[u8]),
        deleted_bytes: u64,
    ) -> Result<Compacted, EngineError> {
        self.check()?;
        self.check_space()?;
        // Steps would not help with deleted data: a range tombstone draws all files below it into one compaction.
        let last = if deleted_bytes == 0 { self.last_key_of_step(space, start, end)? } else { None };
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // A file may reach the last level by a move, with a tombstone and the data that it covers side by side.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        // The binding does not return the outcome of a compaction, so the counters of failures have to tell it.
        let failures = || self.background_errors() + self.compactions_postponed();
        let (family, failures_before) = (self.family(space)?, failures());
        self.with_deleted_bytes(deleted_bytes, || {
            self.db.compact_range_cf_opt(family, Some(start), Some(last.as_deref().unwrap_or(end)), &options);
        });
        if !self.background.disk.is_tight() {
            self.background.trash.pace();
        }
        self.check_space()?;
        if failures() != failures_before && self.file_bytes_in(space, start, last.as_deref().unwrap_or(end)) > 0 {
            // After a compaction has run out of space, RocksDB admits only small ones until as much is free as the last
            // admitted compaction took. A small compaction lowers that bar.
            self.db.compact_range_cf_opt(self.family(Space::Meta)?, None::<&[u8]>, None::<&[u8]>, &options);
            return Ok(Compacted::Postponed);
        }
        Ok(last.map_or(Compacted::All, |last| Compacted::UpTo([&last[..], &[0]].concat())))
    }

    /// The last key of a step from `start`; `None` if the step reaches `end`.
    fn last_key_of_step(&self, space: Space, start: &[u8], end: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        let files = self.db.live_files().map_err(|error| engine_error(&error))?.into_iter();
        let files = files.filter(|file| file.column_family_name == space.name());
        let mut ends: Vec<(Vec<u8>, u64)> = files.filter_map(|file| Some((file.end_key?, file.size as u64))).collect();
        ends.retain(|(key, _)| (start..end).contains(&key.as_slice()));
        ends.sort_unstable();
        let (step_bytes, mut taken_bytes) = (FILES_PER_STEP * self.background.disk.shape.file_bytes(), 0);
        Ok(ends.into_iter().find_map(|(key, size_bytes)| {
            taken_bytes += size_bytes;
            (taken_bytes >= step_bytes).then_some(key)
        }))
    }

    /// RocksDB counts the background errors of all column families in the default one.
    pub(super) fn background_errors(&self) -> u64 {
        self.db.property_int_value(properties::BACKGROUND_ERRORS).ok().flatten().unwrap_or(0)
    }
}
