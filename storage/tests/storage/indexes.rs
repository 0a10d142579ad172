//! Secondary indexes: lookups find exactly what a scan finds, and stale entries do not pile up.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Direction, Durability, Engine, Space};
use starling_storage::index::*;
use starling_storage::live::{live_rows, live_static_row};
use starling_storage::model::*;
use starling_storage::store::stream::Streamed;
use starling_storage::store::*;

use crate::common::*;
use crate::suite::{open, purge_all, settings, stream};

/// The value is the term, and so is the path of a collection's cell. Both follow a prefix of this many bytes.
#[derive(Debug)]
pub struct Padded(pub usize);

fn padded(length: usize, term: &[u8]) -> Bytes {
    [&vec![7; length], term].concat().into()
}

impl Terms for Padded {
    fn terms(&self, path: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        path.into_iter().chain([value]).for_each(|term| found(&padded(self.0, term)));
    }
}

/// The source and the padding of each index, by id. A padding of 256 bytes makes all stored terms equal.
const INDEXES: [(Source, usize); 7] = [
    (Source::Column(ColumnId(1)), 0),
    (Source::Column(ColumnId(2)), 256),
    (Source::Column(ColumnId(3)), 0),
    (Source::Column(ColumnId(3)), 255),
    (Source::StaticColumn(ColumnId(1)), 0),
    (Source::PartitionKey, 0),
    (Source::Clustering, 0),
];
const ALL: u8 = (1 << INDEXES.len()) - 1;

/// Defines the indexes whose bits are set.
fn define(store: &Store, bits: u8) {
    let definition = |(id, (source, padding))| {
        (TABLE, IndexDefinition { id: IndexId(id), source, terms: Arc::new(Padded(padding)), is_vector: false })
    };
    store.set_indexes((0u32..).zip(INDEXES).filter(|(id, _)| bits & (1u8 << *id) != 0).map(definition).collect());
}

pub fn memory(seed: u64) -> Arc<MemoryEngine> {
    Arc::new(MemoryEngine::new(MemorySettings { seed, ..MemorySettings::default() }))
}

pub fn rules(now_s: i64, rows_per_step: usize) -> IndexRules {
    IndexRules { now_s, expired_s: now_s, rows_per_step, is_disk_low: false }
}

pub fn settle(store: &Store, now_s: i64) {
    let is_idle = |_| store.maintain_indexes(&rules(now_s, 256)).unwrap() == IndexStep::Idle;
    assert!((0..10_000).any(is_idle), "the background work ends");
}

pub fn stored_keys(store: &Store) -> Vec<Vec<u8>> {
    let snapshot = store.engine().snapshot().unwrap();
    let mut keys = snapshot.cursor(Space::Indexes, &[], &[0xFF; 32], Direction::Forward).unwrap();
    std::iter::from_fn(|| keys.advance().unwrap().then(|| keys.key().to_vec())).collect()
}

/// Token, partition key, and clustering key unless the whole partition is meant.
type Key = (Token, Bytes, Option<Bytes>);

pub fn asking(id: u32, lookup: Lookup, command: ReadCommand) -> ReadCommand {
    ReadCommand { narrowing: Some(Arc::new(Narrowing::Candidates { index: IndexId(id), lookup })), ..command }
}

/// The nominated keys of all pages. As on a replica, each page is first tried as a short read.
fn candidates(store: &Store, mut command: ReadCommand) -> Vec<Key> {
    let mut keys = Vec::new();
    for _ in 0..10_000 {
        assert_eq!(ReadCommand::decode(&command.encode()).as_ref(), Ok(&command));
        let page = store.read_within(&command, 3).unwrap().unwrap_or_else(|| store.read(&command).unwrap());
        let before = keys.len();
        for Partition { token, key, static_row, rows, .. } in page.partitions {
            let places = static_row.map(|_| None).into_iter().chain(rows.into_iter().map(|(key, _)| Some(key)));
            keys.extend(places.map(|clustering| (token, key.clone(), clustering)));
        }
        assert!(keys.len() - before <= command.row_limit as usize);
        let Some(position) = page.truncated_at else { return keys };
        command.resume = Some(position);
    }
    panic!("the pages do not end");
}

/// The matching keys according to a plain scan.
fn scanned(store: &Store, id: u32, lookup: &Lookup, command: &ReadCommand) -> Vec<Key> {
    let (source, padding) = INDEXES[id as usize];
    let matches = |path: Option<&Bytes>, value: &[u8]| {
        let mut terms = path.map(|path| &path[..]).into_iter().chain([value]).map(|term| padded(padding, term));
        terms.any(|term| match lookup {
            Lookup::Ranges(ranges) => ranges.iter().any(|range| range.contains(&term)),
            Lookup::Containing(part) => (0..=term.len()).any(|at| term[at..].starts_with(part)),
            Lookup::Nearest { .. } => unreachable!("vectors have a test of their own"),
        })
    };
    let mut keys = Vec::new();
    for partition in store.read(&ReadCommand { row_limit: u32::MAX, ..command.clone() }).unwrap().partitions {
        let (rows, statics) = (live_rows(&partition, command.now_s), live_static_row(&partition, command.now_s));
        let places: Vec<Option<&[u8]>> = match source {
            Source::Column(column) => rows
                .filter(|row| row.cells_of(column).any(|cell| matches(cell.path, cell.value)))
                .map(|row| Some(row.clustering))
                .collect(),
            Source::Clustering => rows.map(|row| row.clustering).filter(|key| matches(None, key)).map(Some).collect(),
            Source::StaticColumn(column) => Vec::from_iter(
                statics.and_then(|row| row.cell(column)).filter(|c| matches(None, c.value)).map(|_| None),
            ),
            Source::PartitionKey => {
                Vec::from_iter((rows.chain(statics).count() > 0 && matches(None, &partition.key)).then_some(None))
            }
        };
        let key = |place: Option<&[u8]>| (partition.token, partition.key.clone(), place.map(Bytes::copy_from_slice));
        keys.extend(places.into_iter().map(key));
    }
    keys
}

fn lookup(padding: usize) -> impl Strategy<Value = Lookup> {
    let bytes = || vec(prop_oneof![4 => 0..3u8, 1 => Just(0x40)], 0..3);
    let term = move || bytes().prop_map(move |term| padded(padding, &term));
    let range = prop_oneof![
        term().prop_map(TermRange::only),
        term().prop_map(TermRange::with_prefix),
        (term(), proptest::option::of(term())).prop_map(|(start, end)| TermRange { start, end }),
    ];
    prop_oneof![
        4 => vec(range, 0..4).prop_map(Lookup::Ranges),
        1 => bytes().prop_map(|part| Lookup::Containing(part.into())),
    ]
}

pub fn command() -> impl Strategy<Value = ReadCommand> {
    let start = prop_oneof![Just(Token::MIN), Just(Token(-1))];
    let end = prop_oneof![3 => Just(Token::MAX), 1 => Just(Token(-1)), 1 => Just(Token(0))];
    (start, end, prop_oneof![1..4u32, Just(u32::MAX)], NOW_S - 3..NOW_S + 4).prop_map(
        |(start, end, row_limit, now_s)| ReadCommand {
            target: ReadTarget::TokenRange { start, end },
            row_limit,
            now_s,
            ..read_all()
        },
    )
}

#[derive(Clone, Debug)]
enum Event {
    Commit(Vec<Mutation>),
    Stream(Vec<Mutation>),
    Define(u8),
    /// So many steps of background work at this time.
    Maintain(i64, usize),
    /// A power failure, and writes before the indexes are defined again.
    Crash(Vec<Mutation>),
    Clear,
    Purge,
    Ask(u32, Lookup, Box<ReadCommand>),
}

fn event() -> impl Strategy<Value = Event> {
    let ask =
        |id: u32| (lookup(INDEXES[id as usize].1), command()).prop_map(move |(l, c)| Event::Ask(id, l, Box::new(c)));
    prop_oneof![
        10 => vec(mutation(), 1..4).prop_map(Event::Commit),
        2 => vec(mutation(), 1..4).prop_map(Event::Stream),
        2 => prop_oneof![Just(ALL), 0..ALL].prop_map(Event::Define),
        8 => (NOW_S - 3..NOW_S + 3, 1..40usize).prop_map(|(now_s, steps)| Event::Maintain(now_s, steps)),
        2 => vec(mutation(), 0..2).prop_map(Event::Crash),
        1 => Just(Event::Clear),
        1 => Just(Event::Purge),
        16 => (0..INDEXES.len() as u32).prop_flat_map(ask),
    ]
}

fn index_settings() -> impl Strategy<Value = IndexSettings> {
    let limit = || prop_oneof![0..20usize, Just(1_000)];
    (limit(), limit()).prop_map(|(rows_per_lookup, entries_before_scan)| IndexSettings {
        rows_per_lookup,
        entries_before_scan,
        sweep_changes_min: 1,
        sweep_interval_min_s: 1,
        ..IndexSettings::default()
    })
}

proptest! {
    #[test]
    fn lookups_find_exactly_what_a_scan_finds(seed: u64, indexes in index_settings(), events in vec(event(), 1..50)) {
        let engine = memory(seed);
        let reopen = || Store::open(engine.clone(), StoreSettings { indexes, ..settings() }).unwrap();
        let (mut store, mut defined) = (reopen(), ALL);
        define(&store, defined);
        for event in events {
            match event {
                Event::Commit(mutations) => _ = store.commit(&mutations, Durability::NoSync).unwrap(),
                Event::Stream(mutations) => {
                    let source = open(&(memory(seed) as Arc<dyn Engine>));
                    source.commit(&mutations, Durability::NoSync).unwrap();
                    stream(&source, &store, &[(Token::MIN, Token::MAX)], Streamed::All, 1_000);
                }
                Event::Define(bits) => {
                    defined = bits;
                    define(&store, defined);
                }
                Event::Maintain(now_s, steps) => {
                    (0..steps).for_each(|_| _ = store.maintain_indexes(&rules(now_s, 3)).unwrap());
                }
                Event::Crash(mutations) => {
                    engine.crash();
                    store = reopen();
                    store.commit(&mutations, Durability::NoSync).unwrap();
                    define(&store, defined);
                }
                Event::Clear => store.clear_ranges(&[(TABLE, Token(-1), Token(0))]).unwrap(),
                Event::Purge => _ = purge_all(&store, NOW_S + 1, 0),
                Event::Ask(id, lookup, command) if defined & (1 << id) == 0 => {
                    prop_assert_eq!(store.read(&asking(id, lookup, *command)), Err(Refusal::Behind.into()));
                }
                Event::Ask(id, lookup, command) => {
                    let expected = scanned(&store, id, &lookup, &command);
                    prop_assert_eq!(candidates(&store, asking(id, lookup, *command)), expected);
                    prop_assert_eq!(store.check_index(TABLE, IndexId(id), NOW_S).unwrap().missing, 0);
                }
            }
        }
        define(&store, ALL);
        // A day later, every entry is checked.
        [NOW_S + 10, NOW_S + 100_000].into_iter().for_each(|now_s| settle(&store, now_s));
        for id in 0..INDEXES.len() as u32 {
            let check = store.check_index(TABLE, IndexId(id), NOW_S + 10).unwrap();
            prop_assert_eq!((check.is_built, check.missing, check.stale), (true, 0, 0), "index {}", id);
        }
        define(&store, 0);
        settle(&store, NOW_S + 100_000);
        prop_assert!(stored_keys(&store).is_empty());
    }

    #[test]
    fn listed_rows_are_read_as_a_scan_reads_them(
        mutations in vec(mutation(), 1..8),
        listed in btree_map(0..4u8, btree_set(0..7u8, 0..3), 0..4),
        command in command(),
    ) {
        let store = open(&(memory(0) as Arc<dyn Engine>));
        store.commit(&mutations, Durability::NoSync).unwrap();
        let keys = |(number, rows): (u8, BTreeSet<u8>)| {
            let (token, key) = partition_of(number);
            RowKeys { token, key, slices: rows.into_iter().map(|row| Slice::of_row(clustering(row))).collect() }
        };
        let listed: Vec<RowKeys> = listed.into_iter().map(keys).collect();
        let whole = ReadCommand { row_limit: u32::MAX, ..command.clone() };
        let mut expected = ReadResult::default();
        for rows in &listed {
            let scan = store.read(&ReadCommand { slices: rows.slices.clone(), ..whole.clone() }).unwrap();
            expected.partitions.extend(scan.partitions.into_iter().filter(|partition| partition.key == rows.key));
        }
        let mut command = ReadCommand { narrowing: Some(Arc::new(Narrowing::Listed(listed))), ..command };
        prop_assert_eq!(&ReadCommand::decode(&command.encode()).unwrap(), &command);
        prop_assert_eq!(&store.read(&ReadCommand { row_limit: u32::MAX, ..command.clone() }).unwrap(), &expected);
        let (mut paged, mut all) = (ModelRows::new(), ModelRows::new());
        add_live(&mut all, &expected, command.now_s);
        for _ in 0..100 {
            let page = store.read(&command).unwrap();
            add_live(&mut paged, &page, command.now_s);
            command.resume = page.truncated_at;
            if command.resume.is_none() {
                break;
            }
        }
        prop_assert_eq!(paged, all);
    }
}

/// A write of column 1 in a table without clustering columns.
pub fn write(number: u32, value: &[u8], timestamp_us: i64, expires_at_s: Option<i64>) -> Mutation {
    let expiry = expires_at_s.map(|expires_at_s| Expiry { ttl_s: 1, expires_at_s });
    let content = CellContent::Live { value: Bytes::copy_from_slice(value), expiry };
    let cells = vec![Cell { path: None, timestamp_us, content }];
    let row = Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() };
    let key = Bytes::copy_from_slice(&number.to_be_bytes());
    let partition = Partition { rows: vec![(Bytes::new(), row)], ..Partition::empty(Token::from_key(&key), key) };
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

pub fn commit(store: &Store, writes: impl Iterator<Item = Mutation>) {
    store.commit(&writes.collect::<Vec<_>>(), Durability::NoSync).unwrap();
}

/// A store with a built index on column 1.
fn indexed(engine: Arc<dyn Engine>) -> Store {
    let store = open(&engine);
    define(&store, 1);
    settle(&store, NOW_S);
    store
}

fn terms_from(start: &[u8], row_limit: u32) -> ReadCommand {
    let lookup = Lookup::Ranges(vec![TermRange { start: Bytes::copy_from_slice(start), end: None }]);
    asking(0, lookup, ReadCommand { has_clustering: false, row_limit, ..read_all() })
}

#[test]
fn an_index_stays_within_three_times_its_live_size() {
    const LIVE: u32 = 1_000;
    for churn in ["overwritten", "deleted", "expired"] {
        let store = indexed(memory(1));
        for round in 0..50u32 {
            let now_s = NOW_S + i64::from(round);
            for number in round * LIVE / 5..(round + 1) * LIVE / 5 {
                let value = number.wrapping_mul(0x9E37_79B9).to_be_bytes();
                let key = if churn == "overwritten" { number % LIVE } else { number };
                let mut writes = vec![write(key, &value, now_s, (churn == "expired").then_some(now_s + 5))];
                if churn == "deleted" && number >= LIVE {
                    let deletion = Some(Deletion { timestamp_us: now_s, local_deletion_time_s: now_s, issue_stamp: 0 });
                    writes.push(write(number - LIVE, &[], now_s, None));
                    writes[1].partition.rows[0].1 = Row { deletion, ..Row::default() };
                }
                commit(&store, writes.into_iter());
            }
            let entries = stored_keys(&store).len();
            assert!(entries <= 3 * LIVE as usize, "{churn}: {entries} entries in round {round}");
            settle(&store, now_s);
        }
        let check = store.check_index(TABLE, IndexId(0), NOW_S + 49).unwrap();
        assert_eq!((check.missing, check.entries - check.stale), (0, LIVE as usize), "{churn}");
    }
}

#[test]
fn narrow_ranges_use_entries_and_wide_ranges_scan() {
    let store = indexed(memory(2));
    commit(&store, (0..5_000u32).map(|number| write(number, &number.to_be_bytes(), 1, None)));
    let wide_scans = || store.stats().index_wide_scans.load(Ordering::Relaxed);
    assert_eq!(candidates(&store, terms_from(&4_900u32.to_be_bytes(), 30)).len(), 100);
    assert_eq!(wide_scans(), 0);
    assert_eq!(candidates(&store, terms_from(&[], 500)).len(), 5_000);
    assert!(wide_scans() >= 10);
    // The walk ends while the scan is in flight.
    let keys = candidates(&store, terms_from(&3_500u32.to_be_bytes(), 1_000));
    assert!(keys.len() == 1_500 && keys.is_sorted());
    assert_eq!(store.stats().index_unbuilt_scans.load(Ordering::Relaxed), 0);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_range_of_many_entries_uses_them_if_a_scan_would_take_longer() {
    use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap());
    // One lookup may scan 400 rows, of which about 8 match. In that time it walks only a part of the 1,200 entries.
    let indexes = IndexSettings { rows_per_lookup: 400, ..IndexSettings::default() };
    let store = Store::open(engine, StoreSettings { indexes, ..settings() }).unwrap();
    commit(&store, (0..60_000u32).map(|number| write(number, &number.to_be_bytes(), 1, None)));
    define(&store, 1);
    settle(&store, NOW_S);
    store.flush().unwrap();
    let answer = store.read(&terms_from(&58_800u32.to_be_bytes(), 45)).unwrap();
    assert_eq!(answer.partitions.len(), 45);
}

#[test]
fn a_sweep_keeps_the_entries_of_concurrent_writes() {
    let indexes = IndexSettings { sweep_changes_min: 1, ..IndexSettings::default() };
    let store = Store::open(memory(3), StoreSettings { indexes, ..settings() }).unwrap();
    define(&store, 1);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..500i64 {
                let value = [(round % 2) as u8];
                commit(&store, (0..8).map(|number| write(number, &value, round, None)));
                let lookup = Lookup::Ranges(vec![TermRange::only(value.to_vec())]);
                let command = asking(0, lookup, ReadCommand { has_clustering: false, ..read_all() });
                assert_eq!(candidates(&store, command).len(), 8, "round {round}");
            }
        });
        while !writer.is_finished() {
            store.maintain_indexes(&rules(NOW_S, 64)).unwrap();
        }
    });
}

#[test]
fn a_dropped_index_is_gone_and_a_future_index_is_unknown() {
    let store = indexed(memory(7));
    define(&store, 0);
    store.set_tables(&[TABLE], TABLE.id.0 + 1);
    assert_eq!(store.read(&terms_from(&[], 1)), Err(Refusal::Gone.into()));
    let future = asking(TABLE.id.0 + 1, Lookup::Ranges(Vec::new()), read_all());
    assert_eq!(store.read(&future), Err(Refusal::Behind.into()));
}

#[test]
fn verification_writes_missing_entries() {
    let store = indexed(memory(4));
    commit(&store, (0..10).map(|number| write(number, b"value", 1, None)));
    let mut batch = Batch::new();
    stored_keys(&store).into_iter().skip(8).for_each(|key| batch.delete(Space::Indexes, key));
    store.engine().write(batch, Durability::NoSync).unwrap();
    assert_eq!(candidates(&store, terms_from(&[], 100)).len(), 7);
    let (mut resume, mut missing) = (Some(Bytes::new()), 0);
    while let Some(at) = resume {
        let step = store.verify_index(TABLE, IndexId(0), &at, 4).unwrap();
        (resume, missing) = (step.resume, missing + step.missing);
    }
    assert_eq!((missing, candidates(&store, terms_from(&[], 100)).len()), (3, 10));
}

#[cfg(feature = "rocksdb")]
#[test]
fn ingested_files_are_scanned_until_they_are_indexed() {
    use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
    let folder = tempfile::tempdir().unwrap();
    let rocks = || Arc::new(RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap()) as Arc<dyn Engine>;
    let source = open(&(memory(6) as Arc<dyn Engine>));
    commit(&source, (0..300).map(|number| write(number, &vec![1; 60_000], 1, None)));
    stream(&source, &indexed(rocks()), &[(Token::MIN, Token::MAX)], Streamed::All, 1 << 20);
    let store = open(&rocks());
    define(&store, 1);
    assert!(!store.index_status(TABLE, IndexId(0)).unwrap().is_built);
    assert_eq!(candidates(&store, terms_from(&[], 1_000)).len(), 300);
    settle(&store, NOW_S);
    assert_eq!(candidates(&store, terms_from(&[], 1_000)).len(), 300);
    let stats = store.stats();
    assert_eq!([&stats.index_unbuilt_scans, &stats.index_lookups].map(|count| count.load(Ordering::Relaxed)), [1, 1]);
    store.flush().unwrap();
    let entry_bytes = || store.engine().range_bytes(Space::Indexes, &[], &[0xFF]);
    let before = entry_bytes();
    define(&store, 0);
    settle(&store, NOW_S);
    assert!(stored_keys(&store).is_empty() && entry_bytes() < before / 2, "{} of {before} bytes", entry_bytes());
}

#[test]
fn a_large_index_is_swept_without_further_writes_once_its_values_have_expired() {
    let engine = memory(1);
    let store = indexed(engine.clone());
    commit(&store, (0..5_000).map(|number| write(number, b"value", 1, Some(NOW_S + 1_000))));
    settle(&store, NOW_S + 10);
    // A restart forgets when the values expire.
    let store = indexed(engine);
    settle(&store, NOW_S + 20);
    assert_eq!(store.maintain_indexes(&rules(NOW_S + 900, 256)), Ok(IndexStep::Idle));
    settle(&store, NOW_S + 1_000);
    assert_eq!(stored_keys(&store).len(), 1, "only the index's state is left");
}

#[cfg(feature = "rocksdb")]
#[test]
fn an_empty_poll_does_not_step_over_swept_entries() {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
    let directory = tempfile::tempdir().unwrap();
    let store = indexed(Arc::new(RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap()));
    for (timestamp_us, status) in [(1, "pending"), (2, "done")] {
        commit(&store, (0..10_000).map(|number| write(number, status.as_bytes(), timestamp_us, None)));
        settle(&store, NOW_S + 10 * timestamp_us);
    }
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counts = PerfContext::default();
    counts.reset();
    assert_eq!(candidates(&store, terms_from(b"pending", 10)), []);
    assert_eq!(counts.metric(PerfMetric::InternalDeleteSkippedCount), 0);
}
