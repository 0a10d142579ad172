//! The interface of the ordered key-value engine, implemented by RocksDB and by the simulation's engine.

pub mod caching;
mod disk;
pub(crate) mod forward;
#[doc(hidden)]
pub mod large_values;
pub(crate) mod lost_span;
pub mod memory;
pub(crate) mod merge_rules;
#[cfg(feature = "rocksdb")]
mod records;
#[cfg(feature = "rocksdb")]
pub mod rocks;
mod row_cache;
#[doc(hidden)]
pub mod row_files;
pub(crate) mod row_list;
mod stats;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
pub use disk::{Compacted, DiskLimit, DiskNeeds, Volume};
use starling_model::format;
use starling_model::header::Header;
use starling_model::model::{Row, TableId};
use starling_model::table_options::BlockOptions;
pub use stats::{EngineStats, KeyUse};
use thiserror::Error;

/// In a stored key, an incarnation from this number on is a time window. No table gets that far.
pub(crate) const FIRST_WINDOW: u32 = 1 << 31;

/// A key space (column family) of the engine. Tables are key prefixes within the spaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Space {
    /// Rows; values merge as rows.
    Rows,
    /// Partition headers; values merge as headers.
    Headers,
    /// Small metadata. Values are not merged; the last write wins.
    Meta,
    /// Hints for other replicas. Values are not merged.
    Hints,
    /// Merkle trees and the purge index. Dirty marks and index entries are merged; of leaves the last write wins.
    Trees,
    /// Entries of secondary indexes, and the outboxes of change streams. Values are not merged.
    Indexes,
}

impl Space {
    /// All spaces, in the order of their declaration.
    pub const ALL: [Space; 6] = [Space::Rows, Space::Headers, Space::Meta, Space::Hints, Space::Trees, Space::Indexes];

    /// Name of the column family.
    pub fn name(self) -> &'static str {
        match self {
            Space::Rows => "rows",
            Space::Headers => "headers",
            Space::Meta => "meta",
            Space::Hints => "hints",
            Space::Trees => "trees",
            // Every RocksDB has this column family, so older releases and older snapshots have it too.
            Space::Indexes => "default",
        }
    }

    /// Position within [`Space::ALL`].
    #[cfg(feature = "rocksdb")]
    pub(crate) fn index(self) -> usize {
        self as usize
    }

    /// Merges values of this space, oldest first. Cannot fail, and is associative.
    pub(crate) fn combine<'a>(self, parts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        match self {
            Space::Rows => format::combine::<Row>(parts),
            Space::Headers => format::combine::<Header>(parts),
            Space::Trees => {
                let mut parts = parts.peekable();
                let names_rows = parts.peek().is_some_and(|value| row_list::names_rows(value));
                if names_rows { row_list::combine_rows(parts) } else { merge_rules::combine_marks(parts) }
            }
            Space::Meta | Space::Hints | Space::Indexes => parts.last().unwrap_or_default().to_vec(),
        }
    }
}

/// One operation of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchOperation {
    /// Replaces what is under the key.
    Put(Space, Bytes, Bytes),
    /// Merges a fragment into what is under the key.
    Merge(Space, Bytes, Bytes),
    /// Removes the key.
    Delete(Space, Bytes),
    /// Removes the keys from the first to before the second.
    DeleteRange(Space, Bytes, Bytes),
}

/// Operations that are applied atomically, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    operations: Vec<BatchOperation>,
    size_bytes: usize,
    /// Whether the writer has locked the batch's rows. The engine may then replace a merge by a read and a put.
    pub(crate) has_locked_rows: bool,
    /// The tables that may begin to keep large values separately with this batch.
    pub(crate) separable_tables: Vec<TableId>,
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Replaces what is under `key`.
    pub fn put(&mut self, space: Space, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.size_bytes += key.len() + value.len();
        self.operations.push(BatchOperation::Put(space, key, value));
    }

    /// Merges a fragment into what is under `key`.
    pub fn merge(&mut self, space: Space, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.size_bytes += key.len() + value.len();
        self.operations.push(BatchOperation::Merge(space, key, value));
    }

    /// Removes `key`.
    pub fn delete(&mut self, space: Space, key: impl Into<Bytes>) {
        let key = key.into();
        self.size_bytes += key.len();
        self.operations.push(BatchOperation::Delete(space, key));
    }

    /// Removes the keys `start..end`.
    pub fn delete_range(&mut self, space: Space, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        let (start, end) = (start.into(), end.into());
        self.size_bytes += start.len() + end.len();
        self.operations.push(BatchOperation::DeleteRange(space, start, end));
    }

    /// Adds the operations of another batch.
    pub fn append(&mut self, other: Batch) {
        self.size_bytes += other.size_bytes;
        self.operations.extend(other.operations);
    }

    /// Its operations, in order.
    pub fn operations(&self) -> &[BatchOperation] {
        &self.operations
    }

    /// Its operations, for changes. The batch keeps its size.
    pub(crate) fn operations_mut(&mut self) -> &mut Vec<BatchOperation> {
        &mut self.operations
    }

    /// Takes the operations out.
    pub fn into_operations(self) -> Vec<BatchOperation> {
        self.operations
    }

    /// Size of keys and values, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}

/// When a write returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After a sync of the log: the write survives a power failure.
    Sync,
    /// After writing to the log: the write survives a crash of the process.
    NoSync,
}

/// In which order a cursor walks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Reverse,
}

/// An error of the engine.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EngineError {
    /// The disk failed.
    #[error("storage I/O error: {0}")]
    Io(String),
    /// What is on disk is damaged.
    #[error("storage is corrupt: {0}")]
    Corrupt(String),
    /// The disk is full. Nothing of the write was acknowledged.
    #[error("storage is full: {0}")]
    Full(String),
    /// An earlier write or sync failed, so nothing is acknowledged until the store is opened again.
    #[error("storage stopped after a failed write: {0}")]
    Stopped(String),
    /// It cannot be opened as asked.
    #[error("storage cannot be opened: {0}")]
    Open(String),
    /// A read that was to use memory alone needs a file.
    #[error("the data is not in memory")]
    NotCached,
}

/// Estimated sizes, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineSize {
    /// Live data.
    pub live_bytes: u64,
    /// Files on disk.
    pub disk_bytes: u64,
    /// Memtables.
    pub unflushed_bytes: u64,
}

/// Data that an engine is about to take in.
#[derive(Debug)]
pub enum StagedEntries {
    /// Ascending keys with values to merge, to be written like others.
    InMemory(Space, Vec<(Bytes, Bytes)>),
    /// The same, for [`Engine::ingest`].
    OnDisk(StagedFile),
}

/// A file of an engine's own format that is no part of its data yet. Deleted when it is dropped.
#[derive(Debug)]
pub struct StagedFile {
    /// The space that its entries are of.
    pub space: Space,
    /// Where it is.
    pub path: PathBuf,
    /// Deletes the file, if it is still there.
    pub delete: fn(&Path),
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        (self.delete)(&self.path);
    }
}

/// The last step of an ingestion, which makes the files visible. Writes wait for it. Dropping it deletes the files instead.
#[doc(hidden)]
pub type IngestionCommit<'a> = Box<dyn FnOnce() -> Result<(), EngineError> + 'a>;

/// How strictly [`Engine::open_copy_as`] checks a copy of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyMode {
    /// Like [`Engine::open_copy`], but an incomplete record at the end of the log is an error too.
    Strict,
    /// Sorted files may be missing; a read that needs a missing file fails. The caller must have verified the log.
    Partial,
}

/// A sorted file of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SortedFile {
    /// The file's name within the engine's directory.
    pub name: String,
    /// The space that the file belongs to.
    pub space: Space,
    /// A forward scan opens the file only if it includes a key between these two. `None`: every scan opens the file.
    pub opened_for: Option<(Vec<u8>, Vec<u8>)>,
}

/// An ordered key-value store with merge operators, snapshots and a write-ahead log.
pub trait Engine: Send + Sync {
    /// Applies a batch atomically.
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError>;

    /// Gets much data with ascending keys ready. An engine with files writes it to one, and syncs it after so many bytes each
    /// time: syncing much at once holds up the syncs of the commit log.
    fn stage(
        &self,
        space: Space,
        entries: Vec<(Bytes, Bytes)>,
        _synced_bytes: usize,
    ) -> Result<StagedEntries, EngineError> {
        Ok(StagedEntries::InMemory(space, entries))
    }

    /// Does what [`Engine::ingest`] would otherwise have to do while writes wait.
    fn prepare_ingest(&self, _files: &[StagedFile]) -> Result<(), EngineError> {
        Ok(())
    }

    /// Does the part of [`Engine::ingest`] during which writes go on, and returns the rest.
    #[doc(hidden)]
    fn begin_ingest(&self, files: Vec<StagedFile>) -> Result<IngestionCommit<'_>, EngineError> {
        self.prepare_ingest(&files)?;
        Ok(Box::new(move || self.ingest(files)))
    }

    /// Merges the values in files into those under the same keys, durably.
    fn ingest(&self, files: Vec<StagedFile>) -> Result<(), EngineError> {
        match files.first() {
            Some(file) => Err(EngineError::Open(format!("{}: staged for another engine", file.path.display()))),
            None => Ok(()),
        }
    }

    /// The newest value under a key.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// A consistent view that later writes do not change.
    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError>;

    /// As [`Engine::get`], but fails with [`EngineError::NotCached`] instead of reading a file.
    fn get_cached(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get(space, key)
    }

    /// A snapshot whose lookups and cursors fail with [`EngineError::NotCached`] instead of reading a file.
    fn snapshot_cached(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        self.snapshot()
    }

    /// Syncs the log.
    fn sync(&self) -> Result<(), EngineError>;

    /// Flushes the memtables.
    fn flush(&self) -> Result<(), EngineError>;

    /// Deletes old commit logs whose rows have been flushed. It may flush the small spaces for that, so call it only every few seconds.
    fn release_logs(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// The number of key ranges in which cursors have stepped over many deleted keys, and its limit.
    #[doc(hidden)]
    fn tombstone_runs(&self) -> (usize, usize) {
        (0, 0)
    }

    /// Compacts a few files in which cursors keep stepping over deleted keys, if that is worth it. Returns whether it has finished a range.
    #[doc(hidden)]
    fn compact_tombstone_run(&self) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Compacts all data.
    fn compact(&self) -> Result<(), EngineError>;

    /// Keeps all data as it is now under a name, in the place of what had that name. Costs little: files are linked, not
    /// copied.
    fn checkpoint(&self, _name: &str) -> Result<(), EngineError> {
        Err(EngineError::Open("this engine keeps no checkpoints".into()))
    }

    /// Changes what is kept under a name: writes to it, and reclaims the disk space of ranges of keys (from the first to
    /// the last). It is as before, or changed as a whole, also after a crash.
    fn change_checkpoint(
        &self,
        _name: &str,
        _batch: Batch,
        _reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
    ) -> Result<(), EngineError> {
        Err(EngineError::Open("this engine keeps no checkpoints".into()))
    }

    /// Writes `batch` to a checkpoint, deletes the key ranges `start..end`, and rewrites every file that held a deleted
    /// key or an overwritten metadata value. A call that has failed can be repeated.
    fn erase_from_checkpoint(
        &self,
        _name: &str,
        _batch: Batch,
        _erased: &[(Space, Vec<u8>, Vec<u8>)],
    ) -> Result<(), EngineError> {
        Err(EngineError::Open("this engine keeps no checkpoints".into()))
    }

    /// Like [`Engine::open_copy`], with other checks.
    fn open_copy_as(&self, directory: &Path, _mode: CopyMode) -> Result<Arc<dyn Engine>, EngineError> {
        self.open_copy(directory)
    }

    /// The sorted files of a copy that [`Engine::open_copy`] has opened.
    fn sorted_files(&self) -> Result<Vec<SortedFile>, EngineError> {
        Ok(Vec::new())
    }

    /// Forgets what is kept under a name, if there is any.
    fn remove_checkpoint(&self, _name: &str) -> Result<(), EngineError> {
        Ok(())
    }

    /// Opens a checkpoint of this engine, or a copy of one of another engine, for reading.
    fn open_copy(&self, folder: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        Err(EngineError::Open(format!("{}: this engine opens no copies", folder.display())))
    }

    /// Reclaims the disk space of deleted keys from `start` to `last` (inclusive). Whole files are removed at once.
    /// With `is_thorough` the other files in the range are compacted, which may take seconds without blocking writes.
    fn reclaim(&self, _space: Space, _start: &[u8], _last: &[u8], _is_thorough: bool) -> Result<(), EngineError> {
        Ok(())
    }

    /// Whether the engine keeps its data in files, whose space has to be reclaimed after deletions.
    fn has_files(&self) -> bool {
        false
    }

    /// `None` if the engine keeps large values with the other rows.
    #[doc(hidden)]
    fn large_values(&self) -> Option<&dyn large_values::LargeValues> {
        None
    }

    /// `None` if the engine has no files.
    #[doc(hidden)]
    fn row_files(&self) -> Option<&dyn row_files::RowFiles> {
        None
    }

    /// Sets how the blocks of new files store these tables. Other tables have the default.
    #[doc(hidden)]
    fn set_block_options(&self, _tables: &[(TableId, BlockOptions)]) {}

    /// Estimated size of the keys `start..end` in files, deleted ones included, in bytes.
    fn range_bytes(&self, _space: Space, _start: &[u8], _end: &[u8]) -> u64 {
        0
    }

    /// Waits a few seconds at most until all snapshots that miss earlier writes are released. Returns whether they are.
    fn wait_for_snapshots(&self) -> bool {
        true
    }

    /// Compacts the keys `start..end`, or a first part of them, without blocking writes. If all of these keys are deleted,
    /// `deleted_bytes` is the size of the deleted data in and around them, for which the compaction needs no free space.
    /// Otherwise it is 0.
    fn compact_range(
        &self,
        _space: Space,
        _start: &[u8],
        _end: &[u8],
        _deleted_bytes: u64,
    ) -> Result<Compacted, EngineError> {
        Ok(Compacted::All)
    }

    /// Runs the compactions that the tiers of rows need, until none is due or `must_stop`. Returns whether the engine has tiers. It
    /// has them if it is large enough and its disk has room, and then needs this call several times a second.
    #[doc(hidden)]
    fn compact_tiers(
        &self,
        _is_enabled: &dyn Fn() -> bool,
        _must_stop: &dyn Fn() -> bool,
    ) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Sets how many bytes flushes and compactions may write per second while they keep up. 0 means any amount.
    fn limit_background_writes(&self, _bytes_per_s: u64) {}

    /// The free space that the engine needs now.
    fn disk_needs(&self) -> DiskNeeds {
        DiskNeeds::default()
    }

    /// Limits the engine's use of the disk until the next call. `needs` is the last result of [`Engine::disk_needs`].
    fn limit_disk_use(&self, _limit: DiskLimit, _needs: &DiskNeeds) {}

    /// Re-encrypts one file that still uses an old key. Returns whether there are more.
    fn reencrypt_part(&self) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// What is encrypted with which key.
    fn key_uses(&self) -> Result<Vec<KeyUse>, EngineError> {
        Ok(Vec::new())
    }

    /// Estimated sizes.
    fn size(&self) -> EngineSize;

    /// Size of a space in files and memtables, in bytes; 0 for an engine without files.
    fn space_bytes(&self, _space: Space) -> u64 {
        0
    }

    /// Statistics; `None` for an engine without files.
    fn stats(&self) -> Option<EngineStats> {
        None
    }

    /// Whether the end of the log was damaged and has been dropped when the store was opened. True until
    /// [`Engine::acknowledge_lost_tail`].
    fn has_lost_tail(&self) -> bool {
        false
    }

    /// The loss is recorded elsewhere, and need not be reported again.
    fn acknowledge_lost_tail(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// The error after which the engine accepts no more writes.
    fn failure(&self) -> Option<EngineError>;
}

/// A consistent view of an engine.
pub trait Snapshot: Send + Sync {
    /// The value under a key.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// A cursor over the keys `start..end`, before its first entry in that direction.
    fn cursor(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError>;

    /// A forward cursor that does not fill the block cache, for scans of much data (RocksDB's `fill_cache`).
    fn cursor_uncached(&self, space: Space, start: &[u8], end: &[u8]) -> Result<Box<dyn Cursor + '_>, EngineError> {
        self.cursor(space, start, end, Direction::Forward)
    }
}

/// Walks a range of keys in one direction.
pub trait Cursor: Send + Sync {
    /// Moves to the next entry; false at the end of the range.
    fn advance(&mut self) -> Result<bool, EngineError>;

    /// Makes the next `advance` move to the first entry at or after `key`; in reverse, to the last before `key`.
    /// The key lies within the cursor's range.
    fn seek(&mut self, key: &[u8]);

    /// Tells that a deletion with this timestamp covers the current row and the rest of its partition up to `bound`. The next `advance` may
    /// then skip rows that have nothing newer.
    #[doc(hidden)]
    fn skip_shadowed(&mut self, _bound: &[u8], _timestamp_us: i64) {}

    /// Key of the current entry; empty before the first `advance` and past the end.
    fn key(&self) -> &[u8];

    /// Value of the current entry; empty before the first `advance` and past the end.
    fn value(&self) -> &[u8];
}
