//! Sizes of memtables, files and levels, which follow the size of the volume.
//!
//! A compaction needs free space for a copy of its inputs. With RocksDB's default sizes that can be 1.6 GiB, so below
//! about 12 GiB the volume's size limits them.

use rocksdb::Options;

use super::RocksSettings;
use super::options::memtable_bytes;
use crate::engine::{Space, Volume};

/// A memtable or a file takes at most this fraction of the volume.
const UNITS_PER_VOLUME: u64 = 64;
const UNIT_BYTES_MIN: u64 = 1 << 20;
/// Size of the log and of the first level below L0, in units. RocksDB compacts L0 once it has four files.
const LEVEL_UNITS: u64 = 4;
/// From this size on, a volume has room for twice as many small files of rows in L0 (docs/decisions/0014-data-files.md).
const LARGE_VOLUME_BYTES: u64 = 32 << 30;
/// Maximum size of the inputs of a compaction below L0, in units.
const COMPACTION_UNITS: u64 = 8;
/// RocksDB's defaults, which apply on large volumes.
const FILE_BYTES: u64 = 64 << 20;
const COMPACTION_FILES: u64 = 25;
const MANIFEST_PREALLOCATION_BYTES: u64 = 4 << 20;
/// On a volume that holds more files than this, the files grow up to `FILE_BYTES_MAX`.
const FILES_PER_VOLUME: u64 = 8_192;
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The sizes for one volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    unit_bytes: u64,
    file_bytes: u64,
    is_large: bool,
}

impl Shape {
    /// The sizes for this volume; without a volume, the defaults.
    pub(super) fn of(volume: Option<Volume>) -> Shape {
        let size_bytes = volume.map_or(u64::MAX, |volume| volume.size_bytes);
        let unit_bytes = (size_bytes / UNITS_PER_VOLUME).max(UNIT_BYTES_MIN);
        let file_bytes =
            volume.map_or(0, |volume| volume.size_bytes / FILES_PER_VOLUME).clamp(FILE_BYTES, FILE_BYTES_MAX);
        Shape {
            unit_bytes,
            file_bytes: file_bytes.min(unit_bytes),
            is_large: volume.is_some() && size_bytes >= LARGE_VOLUME_BYTES,
        }
    }

    /// The size of a memtable that is configured to have `wanted_bytes`.
    pub(super) fn memtable_bytes(self, wanted_bytes: usize) -> usize {
        self.unit_bytes.min(wanted_bytes as u64) as usize
    }

    /// The size of the files that compactions write.
    pub(super) fn file_bytes(self) -> u64 {
        self.file_bytes
    }

    /// The maximum size of the inputs of a compaction below L0.
    pub(super) fn compaction_bytes(self) -> u64 {
        (COMPACTION_UNITS * self.unit_bytes).min(COMPACTION_FILES * self.file_bytes)
    }

    pub(super) fn apply_to_database(self, options: &mut Options, settings: &RocksSettings) {
        options.set_max_total_wal_size(settings.wal_bytes_max.min(LEVEL_UNITS * self.unit_bytes));
        options.set_manifest_preallocation_size(self.unit_bytes.min(MANIFEST_PREALLOCATION_BYTES) as usize);
    }

    /// How many files L0 gathers beyond the usual four.
    pub(super) fn extra_flushed_files(self, space: Space, settings: &RocksSettings) -> u64 {
        let has_small_files = space == Space::Rows && settings.write_buffer_bytes as u64 <= 2 * FILE_BYTES;
        if self.is_large && has_small_files { LEVEL_UNITS } else { 0 }
    }

    /// Level 0 is compacted when it has so many files.
    pub(super) fn flushed_files(self, space: Space, settings: &RocksSettings) -> u64 {
        LEVEL_UNITS + self.extra_flushed_files(space, settings)
    }

    /// The size of that many memtables of rows.
    pub(super) fn flushed_bytes(self, settings: &RocksSettings) -> u64 {
        self.flushed_files(Space::Rows, settings) * self.memtable_bytes(settings.write_buffer_bytes) as u64
    }

    /// Each compaction of level 0 rewrites the level below it, so both have about the same size.
    pub(super) fn first_level_bytes(self, space: Space, settings: &RocksSettings) -> u64 {
        let flushed_bytes = self.memtable_bytes(memtable_bytes(space, settings).max(FILE_BYTES as usize)) as u64;
        self.flushed_files(space, settings) * flushed_bytes
    }

    pub(super) fn apply_to_space(self, options: &mut Options, space: Space, settings: &RocksSettings) {
        let (memtable_bytes, flushed_files) = (memtable_bytes(space, settings), self.flushed_files(space, settings));
        options.set_level_zero_file_num_compaction_trigger(flushed_files as i32);
        options.set_write_buffer_size(self.memtable_bytes(memtable_bytes));
        options.set_target_file_size_base(self.file_bytes());
        options.set_max_bytes_for_level_base(self.first_level_bytes(space, settings));
        options.set_max_compaction_bytes(self.compaction_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_grow_with_the_volume() {
        let file_mib = |gib: u64| Shape::of(Some(Volume { size_bytes: gib << 30, free_bytes: 0 })).file_bytes() >> 20;
        assert_eq!([1, 100, 1_024, 16_384].map(file_mib), [16, 64, 128, 256]);
    }
}
