//! Merkle trees: after any sequence of writes, folds, purges and restarts the leaves match the stored data, and
//! replicas with the same data have the same sums.
#![allow(clippy::expect_used, clippy::panic, reason = "a test panics where it fails")]

use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine, Space};
use starling_storage::key::{KeyComponent, compose};
use starling_storage::model::*;
use starling_storage::store::{Store, StoreSettings};
use starling_storage::trees::{Interval, Leaf, TreeRehash};

use crate::common::*;
use crate::suite::{Step, open, purge_all, step};

/// Fixed boundaries, as for a table with several ranges.
fn ranges() -> Vec<Interval> {
    vec![Interval::of_tokens(Token::MIN, Token(-1)), Interval::of_tokens(Token(-1), Token(0))]
}

/// Hashes all dirty leaves, in small steps. Returns their number.
pub fn hash_all(store: &Store, ranges: &[Interval]) -> usize {
    let mut leaves = 0;
    let Some(mut pass) = store.trees().begin_rehash(TABLE, ranges).expect("begins") else { return 0 };
    for _ in 0..100_000 {
        let progress = store.trees().rehash_some(&mut pass, 10).expect("hashes");
        leaves += progress.leaves;
        if progress.is_done {
            return leaves;
        }
    }
    panic!("it has no end");
}

fn leaves(store: &Store, interval: &Interval) -> Vec<(Vec<u8>, Leaf)> {
    let mut leaves = Vec::new();
    let is_whole = store.trees().visit_leaves(TABLE, interval, |start, leaf| leaves.push((start.to_vec(), *leaf)));
    assert!(is_whole.expect("reads"), "{interval:?} is not hashed");
    leaves
}

pub fn sum(store: &Store, interval: &Interval) -> (u128, usize) {
    let leaves = leaves(store, interval);
    let sum = leaves.iter().fold(0u128, |sum, (_, leaf)| sum.wrapping_add(leaf.sum));
    assert_eq!(
        store.trees().sum_of(TABLE, interval).expect("reads"),
        Some(sum),
        "what is kept in memory says something else"
    );
    (sum, leaves.iter().map(|(_, leaf)| leaf.rows as usize).sum())
}

fn items(store: &Store, interval: &Interval) -> usize {
    let mut count = 0;
    let purge_horizon_s = store.trees().purge_horizon_s(TABLE).expect("reads");
    let visit = store.trees().visit_items(TABLE, interval, purge_horizon_s, |_| {
        count += 1;
        true
    });
    visit.expect("reads");
    count
}

/// Checks that each leaf matches its data.
pub fn verify(store: &Store) {
    let mut at = Some(Bytes::new());
    while let Some(from) = at {
        let progress = store.trees().verify_some(TABLE, &from, 10).expect("verifies");
        assert_eq!(progress.changed, []);
        at = progress.resume;
    }
}

fn settings(seed: u64) -> MemorySettings {
    MemorySettings { seed, flush_one_in: 3, compact_one_in: 5 }
}

/// What happens to the store between the writes.
#[derive(Clone, Debug)]
enum TreeStep {
    Other(Step),
    Hash(usize),
    Learn,
}

fn tree_step() -> impl Strategy<Value = TreeStep> {
    prop_oneof![
        6 => step().prop_map(TreeStep::Other),
        3 => (1..8usize).prop_map(TreeStep::Hash),
        2 => Just(TreeStep::Learn),
    ]
}

/// Executes a sequence on a new store, with partial hashing in between.
fn live(steps: &[TreeStep], seed: u64, purges: bool) -> Store {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(settings(seed)));
    let mut store = open(&engine);
    let mut pass: Option<TreeRehash> = None;
    for step in steps {
        match step {
            TreeStep::Other(Step::Commit(mutations)) => {
                store.commit(mutations, Durability::NoSync).expect("commits");
            }
            TreeStep::Other(Step::Flush) => engine.flush().expect("flushes"),
            TreeStep::Other(Step::Compact) => engine.compact().expect("compacts"),
            TreeStep::Other(Step::Fold) => {
                (0..store.shards()).for_each(|shard| _ = store.fold_pending(shard, 100).expect("folds"));
            }
            TreeStep::Other(Step::Purge) if purges => drop(purge_all(&store, NOW_S + 1, 0)),
            TreeStep::Other(Step::Purge) => {}
            TreeStep::Other(Step::Reopen) => {
                (store, pass) = (open(&engine), None);
            }
            TreeStep::Learn => store.trees().learn_leaves().expect("learns"),
            TreeStep::Hash(rows) => {
                if pass.is_none() {
                    pass = store.trees().begin_rehash(TABLE, &ranges()).expect("begins");
                }
                let is_done = pass.as_mut().map(|pass| store.trees().rehash_some(pass, *rows).expect("hashes").is_done);
                pass = pass.filter(|_| is_done != Some(true));
            }
        }
    }
    store
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(400) })]

    #[test]
    fn leaves_add_up_to_what_is_stored(steps in vec(tree_step(), 1..60), seed in any::<u64>()) {
        let store = live(&steps, seed, true);
        hash_all(&store, &ranges());
        hash_all(&store, &ranges());
        for range in ranges() {
            prop_assert_eq!(sum(&store, &range).1, items(&store, &range));
        }
        prop_assert_eq!(hash_all(&store, &ranges()), 0, "nothing was written since");
        store.commit(&[], Durability::NoSync).expect("commits");
        let everything = Mutation { table: TABLE, issue_stamp: 0, partition: some_row(9, 9) };
        store.commit(&[everything], Durability::NoSync).expect("commits");
        verify(&store);
    }

    /// The same writes in another order, with folds, purges, restarts and hashing at other times.
    #[test]
    fn replicas_that_hold_the_same_have_the_same_sums(
        mut steps in vec(tree_step(), 1..40),
        seed in any::<u64>(),
        purges in any::<bool>(),
    ) {
        // Writes older than a purged deletion would reappear on that replica alone, so the time advances with purges.
        let mutations = steps.iter_mut().filter_map(|step| match step {
            TreeStep::Other(Step::Commit(mutations)) => Some(mutations),
            _ => None,
        });
        mutations.flatten().enumerate().filter(|_| purges).for_each(|(now, mutation)| stamp(mutation, now as i64));
        let ours = live(&steps, seed, purges);
        let mut others: Vec<TreeStep> = steps.clone();
        others.retain(|step| matches!(step, TreeStep::Other(Step::Commit(_) | Step::Flush)));
        if !purges {
            others.reverse();
        }
        let theirs = live(&others, seed ^ 1, false);
        for store in [&ours, &theirs] {
            store.trees().raise_purge_horizon(TABLE, NOW_S + 1).expect("raises");
            hash_all(store, &ranges());
        }
        for range in ranges() {
            prop_assert_eq!(sum(&ours, &range), sum(&theirs, &range));
        }
    }
}

fn some_row(partition: u32, row: u8) -> Partition {
    let key = Bytes::copy_from_slice(&partition.to_be_bytes());
    let cell = Cell {
        path: None,
        timestamp_us: 5,
        content: CellContent::Live { value: Bytes::from_static(b"v"), expiry: None },
    };
    let column = ColumnData { column: ColumnId(1), deletion: None, cells: vec![cell] };
    Partition {
        token: Token::from_key(&key),
        key,
        deletion: None,
        range_tombstones: vec![],
        static_row: None,
        rows: vec![(clustering(row), Row { columns: vec![column], ..Row::default() })],
    }
}

fn write(store: &Store, partition: Partition) {
    store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).expect("commits");
}

#[test]
fn only_dirty_leaves_are_hashed_again_and_each_is_marked_once() {
    let engine: Arc<dyn Engine> =
        Arc::new(MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 }));
    let store = open(&engine);
    for partition in 0..5_000 {
        write(&store, some_row(partition, 1));
        if partition == 10 {
            store.trees().learn_leaves().expect("learns");
        }
    }
    let marks = store.trees().tree_stats().marks;
    assert!(marks <= 12, "{marks} marks, and the table is one leaf");
    let all = hash_all(&store, &[Interval::ALL]);
    assert!((5_000 / 128..5_000 / 40).contains(&all), "{all} leaves");
    assert!(leaves(&store, &Interval::ALL).iter().all(|(_, leaf)| (1..=128).contains(&leaf.rows)));
    // Wide partitions are divided too.
    for row in 0..255 {
        write(&store, some_row(7, row));
        if row % 50 == 0 {
            store.trees().learn_leaves().expect("learns");
        }
    }
    let again = hash_all(&store, &[Interval::ALL]);
    assert!((2..12).contains(&again), "{again} leaves");
    write(&store, some_row(7, 200));
    write(&store, some_row(7, 200));
    assert_eq!(hash_all(&store, &[Interval::ALL]), 1);
    assert_eq!(hash_all(&store, &[Interval::ALL]), 0);
}

/// A large table is hashed for the first time while it is written.
#[test]
fn writes_during_a_rehash_do_not_repeat_all_of_it() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(settings(1)));
    let without = StoreSettings { has_trees: false, ..crate::suite::settings() };
    let mut rows: Vec<Partition> = (0..2_000).map(|partition| some_row(partition, 1)).collect();
    rows.sort_unstable_by_key(|partition| partition.token);
    let store = Store::open(engine.clone(), without).expect("opens");
    rows.iter().for_each(|partition| write(&store, partition.clone()));
    drop(store);
    let store = open(&engine);
    let last = rows.last().expect("is there");
    let write_last = || {
        write(&store, last.clone());
        store.trees().learn_leaves().expect("learns");
    };
    write_last();
    let mut pass = store.trees().begin_rehash(TABLE, &[Interval::ALL]).expect("begins").expect("has marks");
    write_last();
    while !store.trees().rehash_some(&mut pass, 10).expect("hashes").is_done {
        write_last();
    }
    let again = hash_all(&store, &[Interval::ALL]);
    assert!(again <= 2, "{again} leaves were hashed again for one row");
}

#[test]
fn cached_sums_follow_changes() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(settings(1)));
    let store = open(&engine);
    let ranges = ranges();
    for round in 0..60_u32 {
        let places = (0..round % 80).map(|n| (round.wrapping_mul(2_654_435_761) >> 20).wrapping_add(n * 97) % 3_000);
        places.for_each(|partition| write(&store, some_row(partition, (round % 5) as u8)));
        hash_all(&store, &ranges);
        // Each sum is read twice: computed, and from the cache.
        for interval in ranges.iter().chain([&Interval::ALL]) {
            assert_eq!(sum(&store, interval), sum(&store, interval));
        }
    }
    assert!(leaves(&store, &Interval::ALL).len() > 6, "more than one sum");
}

/// As after a change of the ranges that two replicas share.
#[test]
fn cached_sums_of_overlapping_intervals_stay_correct() {
    let store = open(&(Arc::new(MemoryEngine::new(settings(1))) as Arc<dyn Engine>));
    (0..1_000).for_each(|partition| write(&store, some_row(partition, 1)));
    hash_all(&store, &[Interval::ALL]);
    let starts: Vec<Vec<u8>> = leaves(&store, &Interval::ALL).into_iter().map(|(start, _)| start).collect();
    for (first, row) in (1..starts.len() - 1).zip(2..) {
        sum(&store, &Interval::ALL);
        sum(&store, &Interval { start: starts[first].clone().into(), end: Bytes::new() });
        // A write into the next leaf, which both sums cover.
        let next = Interval { start: starts[first + 1].clone().into(), end: Bytes::new() };
        let written = (0..1_000).map(|partition| some_row(partition, row));
        let written = written.filter(|p| next.contains(&Interval::position(p.token, &p.key, &[])));
        write(&store, written.min_by_key(|partition| partition.token).expect("has rows"));
        hash_all(&store, &[Interval::ALL]);
        sum(&store, &Interval::ALL);
    }
}

/// Data written while trees were disabled, or by an earlier version, is hashed later.
#[test]
fn data_from_before_the_trees_is_hashed_too() {
    let engine: Arc<dyn Engine> =
        Arc::new(MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 }));
    for round in 0..2 {
        let without = StoreSettings { has_trees: false, ..crate::suite::settings() };
        let store = Store::open(engine.clone(), without).expect("opens");
        (0..500).for_each(|partition| write(&store, some_row(partition, round)));
        assert_eq!(store.trees().tree_stats().marks, 0);
        drop(store);
        let store = open(&engine);
        assert!(hash_all(&store, &[Interval::ALL]) > 0);
        assert_eq!(sum(&store, &Interval::ALL).1, 500 * (usize::from(round) + 1));
    }
}

/// A deletion over many leaves, then one over a few from the same position: all of them are hashed again.
#[test]
fn marks_with_the_same_start_are_merged_to_the_longest() {
    let engine = Arc::new(MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 }));
    let store = open(&(engine as Arc<dyn Engine>));
    let key = |row: u16| -> Bytes {
        let component = KeyComponent { bytes: &row.to_be_bytes(), fixed_length: Some(2), reversed: false };
        compose(&[component]).into()
    };
    let row = some_row(1, 0).rows.remove(0).1;
    let rows = (0..2_000).map(|number| (key(number), row.clone())).collect();
    write(&store, Partition { rows, ..some_row(1, 0) });
    hash_all(&store, &[Interval::ALL]);
    for until in [1_500, 5] {
        let deletion = Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S, issue_stamp: 0 };
        let range = RangeTombstone { start: key(0), end: key(until), deletion };
        write(&store, Partition { range_tombstones: vec![range], rows: vec![], ..some_row(1, 0) });
    }
    hash_all(&store, &[Interval::ALL]);
    assert_eq!(sum(&store, &Interval::ALL).1, items(&store, &Interval::ALL));
    verify(&store);
}

/// Unreadable data is left out, and hashed once it can be read.
#[test]
fn unreadable_data_stays_marked() {
    for seed in 0..20 {
        let engine = Arc::new(MemoryEngine::new(MemorySettings { seed, flush_one_in: 0, compact_one_in: 0 }));
        let store = open(&(engine.clone() as Arc<dyn Engine>));
        (0..1_000).for_each(|partition| write(&store, some_row(partition, 1)));
        if seed % 2 == 0 {
            hash_all(&store, &[Interval::ALL]);
            (0..1_000).for_each(|partition| write(&store, some_row(partition, 2)));
        }
        engine.flush().expect("flushes");
        assert!(engine.corrupt_value(Space::Rows));
        // Each rehash narrows down the unreadable data.
        (0..64).for_each(|_| _ = hash_all(&store, &[Interval::ALL]));
        let leaves = leaves(&store, &Interval::ALL).len();
        assert!(leaves >= 1_000 / 128, "{leaves} leaves: what comes after the place is not hashed");
        assert!(store.trees().is_dirty(TABLE).expect("reads"));
        engine.restore();
        hash_all(&store, &[Interval::ALL]);
        assert_eq!(sum(&store, &Interval::ALL).1, items(&store, &Interval::ALL));
        verify(&store);
    }
}

#[test]
fn trees_are_rebuilt_after_being_disabled() {
    let engine: Arc<dyn Engine> =
        Arc::new(MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 }));
    let store = open(&engine);
    (0..500).for_each(|partition| write(&store, some_row(partition, 1)));
    hash_all(&store, &[Interval::ALL]);
    let store = {
        drop(store);
        Store::open(engine.clone(), StoreSettings { has_trees: false, ..crate::suite::settings() }).expect("opens")
    };
    let deletion = Some(Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S, issue_stamp: 0 });
    (0..500).for_each(|partition| write(&store, Partition { deletion, rows: vec![], ..some_row(partition, 1) }));
    purge_all(&store, NOW_S + 100, 0);
    drop(store);
    let store = open(&engine);
    hash_all(&store, &[Interval::ALL]);
    assert_eq!(sum(&store, &Interval::ALL), (0, 0));
}

#[test]
fn the_tree_shrinks_with_the_data() {
    let engine: Arc<dyn Engine> =
        Arc::new(MemoryEngine::new(MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 }));
    let store = open(&engine);
    (0..3_000).for_each(|partition| write(&store, some_row(partition, 1)));
    hash_all(&store, &[Interval::ALL]);
    let before = leaves(&store, &Interval::ALL).len();
    for partition in 0..3_000 {
        let deletion = Some(Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S, issue_stamp: 0 });
        write(&store, Partition { deletion, rows: vec![], ..some_row(partition, 1) });
    }
    purge_all(&store, NOW_S + 100, 0);
    hash_all(&store, &[Interval::ALL]);
    let after = leaves(&store, &Interval::ALL);
    assert_eq!(sum(&store, &Interval::ALL), (0, 0));
    assert!(after.len() < before / 4 + 1, "{before} leaves, then {}", after.len());
}

#[test]
fn trees_can_be_switched_on_later() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(settings(1)));
    let store = open(&engine);
    (0..500).for_each(|partition| write(&store, some_row(partition, 1)));
    hash_all(&store, &[Interval::ALL]);
    drop(store);
    let store = Store::open(engine, StoreSettings { has_trees: false, ..crate::suite::settings() }).expect("opens");
    (0..600).for_each(|partition| write(&store, some_row(partition, 2)));
    store.trees().switch_on().expect("switches on");
    (500..700).for_each(|partition| write(&store, some_row(partition, 3)));
    store.trees().switch_on().expect("does nothing twice");
    hash_all(&store, &[Interval::ALL]);
    let anew = open(&(Arc::new(MemoryEngine::new(settings(2))) as Arc<dyn Engine>));
    (0..500).for_each(|partition| write(&anew, some_row(partition, 1)));
    (0..600).for_each(|partition| write(&anew, some_row(partition, 2)));
    (500..700).for_each(|partition| write(&anew, some_row(partition, 3)));
    hash_all(&anew, &[Interval::ALL]);
    assert_eq!(sum(&store, &Interval::ALL), sum(&anew, &Interval::ALL));
    assert_eq!(hash_all(&store, &[Interval::ALL]), 0, "it is up to date");
}
