//! What the node depends on: its disk, file descriptors, threads and name lookups. Nothing here waits for any of them.

use std::fmt;

use super::page::Page;
use crate::server::machine::disk::calls;
use crate::server::machine::process::{descriptors, threads};
use crate::server::platform::world::World;

pub(super) fn write(page: &mut Page<'_>, world: &World, stale_parts: usize) -> fmt::Result {
    let in_flight = calls::in_flight().into_iter().map(|(call, taken)| ([("call", call)], taken.as_secs_f64()));
    page.gauges(
        "disk_call_seconds",
        "How long the oldest call to the data directory has been in flight. The call is `open`, `read`, \
         `write`, `sync`, `stat`, `list`, `rename` or `delete`. A call that waits for a free file descriptor \
         counts as `descriptor`.",
        in_flight,
    )?;
    page.counter("disk_call_failures", "Calls that a broken disk or mount has failed.", calls::failures().0)?;
    let gauges = [
        (
            "process_out_of_fds",
            "1 while the process or the machine has no free file descriptor.",
            descriptors::are_used_up().into(),
        ),
        ("process_out_of_threads", "1 while the system refuses new threads.", threads::refusal().is_some().into()),
        (
            "seeds_unresolved",
            "Seeds whose host names the last lookup has not found.",
            world.unresolved_seeds.lock().len(),
        ),
        (
            "metrics_stale_parts",
            "Parts of the metrics page that repeat their last values, because they wait for the disk. The metrics \
             of the process and of disk calls are never stale.",
            stale_parts,
        ),
    ];
    gauges.into_iter().try_for_each(|(name, help, value)| page.gauge(name, help, value as u64))
}
