//! RocksDB's errors, as those of an engine.

use std::path::Path;

use parking_lot::Mutex;
use rocksdb::ErrorKind;

use crate::engine::EngineError;

/// Further damaged files are not logged.
const LOGGED_FILES_MAX: usize = 100;

/// The error of a store that cannot be opened.
pub(super) fn open_error(path: &Path, error: &rocksdb::Error) -> EngineError {
    let message = format!("{}: {error}", path.display());
    if message.contains("/LOCK: ") {
        return EngineError::Open(format!("{} is in use: does a node run on it already?", path.display()));
    }
    match error.kind() {
        ErrorKind::Corruption => EngineError::Corrupt(message + &candidate_logs(path, error)),
        _ if is_full(error.as_ref()) => EngineError::Full(message),
        _ => EngineError::Open(message),
    }
}

/// RocksDB does not tell which log was damaged: lists the candidates.
fn candidate_logs(path: &Path, error: &rocksdb::Error) -> String {
    let message: &str = error.as_ref();
    if [".sst", ".blob", ".log", "CURRENT"].iter().any(|name| message.contains(name)) {
        return String::new();
    }
    // RocksDB also names the MANIFEST if the end of a table file is damaged.
    if message.contains("MANIFEST") {
        return " (or one of the *.sst files that it lists)".into();
    }
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let mut logs: Vec<String> = entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name.ends_with(".log"))
        .collect();
    logs.sort_unstable();
    format!(" (while replaying the log, in one of: {})", logs.join(", "))
}

/// The error of an operation on an open store.
pub(super) fn engine_error(error: &rocksdb::Error) -> EngineError {
    let message = error.to_string();
    match error.kind() {
        ErrorKind::Corruption if message.contains("Blob") => {
            EngineError::Corrupt(message + " (in one of the *.blob files)")
        }
        ErrorKind::Corruption => {
            log_damaged_block(&message);
            EngineError::Corrupt(message)
        }
        _ if is_full(error.as_ref()) => EngineError::Full(message),
        _ => EngineError::Io(message),
    }
}

/// Names the file of a damaged block, once. Repair and the scrub only count such errors.
fn log_damaged_block(message: &str) {
    static LOGGED: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let place = message.strip_suffix("block_type = Data").and_then(|facts| facts.split_once("  in "));
    let Some((path, _)) = place.and_then(|(_, place)| place.rsplit_once(" offset ")) else { return };
    let mut logged = LOGGED.lock();
    if logged.len() < LOGGED_FILES_MAX && !logged.iter().any(|known| known == path) {
        logged.push(path.to_owned());
        let name = path.rsplit('/').next().unwrap_or(path);
        tracing::error!(
            "{path} has a damaged block. Unless that file is part of a snapshot, restart this node with \
             `--discard-damaged {name}`, so that repair replaces the block"
        );
    }
}

/// The error of a call through one of the C++ shims.
pub(super) fn shim_error(error: &starling_blob_files::Error) -> EngineError {
    match error.to_string() {
        message if message.starts_with("Corruption") => {
            log_damaged_block(&message);
            EngineError::Corrupt(message)
        }
        message if is_full(&message) => EngineError::Full(message),
        message => EngineError::Io(message),
    }
}

fn is_full(message: &str) -> bool {
    ["No space left", "Disk quota exceeded", "Max allowed space"].iter().any(|text| message.contains(text))
}
