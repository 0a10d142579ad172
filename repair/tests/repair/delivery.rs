//! Delivery of hints: in order, complete, and at a limited rate, whatever the replica responds.
#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use proptest::prelude::*;
use starling_repair::delivery::{DeliveredHints, DeliveryOutcome, DeliverySettings, HintDelivery};
use starling_storage::hints::StoredHint;

const SETTINGS: DeliverySettings = DeliverySettings {
    bytes_per_s_max: 10_000_000,
    under_way_max: 256,
    held_bytes_max: 1 << 20,
    timeout_us: 2_000_000,
};
const MINUTE_US: u64 = 60_000_000;

fn hints(from: u64, count: usize, to: u64) -> Vec<StoredHint> {
    let hint = |number| StoredHint { number, created_ms: 1, mutation: Bytes::from(vec![0; 967]) };
    (from..to).take(count).map(hint).collect()
}

fn take(delivery: &mut HintDelivery) -> Option<DeliveredHints> {
    let finished = delivery.finished()?;
    delivery.forget(finished);
    Some(finished)
}

fn total_bytes(count: u64) -> u64 {
    hints(0, 1, 1)[0].size_bytes() * count
}

/// Delivers `count` hints, with responses after `delay_us`. Returns the time it took, in microseconds.
fn deliver_all(count: u64, away_us: u64, delay_us: u64) -> u64 {
    let mut delivery = HintDelivery::new(SETTINGS, 0, total_bytes(count), away_us);
    let (mut now_us, mut left, mut open) = (0, count, Vec::new());
    while left > 0 {
        now_us += 10_000;
        if let Some((from, room)) = delivery.to_read() {
            delivery.add(hints(from, room, count));
        }
        open.extend(delivery.to_send(now_us).into_iter().map(|hint| (now_us + delay_us, hint.number)));
        for (_, number) in open.extract_if(.., |(at_us, _)| *at_us <= now_us) {
            delivery.ended(now_us, number, DeliveryOutcome::Done);
        }
        left -= take(&mut delivery).map_or(0, |finished| finished.count);
        assert!(delivery.under_way() <= SETTINGS.under_way_max);
        assert!(now_us < 100 * MINUTE_US, "it does not end: {left} left");
    }
    now_us
}

#[test]
fn delivery_takes_two_thirds_of_the_downtime() {
    // 100,000 hints of 1 kB in one minute: 2.5 MB per second.
    let took_us = deliver_all(100_000, MINUTE_US, 1_000);
    assert!((MINUTE_US * 60 / 100..MINUTE_US * 75 / 100).contains(&took_us), "{took_us}");
    let short_us = deliver_all(10, 50 * MINUTE_US, 1_000);
    assert!(short_us < 1_000_000, "a few go at once: {short_us}");
}

#[test]
fn a_busy_replica_catches_up_in_less_time_than_it_was_down() {
    let took_us = deliver_all(100_000, MINUTE_US, 50_000);
    assert!(took_us < MINUTE_US * 75 / 100, "{took_us}");
}

#[test]
fn a_very_slow_replica_gets_a_lower_rate() {
    let quick_us = deliver_all(10_000, MINUTE_US / 6, 1_000);
    let slow_us = deliver_all(10_000, MINUTE_US / 6, 1_000_000);
    assert!(slow_us > 3 * quick_us, "{slow_us}, {quick_us}");
}

#[test]
fn a_large_hint_is_paid_for_at_the_present_limit() {
    let mut delivery = HintDelivery::new(DeliverySettings { bytes_per_s_max: 1_000, ..SETTINGS }, 0, 0, 1);
    let large = |number| StoredHint { number, created_ms: 1, mutation: Bytes::from(vec![0; 100_000]) };
    delivery.add(vec![large(0), large(1)]);
    assert_eq!(delivery.to_send(0).len(), 1);
    delivery.ended(1_000, 0, DeliveryOutcome::Done);
    assert_eq!(delivery.to_send(MINUTE_US).len(), 0, "the first hint takes 100 s at this rate");
    delivery.set_rate_limit(10_000);
    assert_eq!(delivery.to_send(MINUTE_US).len(), 1);
}

#[test]
fn refused_and_timed_out_hints_are_sent_again() {
    let mut delivery = HintDelivery::new(SETTINGS, 0, 0, 1);
    delivery.add(hints(0, 2, 2));
    let sent =
        |delivery: &mut HintDelivery, at_us| delivery.to_send(at_us).iter().map(|hint| hint.number).collect::<Vec<_>>();
    assert_eq!(sent(&mut delivery, 50_000), [0, 1]);
    delivery.ended(60_000, 0, DeliveryOutcome::Refused);
    assert_eq!(sent(&mut delivery, 60_001), [0; 0], "not at once");
    assert_eq!(sent(&mut delivery, 200_000), [0]);
    delivery.ended(210_000, 0, DeliveryOutcome::Done);
    delivery.ended(210_000, 0, DeliveryOutcome::Done);
    assert_eq!(take(&mut delivery), None, "not each by itself");
    assert_eq!(sent(&mut delivery, 2_040_000), [0; 0]);
    assert_eq!(sent(&mut delivery, 2_060_000), [1], "silence");
    delivery.ended(2_070_000, 1, DeliveryOutcome::Done);
    assert_eq!(take(&mut delivery).map(|finished| (finished.before, finished.size_bytes)), Some((2, total_bytes(2))));
    assert_eq!((take(&mut delivery), delivery.under_way()), (None, 0));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(500) })]

    /// Whatever the responses and their order, only delivered hints are removed.
    #[test]
    fn only_delivered_hints_are_removed(events in prop::collection::vec((0u8..4, 0u64..64), 0..400)) {
        let mut delivery = HintDelivery::new(SETTINGS, 0, total_bytes(64), 1_000_000);
        let (mut now_us, mut arrived, mut forgotten) = (0, std::collections::BTreeSet::new(), 0);
        for (kind, number) in events {
            now_us += 20_000;
            if let Some((from, room)) = delivery.to_read() {
                delivery.add(hints(from, room, 64));
            }
            match kind {
                0 => drop(delivery.to_send(now_us)),
                1 => delivery.ended(now_us, number, DeliveryOutcome::Refused),
                _ => {
                    delivery.ended(now_us, number, DeliveryOutcome::Done);
                    arrived.insert(number);
                }
            }
            if let Some(finished) = take(&mut delivery) {
                prop_assert_eq!(finished.before - finished.count, forgotten);
                forgotten = finished.before;
                prop_assert!((0..forgotten).all(|number| arrived.contains(&number)));
            }
        }
    }
}
