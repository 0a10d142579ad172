//! Schedules repair sessions: decides which table is repaired with which replica next. Times are monotonic
//! microseconds.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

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

    fn turn(&self, table: TableRef) -> Turn {
        (self.due_us, self.in_sync_us, table)
    }

    /// For how long the pair has been waiting for its session.
    fn waited_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(if self.is_awaited() { self.asked_us } else { self.due_us })
    }

    fn request(&mut self, now_us: u64, as_of_us: u64, slack_us: u64) {
        let is_known = self.asked_us > 0 && self.asked_us + slack_us >= as_of_us;
        let as_of_us = if is_known { as_of_us.min(self.asked_us) } else { as_of_us };
        if self.in_sync_us < Some(as_of_us as i64) {
            let asked_us = self.asked_us.max(as_of_us);
            *self = PairSchedule { due_us: self.due_us.min(now_us), asked_us, failures: 0, ..*self };
        }
    }
}

/// A pair's place in the order of sessions: when it is due, when it was last in sync, and its table.
type Turn = (u64, Option<i64>, TableRef);

/// The pairs that a change of the schedule looks at. A node can have 100,000 pairs, so a change for one table must not walk them all.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum Among {
    All,
    Table(TableRef),
    Pair(Pair),
}

impl Among {
    /// The first pair that may be among them, and whether a later pair still is.
    fn bounds(self) -> (Bound<Pair>, impl Fn(&Pair) -> bool) {
        let first = match self {
            Among::All => Bound::Unbounded,
            Among::Table(table) => Bound::Included(Pair { table, peer: HostId(Default::default()) }),
            Among::Pair(pair) => Bound::Included(pair),
        };
        (first, move |other: &Pair| match self {
            Among::All => true,
            Among::Table(table) => other.table == table,
            Among::Pair(pair) => *other == pair,
        })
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
    /// The turns of all entries, by peer.
    turns: BTreeMap<HostId, BTreeSet<Turn>>,
}

impl ComparisonSchedule {
    /// An empty schedule.
    pub fn new(settings: ScheduleSettings) -> Self {
        ComparisonSchedule { settings, entries: BTreeMap::new(), turns: BTreeMap::new() }
    }

    /// Changes the selected entries, and keeps their turns up to date.
    fn change(&mut self, among: Among, which: impl Fn(&Pair) -> bool, change: impl Fn(&mut PairSchedule)) {
        let (first, is_among) = among.bounds();
        let entries = self.entries.range_mut((first, Bound::Unbounded)).take_while(|(pair, _)| is_among(pair));
        for (pair, entry) in entries.filter(|(pair, _)| which(pair)) {
            let before = entry.turn(pair.table);
            change(entry);
            if entry.turn(pair.table) != before {
                let turns = self.turns.entry(pair.peer).or_default();
                turns.remove(&before);
                turns.insert(entry.turn(pair.table));
            }
        }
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
        let wanted = BTreeSet::from_iter(pairs);
        let removed = Vec::from_iter(self.entries.keys().copied().filter(|pair| !wanted.contains(pair)));
        removed.into_iter().for_each(|pair| self.remove_pair(pair));
        pairs.iter().for_each(|pair| self.add_pair(now_us, *pair, || age_us(*pair)));
    }

    /// Adds a pair unless it is known. See [`ComparisonSchedule::set_pairs`].
    #[doc(hidden)]
    pub fn add_pair(&mut self, now_us: u64, pair: Pair, age_us: impl FnOnce() -> Option<u64>) {
        let Entry::Vacant(place) = self.entries.entry(pair) else { return };
        let age_us = age_us();
        let due_us = now_us + age_us.map_or(0, |age_us| self.settings.interval_us.saturating_sub(age_us));
        let in_sync_us = age_us.map(|age_us| (now_us as i64).saturating_sub_unsigned(age_us));
        let entry =
            place.insert(PairSchedule { due_us, asked_us: 0, as_of_us: None, early: None, failures: 0, in_sync_us });
        self.turns.entry(pair.peer).or_default().insert(entry.turn(pair.table));
    }

    #[doc(hidden)]
    pub fn remove_pair(&mut self, pair: Pair) {
        if let Some((entry, turns)) = self.entries.remove(&pair).zip(self.turns.get_mut(&pair.peer)) {
            turns.remove(&entry.turn(pair.table));
            if turns.is_empty() {
                self.turns.remove(&pair.peer);
            }
        }
    }

    /// The next pair to repair, and the time up to which the session must cover writes. The pair that has been due
    /// longest comes first; on a tie, the pair that was in sync longest ago. `is_eligible` says whether a pair can be
    /// repaired now; it also gets the time for which the pair has been waiting.
    pub fn next(&self, now_us: u64, is_eligible: impl Fn(&Pair, u64) -> bool) -> Option<(Pair, u64)> {
        self.next_with(now_us, |_| true, is_eligible)
    }

    /// Like [`ComparisonSchedule::next`], without a look at the pairs of the peers that `is_peer_eligible` rejects.
    #[doc(hidden)]
    pub fn next_with(
        &self,
        now_us: u64,
        is_peer_eligible: impl Fn(HostId) -> bool,
        is_eligible: impl Fn(&Pair, u64) -> bool,
    ) -> Option<(Pair, u64)> {
        let is_due = |turns: &BTreeSet<Turn>| turns.first().is_some_and(|(due_us, ..)| *due_us <= now_us);
        let peers = self.turns.iter().filter(|(peer, turns)| is_due(turns) && is_peer_eligible(**peer));
        let firsts = peers.filter_map(|(peer, _)| {
            self.due_until(*peer, now_us).find(|(pair, entry)| is_eligible(pair, entry.waited_us(now_us)))
        });
        firsts.min_by_key(|(pair, entry)| entry.turn(pair.table)).map(|(pair, entry)| {
            let fresh_us = entry.due_us.max(entry.asked_us);
            (pair, entry.as_of_us.filter(|as_of_us| *as_of_us >= entry.asked_us).unwrap_or(fresh_us))
        })
    }

    fn due_until(&self, peer: HostId, until_us: u64) -> impl Iterator<Item = (Pair, &PairSchedule)> {
        let turns = self.turns.get(&peer).into_iter().flatten().take_while(move |(due_us, ..)| *due_us <= until_us);
        turns.map(move |&(.., table)| (Pair { table, peer }, &self.entries[&Pair { table, peer }]))
    }

    /// A peer's eligible tables that are due within half an interval, in their order, each with whether it is due now. A survey takes
    /// them together, so that they stay together.
    #[doc(hidden)]
    pub fn upcoming(
        &self,
        now_us: u64,
        peer: HostId,
        is_eligible: impl Fn(&Pair, u64) -> bool,
    ) -> impl Iterator<Item = (TableRef, bool)> {
        let upcoming = self.due_until(peer, now_us + self.settings.interval_us / 2);
        let eligible = upcoming.filter(move |(pair, entry)| is_eligible(pair, entry.waited_us(now_us)));
        eligible.map(move |(pair, entry)| (pair.table, entry.due_us <= now_us))
    }

    /// Requests sessions that cover the writes up to `as_of_us`, for the pairs that `which` selects.
    pub fn request(&mut self, now_us: u64, as_of_us: u64, which: impl Fn(&Pair) -> bool) {
        self.request_again(now_us, as_of_us, 0, which);
    }

    /// Handles a repeated request, whose first copy may have been lost. A known request from up to `slack_us` before
    /// `as_of_us` counts as that first copy. Pairs that were repaired since then are not repaired again.
    pub fn request_again(&mut self, now_us: u64, as_of_us: u64, slack_us: u64, which: impl Fn(&Pair) -> bool) {
        self.request_among(Among::All, (now_us, as_of_us, slack_us), which);
    }

    /// Like [`ComparisonSchedule::request_again`], for some of the pairs.
    #[doc(hidden)]
    pub fn request_among(
        &mut self,
        among: Among,
        (now_us, as_of_us, slack_us): (u64, u64, u64),
        which: impl Fn(&Pair) -> bool,
    ) {
        self.change(among, which, |entry| entry.request(now_us, as_of_us, slack_us));
    }

    /// Like [`ComparisonSchedule::request`], but does nothing if an earlier request for the pair is still unfulfilled.
    pub fn request_unless_awaited(&mut self, now_us: u64, as_of_us: u64, pair: Pair) {
        if self.entries.get(&pair).is_some_and(|entry| !entry.is_awaited()) {
            self.request_among(Among::Pair(pair), (now_us, as_of_us, 0), |_| true);
        }
    }

    /// Makes sessions due within the interval divided by `divisor`.
    pub fn bring_forward(&mut self, now_us: u64, divisor: u64, which: impl Fn(&Pair) -> bool) {
        self.bring_forward_among(Among::All, now_us, divisor, which);
    }

    /// Like [`ComparisonSchedule::bring_forward`], for some of the pairs.
    #[doc(hidden)]
    pub fn bring_forward_among(&mut self, among: Among, now_us: u64, divisor: u64, which: impl Fn(&Pair) -> bool) {
        let due_us = now_us + self.settings.interval_us / divisor.max(1);
        self.change(among, which, |entry| {
            (entry.due_us, entry.early) = (entry.due_us.min(due_us), Some((now_us, due_us)))
        });
    }

    /// Records the end of a session that covered the writes up to `since_us`, and schedules the pair's next session.
    pub fn ended(&mut self, now_us: u64, pair: Pair, since_us: u64, outcome: ComparisonOutcome) {
        let ScheduleSettings { interval_us, retry_us } = self.settings;
        let end = |entry: &mut PairSchedule| {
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
        };
        self.change(Among::Pair(pair), |_| true, end);
    }

    /// Records that a pair's session has paused. Its next session is due after the sessions that are due already.
    pub fn paused(&mut self, now_us: u64, pair: Pair) {
        let pause = |entry: &mut PairSchedule| (entry.due_us, entry.as_of_us, entry.failures) = (now_us, None, 0);
        self.change(Among::Pair(pair), |_| true, pause);
    }

    /// The number of all pairs, and the number of eligible pairs that are due.
    pub fn count(&self, now_us: u64, is_eligible: impl Fn(&Pair) -> bool) -> (usize, usize) {
        let due = self.turns.keys().flat_map(|peer| self.due_until(*peer, now_us));
        (self.entries.len(), due.filter(|(pair, _)| is_eligible(pair)).count())
    }
}

#[cfg(test)]
mod tests;
