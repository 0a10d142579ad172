//! Keeps RocksDB within the free space of its disk.
//!
//! RocksDB starts a compaction without looking at the free space. A compaction that fills the disk makes the next write
//! to the log fail. RocksDB then refuses all writes, deletions included, until a memtable's worth of space is free and it
//! has flushed; it checks that every 5 seconds. So compactions are admitted here only if their output fits.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use rocksdb::statistics::Ticker;
use rocksdb::{WriteBatch, WriteOptions, properties};

use super::RocksEngine;
use super::file_sizes::SpaceSizes;
use super::options::memtable_bytes;
use super::shape::Shape;
use super::trash::Trash;
use crate::engine::{Batch, BatchOperation, DiskLimit, DiskNeeds, EngineError, Space, Volume};

/// Space for the MANIFEST, the OPTIONS file, the information log and writes of metadata, in bytes.
const METADATA_BYTES: u64 = 4 << 20;
/// Size from which a batch of rows or hints is refused while no space is spare, in bytes. Such batches come from a long
/// queue of writes that were accepted just before the disk ran low.
const LARGE_BATCH_BYTES: usize = 256 << 10;
/// Obsolete files are deleted at once while less than this is spare, in bytes.
const TRASH_SPARE_BYTES: u64 = 2 * super::trash::BYTES_MAX;

/// The state of a store's use of its disk.
pub(super) struct DiskUse {
    pub(super) shape: Shape,
    /// The last limit, and the size of the deleted data that the running manual compaction will not write again.
    admission: Mutex<(Option<CompactionRoom>, u64)>,
    spare_bytes: AtomicU64,
    room_bytes: AtomicU64,
    /// Number of operations that failed for lack of space since RocksDB last accepted a write.
    full_errors: AtomicU64,
    /// Whether the disk has room for the compactions that are due.
    can_compact: AtomicBool,
}

/// A compaction may start if all sorted files, a copy of its inputs and `kept_bytes` fit into `capacity_bytes`.
#[derive(Clone, Copy)]
struct CompactionRoom {
    capacity_bytes: u64,
    kept_bytes: u64,
}

impl DiskUse {
    /// Without any limit.
    pub(super) fn unlimited() -> Self {
        DiskUse {
            shape: Shape::of(None),
            admission: Mutex::default(),
            spare_bytes: AtomicU64::new(u64::MAX),
            room_bytes: AtomicU64::new(u64::MAX),
            full_errors: AtomicU64::new(0),
            can_compact: AtomicBool::new(true),
        }
    }

    /// For a store that is about to be opened. RocksDB starts compactions while it opens, so they need a limit already.
    pub(super) fn before_open(folder: &Path, volume: Volume, files: &Trash) -> Self {
        let disk = DiskUse { shape: Shape::of(Some(volume)), ..DiskUse::unlimited() };
        let capacity_bytes = sorted_bytes_in(folder).saturating_add(volume.free_bytes);
        let admission = CompactionRoom { capacity_bytes, kept_bytes: volume.free_bytes / 2 };
        disk.room_bytes.store(volume.free_bytes / 2, Ordering::Relaxed);
        disk.admit(files, |(limit, _)| *limit = Some(admission));
        disk
    }

    fn admit(&self, files: &Trash, change: impl FnOnce(&mut (Option<CompactionRoom>, u64))) {
        let mut admission = self.admission.lock();
        change(&mut admission);
        if let (Some(CompactionRoom { capacity_bytes, kept_bytes }), deleted_bytes) = *admission {
            // RocksDB adds sizes to these values, which must not overflow.
            files.limit_compactions(capacity_bytes.saturating_add(deleted_bytes).min(1 << 62), kept_bytes.min(1 << 61));
        }
    }

    /// Size of the new data that still fits, in bytes.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.spare_bytes.load(Ordering::Relaxed)
    }

    /// The space that a compaction may fill, in bytes.
    pub(super) fn room_bytes(&self) -> u64 {
        self.room_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn can_compact(&self) -> bool {
        self.can_compact.load(Ordering::Relaxed)
    }

    /// Whether obsolete files have to be deleted at once.
    pub(super) fn is_tight(&self) -> bool {
        self.spare_bytes() < TRASH_SPARE_BYTES
    }

    pub(super) fn note_full(&self) {
        self.full_errors.fetch_add(1, Ordering::SeqCst);
    }

    /// Refuses `size_bytes` of new data if they do not fit.
    pub(super) fn check_fits(&self, size_bytes: usize) -> Result<(), EngineError> {
        if size_bytes as u64 > self.spare_bytes() {
            return Err(EngineError::Full(format!("the disk has no room for {size_bytes} more bytes of data")));
        }
        Ok(())
    }

    /// Refuses a large batch of rows or hints while no space is spare.
    pub(super) fn check_batch(&self, batch: &Batch) -> Result<(), EngineError> {
        let adds_data = |operation: &BatchOperation| {
            matches!(operation, BatchOperation::Merge(Space::Rows, ..) | BatchOperation::Put(Space::Hints, ..))
        };
        let is_large = batch.size_bytes() >= LARGE_BATCH_BYTES;
        if is_large && self.spare_bytes() == 0 && batch.operations().iter().any(adds_data) {
            return self.check_fits(batch.size_bytes());
        }
        Ok(())
    }
}

impl RocksEngine {
    pub(super) fn needs(&self) -> DiskNeeds {
        let shape = self.background.disk.shape;
        let memtables = Space::ALL.map(|space| shape.memtable_bytes(memtable_bytes(space, &self.settings)) as u64);
        let memtable_bytes = memtables.into_iter().max().unwrap_or(0);
        let unflushed_bytes = self.sum_of(properties::CUR_SIZE_ALL_MEM_TABLES);
        // The memtables count twice, because they join the next compaction once they are flushed.
        let working_bytes = flush_bytes(unflushed_bytes, memtable_bytes) + unflushed_bytes + self.compaction_bytes();
        DiskNeeds { unflushed_bytes, memtable_bytes, working_bytes, is_out_of_space: self.check_space().is_err() }
    }

    pub(super) fn limit(&self, limit: DiskLimit, needs: &DiskNeeds) {
        let (disk, files) = (&self.background.disk, &self.background.trash);
        disk.spare_bytes.store(limit.spare_bytes, Ordering::Relaxed);
        let is_low = limit.spare_bytes == 0;
        let written_bytes = if is_low {
            needs.unflushed_bytes + METADATA_BYTES
        } else {
            flush_bytes(needs.unflushed_bytes, needs.memtable_bytes)
        };
        let admission = CompactionRoom {
            capacity_bytes: files.tracked_bytes().saturating_add(limit.free_bytes),
            kept_bytes: limit.kept_bytes.saturating_add(written_bytes),
        };
        disk.admit(files, |(limit, _)| *limit = Some(admission));
        disk.room_bytes.store(limit.free_bytes.saturating_sub(admission.kept_bytes), Ordering::Relaxed);
        if disk.is_tight() {
            files.hurry();
        }
        let has_room = limit.free_bytes.saturating_sub(limit.kept_bytes) >= needs.working_bytes;
        disk.can_compact.store(has_room && !is_low, Ordering::Relaxed);
        self.review_writers_limit();
    }

    /// Runs a manual compaction whose inputs contain up to `deleted_bytes` that it will not write again.
    pub(super) fn with_deleted_bytes(&self, deleted_bytes: u64, compact: impl FnOnce()) {
        let (disk, files) = (&self.background.disk, &self.background.trash);
        disk.admit(files, |(_, deleted)| *deleted = deleted_bytes);
        compact();
        disk.admit(files, |(_, deleted)| *deleted = 0);
    }

    /// Fails while RocksDB has not recovered from a lack of space. RocksDB has no property for that, so after such an
    /// error this tries an empty write.
    pub(super) fn check_space(&self) -> Result<(), EngineError> {
        let errors = &self.background.disk.full_errors;
        let count = errors.load(Ordering::SeqCst);
        if count == 0 {
            return Ok(());
        }
        let mut options = WriteOptions::default();
        options.set_no_slowdown(true);
        let written = self.db.write_opt(WriteBatch::default(), &options);
        if written.is_ok() && errors.compare_exchange(count, 0, Ordering::SeqCst, Ordering::SeqCst).is_ok() {
            return Ok(());
        }
        Err(EngineError::Full("RocksDB waits for free space".into()))
    }

    /// Number of compactions that were not admitted. RocksDB counts each of them as a background error too.
    pub(super) fn compactions_postponed(&self) -> u64 {
        self.options.get_ticker_count(Ticker::CompactionCancelled)
    }

    /// Space for the largest compaction that may come next, less what the running compaction has written already.
    fn compaction_bytes(&self) -> u64 {
        let sizes = self.file_sizes();
        // A collection of garbage moves at least one blob file.
        let moved_bytes = sizes.blobs.file_bytes.min(2 * self.background.disk.shape.file_bytes());
        let largest =
            sizes.spaces.iter().filter_map(|space| self.largest_compaction_bytes(space)).chain([moved_bytes]).max();
        let files = &self.background.trash;
        let installed_bytes = sizes.total_bytes() + files.size_bytes();
        largest.unwrap_or(0).saturating_sub(files.tracked_bytes().saturating_sub(installed_bytes))
    }

    /// A compaction of L0 takes all of L0 and of the base level, whatever their size. The others are limited.
    fn largest_compaction_bytes(&self, space: &SpaceSizes) -> Option<u64> {
        let levels = &space.level_bytes;
        let top_bytes = levels.first()? + levels.get(space.base_level).unwrap_or(&0);
        Some(top_bytes.max(levels.iter().sum::<u64>().min(self.background.disk.shape.compaction_bytes())))
    }
}

/// Space to flush the memtables while writes go on: the flushed files, a new log, for which RocksDB preallocates 1.1
/// memtables, and one more memtable of writes.
fn flush_bytes(unflushed_bytes: u64, memtable_bytes: u64) -> u64 {
    unflushed_bytes + memtable_bytes * 21 / 10 + METADATA_BYTES
}

/// Size of the data files of a store that is not open, in bytes.
pub(super) fn sorted_bytes_in(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let sorted = entries
        .filter(|entry| entry.path().extension().is_some_and(|extension| extension == "sst" || extension == "blob"));
    sorted.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}
