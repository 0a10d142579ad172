//! Time windows, blocks that are stored by column, and the early purge of expired cells.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

#[cfg(feature = "rocksdb")]
mod damage;
#[cfg(feature = "rocksdb")]
mod files;
#[cfg(feature = "rocksdb")]
mod habits;
#[cfg(feature = "rocksdb")]
mod lengths;
mod model;
#[cfg(feature = "rocksdb")]
mod restoring;
#[cfg(feature = "rocksdb")]
mod shadowed;
#[cfg(feature = "rocksdb")]
mod splicing;

use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::engine::Engine;
use starling_storage::key::{KeyComponent, compose};
use starling_storage::model::{Cell, CellContent, ColumnData, ColumnId, Expiry, Marker, Mutation, Partition, Row};
use starling_storage::store::{PurgePass, PurgeRules, Store, StoreSettings};
use starling_storage::table_options::StorageOptions;

use crate::common::TABLE;

const START_S: i64 = 1_800_000_000;
const GRACE_S: u32 = 10;
const TTL_S: u32 = 60;

fn options(window_s: Option<u32>) -> StorageOptions {
    let mut options = StorageOptions::default();
    (options.grace_s, options.window_s, options.blocks.has_clustering) = (Some(GRACE_S), window_s, true);
    options
}

fn open(engine: Arc<dyn Engine>, options: StorageOptions) -> Store {
    let store = Store::open(engine, StoreSettings { row_cache_bytes: 1 << 20, ..StoreSettings::default() }).unwrap();
    store.set_storage_options([(TABLE, options)].into());
    store
}

fn clustering(at_ms: i64, reversed: bool) -> Bytes {
    compose(&[KeyComponent { bytes: &(at_ms ^ i64::MIN).to_be_bytes(), fixed_length: Some(8), reversed }]).into()
}

fn row(timestamp_us: i64, ttl_s: u32, column: u32) -> Row {
    let expiry = (ttl_s > 0).then_some(Expiry { ttl_s, expires_at_s: timestamp_us / 1_000_000 + i64::from(ttl_s) });
    let content = CellContent::Live { value: (timestamp_us % 13).to_be_bytes().to_vec().into(), expiry };
    let columns = vec![ColumnData {
        column: ColumnId(column),
        deletion: None,
        cells: vec![Cell { path: None, timestamp_us, content }],
    }];
    Row { marker: Some(Marker { timestamp_us, expiry }), deletion: None, columns }
}

fn mutation(sensor: u8, rows: Vec<(Bytes, Row)>) -> Mutation {
    Mutation {
        table: TABLE,
        issue_stamp: 1,
        partition: Partition { rows, ..Partition::empty(Token(sensor.into()), vec![sensor].into()) },
    }
}

fn begin_purge(store: &Store, now_s: i64) -> PurgePass {
    let purge_before_s = now_s - i64::from(GRACE_S);
    let rules = PurgeRules {
        table: TABLE,
        purge_before_s,
        stub_before_s: now_s,
        now_s,
        gc_grace_s: GRACE_S,
        may_be_downgraded: false,
    };
    store.purger().begin_purge(rules).unwrap()
}

/// Returns the number of visited partitions.
fn purge(store: &Store, now_s: i64) -> usize {
    let mut pass = begin_purge(store, now_s);
    std::iter::from_fn(|| (!pass.is_done()).then(|| store.purger().purge_some(&mut pass, i64::MAX).unwrap().partitions))
        .sum()
}
