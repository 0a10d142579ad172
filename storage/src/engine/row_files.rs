//! The interface of an engine whose blocks of rows can be copied to another node (docs/decisions/0028-spliced-files.md).

use std::io::{self, Write};

use starling_splice::Finished;

use super::{EngineError, StagedFile};

pub trait RowFiles {
    /// Flushes the memtables of rows.
    fn flush_rows(&self) -> Result<(), EngineError>;

    /// About `bytes_max` of a range of stored keys. `keys` has the start of the range, the next key and the end of the range. The result
    /// may have values that were replaced or deleted after the last flush. `None` means that the keys have to be read as rows.
    fn cut(&self, keys: [&[u8]; 3], bytes_max: usize) -> Result<Option<Finished>, EngineError>;

    /// A new file for [`Engine::ingest`](super::Engine::ingest). Flushing the writer syncs the file.
    fn create(&self) -> Result<(StagedFile, Box<dyn Write + Send>), EngineError>;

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
