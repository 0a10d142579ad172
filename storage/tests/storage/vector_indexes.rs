//! Vector indexes: a search finds exactly what a scan finds, reads few rows, and stale codes do not pile up.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_planted::{Limit, shrink_limits};
use starling_ring::Token;
use starling_storage::engine::{Batch, Durability, Engine, Space};
use starling_storage::index::*;
use starling_storage::live::{LiveRow, live_rows, live_static_row};
use starling_storage::model::*;
use starling_storage::store::stream::Streamed;
use starling_storage::store::*;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::common::*;
use crate::indexes::{asking, command, commit, memory, rules, settle, stored_keys, write};
use crate::suite::{open, purge_all, settings, stream};

const COLUMN: ColumnId = ColumnId(1);
/// The source of each index, by id.
const SOURCES: [Source; 2] = [Source::Column(COLUMN), Source::StaticColumn(COLUMN)];
const SIMILARITIES: [Similarity; 3] = [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean];

/// The options of a vector index, which has no terms.
#[derive(Debug)]
pub struct Vectors(pub Option<Approximation>);

impl Terms for Vectors {
    fn terms(&self, _: Option<&[u8]>, _: &[u8], _: &mut dyn FnMut(&[u8])) {}

    fn approximation(&self) -> Option<Approximation> {
        self.0
    }
}

/// Defines the first `count` indexes as exact ones.
fn define(store: &Store, count: usize) {
    define_as(store, count, None);
}

fn define_as(store: &Store, count: usize, options: Option<Approximation>) {
    let definition = |(id, source)| {
        (TABLE, IndexDefinition { id: IndexId(id), source, terms: Arc::new(Vectors(options)), is_vector: true })
    };
    store.set_indexes((0u32..).zip(SOURCES).take(count).map(definition).collect());
}

/// A pseudo-random vector in wire form.
pub fn vector(number: u32, dimensions: u64) -> Bytes {
    let component = |at| (xxh3_64_with_seed(&number.to_be_bytes(), at) % 2_001) as f32 / 1_000.0 - 1.0;
    (0..dimensions).flat_map(|at| component(at).to_be_bytes()).collect()
}

/// The rank, token, partition key and clustering key of a row. The best row sorts first.
type Ranked = (Reverse<i64>, Token, Bytes, Vec<u8>);

fn searched(store: &Store, id: u32, (vector, similarity): (&Bytes, Similarity), command: &ReadCommand) -> Vec<Ranked> {
    let result = store.read(&asking(id, Lookup::Nearest { vector: vector.clone(), similarity }, command.clone()));
    let ReadResult { partitions, truncated_at, .. } = result.unwrap();
    assert!(truncated_at.is_none() && partitions.is_sorted_by_key(|partition| partition.token));
    let mut found = Vec::new();
    for Partition { token, key, static_row, rows, .. } in partitions {
        for (clustering, row) in static_row.map(|row| (Bytes::new(), row)).into_iter().chain(rows) {
            found.push((Reverse(row.marker.unwrap().timestamp_us), token, key.clone(), clustering.to_vec()));
        }
    }
    found.sort();
    found
}

fn scanned(store: &Store, id: u32, (vector, similarity): (&Bytes, Similarity), command: &ReadCommand) -> Vec<Ranked> {
    let mut found = Vec::new();
    for partition in store.read(&ReadCommand { row_limit: u32::MAX, ..command.clone() }).unwrap().partitions {
        let rows: Vec<LiveRow<'_>> = match SOURCES[id as usize] {
            Source::Column(_) => live_rows(&partition, command.now_s).collect(),
            _ => Vec::from_iter(live_static_row(&partition, command.now_s)),
        };
        for row in rows {
            let stored = row.cell(COLUMN).map(|cell| cell.value).filter(|value| !value.is_empty());
            let score = stored.map(|stored| similarity.search_score(vector, stored)).filter(|score| !score.is_nan());
            let ranked =
                |score| (Reverse(rank(score)), partition.token, partition.key.clone(), row.clustering.to_vec());
            found.extend(score.map(ranked));
        }
    }
    found.sort();
    found.truncate(command.row_limit as usize);
    found
}

/// The numbers of searches that used the codes, and that scanned the table.
fn counts(store: &Store) -> [u64; 2] {
    [&store.stats().index_vector_lookups, &store.stats().index_vector_scans].map(|count| count.load(Ordering::Relaxed))
}

/// A mutation whose values are vectors. Some are equal, empty or zero.
fn vector_mutation() -> impl Strategy<Value = Mutation> {
    (mutation(), 0..4u32).prop_map(|(mut mutation, salt)| {
        let Partition { rows, static_row, .. } = &mut mutation.partition;
        let columns = rows.iter_mut().map(|(_, row)| row).chain(static_row).flat_map(|row| &mut row.columns);
        for cell in columns.flat_map(|column| &mut column.cells) {
            if let CellContent::Live { value, .. } = &mut cell.content {
                *value = match (value.first(), salt) {
                    (None, 0) => Bytes::new(),
                    (None, 1) => vec![0; 8].into(),
                    (first, _) => vector(4 * u32::from(*first.unwrap_or(&3)) + salt, 2),
                };
            }
        }
        mutation
    })
}

#[derive(Clone, Debug)]
enum Event {
    Commit(Vec<Mutation>),
    Stream(Vec<Mutation>),
    Define(usize),
    /// So many steps of background work at this time.
    Maintain(i64, usize),
    /// A power failure, and writes before the indexes are defined again.
    Crash(Vec<Mutation>),
    Clear,
    Purge,
    Search(Bytes, Box<ReadCommand>),
}

fn event() -> impl Strategy<Value = Event> {
    let search = (0..20u32, command()).prop_map(|(number, command)| Event::Search(vector(number, 2), command.into()));
    prop_oneof![
        12 => vec(vector_mutation(), 1..6).prop_map(Event::Commit),
        2 => vec(vector_mutation(), 1..4).prop_map(Event::Stream),
        1 => (0..=SOURCES.len()).prop_map(Event::Define),
        12 => (NOW_S - 3..NOW_S + 3, 1..12usize).prop_map(|(now_s, steps)| Event::Maintain(now_s, steps)),
        2 => vec(vector_mutation(), 0..2).prop_map(Event::Crash),
        1 => Just(Event::Clear),
        1 => Just(Event::Purge),
        12 => search,
    ]
}

proptest! {
    /// An approximate search reads all lists of so small a table.
    #[test]
    fn searches_find_exactly_what_a_scan_finds(
        seed: u64,
        (vector_block_bytes, list_vectors) in (1..400usize, 2..20u16),
        options in proptest::option::weighted(0.6, (0..3usize, any::<bool>())),
        events in vec(event(), 1..60),
    ) {
        shrink_limits(&[(Limit::ListVectors, list_vectors), (Limit::GroupLists, 2)]);
        let options = options.map(|(number, is_forced)| Approximation { similarity: SIMILARITIES[number], is_forced });
        let define = |store: &Store, count: usize| define_as(store, count, options);
        let (engine, defaults) = (memory(seed), IndexSettings::default());
        let indexes = IndexSettings { sweep_changes_min: 1, sweep_interval_min_s: 1, vector_block_bytes, ..defaults };
        let reopen = || Store::open(engine.clone(), StoreSettings { indexes, ..settings() }).unwrap();
        let (mut store, mut defined) = (reopen(), SOURCES.len());
        define(&store, defined);
        for event in events {
            match event {
                Event::Commit(mutations) => _ = store.commit(&mutations, Durability::NoSync).unwrap(),
                Event::Stream(mutations) => {
                    let source = open(&(memory(seed) as Arc<dyn Engine>));
                    source.commit(&mutations, Durability::NoSync).unwrap();
                    stream(&source, &store, &[(Token::MIN, Token::MAX)], Streamed::All, 1_000);
                }
                Event::Define(count) => {
                    defined = count;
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
                Event::Search(vector, command) => {
                    for id in 0..defined as u32 {
                        for query in SIMILARITIES.map(|similarity| (&vector, similarity)) {
                            prop_assert_eq!(searched(&store, id, query, &command), scanned(&store, id, query, &command));
                        }
                        prop_assert_eq!(store.check_index(TABLE, IndexId(id), NOW_S).unwrap().missing, 0);
                    }
                }
            }
        }
        define(&store, SOURCES.len());
        // A day later, every code is checked.
        [NOW_S + 10, NOW_S + 100_000].into_iter().for_each(|now_s| settle(&store, now_s));
        for id in 0..SOURCES.len() as u32 {
            let check = store.check_index(TABLE, IndexId(id), NOW_S + 10).unwrap();
            prop_assert_eq!((check.is_built, check.missing, check.stale), (true, 0, 0), "index {}", id);
        }
        define(&store, 0);
        settle(&store, NOW_S + 100_000);
        prop_assert!(stored_keys(&store).is_empty());
    }
}

const DIMENSIONS: u64 = 40;

fn indexed(seed: u64, rows: u32) -> Store {
    let store = open(&(memory(seed) as Arc<dyn Engine>));
    commit(&store, (0..rows).map(|number| row_write(number, &vector(number, DIMENSIONS), 1, None)));
    define(&store, 1);
    settle(&store, NOW_S);
    store
}

/// A write of a row that has a clustering key.
fn row_write(number: u32, vector: &[u8], time_s: i64, expires_at_s: Option<i64>) -> Mutation {
    let mut mutation = write(number, vector, time_s, expires_at_s);
    mutation.partition.rows[0].0 = clustering(0);
    mutation
}

/// A deletion of the partition, which leaves no mark.
fn deletion_of(number: u32, time_s: i64) -> Mutation {
    let mut mutation = write(number, &[], time_s, None);
    mutation.partition.rows.clear();
    mutation.partition.deletion =
        Some(Deletion { timestamp_us: time_s, local_deletion_time_s: time_s, issue_stamp: 0 });
    mutation
}

/// Searches once with each similarity function, and compares with a scan.
fn check_searches(store: &Store, vector: &Bytes) {
    let command = ReadCommand { row_limit: 10, ..read_all() };
    for query in SIMILARITIES.map(|similarity| (vector, similarity)) {
        let found = searched(store, 0, query, &command);
        assert_eq!((found.len(), &found), (10, &scanned(store, 0, query, &command)));
    }
}

#[test]
fn a_large_table_is_searched_by_its_codes_also_after_many_changes() {
    let store = indexed(1, 6_000);
    check_searches(&store, &vector(10_000, DIMENSIONS));
    commit(&store, (0..1_500).map(|number| row_write(number, &vector(number + 20_000, DIMENSIONS), 2, None)));
    commit(&store, (1_500..3_000).map(|number| deletion_of(number, NOW_S)));
    settle(&store, NOW_S);
    // The old vector of a replaced row, its new vector, and the vector of a deleted row.
    [7, 20_007, 2_000].into_iter().for_each(|number| check_searches(&store, &vector(number, DIMENSIONS)));
    assert_eq!(counts(&store), [12, 0]);
}

#[test]
fn a_search_scans_if_too_many_rows_are_marked_or_equally_near() {
    let store = indexed(2, 0);
    commit(&store, (0..2_000).map(|number| row_write(number, &vector(number % 1_000, DIMENSIONS), 1, None)));
    check_searches(&store, &vector(1, DIMENSIONS));
    assert_eq!(counts(&store), [0, 3]);
    commit(&store, (2_000..4_000).map(|number| row_write(number, &vector(5, DIMENSIONS), 1, None)));
    settle(&store, NOW_S);
    check_searches(&store, &vector(5, DIMENSIONS));
    assert_eq!(counts(&store), [0, 6]);
    check_searches(&store, &vector(1, DIMENSIONS));
    assert_eq!(counts(&store), [3, 6]);
}

#[test]
fn a_vector_index_stays_within_three_times_its_live_size() {
    const LIVE: u32 = 1_000;
    let approximate = Some(Approximation { similarity: Similarity::Cosine, is_forced: false });
    for (churn, options) in
        ["overwritten", "deleted", "expired"].into_iter().flat_map(|churn| [(churn, None), (churn, approximate)])
    {
        let store = open(&(memory(3) as Arc<dyn Engine>));
        define_as(&store, 1, options);
        settle(&store, NOW_S);
        for round in 0..30u32 {
            let now_s = NOW_S + i64::from(round);
            for number in round * LIVE / 5..(round + 1) * LIVE / 5 {
                let key = if churn == "overwritten" { number % LIVE } else { number };
                let written = row_write(key, &vector(number, 4), now_s, (churn == "expired").then_some(now_s + 5));
                let deleted = (churn == "deleted" && number >= LIVE).then(|| deletion_of(number - LIVE, now_s));
                commit(&store, deleted.into_iter().chain([written]));
            }
            let IndexCheck { entries, missing, .. } = store.check_index(TABLE, IndexId(0), now_s).unwrap();
            assert!(missing == 0 && entries <= 3 * LIVE as usize, "{churn}: {entries} entries in round {round}");
            settle(&store, now_s);
        }
    }
}

#[test]
fn a_sweep_loses_no_concurrent_write() {
    for options in [None, Some(Approximation { similarity: Similarity::Euclidean, is_forced: true })] {
        write_and_search_during_sweeps(options);
    }
}

fn write_and_search_during_sweeps(options: Option<Approximation>) {
    shrink_limits(&[(Limit::ListVectors, 4)]);
    let indexes = IndexSettings { sweep_changes_min: 1, vector_block_bytes: 200, ..IndexSettings::default() };
    let store = Store::open(memory(4), StoreSettings { indexes, ..settings() }).unwrap();
    define_as(&store, 1, options);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let command = ReadCommand { row_limit: 1, ..read_all() };
            for round in 0..1_000 {
                let written = vector(round, 8);
                commit(&store, [row_write(round % 16, &written, i64::from(round), None)].into_iter());
                let found = searched(&store, 0, (&written, Similarity::Euclidean), &command);
                assert_eq!(found[0].0, Reverse(rank(1.0)), "round {round}");
            }
        });
        while !writer.is_finished() {
            store.maintain_indexes(&rules(NOW_S, 64)).unwrap();
        }
    });
}

#[test]
fn verification_marks_the_rows_of_lost_blocks() {
    let (store, mut batch) = (indexed(5, 100), Batch::new());
    stored_keys(&store).into_iter().skip(1).for_each(|key| batch.delete(Space::Indexes, key));
    store.engine().write(batch, Durability::NoSync).unwrap();
    assert_eq!(store.verify_index(TABLE, IndexId(0), &[], 1_000).unwrap().missing, 100);
    check_searches(&store, &vector(1, DIMENSIONS));
    settle(&store, NOW_S);
    assert_eq!(store.verify_index(TABLE, IndexId(0), &[], 1_000).unwrap().missing, 0);
    assert_eq!((counts(&store), stored_keys(&store).len()), ([3, 0], 2));
}

#[test]
fn ranks_have_the_order_of_scores() {
    assert!([f32::NAN, f32::NEG_INFINITY, -1.0, 0.0, 0.5, f32::INFINITY].map(rank).is_sorted_by(|a, b| a < b));
}
