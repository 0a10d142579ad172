//! Ingestion: much data becomes part of the store as sorted files, without the log and the memtables.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_ingestion::{Prepared, memtable_bytes};

use super::RocksEngine;
use super::errors::shim_error;
use super::file_writer::Factory;
use crate::engine::row_files::FileFactory;
use crate::engine::{Engine, EngineError, IngestionCommit, Space, StagedEntries, StagedFile};

/// Beginning of the names of files that are written to be ingested. What a crash leaves of them is removed at the next start.
pub(super) const INGESTED: &str = "ingest-";
/// Size from which entries are ingested as a file, in bytes. Fewer go through the commit log: that costs less than a file
/// and a memtable written out for them, and a compaction sooner. 1 to 32 MiB.
const INGESTED_BYTES_MIN: usize = 4 << 20;
/// A smaller memtable is not flushed ahead of an ingestion, in bytes.
const FLUSHED_BYTES_MIN: u64 = 2 << 20;
/// Writes fill the next memtable during each flush. Very fast writers would otherwise delay an ingestion for ever.
const FLUSHES_AHEAD_MAX: usize = 4;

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

    /// Flushes the memtables of the files' spaces. While writes wait, RocksDB flushes each memtable that overlaps a file, so little
    /// should be left for then.
    pub(super) fn flush_ahead_of(&self, files: &[StagedFile]) -> Result<(), EngineError> {
        self.check()?;
        let spaces: BTreeSet<Space> = files.iter().map(|file| file.space).collect();
        for space in spaces {
            for _ in 0..FLUSHES_AHEAD_MAX {
                if self.unflushed_bytes(space)? < FLUSHED_BYTES_MIN {
                    break;
                }
                self.stop_on(self.db.flush_cf(self.family(space)?))?;
            }
        }
        Ok(())
    }

    /// RocksDB's property would include the Bloom filter, which takes megabytes even in an empty memtable.
    fn unflushed_bytes(&self, space: Space) -> Result<u64, EngineError> {
        Ok(memtable_bytes(&self.db, self.family(space)?, &[], &[0xFF; 32]))
    }

    /// Links files into the store, and syncs them. The result makes them part of the data.
    pub(super) fn link_files(&self, files: Vec<StagedFile>) -> Result<IngestionCommit<'_>, EngineError> {
        self.check()?;
        if files.is_empty() {
            return Ok(Box::new(|| Ok(())));
        }
        let failed = |error| self.stop_unless_full(shim_error(&error));
        let paths = files.iter().map(|file| Ok((self.family(file.space)?, &*file.path)));
        let prepared = Prepared::new(&self.db, &paths.collect::<Result<Vec<_>, EngineError>>()?).map_err(failed)?;
        self.pace_background(files.len() * INGESTED_BYTES_MIN);
        self.flush_ahead_of(&files)?;
        // Writes also wait for a sync of the log at the commit, so little should be left for that.
        self.sync()?;
        Ok(Box::new(move || {
            self.check()?;
            self.hold_up_writes(|| {
                prepared.commit().map_err(failed)?;
                for file in &files {
                    let ingested = &self.background.ingested_files[file.space.index()];
                    _ = ingested.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_add(1));
                }
                Ok(())
            })
        }))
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
    use rocksdb::properties;

    use super::*;
    use crate::engine::rocks::RocksSettings;
    use crate::engine::row_files::RowFiles;
    use crate::engine::{Batch, DiskLimit, Durability, Volume};

    /// A file whose bounds enclose the key `m`.
    fn file_around_m(engine: &RocksEngine) -> StagedFile {
        engine.write_file(Space::Rows, &["a", "z"].map(|key| (key.into(), "value".into())), usize::MAX).unwrap()
    }

    fn write_m(engine: &RocksEngine, value: Vec<u8>) {
        let mut batch = Batch::new();
        batch.put(Space::Rows, &b"m"[..], value);
        engine.write(batch, Durability::Sync).unwrap();
    }

    /// 7 MB that do not compress.
    fn noise() -> Vec<u8> {
        (0..900_000u32).flat_map(|n| xxhash_rust::xxh3::xxh3_64(&n.to_be_bytes()).to_be_bytes()).collect()
    }

    fn count_files(engine: &RocksEngine) -> usize {
        let names = fs::read_dir(engine.path()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(".sst") || name.starts_with(INGESTED)).count()
    }

    #[test]
    fn writes_go_on_while_files_are_linked_and_only_the_commit_shows_them() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap();
        let dropped = engine.begin_ingest(vec![file_around_m(&engine)]).unwrap();
        assert_eq!(count_files(&engine), 2, "the staged file and its link");
        drop(dropped);
        assert_eq!(count_files(&engine), 0);

        let commit = engine.begin_ingest(vec![file_around_m(&engine)]).unwrap();
        write_m(&engine, vec![1]);
        assert_eq!((engine.sorted_files().unwrap().len(), engine.stats().unwrap().stalled_us), (0, 0));
        commit().unwrap();
        assert_eq!(engine.sorted_files().unwrap().len(), 2, "the ingested file and the flushed memtable");
        assert!(engine.stats().unwrap().stalled_us > 0, "operators see the pause");
    }

    #[test]
    fn the_flush_that_writes_wait_for_ignores_the_limit_of_background_writes() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap();
        let commit = engine.begin_ingest(vec![file_around_m(&engine)]).unwrap();
        // At this rate, the flush would take two hours, and the test would be ended.
        engine.limit_background_writes(1_000);
        write_m(&engine, noise());
        commit().unwrap();
        assert_eq!(engine.stats().unwrap().background_write_limit_bytes_per_s, 1_000);
    }

    #[test]
    fn what_is_written_during_the_flush_is_also_flushed_before_writes_wait() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap();
        let (file, rows) = (file_around_m(&engine), engine.family(Space::Rows).unwrap());
        write_m(&engine, noise());
        engine.limit_background_writes(1_000);
        std::thread::scope(|scope| {
            let linking = scope.spawn(|| engine.begin_ingest(vec![file]).map(drop));
            while engine.db.property_int_value_cf(rows, properties::NUM_IMMUTABLE_MEM_TABLE).unwrap() == Some(0) {
                std::thread::yield_now();
            }
            write_m(&engine, noise());
            engine.limit_background_writes(0);
            linking.join().unwrap().unwrap();
        });
        assert!(engine.unflushed_bytes(Space::Rows).unwrap() < FLUSHED_BYTES_MIN);
    }

    #[test]
    fn a_large_memtable_with_little_data_is_not_flushed_ahead() {
        let directory = tempfile::tempdir().unwrap();
        let settings = RocksSettings { write_buffer_bytes: 512 << 20, ..RocksSettings::default() };
        let engine = RocksEngine::open(directory.path(), &settings).unwrap();
        write_m(&engine, vec![1]);
        let _commit = engine.begin_ingest(vec![file_around_m(&engine)]).unwrap();
        assert_eq!(engine.sorted_files().unwrap().len(), 0);
    }

    #[test]
    fn only_a_memtable_that_overlaps_is_flushed_and_a_deletion_counts() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap();
        let mut batch = Batch::new();
        (0..10_000u32).for_each(|n| batch.put(Space::Rows, format!("{}{n}", ["a", "z"][n as usize % 2]), "value"));
        batch.delete(Space::Rows, "m");
        engine.write(batch, Durability::NoSync).unwrap();
        let files_after = |start: &str, end: &str| {
            engine.flush_overlapping(&[(Space::Rows, start.into()..end.into())]).unwrap();
            engine.sorted_files().unwrap().len()
        };
        assert_eq!([files_after("b", "m"), files_after("n", "z"), files_after("b", "n")], [0, 0, 1]);
        assert!(engine.stats().unwrap().stalled_us > 0, "operators see the wait of the deferred writes");
    }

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
