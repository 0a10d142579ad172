//! Files that are not encrypted as new ones are: because the key is another one, or encryption was turned on or off.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirEntry};
use std::path::Path;

use parking_lot::Mutex;
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use starling_blob_files::{Database, Family};
use starling_encryption::{Content, KeyId, Keys, content_of, key_of};

use super::checkpoints::{self, io_error};
use super::large_values::Moved;
use super::{RocksEngine, engine_error, trash};
use crate::engine::{EngineError, KeyUse};

/// Names of those files.
#[derive(Debug, Default)]
pub(super) struct OldFiles(Mutex<BTreeSet<String>>);

impl OldFiles {
    /// Looks at each file of an open store.
    ///
    /// # Errors
    /// If a key is missing: better now than when the file is needed.
    pub fn find(db: &Database, folder: &Path, keys: &Keys) -> Result<OldFiles, EngineError> {
        let mut old = BTreeSet::new();
        if keys.is_empty() {
            // RocksDB refuses encrypted files by their size.
            return Ok(OldFiles::default());
        }
        let sorted = db.live_files().map_err(|error| engine_error(&error))?.into_iter().map(|file| file.name);
        for name in sorted.chain(db.blob_family().into_iter().flat_map(Family::blob_files).map(|file| file.name())) {
            let path = folder.join(name.trim_start_matches('/'));
            let key = match key_of(&path) {
                // A compaction has replaced the file since the store was opened.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                key => key.map_err(|error| io_error(&path, &error))?,
            };
            if let Some(key) = key.filter(|key| !keys.has(*key)) {
                return Err(missing_key(&path, key));
            }
            if key != keys.newest() {
                old.insert(name);
            }
        }
        Ok(OldFiles(Mutex::new(old)))
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.0.lock().len() as u64
    }
}

impl RocksEngine {
    /// Writes the oldest blob files anew. Returns false if no undamaged blob file has an old key.
    fn reencrypt_blob_files(&self) -> Result<bool, EngineError> {
        let Some(family) = self.db.blob_family() else { return Ok(false) };
        let files: BTreeMap<String, u64> = family.blob_files().iter().map(|file| (file.name(), file.number)).collect();
        let mut old = self.old_files.0.lock();
        old.retain(|name| !name.ends_with(".blob") || files.contains_key(name));
        let Some(last) = old.iter().filter_map(|name| files.get(name)).max() else { return Ok(false) };
        drop(old);
        match self.move_blobs(family, |files| files.retain(|file| file.number <= *last))? {
            Moved::All => Ok(false),
            Moved::Some => Ok(true),
            Moved::Postponed => Err(EngineError::Full(
                "large values cannot be encrypted anew now: the disk has no room, or a read still needs their file"
                    .into(),
            )),
        }
    }

    /// Writes one of them anew, with what else has its keys. Returns whether there are more.
    pub(super) fn reencrypt_file(&self) -> Result<bool, EngineError> {
        if self.old_files.count() == 0 {
            return Ok(false);
        }
        if self.reencrypt_blob_files()? {
            return Ok(true);
        }
        let mut live = self.db.live_files().map_err(|error| engine_error(&error))?;
        let next = {
            let mut old = self.old_files.0.lock();
            live.retain(|file| old.contains(&file.name));
            old.retain(|name| name.ends_with(".blob"));
            old.extend(live.iter().map(|file| file.name.clone()));
            // From the lowest level on: on the way to it, files above are written anew too.
            live.into_iter().max_by_key(|file| file.level)
        };
        let Some(file) = next else {
            return if self.old_files.count() == 0 { Ok(false) } else { self.check_blob_files().map(|()| true) };
        };
        let Some(family) = self.db.family(&file.column_family_name) else {
            return Err(EngineError::Open(format!("no space {}", file.column_family_name)));
        };
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let is_live = || {
            let live = self.db.live_files().map_err(|error| engine_error(&error))?;
            Ok(live.iter().any(|other| other.name == file.name))
        };
        // The first time it may only be moved to a lower level.
        for _ in 0..2 {
            self.db.compact_range_cf_opt(&family, file.start_key.as_ref(), file.end_key.as_ref(), &options);
            if !is_live()? {
                let mut old = self.old_files.0.lock();
                old.remove(&file.name);
                return Ok(!old.is_empty());
            }
        }
        Err(EngineError::Io(format!("{} is not encrypted anew: RocksDB has not compacted it", file.name)))
    }
}

fn missing_key(file: &Path, key: KeyId) -> EngineError {
    EngineError::Open(format!("{}: it is encrypted with the key {key}, which is missing", file.display()))
}

/// Why a store cannot be opened: a missing key, of which RocksDB knows nothing, or else the error that it gave.
pub(super) fn explain(error: EngineError, folder: &Path, keys: &Keys) -> EngineError {
    let files = files_with_keys(folder).unwrap_or_default().into_iter();
    let files = files.filter(|(file, _)| !file.file_name().to_string_lossy().ends_with(trash::ENDING));
    let mut missing = files.filter_map(|(file, key)| Some((file, key.filter(|key| !keys.has(*key))?)));
    missing.next().map_or(error, |(file, key)| missing_key(&file.path(), key))
}

/// Removes RocksDB's messages of earlier starts: if nothing was encrypted then, they may tell keys of the data.
pub(super) fn remove_old_messages(folder: &Path) {
    for entry in entries(folder).unwrap_or_default() {
        if entry.file_name().to_string_lossy().starts_with("LOG.old.") {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// What is encrypted with which key, in the store and in its checkpoints.
pub(super) fn key_uses(folder: &Path, keys: &Keys) -> Result<Vec<KeyUse>, EngineError> {
    let mut uses = BTreeMap::<Option<KeyId>, KeyUse>::from([(keys.newest(), KeyUse::default())]);
    for (file, key) in files_with_keys(folder)? {
        let one = uses.entry(key).or_default();
        one.files += 1;
        one.bytes += file.metadata().map_or(0, |metadata| metadata.len());
    }
    for checkpoint in entries(&folder.join(checkpoints::DIRECTORY)).unwrap_or_default() {
        let name = checkpoint.file_name().to_string_lossy().into_owned();
        for (_, key) in files_with_keys(&checkpoint.path())? {
            let one = uses.entry(key).or_default();
            if one.checkpoints.last() != Some(&name) {
                one.checkpoints.push(name.clone());
            }
        }
    }
    let told = |(key, one): (Option<KeyId>, KeyUse)| KeyUse {
        key: key.map(|key| key.to_string()),
        is_for_new_files: key == keys.newest(),
        ..one
    };
    Ok(uses.into_iter().map(told).collect())
}

/// The files with data, and their keys. A file that is deleted meanwhile, or has no header yet, is left out.
fn files_with_keys(folder: &Path) -> Result<Vec<(DirEntry, Option<KeyId>)>, EngineError> {
    let entries = entries(folder).map_err(|error| io_error(folder, &error))?;
    let has_data = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        [".sst", ".blob", ".log", trash::ENDING].iter().any(|end| name.ends_with(end)) || name.starts_with("MANIFEST-")
    };
    let with_key = |entry: DirEntry| match content_of(&entry.path()).ok()? {
        Content::Nothing => None,
        Content::Plain => Some((entry, None)),
        Content::Encrypted(key) => Some((entry, Some(key))),
    };
    Ok(entries.into_iter().filter(has_data).filter_map(with_key).collect())
}

fn entries(folder: &Path) -> std::io::Result<Vec<DirEntry>> {
    fs::read_dir(folder)?.collect()
}
