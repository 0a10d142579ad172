//! Grouped writes: all mutations or none, always synced, and refused once replicas have changed.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::Arc;

use starling_storage::committer::{Group, Write};
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine};
use starling_storage::model::*;
use starling_storage::store::{Refusal, Store};

use crate::common::{TABLE, clustering, partition_of, read_all};
use crate::suite::open;

const COMPANION: TableRef = TableRef { id: TableId(1_025), ..TABLE };

fn store_on(engine: &Arc<MemoryEngine>) -> Store {
    open(&(engine.clone() as Arc<dyn Engine>))
}

/// Writes a row to both tables as a group of this epoch, in a batch that asks for no sync. Returns the refusal.
fn write_group(store: &Store, epoch: u64) -> Option<Refusal> {
    let (token, key) = partition_of(1);
    let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
    let partition = Partition { rows: vec![(clustering(1), row)], ..Partition::empty(token, key) };
    let mutations =
        [TABLE, COMPANION].map(|table| Mutation { table, issue_stamp: 1, partition: partition.clone() }).into();
    let write = Write::Group(Group { token, mutations, epoch });
    store.commit_each([&write].into_iter(), Durability::NoSync).unwrap().refused.pop().map(|(_, refusal)| refusal)
}

fn has_row(store: &Store, table: TableRef) -> bool {
    !store.read(&ReadCommand { table, ..read_all() }).unwrap().partitions.is_empty()
}

#[test]
fn a_group_survives_a_power_cut() {
    for seed in 0..20 {
        let engine = Arc::new(MemoryEngine::new(MemorySettings { seed, ..MemorySettings::default() }));
        assert_eq!(write_group(&store_on(&engine), 0), None);
        engine.crash();
        let store = store_on(&engine);
        assert!(has_row(&store, TABLE) && has_row(&store, COMPANION), "seed {seed}");
    }
}

#[test]
fn a_group_with_an_unknown_table_writes_nothing() {
    let store = store_on(&Arc::new(MemoryEngine::new(MemorySettings::default())));
    store.set_tables(&[TABLE], COMPANION.id.0);
    assert_eq!(write_group(&store, 0), Some(Refusal::Behind));
    assert!(!has_row(&store, TABLE));
}

#[test]
fn a_group_from_before_a_change_of_replicas_is_refused() {
    let store = store_on(&Arc::new(MemoryEngine::new(MemorySettings::default())));
    store.fence_groups(7);
    assert_eq!(write_group(&store, 6), Some(Refusal::Behind));
    assert!(!has_row(&store, TABLE));
    assert_eq!(write_group(&store, 7), None);
}
