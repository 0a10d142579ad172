//! Remembers the times that the cluster has left when most of its clocks jumped.
//!
//! If a driver's timestamp still shows such a time, the jump may have been wrong. The servers' timestamps since then are in that driver's
//! future, and must not hide its write. Any other old timestamp is the client's choice, and loses as in Cassandra.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use starling_message::{ClockMessage, Destination};
use starling_ordering::time::Stamp;
use starling_ring::HostId;

use super::{NodeClock, lead_us};

/// The flags in `asked_us` of an answer that tells a former time, and of one that drivers still use. Earlier releases ignore both answers.
pub(super) const FORMER: u64 = 1 << 63;
const IN_USE: u64 = 1 << 62;
/// A driver's timestamp may be this old when its request arrives, in microseconds. A retry keeps its timestamp.
const REQUEST_AGE_US: i64 = 15_000_000;
/// Maximum number of former times. A further jump replaces the time that has been unused for longest.
const TIMES_MAX: usize = 4;
/// A driver with the present time ends each former time that no driver has shown for this long, in microseconds.
const UNUSED_US: u64 = 60_000_000;
/// A node takes the unused former times of other nodes for this long after its start, in microseconds. Later it sees the jumps itself.
const LEARNING_US: u64 = 60_000_000;
/// A node tells of a driver with a former time for this long after its write, in microseconds. All nodes ask within that time.
const TELL_US: u64 = 6_000_000;

struct FormerTime {
    /// Its lead over the monotonic clock, in microseconds.
    lead_us: i64,
    /// The monotonic time of the jump, or of the last sign that a driver has this time, in microseconds.
    used_us: u64,
    /// The monotonic time until which this node tells the other nodes of such a driver, in microseconds.
    tell_until_us: u64,
    /// A lower bound of the servers' timestamps since the jump, if this node has seen it.
    first_stamp: Option<Stamp>,
}

pub(super) struct FormerTimes {
    times: Mutex<Vec<FormerTime>>,
    has_any: AtomicBool,
    /// The monotonic time of the node's start, in microseconds.
    started_us: u64,
}

impl FormerTimes {
    pub fn new(started_us: u64) -> Self {
        FormerTimes { times: Mutex::default(), has_any: false.into(), started_us }
    }
}

impl NodeClock {
    /// Notes that this node's time has jumped, from one lead to another.
    pub(super) fn note_jump(&self, from_us: i64, to_us: i64) {
        self.former.times.lock().retain(|time| time.lead_us.saturating_add_unsigned(self.max_skew_us) < to_us);
        if from_us < to_us {
            self.note_former_time(
                from_us,
                self.platform.monotonic_us().checked_add_signed(to_us - TELL_US.cast_signed()),
            );
        }
    }

    fn note_former_time(&self, lead_us: i64, first_stamp: Option<Stamp>) {
        let (mut times, used_us) = (self.former.times.lock(), self.platform.monotonic_us());
        if let Some(same) = times.iter_mut().find(|time| time.lead_us.abs_diff(lead_us) <= self.max_skew_us) {
            (same.lead_us, same.used_us) = (same.lead_us.min(lead_us), used_us);
            same.first_stamp = same.first_stamp.or(first_stamp);
            return;
        }
        times.sort_by_key(|time| std::cmp::Reverse(time.used_us));
        times.truncate(TIMES_MAX - 1);
        times.push(FormerTime { lead_us, used_us, tell_until_us: 0, first_stamp });
        self.former.has_any.store(true, Ordering::Relaxed);
    }

    pub(super) fn tell_former_times(&self, to: HostId, asked_us: u64) {
        let now_us = self.platform.monotonic_us();
        let answer = |time: &FormerTime| ClockMessage::Answer {
            asked_us: asked_us | FORMER | if now_us < time.tell_until_us { IN_USE } else { 0 },
            wall_us: time.lead_us.saturating_add_unsigned(now_us),
        };
        let answers: Vec<ClockMessage> = self.former.times.lock().iter().map(answer).collect();
        answers.into_iter().for_each(|answer| self.send(Destination::Host(to), answer));
    }

    /// A delay makes the time look later, and never earlier. So no driver's timestamp looks like one from the future.
    pub(super) fn learn_former_time(&self, flagged_us: u64, wall_us: i64) {
        let (now_us, asked_us) = (self.platform.monotonic_us(), flagged_us & !(FORMER | IN_USE));
        let is_wanted = flagged_us & IN_USE != 0 || now_us < self.former.started_us + LEARNING_US;
        if is_wanted && now_us.checked_sub(asked_us).is_some_and(|trip_us| trip_us <= self.max_skew_us) {
            self.note_former_time(lead_us(asked_us, wall_us), None);
        }
    }

    /// The present by a former time, if a driver's timestamp shows that time. Later timestamps are in that driver's future.
    #[inline]
    pub(crate) fn of_former_time(&self, driver_us: Option<i64>) -> Option<Stamp> {
        driver_us
            .filter(|_| self.former.has_any.load(Ordering::Relaxed))
            .and_then(|driver_us| self.match_former_time(driver_us))
    }

    #[cold]
    fn match_former_time(&self, driver_us: i64) -> Option<Stamp> {
        let (now_us, behind_us) = (self.platform.monotonic_us(), self.now_us().saturating_sub(driver_us));
        let mut times = self.former.times.lock();
        if behind_us.unsigned_abs() <= self.max_skew_us {
            times.retain(|time| now_us < time.used_us + UNUSED_US);
            self.former.has_any.store(!times.is_empty(), Ordering::Relaxed);
            return None;
        }
        let (driver_lead_us, skew_us) = (lead_us(now_us, driver_us), self.max_skew_us.cast_signed());
        let is_shown = |time: &&mut FormerTime| {
            let age_us = time.lead_us.saturating_sub(driver_lead_us);
            (-skew_us..=REQUEST_AGE_US + skew_us).contains(&age_us) && behind_us.saturating_sub(age_us) > skew_us
        };
        let shown = times.iter_mut().filter(is_shown).min_by_key(|time| time.lead_us)?;
        (shown.used_us, shown.tell_until_us) = (now_us, now_us + TELL_US);
        now_us.checked_add_signed(shown.lead_us).map(|present| present + self.allowance_us(shown, now_us))
    }

    /// Drivers' clocks may be a little ahead of the former time. Their timestamps can be told from the servers' timestamps only while all of
    /// those are further ahead.
    fn allowance_us(&self, time: &FormerTime, now_us: u64) -> u64 {
        let is_distinct = time.first_stamp > (now_us + self.max_skew_us).checked_add_signed(time.lead_us);
        if is_distinct && self.future_until().is_none() { self.max_skew_us } else { 0 }
    }

    /// Whether this node may take a driver's timestamp for one that a server has given after a jump of the clocks.
    #[doc(hidden)]
    pub fn may_mistake_drivers_timestamps(&self) -> bool {
        self.former.times.lock().iter().any(|time| self.allowance_us(time, self.platform.monotonic_us()) == 0)
    }
}
