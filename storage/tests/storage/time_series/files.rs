//! Tests RocksDB's files with time windows and column blocks.

use std::path::Path;
use std::sync::Arc;

use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
use starling_storage::engine::{Durability, Engine, Space};
use starling_storage::model::{CellContent, ReadCommand, ReadTarget};
use starling_storage::store::Store;
use starling_storage::table_options::StorageOptions;
use xxhash_rust::xxh3::xxh3_64;

use super::{START_S, TTL_S, clustering, model, mutation, open, options, purge, row};
use crate::common::{TABLE, read_all};

pub fn rocks(directory: &Path) -> Arc<dyn Engine> {
    Arc::new(RocksEngine::open(directory, &RocksSettings::default()).unwrap())
}

/// Writes 1,000 rows of the ten seconds from a time on for each sensor, and flushes them.
pub fn write(store: &Store, sensors: impl IntoIterator<Item = u8>, from_s: i64) {
    let times_ms = || (0..1_000).map(|number| from_s * 1_000 + number * 10);
    for sensor in sensors {
        let rows = times_ms()
            .map(|at_ms| (clustering(at_ms, false), row(at_ms * 1_000 + (at_ms % 9_973).pow(3) % 251, TTL_S, 1)));
        store.commit(&[mutation(sensor, rows.collect())], Durability::NoSync).unwrap();
    }
    store.flush().unwrap();
}

fn reclaim(store: &Store) -> u64 {
    assert_eq!(store.reclaim_queued(false, &|| false), Ok(true));
    store.engine().space_bytes(Space::Rows)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn windows_change_no_result(steps in model::steps(), is_descending: bool) {
        let directory = tempfile::tempdir().unwrap();
        model::check(&rocks(directory.path()), &steps, is_descending);
    }
}

#[test]
fn stored_files_follow_new_options_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let old = open(rocks(directory.path()), StorageOptions::default());
    write(&old, 0..20, START_S);
    let rows = old.read(&read_all()).unwrap();
    drop(old);
    let (mut off, mut strong) = (options(None), StorageOptions::default());
    (off.blocks.is_uncompressed, strong.blocks.zstandard_level) = (true, Some(9));
    for (options, bytes_per_row) in [(options(None), 1..4), (off, 45..70), (strong, 5..16)] {
        open(rocks(directory.path()), options).follow_block_options().unwrap();
        let store = open(rocks(directory.path()), options);
        let size_bytes = reclaim(&store);
        assert!(bytes_per_row.contains(&(size_bytes / 20_000)), "{options:?}: {size_bytes}");
        assert!(store.read(&read_all()).unwrap() == rows);
        store.follow_block_options().unwrap();
        assert_eq!(store.reclaim_backlog().ranges, 0);
    }
}

#[test]
fn rows_with_many_columns_and_a_text_are_as_small_as_with_zstandard() {
    let wide_row = |at_ms: i64| {
        let (mut wide, random) =
            (row(at_ms * 1_000, TTL_S, 0), |salt: i64| xxh3_64(&(at_ms << 8 | salt).to_be_bytes()));
        wide.columns.extend((1..30).flat_map(|column| row(at_ms * 1_000, TTL_S, column).columns));
        let words = (0..40)
            .map(|word| ["request ", "served ", "in ", "cache ", "miss ", "upstream "][random(word) as usize % 6]);
        let text = String::from_iter(words).into_bytes();
        for (column, data) in (0..).zip(&mut wide.columns) {
            if let CellContent::Live { value, .. } = &mut data.cells[0].content {
                *value =
                    if column == 0 { text.clone() } else { (random(100 + column) % 16).to_be_bytes().to_vec() }.into();
            }
        }
        (clustering(at_ms, false), wide)
    };
    let [usual, zstandard] = [None, Some(3)].map(|level| {
        let (directory, mut options) = (tempfile::tempdir().unwrap(), options(None));
        (options.blocks.zstandard_level, options.blocks.has_clustering) = (level, level.is_none());
        let store = open(rocks(directory.path()), options);
        let rows = (0..3_000).map(|number| wide_row(START_S * 1_000 + number));
        store.commit(&[mutation(1, rows.collect())], Durability::NoSync).unwrap();
        store.flush().unwrap();
        store.engine().space_bytes(Space::Rows) / 3_000
    });
    assert!(usual <= zstandard, "{usual} and {zstandard} bytes for a row");
}

#[test]
fn thirty_windows_keep_the_size_of_their_live_rows_and_are_not_visited() {
    let directory = tempfile::tempdir().unwrap();
    let (store, mut sizes) = (open(rocks(directory.path()), options(Some(10))), Vec::new());
    purge(&store, START_S);
    for from_s in (START_S..).step_by(10).take(30) {
        write(&store, 0..8, from_s);
        // The write that creates a window is in the purge index.
        assert!(purge(&store, from_s + 10) <= 1);
        reclaim(&store);
        // A running compaction keeps the deleted files until it ends.
        while store.engine().stats().unwrap().compactions_running > 0 {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        sizes.push(store.engine().space_bytes(Space::Rows));
    }
    assert!(sizes.iter().all(|size| *size * 10 <= sizes[5] * 13), "{sizes:?}");
}

#[test]
fn a_slice_reads_no_block_of_the_windows_without_its_partition() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(rocks(directory.path()), options(Some(10)));
    purge(&store, START_S);
    (0..20).for_each(|window| write(&store, [0, 1 + window, 99], START_S + 10 * i64::from(window)));
    store.engine().compact().unwrap();
    let misses = |sensor: u8, reversed| {
        let (before, target) = (
            store.engine().stats().unwrap(),
            ReadTarget::Partition { token: Token(sensor.into()), key: vec![sensor].into() },
        );
        let found = store.read(&ReadCommand { target, reversed, ..read_all() }).unwrap();
        assert_eq!(found.partitions[0].rows.len(), 1_000);
        store.engine().stats().unwrap().block_cache_misses - before.block_cache_misses
    };
    // The first reads load the indexes and filters.
    let counts = [(1, false), (1, true), (20, false), (19, true)].map(|(sensor, reversed)| misses(sensor, reversed));
    assert!(counts[2] <= 6 && counts[3] <= 6, "{counts:?}");
}

#[test]
fn dropping_a_window_rewrites_no_finished_window() {
    let directory = tempfile::tempdir().unwrap();
    let names = |store: &Store| {
        let files = store.engine().sorted_files().unwrap().into_iter().filter(|file| file.space == Space::Rows);
        Vec::from_iter(files.map(|file| file.name))
    };
    let store = open(rocks(directory.path()), options(Some(10)));
    purge(&store, START_S);
    (0..6).for_each(|window| write(&store, 0..8, START_S + 10 * window));
    store.engine().compact().unwrap();
    let before = names(&store);
    let newest = (clustering((START_S + 75) * 1_000, false), row((START_S + 75) * 1_000_000, TTL_S, 1));
    store.commit(&[mutation(0, vec![newest])], Durability::NoSync).unwrap();
    purge(&store, START_S + 75);
    drop(store);
    let store = open(rocks(directory.path()), options(Some(10)));
    reclaim(&store);
    assert_eq!((before.len(), names(&store).iter().filter(|name| before.contains(name)).count()), (6, 5));
    assert_eq!(store.reclaim_backlog().ranges, 0);
}

#[test]
fn a_dropped_window_leaves_the_memtable_too() {
    for is_short in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let store = open(rocks(directory.path()), options(Some(10)));
        purge(&store, START_S);
        write(&store, 0..2, START_S);
        let late = (clustering(START_S * 1_000, false), row(START_S * 1_000_000, TTL_S, 1));
        store.commit(&[mutation(3, vec![late])], Durability::NoSync).unwrap();
        purge(&store, START_S + 100);
        assert_eq!(store.reclaim_queued(is_short, &|| false), Ok(true));
        store.flush().unwrap();
        assert!(store.engine().sorted_files().unwrap().iter().all(|file| file.space != Space::Rows), "{is_short}");
    }
}

#[test]
fn a_dropped_table_counts_once_although_repair_writes_to_its_trees() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(rocks(directory.path()), options(Some(10)));
    write(&store, 0..1, START_S);
    store.set_tables(&[], TABLE.id.0 + 1);
    for _ in 0..2 {
        assert_eq!(store.drop_gone_tables(), Ok(1));
        store.trees().raise_purge_horizon(TABLE, START_S).unwrap();
    }
    assert_eq!(store.stats().tables_dropped.load(std::sync::atomic::Ordering::Relaxed), 1);
}
