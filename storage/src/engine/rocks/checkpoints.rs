//! RocksDB checkpoints. Each checkpoint is a directory with hard links to the store's SST files and a copy of its
//! write-ahead log.

use std::fs::File;
use std::io::{Error, ErrorKind};
use std::path::Path;

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BottommostLevelCompaction, Cache, ColumnFamilyDescriptor, CompactOptions, DB, DBRecoveryMode, ReadOptions,
};
use starling_blob_files::{BLOB_FAMILY, Database};
use starling_encryption::{Remote, remote_environment};

use super::errors::shim_error;
use super::index_layout::IndexLayout;
use super::large_values::stored_family;
use super::{
    BackgroundWrites, Batch, Durability, Engine, EngineError, Keys, RocksEngine, RocksSettings, Space, WHOLE_LOG,
    database_options, encryption, engine_error, open_error, space_options, trash,
};
use crate::engine::{CopyMode, SortedFile, records};

/// Subdirectory of the data directory that holds the checkpoints.
pub(super) const DIRECTORY: &str = "snapshots";
/// Prefix of a checkpoint's directory name while the checkpoint is being modified.
const CHANGING_PREFIX: &str = ".changing-";
/// Prefixes of the directory names of checkpoints that are being created and removed. No snapshot's name begins with a
/// dot.
const NEW_PREFIX: &str = ".new-";
const REMOVED_PREFIX: &str = ".removed-";
/// A file that tells a checkpoint from an ordinary data directory, and its content.
const MARKER_FILE: &str = "CHECKPOINT";
const MARKER_TEXT: &str = "This directory is a Starling checkpoint. It is complete if it has the manifest part.json.\n";
/// A write-ahead log of up to this size is copied into the checkpoint. If the log is larger, the memtables are flushed
/// first. Sensible range: 16 to 256 MiB, which can be copied in a fraction of a second.
const COPIED_LOG_BYTES_MAX: u64 = 64 << 20;

/// Size of the block cache for scanning a checkpoint, in bytes.
const CACHE_BYTES: usize = 16 << 20;
const PARTIAL_OPEN_FILES_MAX: i32 = 74;

impl RocksEngine {
    /// Opens a checkpoint, or a copy of one, for reading.
    pub fn open_checkpoint(path: &Path) -> Result<Self, EngineError> {
        Self::open_encrypted_checkpoint(path, &Keys::default())
    }

    /// Like [`RocksEngine::open_checkpoint`], for a checkpoint whose files are encrypted with `keys`.
    pub fn open_encrypted_checkpoint(path: &Path, keys: &Keys) -> Result<Self, EngineError> {
        Self::open_read_only(path, keys, None, None)
    }

    pub(super) fn open_read_only(
        path: &Path,
        keys: &Keys,
        mode: Option<CopyMode>,
        remote: Option<Remote>,
    ) -> Result<Self, EngineError> {
        records::check(path, keys).map_err(|error| encryption::explain(error, path, keys))?;
        let settings = RocksSettings { block_cache_bytes: CACHE_BYTES, ..RocksSettings::default() };
        let cache = Cache::new_lru_cache(settings.block_cache_bytes);
        let spaces = Space::ALL.map(|space| {
            ColumnFamilyDescriptor::new(
                space.name(),
                space_options(space, &settings, &cache, (IndexLayout::Whole, &Default::default())),
            )
        });
        let mut options = database_options(&settings, keys)?;
        if let Some(remote) = remote {
            options.set_env(&remote_environment(keys, remote).map_err(EngineError::Open)?);
        }
        if mode == Some(CopyMode::Partial) {
            // A restore has several checkpoints open, and reads only a few files of each at a time.
            options.set_max_open_files(PARTIAL_OPEN_FILES_MAX);
            options.set_table_cache_num_shard_bits(0);
            options.set_skip_stats_update_on_db_open(true);
        }
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        // RocksDB's default is to stop at a damaged record and to report success. An intact checkpoint may end with an
        // incomplete record, because the log is copied while it is being written.
        let is_strict = mode == Some(CopyMode::Strict);
        options.set_wal_recovery_mode(if is_strict { DBRecoveryMode::AbsoluteConsistency } else { WHOLE_LOG });
        options.set_paranoid_checks(mode != Some(CopyMode::Partial));
        let background = BackgroundWrites::limit(&mut options)?;
        let large = stored_family(path, &options, &settings, &cache, background.disk.shape)?;
        let db = DB::open_cf_descriptors_read_only(&options, path, spaces.into_iter().chain(large), false)
            .map(Database::new);
        let db = db.map_err(|error| encryption::explain(open_error(path, &error), path, keys))?;
        Self::around(db, path, keys, (options, settings), cache, background)
    }
}

/// Takes a checkpoint of the store, replacing any checkpoint of the same name.
pub(super) fn create(db: &DB, path: &Path, name: &str) -> Result<(), EngineError> {
    remove(path, name)?;
    let directory = path.join(DIRECTORY);
    std::fs::create_dir_all(&directory).map_err(|error| io_error(&directory, &error))?;
    // RocksDB builds a checkpoint in `DIRECTORY.tmp` and first deletes whatever is there. Under the checkpoint's own
    // name, that could be another checkpoint.
    let new = directory.join(format!("{NEW_PREFIX}{name}-staged"));
    remove_directory(&new)?;
    let created = Checkpoint::new(db).and_then(|of| of.create_checkpoint_with_log_size(&new, COPIED_LOG_BYTES_MAX));
    created.map_err(|error| engine_error(&error))?;
    let publish = || {
        std::fs::write(new.join(MARKER_FILE), MARKER_TEXT)?;
        sync(&new.join(MARKER_FILE))?;
        sync(&new)?;
        std::fs::rename(&new, directory.join(name))?;
        sync(&directory)?;
        sync(path)
    };
    publish().map_err(|error| {
        // The error of the removal would hide the cause. The next start tries again.
        let _ = remove_directory(&new);
        io_error(&new, &error)
    })
}

fn sync(path: &Path) -> std::io::Result<()> {
    File::open(path)?.sync_all()
}

/// Lists the SST and blob files, each with the keys for which a scan opens it.
pub(super) fn sorted_files(RocksEngine { db, separation, .. }: &RocksEngine) -> Result<Vec<SortedFile>, EngineError> {
    let mut live = db.live_files().map_err(|error| engine_error(&error))?;
    live.sort_by(|a, b| (a.level, &a.start_key, &a.end_key).cmp(&(b.level, &b.start_key, &b.end_key)));
    let mut files = Vec::new();
    for space in Space::ALL {
        let mut previous = (0, Vec::new());
        for file in live.iter().filter(|file| file.column_family_name == space.name()) {
            // A scan opens all files of level 0. In any other level, it opens the first file that ends at or after the
            // key that it seeks, even if that file begins after the end of the scan.
            let first = if previous.0 == file.level { previous.1 } else { Vec::new() };
            let last = file.end_key.clone().unwrap_or_default();
            previous = (file.level, last.clone());
            let name = file.name.trim_start_matches('/').to_owned();
            files.push(SortedFile { name, space, opened_for: (file.level > 0).then_some((first, last)) });
        }
    }
    let keys = live
        .iter()
        .filter(|file| file.column_family_name == BLOB_FAMILY)
        .map(|file| file.name.trim_start_matches('/').to_owned());
    files.extend(keys.map(|name| SortedFile { name, space: Space::Rows, opened_for: separation.columns.bounds() }));
    let Some(family) = db.blob_family() else { return Ok(files) };
    let tables = family.files_of_prefixes().map_err(|error| shim_error(&error))?;
    files.extend(family.blob_files().iter().map(|file| {
        let prefixes = || {
            tables.iter().filter(|table| (table.first..=table.last).contains(&file.number)).map(|table| &table.prefix)
        };
        SortedFile {
            name: file.name(),
            space: Space::Rows,
            opened_for: prefixes().min().cloned().zip(prefixes().max().map(|last| [last, &[0xFF; 32][..]].concat())),
        }
    }));
    Ok(files)
}

/// Writes `batch` to a checkpoint, and deletes the checkpoint's files whose keys all lie within the `reclaimed` ranges.
pub(super) fn change(
    path: &Path,
    keys: &Keys,
    name: &str,
    batch: Batch,
    reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
) -> Result<(), EngineError> {
    modify(path, name, |directory| write_to(directory, keys, batch, reclaimed))
}

/// Writes `batch` to a checkpoint, and removes every trace of the `erased` key ranges from the checkpoint's files. It may
/// copy up to `room_bytes` of large values.
pub(super) fn erase(
    RocksEngine { path, keys, table_rules, .. }: &RocksEngine,
    name: &str,
    batch: Batch,
    erased: &[(Space, Vec<u8>, Vec<u8>)],
    room_bytes: u64,
) -> Result<(), EngineError> {
    modify(path, name, |directory| {
        let engine = open_for_change(directory, keys)?;
        engine.table_rules.set(table_rules.get());
        engine.erase(batch, erased)?;
        engine.erase_separate_parts(erased, room_bytes)?;
        drop(engine);
        // The MANIFEST names the first and last key of the files that were deleted. Opening the store writes a new one.
        drop(open_for_change(directory, keys)?);
        remove_leftovers(directory).map_err(|error| io_error(directory, &error))
    })
}

impl RocksEngine {
    fn erase(&self, mut batch: Batch, erased: &[(Space, Vec<u8>, Vec<u8>)]) -> Result<(), EngineError> {
        erased.iter().for_each(|(space, start, end)| batch.delete_range(*space, start.clone(), end.clone()));
        self.write(batch, Durability::Sync)?;
        self.flush()?;
        self.background.trash.hurry();
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        self.db.compact_range_cf_opt(self.family(Space::Meta)?, None::<&[u8]>, None::<&[u8]>, &options);
        for (space, start, end) in erased {
            let family = self.family(*space)?;
            self.db.compact_range_cf_opt(family, Some(start), Some(end), &options);
            // A manual compaction reports no error, so look for keys that only the range tombstone hides.
            let mut stored = ReadOptions::default();
            #[allow(deprecated, reason = "deprecated as an optimisation; no other option shows deleted keys")]
            stored.set_ignore_range_deletions(true);
            stored.set_iterate_upper_bound(end.clone());
            let mut keys = self.db.raw_iterator_cf_opt(family, stored);
            keys.seek(start);
            keys.status().map_err(|error| engine_error(&error))?;
            if keys.valid() {
                let directory = self.path.display();
                return Err(EngineError::Io(format!("{directory}: a compaction has failed; is the disk full?")));
            }
        }
        Ok(())
    }
}

/// Removes the files of a closed store that are not data. RocksDB's information logs contain keys.
fn remove_leftovers(directory: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name == "LOCK" || name == "LOG" || name.starts_with("LOG.old.") {
            std::fs::remove_file(entry.path())?;
        }
    }
    trash::remove(directory)
}

fn modify(path: &Path, name: &str, change: impl FnOnce(&Path) -> Result<(), EngineError>) -> Result<(), EngineError> {
    let directory = path.join(DIRECTORY).join(name);
    // Work under a temporary name, because a new checkpoint may take the original name in the meantime.
    let changing = path.join(DIRECTORY).join(format!("{CHANGING_PREFIX}{name}"));
    match std::fs::rename(&directory, &changing) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        renamed => renamed.map_err(|error| io_error(&directory, &error))?,
    }
    let changed = change(&changing);
    rename_back(&changing, &directory)?;
    changed?;
    sync(&path.join(DIRECTORY)).map_err(|error| io_error(&directory, &error))
}

fn rename_back(changing: &Path, directory: &Path) -> Result<(), EngineError> {
    match std::fs::rename(changing, directory) {
        // A new checkpoint has taken the name. Which of the two errors reports this depends on the file system.
        Err(error) if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists) => {
            remove_directory(changing)
        }
        renamed => renamed.map_err(|error| io_error(directory, &error)),
    }
}

/// Restores the original names of checkpoints that were being modified when the process ended, and deletes the
/// checkpoints that were being created or removed.
pub(super) fn recover(path: &Path) -> Result<(), EngineError> {
    let directory = path.join(DIRECTORY);
    for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some(name) = name.strip_prefix(CHANGING_PREFIX) {
            rename_back(&entry.path(), &directory.join(name))?;
        } else if name.starts_with(NEW_PREFIX) || name.starts_with(REMOVED_PREFIX) {
            remove_directory(&entry.path())?;
        }
    }
    Ok(())
}

fn write_to(
    directory: &Path,
    keys: &Keys,
    batch: Batch,
    reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
) -> Result<(), EngineError> {
    let engine = open_for_change(directory, keys)?;
    engine.write(batch, Durability::Sync)?;
    reclaimed.iter().try_for_each(|(space, start, last)| engine.reclaim(*space, start, last, false))?;
    engine.drop_separate_parts(reclaimed)?;
    drop(engine);
    trash::remove(directory).map_err(|error| io_error(directory, &error))
}

fn open_for_change(directory: &Path, keys: &Keys) -> Result<RocksEngine, EngineError> {
    // RocksDB would create an empty store in place of a checkpoint that was just removed.
    std::fs::metadata(directory.join("CURRENT")).map_err(|error| io_error(directory, &error))?;
    let settings = RocksSettings { block_cache_bytes: CACHE_BYTES, ..RocksSettings::default() };
    RocksEngine::open_encrypted(directory, &settings, keys)
}

/// Removes a checkpoint if it exists, even while it is being modified.
pub(super) fn remove(path: &Path, name: &str) -> Result<(), EngineError> {
    let directory = path.join(DIRECTORY);
    let removed = directory.join(format!("{REMOVED_PREFIX}{name}"));
    remove_directory(&removed)?;
    let changing = directory.join(format!("{CHANGING_PREFIX}{name}"));
    // A modification moves the checkpoint from its name to the temporary name and back, so look at its name twice.
    for checkpoint in [directory.join(name), changing, directory.join(name)] {
        match std::fs::rename(&checkpoint, &removed) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            // A full disk may have no room for the new name.
            Err(_) => remove_directory(&checkpoint)?,
            Ok(()) => remove_directory(&removed)?,
        }
    }
    Ok(())
}

fn remove_directory(directory: &Path) -> Result<(), EngineError> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(directory, &error)),
        _ => Ok(()),
    }
}

pub(super) fn io_error(path: &Path, error: &Error) -> EngineError {
    EngineError::Io(format!("{}: {error}", path.display()))
}
