//! The interface of an engine with files, for [streaming](crate::store::stream), restores and index builds.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use starling_splice::Finished;

use super::{Engine, EngineError, Space, StagedFile};

/// The data files of a checkpoint on another machine.
pub trait RemoteFiles: Send + Sync {
    /// The size of each file, by its name.
    fn sizes(&self) -> BTreeMap<String, u64>;

    fn read(&self, name: &str, offset_bytes: u64, data: &mut [u8]) -> Result<(), String>;
}

/// Creates files of one space for [`Engine::ingest`].
pub trait FileFactory {
    fn create(&self) -> Result<Box<dyn FileWriter + '_>, EngineError>;
}

pub trait FileWriter {
    /// The keys must ascend. Returns whether the file has reached its usual size.
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<bool, EngineError>;

    fn finish(self: Box<Self>) -> Result<StagedFile, EngineError>;
}

pub trait RowFiles {
    /// Flushes the memtables of rows.
    fn flush_rows(&self) -> Result<(), EngineError>;

    /// Flushes each space whose memtables have any of these stored keys. Writes to those keys wait meanwhile, so the time counts as a stall.
    #[doc(hidden)]
    fn flush_overlapping(&self, _keys: &[(Space, Range<Vec<u8>>)]) -> Result<(), EngineError> {
        Ok(())
    }

    /// About `bytes_max` of a range of stored keys. `keys` has the start of the range, the next key and the end of the range. The result
    /// may have values that were replaced or deleted after the last flush. `None` means that the keys have to be read as rows.
    fn cut(&self, keys: [&[u8]; 3], bytes_max: usize) -> Result<Option<Finished>, EngineError>;

    /// A new file for [`Engine::ingest`](super::Engine::ingest). Flushing the writer syncs the file.
    fn create(&self) -> Result<(StagedFile, Box<dyn Write + Send>), EngineError>;

    /// With `is_for_last_level`, the files are compressed as in the last level. Each writer then needs 4 MB more memory.
    fn factory(&self, space: Space, is_for_last_level: bool) -> Result<Box<dyn FileFactory + '_>, EngineError>;

    /// Opens a checkpoint whose directory has at least its logs and its list of files.
    fn open_remote(&self, directory: &Path, files: Arc<dyn RemoteFiles>) -> Result<Arc<dyn Engine>, EngineError>;

    /// Refuses so many bytes of new data if they do not fit on the disk.
    fn check_fits(&self, size_bytes: usize) -> Result<(), EngineError>;

    /// How many files can be ingested now without slowing down writes.
    fn room(&self) -> usize;
}

pub(crate) fn file_error(error: io::Error) -> EngineError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => EngineError::Full(error.to_string()),
        io::ErrorKind::InvalidData => EngineError::Corrupt(error.to_string()),
        _ => EngineError::Io(error.to_string()),
    }
}
