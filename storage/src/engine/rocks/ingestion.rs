//! Ingestion: much data becomes part of the store as sorted files, without the log and the memtables.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rocksdb::{IngestExternalFileOptions, properties};

use super::RocksEngine;
use super::file_writer::Factory;
use crate::engine::row_files::FileFactory;
use crate::engine::{EngineError, Space, StagedEntries, StagedFile};

/// Beginning of the names of files that are written to be ingested. What a crash leaves of them is removed at the next start.
pub(super) const INGESTED: &str = "ingest-";
/// Size from which entries are ingested as a file, in bytes. Fewer go through the commit log: that costs less than a file
/// and a memtable written out for them, and a compaction sooner. 1 to 32 MiB.
const INGESTED_BYTES_MIN: usize = 4 << 20;
/// A smaller memtable is not flushed ahead of an ingestion, in bytes.
const FLUSHED_BYTES_MIN: u64 = 2 << 20;

impl RocksEngine {
    /// Gets entries ready: many are written to a file.
    pub(super) fn stage_entries(
        &self,
        space: Space,
        entries: Vec<(Bytes, Bytes)>,
        synced_bytes: usize,
    ) -> Result<StagedEntries, EngineError> {
        let size_bytes: usize = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        self.background.disk.check_fits(size_bytes)?;
        if size_bytes < INGESTED_BYTES_MIN {
            return Ok(StagedEntries::InMemory(space, entries));
        }
        self.check()?;
        Ok(StagedEntries::OnDisk(self.write_file(space, &entries, synced_bytes)?))
    }

    /// Does the slow parts of an ingestion ahead of it, because its caller holds up all writes.
    pub(super) fn prepare_for(&self, files: &[StagedFile]) -> Result<(), EngineError> {
        self.check()?;
        // RocksDB writes out what the memtable has of the same keys before it takes files, and holds up writes meanwhile. Little
        // is left for then.
        let spaces: BTreeSet<Space> = files.iter().map(|file| file.space).collect();
        for space in spaces {
            let unflushed_bytes =
                self.db.property_int_value_cf(self.family(space)?, properties::CUR_SIZE_ALL_MEM_TABLES);
            if unflushed_bytes.ok().flatten().is_none_or(|bytes| bytes >= FLUSHED_BYTES_MIN) {
                self.stop_on(self.db.flush_cf(self.family(space)?))?;
            }
        }
        Ok(())
    }

    /// Makes files part of the data.
    pub(super) fn ingest_files(&self, files: &[StagedFile]) -> Result<(), EngineError> {
        self.check()?;
        self.pace_background(files.len() * INGESTED_BYTES_MIN);
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        // Otherwise any open snapshot gives the files a sequence number, and RocksDB rewrites the last level's files to remove it.
        options.set_snapshot_consistency(false);
        for space in Space::ALL {
            let paths: Vec<&Path> = files.iter().filter(|file| file.space == space).map(|file| &*file.path).collect();
            if !paths.is_empty() {
                let (family, count) = (self.family(space)?, paths.len() as u64);
                self.stop_on(self.db.ingest_external_file_cf_opts(family, &options, paths))?;
                let add = |files: u64| Some(files.saturating_add(count));
                _ = self.background.ingested_files[space.index()].try_update(Ordering::Relaxed, Ordering::Relaxed, add);
            }
        }
        Ok(())
    }

    pub(super) fn next_staged_file(&self, space: Space) -> StagedFile {
        let path = self.path.join(format!("{INGESTED}{}", self.ingested.fetch_add(1, Ordering::Relaxed)));
        StagedFile { space, path, delete: |path| _ = fs::remove_file(path) }
    }

    /// Writes ascending entries as merge operands to a file of their own.
    fn write_file(
        &self,
        space: Space,
        entries: &[(Bytes, Bytes)],
        synced_bytes: usize,
    ) -> Result<StagedFile, EngineError> {
        let factory = Factory::new(self, space, false, synced_bytes)?;
        let mut writer = factory.create()?;
        entries.iter().try_for_each(|(key, value)| writer.add(key, value).map(drop))?;
        writer.finish()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::engine::rocks::RocksSettings;
    use crate::engine::row_files::RowFiles;
    use crate::engine::{DiskLimit, Engine, Volume};

    #[test]
    fn ingested_files_stall_no_write_and_are_limited() {
        let directory = tempfile::tempdir().unwrap();
        // Without free space, no compaction starts.
        let volume = Some(Volume { size_bytes: 1 << 40, free_bytes: 2 });
        let open =
            || RocksEngine::open_on(volume, directory.path(), &RocksSettings::default(), &Default::default()).unwrap();
        let is_stalled = |engine: &RocksEngine| {
            engine.pace_background(INGESTED_BYTES_MIN);
            engine.stats().is_some_and(|stats| stats.is_write_stopped || stats.delayed_write_rate_bytes > 0)
        };
        let engine = open();
        for _ in 0..10 {
            let file = |_| engine.write_file(Space::Rows, &[("key".into(), "value".into())], usize::MAX).unwrap();
            engine.ingest((0..engine.room()).map(file).collect()).unwrap();
        }
        assert_eq!((engine.most_flushed_files(), is_stalled(&engine)), (96, false));
        drop(engine);
        let engine = open();
        assert!(!is_stalled(&engine));
        engine.limit_disk_use(
            DiskLimit { free_bytes: 1 << 40, spare_bytes: 1 << 40, kept_bytes: 0 },
            &engine.disk_needs(),
        );
        engine.compact().unwrap();
        assert!(engine.room() > 0);
    }
}
