//! Tests of the schedule.

use starling_storage::model::TableId;
use uuid::Uuid;

use super::*;

const SETTINGS: ScheduleSettings = ScheduleSettings { interval_us: 1_000, retry_us: 10 };

fn pair(table: u32, peer: u128) -> Pair {
    Pair { table: TableRef { id: TableId(table), incarnation: 1 }, peer: HostId(Uuid::from_u128(peer)) }
}

#[test]
fn pairs_take_turns_and_requests_come_first() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    let pairs = [pair(1, 1), pair(1, 2), pair(2, 1)];
    schedule.set_pairs(5_000, &pairs, |pair| (pair.table.id.0 == 1).then_some(400));
    assert_eq!(schedule.next(5_000, |_, _| true), Some((pairs[2], 5_000)), "this pair has never been in sync");
    schedule.ended(5_000, pairs[2], 5_000, ComparisonOutcome::Equal);
    assert_eq!(schedule.next(5_000, |_, _| true), None);
    assert_eq!(schedule.next(5_600, |_, _| true).map(|(pair, _)| pair), Some(pairs[0]));
    assert_eq!(schedule.next(5_600, |pair, _| pair.peer != pairs[0].peer).map(|(pair, _)| pair), Some(pairs[1]));
    schedule.request(5_100, 5_100, |pair| *pair == pairs[2]);
    assert_eq!(schedule.next(5_100, |_, _| true), Some((pairs[2], 5_100)));
    schedule.request(5_101, 5_101, |pair| *pair == pairs[2]);
    schedule.ended(5_102, pairs[2], 5_100, ComparisonOutcome::Equal);
    assert_eq!(schedule.next(5_102, |_, _| true), Some((pairs[2], 5_102)), "requested during the session");
    schedule.ended(5_102, pairs[2], 5_102, ComparisonOutcome::Equal);
    schedule.bring_forward(5_600, 10, |pair| *pair == pairs[2]);
    assert_eq!(schedule.next(5_699, |pair, _| *pair == pairs[2]), None);
    assert_eq!(schedule.next(5_700, |pair, _| *pair == pairs[2]), Some((pairs[2], 5_700)), "brought forward");
    schedule.bring_forward(5_710, 10, |pair| *pair == pairs[2]);
    schedule.ended(5_720, pairs[2], 5_700, ComparisonOutcome::Equal);
    assert_eq!(
        schedule.next(5_810, |pair, _| *pair == pairs[2]),
        Some((pairs[2], 5_810)),
        "brought forward mid-session"
    );
    schedule.set_pairs(5_100, &pairs[..1], |_| None);
    assert_eq!(schedule.count(5_700, |_| true), (1, 1), "removed pairs are not scheduled");
}

#[test]
fn a_repeated_request_is_not_executed_twice() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    let pairs = [pair(1, 1), pair(2, 1)];
    schedule.set_pairs(0, &pairs, |_| None);
    schedule.request(100, 100, |_| true);
    schedule.ended(150, pairs[0], 100, ComparisonOutcome::Equal);
    schedule.ended(150, pairs[1], 100, ComparisonOutcome::NotReady);
    schedule.request_again(155, 103, 5, |_| true);
    assert_eq!(schedule.next(155, |_, _| true), Some((pairs[1], 100)), "due at once, as of the first request");
    assert_eq!(schedule.next(155, |_, due_us| due_us < 55), None, "the wait counts from the first request");
    schedule.ended(160, pairs[1], 100, ComparisonOutcome::Equal);
    assert_eq!(schedule.count(1_000, |_| true), (2, 0));
    schedule.request_again(1_000, 106, 5, |_| true);
    assert_eq!(schedule.count(1_000, |_| true), (2, 2), "the first request was lost");
    pairs.iter().for_each(|pair| schedule.ended(1_000, *pair, 1_000, ComparisonOutcome::Equal));
    // Any other failure may be caused by later writes, so the retry covers those writes too.
    schedule.ended(2_000, pairs[1], 1_500, ComparisonOutcome::Failed);
    assert_eq!(schedule.next(2_010, |pair, _| *pair == pairs[1]), Some((pairs[1], 2_010)));
}

/// A replica comes back and is repaired at time 100. A request at time 103 is lost, and its repetition looks like a
/// repetition of the request at 100.
#[test]
fn session_from_just_before_a_request_does_not_fulfil_it() {
    let (mut schedule, pair) = (ComparisonSchedule::new(SETTINGS), pair(1, 1));
    schedule.set_pairs(100, &[pair], |_| None);
    schedule.request(100, 100, |_| true);
    schedule.ended(110, pair, 100, ComparisonOutcome::NotReady);
    schedule.request_unless_awaited(120, 103, pair);
    assert_eq!(schedule.next(120, |_, _| true), Some((pair, 100)), "hashing does not restart");
    schedule.ended(130, pair, 100, ComparisonOutcome::Equal);
    schedule.request_unless_awaited(140, 103, pair);
    assert_eq!(schedule.next(140, |_, _| true), Some((pair, 140)));
    schedule.ended(150, pair, 140, ComparisonOutcome::Equal);
    schedule.request_unless_awaited(160, 104, pair);
    assert_eq!(schedule.next(160, |_, _| true), None, "one session is enough");
}

/// After a restart all pairs are due at once. The same pair must not come last every time.
#[test]
fn pair_with_the_oldest_session_comes_first() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    let pairs = [pair(1, 1), pair(2, 1), pair(3, 1)];
    schedule.set_pairs(50, &pairs, |pair| [Some(100), None, Some(900)][pair.table.id.0 as usize - 1]);
    schedule.request(50, 50, |_| true);
    let order: Vec<u32> = (0..3)
        .filter_map(|_| {
            let (pair, since_us) = schedule.next(50, |_, _| true)?;
            schedule.ended(50, pair, since_us, ComparisonOutcome::Equal);
            Some(pair.table.id.0)
        })
        .collect();
    assert_eq!(order, [2, 3, 1]);
}

#[test]
fn requested_session_is_retried_early_unless_it_has_failed() {
    use ComparisonOutcome::{Failed, NotReady, Outdated};
    for (outcome, pause_us) in [(Outdated, 10), (NotReady, 10), (Failed, 160)] {
        let mut schedule = ComparisonSchedule::new(ScheduleSettings { retry_us: 160, ..SETTINGS });
        schedule.set_pairs(0, &[pair(1, 1)], |_| None);
        schedule.request(100, 100, |_| true);
        schedule.ended(200, pair(1, 1), 100, outcome);
        let next_us = (200..).find(|at_us| schedule.next(*at_us, |_, _| true).is_some());
        assert_eq!(next_us, Some(200 + pause_us), "{outcome:?}");
    }
}

#[test]
fn retries_back_off_exponentially() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    schedule.set_pairs(0, &[pair(1, 1)], |_| None);
    let mut now_us = 0;
    let pauses: Vec<u64> = (0..10)
        .map(|_| {
            schedule.ended(now_us, pair(1, 1), now_us, ComparisonOutcome::NotReady);
            let next_us = (now_us..).find(|at_us| schedule.next(*at_us, |_, _| true).is_some()).unwrap_or_default();
            std::mem::replace(&mut now_us, next_us).abs_diff(next_us)
        })
        .collect();
    assert_eq!(pauses, [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000, 1_000]);
}

#[test]
fn finding_the_next_pair_looks_at_one_pair_of_each_eligible_peer() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    let pairs = Vec::from_iter((0..1_000).flat_map(|table| (0..10).map(move |peer| pair(table, peer))));
    schedule.set_pairs(0, &pairs, |_| None);
    let looks = std::cell::Cell::new(0);
    let count = |_: &Pair, _| {
        looks.update(|looks| looks + 1);
        true
    };
    assert_eq!(schedule.next_with(0, |peer| peer != pairs[0].peer, count), Some((pairs[1], 0)));
    assert_eq!(looks.take(), 9);
    schedule.bring_forward_among(Among::Table(pairs[50].table), 0, 1, |pair| count(pair, 0));
    assert_eq!(looks.take(), 10);
}

#[test]
fn a_survey_also_takes_the_tables_that_are_due_within_half_an_interval() {
    let mut schedule = ComparisonSchedule::new(SETTINGS);
    let pairs = [pair(1, 1), pair(2, 1), pair(3, 1), pair(1, 2)];
    schedule.set_pairs(0, &pairs, |pair| Some([400, 1_000, 600][pair.table.id.0 as usize - 1]));
    let upcoming = Vec::from_iter(schedule.upcoming(0, pairs[0].peer, |_, _| true));
    assert_eq!(upcoming, [(pairs[1].table, true), (pairs[2].table, false)]);
}
