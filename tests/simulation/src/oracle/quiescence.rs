//! Quiescence: without faults no operation or parked request is left over on any node. At no time does a node have more work
//! under way than its clients can have caused.

use crate::machine::Machine;

/// The first node with work left over, although clients wait for one read at most.
pub fn problem(machines: &[Machine]) -> Option<String> {
    machines.iter().enumerate().find_map(|(number, machine)| {
        let node = &machine.life.as_ref()?.node;
        let (operations, parked) = (node.operations(), node.depths().parked.now);
        let is_busy = operations > OPERATIONS_MAX || parked > 0;
        is_busy
            .then(|| format!("node {number} has {operations} operations under way and {parked} that wait for the log"))
    })
}

/// The queue depths of a node, if one exceeds what the clients can have caused. Checked under faults too.
pub fn overflow(machine: &Machine) -> Option<String> {
    let depths = machine.life.as_ref()?.node.depths();
    let most = depths.operations.now.max(depths.parked.now).max(depths.changes.now).max(depths.timers / TIMERS_EACH);
    (most > UNDER_WAY_MAX).then(|| format!("{depths:?}"))
}

/// Limit of each queue. There are at most 14 clients with one request each; timed-out requests and repairs end within seconds.
const UNDER_WAY_MAX: u64 = 64;
/// Timers of one operation, at most, superseded ones included.
const TIMERS_EACH: u64 = 16;
/// Operations that may be left over: one request per client, which the node may have retried.
const OPERATIONS_MAX: usize = 16;
