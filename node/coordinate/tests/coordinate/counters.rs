//! Shards of counters: adding, deleting, folding and restoring.

use bytes::Bytes;
use starling_coordinate::counter::{Folding, Increments, combine_shards, leader_shard};
use starling_ring::{HostId, Token};
use starling_storage::canonical::canonical;
use starling_storage::live::live_rows;
use starling_storage::merge::merge_partition;
use starling_storage::model::{Cell, CellContent, ColumnData, ColumnId, Deletion, Partition, Row};
use uuid::Uuid;

const COLUMN: ColumnId = ColumnId(1);

fn empty() -> Partition {
    Partition::empty(Token(1), Bytes::from_static(b"k"))
}

fn with_row(row: Row) -> Partition {
    Partition { rows: vec![(Bytes::new(), row)], ..empty() }
}

fn update(delta: i64, timestamp_us: i64) -> Partition {
    let content = CellContent::Live { value: Bytes::copy_from_slice(&delta.to_be_bytes()), expiry: None };
    let cells = vec![Cell { path: Some(Bytes::new()), timestamp_us, content }];
    with_row(Row { columns: vec![ColumnData { column: COLUMN, deletion: None, cells }], ..Row::default() })
}

/// The totals that a leader writes for one update, given its stored partition.
fn lead(has: &Partition, (epoch, leader): (u64, u128), delta: i64, timestamp_us: i64, folds: bool) -> Partition {
    let mut increments = Increments::new(has);
    increments.add(update(delta, timestamp_us));
    let shard = leader_shard(epoch, HostId(Uuid::from_u128(leader)));
    increments.apply(Some(has.clone()), &shard, timestamp_us, folds.then_some(Folding { epoch, now_s: 1 })).0
}

fn merged(parts: &[&Partition]) -> Partition {
    let mut all = empty();
    parts.iter().for_each(|part| merge_partition(&mut all, (*part).clone()));
    canonical(all, 0, u32::MAX)
}

/// The counter's value, and its number of live shards.
fn value(partition: &Partition) -> (i64, usize) {
    let cells = live_rows(partition, 0).flat_map(|row| row.cells_of(COLUMN));
    let totals: Vec<i64> = cells.map(|cell| i64::from_be_bytes(cell.value[..].try_into().expect("8 bytes"))).collect();
    (totals.iter().fold(0, |sum, total| total.wrapping_add(sum)), totals.len())
}

#[test]
fn totals_merge_in_any_order_and_any_number_of_times() {
    let first = lead(&empty(), (1, 1), 5, 10, false);
    let second = lead(&first, (1, 1), i64::MAX, 20, false);
    let other = lead(&empty(), (1, 2), -7, 15, false);
    assert_eq!(value(&merged(&[&second, &other, &first, &second])), (i64::MAX - 2, 2));
}

#[test]
fn two_leaders_may_fold_at_once() {
    let old = merged(&[&lead(&empty(), (1, 1), 5, 10, false), &lead(&empty(), (1, 2), 7, 11, false)]);
    let (one, two) = (lead(&old, (2, 1), 100, 20, true), lead(&old, (2, 3), 1_000, 21, true));
    assert_eq!(value(&merged(&[&old, &one])), (112, 2));
    let both = merged(&[&old, &one, &two]);
    assert_eq!(value(&both), (1_112, 3));
    let later = lead(&both, (3, 1), 1, 30, true);
    assert_eq!(value(&merged(&[&old, &later, &one, &two])), (1_113, 2));
}

#[test]
fn folding_does_not_undo_a_deletion_that_the_leader_lacks() {
    let old = lead(&empty(), (1, 1), 5, 10, false);
    let deletion = Deletion { timestamp_us: 15, local_deletion_time_s: 1, issue_stamp: 15 };
    let deleted = with_row(Row { deletion: Some(deletion), ..Row::default() });
    assert_eq!(value(&merged(&[&old, &deleted, &lead(&old, (2, 1), 1, 20, true)])), (1, 1));
}

#[test]
fn a_restored_counter_does_not_collide_with_new_leaders() {
    let mut restored = merged(&[&lead(&empty(), (1, 1), 5, 10, false), &lead(&empty(), (1, 2), 7, 11, false)]);
    combine_shards(&mut restored);
    assert_eq!(value(&merged(&[&restored, &lead(&empty(), (1, 1), 1, 20, false)])), (13, 2));
}
