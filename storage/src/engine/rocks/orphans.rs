//! Data files that a killed flush or compaction has left behind. RocksDB deletes them only after it has recovered the store, but on
//! a full disk the recovery needs their space. It never deletes an unfinished blob file.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;

use starling_blob_files::{Database, Family};

use super::{Engine, Keys, RocksEngine, trash};

/// Deletes the data files that are no part of the store, which has just failed to open. Returns whether there were any.
pub(super) fn remove(path: &Path, keys: &Keys) -> bool {
    // Listed first, so that no file of a process that opens the store meanwhile is among them.
    let names = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let is_data = |name: &OsString| {
        name.to_str().is_some_and(|name| [".sst", ".blob", trash::ENDING].iter().any(|end| name.ends_with(end)))
    };
    let mut orphans: BTreeSet<OsString> = names.filter(is_data).collect();
    let live = RocksEngine::open_read_only(path, keys, None, None).ok().and_then(|store| store.sorted_files().ok());
    let Some(live) = live else { return false };
    for file in live {
        orphans.remove(&OsString::from(file.name));
    }
    orphans.into_iter().filter(|name| std::fs::remove_file(path.join(name)).is_ok()).count() > 0
}

/// The names of the blob files of a store that is about to be opened.
pub(super) fn blob_files_in(path: &Path) -> BTreeSet<OsString> {
    let names = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter(|name| name.to_str().is_some_and(|name| name.ends_with(".blob"))).collect()
}

/// Deletes those of the earlier blob files that the open store does not have. The next start tries again after a failure.
pub(super) fn remove_blob_files(db: &Database, path: &Path, mut earlier: BTreeSet<OsString>) {
    for file in db.blob_family().into_iter().flat_map(Family::blob_files) {
        earlier.remove(&OsString::from(file.name()));
    }
    earlier.into_iter().for_each(|name| _ = std::fs::remove_file(path.join(name)));
}
