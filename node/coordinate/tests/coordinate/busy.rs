//! Speculative reads while replicas are slow because they have too much to do.

use starling_catalog::schema::SpeculativeRetry;
use starling_coordinate::Instant;
use starling_ring::ConsistencyLevel;

use crate::layout::{Layout, host};
use crate::reads::{Reading, holding, one_partition};

/// When the spare is asked, in milliseconds. Replica 1 never answers this read, and others until `silent_from_ms`; `latencies_ms` are
/// its own and the spare's.
fn spare_asked_at_ms(policy: SpeculativeRetry, latencies_ms: [u64; 2], silent_from_ms: u64) -> Option<u64> {
    let mut reading = Reading::start(&Layout::new(&[3]), ConsistencyLevel::Quorum, 0, one_partition()).unwrap();
    reading.read.follow(policy, Instant { us: 0 }, &mut reading.orders);
    assert_eq!(reading.answer(0, 0, &holding(9)), None);
    (0..1_000).find(|&now_ms| {
        if now_ms < silent_from_ms {
            reading.latencies.record_at(host(1), latencies_ms[0] * 1_000, now_ms * 1_000);
        }
        reading.latencies.record_at(host(2), latencies_ms[1] * 1_000, now_ms * 1_000);
        assert_eq!(reading.time(now_ms), None);
        reading.asked().contains(&2)
    })
}

#[test]
fn a_read_waits_for_a_busy_replica_but_not_for_one_that_hangs() {
    let usual = SpeculativeRetry::default();
    for (policy, latencies_ms, silent_from_ms, expected_ms, why) in [
        (usual, [900, 700], u64::MAX, None, "all are busy"),
        (usual, [900, 700], 100, Some(630), "it has stopped answering"),
        (usual, [200, 200], u64::MAX, Some(430), "later reads have been answered"),
        (usual, [900, 2], u64::MAX, Some(30), "the spare has time"),
        (usual, [50, 50], u64::MAX, Some(30), "nobody is busy"),
        (SpeculativeRetry::Fixed(20.0), [900, 700], u64::MAX, Some(20), "the table says when"),
    ] {
        assert_eq!(spare_asked_at_ms(policy, latencies_ms, silent_from_ms), expected_ms, "{why}");
    }
}

#[test]
fn an_answer_to_another_read_shows_that_a_replica_does_not_hang() {
    let start = || Reading::start(&Layout::new(&[3]), ConsistencyLevel::Quorum, 0, one_partition()).unwrap();
    let mut other = start();
    other.latencies.record(host(2), 700_000);
    assert_eq!(other.answer(700, 1, &holding(9)), None);
    let mut reading = Reading { latencies: other.latencies, ..start() };
    assert_eq!(reading.answer(700, 0, &holding(9)), None);
    assert_eq!(reading.time(800), None);
    assert_eq!(reading.asked(), [1]);
}

#[test]
fn a_read_goes_round_a_silent_replica_although_the_budget_is_used_up() {
    let mut reading = Reading::start(&Layout::new(&[3]), ConsistencyLevel::One, 0, one_partition()).unwrap();
    while reading.latencies.may_speculate() {}
    assert_eq!((0..1_000).find(|&now_ms| reading.time(now_ms).is_none() && reading.asked().len() == 2), Some(510));
}

#[test]
fn a_read_that_no_spare_can_help_takes_nothing_from_the_budget() {
    let mut reading = Reading::start(&Layout::new(&[3, 1]), ConsistencyLevel::EachQuorum, 0, one_partition()).unwrap();
    (0..2).for_each(|replica| assert_eq!(reading.answer(0, replica, &holding(9)), None));
    (0..400).for_each(|now_ms| assert_eq!(reading.time(now_ms), None));
    assert!((0..1_000).all(|_| reading.latencies.may_speculate()));
}
