//! The one controller that makes background work yield to requests.
//!
//! It watches how long requests *wait*, for a core or for the commit log, and not their latency, which depends on the query and the network.
//! The headroom halves at each long wait, and grows back slowly. All paced work has a floor, so it still ends on a saturated node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use starling_assembly::background::Pace;

/// A longer wait for a core, or for the commit log, halves the headroom.
const CORE_WAIT_MAX: Duration = Duration::from_millis(2);
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(20);
/// Without long waits, the headroom is back after this time.
const RECOVERY: Duration = Duration::from_secs(5);
/// Streaming and restores keep this share of their speed. Streaming also keeps at least this rate.
const MOVING_FLOOR: f64 = 0.2;
const STREAMING_FLOOR_BYTES_PER_S: u64 = 12 << 20;
/// Repair, indexes and compactions keep this share, because their backlog grows with the requests.
const UPKEEP_FLOOR: f64 = 0.5;
/// The longest pause of a restore.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Which limit of a job is lowered while requests wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Yielding {
    Never,
    Bytes,
    Cpu,
}

/// How long requests have waited lately.
#[derive(Clone, Copy, Debug, Default)]
pub struct Waits {
    pub for_core: Duration,
    pub for_commit: Duration,
}

/// Where background work runs between its floor, at 0, and its limit, at 1.
#[derive(Debug, Default)]
pub struct Headroom {
    /// One minus the headroom, as the bits of an `f64`.
    lack: AtomicU64,
}

impl Headroom {
    pub fn get(&self) -> f64 {
        1.0 - f64::from_bits(self.lack.load(Ordering::Relaxed))
    }

    /// Takes the waits of the last `elapsed` time. `None` means that nothing has to yield.
    pub fn observe(&self, waits: Option<Waits>, elapsed: Duration) {
        let headroom = match waits {
            None => 1.0,
            Some(waits) if waits.for_core > CORE_WAIT_MAX || waits.for_commit > COMMIT_WAIT_MAX => self.get() / 2.0,
            Some(_) => (self.get() + elapsed.div_duration_f64(RECOVERY)).min(1.0),
        };
        self.lack.store((1.0 - headroom).to_bits(), Ordering::Relaxed);
    }

    fn between(&self, floor: f64, limit: u64) -> u64 {
        (floor + self.get() * (limit as f64 - floor)).round() as u64
    }

    /// The present share of a limit of repair, indexes or compactions.
    pub fn of_upkeep(&self, limit: u64) -> u64 {
        self.between(UPKEEP_FLOOR * limit as f64, limit)
    }

    /// A job's present pace.
    pub fn lower(&self, pace: Pace, yielding: Yielding) -> Pace {
        let floor = |limit: u64| (MOVING_FLOOR * limit as f64).max(STREAMING_FLOOR_BYTES_PER_S.min(limit) as f64);
        match yielding {
            Yielding::Never => pace,
            Yielding::Bytes => {
                Pace { bytes_per_s: pace.bytes_per_s.map(|limit| self.between(floor(limit), limit)), ..pace }
            }
            Yielding::Cpu => Pace { cpu_percent: pace.cpu_percent.map(|limit| self.of_upkeep(limit)), ..pace },
        }
    }

    /// The pause of a restore's thread after so much CPU time.
    pub fn pause_after(&self, cpu_us: u64) -> Duration {
        let share = MOVING_FLOOR + self.get() * (1.0 - MOVING_FLOOR);
        Duration::from_micros(cpu_us).mul_f64((1.0 / share - 1.0).max(0.0)).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(20);

    fn streaming_mib(headroom: &Headroom, limit_mib: u64) -> Option<u64> {
        let pace = Pace { bytes_per_s: Some(limit_mib << 20), ..Pace::UNLIMITED };
        headroom.lower(pace, Yielding::Bytes).bytes_per_s.map(|bytes| bytes >> 20)
    }

    #[test]
    fn long_waits_lower_all_work_to_its_floor_and_no_further() {
        let long = [Waits { for_core: TICK, ..Waits::default() }, Waits { for_commit: 2 * TICK, ..Waits::default() }];
        for waits in long {
            let headroom = Headroom::default();
            assert_eq!((streaming_mib(&headroom, 64), headroom.pause_after(1_000)), (Some(64), Duration::ZERO));
            (0..1_000).for_each(|_| headroom.observe(Some(waits), TICK));
            assert_eq!([4, 32, 64, 1_000].map(|limit| streaming_mib(&headroom, limit)), [4, 12, 12, 200].map(Some));
            assert_eq!(headroom.lower(Pace::share(10), Yielding::Cpu), Pace::share(5));
            assert_eq!(headroom.lower(Pace::share(10), Yielding::Never), Pace::share(10));
            assert_eq!(headroom.pause_after(1_000), Duration::from_millis(4));
            headroom.observe(None, TICK);
            assert_eq!(streaming_mib(&headroom, 64), Some(64), "an idle node");
        }
    }

    /// Requests wait in each tick in which streaming runs above 30 MiB/s.
    #[test]
    fn streaming_stays_just_below_the_rate_that_makes_requests_wait() {
        let (headroom, mut late_ticks, mut streamed_mib) = (Headroom::default(), 0, 0);
        for _ in 0..10_000 {
            let mib = streaming_mib(&headroom, 64).unwrap_or(0);
            (late_ticks, streamed_mib) = (late_ticks + u32::from(mib > 30), streamed_mib + mib);
            headroom.observe(Some(Waits { for_core: TICK * u32::from(mib > 30), ..Waits::default() }), TICK);
        }
        assert!(late_ticks < 300 && streamed_mib > 24 * 10_000, "{late_ticks} late ticks, {streamed_mib} MiB");
    }
}
