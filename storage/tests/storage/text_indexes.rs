//! Text indexes: lookups and rankings find exactly what a scan finds, and stale documents do not pile up.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::{Durability, Engine};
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
const ALL_TOKENS: f64 = u64::MAX as f64;

/// Splits at spaces.
#[derive(Debug)]
struct Words;

impl Terms for Words {
    fn terms(&self, _: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        value.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).for_each(found);
    }

    fn are_words(&self) -> bool {
        true
    }
}

fn define(store: &Store, count: usize) {
    let definition =
        |(id, source)| (TABLE, IndexDefinition { id: IndexId(id), source, terms: Arc::new(Words), is_vector: false });
    store.set_indexes((0u32..).zip(SOURCES).take(count).map(definition).collect());
}

/// Some words are prefixes of others, share their first eight bytes, or have a zero byte.
fn word(number: u64) -> Bytes {
    let ending = ["", "\0", "-and-more", "-and-more-still"][number as usize % 4];
    format!("w{}{ending}", number / 4).into()
}

/// A pseudo-random text of up to `length_max` words. Words with low numbers are common.
fn text(number: u32, vocabulary: u64, length_max: u64) -> Vec<u8> {
    let random = |at| xxh3_64_with_seed(&number.to_be_bytes(), at);
    let words =
        (0..random(0) % (length_max + 1)).map(|at| word(random(at + 1) % (1 + (random(at + 1) >> 32) % vocabulary)));
    Vec::from_iter(words).join(&b' ')
}

fn sorted(numbers: &[u64]) -> Vec<Bytes> {
    let mut words = Vec::from_iter(numbers.iter().copied().map(word));
    words.sort();
    words.dedup();
    words
}

/// The token, partition key and clustering key of a row.
type Key = (Token, Bytes, Vec<u8>);

/// The nominated rows with their ranks.
fn nominated(store: &Store, id: u32, question: &TextQuestion, command: &ReadCommand) -> BTreeMap<Key, i64> {
    let mut found = BTreeMap::new();
    for Partition { token, key, static_row, rows, .. } in
        store.read(&asking(id, question.lookup(), command.clone())).unwrap().partitions
    {
        for (clustering, row) in static_row.map(|row| (Bytes::new(), row)).into_iter().chain(rows) {
            assert!(
                found.insert((token, key.clone(), clustering.to_vec()), row.marker.unwrap().timestamp_us).is_none()
            );
        }
    }
    found
}

fn scanned(store: &Store, id: u32, command: &ReadCommand) -> BTreeMap<Key, Bytes> {
    let (mut found, command) =
        (BTreeMap::new(), ReadCommand { row_limit: u32::MAX, size_limit_bytes: u32::MAX, ..command.clone() });
    for partition in store.read(&command).unwrap().partitions {
        let rows: Vec<LiveRow<'_>> = match SOURCES[id as usize] {
            Source::Column(_) => live_rows(&partition, command.now_s).collect(),
            _ => Vec::from_iter(live_static_row(&partition, command.now_s)),
        };
        for row in rows {
            let key = (partition.token, partition.key.clone(), row.clustering.to_vec());
            found.extend(row.cell(COLUMN).map(|cell| (key, cell.value.clone())));
        }
    }
    found
}

fn formula(store: &Store, id: u32, words: &[Bytes], command: &ReadCommand) -> Bm25 {
    let answers = store.read(&asking(id, TextQuestion::Statistics(words.to_vec()).lookup(), command.clone())).unwrap();
    Bm25::new(&Vec::from_iter(words.iter().map(|word| (word.clone(), 1))), &answers, ALL_TOKENS).unwrap()
}

/// Compares both kinds of lookup and the ranking with a scan.
fn assert_as_scanned(store: &Store, id: u32, words: &[Bytes], command: &ReadCommand) {
    let (texts, limit) = (scanned(store, id, command), command.row_limit as usize);
    for (question, needed) in [(TextQuestion::All(words.to_vec()), words.len()), (TextQuestion::Any(words.to_vec()), 1)]
    {
        let count =
            |text: &Bytes| words.iter().filter(|word| text.split(|byte| *byte == b' ').any(|own| own == *word)).count();
        let expected = texts.iter().filter(|(_, text)| count(text) >= needed).map(|(key, _)| key.clone());
        assert_eq!(
            Vec::from_iter(nominated(store, id, &question, command).into_keys()),
            Vec::from_iter(expected.take(limit)),
            "{question:?}"
        );
    }
    let formula = formula(store, id, words, command);
    let found = nominated(store, id, &TextQuestion::Ranking(formula.clone()), command);
    assert!(found.iter().all(|(key, rank)| formula.rank(&Words, &texts[key]) == Some(*rank)));
    let mut ranks =
        [Vec::from_iter(found.into_values()), texts.values().filter_map(|text| formula.rank(&Words, text)).collect()];
    ranks.iter_mut().for_each(|ranks| ranks.sort_by(|a, b| b.cmp(a)));
    assert_eq!(ranks[0], ranks[1][..limit.min(ranks[1].len())], "{words:?}");
}

fn text_mutation() -> impl Strategy<Value = Mutation> {
    (mutation(), 0..6u32).prop_map(|(mut mutation, salt)| {
        let Partition { rows, static_row, .. } = &mut mutation.partition;
        let columns = rows.iter_mut().map(|(_, row)| row).chain(static_row).flat_map(|row| &mut row.columns);
        for cell in columns.flat_map(|column| &mut column.cells) {
            if let CellContent::Live { value, .. } = &mut cell.content {
                *value = text(6 * u32::from(*value.first().unwrap_or(&3)) + salt, 6, 5).into();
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
    Search(Vec<u64>, Box<ReadCommand>),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => vec(text_mutation(), 1..6).prop_map(Event::Commit),
        2 => vec(text_mutation(), 1..4).prop_map(Event::Stream),
        1 => (0..=SOURCES.len()).prop_map(Event::Define),
        12 => (NOW_S - 3..NOW_S + 3, 1..20usize).prop_map(|(now_s, steps)| Event::Maintain(now_s, steps)),
        2 => vec(text_mutation(), 0..2).prop_map(Event::Crash),
        1 => Just(Event::Clear),
        1 => Just(Event::Purge),
        10 => (vec(0..7u64, 1..4), command()).prop_map(|(words, command)| Event::Search(words, command.into())),
    ]
}

proptest! {
    #[test]
    fn searches_find_exactly_what_a_scan_finds(seed: u64, vector_block_bytes in 1..400usize, events in vec(event(), 1..60)) {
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
                Event::Maintain(now_s, steps) => (0..steps).for_each(|_| _ = store.maintain_indexes(&rules(now_s, 1)).unwrap()),
                Event::Crash(mutations) => {
                    engine.crash();
                    store = reopen();
                    store.commit(&mutations, Durability::NoSync).unwrap();
                    define(&store, defined);
                }
                Event::Clear => store.clear_ranges(&[(TABLE, Token(-1), Token(0))]).unwrap(),
                Event::Purge => _ = purge_all(&store, NOW_S + 1, 0),
                Event::Search(words, command) => {
                    for id in 0..defined as u32 {
                        assert_as_scanned(&store, id, &sorted(&words), &command);
                        prop_assert_eq!(store.check_index(TABLE, IndexId(id), NOW_S).unwrap().missing, 0);
                    }
                }
            }
        }
        define(&store, SOURCES.len());
        // A day later, every document is checked.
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

fn load(store: &Store, rows: std::ops::Range<u32>, version: u32) {
    commit(store, rows.map(|number| write(number, &text(number + version * 100_000, 400, 20), version.into(), None)));
}

/// The table has more rows than a window of the ranking, and its segments have many pages.
#[test]
fn a_large_table_is_searched_as_scanned_during_its_build_and_its_merges() {
    let store = open(&(memory(1) as Arc<dyn Engine>));
    load(&store, 0..9_000, 1);
    define(&store, 1);
    for round in 0..12_u32 {
        load(&store, round * 700..round * 700 + 300, 2);
        (0..25).for_each(|_| _ = store.maintain_indexes(&rules(NOW_S + i64::from(round), 256)).unwrap());
        let start = if round % 3 == 0 { Token(1 << 61) } else { Token::MIN };
        let target = ReadTarget::TokenRange { start, end: Token(i64::MAX >> (round % 2)) };
        let command = ReadCommand { target, row_limit: [1, 10, 200][round as usize % 3], ..read_all() };
        for words in [&[0][..], &[1, 390], &[2, 3, 40, 200 + u64::from(round)]] {
            assert_as_scanned(&store, 0, &sorted(words), &command);
        }
    }
    assert!(store.stats().index_lookups.load(Ordering::Relaxed) > 60, "the searches have used the segments");
}

#[test]
fn writing_the_same_texts_again_and_again_does_not_grow_the_index() {
    let store = open(&(memory(1) as Arc<dyn Engine>));
    define(&store, 1);
    let mut keys = Vec::new();
    for lap in 1..=8 {
        commit(&store, (0..1_500).map(|number| write(number, &text(number, 400, 20), lap, None)));
        settle(&store, NOW_S + 10 * lap);
        let check = store.check_index(TABLE, IndexId(0), NOW_S).unwrap();
        assert!(check.missing == 0 && check.entries < 2_000, "lap {lap}: {check:?}");
        keys.push(stored_keys(&store).len());
    }
    assert!(keys[7] < 2 * keys[0], "{keys:?}");
}

#[test]
fn scores_follow_the_formula_of_bm25() {
    let store = open(&(memory(1) as Arc<dyn Engine>));
    define(&store, 1);
    commit(
        &store,
        (0..).zip(["a a b", "b", "b c c c", ""]).map(|(number, text)| write(number, text.as_bytes(), 1, None)),
    );
    let part = |texts_with_word: f64, frequency: f64| {
        (1.0 + (3.0 - texts_with_word + 0.5) / (texts_with_word + 0.5)).ln() * frequency
            / (frequency + 1.2 * (0.25 + 0.75 * 3.0 / (8.0 / 3.0)))
    };
    // From the table, and then from a segment.
    for _ in 0..2 {
        let rank = formula(&store, 0, &["a".into(), "b".into()], &read_all()).rank(&Words, b"a a b").unwrap();
        assert!((f64::from(Bm25::score(rank)) - part(1.0, 2.0) - part(3.0, 1.0)).abs() < 1e-6);
        settle(&store, NOW_S);
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn an_index_whose_rows_have_expired_leaves_the_disk() {
    use starling_storage::engine::Space;
    use starling_storage::engine::rocks::{RocksEngine, RocksSettings};

    let directory = tempfile::tempdir().unwrap();
    let store = open(&(Arc::new(RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap()) as _));
    commit(&store, (0..10_000).map(|number| write(number, &text(number, 40_000, 60), 1, Some(NOW_S + 1_000))));
    define(&store, 1);
    (0..3).for_each(|lap| settle(&store, NOW_S + 100 * lap));
    store.flush().unwrap();
    let full_bytes = store.engine().space_bytes(Space::Indexes);
    (0..3).for_each(|lap| settle(&store, NOW_S + 2_000 + 100 * lap));
    let left_bytes = store.engine().space_bytes(Space::Indexes);
    assert!(full_bytes > 500_000 && left_bytes < full_bytes / 10, "{left_bytes} of {full_bytes} bytes");
}
