//! Tiers in a store that is scaled down 170 times: 60 MB stand for 10 GB with the memtables of a node that has 2 GiB.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Direction, DiskLimit, Durability, Engine, EngineStats, Space, Volume};
use starling_storage::key;
use starling_storage::model::{TableId, TableRef};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

const ROW_BYTES: u64 = 1_000;
/// The rows of one memtable.
const STEP_ROWS: u64 = 900;
const ROOMY: u64 = 1 << 40;
/// The rows from this number on are in a table with clustering columns.
const CLUSTERED: u64 = 1 << 32;

struct Scaled {
    engine: RocksEngine,
    directory: TempDir,
    has_tiers: bool,
    first_row: u64,
    /// The write that each key has got last.
    expected: BTreeMap<Bytes, u64>,
    writes: u64,
    peak_bytes: Cell<u64>,
}

fn open(directory: &TempDir) -> RocksEngine {
    let volume = Some(Volume { size_bytes: 64 << 20, free_bytes: ROOMY });
    let engine = RocksEngine::open_on(volume, directory.path(), &RocksSettings::default(), &Keys::default()).unwrap();
    engine.limit_background_writes(0);
    engine
}

fn key_of(row: u64) -> Bytes {
    let (table, token) = (TableRef { id: TableId(1), incarnation: 0 }, xxh3_64(&row.to_le_bytes()).cast_signed());
    let clustering: &[u8] = if row >= CLUSTERED { &[0x40, 1] } else { &[] };
    [&key::partition_prefix(table, Token(token), &[1])[..], clustering].concat().into()
}

/// A value that does not compress.
fn value_of(write: u64) -> Vec<u8> {
    (0..ROW_BYTES / 8).flat_map(|word| xxh3_64(&(write << 8 | word).to_le_bytes()).to_le_bytes()).collect()
}

impl Scaled {
    fn new(has_tiers: bool) -> Self {
        let (directory, (first_row, expected, writes, peak_bytes)) = (tempfile::tempdir().unwrap(), Default::default());
        Scaled { engine: open(&directory), directory, has_tiers, first_row, expected, writes, peak_bytes }
    }

    fn reopened(self) -> Self {
        let Scaled { engine, directory, has_tiers, first_row, expected, writes, peak_bytes } = self;
        drop(engine);
        Scaled { engine: open(&directory), directory, has_tiers, first_row, expected, writes, peak_bytes }
    }

    fn stats(&self) -> EngineStats {
        self.engine.stats().unwrap()
    }

    fn note_peak(&self) {
        let files = std::fs::read_dir(self.directory.path()).unwrap().flatten();
        let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
        let bytes = tables.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum();
        self.peak_bytes.set(self.peak_bytes.get().max(bytes));
    }

    /// Waits until no compaction is due. Returns whether the store has tiers.
    fn settle(&self) -> bool {
        let look = || {
            self.note_peak();
            false
        };
        let has_tiers = self.engine.compact_tiers(&|| self.has_tiers, &look).unwrap();
        while !has_tiers
            && Some(self.stats()).is_some_and(|stats| stats.compactions_running + stats.compaction_pending_bytes > 0)
        {
            look();
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        has_tiers
    }

    /// Writes these rows, and returns the bytes that have gone to the disk for each byte.
    fn write(&mut self, rows: impl Iterator<Item = u64>) -> f64 {
        let written =
            |stats: EngineStats| stats.wal_written_bytes + stats.flush_written_bytes + stats.compaction_written_bytes;
        let (before, rows) = (written(self.stats()), Vec::from_iter(rows.map(|row| self.first_row + row)));
        for step in rows.chunks(STEP_ROWS as usize) {
            let mut batch = Batch::new();
            for row in step {
                self.writes += 1;
                self.expected.insert(key_of(*row), self.writes);
                batch.put(Space::Rows, key_of(*row), value_of(self.writes));
            }
            self.engine.write(batch, Durability::NoSync).unwrap();
            self.engine.flush().unwrap();
            self.settle();
        }
        (written(self.stats()) - before) as f64 / (rows.len() as u64 * ROW_BYTES) as f64
    }

    fn overwrite(&mut self, count: u64, rows: u64) -> f64 {
        let first = self.writes;
        self.write((first..first + count).map(|write| xxh3_64(&write.to_be_bytes()) % rows))
    }

    /// The blocks that a short slice reads from the disk, on average. The indexes are cached first, and so are the first blocks of files:
    /// RocksDB looks at one of those for each level that has no file at the key.
    fn blocks_per_slice(&self) -> f64 {
        let snapshot = self.engine.snapshot().unwrap();
        for key in (1_000..1_100).map(key_of) {
            assert!(snapshot.cursor(Space::Rows, &key, &[2], Direction::Forward).unwrap().advance().is_ok());
        }
        let before = self.stats().block_cache_misses;
        for key in (0..100).map(key_of) {
            assert!(snapshot.cursor_uncached(Space::Rows, &key, &[2]).unwrap().advance().unwrap());
        }
        (self.stats().block_cache_misses - before) as f64 / 100.0
    }

    fn assert_whole(&self) {
        let snapshot = self.engine.snapshot().unwrap();
        let mut cursor = snapshot.cursor(Space::Rows, &[], &[2], Direction::Forward).unwrap();
        for (key, write) in &self.expected {
            assert!(cursor.advance().unwrap() && cursor.key() == key && cursor.value() == value_of(*write));
        }
        assert!(!cursor.advance().unwrap());
    }

    fn set_free_bytes(&self, free_bytes: u64) {
        self.engine.limit_disk_use(
            DiskLimit { free_bytes, spare_bytes: free_bytes, kept_bytes: 0 },
            &self.engine.disk_needs(),
        );
    }
}

#[derive(Debug)]
struct Costs {
    load: f64,
    overwrite: f64,
    peak: f64,
    blocks_per_slice: f64,
}

fn costs(has_tiers: bool, first_row: u64, rows: u64) -> Costs {
    let mut store = Scaled::new(has_tiers);
    store.first_row = first_row;
    let load = store.write(0..rows);
    // The tiers begin to hide rows of the base.
    store.overwrite(rows / 3, rows);
    store.peak_bytes.set(0);
    // 16 parts end with different numbers of files in level 0.
    let parts = Vec::from_iter((0..16).map(|_| (store.overwrite(rows / 20, rows), store.blocks_per_slice())));
    let mean = |figure: fn(&(f64, f64)) -> f64| parts.iter().map(figure).sum::<f64>() / 16.0;
    store.assert_whole();
    let peak = store.peak_bytes.get() as f64 / (rows * ROW_BYTES) as f64;
    Costs { load, overwrite: mean(|part| part.0), peak, blocks_per_slice: mean(|part| part.1) }
}

#[test]
fn tiers_write_much_less_than_levels_within_the_bounds_of_disk_and_reads() {
    let sizes: &[u64] = if std::env::var_os("STARLING_FULL_TESTS").is_some() { &[54_000, 234_000] } else { &[54_000] };
    for rows in sizes {
        let [levels, tiers, clustered] =
            [(false, CLUSTERED), (true, 0), (true, CLUSTERED)].map(|(has_tiers, first)| costs(has_tiers, first, *rows));
        eprintln!(
            "{rows} rows\nlevels: {levels:.2?}\ntiers: {tiers:.2?}\ntiers with clustering columns: {clustered:.2?}"
        );
        // The timing of threads moves these figures by a few percent.
        assert!(tiers.load < levels.load && tiers.overwrite < 0.72 * levels.overwrite && tiers.peak < 1.55);
        assert!(clustered.load < levels.load && clustered.overwrite < 0.85 * levels.overwrite && clustered.peak < 1.55);
        assert!(clustered.blocks_per_slice < 1.15 * levels.blocks_per_slice);
    }
}

#[test]
fn a_store_keeps_its_rows_while_it_changes_between_levels_and_tiers() {
    const ROWS: u64 = 20_000;
    let mut store = Scaled::new(false);
    store.write(0..ROWS);
    store.has_tiers = true;
    store.overwrite(ROWS / 2, ROWS);
    let (start, end) = (
        Bytes::from([1 << 32, 1 << 62].map(u64::to_be_bytes).concat()),
        Bytes::from([1 << 32, 1 << 63].map(u64::to_be_bytes).concat()),
    );
    let mut batch = Batch::new();
    batch.delete_range(Space::Rows, start.clone(), end.clone());
    store.engine.write(batch, Durability::NoSync).unwrap();
    store.expected.retain(|key, _| !(&start..&end).contains(&key));
    store.overwrite(ROWS / 4, ROWS);
    store = store.reopened();
    store.overwrite(ROWS / 4, ROWS);
    store.engine.compact_range(Space::Rows, &start, &end, 0).unwrap();
    assert!(store.settle());
    store.assert_whole();

    // Moves must not have used up the space that RocksDB may reserve.
    store.set_free_bytes(40 << 20);
    store.overwrite(2 * ROWS, ROWS);
    assert_eq!((store.settle(), store.stats().compactions_postponed), (true, 0));
    let tiered_bytes = store.stats().sst_bytes;
    store.set_free_bytes(1 << 20);
    assert_eq!(store.engine.compact_tiers(&|| true, &|| false), Ok(false), "the disk is tight");
    store.set_free_bytes(ROOMY);
    assert!(!store.settle() && store.stats().sst_bytes <= tiered_bytes);
    store.assert_whole();
    assert!(!store.reopened().settle(), "a restart does not end the week of levels");
}

#[test]
fn repeated_compactions_of_a_range_do_not_get_dearer() {
    const ROWS: u64 = 20_000;
    let mut store = Scaled::new(true);
    store.write(0..ROWS);
    store.overwrite(ROWS / 4, ROWS);
    let (start, end) = (key_of(0), [&key_of(0)[..], &[0]].concat());
    let mut step_bytes = Vec::new();
    for _ in 0..40 {
        let before = store.stats().compaction_written_bytes;
        store.write([0].into_iter().chain(store.writes % 19_000..store.writes % 19_000 + 200));
        store.engine.compact_range(Space::Rows, &start, &end, 0).unwrap();
        store.settle();
        step_bytes.push(store.stats().compaction_written_bytes - before);
    }
    let [early, late] = [&step_bytes[..20], &step_bytes[20..]].map(|steps| steps.iter().sum::<u64>());
    assert!(late < 2 * early, "{step_bytes:?}");
    store.assert_whole();
}

#[test]
fn neither_a_restart_nor_an_aborted_compaction_changes_the_files() {
    let mut store = Scaled::new(true);
    store.write(0..20_000);
    for write in 0..4 {
        let mut batch = Batch::new();
        (0..STEP_ROWS).for_each(|row| batch.put(Space::Rows, key_of(row), value_of(write << 32 | row)));
        store.expected.extend((0..STEP_ROWS).map(|row| (key_of(row), write << 32 | row)));
        store.engine.write(batch, Durability::NoSync).unwrap();
        store.engine.flush().unwrap();
    }
    // RocksDB must leave the files to the tiers after a restart.
    store = store.reopened();
    // At this rate, the compaction would take seconds.
    store.engine.limit_background_writes(100 << 10);
    assert_eq!(store.engine.compact_tiers(&|| true, &|| store.stats().compactions_running > 0), Ok(true));
    assert!(store.stats().level_files[0] >= 4, "{:?}", store.stats());
    store.engine.limit_background_writes(0);
    assert!(store.settle());
    assert_eq!((store.stats().level_files[0], store.stats().background_errors), (0, 0));
    store.assert_whole();
}
