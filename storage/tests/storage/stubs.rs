//! Stubs: expired values are removed long before their cells, and neither clients nor other replicas notice it.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_storage::canonical::digest_in;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine};
use starling_storage::model::*;
use starling_storage::store::*;
use starling_storage::trees::Interval;

use crate::common::*;
use crate::suite::open;
use crate::trees::{hash_all, sum, verify};

const VALUE_BYTES: usize = 500;
/// A time at which every generated TTL has run out.
const LATER_S: i64 = NOW_S + 100;

/// A store of a cluster that has not been upgraded yet.
fn old_store(seed: u64) -> Store {
    open(&(Arc::new(MemoryEngine::new(MemorySettings { seed, ..MemorySettings::default() })) as Arc<dyn Engine>))
}

fn new_store(seed: u64) -> Store {
    let store = old_store(seed);
    store.enable_stubs();
    store
}

fn rows(partition: &mut Partition) -> impl Iterator<Item = &mut Row> {
    partition.static_row.iter_mut().chain(partition.rows.iter_mut().map(|(_, row)| row))
}

fn contents(partition: &mut Partition) -> impl Iterator<Item = &mut CellContent> {
    let cells = rows(partition).flat_map(|row| &mut row.columns).flat_map(|column| &mut column.cells);
    cells.map(|cell| &mut cell.content)
}

/// Mutations in which each value is empty or long.
fn mutations() -> impl Strategy<Value = Vec<Mutation>> {
    let lengthen = |mut mutation: Mutation| {
        for content in contents(&mut mutation.partition) {
            if let CellContent::Live { value, .. } = content {
                *value = Bytes::from(value.repeat(VALUE_BYTES));
            }
        }
        mutation
    };
    vec(mutation().prop_map(lengthen), 1..8)
}

/// Purges with a grace period that has not ended for any tombstone.
fn pass(store: &Store, stub_before_s: i64) {
    let (purge_before_s, gc_grace_s) = (0, 864_000);
    let rules =
        PurgeRules { table: TABLE, purge_before_s, stub_before_s, now_s: NOW_S, gc_grace_s, may_be_downgraded: false };
    let mut pass = store.begin_purge(rules).unwrap();
    while !pass.is_done() {
        store.purge_some(&mut pass, purge_before_s).unwrap();
    }
}

fn read_at(now_s: i64) -> ReadCommand {
    ReadCommand { now_s, gc_grace_s: u32::MAX, ..read_all() }
}

fn live_rows(store: &Store, now_s: i64) -> ModelRows {
    let mut rows = ModelRows::new();
    add_live(&mut rows, &store.read(&read_at(now_s)).unwrap(), now_s);
    rows
}

/// The number of stored values that are long and have a TTL.
fn expiring_values(store: &Store) -> usize {
    let is_long = |content: &&mut CellContent| matches!(content, CellContent::Live { value, expiry: Some(_) } if value.len() == VALUE_BYTES);
    store.read(&read_at(0)).unwrap().partitions.iter_mut().flat_map(contents).filter(is_long).count()
}

/// Everything that replicas compare: the sum of the Merkle tree, and the digests of a scan and of each partition.
fn hashes(store: &Store, now_s: i64) -> Vec<u128> {
    hash_all(store, &[]);
    verify(store);
    let partitions = (0..4).map(partition_of).map(|(token, key)| ReadTarget::Partition { token, key });
    let digests = partitions.chain([read_all().target]).map(|target| {
        let read = store.read_live(&ReadCommand { target, ..read_at(now_s) }, None).unwrap().unwrap();
        digest_in(store.hash_form(), &read.result, read.dead_rows)
    });
    digests.chain([sum(store, &Interval::ALL).0]).collect()
}

proptest! {
    #[test]
    fn stubs_change_neither_rows_nor_hashes(seed: u64, writes in mutations(), before_s in NOW_S - 2..NOW_S + 4) {
        let [purged, other] = [seed, !seed].map(new_store);
        // The first pass scans the whole table, which would hide missing entries of the index.
        pass(&purged, 0);
        for store in [&purged, &other] {
            store.commit(&writes, Durability::NoSync).unwrap();
            hash_all(store, &[]);
        }
        pass(&purged, before_s);
        prop_assert_eq!(live_rows(&purged, before_s), live_rows(&other, before_s));
        prop_assert_eq!(hashes(&purged, before_s), hashes(&other, before_s));
        pass(&purged, LATER_S);
        prop_assert_eq!(expiring_values(&purged), 0);
        prop_assert_eq!(hashes(&purged, LATER_S), hashes(&other, LATER_S));
    }

    #[test]
    fn stubs_shadow_what_their_cells_shadowed(seed: u64, first in mutations(), late in mutations()) {
        let [purged, other] = [seed, !seed].map(new_store);
        purged.commit(&first, Durability::NoSync).unwrap();
        pass(&purged, NOW_S);
        purged.commit(&late, Durability::NoSync).unwrap();
        other.commit(&[first, late].concat(), Durability::NoSync).unwrap();
        prop_assert_eq!(live_rows(&purged, NOW_S), live_rows(&other, NOW_S));
    }

    #[test]
    fn a_reader_with_a_slow_clock_never_sees_a_stub_as_a_value(seed: u64, writes in mutations()) {
        let store = new_store(seed);
        store.commit(&writes, Durability::NoSync).unwrap();
        pass(&store, LATER_S);
        for partition in store.read(&read_at(0)).unwrap().partitions {
            let rows = starling_storage::live::live_rows(&partition, 0);
            prop_assert!(rows.flat_map(|row| row.cells()).all(|cell| [0, VALUE_BYTES].contains(&cell.value.len())));
        }
    }

    #[test]
    fn values_stay_until_the_upgrade_and_hashes_agree_after_it(seed: u64, writes in mutations()) {
        let (upgraded, new) = (old_store(seed), new_store(seed));
        for store in [&upgraded, &new] {
            store.commit(&writes, Durability::NoSync).unwrap();
        }
        pass(&upgraded, LATER_S);
        prop_assert_eq!(expiring_values(&upgraded), expiring_values(&new));
        hashes(&upgraded, LATER_S);
        upgraded.enable_stubs();
        verify(&upgraded);
        prop_assert_eq!(hashes(&upgraded, LATER_S), hashes(&new, LATER_S));
    }
}

#[test]
fn replicas_differ_if_only_the_values_of_expiring_cells_differ() {
    let hashes_with = |byte: u8| {
        let (store, (token, key)) = (new_store(1), partition_of(0));
        let expiry = Some(Expiry { ttl_s: 1, expires_at_s: LATER_S });
        let content = CellContent::Live { value: vec![byte; VALUE_BYTES].into(), expiry };
        let cells = vec![Cell { path: None, timestamp_us: 1, content }];
        let row = Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() };
        let rows = vec![(clustering(0), row)];
        let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
        store.commit(&[Mutation { table: TABLE, issue_stamp: 0, partition }], Durability::NoSync).unwrap();
        hashes(&store, NOW_S)
    };
    let (one, other) = (hashes_with(1), hashes_with(2));
    assert_ne!(one.first(), other.first(), "the digests of reads");
    assert_ne!(one.last(), other.last(), "the Merkle trees");
}
