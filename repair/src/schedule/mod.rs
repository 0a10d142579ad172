//! Schedules repair sessions: decides which table is repaired with which replica next. Times are monotonic
//! microseconds.

use std::collections::BTreeMap;

use starling_ring::HostId;
use starling_storage::model::TableRef;

/// A requested session that has met no real failure is retried sooner by this factor, because a new replica or an operator waits.
const EARLY_RETRY_DIVISOR: u64 = 16;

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
    /// Interval between two sessions of a pair. A longer interval costs less, because a leaf that is written often is
    /// hashed once per session, but it finds missed writes later.
    pub interval_us: u64,
    /// Delay of the first retry after a failure. It doubles with each failure, up to the interval.
    pub retry_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct PairSchedule {
    /// When the next session is due.
    due_us: u64,
    /// Time of the last request for a session, or 0. The session must cover all writes up to this time.
    asked_us: u64,
    /// Start of a session that found a replica not ready. The retry covers the writes up to this time and no later
    /// writes, so that a replica that takes long to hash need not start again.
    as_of_us: Option<u64>,
    /// The last call of `bring_forward`: its time, and the deadline that it set.
    early: Option<(u64, u64)>,
    /// Number of consecutive sessions that did not end in sync.
    failures: u32,
    /// Start of the last session that ended in sync. It is negative if that was before this process started.
    in_sync_us: Option<i64>,
}

impl PairSchedule {
    /// Whether a session was requested, and no session that covers the request has ended in sync.
    fn is_awaited(&self) -> bool {
        self.asked_us > 0 && self.in_sync_us < Some(self.asked_us as i64)
    }
}

/// The outcome of a repair session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparisonOutcome {
    /// The two replicas are in sync.
    Equal,
    /// A replica had not hashed its data in time.
    NotReady,
    /// The session was aborted.
    Failed,
    /// The session was aborted, because a replica had a newer entry of the epoch log.
    Outdated,
}

/// The schedule of all pairs.
#[derive(Debug)]
pub struct ComparisonSchedule {
    settings: ScheduleSettings,
    entries: BTreeMap<Pair, PairSchedule>,
}

impl ComparisonSchedule {
    /// An empty schedule.
    pub fn new(settings: ScheduleSettings) -> Self {
        ComparisonSchedule { settings, entries: BTreeMap::new() }
    }

    /// Changes the interval. No session is then due later than one new interval from now.
    #[doc(hidden)]
    pub fn set_interval(&mut self, now_us: u64, interval_us: u64) {
        if std::mem::replace(&mut self.settings.interval_us, interval_us) > interval_us {
            self.bring_forward(now_us, 1, |_| true);
        }
    }

    /// Replaces the set of pairs. For a new pair, `age_us` returns how long ago it was last in sync. The pair is due
    /// when that age reaches the interval, or at once if the age is unknown.
    pub fn set_pairs(&mut self, now_us: u64, pairs: &[Pair], mut age_us: impl FnMut(Pair) -> Option<u64>) {
        let known = std::mem::take(&mut self.entries);
        for pair in pairs {
            let entry = known.get(pair).copied().unwrap_or_else(|| {
                let age_us = age_us(*pair);
                let left_us = age_us.map_or(0, |age_us| self.settings.interval_us.saturating_sub(age_us));
                let in_sync_us = age_us.map(|age_us| (now_us as i64).saturating_sub_unsigned(age_us));
                PairSchedule {
                    due_us: now_us + left_us,
                    asked_us: 0,
                    as_of_us: None,
                    early: None,
                    failures: 0,
                    in_sync_us,
                }
            });
            self.entries.insert(*pair, entry);
        }
    }

    /// The next pair to repair, and the time up to which the session must cover writes. The pair that has been due
    /// longest comes first; on a tie, the pair that was in sync longest ago. `is_eligible` says whether a pair can be
    /// repaired now; it also gets the time for which the pair has been waiting.
    pub fn next(&self, now_us: u64, is_eligible: impl Fn(&Pair, u64) -> bool) -> Option<(Pair, u64)> {
        let waits_us = |entry: &PairSchedule| {
            now_us.saturating_sub(if entry.is_awaited() { entry.asked_us } else { entry.due_us })
        };
        let due =
            self.entries.iter().filter(|(pair, entry)| entry.due_us <= now_us && is_eligible(pair, waits_us(entry)));
        due.min_by_key(|(_, entry)| (entry.due_us, entry.in_sync_us)).map(|(pair, entry)| {
            let fresh_us = entry.due_us.max(entry.asked_us);
            (*pair, entry.as_of_us.filter(|as_of_us| *as_of_us >= entry.asked_us).unwrap_or(fresh_us))
        })
    }

    /// Requests sessions that cover the writes up to `as_of_us`, for the pairs that `which` selects.
    pub fn request(&mut self, now_us: u64, as_of_us: u64, which: impl Fn(&Pair) -> bool) {
        self.request_again(now_us, as_of_us, 0, which);
    }

    /// Handles a repeated request, whose first copy may have been lost. A known request from up to `slack_us` before
    /// `as_of_us` counts as that first copy. Pairs that were repaired since then are not repaired again.
    pub fn request_again(&mut self, now_us: u64, as_of_us: u64, slack_us: u64, which: impl Fn(&Pair) -> bool) {
        for (_, entry) in self.entries.iter_mut().filter(|(pair, _)| which(pair)) {
            let is_known = entry.asked_us > 0 && entry.asked_us + slack_us >= as_of_us;
            let as_of_us = if is_known { as_of_us.min(entry.asked_us) } else { as_of_us };
            if entry.in_sync_us < Some(as_of_us as i64) {
                let asked_us = entry.asked_us.max(as_of_us);
                *entry = PairSchedule { due_us: entry.due_us.min(now_us), asked_us, failures: 0, ..*entry };
            }
        }
    }

    /// Like [`ComparisonSchedule::request`], but does nothing if an earlier request for the pair is still unfulfilled.
    pub fn request_unless_awaited(&mut self, now_us: u64, as_of_us: u64, pair: Pair) {
        if self.entries.get(&pair).is_some_and(|entry| !entry.is_awaited()) {
            self.request(now_us, as_of_us, |other| *other == pair);
        }
    }

    /// Makes sessions due within the interval divided by `divisor`.
    pub fn bring_forward(&mut self, now_us: u64, divisor: u64, which: impl Fn(&Pair) -> bool) {
        let due_us = now_us + self.settings.interval_us / divisor.max(1);
        for (_, entry) in self.entries.iter_mut().filter(|(pair, _)| which(pair)) {
            entry.due_us = entry.due_us.min(due_us);
            entry.early = Some((now_us, due_us));
        }
    }

    /// Records the end of a session that covered the writes up to `since_us`, and schedules the pair's next session.
    pub fn ended(&mut self, now_us: u64, pair: Pair, since_us: u64, outcome: ComparisonOutcome) {
        let ScheduleSettings { interval_us, retry_us } = self.settings;
        if let Some(entry) = self.entries.get_mut(&pair) {
            let is_in_sync = outcome == ComparisonOutcome::Equal;
            entry.as_of_us = (outcome == ComparisonOutcome::NotReady).then_some(since_us);
            entry.failures = if is_in_sync { 0 } else { (entry.failures + 1).min(32) };
            entry.in_sync_us = if is_in_sync { Some(since_us as i64) } else { entry.in_sync_us };
            let is_early = entry.is_awaited() && outcome != ComparisonOutcome::Failed;
            let retry_us = if is_early { retry_us.div_ceil(EARLY_RETRY_DIVISOR) } else { retry_us };
            let pause_us = match entry.failures {
                0 => interval_us,
                failures => retry_us.saturating_mul(1 << (failures - 1)).min(interval_us),
            };
            let is_asked_again = is_in_sync && entry.asked_us > since_us;
            entry.due_us = if is_asked_again { now_us } else { now_us + pause_us };
            if is_in_sync {
                // A call of `bring_forward` during the session still counts.
                entry.early = entry.early.filter(|(raised_us, _)| *raised_us > since_us);
                entry.due_us = entry.early.map_or(entry.due_us, |(_, until_us)| entry.due_us.min(until_us));
            }
        }
    }

    /// Records that a pair's session has paused. Its next session is due after the sessions that are due already.
    pub fn paused(&mut self, now_us: u64, pair: Pair) {
        if let Some(entry) = self.entries.get_mut(&pair) {
            (entry.due_us, entry.as_of_us, entry.failures) = (now_us, None, 0);
        }
    }

    /// The number of all pairs, and the number of eligible pairs that are due.
    pub fn count(&self, now_us: u64, is_eligible: impl Fn(&Pair) -> bool) -> (usize, usize) {
        let due = self.entries.iter().filter(|(pair, entry)| entry.due_us <= now_us && is_eligible(pair));
        (self.entries.len(), due.count())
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
}
