//! The job that measures how long requests wait, for the [headroom](crate::server::platform::headroom) of background work.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use starling_assembly::background::Step;
use starling_storage::threads::CommitStats;
use tokio::runtime::Handle;

use crate::server::management::reports::Reports;
use crate::server::platform::headroom::Waits;
use crate::server::platform::job_runner::Job;

/// Time between two measurements while the node serves requests, and between two looks whether it does.
const INTERVAL: Duration = Duration::from_millis(20);
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The limit of compactions changes only by at least this part of their setting, because each change takes RocksDB's mutex.
const LIMIT_STEPS: u64 = 10;

/// Call it within the runtime that serves the requests.
pub fn job(reports: &Arc<Reports>) -> Box<dyn Job> {
    let (node, world, runtime) = (reports.node.clone(), reports.world.clone(), Handle::current());
    let (mut measured_at, mut commits) = (Instant::now(), world.commit_figures());
    // The setting, and the limit that the engine has got for it.
    let mut applied = (0, 0);
    Box::new(move || {
        let (settings, headroom) = (node.running_settings(), &world.jobs.headroom);
        let elapsed = std::mem::replace(&mut measured_at, Instant::now()).elapsed();
        let before = std::mem::replace(&mut commits, world.commit_figures());
        let must_yield = settings.background_work_yields.get() && node.anti_entropy.is_under_load();
        let measure =
            || Waits { for_core: wait_for_core(&runtime), for_commit: wait_for_commit(&before, &commits, elapsed) };
        headroom.observe(must_yield.then(measure), elapsed);

        let setting = settings.compaction_throughput.get().bytes;
        let limit = headroom.of_upkeep(setting);
        let is_back = limit == setting && applied.1 != setting;
        if applied.0 != setting || is_back || limit.abs_diff(applied.1) > setting / LIMIT_STEPS {
            applied = (setting, limit);
            world.store.engine().limit_background_writes(limit);
        }
        Step::Idle(if must_yield { INTERVAL } else { IDLE_INTERVAL })
    })
}

/// How long a new task waits until a thread of the runtime runs it.
fn wait_for_core(runtime: &Handle) -> Duration {
    let ((tell, told), began) = (mpsc::sync_channel(1), Instant::now());
    runtime.spawn(async move { _ = tell.send(began.elapsed()) });
    told.recv_timeout(INTERVAL).unwrap_or(INTERVAL)
}

/// How long the queued writes will take at the rate of the last `elapsed` time.
fn wait_for_commit(before: &CommitStats, now: &CommitStats, elapsed: Duration) -> Duration {
    match now.mutations.saturating_sub(before.mutations) {
        // The writes that were queued then are still waiting.
        0 if before.queued > 0 => elapsed,
        0 => Duration::ZERO,
        committed => elapsed.mul_f64(before.queued.min(now.queued) as f64 / committed as f64),
    }
}
