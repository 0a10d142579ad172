//! Schedules anti-entropy: which table is compared with which replica next.

use std::collections::BTreeMap;

use starling_ring::HostId;
use starling_storage::model::TableRef;

/// A table, and another replica of some of its ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    /// The table.
    pub table: TableRef,
    /// The other replica.
    pub peer: HostId,
}

/// Settings of the schedule, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleSettings {
    /// Interval between two comparisons of a pair. A longer one costs less, as leaves that are written often are hashed
    /// once per comparison, but finds missed writes later.
    pub interval_us: u64,
    /// Delay of the first retry after a failure. It doubles with each failure, up to the interval.
    pub retry_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    due_us: u64,
    /// Time of the last request for a comparison: writes up to then must be covered.
    asked_us: u64,
    /// Start of a comparison that found a replica not ready. The retry covers the writes up to then and no later ones,
    /// so that a replica that hashes for long need not begin again.
    as_of_us: Option<u64>,
    /// The last reason for an early comparison: when it came up, and the deadline.
    reason: Option<(u64, u64)>,
    failures: u32,
    /// Start of the last comparison that found both equal. Negative: before this process started.
    equal_us: Option<i64>,
}

impl Turn {
    /// Whether a comparison was requested, and none has found both equal since.
    fn is_awaited(&self) -> bool {
        self.asked_us > 0 && self.equal_us < Some(self.asked_us as i64)
    }
}

/// The outcome of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparisonOutcome {
    /// Both replicas are equal.
    Equal,
    /// A replica had not hashed its data in time.
    NotReady,
    /// It was aborted.
    Failed,
}

/// The schedule of all pairs.
#[derive(Debug)]
pub struct ComparisonSchedule {
    settings: ScheduleSettings,
    turns: BTreeMap<Pair, Turn>,
}

impl ComparisonSchedule {
    /// An empty schedule.
    pub fn new(settings: ScheduleSettings) -> Self {
        ComparisonSchedule { settings, turns: BTreeMap::new() }
    }

    /// Sets the pairs. `age_us` tells how long ago a new pair was equal, as far as known; it is due when that exceeds
    /// the interval.
    pub fn set_pairs(&mut self, now_us: u64, pairs: &[Pair], mut age_us: impl FnMut(Pair) -> Option<u64>) {
        let known = std::mem::take(&mut self.turns);
        for pair in pairs {
            let turn = known.get(pair).copied().unwrap_or_else(|| {
                let age_us = age_us(*pair);
                let left_us = age_us.map_or(0, |age_us| self.settings.interval_us.saturating_sub(age_us));
                let equal_us = age_us.map(|age_us| (now_us as i64).saturating_sub_unsigned(age_us));
                Turn { due_us: now_us + left_us, asked_us: 0, as_of_us: None, reason: None, failures: 0, equal_us }
            });
            self.turns.insert(*pair, turn);
        }
    }

    /// The next pair to compare, and the time up to which writes must be covered. Of the pairs that are due, the one
    /// that has been due longest comes first, then the one that was equal the longest ago. `may` tells whether a pair
    /// can be compared now; it gets the time for which the pair has been due.
    pub fn next(&self, now_us: u64, may: impl Fn(&Pair, u64) -> bool) -> Option<(Pair, u64)> {
        let waits_us = |turn: &Turn| now_us.saturating_sub(if turn.is_awaited() { turn.asked_us } else { turn.due_us });
        let due = self.turns.iter().filter(|(pair, turn)| turn.due_us <= now_us && may(pair, waits_us(turn)));
        due.min_by_key(|(_, turn)| (turn.due_us, turn.equal_us)).map(|(pair, turn)| {
            let fresh_us = turn.due_us.max(turn.asked_us);
            (*pair, turn.as_of_us.filter(|as_of_us| *as_of_us >= turn.asked_us).unwrap_or(fresh_us))
        })
    }

    /// Requests a comparison that covers the writes up to `as_of_us`.
    pub fn request(&mut self, now_us: u64, as_of_us: u64, which: impl Fn(&Pair) -> bool) {
        self.request_again(now_us, as_of_us, 0, which);
    }

    /// Repeats a request that may not have arrived here the first time. One from up to `slack_us` before `as_of_us`
    /// counts as the same. Pairs that were compared since are not compared again.
    pub fn request_again(&mut self, now_us: u64, as_of_us: u64, slack_us: u64, which: impl Fn(&Pair) -> bool) {
        for (_, turn) in self.turns.iter_mut().filter(|(pair, _)| which(pair)) {
            let is_known = turn.asked_us > 0 && turn.asked_us + slack_us >= as_of_us;
            let as_of_us = if is_known { as_of_us.min(turn.asked_us) } else { as_of_us };
            if turn.equal_us < Some(as_of_us as i64) {
                let asked_us = turn.asked_us.max(as_of_us);
                *turn = Turn { due_us: turn.due_us.min(now_us), asked_us, failures: 0, ..*turn };
            }
        }
    }

    /// As [`ComparisonSchedule::request`], but leaves a requested comparison that has not ended as it is.
    pub fn request_unless_awaited(&mut self, now_us: u64, as_of_us: u64, pair: Pair) {
        if self.turns.get(&pair).is_some_and(|turn| !turn.is_awaited()) {
            self.request(now_us, as_of_us, |other| *other == pair);
        }
    }

    /// Schedules a comparison within the interval divided by `part`.
    pub fn bring_forward(&mut self, now_us: u64, part: u64, which: impl Fn(&Pair) -> bool) {
        let due_us = now_us + self.settings.interval_us / part.max(1);
        for (_, turn) in self.turns.iter_mut().filter(|(pair, _)| which(pair)) {
            turn.due_us = turn.due_us.min(due_us);
            turn.reason = Some((now_us, due_us));
        }
    }

    /// A comparison that began at `since_us` has ended.
    pub fn ended(&mut self, now_us: u64, pair: Pair, since_us: u64, outcome: ComparisonOutcome) {
        let ScheduleSettings { interval_us, retry_us } = self.settings;
        if let Some(turn) = self.turns.get_mut(&pair) {
            let is_equal = outcome == ComparisonOutcome::Equal;
            turn.as_of_us = (outcome == ComparisonOutcome::NotReady).then_some(since_us);
            turn.failures = if is_equal { 0 } else { (turn.failures + 1).min(32) };
            turn.equal_us = if is_equal { Some(since_us as i64) } else { turn.equal_us };
            let pause_us = match turn.failures {
                0 => interval_us,
                failures => retry_us.saturating_mul(1 << (failures - 1)).min(interval_us),
            };
            let is_asked_again = is_equal && turn.asked_us > since_us;
            turn.due_us = if is_asked_again { now_us } else { now_us + pause_us };
            if is_equal {
                // Reasons that came up during the comparison still count.
                turn.reason = turn.reason.filter(|(came_us, _)| *came_us > since_us);
                turn.due_us = turn.reason.map_or(turn.due_us, |(_, until_us)| turn.due_us.min(until_us));
            }
        }
    }

    /// Number of all pairs, and of those that are due and that `may` be compared.
    pub fn count(&self, now_us: u64, may: impl Fn(&Pair) -> bool) -> (usize, usize) {
        let due = self.turns.iter().filter(|(pair, turn)| turn.due_us <= now_us && may(pair));
        (self.turns.len(), due.count())
    }
}

#[cfg(test)]
mod tests {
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
        assert_eq!(schedule.next(5_000, |_, _| true), Some((pairs[2], 5_000)), "never equal yet");
        schedule.ended(5_000, pairs[2], 5_000, ComparisonOutcome::Equal);
        assert_eq!(schedule.next(5_000, |_, _| true), None);
        assert_eq!(schedule.next(5_600, |_, _| true).map(|(pair, _)| pair), Some(pairs[0]));
        assert_eq!(schedule.next(5_600, |pair, _| pair.peer != pairs[0].peer).map(|(pair, _)| pair), Some(pairs[1]));
        schedule.request(5_100, 5_100, |pair| *pair == pairs[2]);
        assert_eq!(schedule.next(5_100, |_, _| true), Some((pairs[2], 5_100)));
        schedule.request(5_101, 5_101, |pair| *pair == pairs[2]);
        schedule.ended(5_102, pairs[2], 5_100, ComparisonOutcome::Equal);
        assert_eq!(schedule.next(5_102, |_, _| true), Some((pairs[2], 5_102)), "asked for while it was compared");
        schedule.ended(5_102, pairs[2], 5_102, ComparisonOutcome::Equal);
        schedule.bring_forward(5_600, 10, |pair| *pair == pairs[2]);
        assert_eq!(schedule.next(5_699, |pair, _| *pair == pairs[2]), None);
        assert_eq!(schedule.next(5_700, |pair, _| *pair == pairs[2]), Some((pairs[2], 5_700)), "some reason");
        schedule.bring_forward(5_710, 10, |pair| *pair == pairs[2]);
        schedule.ended(5_720, pairs[2], 5_700, ComparisonOutcome::Equal);
        assert_eq!(schedule.next(5_810, |pair, _| *pair == pairs[2]), Some((pairs[2], 5_810)), "while it was compared");
        schedule.set_pairs(5_100, &pairs[..1], |_| None);
        assert_eq!(schedule.count(5_700, |_| true), (1, 1), "what is gone has no turn");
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
        assert_eq!(schedule.next(155, |_, _| true), Some((pairs[1], 100)), "as of the first time, and at once");
        assert_eq!(schedule.next(155, |_, due_us| due_us < 55), None, "it waits since then");
        schedule.ended(160, pairs[1], 100, ComparisonOutcome::Equal);
        assert_eq!(schedule.count(1_000, |_| true), (2, 0));
        schedule.request_again(1_000, 106, 5, |_| true);
        assert_eq!(schedule.count(1_000, |_| true), (2, 2), "the first time has not come here");
        pairs.iter().for_each(|pair| schedule.ended(1_000, *pair, 1_000, ComparisonOutcome::Equal));
        // Another failure may be due to later writes, so the retry covers those too.
        schedule.ended(2_000, pairs[1], 1_500, ComparisonOutcome::Failed);
        assert_eq!(schedule.next(2_010, |pair, _| *pair == pairs[1]), Some((pairs[1], 2_010)));
    }

    /// A replica that is back is compared at 100. A request of 103 is lost, and its repetition looks like that of 100.
    #[test]
    fn a_comparison_from_just_before_a_request_does_not_fulfil_it() {
        let (mut schedule, pair) = (ComparisonSchedule::new(SETTINGS), pair(1, 1));
        schedule.set_pairs(100, &[pair], |_| None);
        schedule.request(100, 100, |_| true);
        schedule.ended(110, pair, 100, ComparisonOutcome::NotReady);
        schedule.request_unless_awaited(120, 103, pair);
        assert_eq!(schedule.next(120, |_, _| true), Some((pair, 100)), "hashing does not begin anew");
        schedule.ended(130, pair, 100, ComparisonOutcome::Equal);
        schedule.request_unless_awaited(140, 103, pair);
        assert_eq!(schedule.next(140, |_, _| true), Some((pair, 140)));
        schedule.ended(150, pair, 140, ComparisonOutcome::Equal);
        schedule.request_unless_awaited(160, 104, pair);
        assert_eq!(schedule.next(160, |_, _| true), None, "once is enough");
    }

    /// After a start all pairs are due at once, and none may always come last.
    #[test]
    fn the_pair_with_the_oldest_comparison_comes_first() {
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
}
