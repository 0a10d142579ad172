//! Finds out whether requests compete for this node.

use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use crate::server::machine::process::idle_time::CpuTimes;
use crate::server::platform::world::World;

/// The cores are in use if less than this part of them is spare.
const SPARE_PART: f64 = 0.15;
/// Requests that take less than this part of the cores do not compete, even if compactions or other programs take the rest.
const REQUESTS_PART: f64 = 0.1;
/// A thread that is busy for this part of the time is a bottleneck.
const BOTTLENECK_PART: f64 = 0.9;
/// The number of writes that wait for a committer which does not keep up.
const QUEUED_WRITES: usize = 512;

pub(super) struct Sample {
    at: Instant,
    cpu: CpuTimes,
    /// The time for which each thread of the runtime has had work.
    busy: Vec<Duration>,
}

impl Sample {
    pub fn now() -> Sample {
        let runtime = Handle::current().metrics();
        let busy = (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker)).collect();
        Sample { at: Instant::now(), cpu: CpuTimes::now(), busy }
    }

    pub fn is_saturated_since(&self, before: &Sample, world: &World, cores: f64) -> bool {
        let per_s = |now: Duration, then: Duration| now.saturating_sub(then).div_duration_f64(self.at - before.at);
        let idle = self.cpu.idle.zip(before.cpu.idle).map_or(cores, |(now, then)| per_s(now, then));
        let spare = idle.min(cores - per_s(self.cpu.used, before.cpu.used));
        let mut threads = self.busy.iter().zip(&before.busy).map(|(now, then)| per_s(*now, *then));
        let pools = [&world.readers, &world.searchers, &world.disk_readers].map(|pool| pool.read());
        let of_requests = threads.clone().sum::<f64>() + pools.iter().map(|pool| pool.running as f64).sum::<f64>();
        spare < SPARE_PART * cores && of_requests > REQUESTS_PART * cores
            || threads.any(|busy| busy > BOTTLENECK_PART)
            || pools.iter().any(|pool| pool.running == pool.threads && pool.waiting + pool.paused > 0)
            || world.commit_figures().queued > QUEUED_WRITES
    }
}
