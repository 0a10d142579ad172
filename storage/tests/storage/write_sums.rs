//! The second step of a move reads only the keys whose writes the new replica may have missed.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use starling_model::format::wire::Reader;
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::{Marker, Mutation, Partition, Row};
use starling_storage::store::Store;
use starling_storage::store::stream::{StreamBatch, StreamPosition};
use starling_storage::store::write_sums::WriteSums;

use crate::common::{TABLE, clustering, read_all};
use crate::suite::open;

const ALL: (Token, Token) = (Token::MIN, Token::MAX);

/// A source and a new replica, whose copy of an empty table has begun, and the new replica's engine.
fn begin_copy() -> ([Store; 2], Arc<MemoryEngine>) {
    let engines = [(); 2].map(|()| Arc::new(MemoryEngine::new(MemorySettings::default())));
    let stores = engines.clone().map(|engine| open(&(engine as _)));
    stores[1].range_transfers().sum_received_writes(TABLE, ALL);
    stores[0].range_transfers().track_changes(TABLE, ALL);
    (stores, engines[1].clone())
}

fn rows(keys: Range<u32>, timestamp_us: i64) -> Vec<Mutation> {
    let row = Row { marker: Some(Marker { timestamp_us, expiry: None }), ..Row::default() };
    let partition = |key: Bytes| Partition {
        rows: vec![(clustering(1), row.clone())],
        ..Partition::empty(Token::from_key(&key), key)
    };
    let keys = keys.map(|key| Bytes::copy_from_slice(&key.to_be_bytes()));
    keys.map(|key| Mutation { table: TABLE, issue_stamp: 0, partition: partition(key) }).collect()
}

fn write(store: &Store, mutations: &[Mutation]) {
    assert!(store.commit(mutations, Durability::NoSync).expect("commits").refused.is_empty());
}

/// Transfers the changes. Returns the number of keys that both sides have read.
fn transfer_changes([source, replica]: &[Store; 2]) -> usize {
    let (from, to) = (source.range_transfers(), replica.range_transfers());
    let sums = to.received_sums(TABLE, ALL).map_or_default(|sums| sums.encode());
    let (mut at, mut batch, mut compared) = (StreamPosition::default(), StreamBatch::new(TABLE), 0);
    while !at.is_end() {
        let (sums, after) =
            WriteSums::decode_with_position(&[&sums[..], &at.encode()].concat().into()).expect("decodes");
        assert_eq!(after, at);
        let block = from.changed_block(TABLE, ALL, (&after, sums.as_ref()), 2_000).expect("streams");
        let mut digests = Reader::borrowing(&block.entries[1..block.entries.len() - 8]);
        compared += std::iter::from_fn(|| digests.slice().and_then(|_| digests.slice()).ok()).count();
        let mut lacking = to.lacking_keys(TABLE, ALL, &block).expect("compares");
        while !lacking.is_empty() {
            let values = from.lacking_values(TABLE, ALL, &lacking, 2_000).expect("streams");
            batch.add(ALL, &values).expect("is whole");
            lacking.remove_up_to(&values.next);
        }
        at = block.next;
    }
    to.ingest_stream(vec![to.stage_stream(batch).expect("stages")], &[]).expect("ingests");
    compared
}

fn are_equal([source, replica]: &[Store; 2]) -> bool {
    source.read(&read_all()) == replica.read(&read_all())
}

#[test]
fn only_the_keys_near_a_missed_write_are_read() {
    let (stores, _) = begin_copy();
    stores.iter().for_each(|store| write(store, &rows(0..20_000, 1)));
    assert_eq!(transfer_changes(&stores), 0);
    // Missed writes to known and to new keys, a write that only the new replica has, and one that it has twice.
    write(&stores[0], &rows(19_990..20_010, 2));
    write(&stores[1], &rows(0..1, 0));
    write(&stores[1], &rows(1..2, 1));
    let compared = transfer_changes(&stores);
    assert!((22..400).contains(&compared), "{compared} keys");
    assert!(are_equal(&stores));
}

#[test]
fn a_new_replica_without_sums_compares_all_changed_keys() {
    let (stores, _) = begin_copy();
    stores.iter().for_each(|store| write(store, &rows(0..5_000, 1)));
    stores[1].range_transfers().forget_received_sums(|_, _, _| false);
    assert_eq!(transfer_changes(&stores), 5_000);
}

#[test]
fn a_write_that_the_new_replica_could_not_store_is_sent() {
    let (stores, engine) = begin_copy();
    stores.iter().for_each(|store| write(store, &rows(0..10, 1)));
    write(&stores[0], &rows(10..11, 1));
    engine.set_full(true);
    assert!(stores[1].commit(&rows(10..11, 1), Durability::NoSync).is_err());
    engine.set_full(false);
    transfer_changes(&stores);
    assert!(are_equal(&stores));
}

#[test]
fn malformed_sums_are_refused() {
    for bytes in [&[][..], &[0xFE], &[0xFE, 0], &[0xFE, 1, 0x80, 0x10, 1, 0], &[0xFE, 9, 1, 1]] {
        assert!(WriteSums::decode_with_position(&Bytes::copy_from_slice(bytes)).is_err(), "{bytes:?}");
    }
}
