//! RocksDB checkpoints. Each checkpoint is a directory with hard links to the store's SST files and a copy of its
//! write-ahead log.

use std::io::{Error, ErrorKind};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{Cache, ColumnFamilyDescriptor, DB, ReadOptions, ReadTier, WriteOptions};

use super::reads::read_options;
use super::{
    BackgroundWrites, Batch, Durability, Engine, EngineError, Keys, OldFiles, RocksEngine, RocksSettings, Space,
    database_options, encryption, engine_error, open_error, space_options, trash,
};

/// Subdirectory of the data directory that holds the checkpoints.
pub(super) const DIRECTORY: &str = "snapshots";
/// Prefix of a checkpoint's directory name while the checkpoint is being modified.
const CHANGING_PREFIX: &str = ".changing-";
/// A write-ahead log of up to this size is copied into the checkpoint. If the log is larger, the memtables are flushed
/// first. Sensible range: 16 to 256 MiB, which can be copied in a fraction of a second.
const COPIED_LOG_BYTES_MAX: u64 = 64 << 20;

/// Size of the block cache for scanning a checkpoint, in bytes.
const CACHE_BYTES: usize = 16 << 20;

impl RocksEngine {
    /// Opens a checkpoint, or a copy of one, for reading.
    pub fn open_checkpoint(path: &Path) -> Result<Self, EngineError> {
        Self::open_encrypted_checkpoint(path, &Keys::default())
    }

    /// Like [`RocksEngine::open_checkpoint`], for a checkpoint whose files are encrypted with `keys`.
    pub fn open_encrypted_checkpoint(path: &Path, keys: &Keys) -> Result<Self, EngineError> {
        let settings = RocksSettings { block_cache_bytes: CACHE_BYTES, ..RocksSettings::default() };
        let cache = Cache::new_lru_cache(settings.block_cache_bytes);
        let spaces =
            Space::ALL.map(|space| ColumnFamilyDescriptor::new(space.name(), space_options(space, &settings, &cache)));
        let mut options = database_options(&settings, keys)?;
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        let background = BackgroundWrites::limit(&mut options)?;
        let db = DB::open_cf_descriptors_read_only(&options, path, spaces, false);
        let db = db.map_err(|error| encryption::explain(open_error(path, &error), path, keys))?;
        Ok(RocksEngine {
            cached_reads: read_options(ReadTier::BlockCache),
            db,
            path: path.to_owned(),
            synced: WriteOptions::default(),
            unsynced: WriteOptions::default(),
            reads: ReadOptions::default(),
            options,
            settings,
            keys: keys.clone(),
            old_files: OldFiles::default(),
            cache,
            background,
            ingested: AtomicU64::new(0),
            failure: OnceLock::new(),
        })
    }
}

/// Takes a checkpoint of the store, replacing any checkpoint of the same name.
pub(super) fn create(db: &DB, path: &Path, name: &str) -> Result<(), EngineError> {
    remove(path, name)?;
    let directory = path.join(DIRECTORY);
    std::fs::create_dir_all(&directory).map_err(|error| io_error(&directory, &error))?;
    // RocksDB builds the checkpoint under a temporary name, and renames it when it is complete.
    let created = Checkpoint::new(db)
        .and_then(|new| new.create_checkpoint_with_log_size(directory.join(name), COPIED_LOG_BYTES_MAX));
    created.map_err(|error| engine_error(&error))
}

/// Writes `batch` to a checkpoint, and deletes the checkpoint's files whose keys all lie within the `reclaimed` ranges.
pub(super) fn change(
    path: &Path,
    keys: &Keys,
    name: &str,
    batch: Batch,
    reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
) -> Result<(), EngineError> {
    let directory = path.join(DIRECTORY).join(name);
    // Work under a temporary name, because a new checkpoint may take the original name in the meantime.
    let changing = path.join(DIRECTORY).join(format!("{CHANGING_PREFIX}{name}"));
    match std::fs::rename(&directory, &changing) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        renamed => renamed.map_err(|error| io_error(&directory, &error))?,
    }
    let changed = write_to(&changing, keys, batch, reclaimed);
    rename_back(&changing, &directory)?;
    changed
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

/// Restores the original names of checkpoints that were being modified when the process ended.
pub(super) fn recover(path: &Path) -> Result<(), EngineError> {
    let directory = path.join(DIRECTORY);
    for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
        if let Some(name) = entry.file_name().to_str().and_then(|name| name.strip_prefix(CHANGING_PREFIX)) {
            rename_back(&entry.path(), &directory.join(name))?;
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
    let settings = RocksSettings { block_cache_bytes: CACHE_BYTES, ..RocksSettings::default() };
    let engine = RocksEngine::open_encrypted(directory, &settings, keys)?;
    engine.write(batch, Durability::Sync)?;
    reclaimed.iter().try_for_each(|(space, start, last)| engine.reclaim(*space, start, last, false))?;
    drop(engine);
    trash::remove(directory).map_err(|error| io_error(directory, &error))
}

/// Removes a checkpoint if it exists.
pub(super) fn remove(path: &Path, name: &str) -> Result<(), EngineError> {
    remove_directory(&path.join(DIRECTORY).join(name))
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
