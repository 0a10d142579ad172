//! Replicas that disagree list their dead rows only if those differ.

use starling_coordinate::{Order, ReplicaResponse, Work};
use starling_ring::ConsistencyLevel::Quorum;
use starling_storage::canonical::digest_live;
use starling_storage::model::{DeadRows, LiveRead};

use crate::layout::Layout;
use crate::reads::{Reading, holding, one_partition, repair_of, version_in};

fn queue(version: i64, dead_sum: u128) -> LiveRead {
    LiveRead { result: holding(version), dead_rows: DeadRows { count: 5_000, sum: dead_sum } }
}

/// A read whose second replica lacks a write, and has dead rows with this sum. The first replica's sum is 7.
fn after_the_live_rows(dead_sum: u128) -> Reading {
    let mut reading = Reading::start(&Layout::new(&[3]), Quorum, 0, one_partition()).unwrap();
    let [first, second] = reading.asked()[..] else { panic!("a quorum has two replicas") };
    let (leg, _) = (reading.take(first).leg, reading.take(second));
    let digest = || ReplicaResponse::Digest(digest_live(&queue(1, dead_sum)));
    assert!(reading.tell(1, leg, first, ReplicaResponse::LiveData(queue(2, 7))).is_none());
    // The network repeats the digest.
    assert!(reading.tell(1, leg, second, digest()).is_none() && reading.tell(2, leg, second, digest()).is_none());
    assert_eq!(reading.asked(), [second]);
    let Order { leg, work, .. } = reading.take(second);
    assert!(matches!(work, Work::Read { digest_only: false, live_only: true, .. }));
    assert!(reading.tell(3, leg, second, ReplicaResponse::LiveData(queue(1, dead_sum))).is_none());
    reading
}

#[test]
fn equal_dead_rows_stay_unlisted_and_the_live_rows_are_repaired() {
    let mut reading = after_the_live_rows(7);
    let [lagging] = reading.asked()[..] else { panic!("one replica lacks the write") };
    assert_eq!(version_in(std::slice::from_ref(&repair_of(&reading.orders[0]).partition)), 2);
    let result = reading.answer(4, lagging, &holding(1)).unwrap().unwrap();
    assert_eq!((version_in(&result.partitions), reading.read.unlisted_rows), (2, 5_000));
}

#[test]
fn different_dead_rows_are_listed_by_both_replicas() {
    let orders = after_the_live_rows(8).orders;
    assert_eq!(orders.len(), 2);
    assert!(orders.iter().all(|order| matches!(order.work, Work::Read { digest_only: false, live_only: false, .. })));
}
