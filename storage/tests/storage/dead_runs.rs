//! Reads that skip rows of which nothing is alive.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_storage::canonical::{digest, digest_live};
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine};
use starling_storage::key::{KeyComponent, compose};
use starling_storage::live::live_rows;
use starling_storage::model::*;
use starling_storage::store::*;

use crate::common::*;
use crate::suite::*;

fn engine(seed: u64) -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new(MemorySettings { seed, flush_one_in: 3, compact_one_in: 4 }))
}

/// Skips from the first dead row on.
fn skipping(engine: &Arc<dyn Engine>) -> Store {
    Store::open(engine.clone(), StoreSettings { dead_run_rows_min: 1, ..settings() }).unwrap()
}

fn live(store: &Store, command: &ReadCommand) -> LiveRead {
    store.read_live(command, None).unwrap().unwrap()
}

/// After each step, reads that may skip what earlier ones found return what those of a newly opened store return.
fn skipping_changes_no_answer(engine: &Arc<dyn Engine>, steps: Vec<Step>, reads: &[ReadCommand]) {
    let mut store = skipping(engine);
    let mut mutations = Vec::new();
    // Nothing is read as of a time before the last purge.
    let mut gc_grace_s = 1_000_000;
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Commit(mut batch) => {
                stamp_in_order(&mut batch, &mut mutations);
                store.commit(&batch, Durability::NoSync).unwrap();
            }
            Step::Flush => engine.flush().unwrap(),
            Step::Compact => engine.compact().unwrap(),
            Step::Fold => drop(store.fold_pending(0, 4).unwrap()),
            Step::Purge => {
                gc_grace_s = 0;
                purge_all(&store, NOW_S, 0);
            }
            Step::Reopen => store = skipping(engine),
        }
        let rows = model(&mutations, NOW_S);
        for (read, now_s) in reads.iter().cycle().skip(number).zip([NOW_S, NOW_S + 2, NOW_S + 1, NOW_S, NOW_S]) {
            let command = ReadCommand { now_s, gc_grace_s, ..read.clone() };
            assert_eq!(live(&store, &command), live(&open(engine), &command), "{command:?}");
            if now_s == NOW_S {
                let found = read_pages(&command, |command| live(&store, command).result);
                assert_eq!(found, expected(&rows, &command), "{command:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(256) })]

    #[test]
    fn answers_do_not_depend_on_earlier_reads(
        steps in vec(step(), 1..24), reads in vec(random_read(), 1..6), seed in any::<u64>(),
    ) {
        skipping_changes_no_answer(&engine(seed), steps, &reads);
    }
}

fn place(number: u32) -> Bytes {
    compose(&[KeyComponent { bytes: &number.to_be_bytes(), fixed_length: Some(4), reversed: false }]).into()
}

fn write(number: u32, timestamp_us: i64, is_deleted: bool) -> Mutation {
    let deletion = is_deleted.then_some(Deletion { timestamp_us, local_deletion_time_s: NOW_S, issue_stamp: 0 });
    let marker = (!is_deleted).then_some(Marker { timestamp_us, expiry: None });
    let (token, key) = partition_of(0);
    let rows = vec![(place(number), Row { marker, deletion, columns: vec![] })];
    let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

fn first_rows(row_limit: u32) -> ReadCommand {
    let (token, key) = partition_of(0);
    ReadCommand { row_limit, target: ReadTarget::Partition { token, key }, ..read_all() }
}

fn numbers(read: &LiveRead) -> Vec<Bytes> {
    let partitions = read.result.partitions.iter();
    partitions.flat_map(|one| live_rows(one, NOW_S).map(|row| Bytes::copy_from_slice(row.clustering))).collect()
}

/// 10,000 rows were deleted at the front of a queue.
fn queue(store: &Store) {
    let written: Vec<Mutation> = (0..10_100).map(|number| write(number, 1, false)).collect();
    let deleted: Vec<Mutation> = (0..10_000).map(|number| write(number, 2, true)).collect();
    store.commit(&written, Durability::NoSync).unwrap();
    store.commit(&deleted, Durability::NoSync).unwrap();
}

#[test]
fn deletions_in_the_way_are_read_twice_and_then_skipped() {
    let engine = engine(1);
    let store = open(&engine);
    queue(&store);
    let command = first_rows(10);
    assert_eq!(store.read_live(&command, Some(100)), Ok(None), "there are more rows in the way");
    let walked = live(&store, &command);
    assert_eq!(live(&store, &command), walked);
    assert_eq!(store.read_live(&command, Some(10)), Ok(Some(walked.clone())), "they are skipped");
    assert_eq!(numbers(&walked), (10_000..10_010).map(place).collect::<Vec<_>>());
    assert_eq!(walked.dead_rows.count, 10_000);
    assert_eq!(live(&open(&engine), &command), walked);
    let last = ReadCommand { reversed: true, row_limit: 101, ..command.clone() };
    assert_eq!(store.read_live(&last, Some(100)).unwrap().map(|read| read.dead_rows), Some(walked.dead_rows));
    assert!(store.dead_runs_bytes().0 > 0);

    // More deletions join those before.
    let deleted: Vec<Mutation> = (10_000..10_050).map(|number| write(number, 2, true)).collect();
    store.commit(&deleted, Durability::NoSync).unwrap();
    assert_eq!(store.read_live(&command, Some(60)).unwrap().map(|read| read.dead_rows.count), Some(10_050));

    // One that is written again is there at once, and only the rows around it are read again.
    store.commit(&[write(5_000, 3, false)], Durability::NoSync).unwrap();
    let found = live(&store, &command);
    assert_eq!(numbers(&found)[..2], [place(5_000), place(10_050)]);
    assert!(store.read_live(&command, Some(4_200)).unwrap().is_some());
}

#[test]
fn a_range_that_is_deleted_again_and_again_is_still_skipped() {
    let engine = engine(2);
    let store = open(&engine);
    queue(&store);
    let command = first_rows(10);
    (0..2).for_each(|_| drop(live(&store, &command)));
    let (token, key) = partition_of(0);
    for number in 1..50 {
        let deletion = Deletion { timestamp_us: 3, local_deletion_time_s: NOW_S, issue_stamp: 0 };
        let range = RangeTombstone { start: Bytes::new(), end: place(10_000 + number), deletion };
        let partition = Partition {
            token,
            key: key.clone(),
            deletion: None,
            range_tombstones: vec![range],
            static_row: None,
            rows: vec![],
        };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
        let found = store.read_live(&command, Some(70)).unwrap().expect("they are skipped");
        assert_eq!(numbers(&found)[0], place(10_000 + number));
        assert_eq!(found.dead_rows.count, 0, "the range says it all");
        assert_eq!(found, live(&open(&engine), &command));
    }
}

#[test]
fn digests_tell_dead_rows_that_one_replica_lacks() {
    let (one, other) = (open(&engine(3)), open(&engine(4)));
    let command = first_rows(10);
    for store in [&one, &other] {
        store.commit(&[write(7, 1, false)], Durability::NoSync).unwrap();
    }
    let digests = || (digest_live(&live(&one, &command)), digest_live(&live(&other, &command)));
    assert_eq!(digests().0, digest(&one.read(&command).unwrap()), "without dead rows it is as ever");
    one.commit(&[write(3, 2, true)], Durability::NoSync).unwrap();
    assert_ne!(digests().0, digests().1);
    other.commit(&[write(3, 2, true)], Durability::NoSync).unwrap();
    assert_eq!(digests().0, digests().1);
}

/// While others read and so learn what is dead, whoever has written a row finds it, and whoever has deleted it does not.
#[test]
fn each_write_is_seen_at_once() {
    let store = skipping(&engine(5));
    let rows: Vec<Mutation> = (0..200).map(|number| write(number, 1, true)).collect();
    store.commit(&rows, Durability::NoSync).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !is_over.load(Relaxed) {
                    live(&store, &first_rows(u32::MAX));
                }
            });
        }
        for round in 0..400u32 {
            let (number, timestamp_us) = (round * 7 % 200, i64::from(round) * 2 + 2);
            store.commit(&[write(number, timestamp_us, false)], Durability::NoSync).unwrap();
            let found = numbers(&live(&store, &first_rows(u32::MAX)));
            store.commit(&[write(number, timestamp_us + 1, true)], Durability::NoSync).unwrap();
            let left = numbers(&live(&store, &first_rows(u32::MAX)));
            if (found.as_slice(), left.len()) != (&[place(number)], 0) {
                is_over.store(true, Relaxed);
                panic!("round {round}: found {found:?}, then {left:?}");
            }
        }
        is_over.store(true, Relaxed);
    });
}

/// However many rows were taken out of a queue, a few at a time, the next read walks over few deletions.
#[test]
fn a_long_queue_is_as_quick_as_a_short_one() {
    let store = open(&engine(6));
    let command = first_rows(10);
    for taken in (0..20_000).step_by(70) {
        let written: Vec<Mutation> = (taken..taken + 140).map(|number| write(number, 1, false)).collect();
        store.commit(&written, Durability::NoSync).unwrap();
        let found = store.read_live(&command, Some(160)).unwrap().expect("few deletions are not skipped");
        assert_eq!(numbers(&found)[0], place(taken));
        let deleted: Vec<Mutation> = (taken..taken + 70).map(|number| write(number, 2, true)).collect();
        store.commit(&deleted, Durability::NoSync).unwrap();
    }
}
