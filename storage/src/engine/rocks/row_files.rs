//! Reads the stored blocks of a range for a new replica, and creates the files for them there.

use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use rocksdb::{DBRawIterator, ReadTier, properties};
use starling_encryption::{DecryptedFile, EncryptedFile, Remote};
use starling_splice::{Cut, FileBounds, Finished};

use super::file_writer::Factory;
use super::{RocksEngine, engine_error, read_options};
use crate::engine::row_files::{FileFactory, RemoteFiles, RowFiles, file_error};
use crate::engine::{CopyMode, Engine, EngineError, Space, StagedFile};

/// A file's part of a range is copied in blocks from this size on, in bytes without compression. Each such part makes a file on the new replica.
const LARGE_BYTES: u64 = 1 << 20;
/// That part must also be this fraction of what all files have between its first and its last key.
const LARGE_SHARE: u64 = 32;
/// Number of bytes between two syncs of a new file. A sync of the commit log may wait behind them.
const SYNCED_BYTES: u64 = 2 << 20;
/// Writes wait while files are ingested.
const FILES_AT_ONCE: u64 = 14;
/// Further files wait while level 0 has so many files, or while compactions are behind by so many bytes.
const FLUSHED_FILES_MAX: u64 = 96;
const PENDING_BYTES_MAX: u64 = 24 << 30;
/// A cursor takes so many steps towards a key before it seeks.
const STEPS_MAX: usize = 8;

impl RocksEngine {
    /// The number of files in the fullest level 0.
    pub(super) fn most_flushed_files(&self) -> u64 {
        self.values_of(&properties::num_files_at_level(0)).max().unwrap_or(0)
    }

    fn rows_in(&self, tier: ReadTier, start: &[u8], end: &[u8]) -> Result<DBRawIterator<'_>, EngineError> {
        let mut options = read_options(tier);
        options.fill_cache(false);
        options.set_iterate_range(start..end);
        Ok(self.db.raw_iterator_cf_opt(self.family(Space::Rows)?, options))
    }
}

impl RowFiles for RocksEngine {
    fn flush_rows(&self) -> Result<(), EngineError> {
        self.check()?;
        self.stop_on(self.db.flush_cf(self.family(Space::Rows)?))
    }

    fn flush_overlapping(&self, keys: &[(Space, Range<Vec<u8>>)]) -> Result<(), EngineError> {
        self.check()?;
        for (space, keys) in keys {
            let family = self.family(*space)?;
            if starling_ingestion::memtable_bytes(&self.db, family, &keys.start, &keys.end) > 0 {
                self.hold_up_writes(|| self.stop_on(self.db.flush_cf(family)))?;
            }
        }
        Ok(())
    }

    fn cut(&self, keys @ [first, start, end]: [&[u8]; 3], bytes_max: usize) -> Result<Option<Finished>, EngineError> {
        // The memtables come first, so that a flush cannot hide a row. The cursor also keeps its files on the disk.
        let mut recent = self.rows_in(ReadTier::Memtable, start, end)?;
        let (files, mut present) = (self.row_file_bounds(), self.rows_in(ReadTier::All, start, end)?);
        if self.separate_family_in(Space::Rows, start, end).is_some() {
            return Ok(None);
        }
        let open =
            |file: &FileBounds| DecryptedFile::open(&self.path.join(format!("{:06}.sst", file.number)), &self.keys);
        let is_large = |file: &FileBounds, stored_bytes: u64, decoded_bytes: u64| {
            decoded_bytes >= LARGE_BYTES
                && stored_bytes
                    >= self.file_bytes_in(Space::Rows, first.max(&file.first), end.min(&file.last)) / LARGE_SHARE
        };
        let cut = Cut::begin(files.as_deref().map_err(Clone::clone)?, open, keys, bytes_max, is_large);
        let Some(mut cut) = readable(cut).flatten() else { return Ok(None) };
        recent.seek_to_first();
        while recent.item().is_some_and(|(key, value)| cut.add_row(key, value)) {
            recent.next();
        }
        recent.status().map_err(|error| engine_error(&error))?;
        for (index, key) in cut.replaced().iter().enumerate() {
            let is_behind = |rows: &DBRawIterator<'_>| rows.key().is_some_and(|at| *at < **key);
            for _ in 0..STEPS_MAX {
                if is_behind(&present) {
                    present.next();
                }
            }
            if index == 0 || is_behind(&present) {
                present.seek(key);
            }
            if present.item().is_none_or(|(at, value)| at == key && !cut.add_row(key, value)) {
                break;
            }
        }
        present.status().map_err(|error| engine_error(&error))?;
        Ok(readable(cut.finish()))
    }

    fn create(&self) -> Result<(StagedFile, Box<dyn Write + Send>), EngineError> {
        let staged = self.next_staged_file(Space::Rows);
        let output = EncryptedFile::create(&staged.path, &self.keys, SYNCED_BYTES).map_err(file_error)?;
        Ok((staged, Box::new(output)))
    }

    fn factory(&self, space: Space, is_for_last_level: bool) -> Result<Box<dyn FileFactory + '_>, EngineError> {
        Ok(Box::new(Factory::new(self, space, is_for_last_level, 2 * SYNCED_BYTES as usize)?))
    }

    fn open_remote(&self, directory: &Path, files: Arc<dyn RemoteFiles>) -> Result<Arc<dyn Engine>, EngineError> {
        let remote = Remote {
            sizes: files.sizes(),
            read: Arc::new(move |name, offset_bytes, data| files.read(name, offset_bytes, data)),
        };
        Ok(Arc::new(RocksEngine::open_read_only(directory, &self.keys, Some(CopyMode::Partial), Some(remote))?))
    }

    fn check_fits(&self, size_bytes: usize) -> Result<(), EngineError> {
        self.background.disk.check_fits(size_bytes)
    }

    /// A file that overlaps recent writes lands in level 0.
    fn room(&self) -> usize {
        let pending = self.pending_compactions();
        let is_behind = pending.new_level_bytes + pending.tiers.streamed_bytes >= PENDING_BYTES_MAX;
        let room =
            if is_behind { 0 } else { FLUSHED_FILES_MAX.saturating_sub(self.most_flushed_files()).min(FILES_AT_ONCE) };
        if room == 0 {
            self.background.hurry();
            self.table_rules.note_load();
        }
        room as usize
    }
}

/// If a file is damaged, the read of its rows reports that with the remedy.
fn readable<T>(outcome: io::Result<T>) -> Option<T> {
    outcome
        .inspect_err(|error| tracing::warn!("streaming reads rows, because it cannot copy stored blocks: {error}"))
        .ok()
}
