//! Hybrid logical clock (HLC): gives a later event a greater timestamp if it was caused by the earlier one, even if the
//! nodes' wall clocks differ.
//!
//! After Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical Clocks" (2014). The logical part is in the
//! lowest microseconds: a timestamp (stamp) is the wall clock's time in microseconds, or one more than the last
//! timestamp issued or received. So it can serve as a write timestamp.
//!
//! Two bounds apply. A timestamp that is further ahead of this node's wall clock than the allowed skew is not adopted,
//! so that one bad clock cannot carry the others away. And no timestamp is issued above the ceiling that is stored on
//! disk: a restarted node begins there, so that its clock never goes back.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_planted::{Bug, is_planted};
use thiserror::Error;

/// A timestamp of the hybrid logical clock, in microseconds since 1970. 0 is earlier than all others.
pub type Stamp = u64;

/// Limits of the clock, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSettings {
    /// Maximum lead of a timestamp over the wall clock. A higher limit tolerates worse wall clocks, but lets one bad
    /// clock advance the others further.
    pub max_skew_us: u64,
    /// How far ahead of the last timestamp the ceiling is stored. A larger step writes to the disk less often. At most
    /// `max_skew_us`; otherwise a node that restarts at once would have to wait for its wall clock.
    pub ceiling_step_us: u64,
}

/// Why a timestamp was not issued or not adopted.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ClockError {
    /// This node's wall clock is too far behind the timestamps that it has issued or received.
    #[error("this node's clock is {by_us} us behind what the cluster has seen, more than the allowed skew")]
    Behind {
        /// How far it is behind, in microseconds.
        by_us: u64,
    },
    /// The ceiling has to be raised on disk first.
    #[error("the clock's ceiling is not on disk yet")]
    Ceiling,
    /// A received timestamp is beyond the allowed skew.
    #[error("a stamp is {by_us} us ahead of this node's clock, more than the allowed skew")]
    Ahead {
        /// How far it is ahead of the wall clock, in microseconds.
        by_us: u64,
    },
}

/// The hybrid logical clock of one node.
#[derive(Debug)]
pub struct HybridClock {
    settings: ClockSettings,
    last: AtomicU64,
    /// The ceiling on disk.
    ceiling: AtomicU64,
}

impl HybridClock {
    /// The clock of a node that starts with this stored ceiling; 0 if there is none.
    pub fn new(settings: ClockSettings, stored_ceiling: Stamp) -> Self {
        HybridClock { settings, last: AtomicU64::new(stored_ceiling), ceiling: AtomicU64::new(stored_ceiling) }
    }

    /// The last timestamp that was issued or adopted. Every message to another node carries it.
    pub fn last(&self) -> Stamp {
        self.last.load(Ordering::Relaxed)
    }

    /// Issues a timestamp that is greater than all issued or adopted before.
    pub fn issue(&self, wall_us: i64) -> Result<Stamp, ClockError> {
        let wall = wall(wall_us);
        let ceiling = self.ceiling.load(Ordering::Acquire);
        let next = |last: Stamp| {
            let next = wall.max(last.saturating_add(1));
            (next <= ceiling && next - wall <= self.settings.max_skew_us).then_some(next)
        };
        match self.last.try_update(Ordering::Relaxed, Ordering::Relaxed, next) {
            Ok(last) => {
                let stamp = wall.max(last.saturating_add(1));
                debug_assert!(stamp > last, "a timestamp is greater than all earlier timestamps");
                debug_assert!(stamp <= ceiling, "no timestamp is issued above the stored ceiling");
                debug_assert!(stamp - wall <= self.settings.max_skew_us, "no timestamp is issued beyond the skew");
                Ok(stamp)
            }
            Err(last) => {
                let by_us = last.saturating_add(1).saturating_sub(wall);
                Err(if by_us > self.settings.max_skew_us { ClockError::Behind { by_us } } else { ClockError::Ceiling })
            }
        }
    }

    /// Adopts a received timestamp, so that later ones issued here are greater. Refuses one beyond the allowed skew.
    pub fn observe(&self, wall_us: i64, stamp: Stamp) -> Result<(), ClockError> {
        let by_us = stamp.saturating_sub(wall(wall_us));
        let is_too_far = if is_planted(Bug::SkewMarginOverflows) {
            let margin_us = self.settings.max_skew_us - by_us;
            margin_us == 0
        } else {
            by_us > self.settings.max_skew_us
        };
        if is_too_far && !is_planted(Bug::AcceptSkew) {
            return Err(ClockError::Ahead { by_us });
        }
        self.last.fetch_max(stamp, Ordering::Relaxed);
        Ok(())
    }

    /// Goes back to this timestamp, after the time was ahead. The next timestamp needs a new ceiling.
    pub fn restart_at(&self, stamp: Stamp) {
        self.last.store(stamp, Ordering::Relaxed);
        self.ceiling.store(0, Ordering::Release);
    }

    /// Adopts a timestamp however far ahead it is. No timestamp is issued until the wall clock is near it.
    pub fn inherit(&self, stamp: Stamp) {
        self.last.fetch_max(stamp, Ordering::Relaxed);
    }

    /// How far the last timestamp is ahead of the wall clock, in microseconds, if that is more than the allowed skew;
    /// then no timestamps are issued.
    pub fn beyond_us(&self, wall_us: i64) -> Option<u64> {
        let by_us = self.last().saturating_sub(wall(wall_us));
        (by_us > self.settings.max_skew_us).then_some(by_us)
    }

    /// The ceiling to store now, if half of the last step is used up. After storing it, the caller calls
    /// [`HybridClock::raised`].
    pub fn ceiling_due(&self, wall_us: i64) -> Option<Stamp> {
        let latest = self.last().max(wall(wall_us));
        let stored = self.ceiling.load(Ordering::Acquire);
        let is_near = latest.saturating_add(self.settings.ceiling_step_us / 2) > stored;
        let due = is_near.then(|| latest.saturating_add(self.settings.ceiling_step_us));
        debug_assert!(due.is_none_or(|due| due > stored), "the stored ceiling never goes back");
        due
    }

    /// Notes that this ceiling is stored.
    pub fn raised(&self, ceiling: Stamp) {
        self.ceiling.fetch_max(ceiling, Ordering::Release);
    }
}

/// Treats wall-clock times before 1970 as 1970.
fn wall(wall_us: i64) -> Stamp {
    u64::try_from(wall_us).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: ClockSettings = ClockSettings { max_skew_us: 500_000, ceiling_step_us: 2_000_000 };
    const NOON_US: i64 = 1_800_000_000_000_000;

    fn clock() -> HybridClock {
        let clock = HybridClock::new(SETTINGS, 0);
        clock.raised(clock.ceiling_due(NOON_US).expect("a new clock has none"));
        clock
    }

    #[test]
    fn stamps_rise_though_the_wall_clock_stands_or_goes_back() {
        let clock = clock();
        let mut last = 0;
        for wall_us in [NOON_US, NOON_US, NOON_US - 400_000, NOON_US + 7, NOON_US + 1_000_000] {
            let stamp = clock.issue(wall_us).unwrap();
            assert!(stamp > last && stamp >= wall_us as u64);
            last = stamp;
        }
        assert_eq!(last, NOON_US as u64 + 1_000_000, "where the wall clock is ahead it counts");
    }

    #[test]
    fn what_was_heard_of_is_before_what_is_issued() {
        let clock = clock();
        let heard = NOON_US as u64 + 500_000;
        clock.observe(NOON_US, heard).unwrap();
        assert_eq!(clock.issue(NOON_US + 1), Ok(heard + 1));
    }

    #[test]
    fn nobody_is_drawn_beyond_the_skew() {
        let clock = clock();
        let heard = NOON_US as u64 + 500_001;
        assert_eq!(clock.observe(NOON_US, heard), Err(ClockError::Ahead { by_us: 500_001 }));
        assert_eq!(clock.issue(NOON_US), Ok(NOON_US as u64));
    }

    #[test]
    fn a_wall_clock_that_was_set_back_too_far_issues_nothing() {
        let clock = clock();
        clock.issue(NOON_US).unwrap();
        let back_us = NOON_US - 600_000;
        assert_eq!(clock.issue(back_us), Err(ClockError::Behind { by_us: 600_001 }));
        assert!(clock.issue(NOON_US - 400_000).is_ok(), "within the skew it goes on");
    }

    #[test]
    fn nothing_is_issued_beyond_the_ceiling_and_a_restart_begins_there() {
        let clock = clock();
        let late_us = NOON_US + 2_000_001;
        assert_eq!(clock.issue(late_us), Err(ClockError::Ceiling));
        let ceiling = clock.ceiling_due(late_us).unwrap();
        clock.raised(ceiling);
        let last = clock.issue(late_us).unwrap();
        assert!(clock.ceiling_due(late_us).is_none(), "it is far away now");
        let restarted = HybridClock::new(SETTINGS, ceiling);
        restarted.raised(restarted.ceiling_due(late_us).unwrap());
        // No timestamps are issued until the wall clock is close enough.
        assert!(matches!(restarted.issue(late_us), Err(ClockError::Behind { .. })));
        assert_eq!(restarted.beyond_us(late_us), Some(2_000_000));
        assert!(restarted.issue(late_us + 1_600_000).unwrap() > last.max(ceiling));
        assert_eq!(restarted.beyond_us(late_us + 1_600_000), None);
    }

    #[test]
    fn extremes_overflow_nowhere() {
        let clock = HybridClock::new(SETTINGS, u64::MAX);
        assert!(matches!(clock.issue(i64::MAX), Err(ClockError::Behind { .. })));
        let clock = HybridClock::new(SETTINGS, 0);
        assert!(clock.issue(i64::MIN).is_err());
        assert!(matches!(clock.observe(i64::MIN, u64::MAX), Err(ClockError::Ahead { .. })));
        assert_eq!(clock.ceiling_due(i64::MAX), Some(i64::MAX as u64 + 2_000_000));
    }
}
