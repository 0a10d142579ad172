//! Merges checkpoints into files. The oracle is a store that gets the same mutations as commits.

use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
use starling_storage::model::{Mutation, ReadCommand, TableId, TableRef};
use starling_storage::store::Store;
use starling_storage::store::restoring::{RangeRestore, Restored};
use starling_storage::table_options::StorageOptions;

use super::{START_S, TTL_S, clustering, mutation, open, options, purge, row};
use crate::common::{self, TABLE, read_all};

const SOURCE: TableRef = TableRef { id: TableId(2_000), incarnation: 3 };

fn in_memory(table: TableRef, mutations: &[Mutation]) -> Store {
    let store = open(Arc::new(MemoryEngine::new(MemorySettings::default())), StorageOptions::default());
    store
        .commit(&Vec::from_iter(mutations.iter().map(|one| Mutation { table, ..one.clone() })), Durability::NoSync)
        .unwrap();
    store
}

fn restore(store: &Store, replicas: &[Vec<Mutation>], meanwhile: impl Fn()) -> Restored {
    let checkpoints = Vec::from_iter(replicas.iter().map(|mutations| in_memory(SOURCE, mutations)));
    let checkpoints = Vec::from_iter(&checkpoints);
    let job = RangeRestore {
        checkpoints: &checkpoints,
        source: SOURCE,
        target: TABLE,
        range: (Token::MIN, Token::MAX),
        rewrite: None,
    };
    store
        .restore_range(&job, &|_| {
            meanwhile();
            true
        })
        .unwrap()
}

fn everything() -> ReadCommand {
    ReadCommand { now_s: 0, gc_grace_s: u32::MAX, size_limit_bytes: u32::MAX, ..read_all() }
}

proptest! {
    #[test]
    fn a_restore_stores_the_merged_data_and_nothing_that_is_deleted(replicas in vec(vec(common::mutation(), 0..8), 1..4)) {
        let (store, expected) = (in_memory(TABLE, &[]), in_memory(TABLE, &replicas.concat()).read(&everything()).unwrap());
        let restored = restore(&store, &replicas, || ());
        prop_assert_eq!(&store.read(&everything()).unwrap(), &expected);
        prop_assert_eq!(restored.partitions, expected.partitions.len() as u64);
        let visible = Vec::from_iter(expected.partitions.into_iter().map(|partition| Mutation { table: TABLE, issue_stamp: 0, partition }));
        let sizes = |store: &Store| store.survey_range(TABLE, (Token::MIN, Token::MAX), &[], &|_| true).unwrap();
        prop_assert_eq!(sizes(&store), sizes(&in_memory(TABLE, &visible)));
    }
}

#[test]
fn restored_windows_are_files_that_outlast_a_purge_meanwhile_and_go_whole_later() {
    let reading = |at_ms: i64, ttl_s| (clustering(at_ms, false), row(at_ms * 1_000, ttl_s, 0));
    let sensor =
        |number: u8| mutation(number, (0..3_000).map(|step| reading(START_S * 1_000 + step * 10, TTL_S)).collect());
    let survivor = mutation(3, vec![reading(START_S * 1_000 + 5, 0)]);
    let replicas = [Vec::from_iter((0..7).map(sensor)), Vec::from_iter((5..9).map(sensor).chain([survivor.clone()]))];
    for window_s in [Some(10), None] {
        let directory = tempfile::tempdir().unwrap();
        let store =
            open(Arc::new(RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap()), options(window_s));
        restore(&store, &replicas, || _ = purge(&store, START_S + 1_000));
        assert!(
            store.read(&everything()).unwrap() == in_memory(TABLE, &replicas.concat()).read(&everything()).unwrap()
        );
        assert_eq!(store.window_count(TABLE).0, window_s.map_or(0, |_| 3));
        assert!(
            (10_000..27_000 * 10).contains(&store.reclaimer().table_file_bytes(TABLE)),
            "the rows are in files, by column"
        );
        assert_eq!(purge(&store, START_S + 1_000) < 2, window_s.is_some(), "only rows outside windows need visits");
        assert_eq!(store.read(&everything()).unwrap().partitions, std::slice::from_ref(&survivor.partition));
    }
}

/// Repair trusts two replicas to be equal if their journals have the same hashes.
#[test]
fn only_equal_slices_in_empty_ranges_have_equal_journal_entries() {
    let written = |timestamp_us| vec![mutation(1, vec![(clustering(1, false), row(timestamp_us, 0, 0))])];
    let hashes = |earlier: &[Mutation], restored: Vec<Mutation>| {
        let (store, mut hashes) = (in_memory(TABLE, earlier), Vec::new());
        store.trees().start_journal(TABLE, 1).unwrap();
        restore(&store, &[restored], || ());
        let journal = store.trees().journal(TABLE).unwrap();
        journal
            .read(journal.cut(), |entry| {
                hashes.push(entry.hash());
                Ok(())
            })
            .unwrap();
        hashes
    };
    let first = hashes(&[], written(1));
    assert!(matches!(first[..], [Some(begun), Some(ended)] if begun != ended));
    assert_eq!(hashes(&[], [written(1), written(1)].concat()), first);
    assert!(hashes(&[], written(2)).iter().all(|hash| !first.contains(hash)));
    assert_eq!(hashes(&written(2), written(1)), [None, None]);
}
