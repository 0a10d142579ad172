//! A read skips the files whose rows a deletion shadows, and still finds every newer row.

use std::sync::Arc;

use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::{Deletion, Mutation, RangeTombstone, ReadCommand, ReadTarget};
use starling_storage::store::Store;

use super::files::rocks;
use super::{START_S, clustering, mutation, open, options, purge, row};
use crate::common::read_all;

/// Rows in one file. They have about 2 MB.
const ROWS: i64 = 30_000;
/// It allows windows of 30 seconds, which have the rows of one file each.
const TTL_S: u32 = 600;
const FIRST_MS: i64 = START_S * 1_000;
const DELETED_US: i64 = (START_S + 5) * 1_000_000;

fn write(store: &Store, numbers: impl Iterator<Item = i64>, timestamp_us: i64) {
    let rows = numbers.map(|number| (clustering(FIRST_MS + number, false), row(timestamp_us, TTL_S, 1)));
    store.commit(&[mutation(1, rows.collect())], Durability::NoSync).unwrap();
}

/// Deletes the rows `numbers`, or else the whole partition.
fn deletion(numbers: Option<(i64, i64)>) -> Mutation {
    let deletion = Deletion { timestamp_us: DELETED_US, local_deletion_time_s: START_S + 5, issue_stamp: 1 };
    let (mut deleting, bound) = (mutation(1, Vec::new()), |number| clustering(FIRST_MS + number, false));
    match numbers {
        Some((start, end)) => {
            deleting.partition.range_tombstones.push(RangeTombstone { start: bound(start), end: bound(end), deletion });
        }
        None => deleting.partition.deletion = Some(deletion),
    }
    deleting
}

/// The clustering keys of the first five live rows, over as many reads as that takes.
fn first_rows(store: &Store, target: &ReadTarget, reversed: bool) -> Vec<bytes::Bytes> {
    let (target, mut found) = (target.clone(), Vec::new());
    let mut command = ReadCommand { target, reversed, now_s: START_S + 6, row_limit: 1, ..read_all() };
    while found.len() < 5 {
        let read = store.read(&command).unwrap();
        found.extend(read.partitions.into_iter().flat_map(|partition| partition.rows).map(|(key, _)| key));
        let Some(position) = read.truncated_at else { break };
        command.resume = Some(position);
    }
    found
}

/// Returns the share of the blocks that the first read after the deletion has needed.
fn check(window_s: Option<u32>, deleted: Option<(i64, i64)>, has_newer_file: bool) -> f64 {
    let directory = tempfile::tempdir().unwrap();
    let stores = [rocks(directory.path()), Arc::new(MemoryEngine::new(MemorySettings::default()))];
    let [store, oracle] = stores.map(|engine| open(engine, options(window_s)));
    for store in [&store, &oracle] {
        purge(store, START_S);
        for file in 0..3 {
            write(store, file * ROWS..(file + 1) * ROWS, DELETED_US - file);
            write(store, [ROWS + 777].into_iter().filter(|_| file == 1 && has_newer_file), DELETED_US + 1);
            store.flush().unwrap();
        }
        write(store, [2 * ROWS + 9].into_iter(), DELETED_US + 1);
    }
    let partition = ReadTarget::Partition { token: Token(1), key: vec![1].into() };
    let blocks = |read: &dyn Fn()| {
        let count = || store.engine().stats().map_or(0, |stats| stats.block_cache_hits + stats.block_cache_misses);
        let before = count();
        read();
        (count() - before) as f64
    };
    let all = blocks(&|| drop(store.read(&ReadCommand { target: partition.clone(), ..read_all() })));
    for store in [&store, &oracle] {
        store.commit(&[deletion(deleted)], Durability::NoSync).unwrap();
    }
    let share = blocks(&|| drop(first_rows(&store, &partition, false))) / all;
    for (target, reversed) in [(&partition, false), (&partition, true), (&read_all().target, false)] {
        let found = first_rows(&store, target, reversed);
        assert!(!found.is_empty() && found == first_rows(&oracle, target, reversed), "{target:?}, {reversed}");
    }
    share
}

#[test]
fn the_first_read_after_a_deletion_skips_the_shadowed_files() {
    for (window_s, deleted) in [(None, None), (None, Some((2, 3 * ROWS - 2))), (Some(30), None)] {
        let share = check(window_s, deleted, false);
        assert!(share < 0.3, "{window_s:?}, {deleted:?}: {share}");
    }
}

#[test]
fn a_file_with_one_newer_row_is_read() {
    assert!(check(None, None, true) > 0.3);
}
