//! Writes ascending entries to a file that can be ingested.

use std::fs::File;

use rocksdb::{Options, SstFileWriter};

use super::{RocksEngine, compacting_space_options, environment, space_options};
use crate::engine::row_files::{FileFactory, FileWriter, file_error};
use crate::engine::{EngineError, Space, StagedFile};

pub(super) struct Factory<'a> {
    engine: &'a RocksEngine,
    space: Space,
    options: Options,
    /// The size of the entries between two syncs, in bytes.
    synced_bytes: usize,
}

struct Writer<'a> {
    factory: &'a Factory<'a>,
    entries: SstFileWriter<'a>,
    staged: StagedFile,
    unsynced_bytes: usize,
    /// The file's size at the last sync.
    file_bytes: u64,
}

impl<'a> Factory<'a> {
    pub fn new(
        engine: &'a RocksEngine,
        space: Space,
        is_for_last_level: bool,
        synced_bytes: usize,
    ) -> Result<Self, EngineError> {
        let layout = (engine.index_layout(), &engine.table_rules);
        let mut options = match is_for_last_level {
            true => compacting_space_options(space, &engine.settings, &engine.cache, layout)?,
            false => space_options(space, &engine.settings, &engine.cache, layout),
        };
        options.set_env(&environment(&engine.keys)?);
        Ok(Factory { engine, space, options, synced_bytes })
    }
}

impl FileFactory for Factory<'_> {
    fn create(&self) -> Result<Box<dyn FileWriter + '_>, EngineError> {
        self.engine.check()?;
        let (staged, entries) = (self.engine.next_staged_file(self.space), SstFileWriter::create(&self.options));
        self.engine.stop_on(entries.open(&staged.path))?;
        Ok(Box::new(Writer { factory: self, entries, staged, unsynced_bytes: 0, file_bytes: 0 }))
    }
}

impl FileWriter for Writer<'_> {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<bool, EngineError> {
        let Factory { engine, space, synced_bytes, .. } = *self.factory;
        engine.stop_on(if space == Space::Indexes {
            self.entries.put(key, value)
        } else {
            self.entries.merge(key, value)
        })?;
        self.unsynced_bytes += key.len() + value.len();
        if self.unsynced_bytes >= synced_bytes {
            (self.unsynced_bytes, self.file_bytes) = (0, self.entries.file_size());
            File::open(&self.staged.path).and_then(|file| file.sync_data()).map_err(file_error)?;
        }
        Ok(self.file_bytes >= engine.background.disk.shape.file_bytes())
    }

    fn finish(mut self: Box<Self>) -> Result<StagedFile, EngineError> {
        self.factory.engine.stop_on(self.entries.finish())?;
        Ok(self.staged)
    }
}
