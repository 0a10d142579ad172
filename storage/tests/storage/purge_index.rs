//! Purging by the index: it finds everything that a scan finds, and reads nothing else.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::changes::EntryKind;
use starling_storage::changes::pull::ShardPull;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Direction, Durability, Engine, Space};
use starling_storage::model::*;
use starling_storage::store::stream::Streamed;
use starling_storage::store::*;

use crate::common::*;
use crate::suite::{open, purge_all, stream};

fn memory(seed: u64) -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new(MemorySettings { seed, ..MemorySettings::default() }))
}

fn rules(purge_before_s: i64) -> PurgeRules {
    PurgeRules {
        table: TABLE,
        purge_before_s,
        stub_before_s: purge_before_s,
        now_s: NOW_S,
        gc_grace_s: 0,
        may_be_downgraded: false,
    }
}

/// Runs at most `steps_max` steps of a pass, and adds up their results.
fn steps(store: &Store, rules: PurgeRules, steps_max: usize) -> PurgeProgress {
    let (mut pass, mut all) = (store.begin_purge(rules).unwrap(), PurgeProgress::default());
    for _ in 0..steps_max {
        let progress = store.purge_some(&mut pass, rules.purge_before_s).unwrap();
        (all.partitions, all.keys) = (all.partitions + progress.partitions, all.keys + progress.keys);
        all.damaged += progress.damaged;
        if pass.is_done() {
            break;
        }
    }
    all
}

fn pass(store: &Store, purge_before_s: i64) -> PurgeProgress {
    steps(store, rules(purge_before_s), usize::MAX)
}

fn count_keys(store: &Store, space: Space, prefix: &[u8]) -> usize {
    let snapshot = store.engine().snapshot().unwrap();
    let mut keys = snapshot.cursor(space, prefix, &[prefix, &[0xFF; 32]].concat(), Direction::Forward).unwrap();
    std::iter::from_fn(|| keys.advance().unwrap().then_some(())).count()
}

/// Writes a row with columns 1 and 2 into each of these partitions.
fn write(store: &Store, partitions: impl Iterator<Item = u32>, row_number: u32, expires_at_s: Option<i64>) {
    let expiry = expires_at_s.map(|expires_at_s| Expiry { ttl_s: 1, expires_at_s });
    let content = CellContent::Live { value: Bytes::from_static(b"value"), expiry };
    let cells = vec![Cell { path: None, timestamp_us: 1, content }];
    let columns = [1, 2].map(|id| ColumnData { column: ColumnId(id), deletion: None, cells: cells.clone() }).into();
    let clustering = Bytes::from([&[0x40][..], &row_number.to_be_bytes()].concat());
    let rows = vec![(clustering, Row { marker: None, deletion: None, columns })];
    let mutation = |number: u32| {
        let (token, key) = (Token(i64::from(number) << 40), Bytes::copy_from_slice(&number.to_be_bytes()));
        let partition =
            Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows: rows.clone() };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    };
    store.commit(&partitions.map(mutation).collect::<Vec<Mutation>>(), Durability::NoSync).unwrap();
}

#[derive(Clone, Debug)]
enum Event {
    Commit(Vec<Mutation>),
    Stream(Vec<Mutation>),
    /// Some steps of a pass with this horizon, and then a restart.
    InterruptedPass(i64, usize),
    Pass(i64),
}

fn event() -> impl Strategy<Value = Event> {
    let horizon = || NOW_S - 3..NOW_S + 4;
    prop_oneof![
        6 => vec(mutation(), 1..4).prop_map(Event::Commit),
        1 => vec(mutation(), 1..4).prop_map(Event::Stream),
        1 => (horizon(), 0..3usize).prop_map(|(before_s, count)| Event::InterruptedPass(before_s, count)),
        2 => horizon().prop_map(Event::Pass),
    ]
}

proptest! {
    #[test]
    fn the_index_finds_all_that_a_scan_finds(seed: u64, events in vec(event(), 1..24)) {
        let engine = memory(seed);
        let mut store = open(&engine);
        // The first pass scans the whole table, which would hide missing entries.
        pass(&store, i64::MIN);
        for event in events {
            match event {
                Event::Commit(mutations) => _ = store.commit(&mutations, Durability::NoSync).unwrap(),
                Event::Stream(mutations) => {
                    let source = open(&memory(seed));
                    source.commit(&mutations, Durability::NoSync).unwrap();
                    stream(&source, &store, &[(Token::MIN, Token(-1)), (Token(-1), Token::MAX)], Streamed::All, 1_000);
                }
                Event::InterruptedPass(before_s, count) => {
                    steps(&store, rules(before_s), count);
                    store = open(&engine);
                }
                Event::Pass(before_s) => {
                    let command = ReadCommand { now_s: before_s, gc_grace_s: 0, ..read_all() };
                    let visible = store.read(&command);
                    pass(&store, before_s);
                    prop_assert_eq!(store.read(&command), visible);
                }
            }
        }
        pass(&store, NOW_S + 100);
        prop_assert_eq!(count_keys(&store, Space::Trees, b"P"), 1, "only the record of the sweep is left");
        prop_assert_eq!(purge_all(&store, NOW_S + 100, 0).keys, 0);
    }
}

#[test]
fn only_partitions_with_something_due_are_visited() {
    let store = open(&memory(1));
    write(&store, 0..1_000, 0, None);
    assert_eq!(pass(&store, NOW_S).partitions, 1_000, "data from before the index is scanned once");
    write(&store, 0..1_000, 1, None);
    assert_eq!(pass(&store, NOW_S).partitions, 0);

    write(&store, 0..3, 2, Some(NOW_S + 800));
    assert_eq!(pass(&store, NOW_S), PurgeProgress { partitions: 3, ..PurgeProgress::default() });
    assert_eq!(pass(&store, NOW_S + 800).partitions, 0);
    assert_eq!(pass(&store, NOW_S + 900), PurgeProgress { partitions: 3, keys: 3, ..PurgeProgress::default() });
}

#[test]
fn a_row_whose_ttl_is_renewed_all_the_time_has_few_entries() {
    let store = open(&memory(1));
    for now_s in NOW_S..NOW_S + 2_000 {
        write(&store, 0..1, 0, Some(now_s + 1_000));
        steps(&store, PurgeRules { now_s, ..rules(now_s) }, usize::MAX);
    }
    assert!(count_keys(&store, Space::Trees, b"P") <= 20);
}

#[test]
fn a_pass_resumes_after_a_restart() {
    let engine = memory(1);
    write(&open(&engine), 0..2_000, 0, Some(NOW_S - 1));
    // Each partition is listed by its own entry, and by the first pass's scan.
    let visits: Vec<usize> = (0..20).map(|_| steps(&open(&engine), rules(NOW_S), 1).partitions).collect();
    assert!(visits.iter().sum::<usize>() <= 4_000 && visits.last() == Some(&0), "{visits:?}");
    assert_eq!(count_keys(&open(&engine), Space::Rows, b""), 0);
}

#[test]
fn a_wide_partition_is_purged_in_steps_between_writes() {
    let store = open(&memory(1));
    (0..5_000).for_each(|row| write(&store, 0..1, row, Some(NOW_S - 1)));
    let mut pass = store.begin_purge(rules(NOW_S)).unwrap();
    let mut written = 0;
    while !pass.is_done() {
        assert!(store.purge_some(&mut pass, NOW_S).unwrap().keys <= 1_024);
        write(&store, 0..1, 5_000 + written, None);
        written += 1;
    }
    assert_eq!(count_keys(&store, Space::Rows, b""), written as usize);
    assert!(pass.freed_bytes() > 5_000 * 30);
}

#[test]
fn a_pass_ends_when_its_horizon_is_no_longer_allowed() {
    let store = open(&memory(1));
    write(&store, 0..10, 0, Some(NOW_S - 1));
    let mut begun = store.begin_purge(rules(NOW_S)).unwrap();
    assert_eq!(store.purge_some(&mut begun, i64::MIN), Ok(PurgeProgress::default()));
    assert!(begun.is_done());
    assert_eq!(pass(&store, NOW_S).keys, 10);
}

#[test]
fn an_unreadable_value_is_skipped_and_tried_again() {
    for seed in 0..8 {
        let engine = Arc::new(MemoryEngine::new(MemorySettings { seed, ..MemorySettings::default() }));
        let store = open(&(engine.clone() as Arc<dyn Engine>));
        write(&store, 0..600, 0, Some(NOW_S - 1));
        store.flush().unwrap();
        assert!(engine.corrupt_value(Space::Rows));
        let first = pass(&store, NOW_S);
        assert!(first.damaged > 0 && first.keys >= 595, "{first:?}");
        engine.restore();
        pass(&store, NOW_S + 1);
        assert_eq!(count_keys(&store, Space::Rows, b""), 0);
    }
}

/// Captures the table, and returns its outbox.
fn capture(store: &Store) -> Arc<Outbox> {
    let captured = CapturedTable { table: TABLE.id, stream: TableId(99), shards: 1 };
    store.outboxes().set_captured([captured].into_iter(), false, 0);
    store.outboxes().of(TABLE.id).unwrap()
}

#[test]
fn a_stream_is_not_complete_while_the_purge_is_behind_expired_values() {
    let store = open(&memory(1));
    let outbox = capture(&store);
    let begin_at = |stamp: u64, expired_s: i64| {
        outbox.set_time(stamp, Some(expired_s));
        store.begin_purge(rules(0)).unwrap()
    };
    // Returns the outbox's bound of the mark after each step.
    let finish = |mut pass: PurgePass| -> Vec<u64> {
        let step = || (!pass.is_done()).then(|| store.purge_some(&mut pass, 0).map(|_| outbox.unexpanded_deletion()));
        std::iter::from_fn(step).map(Result::unwrap).collect()
    };
    write(&store, 0..3_000, 0, Some(NOW_S + 1));
    write(&store, 3_000..3_010, 0, Some(NOW_S + 2));
    assert_eq!(finish(begin_at(100, NOW_S)).last(), Some(&u64::MAX));

    let bounds = finish(begin_at(200, NOW_S + 1));
    assert!(bounds.len() > 2 && bounds.iter().all(|bound| *bound == 200), "{bounds:?}");
    let pass = begin_at(300, NOW_S + 2);
    assert_eq!(outbox.unexpanded_deletion(), 200, "values have expired during the last pass");
    assert_eq!(finish(pass).last(), Some(&300));
    assert_eq!(finish(begin_at(400, NOW_S + 3)).last(), Some(&u64::MAX));
}

#[test]
fn a_stream_is_not_complete_until_the_rows_of_a_dropped_column_have_their_touches() {
    let store = open(&memory(1));
    let outbox = capture(&store);
    outbox.set_time(100, Some(NOW_S));
    write(&store, 0..3_000, 0, None);
    pass(&store, 0);
    let mut earlier = store.begin_purge(rules(0)).unwrap();
    store.set_dropped_columns(HashMap::from([(TABLE.id, vec![ColumnId(1), ColumnId(2)])]));
    outbox.note_alteration(150);
    while !earlier.is_done() {
        store.purge_some(&mut earlier, 0).unwrap();
    }
    steps(&store, rules(0), 2);
    assert!(count_keys(&store, Space::Rows, b"") > 0);
    assert_eq!(outbox.unexpanded_deletion(), 150);
    pass(&store, 0);
    outbox.note_alteration(150);
    assert_eq!((count_keys(&store, Space::Rows, b""), outbox.unexpanded_deletion()), (0, u64::MAX));
}

/// The horizon of a table may not move for a day, and its change stream cannot wait that long.
#[test]
fn an_unreadable_value_of_a_captured_table_is_tried_again_within_seconds() {
    let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
    let store = open(&(engine.clone() as Arc<dyn Engine>));
    let outbox = capture(&store);
    let pass_at = |now_s: i64| {
        outbox.set_time(0, Some(now_s));
        pass(&store, 0)
    };
    write(&store, 0..1, 0, None);
    store.flush().unwrap();
    assert!(engine.corrupt_value(Space::Rows));
    assert!(pass_at(NOW_S).damaged > 0);
    engine.restore();
    assert_eq!(pass_at(NOW_S + 1).partitions, 0);
    let retried = pass_at(NOW_S + 10);
    assert_eq!((retried.partitions, retried.damaged), (1, 0));
}

#[test]
fn the_values_of_a_dropped_column_are_removed_and_do_not_come_back() {
    let store = open(&memory(1));
    let columns = || -> Vec<u32> {
        let rows = store.read(&read_all()).unwrap().partitions.into_iter().flat_map(|partition| partition.rows);
        rows.flat_map(|(_, row)| row.columns).map(|data| data.column.0).collect()
    };
    write(&store, 0..3, 0, None);
    pass(&store, NOW_S);
    let mut rehash = store.trees().begin_rehash(TABLE, &[]).unwrap().unwrap();
    while !store.trees().rehash_some(&mut rehash, 100).unwrap().is_done {}

    store.set_dropped_columns(HashMap::from([(TABLE.id, vec![ColumnId(1)])]));
    pass(&store, NOW_S);
    assert_eq!(columns(), [2, 2, 2]);
    assert_eq!(store.trees().is_dirty(TABLE), Ok(true), "the Merkle tree counted the removed values");
    write(&store, 0..3, 0, None);
    assert_eq!(columns(), [2, 2, 2]);
    store.set_dropped_columns(HashMap::from([(TABLE.id, vec![ColumnId(1), ColumnId(2)])]));
    pass(&store, NOW_S);
    assert_eq!(count_keys(&store, Space::Rows, b""), 0);
}

#[test]
fn a_dropped_column_is_compacted_once_even_if_an_earlier_pass_has_removed_its_values() {
    let store = open(&memory(1));
    // Returns whether the pass has queued the compaction.
    let finish = |mut pass: PurgePass, allowed_s: i64| {
        while !pass.is_done() {
            store.purge_some(&mut pass, allowed_s).unwrap();
        }
        let drops_columns = pass.drops_columns();
        store.purger().compact_dropped_columns(&mut pass, store.reclaimer()).unwrap();
        drops_columns && !pass.drops_columns()
    };
    let begin = || store.begin_purge(rules(NOW_S)).unwrap();
    write(&store, 0..3, 0, None);
    let in_flight = begin();
    store.set_dropped_columns(HashMap::from([(TABLE.id, vec![ColumnId(1), ColumnId(2)])]));
    assert!(!finish(in_flight, NOW_S));
    assert_eq!(count_keys(&store, Space::Rows, b""), 0);
    assert!(!finish(begin(), NOW_S - 1), "this pass is aborted");
    assert!(finish(begin(), NOW_S));
    assert!(!finish(begin(), NOW_S));
}

#[test]
fn transient_table_is_purged_without_index_entries() {
    let store = open(&memory(1));
    store.set_transient_tables([TABLE.id]);
    pass(&store, NOW_S - 10);
    let index_entries = count_keys(&store, Space::Trees, b"P");
    write(&store, 0..1_000, 0, Some(NOW_S - 5));
    write(&store, 1_000..1_300, 0, Some(NOW_S + 5));
    write(&store, 1_300..1_400, 0, None);
    assert_eq!(count_keys(&store, Space::Trees, b"P"), index_entries);
    assert_eq!(pass(&store, NOW_S - 10).partitions, 0, "no scan until the horizon moves");
    assert_eq!(pass(&store, NOW_S).keys, 1_000);
    assert_eq!(count_keys(&store, Space::Rows, b""), 400);
    assert_eq!(pass(&store, NOW_S + 10).keys, 300);
    assert_eq!(count_keys(&store, Space::Rows, b""), 100);
}

#[test]
fn scan_of_a_transient_table_loses_no_concurrent_write() {
    const PARTITIONS: u32 = 2_000;
    let store = open(&memory(2));
    store.set_transient_tables([TABLE.id]);
    pass(&store, NOW_S - 10);
    write(&store, 0..PARTITIONS, 0, Some(NOW_S - 5));
    let newer = |number: u32| {
        let content = CellContent::Live { value: Bytes::new(), expiry: None };
        let cells = vec![Cell { path: None, timestamp_us: 2, content }];
        let row = Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() };
        let key = Bytes::copy_from_slice(&number.to_be_bytes());
        let rows = vec![(Bytes::from_static(&[0x40, 0, 0, 0, 0]), row)];
        let partition = Partition { rows, ..Partition::empty(Token(i64::from(number) << 40), key) };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    };
    std::thread::scope(|threads| {
        threads.spawn(|| pass(&store, NOW_S));
        (0..PARTITIONS).for_each(|number| drop(store.commit(&[newer(number)], Durability::NoSync).unwrap()));
    });
    assert_eq!(count_keys(&store, Space::Rows, b""), PARTITIONS as usize);
}

#[test]
fn a_value_that_expired_under_wrong_clocks_is_touched_when_it_revives_and_when_it_expires_again() {
    let store = open(&memory(1));
    let outbox = capture(&store);
    write(&store, 0..1, 0, Some(NOW_S + 5));
    // An entry with the id of an earlier entry would replace it.
    let kinds_after = |expired_s: i64| -> Vec<EntryKind> {
        outbox.set_time(1, Some(expired_s));
        pass(&store, 0);
        let listing = store.outboxes().pull(&outbox, &[ShardPull::default()]).unwrap().remove(0);
        listing.entries.iter().skip(1).map(|entry| entry.kind).collect()
    };
    assert_eq!(kinds_after(NOW_S), []);
    assert_eq!(kinds_after(NOW_S + 11), [EntryKind::Expired]);
    assert_eq!(kinds_after(NOW_S + 1), [EntryKind::Repaired, EntryKind::Expired]);
    assert_eq!(kinds_after(NOW_S + 5), [EntryKind::Repaired, EntryKind::Expired, EntryKind::Expired]);
}
