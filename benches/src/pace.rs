//! Pacing: when operations start, in a closed or an open loop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

/// If an open loop is further behind its schedule than this, the remaining operations are given up.
pub const BEHIND_MAX: Duration = Duration::from_secs(10);

/// Determines when operations start.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// Closed loop: an operation starts when an earlier one has ended.
    Closed,
    /// Open loop: operations start at a fixed rate.
    Open {
        /// Operations per second.
        per_second: u64,
    },
}

impl Pace {
    /// The scheduled start of an operation, counted from the start of the phase; `None` in a closed loop.
    pub fn offset(self, index: u64) -> Option<Duration> {
        match self {
            Pace::Closed => None,
            Pace::Open { per_second } => {
                let nanos = u128::from(index) * 1_000_000_000 / u128::from(per_second);
                Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
            }
        }
    }

    /// Number of operations that should have started by `elapsed`.
    pub fn due(self, elapsed: Duration) -> u64 {
        match self {
            Pace::Closed => u64::MAX,
            Pace::Open { per_second } => {
                let due = elapsed.as_nanos() * u128::from(per_second) / 1_000_000_000 + 1;
                u64::try_from(due).unwrap_or(u64::MAX)
            }
        }
    }

    /// When an operation is let through: at the first tick that is not before its scheduled start.
    fn release(self, index: u64, tick: Duration) -> Option<Duration> {
        let nanos = self.offset(index)?.as_nanos().next_multiple_of(tick.as_nanos().max(1));
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    /// Whether an operation is further behind its schedule than `behind_max`, so that the rest is given up.
    pub fn is_too_late(self, index: u64, elapsed: Duration, behind_max: Duration) -> bool {
        self.offset(index).is_some_and(|offset| elapsed > offset + behind_max)
    }
}

/// Releases the permits for `total` operations of an open loop on schedule, and then one for each worker, so that all
/// workers notice the end. Runs in a thread of its own, since the runtime's timers have a resolution of only a
/// millisecond. It wakes up at most once in a `tick`.
pub fn dispatch(
    pace: Pace,
    tick: Duration,
    start: Instant,
    total: u64,
    workers: usize,
    gate: Arc<Semaphore>,
) -> std::io::Result<()> {
    let run = move || {
        let mut let_through = 0;
        while let_through < total {
            let due = pace.due(start.elapsed()).min(total);
            if due > let_through {
                gate.add_permits(usize::try_from(due - let_through).unwrap_or(Semaphore::MAX_PERMITS >> 1));
                let_through = due;
            }
            if let Some(release) = pace.release(let_through, tick) {
                std::thread::sleep(release.saturating_sub(start.elapsed()));
            }
        }
        gate.add_permits(workers);
    };
    std::thread::Builder::new().name("pace".into()).spawn(run).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_due_at_its_offset() {
        let pace = Pace::Open { per_second: 3_000 };
        for index in [0, 1, 2, 3_000, 12_345_678] {
            let offset = pace.offset(index).unwrap();
            assert!(pace.due(offset + Duration::from_nanos(1)) > index);
            assert!(index == 0 || pace.due(offset - Duration::from_micros(1)) <= index);
        }
        assert_eq!(pace.offset(6_000), Some(Duration::from_secs(2)));
        assert!(!pace.is_too_late(3_000, Duration::from_secs(11), BEHIND_MAX));
        assert!(pace.is_too_late(3_000, Duration::from_secs(12), BEHIND_MAX));
        assert!(Pace::Closed.offset(1).is_none());
    }

    #[test]
    fn operations_wait_for_the_next_tick() {
        let pace = Pace::Open { per_second: 5_000 };
        let releases_us = |tick| [0, 1, 2, 3, 5, 6].map(|index| pace.release(index, tick).unwrap().as_micros());
        assert_eq!(releases_us(Duration::ZERO), [0, 200, 400, 600, 1_000, 1_200]);
        assert_eq!(releases_us(Duration::from_micros(500)), [0, 500, 500, 1_000, 1_000, 1_500]);
    }
}
