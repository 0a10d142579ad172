//! Keeps rows with large values in blob files, which compactions do not rewrite (docs/decisions/0024-large-values.md).
//!
//! Such a row has a *separate part* in the blob family, under its usual key. Later small writes are merge operands among the other
//! rows, and a read merges both parts.
//!
//! - [`columns`] knows which tables can have separate parts.
//! - [`writes`] decides where each write goes.
//! - [`cursor`] walks over both parts.
//! - [`erasure`] removes tables from checkpoints.
//! - [`garbage`] frees the space of replaced parts, by [`moving`] the live parts.
//!
//! # Format
//!
//! Since version 8, a store gets the column family `large` with its first large value. Its keys and values are those of `rows`, and all
//! its values are in blob files. The metadata keys `node/large_columns/`, table id, column id (each u32 big-endian) name the tables
//! that have such entries. An SST file's property `starling.blobs.PREFIX` has the size of the blobs of one table id and incarnation,
//! and their first and last file. A request to reclaim space has the value `01` if it may leave garbage in the blob files.

mod columns;
mod cursor;
mod erasure;
mod garbage;
mod moving;
mod writes;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{Cache, ColumnFamilyDescriptor, DB, IteratorMode, Options, ReadOptions};
use starling_blob_files::{BLOB_FAMILY, Database, Family};
use starling_model::key;
use starling_model::model::{TableId, TableRef};

pub(super) use cursor::BothParts;
pub(super) use moving::Moved;

use super::errors::{engine_error, shim_error};
use super::options::blob_family_options;
use super::shape::Shape;
use super::{RocksEngine, RocksSettings};
use crate::engine::large_values::{Collection, LARGE_VALUE_BYTES, LargeValues, RowVisitor};
use crate::engine::{EngineError, Space};
use columns::LargeColumns;

/// The state of a store's large values.
pub(super) struct Separation {
    is_enabled: AtomicBool,
    pub columns: LargeColumns,
    /// Held while a column or the family is added, and during a checkpoint. A checkpoint must not get the writes to a family
    /// that its MANIFEST lacks.
    pub adding: Mutex<()>,
    /// Whether the log has reported that the family cannot be created.
    has_warned: AtomicBool,
    moves: Mutex<moving::Moves>,
    /// The size of the separate parts that were replaced since all keys were last compacted, in bytes.
    uncounted_bytes: AtomicU64,
    /// Whether garbage grows faster than it is collected.
    pub is_behind: AtomicBool,
}

impl Separation {
    pub fn load(db: &Database) -> Result<Self, EngineError> {
        let (is_enabled, adding, has_warned, moves, uncounted_bytes, is_behind) = Default::default();
        let columns = LargeColumns::load(db)?;
        Ok(Separation { is_enabled, columns, adding, has_warned, moves, uncounted_bytes, is_behind })
    }
}

/// The blob family of a store that is about to be opened, if it has that family.
pub(super) fn stored_family(
    path: &Path,
    database: &Options,
    settings: &RocksSettings,
    cache: &Cache,
    shape: Shape,
) -> Result<Option<ColumnFamilyDescriptor>, EngineError> {
    // A new store has no list. Opening the store reports any other error.
    let is_stored = DB::list_cf(database, path).is_ok_and(|names| names.iter().any(|name| name == BLOB_FAMILY));
    is_stored
        .then(|| Ok(ColumnFamilyDescriptor::new(BLOB_FAMILY, blob_family_options(settings, cache, shape)?)))
        .transpose()
}

/// Merges the two parts of a row.
pub(super) fn whole_row(separate: Option<Bytes>, inline: Option<Bytes>) -> Option<Bytes> {
    match (separate, inline) {
        (Some(separate), Some(inline)) => Some(Space::Rows.combine([&separate[..], &inline].into_iter()).into()),
        (separate, inline) => separate.or(inline),
    }
}

impl RocksEngine {
    /// The blob family, if this key may have a separate part.
    #[inline]
    pub(super) fn separate_family(&self, space: Space, key: &[u8]) -> Option<Family<'_>> {
        self.db.blob_family().filter(|_| space == Space::Rows && self.separation.columns.has_key(key))
    }

    /// The blob family, if the keys `start..end` may have separate parts.
    #[inline]
    pub(super) fn separate_family_in(&self, space: Space, start: &[u8], end: &[u8]) -> Option<Family<'_>> {
        self.db.blob_family().filter(|_| space == Space::Rows && self.separation.columns.has_keys_in(start, end))
    }
}

impl LargeValues for RocksEngine {
    fn check_files(&self) -> Result<(), EngineError> {
        self.check_blob_files()
    }

    fn enable(&self) {
        self.separation.is_enabled.store(true, Ordering::Relaxed);
    }

    fn has_table(&self, table: TableId) -> bool {
        self.separation.columns.has_key(&table.0.to_be_bytes())
    }

    fn table_bytes(&self, table: TableRef) -> Result<u64, EngineError> {
        let prefix = [table.id.0.to_be_bytes(), table.incarnation.to_be_bytes()].concat();
        let Some(family) = self.separate_family(Space::Rows, &prefix) else { return Ok(0) };
        let sizes = self.file_sizes();
        let count = || family.blob_bytes_of(&prefix, &key::incarnation_end(table)).map_err(|error| shim_error(&error));
        sizes.blob_bytes_by_table.lock().entry(table).or_insert_with(count).clone()
    }

    fn file_and_garbage_bytes(&self) -> (u64, u64) {
        let blobs = self.file_sizes().blobs;
        (blobs.file_bytes, blobs.garbage_bytes)
    }

    fn last_file(&self) -> u64 {
        self.db.blob_family().and_then(|family| family.blob_files().pop()).map_or(0, |file| file.number)
    }

    fn visit_replaced(
        &self,
        (start, end): (&[u8], &[u8]),
        must_stop: &dyn Fn() -> bool,
        visit: &mut RowVisitor<'_>,
    ) -> Result<bool, EngineError> {
        let Some(family) = self.separate_family_in(Space::Rows, start, end) else { return Ok(true) };
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_range(start..end);
        for entry in self.db.iterator_cf_opt(self.family(Space::Rows)?, options, IteratorMode::Start) {
            let (key, inline) = entry.map_err(|error| engine_error(&error))?;
            if must_stop() {
                return Ok(false);
            }
            // Reads and the collection report a damaged blob.
            let Ok(Some(separate)) = self.db.get_pinned_cf(&family, &key) else { continue };
            let whole = Space::Rows.combine([&separate[..], &inline].into_iter());
            if whole.len() + LARGE_VALUE_BYTES / 2 < separate.len() + inline.len() {
                visit(&key)?;
            }
        }
        Ok(true)
    }

    fn compact_keys(&self, start: &[u8], end: &[u8]) -> Result<bool, EngineError> {
        let Some(family) = self.separate_family_in(Space::Rows, start, end) else { return Ok(true) };
        self.compact_blob_family(family, (start, end), &[])
    }

    fn collect(&self, collection: Collection, must_stop: &dyn Fn() -> bool) -> Result<bool, EngineError> {
        self.db.blob_family().map_or(Ok(true), |family| self.collect_garbage(family, collection, must_stop))
    }
}
