//! Checkpoints: links to the files of the store, and a copy of its log, in a folder of their own.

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

/// Subfolder with the checkpoints.
pub(super) const FOLDER: &str = "snapshots";
/// What the name of a checkpoint begins with while it is changed.
const CHANGING: &str = ".changing-";
/// A log of up to this size is copied; if it is larger, the memtables are written out before. 16 to 256 MiB: what takes a
/// fraction of a second.
const COPIED_LOG_BYTES_MAX: u64 = 64 << 20;

/// Block cache for reading a checkpoint from end to end, in bytes.
const CACHE_BYTES: usize = 16 << 20;

impl RocksEngine {
    /// Opens a checkpoint, or a copy of one, for reading.
    pub fn open_checkpoint(path: &Path) -> Result<Self, EngineError> {
        Self::open_encrypted_checkpoint(path, &Keys::default())
    }

    /// The same where files are encrypted with these keys.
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

/// Keeps the store as it is now.
pub(super) fn keep(db: &DB, path: &Path, name: &str) -> Result<(), EngineError> {
    remove(path, name)?;
    let folder = path.join(FOLDER);
    std::fs::create_dir_all(&folder).map_err(|error| io_error(&folder, &error))?;
    // It is complete under a temporary name before it gets its own.
    let kept = Checkpoint::new(db)
        .and_then(|new| new.create_checkpoint_with_log_size(folder.join(name), COPIED_LOG_BYTES_MAX));
    kept.map_err(|error| engine_error(&error))
}

/// Writes to a checkpoint, and removes files from it that have only keys of these ranges.
pub(super) fn change(
    path: &Path,
    keys: &Keys,
    name: &str,
    batch: Batch,
    reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
) -> Result<(), EngineError> {
    let folder = path.join(FOLDER).join(name);
    // Under another name, as meanwhile a new checkpoint may take this one's.
    let changing = path.join(FOLDER).join(format!("{CHANGING}{name}"));
    match std::fs::rename(&folder, &changing) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        renamed => renamed.map_err(|error| io_error(&folder, &error))?,
    }
    let changed = write_to(&changing, keys, batch, reclaimed);
    rename_back(&changing, &folder)?;
    changed
}

fn rename_back(changing: &Path, folder: &Path) -> Result<(), EngineError> {
    match std::fs::rename(changing, folder) {
        // Which of the two it is depends on the file system.
        Err(error) if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists) => {
            remove_folder(changing)
        }
        renamed => renamed.map_err(|error| io_error(folder, &error)),
    }
}

/// Gives checkpoints their names back that were being changed when the process ended.
pub(super) fn recover(path: &Path) -> Result<(), EngineError> {
    let folder = path.join(FOLDER);
    for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
        if let Some(name) = entry.file_name().to_str().and_then(|name| name.strip_prefix(CHANGING)) {
            rename_back(&entry.path(), &folder.join(name))?;
        }
    }
    Ok(())
}

fn write_to(
    folder: &Path,
    keys: &Keys,
    batch: Batch,
    reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
) -> Result<(), EngineError> {
    let settings = RocksSettings { block_cache_bytes: CACHE_BYTES, ..RocksSettings::default() };
    let engine = RocksEngine::open_encrypted(folder, &settings, keys)?;
    engine.write(batch, Durability::Sync)?;
    reclaimed.iter().try_for_each(|(space, start, last)| engine.reclaim(*space, start, last, false))?;
    drop(engine);
    trash::remove(folder).map_err(|error| io_error(folder, &error))
}

/// Removes a checkpoint, if it is there.
pub(super) fn remove(path: &Path, name: &str) -> Result<(), EngineError> {
    remove_folder(&path.join(FOLDER).join(name))
}

fn remove_folder(folder: &Path) -> Result<(), EngineError> {
    match std::fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(folder, &error)),
        _ => Ok(()),
    }
}

pub(super) fn io_error(path: &Path, error: &Error) -> EngineError {
    EngineError::Io(format!("{}: {error}", path.display()))
}
