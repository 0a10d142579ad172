//! Long keys and large indexed collections: the batches stay small, and the work grows only with the size of the data.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Durability, Engine, Space};
use starling_storage::index::{IndexDefinition, IndexId, Source, Terms};
use starling_storage::model::*;
use starling_storage::store::stream::Streamed;
use starling_storage::store::{IndexStep, Store};

use crate::common::*;
use crate::hooked_engine::HookedEngine;
use crate::indexes::{rules, settle, stored_keys};
use crate::suite::{open, stream};

const INDEX: IndexId = IndexId(0);
const LONG_KEY: [u8; 4_000] = [7; 4_000];
/// With the long key, their entries take 20 MB.
const ELEMENTS: u32 = 5_000;
const BATCH_BYTES_MAX: usize = 5 << 20;

/// The elements of a set are its terms.
#[derive(Debug)]
struct Elements;

impl Terms for Elements {
    fn terms(&self, path: Option<&[u8]>, _: &[u8], found: &mut dyn FnMut(&[u8])) {
        found(path.unwrap());
    }
}

fn new_store() -> (Arc<HookedEngine>, Store) {
    let inner = MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 });
    let engine = Arc::new(HookedEngine::new(Arc::new(inner)));
    (engine.clone(), open(&(engine as Arc<dyn Engine>)))
}

fn define(store: &Store, terms: Arc<dyn Terms>) {
    let definition = IndexDefinition { id: INDEX, source: Source::Column(ColumnId(1)), terms, is_vector: false };
    store.indexer().set_indexes(vec![(TABLE, definition)]);
}

/// A write that replaces the set in column 1.
fn set_of(key: &[u8], elements: impl Iterator<Item = u32>, timestamp_us: i64) -> Mutation {
    let content = CellContent::Live { value: Bytes::new(), expiry: None };
    let cell = |element: u32| Cell {
        path: Some(element.to_be_bytes().to_vec().into()),
        timestamp_us,
        content: content.clone(),
    };
    let deletion = Some(Deletion { timestamp_us: timestamp_us - 1, local_deletion_time_s: NOW_S, issue_stamp: 0 });
    let columns = vec![ColumnData { column: ColumnId(1), deletion, cells: elements.map(cell).collect() }];
    let rows = vec![(Bytes::new(), Row { columns, ..Row::default() })];
    let partition = Partition { rows, ..Partition::empty(Token::from_key(key), Bytes::copy_from_slice(key)) };
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

fn assert_is_exact(store: &Store, entries: u32) {
    let check = store.indexer().check(TABLE, INDEX, NOW_S).unwrap();
    assert_eq!((check.is_built, check.entries, check.missing, check.stale), (true, entries as usize, 0, 0));
}

#[test]
fn the_entries_of_a_large_row_are_written_in_parts() {
    let large = [set_of(&LONG_KEY, 0..ELEMENTS, 1)];
    for way in ["write", "stream", "build", "verification"] {
        let (engine, store) = new_store();
        if way != "build" {
            define(&store, Arc::new(Elements));
            settle(&store, NOW_S);
        }
        if way == "stream" {
            let (_, source) = new_store();
            source.commit(&large, Durability::Sync).unwrap();
            stream(&source, &store, &[(Token::MIN, Token::MAX)], Streamed::All, 1 << 20);
        } else {
            store.commit(&large, Durability::Sync).unwrap();
        }
        if way == "build" {
            define(&store, Arc::new(Elements));
            settle(&store, NOW_S);
        } else if way == "verification" {
            let mut batch = Batch::new();
            stored_keys(&store).into_iter().skip(1).for_each(|key| batch.delete(Space::Indexes, key));
            engine.engine.write(batch, Durability::NoSync).unwrap();
            assert_eq!(store.indexer().verify(TABLE, INDEX, &[], 100).unwrap().missing, ELEMENTS as usize);
        }
        assert_is_exact(&store, ELEMENTS);
        assert!(engine.largest_bytes.load(Relaxed) < BATCH_BYTES_MAX, "{way}: {:?} bytes", engine.largest_bytes);
    }
}

#[test]
fn a_build_that_is_interrupted_within_a_row_begins_that_row_again() {
    let (engine, store) = new_store();
    store.commit(&[set_of(&LONG_KEY, 0..ELEMENTS, 1)], Durability::Sync).unwrap();
    define(&store, Arc::new(Elements));
    assert_eq!(store.indexer().maintain(&rules(NOW_S, 256)), Ok(IndexStep::Built));
    assert!(!store.indexer().status(TABLE, INDEX).unwrap().is_built);
    let store = open(&(engine as Arc<dyn Engine>));
    define(&store, Arc::new(Elements));
    settle(&store, NOW_S);
    assert_is_exact(&store, ELEMENTS);
}

#[test]
fn a_repair_of_many_rows_under_a_long_key_is_written_in_parts() {
    let (engine, store) = new_store();
    let mut repair = set_of(&LONG_KEY, 0..1, 1);
    let row = repair.partition.rows[0].1.clone();
    repair.partition.rows = (0..ELEMENTS).map(|number| (number.to_be_bytes().to_vec().into(), row.clone())).collect();
    repair.partition.static_row = Some(row);
    let repair = [repair];
    assert!(store.commit(&repair, Durability::Sync).unwrap().refused.is_empty());
    assert!(engine.largest_bytes.load(Relaxed) < BATCH_BYTES_MAX, "{:?} bytes", engine.largest_bytes);
    let all = ReadCommand::of_stored(TABLE, true, ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
    assert!(store.read(&all).unwrap().partitions == [repair[0].partition.clone()]);
    store.set_tables(&[], TABLE.id.0 + 1);
    assert_eq!(store.commit(&repair, Durability::Sync).unwrap().refused.len(), 1);
}

/// As [`Elements`], and counts the elements that it is asked about.
#[derive(Debug, Default)]
struct Counted(AtomicUsize);

impl Terms for Counted {
    fn terms(&self, path: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        self.0.fetch_add(1, Relaxed);
        Elements.terms(path, value, found);
    }
}

#[test]
fn a_sweep_reads_a_large_collection_only_a_few_times() {
    const SETS: u32 = 3;
    let ((_, store), counted) = (new_store(), Arc::new(Counted::default()));
    define(&store, counted.clone());
    // First a sweep that takes samples, and a day later a full sweep.
    for (round, now_s) in [(0, NOW_S), (1, NOW_S + 10), (2, NOW_S + 100_000)] {
        let elements = round * ELEMENTS..(round + 1) * ELEMENTS;
        let sets = (0..SETS).map(|key| set_of(&key.to_be_bytes(), elements.clone(), 10 * i64::from(round)));
        store.commit(&Vec::from_iter(sets), Durability::NoSync).unwrap();
        counted.0.store(0, Relaxed);
        settle(&store, now_s);
        let reads = counted.0.load(Relaxed) / (SETS * ELEMENTS) as usize;
        assert!(reads <= 4, "round {round}: each set was read {reads} times");
        let keys = stored_keys(&store);
        assert_eq!(keys.len(), (SETS * ELEMENTS) as usize + 1, "round {round}");
        assert_eq!(store.indexer().verify(TABLE, INDEX, &[], 100).unwrap().missing, 0);
    }
}

/// As [`Elements`]. When the countdown ends, another thread writes the element 1 again, and that write must not have to wait.
#[derive(Debug, Default)]
struct Interrupted {
    countdown: AtomicUsize,
    store: OnceLock<Weak<Store>>,
}

impl Terms for Interrupted {
    fn terms(&self, path: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        if self.countdown.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)) == Ok(1) {
            let (store, (sender, receiver)) = (self.store.get().unwrap().upgrade().unwrap(), mpsc::channel());
            std::thread::spawn(move || {
                sender.send(store.commit(&[set_of(b"key", 1..2, 30)], Durability::NoSync).is_ok())
            });
            assert_eq!(receiver.recv_timeout(Duration::from_secs(60)), Ok(true), "the sweep holds the shard's lock");
        }
        Elements.terms(path, value, found);
    }
}

#[test]
fn a_write_during_the_check_of_its_row_does_not_wait_and_keeps_its_entry() {
    // The sweep reads the row once to find the stale entry, and once more before it removes that entry.
    for read in [1, 2] {
        let (store, terms) = (Arc::new(new_store().1), Arc::new(Interrupted::default()));
        terms.store.get_or_init(|| Arc::downgrade(&store));
        define(&store, terms.clone());
        settle(&store, NOW_S);
        store.commit(&[set_of(b"key", 1..2, 10), set_of(b"key", 2..3, 20)], Durability::NoSync).unwrap();
        terms.countdown.store(read, Relaxed);
        settle(&store, NOW_S + 10);
        assert_eq!(terms.countdown.load(Relaxed), 0);
        settle(&store, NOW_S + 20);
        assert_is_exact(&store, 1);
    }
}

#[test]
fn a_sweep_that_begins_during_a_commit_removes_what_that_commit_makes_stale() {
    let (engine, store) = new_store();
    let store = Arc::new(store);
    define(&store, Arc::new(Elements));
    store.commit(&[set_of(b"key", 1..2, 10)], Durability::NoSync).unwrap();
    settle(&store, NOW_S);
    let (sweeping, (sender, receiver)) = (store.clone(), mpsc::channel());
    *engine.before_write.lock() = Some(Box::new(move || {
        let sweep = std::thread::spawn(move || settle(&sweeping, NOW_S + 10));
        // A sweep that does not wait for the commit ends meanwhile.
        std::thread::sleep(Duration::from_millis(100));
        sender.send(sweep).unwrap();
    }));
    store.commit(&[set_of(b"key", 2..3, 20)], Durability::NoSync).unwrap();
    receiver.recv().unwrap().join().unwrap();
    assert_is_exact(&store, 1);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_large_build_ingests_its_entries_and_sees_rows_that_are_ingested_behind_it() {
    use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
    use starling_storage::store::restoring::RangeRestore;

    let directory = tempfile::tempdir().unwrap();
    let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap());
    let key = |row: u32| {
        Vec::from_iter(
            (0..100).flat_map(|word: u32| Token::from_key(&(row * 100 + word).to_be_bytes()).0.to_be_bytes()),
        )
    };
    let rows =
        |rows: std::ops::Range<u32>| Vec::from_iter(rows.map(|row| set_of(&key(row), [row % 7, 9, 10].into_iter(), 1)));
    let (store, (_, backup)) = (open(&engine), new_store());
    store.commit(&rows(0..7_000), Durability::NoSync).unwrap();
    store.flush().unwrap();
    backup.commit(&rows(7_000..7_500), Durability::NoSync).unwrap();
    define(&store, Arc::new(Elements));
    (0..5).for_each(|_| assert_eq!(store.indexer().maintain(&rules(NOW_S, 256)), Ok(IndexStep::Built)));
    let job = RangeRestore {
        checkpoints: &[&backup],
        source: TABLE,
        target: TABLE,
        range: (Token::MIN, Token::MAX),
        rewrite: None,
    };
    store.restore_range(&job, &|_| true).unwrap();
    while store.indexer().maintain(&rules(NOW_S, 256)) == Ok(IndexStep::Built) {
        assert!(store.size().unflushed_bytes < 4 << 20, "the entries have 19 MB");
    }
    assert_is_exact(&store, 3 * 7_500);
}
