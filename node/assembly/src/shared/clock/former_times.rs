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

/// `asked_us` of an answer that tells a former time. Earlier releases ignore it.
pub(super) const FORMER: u64 = u64::MAX - 1;
/// Maximum number of former times. A further jump replaces the time that has been unused for longest.
const TIMES_MAX: usize = 4;
/// A driver with the present time ends each former time that no driver has shown for this long, in microseconds.
const UNUSED_US: u64 = 60_000_000;
/// A node takes the former times of other nodes for this long after its start, in microseconds. Later it sees the jumps itself.
const LEARNING_US: u64 = 60_000_000;

struct FormerTime {
    /// Its lead over the monotonic clock, in microseconds.
    lead_us: i64,
    /// The monotonic time of the jump, or of the last write with this time, in microseconds.
    used_us: u64,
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
    /// Notes that the cluster has jumped forwards from the time with this lead.
    pub(super) fn note_former_time(&self, lead_us: i64) {
        let mut times = self.former.times.lock();
        if times.iter().all(|time| time.lead_us.abs_diff(lead_us) > self.max_skew_us / 2) {
            times.sort_by_key(|time| std::cmp::Reverse(time.used_us));
            times.truncate(TIMES_MAX - 1);
            times.push(FormerTime { lead_us, used_us: self.platform.monotonic_us() });
            self.former.has_any.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn tell_former_times(&self, to: HostId) {
        let leads_us: Vec<i64> = self.former.times.lock().iter().map(|time| time.lead_us).collect();
        for lead_us in leads_us {
            let wall_us = lead_us.saturating_add_unsigned(self.platform.monotonic_us());
            self.send(Destination::Host(to), ClockMessage::Answer { asked_us: FORMER, wall_us });
        }
    }

    pub(super) fn learn_former_time(&self, wall_us: i64) {
        let now_us = self.platform.monotonic_us();
        if now_us < self.former.started_us + LEARNING_US {
            self.note_former_time(lead_us(now_us, wall_us));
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
        let is_shown = |time: &&mut FormerTime| time.lead_us.abs_diff(lead_us(now_us, driver_us)) <= self.max_skew_us;
        let shown = times.iter_mut().find(is_shown).filter(|_| behind_us > 0)?;
        shown.used_us = now_us;
        now_us.checked_add_signed(shown.lead_us)
    }
}
