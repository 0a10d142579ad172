//! The CPU time that this process has used, and that nobody has used.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub struct CpuTimes {
    pub used: Duration,
    /// The idle time of the cores that this process may run on. Only Linux tells it.
    pub idle: Option<Duration>,
}

impl CpuTimes {
    pub fn now() -> CpuTimes {
        CpuTimes { used: clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default(), idle: idle_time() }
    }
}

#[cfg(target_os = "linux")]
fn idle_time() -> Option<Duration> {
    use rustix::thread::{CpuSet, sched_getaffinity};
    /// The unit of `/proc/stat`, in milliseconds.
    const TICK_MS: u64 = 10;
    let (allowed, text) = (sched_getaffinity(None).ok()?, std::fs::read_to_string("/proc/stat").ok()?);
    let idle_ticks = |line: &str| {
        let (core, times) = line.strip_prefix("cpu")?.split_once(' ')?;
        core.parse().ok().filter(|core| *core < CpuSet::MAX_CPU && allowed.is_set(*core))?;
        // The columns idle and iowait.
        times.split(' ').skip(3).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>()
    };
    // Some sandboxes show only zeros.
    Some(Duration::from_millis(text.lines().filter_map(idle_ticks).sum::<u64>() * TICK_MS))
        .filter(|idle| !idle.is_zero())
}

#[cfg(not(target_os = "linux"))]
fn idle_time() -> Option<Duration> {
    None
}
