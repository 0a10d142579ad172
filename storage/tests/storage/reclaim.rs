//! Reclaiming the disk space of deleted data on RocksDB, and staying within a limit of disk space.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, DiskLimit, Durability, EngineError, Space, Volume};
use starling_storage::key;
use starling_storage::model::{Mutation, TableRef};
use starling_storage::store::{Store, StoreError, StoreSettings};

use crate::common::{TABLE, clustering, read_all};
use crate::rocks_store::{mutation_of, row_of};

/// Rows of 1 KiB, whose tokens are their numbers.
const ROWS: u64 = 12_000;

/// A store with files of 1 MiB.
fn open(folder: &Path) -> Store {
    let volume = Volume { size_bytes: 64 << 20, free_bytes: u64::MAX };
    let engine = RocksEngine::open_on(Some(volume), folder, &RocksSettings::default(), &Keys::default()).unwrap();
    Store::open(Arc::new(engine), StoreSettings { row_cache_bytes: 1 << 20, ..StoreSettings::default() }).unwrap()
}

fn write(store: &Store, numbers: Range<u64>) -> Result<(), StoreError> {
    let row = |number| mutation_of(number, |p| p.rows = vec![(clustering(0), row_of(number, None))]);
    store.commit(&numbers.map(row).collect::<Vec<Mutation>>(), Durability::NoSync).map(drop)
}

/// A store with all rows in the last level.
fn filled(folder: &Path) -> Store {
    let store = open(folder);
    write(&store, 0..ROWS).unwrap();
    store.engine().compact().unwrap();
    store
}

fn reclaim(store: &Store) {
    assert_eq!(store.reclaim_queued(false, &|| false), Ok(true));
    assert_eq!(store.reclaim_backlog().ranges, 0);
}

fn tokens(store: &Store) -> Vec<i64> {
    store.read(&read_all()).unwrap().partitions.iter().map(|partition| partition.token.0).collect()
}

fn size_mib(store: &Store) -> u64 {
    store.engine().space_bytes(Space::Rows) >> 20
}

fn limit(store: &Store, free_bytes: u64) {
    let limit = DiskLimit { free_bytes, kept_bytes: 0, spare_bytes: 0 };
    store.engine().limit_disk_use(limit, &store.engine().disk_needs());
}

#[test]
fn a_cleared_range_is_reclaimed_after_a_restart_and_its_edges_stay_deleted() {
    let folder = tempfile::tempdir().unwrap();
    filled(folder.path()).clear_ranges(&[(TABLE, Token(499), Token(11_499))]).unwrap();
    let store = open(folder.path());
    assert_eq!(store.reclaim_backlog().ranges, 1);
    reclaim(&store);
    assert_eq!(tokens(&store), (0..500).chain(11_500..12_000).collect::<Vec<_>>());
    assert!(size_mib(&store) <= 1, "{} MiB", size_mib(&store));
    drop(store);
    assert_eq!(open(folder.path()).reclaim_backlog().ranges, 0);
}

#[test]
fn rows_that_are_written_to_a_cleared_range_survive_its_reclamation() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    store.clear_ranges(&[(TABLE, Token::MIN, Token::MAX)]).unwrap();
    write(&store, 2_000..6_000).unwrap();
    store.engine().compact().unwrap();
    reclaim(&store);
    assert_eq!(tokens(&store), (2_000..6_000).collect::<Vec<_>>());
}

#[test]
fn a_snapshot_from_before_a_truncation_keeps_its_rows() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    let snapshot = store.engine().snapshot().unwrap();
    store.set_tables(&[TableRef { incarnation: TABLE.incarnation + 1, ..TABLE }], TABLE.id.0 + 1);
    assert_eq!(store.drop_gone_tables(), Ok(1));
    assert_eq!(store.reclaim_queued(false, &|| false), Ok(false));
    let row = key::row_key(TABLE, Token(6_000), &6_000u64.to_be_bytes(), &clustering(0));
    assert!(snapshot.get(Space::Rows, &row).unwrap().is_some());
    drop(snapshot);
    reclaim(&store);
    assert_eq!(size_mib(&store), 0);
}

#[test]
fn a_range_with_live_rows_is_compacted_once_there_is_room() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    limit(&store, 5 << 20);
    let mut batch = Batch::new();
    for number in (0..ROWS).filter(|number| number % 4 != 0) {
        batch.delete(Space::Rows, key::row_key(TABLE, Token(number as i64), &number.to_be_bytes(), &clustering(0)));
    }
    store.engine().write(batch, Durability::NoSync).unwrap();
    store.reclaim_space(TABLE, Token::MIN, Token::MAX).unwrap();
    assert_eq!(store.reclaim_queued(true, &|| false), Ok(false));
    let stats = store.engine().stats().unwrap();
    assert!(stats.compactions_postponed > 0 && stats.background_errors == 0, "{stats:?}");
    limit(&store, 1 << 30);
    // RocksDB's own attempts may still fail meanwhile, which counts as a postponement.
    assert!((0..5).any(|_| store.reclaim_queued(true, &|| false).unwrap()));
    assert!(size_mib(&store) <= 3, "{} MiB", size_mib(&store));
    assert_eq!(tokens(&store), (0..ROWS as i64).step_by(4).collect::<Vec<_>>());
}

#[test]
fn without_spare_space_new_data_is_refused_and_deletions_are_not() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    write(&store, 0..10).unwrap();
    limit(&store, 32 << 20);
    assert!(matches!(write(&store, 10..1_000), Err(StoreError::Engine(EngineError::Full(_)))));
    let streamed = vec![(Bytes::from_static(b"key"), Bytes::from_static(b"value"))];
    assert!(matches!(store.engine().stage(Space::Rows, streamed, 1), Err(EngineError::Full(_))));
    store.clear_ranges(&[(TABLE, Token(4), Token::MAX)]).unwrap();
    assert_eq!(tokens(&store), [0, 1, 2, 3, 4]);
}

#[test]
fn a_full_queue_merges_the_ranges_of_a_table() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let ranges_max = store.reclaim_backlog().ranges_max;
    for token in 0..ranges_max as i64 + 50 {
        store.reclaim_space(TABLE, Token(token), Token(token + 1)).unwrap();
    }
    assert_eq!(store.reclaim_backlog().ranges, ranges_max + 1);
}

/// RocksDB stops all writes at 36 files in L0, until a compaction has run.
#[test]
fn writes_do_not_wait_for_a_compaction_that_has_no_room() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let flushed_files = || store.engine().stats().unwrap().level_files[0];
    for _ in 0..40 {
        limit(&store, 2 << 20);
        write(&store, 0..10).unwrap();
        store.flush().unwrap();
    }
    assert!(flushed_files() >= 40);
    store.clear_ranges(&[(TABLE, Token::MIN, Token::MAX)]).unwrap();
    limit(&store, 1 << 30);
    assert!((0..5).any(|_| store.reclaim_queued(true, &|| false).unwrap()));
    assert_eq!(store.engine().range_bytes(Space::Rows, &[], &[0xFF]), 0);
}
