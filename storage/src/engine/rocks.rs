//! The engine over RocksDB.
//!
//! Fail-stop: after a failed write or sync the content of the log is unknown, so the engine accepts no more writes
//! until it is opened again and has replayed the log.

mod background;
mod checkpoints;
mod damaged_blocks;
mod damaged_log;
mod disk_use;
mod encryption;
mod errors;
mod file_sizes;
mod file_writer;
mod index_layout;
mod ingestion;
mod large_values;
mod log_release;
mod options;
mod orphans;
mod pressure;
mod range_compaction;
mod reads;
mod row_blocks;
mod row_files;
mod shape;
mod statistics;
mod tier_marker;
mod tiers;
mod tombstone_runs;
mod trash;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rocksdb::{
    BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, DBRecoveryMode,
    FlushOptions, Options, ReadOptions, ReadTier, WriteBatch, WriteOptions, properties,
};
use starling_blob_files::{Database, Family};
#[doc(hidden)]
pub use starling_encryption::disk_calls;
pub use starling_encryption::{KeyId, Keys, KeysError};
use starling_file_index::rows::TableRules;
use starling_model::model::TableId;
use starling_model::table_options::BlockOptions;

use background::BackgroundWrites;
use disk_use::DiskUse;
use encryption::OldFiles;
use errors::{engine_error, open_error};
use file_sizes::KnownFiles;
use index_layout::IndexLayout;
use ingestion::INGESTED;
use large_values::Separation;
use options::{compacting_space_options, database_options, environment, space_options};
use reads::read_options;

use super::large_values::{Collection, LargeValues};
use super::{
    Batch, BatchOperation, Compacted, DiskLimit, DiskNeeds, Durability, Engine, EngineError, EngineSize, EngineStats,
    IngestionCommit, KeyUse, Snapshot, Space, StagedEntries, StagedFile, Volume,
};

/// Settings of the RocksDB engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksSettings {
    /// Size of the block cache, in bytes, with index and filter blocks. All spaces share it. 8 MiB to half of the
    /// memory.
    pub block_cache_bytes: usize,
    /// Size of a memtable for rows, in bytes; up to three exist at a time. Larger ones merge more fragments before they
    /// are flushed, but the replay after a crash takes longer. 4 to 256 MiB.
    pub write_buffer_bytes: usize,
    /// Approximate maximum size of the log, in bytes. Spaces that are seldom written are flushed to keep to it. At
    /// least four times `write_buffer_bytes`.
    pub wal_bytes_max: u64,
    /// Number of threads for flushes and compactions, at least 2. More of them keep up with more writes, and take CPU
    /// time from requests.
    pub background_jobs: i32,
    /// Maximum number of open files, each with a descriptor and some memory. At least 64.
    pub open_files_max: i32,
    /// Number of fragments of a key in the memtable above which a write merges them; 0: never. It costs a lookup for
    /// every write. The store folds hot keys without it.
    pub successive_merges_max: usize,
    /// Open a store with a damaged end of the log, without that end ([`Engine::has_lost_tail`]). For replicas, which
    /// can get the lost writes from others.
    pub may_lose_tail: bool,
}

impl Default for RocksSettings {
    fn default() -> Self {
        RocksSettings {
            block_cache_bytes: 64 << 20,
            write_buffer_bytes: 32 << 20,
            wal_bytes_max: 256 << 20,
            background_jobs: 2,
            open_files_max: 512,
            successive_merges_max: 0,
            may_lose_tail: false,
        }
    }
}

/// Accepts an incomplete record at the very end of the log, which was never acknowledged. Any other damage is an error.
const WHOLE_LOG: DBRecoveryMode = DBRecoveryMode::TolerateCorruptedTailRecords;

/// The purpose for which a store is opened.
#[derive(Clone, Copy)]
enum Opening {
    Running(Option<Volume>),
    /// No compaction starts by itself, and a file may have fewer entries than its properties say.
    Discarding,
}

/// The engine on RocksDB.
pub struct RocksEngine {
    db: Database,
    separation: Separation,
    path: PathBuf,
    synced: WriteOptions,
    unsynced: WriteOptions,
    reads: ReadOptions,
    cached_reads: ReadOptions,
    /// Gives access to the statistics.
    options: Options,
    settings: RocksSettings,
    keys: Keys,
    /// Files that are not encrypted as new ones are.
    old_files: OldFiles,
    cache: Cache,
    background: BackgroundWrites,
    /// Number of files that were written to be ingested.
    ingested: AtomicU64,
    known_files: KnownFiles,
    tiers: tiers::Tiers,
    tombstone_runs: tombstone_runs::TombstoneRuns,
    /// Whether flushes and compactions write [`IndexLayout::Partitioned`].
    is_partitioned: AtomicBool,
    table_rules: TableRules,
    /// How often the level below level 0 is halved, because rows are small.
    level_halvings: AtomicU32,
    failure: OnceLock<EngineError>,
}

impl RocksEngine {
    /// Opens or creates the store in the directory `path`, and replays its log. Its files are not encrypted.
    pub fn open(path: &Path, settings: &RocksSettings) -> Result<Self, EngineError> {
        Self::open_encrypted(path, settings, &Keys::default())
    }

    /// The same for files that are encrypted with these keys. What is encrypted otherwise is read, and
    /// [written anew](Engine::reencrypt_part) in time.
    pub fn open_encrypted(path: &Path, settings: &RocksSettings, keys: &Keys) -> Result<Self, EngineError> {
        Self::open_on(None, path, settings, keys)
    }

    /// Like [`RocksEngine::open_encrypted`], for a store that must stay within `volume`. Memtables and files are scaled
    /// down if the volume is small. The caller must call [`Engine::limit_disk_use`] regularly from then on.
    pub fn open_on(
        volume: Option<Volume>,
        path: &Path,
        settings: &RocksSettings,
        keys: &Keys,
    ) -> Result<Self, EngineError> {
        Self::open_for(Opening::Running(volume), path, settings, keys)
    }

    fn open_for(opening: Opening, path: &Path, settings: &RocksSettings, keys: &Keys) -> Result<Self, EngineError> {
        let checked = super::records::check(path, keys);
        let recovery = match checked.and_then(|()| Self::open_with(opening, path, settings, keys, WHOLE_LOG)) {
            Err(EngineError::Corrupt(_))
                if settings.may_lose_tail && super::records::is_only_end_damaged(path, keys)? =>
            {
                damaged_log::keep(path)?;
                DBRecoveryMode::PointInTime
            }
            Err(EngineError::Full(_)) if orphans::remove(path, keys) => WHOLE_LOG,
            opened => return opened,
        };
        Self::open_with(opening, path, settings, keys, recovery)
    }

    fn open_with(
        opening: Opening,
        path: &Path,
        settings: &RocksSettings,
        keys: &Keys,
        recovery: DBRecoveryMode,
    ) -> Result<Self, EngineError> {
        // Without a lock, unlike the LRU cache: each lookup asks it several times.
        let cache = Cache::new_hyper_clock_cache(settings.block_cache_bytes, 0);
        let is_discarding = matches!(opening, Opening::Discarding);
        let mut options = options::counting_database_options(settings, keys, !is_discarding)?;
        options.set_wal_recovery_mode(recovery);
        options.set_env(&starling_encryption::watched_environment(keys).map_err(EngineError::Open)?);
        let mut background = BackgroundWrites::limit(&mut options)?;
        background.trash.start_thread();
        if let Opening::Running(Some(volume)) = opening {
            background.disk = DiskUse::before_open(path, volume, &background.trash);
        }
        let shape = background.disk.shape;
        shape.apply_to_database(&mut options, settings);
        let (mut spaces, table_rules, layout) =
            (Vec::new(), TableRules::default(), IndexLayout::before_open(path, settings));
        let has_tiers = matches!(opening, Opening::Running(Some(_))) && tier_marker::has_tiers(path);
        for space in Space::ALL {
            let mut options = compacting_space_options(space, settings, &cache, (layout, &table_rules))?;
            shape.apply_to_space(&mut options, space, settings);
            options.set_disable_auto_compactions(is_discarding || has_tiers && space == Space::Rows);
            spaces.push(ColumnFamilyDescriptor::new(space.name(), options));
        }
        spaces.extend(large_values::stored_family(path, &options, settings, &cache, shape)?);
        let blob_files = orphans::blob_files_in(path);
        let db = DB::open_cf_descriptors(&options, path, spaces).map(Database::new);
        let db = db.map_err(|error| encryption::explain(open_error(path, &error), path, keys))?;
        // Not before: another process may have the store open.
        remove_ingested(path);
        orphans::remove_blob_files(&db, path, blob_files);
        checkpoints::recover(path)?;
        let old_files = OldFiles::find(&db, path, keys)?;
        if keys.newest().is_some() {
            encryption::remove_old_messages(path);
        }
        let mut engine = Self::around(db, path, keys, (options, *settings), cache, background)?;
        (engine.old_files, engine.table_rules) = (old_files, table_rules);
        engine.tiers = tiers::Tiers::new(has_tiers);
        engine.is_partitioned = AtomicBool::new(layout == IndexLayout::Partitioned);
        disk_calls::wait_for_descriptors();
        Ok(engine)
    }

    fn around(
        db: Database,
        path: &Path,
        keys: &Keys,
        (options, settings): (Options, RocksSettings),
        cache: Cache,
        background: BackgroundWrites,
    ) -> Result<Self, EngineError> {
        Ok(RocksEngine {
            separation: Separation::load(&db)?,
            cached_reads: read_options(ReadTier::BlockCache),
            db,
            path: path.to_owned(),
            synced: options::write_options(true),
            unsynced: options::write_options(false),
            reads: ReadOptions::default(),
            options,
            settings,
            keys: keys.clone(),
            old_files: OldFiles::default(),
            cache,
            background,
            ingested: AtomicU64::new(0),
            known_files: KnownFiles::default(),
            tiers: tiers::Tiers::new(false),
            tombstone_runs: Default::default(),
            is_partitioned: false.into(),
            table_rules: Default::default(),
            level_halvings: 0.into(),
            failure: OnceLock::new(),
        })
    }

    /// Reads one value of a store that cannot be opened as a whole, for example because a newer release has added
    /// spaces.
    pub fn peek(path: &Path, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Self::peek_encrypted(path, space, key, &Keys::default())
    }

    /// The same where files are encrypted with these keys.
    pub fn peek_encrypted(path: &Path, space: Space, key: &[u8], keys: &Keys) -> Result<Option<Bytes>, EngineError> {
        let mut options = Options::default();
        options.set_env(&environment(keys)?);
        // As it was opened: otherwise RocksDB wants to note that this has changed, which crashes a reader (11.8.1).
        options.set_track_and_verify_wals_in_manifest(true);
        let db = DB::open_cf_for_read_only(&options, path, [space.name()], false);
        let db = db.map_err(|error| open_error(path, &error))?;
        let family = db.cf_handle(space.name());
        let value =
            family.map(|family| db.get_cf(family, key)).transpose().map_err(|error| open_error(path, &error))?;
        Ok(value.flatten().map(Bytes::from))
    }

    /// The directory of the store.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn family(&self, space: Space) -> Result<&ColumnFamily, EngineError> {
        let missing = || EngineError::Open(format!("{}: no column family {}", self.path.display(), space.name()));
        self.db.cf_handle(space.name()).ok_or_else(missing)
    }

    /// The column families of all spaces, and that of large values.
    fn families(&self) -> impl Iterator<Item = Family<'_>> {
        Space::ALL.into_iter().filter_map(|space| self.db.family(space.name())).chain(self.db.blob_family())
    }

    fn check(&self) -> Result<(), EngineError> {
        match self.failure.get() {
            Some(failure) => Err(EngineError::Stopped(failure.to_string())),
            None => Ok(()),
        }
    }

    /// Records the first failure of a write or sync. A full disk is not counted: RocksDB refuses writes until there is
    /// space again, which it checks every 5 seconds, and then continues with a new log.
    fn stop_on<T>(&self, outcome: Result<T, rocksdb::Error>) -> Result<T, EngineError> {
        outcome.map_err(|error| self.stop_unless_full(engine_error(&error)))
    }

    fn stop_unless_full(&self, error: EngineError) -> EngineError {
        match error {
            EngineError::Full(_) => {
                self.background.disk.note_full();
                error
            }
            error => self.stop(error),
        }
    }

    fn stop(&self, error: EngineError) -> EngineError {
        let _ = self.failure.set(error.clone());
        error
    }

    fn native_batch(&self, batch: &Batch) -> Result<WriteBatch, EngineError> {
        let [rows, headers, meta, hints, trees, indexes] = Space::ALL.map(|space| self.family(space));
        let families = [rows?, headers?, meta?, hints?, trees?, indexes?];
        let family = |space: &Space| families[space.index()];
        let mut native = WriteBatch::with_capacity_bytes(batch.size_bytes() + 24 * batch.operations().len() + 16);
        let mut row_writer = self.row_writer(batch)?;
        for operation in batch.operations() {
            if row_writer.as_mut().is_some_and(|writer| writer.add(operation, &mut native)) {
                continue;
            }
            match operation {
                BatchOperation::Put(space, key, value) => native.put_cf(family(space), key, value),
                BatchOperation::Merge(space, key, value) => native.merge_cf(family(space), key, value),
                BatchOperation::Delete(space, key) => native.delete_cf(family(space), key),
                BatchOperation::DeleteRange(space, start, end) if start < end => {
                    native.delete_range_cf(family(space), start, end);
                }
                BatchOperation::DeleteRange(..) => {}
            }
        }
        Ok(native)
    }

    fn values_of(&self, property: &properties::PropName) -> impl Iterator<Item = u64> {
        self.families().filter_map(move |family| self.db.property_int_value_cf(&family, property).ok()?)
    }

    /// Sum of a property over all spaces.
    fn sum_of(&self, property: &properties::PropName) -> u64 {
        self.values_of(property).sum()
    }

    /// A property of the whole database, which each space returns.
    fn shared(&self, property: &properties::PropName) -> u64 {
        self.values_of(property).max().unwrap_or(0)
    }
}

/// Removes files that were to be ingested when the last process ended. Their data comes again.
fn remove_ingested(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(INGESTED) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), EngineError> {
        self.check()?;
        self.background.disk.check_batch(&batch)?;
        let native = self.native_batch(&batch)?;
        self.pace_background(native.size_in_bytes());
        self.background.delay(&batch, native.size_in_bytes());
        let options = match durability {
            Durability::Sync => &self.synced,
            Durability::NoSync => &self.unsynced,
        };
        self.stop_on(self.db.write_opt(native, options))?;
        // If another thread's write has failed meanwhile, the order of the log is unknown for this one too.
        self.check()
    }

    fn ingest(&self, files: Vec<StagedFile>) -> Result<(), EngineError> {
        self.begin_ingest(files)?()
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.lookup(space, key, ReadTier::All)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        Ok(self.snapshot_of(ReadTier::All))
    }

    fn get_cached(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.lookup(space, key, ReadTier::BlockCache)
    }

    fn snapshot_cached(&self) -> Result<Box<dyn Snapshot + '_>, EngineError> {
        Ok(self.snapshot_of(ReadTier::BlockCache))
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.check()?;
        // RocksDB treats the sync of a log whose last write has failed as a fatal error. It recovers from a full disk by
        // flushing all memtables, which makes the log's content durable without a sync.
        self.check_space()?;
        self.stop_on(self.db.flush_wal(true))
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.check()?;
        self.families().try_for_each(|family| self.stop_on(self.db.flush_cf_opt(&family, &FlushOptions::default())))
    }

    fn tombstone_runs(&self) -> (usize, usize) {
        self.tombstone_runs.depth()
    }

    fn compact(&self) -> Result<(), EngineError> {
        self.background.hurry();
        self.flush()?;
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for family in self.families() {
            self.db.compact_range_cf_opt(&family, None::<&[u8]>, None::<&[u8]>, &options);
        }
        let is_done = self.collect(Collection::Complete { last_file: self.last_file() }, &|| false)?;
        self.check_blob_files()?;
        is_done.then_some(()).ok_or_else(|| EngineError::Full("the garbage in blob files cannot be removed now".into()))
    }

    fn checkpoint(&self, name: &str) -> Result<(), EngineError> {
        self.check()?;
        if self.background.disk.spare_bytes() < self.wal_bytes() {
            // There is no room for the checkpoint's copy of the log.
            self.flush()?;
        }
        let _adding = self.separation.adding.lock();
        checkpoints::create(&self.db, &self.path, name)
    }

    fn change_checkpoint(
        &self,
        name: &str,
        batch: Batch,
        reclaimed: &[(Space, Vec<u8>, Vec<u8>)],
    ) -> Result<(), EngineError> {
        checkpoints::change(&self.path, &self.keys, name, batch, reclaimed)
    }

    fn erase_from_checkpoint(
        &self,
        name: &str,
        batch: Batch,
        erased: &[(Space, Vec<u8>, Vec<u8>)],
    ) -> Result<(), EngineError> {
        checkpoints::erase(self, name, batch, erased, self.background.disk.spare_bytes() / 2)
    }

    fn open_copy_as(&self, directory: &Path, mode: super::CopyMode) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(RocksEngine::open_read_only(directory, &self.keys, Some(mode), None)?))
    }

    fn sorted_files(&self) -> Result<Vec<super::SortedFile>, EngineError> {
        checkpoints::sorted_files(self)
    }

    fn remove_checkpoint(&self, name: &str) -> Result<(), EngineError> {
        checkpoints::remove(&self.path, name)
    }

    fn open_copy(&self, folder: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(RocksEngine::open_encrypted_checkpoint(folder, &self.keys)?))
    }

    fn reclaim(&self, space: Space, start: &[u8], last: &[u8], is_thorough: bool) -> Result<(), EngineError> {
        self.check()?;
        let family = self.family(space)?;
        self.background.trash.hurry();
        self.stop_on(self.db.delete_file_in_range_cf(family, start, last))?;
        if is_thorough {
            self.db.compact_range_cf(family, Some(start), Some(last));
        }
        Ok(())
    }

    fn has_files(&self) -> bool {
        true
    }

    fn large_values(&self) -> Option<&dyn LargeValues> {
        Some(self)
    }

    fn row_files(&self) -> Option<&dyn super::row_files::RowFiles> {
        Some(self)
    }

    fn set_block_options(&self, tables: &[(TableId, BlockOptions)]) {
        self.table_rules.set(tables.iter().map(|(id, options)| (id.0, row_blocks::rule_of(*options))).collect());
    }

    fn compact_range(
        &self,
        space: Space,
        start: &[u8],
        end: &[u8],
        deleted_bytes: u64,
    ) -> Result<Compacted, EngineError> {
        self.compact_step(space, (start, end), deleted_bytes)
    }

    fn limit_disk_use(&self, limit: DiskLimit, needs: &DiskNeeds) {
        self.limit(limit, needs);
        // RocksDB writes changed options to a file.
        if limit.spare_bytes > 0 {
            self.follow_growth();
            self.follow_row_size();
        }
    }

    fn reencrypt_part(&self) -> Result<bool, EngineError> {
        self.check()?;
        self.reencrypt_file()
    }

    fn key_uses(&self) -> Result<Vec<KeyUse>, EngineError> {
        encryption::key_uses(&self.path, &self.keys)
    }

    fn space_bytes(&self, space: Space) -> u64 {
        let Ok(family) = self.family(space) else { return 0 };
        let memtable_bytes = self.db.property_int_value_cf(family, properties::CUR_SIZE_ALL_MEM_TABLES).ok().flatten();
        self.file_sizes().spaces[space.index()].total_bytes + memtable_bytes.unwrap_or(0)
    }

    fn size(&self) -> EngineSize {
        let sizes = self.file_sizes();
        EngineSize {
            live_bytes: sizes.spaces.iter().map(|space| space.live_bytes).sum(),
            disk_bytes: sizes.total_bytes(),
            unflushed_bytes: self.sum_of(properties::CUR_SIZE_ALL_MEM_TABLES),
        }
    }

    fn stats(&self) -> Option<EngineStats> {
        Some(self.statistics())
    }

    fn has_lost_tail(&self) -> bool {
        !damaged_log::kept(&self.path).is_empty()
    }

    fn acknowledge_lost_tail(&self) -> Result<(), EngineError> {
        for damaged in damaged_log::kept(&self.path) {
            // `NUMBER.log.damaged` to `NUMBER.log.lost`.
            let renamed = std::fs::rename(&damaged, damaged.with_extension("lost"));
            renamed.map_err(|error| EngineError::Io(format!("{}: {error}", damaged.display())))?;
        }
        Ok(())
    }

    fn failure(&self) -> Option<EngineError> {
        self.failure.get().cloned()
    }

    super::forward::forward! {
        stage = stage_entries(space: Space, entries: Vec<(Bytes, Bytes)>, synced_bytes: usize)
            -> Result<StagedEntries, EngineError>;
        prepare_ingest = flush_ahead_of(files: &[StagedFile]) -> Result<(), EngineError>;
        begin_ingest = link_files(files: Vec<StagedFile>) -> Result<IngestionCommit<'_>, EngineError>;
        release_logs = flush_small_spaces_if_logs_are_stale() -> Result<(), EngineError>;
        compact_tombstone_run = compact_due_run() -> Result<bool, EngineError>;
        compact_tiers = run_tiers(is_enabled: &dyn Fn() -> bool, must_stop: &dyn Fn() -> bool) -> Result<bool, EngineError>;
        range_bytes = file_bytes_in(space: Space, start: &[u8], end: &[u8]) -> u64;
        limit_background_writes = set_steady_rate(bytes_per_s: u64);
        wait_for_snapshots = wait_for_older_snapshots() -> bool;
        disk_needs = needs() -> DiskNeeds;
    }
}
