//! Keeps background work within a byte rate and a share of one core, by pauses between its steps.

/// The limits of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Share of one core, in percent. CPU time counts, so a job that has to wait for a core does not also pause for longer.
    pub cpu_percent: Option<u64>,
    /// Bytes per second.
    pub bytes_per_s: Option<u64>,
    /// The longest pause, in microseconds, even if a step was too large for the limits.
    pub pause_max_us: u64,
}

impl Pace {
    /// No pauses.
    pub const UNLIMITED: Pace = Pace { cpu_percent: None, bytes_per_s: None, pause_max_us: 5_000_000 };

    /// A share of one core, in percent.
    pub const fn share(percent: u64) -> Pace {
        Pace { cpu_percent: Some(percent), ..Pace::UNLIMITED }
    }
}

/// How much unused time a job may make up for, in microseconds. Without this, every wait for a peer or a timer would lower
/// the job's rate below its limit.
const BURST_US: u64 = 100_000;

/// The pacer of one job, or of the hints for one replica. It remembers work and not a deadline, so a new limit also applies to the
/// current pause. Times are monotonic microseconds.
#[derive(Debug, Default)]
pub struct Pacer {
    /// The time from which the last step is paid for.
    since_us: u64,
    cpu_us: u64,
    bytes: u64,
}

impl Pacer {
    /// Counts a step that began at `began_us`.
    pub fn charge(&mut self, pace: Pace, began_us: u64, cpu_us: u64, bytes: u64) {
        *self = Pacer { since_us: self.next_step_us(pace).max(began_us.saturating_sub(BURST_US)), cpu_us, bytes };
    }

    /// Adds bytes to the last step.
    pub fn add_bytes(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// The earliest time for the next step.
    pub fn next_step_us(&self, pace: Pace) -> u64 {
        let for_cpu_us = pace.cpu_percent.map_or(0, |percent| self.cpu_us * 100 / percent.max(1));
        let for_bytes_us = pace.bytes_per_s.map_or(0, |rate| self.bytes * 1_000_000 / rate.max(1));
        self.since_us + for_cpu_us.max(for_bytes_us).min(pace.pause_max_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn rate(bytes_per_s: u64) -> Pace {
        Pace { bytes_per_s: Some(bytes_per_s), ..Pace::UNLIMITED }
    }

    /// The milliseconds for 1,000 steps, each of which lasts `step_us` and has 1 ms of CPU time and 1,000 bytes.
    fn duration_ms(pace: Pace, start_us: u64, step_us: u64) -> u64 {
        let (mut pacer, mut now_us) = (Pacer::default(), start_us);
        for _ in 0..1_000 {
            pacer.charge(pace, now_us, 1_000, 1_000);
            now_us = pacer.next_step_us(pace).max(now_us + step_us);
        }
        (now_us - start_us) / 1_000
    }

    #[test]
    fn the_stricter_limit_decides() {
        assert_eq!(duration_ms(Pace::UNLIMITED, 0, 1_000), 1_000);
        assert_eq!(duration_ms(Pace { cpu_percent: Some(10), ..rate(500_000) }, 0, 1_000), 10_000);
        assert_eq!(duration_ms(Pace { cpu_percent: Some(10), ..rate(50_000) }, 0, 1_000), 20_000);
    }

    #[test]
    fn a_job_that_waits_for_a_core_keeps_its_share() {
        assert_eq!(duration_ms(Pace::share(10), 0, 9_000), 10_000);
    }

    #[test]
    fn an_idle_hour_allows_only_a_short_burst() {
        assert_eq!(duration_ms(rate(100_000), 3_600_000_000, 0), 9_900);
    }

    #[test]
    fn a_new_limit_changes_the_current_pause() {
        let mut pacer = Pacer::default();
        pacer.charge(rate(1_000), 0, 0, 4_000);
        assert_eq!([1_000, 1_000_000, 1].map(|limit| pacer.next_step_us(rate(limit))), [4_000_000, 4_000, 5_000_000]);
    }
}
