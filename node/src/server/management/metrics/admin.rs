//! Metrics of the admin API.

use std::fmt;

use starling_assembly::Depth;

use super::Page;
use crate::server::platform::operations::OPERATIONS_MAX;
use crate::server::platform::relay::CALLS_MAX;
use crate::server::platform::world::World;

pub(super) fn write(page: &mut Page<'_>, world: &World) -> fmt::Result {
    let calls = Depth::new(world.relay.calls_waiting(), CALLS_MAX);
    page.bounded(
        "admin_calls_waiting",
        "Admin API requests that were forwarded to another node and wait for its response. At the limit, \
         further requests are refused.",
        calls,
    )?;
    // Not `bounded`: it is normal for this to reach its limit, so no alert should fire.
    let help = format!("Long operations that this node remembers, at most {OPERATIONS_MAX}.");
    page.gauge("admin_operations", &help, world.operations.count() as u64)
}
