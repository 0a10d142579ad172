//! A response whose rows stay encoded equals the response with decoded rows: in its rows, its limits, its bytes and its digests.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_storage::canonical::digest_in;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::live::{LiveRow, is_live};
use starling_storage::merge::merge_partition;
use starling_storage::model::*;
use starling_storage::packed::{PackedRead, RowView};
use starling_storage::store::{ReadMode, Store, StoreSettings, read_partitions};
use starling_storage::stub::HashForm;

use super::common::{self, NOW_S, TABLE, clustering, read_all, restamp};

fn store_of(mutations: &[Mutation]) -> Store {
    let store = Store::open(Arc::new(MemoryEngine::new(MemorySettings::default())), StoreSettings::default()).unwrap();
    assert!(store.commit(mutations, Durability::NoSync).unwrap().refused.is_empty());
    store
}

/// The partitions of these mutations, merged without the store's merge operator.
fn merged(mutations: &[Mutation]) -> Vec<Partition> {
    let mut partitions: Vec<Partition> = Vec::new();
    for Mutation { partition, .. } in mutations {
        match partitions.iter_mut().find(|known| known.key == partition.key) {
            Some(known) => merge_partition(known, partition.clone()),
            None => partitions.push(partition.clone()),
        }
    }
    partitions
}

/// A mutation whose values may be long enough to be hashed as stubs, or to get memory of their own.
fn mutation() -> impl Strategy<Value = Mutation> {
    (common::mutation(), prop_oneof![Just(1), Just(12), Just(5_000)]).prop_map(|(mut mutation, times)| {
        let columns = mutation.partition.rows.iter_mut().flat_map(|(_, row)| &mut row.columns);
        for cell in columns.flat_map(|column| &mut column.cells) {
            if let CellContent::Live { value, .. } = &mut cell.content {
                *value = value.repeat(times).into();
            }
        }
        mutation
    })
}

fn command() -> impl Strategy<Value = ReadCommand> {
    let limit = |below: u32| prop_oneof![Just(u32::MAX), 1..below];
    let limits = (limit(6), limit(4), limit(300));
    (0..4u8, any::<bool>(), any::<bool>(), 0..3u32, -1..3i64, limits).prop_map(
        |(partition, reversed, by_key, gc_grace_s, later_s, (row_limit, per_partition_limit, size_limit_bytes))| {
            let (token, key) = common::partition_of(partition);
            let target = if partition < 3 { ReadTarget::Partition { token, key } } else { read_all().target };
            let slices = if by_key { [1, 2, 5].map(|row| Slice::of_row(clustering(row))).into() } else { Vec::new() };
            let now_s = NOW_S + later_s;
            ReadCommand {
                target,
                slices,
                reversed,
                gc_grace_s,
                now_s,
                row_limit,
                per_partition_limit,
                size_limit_bytes,
                ..read_all()
            }
        },
    )
}

/// A row with the live cells that a view shows.
fn live_cells(view: RowView<'_>, now_s: i64) -> Row {
    let (mut row, mut columns) = (Row::default(), view.columns(now_s));
    while let Some(column) = columns.next_column() {
        let cells = std::iter::from_fn(|| columns.next_live_cell()).map(|cell| view.share(cell)).collect();
        row.columns.push(ColumnData { column, deletion: None, cells });
    }
    row
}

fn assert_same(packed: &PackedRead, expected: &ReadResult, now_s: i64) {
    assert_eq!(packed.encode(), expected.encode());
    for form in [HashForm::Values, HashForm::Stubs] {
        assert_eq!(packed.digest(form), digest_in(form, expected, DeadRows::default()), "{form:?}");
    }
    assert_eq!(packed.clone().into_result(), *expected);
    let rows: Vec<&(Bytes, Row)> = expected.partitions.iter().flat_map(|partition| &partition.rows).collect();
    assert_eq!(packed.rows.len(), rows.len());
    for (view, (clustering, row)) in packed.rows.iter().zip(rows) {
        assert_eq!((view.clustering(), view.is_alive(now_s)), (&clustering[..], is_live(row, now_s)));
        let shown = live_cells(view, now_s);
        let [shown, row] = [&shown, row].map(|row| LiveRow::new(&[], row, now_s).cells().collect::<Vec<_>>());
        assert_eq!(shown, row);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn packed_and_decoded_responses_are_equal(mutations in vec(mutation(), 0..8), command in command()) {
        let expected = read_partitions(&command, &merged(&mutations));
        let packed = store_of(&mutations).read_packed(&command, ReadMode::default()).unwrap().unwrap();
        assert_same(&packed, &expected, command.now_s);
        assert_same(&PackedRead::decode(&packed.encode(), DeadRows::default()).unwrap(), &expected, command.now_s);
    }

    /// The merge operator does not decode a fragment that a later one overwrites entirely.
    #[test]
    fn a_row_that_is_written_again_merges_as_any_other(first in mutation(), shifts in vec(vec(-1..3i64, 8), 1..3)) {
        let again = |shifts: &Vec<i64>| {
            let mut mutation = first.clone();
            restamp(&mut mutation, |timestamp_us| timestamp_us + shifts[timestamp_us as usize]);
            mutation
        };
        let mutations: Vec<Mutation> = [first.clone()].into_iter().chain(shifts.iter().map(again)).collect();
        assert_eq!(store_of(&mutations).read(&read_all()).unwrap(), read_partitions(&read_all(), &merged(&mutations)));
    }

    #[test]
    fn both_decoders_refuse_the_same_damage(mutations in vec(common::mutation(), 1..5), at: prop::sample::Index, byte: u8) {
        let mut bytes = store_of(&mutations).read(&read_all()).unwrap().encode().to_vec();
        *at.get_mut(&mut bytes) = byte;
        let bytes = Bytes::from(bytes);
        // The errors can differ, because the decoders make their checks in a different order.
        let packed = PackedRead::decode(&bytes, DeadRows::default()).map(PackedRead::into_result);
        assert_eq!(packed.ok(), ReadResult::decode(&bytes).ok());
    }
}

#[test]
fn a_large_value_is_folded_later_than_a_small_one() {
    let threshold = i64::from(StoreSettings::default().fold_threshold);
    for (value_bytes, fragments, folded) in [(100, threshold, 1), (10_000, threshold, 0), (10_000, 8 * threshold, 1)] {
        let write = |timestamp_us| {
            let content = CellContent::Live { value: vec![7; value_bytes].into(), expiry: None };
            let cells = vec![Cell { path: None, timestamp_us, content }];
            let row =
                Row { columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }], ..Row::default() };
            let (token, key) = common::partition_of(0);
            let partition = Partition { rows: vec![(clustering(0), row)], ..Partition::empty(token, key) };
            Mutation { table: TABLE, issue_stamp: 0, partition }
        };
        let store = store_of(&(0..fragments).map(write).collect::<Vec<_>>());
        store.read(&read_all()).unwrap();
        assert_eq!(store.fold_pending(0, 10).unwrap(), folded, "{fragments} writes of {value_bytes} bytes");
    }
}
