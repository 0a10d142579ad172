//! The files of a checkpoint that are not on this machine (docs/decisions/0029-restore-by-slices.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use cxx::CxxString;

type Read = dyn Fn(&str, u64, &mut [u8]) -> Result<(), String> + Send + Sync;

/// The functions that RocksDB calls for such files.
pub struct Remote {
    /// The size of each file, by its name.
    pub sizes: BTreeMap<String, u64>,
    /// Fills a buffer from a file, beginning at an offset.
    pub read: Arc<Read>,
}

fn name_of(path: &CxxString) -> &str {
    path.as_bytes().rsplit(|byte| *byte == b'/').next().and_then(|name| str::from_utf8(name).ok()).unwrap_or_default()
}

impl Remote {
    pub(crate) fn find(&self, path: &CxxString, size_bytes: &mut u64) -> bool {
        self.sizes.get(name_of(path)).inspect(|found| *size_bytes = **found).is_some()
    }

    pub(crate) fn read(&self, path: &CxxString, offset_bytes: u64, data: &mut [u8]) -> Result<(), String> {
        // A panic must not reach RocksDB, where it would abort the process.
        let read = std::panic::AssertUnwindSafe(|| (self.read)(name_of(path), offset_bytes, data));
        std::panic::catch_unwind(read).unwrap_or_else(|_| Err("internal error: a read has panicked".into()))
    }
}
