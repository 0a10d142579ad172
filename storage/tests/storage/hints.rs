//! Hints on disk: their order, their limits, and restarts.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_ring::{HostId, Token};
use starling_storage::committer::Write;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Batch, Durability, Engine, Space};
use starling_storage::hints::{Hint, HintLimits};
use starling_storage::store::{Refusal, Store, StoreSettings};
use uuid::Uuid;

const HOUR_MS: u64 = 3_600_000;

fn target(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

fn hint(to: u128, created_ms: u64, size_bytes: usize) -> Write {
    let mutation = vec![to as u8; size_bytes].into();
    Write::Hint(Hint { target: target(to), token: Token(1), created_ms, must_sync: false, mutation })
}

fn open(engine: &Arc<MemoryEngine>, limits: HintLimits) -> Store {
    Store::open(engine.clone(), StoreSettings { hints: limits, ..StoreSettings::default() }).unwrap()
}

fn engine() -> Arc<MemoryEngine> {
    Arc::new(MemoryEngine::new(MemorySettings::default()))
}

fn commit(store: &Store, writes: &[Write]) -> Vec<(usize, Refusal)> {
    store.commit_each(writes.iter(), Durability::Sync).unwrap().refused
}

fn numbers(store: &Store, to: u128, from: u64) -> Vec<u64> {
    store.hints().read(target(to), from, 100, u64::MAX).unwrap().iter().map(|hint| hint.number).collect()
}

#[test]
fn hints_are_read_in_order_and_survive_restarts() {
    let engine = engine();
    let store = open(&engine, HintLimits::default());
    assert!(store.hints().pending().is_empty());
    assert_eq!(commit(&store, &[hint(1, 10, 100), hint(2, 11, 5), hint(1, 12, 100)]), []);
    assert_eq!(commit(&store, &[hint(1, 13, 100)]), []);
    drop(store);
    engine.crash();
    let store = open(&engine, HintLimits::default());
    assert_eq!((numbers(&store, 1, 0), numbers(&store, 2, 0)), (vec![0, 1, 2], vec![0]));
    let pending = store.hints().pending();
    assert_eq!(
        pending.iter().map(|(_, summary)| (summary.count, summary.oldest_ms)).collect::<Vec<_>>(),
        [(3, 10), (1, 11)]
    );
    let first = store.hints().read(target(1), 0, 2, u64::MAX).unwrap();
    let size_bytes = first.iter().map(|hint| hint.size_bytes()).sum();
    store.hints().remove(target(1), 2, 2, size_bytes).unwrap();
    assert_eq!((numbers(&store, 1, 0), numbers(&store, 2, 0)), (vec![2], vec![0]));
    let summary = store.hints().pending()[0].1;
    assert_eq!((summary.count, summary.size_bytes, summary.oldest_ms), (1, size_bytes / 2, 13));
}

#[test]
fn numbers_go_on_when_all_are_delivered() {
    let engine = engine();
    let store = open(&engine, HintLimits::default());
    commit(&store, &[hint(1, 10, 7)]);
    store.hints().remove(target(1), 1, 1, store.hints().pending()[0].1.size_bytes).unwrap();
    store.hints().reclaim_space().unwrap();
    assert!(store.hints().pending().is_empty());
    drop(store);
    let store = open(&engine, HintLimits::default());
    commit(&store, &[hint(1, 20, 7)]);
    assert_eq!(numbers(&store, 1, 0), [1], "whoever reads on from 1 finds it");
}

#[test]
fn a_page_is_bounded_in_bytes_but_holds_one() {
    let store = open(&engine(), HintLimits::default());
    commit(&store, &[hint(1, 10, 1_000), hint(1, 10, 1_000), hint(1, 10, 1_000)]);
    assert_eq!(store.hints().read(target(1), 0, 100, 1).unwrap().len(), 1);
    assert_eq!(store.hints().read(target(1), 0, 100, 2_100).unwrap().len(), 2);
}

#[test]
fn hints_beyond_a_limit_are_dropped_and_counted() {
    let limits = HintLimits { size_bytes_max: 2_000, window_ms: HOUR_MS };
    let store = open(&engine(), limits);
    let refused = commit(&store, &[hint(1, 10, 900), hint(2, 10, 900), hint(1, 10, 900), hint(2, 10, 20)]);
    assert_eq!(refused, [(2, Refusal::NotKept)]);
    assert_eq!(commit(&store, &[hint(1, 11 + HOUR_MS, 1), hint(3, 11 + HOUR_MS, 1)]), [(0, Refusal::NotKept)]);
    let stats = store.hints().stats();
    let counts = [&stats.kept, &stats.dropped_full, &stats.dropped_window].map(|c| c.load(Ordering::Relaxed));
    assert_eq!(counts, [4, 1, 1]);
    let total: u64 = store.hints().pending().iter().map(|(_, summary)| summary.size_bytes).sum();
    assert!(total <= limits.size_bytes_max);
}

/// A failed batch must not leave hints in the summary that are not on disk.
#[test]
fn a_failed_write_keeps_nothing() {
    let engine = engine();
    let store = open(&engine, HintLimits::default());
    engine.set_full(true);
    assert!(store.commit_each([hint(1, 10, 1)].iter(), Durability::Sync).is_err());
    assert!(store.hints().pending().is_empty());
    engine.set_full(false);
    commit(&store, &[hint(1, 10, 1)]);
    assert_eq!(numbers(&store, 1, 0), [0]);
}

/// Hints for one long outage must not use up the space for others.
#[test]
fn one_target_does_not_take_all_the_room() {
    let store = open(&engine(), HintLimits { size_bytes_max: 10_000, ..HintLimits::default() });
    let refused = commit(&store, &(0..20).map(|_| hint(1, 10, 967)).collect::<Vec<_>>());
    assert_eq!(refused.len(), 12, "{refused:?}");
    assert_eq!(commit(&store, &[hint(2, 10, 967)]), []);
}

/// Otherwise the age of the oldest hint would block new ones for ever.
#[test]
fn a_summary_without_hints_is_reset() {
    let engine = engine();
    let store = open(&engine, HintLimits { window_ms: HOUR_MS, ..HintLimits::default() });
    commit(&store, &[hint(1, 10, 7), hint(1, 10, 7)]);
    let mut batch = Batch::new();
    batch.delete_range(Space::Hints, vec![0; 24], vec![0xFF; 24]);
    engine.write(batch, Durability::Sync).unwrap();
    store.hints().remove(target(1), 0, 0, 0).unwrap();
    assert!(store.hints().pending().is_empty());
    assert_eq!(commit(&store, &[hint(1, 20 + HOUR_MS, 7)]), []);
    assert_eq!(numbers(&store, 1, 0), [2]);
}
