//! The store on the simulated engine.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Durability, Engine, EngineError, Space};
use starling_storage::model::*;
use starling_storage::store::*;

use crate::common::*;
use crate::hooked_engine::HookedEngine;
use crate::suite::*;

fn engine(seed: u64) -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new(MemorySettings { seed, flush_one_in: 3, compact_one_in: 4 }))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(96) })]

    #[test]
    fn reads_agree_with_the_model(steps in vec(step(), 1..24), reads in vec(random_read(), 1..6), seed in any::<u64>()) {
        agrees_with_the_model(engine(seed), steps, reads);
    }

    #[test]
    fn stores_converge(mutations in vec(mutation(), 0..12), seed in any::<u64>()) {
        converges([engine(seed), engine(seed ^ 1)], mutations);
    }

    #[test]
    fn streamed_ranges_merge(streamed in vec(mutation(), 0..8), there in vec(mutation(), 0..8), seed in any::<u64>()) {
        streams_merge([engine(seed), engine(seed ^ 1)], streamed, there);
    }

    #[test]
    fn what_changes_meanwhile_follows(before in vec(mutation(), 0..8), then in vec(mutation(), 0..8), seed in any::<u64>()) {
        changes_follow_a_copy([engine(seed), engine(seed ^ 1)], &before, &then);
    }

    #[test]
    fn maintenance_at_different_times_does_not_change_digests(
        steps in vec((mutation(), step(), step()), 1..16), seed in any::<u64>(),
    ) {
        digests_do_not_tell_of_upkeep([engine(seed), engine(seed ^ 1)], steps);
    }

    #[test]
    fn the_engine_is_an_ordered_map(steps in vec(any::<(u8, u8, u8)>(), 0..40), seed in any::<u64>()) {
        is_an_ordered_map(engine(seed), steps);
    }

    #[test]
    fn purging_leaves_nothing(mutations in vec(mutation(), 0..12), seed in any::<u64>()) {
        purges_to_nothing(engine(seed), mutations);
    }

    /// Synced commits survive a crash; of the others a prefix does.
    #[test]
    fn a_crash_loses_at_most_the_unsynced_tail(
        batches in vec((vec(mutation(), 1..3), any::<bool>()), 1..10), seed in any::<u64>(), flush_one_in in 0..6u32,
    ) {
        let settings = MemorySettings { seed, flush_one_in, compact_one_in: 3 };
        let memory = Arc::new(MemoryEngine::new(settings));
        let engine: Arc<dyn Engine> = memory.clone();
        let store = open(&engine);
        let mut synced = 0;
        for (number, (batch, sync)) in batches.iter().enumerate() {
            let durability = if *sync { Durability::Sync } else { Durability::NoSync };
            store.commit(batch, durability).unwrap();
            // A batch that writes nothing syncs nothing.
            if *sync && batch.iter().any(|m| !m.partition.rows.is_empty() || m.partition.static_row.is_some()) {
                synced = number + 1;
            }
        }
        memory.crash();
        let found = open(&engine).read(&read_all()).unwrap();
        let is_prefix = (synced..=batches.len()).any(|kept| {
            let prefix: Vec<Mutation> = batches[..kept].iter().flat_map(|(batch, _)| batch.clone()).collect();
            let whole = open(&self::engine(0));
            whole.commit(&prefix, Durability::NoSync).unwrap();
            whole.read(&read_all()).unwrap() == found
        });
        prop_assert!(is_prefix);
    }

    /// Commits between a purge's snapshot and its batch are neither lost nor undone.
    #[test]
    fn a_purge_loses_no_commit_that_comes_in_between(
        before in vec(mutation(), 1..10), meanwhile in vec((mutation(), 0..4u32), 1..6), seed in any::<u64>(),
    ) {
        let (meanwhile, passes): (Vec<_>, Vec<_>) = meanwhile.into_iter().unzip();
        let hooked = Arc::new(HookedEngine::new(engine(seed)));
        let engine: Arc<dyn Engine> = hooked.clone();
        let store = Arc::new(open(&engine));
        let mut mutations = before;
        mutations.extend(meanwhile.iter().cloned());
        for (number, mutation) in mutations.iter_mut().enumerate() {
            stamp(mutation, number as i64);
        }
        let meanwhile = mutations.split_off(mutations.len() - meanwhile.len());
        store.commit(&mutations, Durability::NoSync).unwrap();
        let (table, gc_grace_s, now_s) = (TABLE, 0, NOW_S);
        let (start, end) = (Token::MIN, Token::MAX);
        let purge = PurgeCommand { table, gc_grace_s, now_s, start, end, resume: None, partitions_max: 9 };
        for (mutation, passes) in meanwhile.into_iter().zip(passes) {
            hooked.passes.store(passes, Relaxed);
            let (committer, intruder) = (store.clone(), mutation.clone());
            *hooked.after_snapshot.lock() = Some(Box::new(move || {
                committer.commit(std::slice::from_ref(&intruder), Durability::NoSync).unwrap();
            }));
            store.purge(&purge).unwrap();
            // With few partitions a purge takes no more snapshots in which to interfere.
            if let Some(intruder) = hooked.after_snapshot.lock().take() {
                intruder();
            }
            mutations.push(mutation);
            let found = read_pages(&read_all(), |command| store.read(command).unwrap());
            prop_assert_eq!(found, model(&mutations, NOW_S));
        }
    }
}

#[test]
fn metadata_and_incarnations() {
    keeps_metadata_and_refuses_old_incarnations(engine(1));
}

#[test]
fn damaged_fragments() {
    reports_damaged_fragments(engine(1));
}

#[test]
fn a_failed_sync_is_the_end_until_a_restart() {
    let memory = Arc::new(MemoryEngine::new(MemorySettings::default()));
    let engine: Arc<dyn Engine> = memory.clone();
    let store = open(&engine);
    memory.fail_next(EngineError::Io("broken".into()));
    assert!(matches!(store.sync(), Err(StoreError::Engine(EngineError::Io(_)))));
    for _ in 0..2 {
        let outcome = store.put_meta(b"a", b"b");
        assert!(matches!(outcome, Err(StoreError::Engine(EngineError::Stopped(_)))));
    }
    assert_eq!(store.get_meta(b"a"), Ok(None));
    memory.restart();
    open(&engine).put_meta(b"a", b"b").unwrap();
}

/// A table without clustering columns: one row under the empty key, no header.
#[test]
fn tables_without_clustering_have_one_row() {
    let store = open(&engine(5));
    let mutation = |number: u8| {
        let (token, key) = partition_of(number);
        let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
        let rows = vec![(bytes::Bytes::new(), row)];
        let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    };
    store.commit(&[mutation(0), mutation(1), mutation(2)], Durability::NoSync).unwrap();
    let (token, key) = partition_of(1);
    let command = ReadCommand { has_clustering: false, row_limit: 1, ..read_all() };
    let point = ReadCommand { target: ReadTarget::Partition { token, key }, ..command.clone() };
    let found = store.read(&point).unwrap();
    assert_eq!((found.partitions, found.truncated_at), (vec![mutation(1).partition], None));
    assert_eq!(read_pages(&command, |command| store.read(command).unwrap()).len(), 3);
    let found = store.read(&command).unwrap();
    assert_eq!(found.truncated_at.map(|position| position.clustering), Some(None));
}

/// A key that is read with many fragments is folded once, and its value stays the same.
#[test]
fn what_is_read_in_fragments_is_folded_once() {
    let settings = MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 };
    let store = open(&(Arc::new(MemoryEngine::new(settings)) as Arc<dyn Engine>));
    let (token, key) = partition_of(0);
    let shard = store.shard_of(token);
    let row = |timestamp_us| Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() };
    let deletion = |timestamp_us| Some(Deletion { timestamp_us, local_deletion_time_s: NOW_S, issue_stamp: 0 });
    for number in 1..6 {
        let rows = vec![(clustering(1), row(number * 2))];
        let (key, deletion) = (key.clone(), deletion(number));
        let partition = Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows };
        let mutation = Mutation { table: TABLE, issue_stamp: 0, partition };
        store.commit(&[mutation], Durability::NoSync).unwrap();
    }
    assert_eq!(store.fold_pending(shard, 9), Ok(0), "nothing was read yet");
    let found = store.read(&read_all()).unwrap();
    store.read(&read_all()).unwrap();
    assert_eq!(store.fold_pending(shard, 9), Ok(2), "a row and a header");
    assert_eq!(store.read(&read_all()).unwrap(), found);
    assert_eq!(store.fold_pending(shard, 9), Ok(0));
}

/// A range tombstone within its grace period is in responses and survives a purge. Writes that arrive late stay
/// shadowed.
#[test]
fn a_range_deletion_within_its_grace_stays() {
    let store = open(&engine(1));
    let (token, key) = partition_of(0);
    let deletion = Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S, issue_stamp: 0 };
    let range = RangeTombstone { start: clustering(1), end: clustering(5), deletion };
    let empty = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows: vec![] };
    let deleted = Partition { range_tombstones: vec![range.clone()], ..empty.clone() };
    let late = Row { marker: Some(Marker { timestamp_us: 8, expiry: None }), ..Row::default() };
    let written = Partition { rows: vec![(clustering(3), late)], ..empty };
    let commit = |partition| {
        let mutation = Mutation { table: TABLE, issue_stamp: 0, partition };
        store.commit(&[mutation], Durability::NoSync).unwrap();
    };
    let is_deleted = || {
        let found = store.read(&ReadCommand { gc_grace_s: 100, ..read_all() }).unwrap().partitions;
        assert_eq!(found.len(), 1);
        assert_eq!((&found[0].range_tombstones, found[0].rows.len()), (&vec![range.clone()], 0));
    };
    commit(deleted);
    is_deleted();
    purge_all(&store, NOW_S + 100, 100);
    commit(written);
    is_deleted();
    purge_all(&store, NOW_S + 101, 100);
    assert!(store.read(&read_all()).unwrap().partitions.is_empty());
}

fn written_in_fragments(store: &Store, rows: std::ops::Range<u8>) {
    let (token, key) = partition_of(0);
    for timestamp_us in 1..4 {
        let row = Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() };
        let rows = rows.clone().map(|number| (clustering(number), row.clone())).collect();
        let (key, deletion) = (key.clone(), None);
        let partition = Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
    }
}

#[test]
fn the_fold_queue_is_bounded() {
    let settings = MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 };
    let store = open(&(Arc::new(MemoryEngine::new(settings)) as Arc<dyn Engine>));
    let shard = store.shard_of(partition_of(0).0);
    written_in_fragments(&store, 0..10);
    store.read(&read_all()).unwrap();
    assert_eq!(store.fold_pending(shard, 99), Ok(8), "the others are forgotten");
    store.read(&read_all()).unwrap();
    assert_eq!(store.fold_pending(shard, 1), Ok(1), "until they are read again");
    assert_eq!(store.fold_pending(shard, 99), Ok(1));
}

#[test]
fn a_key_queued_twice_is_folded_once() {
    let settings = MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 };
    let engine = Arc::new(MemoryEngine::new(settings)) as Arc<dyn Engine>;
    let store = Store::open(engine, StoreSettings { fold_queue_max: 99, ..crate::suite::settings() }).unwrap();
    let shard = store.shard_of(partition_of(0).0);
    written_in_fragments(&store, 0..18);
    let read = |number| {
        let slices = vec![Slice::of_row(clustering(number))];
        store.read(&ReadCommand { slices, ..read_all() }).unwrap();
    };
    // The second time, the first entry is too far back in the queue to be found.
    (0..18).for_each(read);
    read(0);
    assert_eq!(store.fold_pending(shard, 1), Ok(1));
    assert_eq!(store.fold_pending(shard, 99), Ok(17));
}

/// Purges a partition that has these purgeable deletions of row 1, while the rows `written` are committed with their timestamps
/// after the purge has taken its snapshot. Returns the store and the result.
fn purge_during_writes(deleted: Partition, written: &[(u8, i64)]) -> (Arc<Store>, PurgeProgress) {
    let hooked = Arc::new(HookedEngine::new(engine(1)));
    let store = Arc::new(open(&(hooked.clone() as Arc<dyn Engine>)));
    let row = |&(number, timestamp_us): &(u8, i64)| {
        (clustering(number), Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() })
    };
    let write = |rows: &[(u8, i64)]| {
        let (rows, range_tombstones) = (rows.iter().map(row).collect(), Vec::new());
        let partition = Partition { deletion: None, range_tombstones, rows, ..deleted.clone() };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    };
    let (old, late) = (write(&[(1, 1)]), write(written));
    store.commit(&[old, Mutation { table: TABLE, issue_stamp: 0, partition: deleted }], Durability::NoSync).unwrap();
    hooked.passes.store(1, Relaxed);
    let committer = store.clone();
    *hooked.after_snapshot.lock() = Some(Box::new(move || {
        committer.commit(std::slice::from_ref(&late), Durability::NoSync).unwrap();
    }));
    let progress = purge_all(&store, NOW_S, 10);
    assert!(hooked.after_snapshot.lock().is_none(), "the write came in between");
    (store, progress)
}

#[test]
fn a_partition_is_purged_while_it_is_written() {
    let (token, key) = partition_of(0);
    let deletion = Deletion { timestamp_us: 9, local_deletion_time_s: 1, issue_stamp: 0 };
    let empty = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows: vec![] };
    let of_row = vec![(clustering(1), Row { deletion: Some(deletion), ..Row::default() })];
    let of_range = vec![RangeTombstone { start: clustering(0), end: clustering(5), deletion }];
    let cases = [
        (Partition { rows: of_row, ..empty.clone() }, 0),
        (Partition { range_tombstones: of_range, ..empty.clone() }, 1),
        (Partition { deletion: Some(deletion), ..empty }, 1),
    ];
    // Nothing may be purged at this read, so it shows all that is stored.
    let stored = |store: &Store| store.read(&ReadCommand { gc_grace_s: u32::MAX, ..read_all() }).unwrap().partitions;
    for (deleted, postponed) in cases {
        let (store, progress) = purge_during_writes(deleted.clone(), &[(1, 10), (2, 10)]);
        let [left] = &stored(&store)[..] else { panic!("the new rows are lost") };
        assert_eq!((progress.postponed, left.deletion, left.range_tombstones.len()), (0, None, 0));
        assert!(
            left.rows.len() == 2 && left.rows.iter().all(|(_, row)| row.marker.is_some() && row.deletion.is_none())
        );

        let (store, progress) = purge_during_writes(deleted, &[(1, 5)]);
        assert_eq!(progress.postponed, postponed, "a header's tombstone stays if it shadows a concurrent write");
        assert!(stored(&store).iter().all(|partition| partition.rows.is_empty()), "the old write stays deleted");
        purge_all(&store, NOW_S, 10);
        assert_eq!(stored(&store), []);
    }
}

/// The changes of a partition may exceed the size of a batch.
#[test]
fn a_purge_goes_on_where_a_batch_is_full() {
    let store = open(&engine(1));
    let (token, key) = partition_of(0);
    let deletion = Some(Deletion { timestamp_us: 5, local_deletion_time_s: 1, issue_stamp: 0 });
    // A row that is larger than a batch.
    let row = |number: u8| {
        let size_bytes = if number == 3 { 300 << 10 } else { 100 << 10 };
        let content = CellContent::Live { value: Bytes::from(vec![7; size_bytes]), expiry: None };
        let cells = vec![Cell { path: None, timestamp_us: 9, content }];
        Row { marker: None, deletion, columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }] }
    };
    let rows: Vec<(Bytes, Row)> = (0..7).map(|number| (clustering(number), row(number))).collect();
    let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
    store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
    let progress = purge_all(&store, NOW_S, 10);
    assert_eq!((progress.partitions, progress.keys, progress.postponed), (1, 7, 0));
    let found = store.read(&ReadCommand { gc_grace_s: 1_000_000, ..read_all() }).unwrap();
    assert!(found.partitions[0].rows.iter().all(|(_, row)| row.deletion.is_none() && row.columns.len() == 1));
}

/// A purge reports its progress and its changes.
#[test]
fn a_purge_counts_partitions_and_keys() {
    let store = open(&engine(1));
    let deleted =
        |timestamp_us, local_deletion_time_s| Deletion { timestamp_us, local_deletion_time_s, issue_stamp: 0 };
    let commit = |number, deletion, rows: Vec<(Bytes, Row)>| {
        let (token, key) = partition_of(number);
        let partition = Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
    };
    let marked = || Row { marker: Some(Marker { timestamp_us: 5, expiry: None }), ..Row::default() };
    let gone = || Row { deletion: Some(deleted(9, 1)), ..Row::default() };
    // Two rows that are purged, and one whose marker is, under a deletion that must stay.
    let half = || Row { deletion: Some(deleted(5, NOW_S)), ..marked() };
    commit(0, None, vec![(clustering(1), gone()), (clustering(2), gone()), (clustering(3), half())]);
    // A shadowed row. The deletion of its partition stays.
    commit(1, Some(deleted(7, NOW_S)), vec![(clustering(1), marked())]);
    commit(2, Some(deleted(7, 1)), vec![]);
    commit(3, None, vec![(clustering(1), marked())]);
    let (start, end) = (Token::MIN, Token::MAX);
    let command =
        PurgeCommand { table: TABLE, gc_grace_s: 10, now_s: NOW_S, start, end, resume: None, partitions_max: 2 };
    let (token, key) = partition_of(1);
    let resume = Some(Position { token, key, clustering: None });
    let first = store.purge(&command).unwrap();
    assert_eq!(first, PurgeProgress { resume, partitions: 2, keys: 4, ..PurgeProgress::default() });
    let second = store.purge(&PurgeCommand { resume: first.resume, partitions_max: 9, ..command.clone() }).unwrap();
    assert_eq!(second, PurgeProgress { partitions: 2, keys: 1, ..PurgeProgress::default() });
    let again = store.purge(&PurgeCommand { partitions_max: 9, ..command }).unwrap();
    assert_eq!(again, PurgeProgress { partitions: 3, ..PurgeProgress::default() });
}

/// A key that is written often and never read is folded too, and its value stays the same.
#[test]
fn hot_keys_are_folded_without_a_read() {
    let settings = MemorySettings { seed: 1, flush_one_in: 0, compact_one_in: 0 };
    let store = open(&(Arc::new(MemoryEngine::new(settings)) as Arc<dyn Engine>));
    let (token, key) = partition_of(0);
    let shard = store.shard_of(token);
    for timestamp_us in 1..=64 {
        assert_eq!(store.fold_pending(shard, 9), Ok(0), "{timestamp_us}");
        let row = Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() };
        let (key, rows) = (key.clone(), vec![(clustering(1), row)]);
        let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
    }
    assert_eq!(store.fold_pending(shard, 9), Ok(1));
    let found = store.read(&read_all()).unwrap();
    let marker = found.partitions[0].rows[0].1.marker;
    assert_eq!(marker, Some(Marker { timestamp_us: 64, expiry: None }));
    assert_eq!(store.fold_pending(shard, 9), Ok(0), "nothing is left to fold");
}

/// Between a read's check of the filter and its lookup of the row, the partition is deleted and an older write arrives.
/// The read must not return that row.
#[test]
fn a_read_that_sees_a_row_sees_the_deletion_before_it() {
    for rows_read in [1, 2] {
        let hooked = Arc::new(HookedEngine::new(engine(3)));
        let engine: Arc<dyn Engine> = hooked.clone();
        let store = Arc::new(open(&engine));
        let (token, key) = partition_of(0);
        let partition =
            Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows: vec![] };
        let mut command = read_all();
        command.target = ReadTarget::Partition { token, key: partition.key.clone() };
        command.slices = (1..=rows_read).map(|number| Slice::of_row(clustering(number))).collect();
        let committer = store.clone();
        *hooked.before_read.lock() = Some(Box::new(move || {
            let deletion = Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S, issue_stamp: 0 };
            let deleted = Partition { deletion: Some(deletion), ..partition.clone() };
            let row = Row { marker: Some(Marker { timestamp_us: 5, expiry: None }), ..Row::default() };
            let written = Partition { rows: vec![(clustering(1), row)], ..partition };
            for partition in [deleted, written] {
                let mutation = Mutation { table: TABLE, issue_stamp: 0, partition };
                committer.commit(&[mutation], Durability::NoSync).unwrap();
            }
        }));
        let found = store.read(&command).unwrap();
        assert!(found.partitions.iter().all(|partition| partition.rows.is_empty()), "{found:?}");
    }
}

/// A corrupt value fails reads of its partition, but not the purge of others.
#[test]
fn a_purge_skips_corrupt_values() {
    let engine = engine(4);
    let store = open(&engine);
    let deleted = |number: u8| {
        let (token, key) = partition_of(number);
        let deletion = Some(Deletion { timestamp_us: 9, local_deletion_time_s: NOW_S - 5, issue_stamp: 0 });
        let partition = Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows: vec![] };
        Mutation { table: TABLE, issue_stamp: 0, partition }
    };
    let mut garbage = Batch::new();
    let (token, key) = partition_of(0);
    garbage.put(Space::Rows, starling_storage::key::row_key(TABLE, token, &key, &clustering(1)), vec![0x77, 1, 2]);
    engine.write(garbage, Durability::NoSync).unwrap();
    store.commit(&[deleted(0), deleted(1), deleted(2)], Durability::NoSync).unwrap();
    assert!(matches!(store.read(&read_all()), Err(StoreError::Corrupt(_))));
    let (start, end) = (Token::MIN, Token::MAX);
    let (table, gc_grace_s, now_s) = (TABLE, 0, NOW_S);
    let purge = PurgeCommand { table, gc_grace_s, now_s, start, end, resume: None, partitions_max: 9 };
    let progress = store.purge(&purge).unwrap();
    assert_eq!((progress.partitions, progress.damaged, progress.keys), (3, 1, 2));
}

/// Data of dropped tables and outdated incarnations is found and removed, and nothing else.
#[test]
fn data_of_gone_tables_is_found_and_dropped() {
    let engine = engine(6);
    let store = open(&engine);
    let tables = [(1024, 0), (1024, 1), (1024, 2), (1025, 0), (1026, 0), (1030, 0)];
    let of = |(id, incarnation)| TableRef { id: TableId(id), incarnation };
    for (number, table) in tables.into_iter().enumerate() {
        let (token, key) = partition_of(1);
        let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
        let deletion = Some(Deletion { timestamp_us: 0, local_deletion_time_s: NOW_S, issue_stamp: 0 });
        let partition = if number % 2 == 0 {
            Partition {
                token,
                key,
                deletion: None,
                range_tombstones: vec![],
                static_row: None,
                rows: vec![(clustering(1), row)],
            }
        } else {
            Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows: vec![] }
        };
        let mutation = Mutation { table: of(table), issue_stamp: 0, partition };
        store.commit(&[mutation], Durability::NoSync).unwrap();
    }
    assert_eq!(store.drop_gone_tables(), Ok(0), "which are current is not known yet");
    // 1025 was dropped; 1030 belongs to a schema that is not known yet.
    store.set_tables(&[of((1024, 2)), of((1026, 0))], 1027);
    assert_eq!(store.drop_gone_tables(), Ok(3));
    assert_eq!(store.drop_gone_tables(), Ok(0));
    let reopened = open(&engine);
    let left = |table| {
        let command = ReadCommand { table: of(table), ..read_all() };
        !reopened.read(&command).unwrap().partitions.is_empty()
    };
    assert_eq!(tables.map(left), [false, false, true, false, true, true]);
}
