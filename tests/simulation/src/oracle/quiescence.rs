//! Quiescence: without faults no operation or parked request is left over on any node. At no time does a node have more work
//! under way than its clients can have caused.

use crate::machine::Machine;

/// The first node with work left over, although clients wait for one read at most.
pub fn problem(machines: &[Machine]) -> Option<String> {
    machines.iter().enumerate().find_map(|(number, machine)| {
        let node = &machine.life.as_ref()?.node;
        let (operations, parked) = (node.operations(), node.depths().parked.now);
        if operations as u64 > node.depths().timers {
            return Some(format!("node {number} has an operation without a timer"));
        }
        let is_busy = operations > OPERATIONS_MAX || parked > 0;
        is_busy
            .then(|| format!("node {number} has {operations} operations under way and {parked} that wait for the log"))
    })
}

/// The queue depths of a node, if one exceeds what the clients can have caused. Checked under faults too.
pub fn overflow(machine: &Machine) -> Option<String> {
    let node = &machine.life.as_ref()?.node;
    let (depths, view) = (node.depths(), node.cluster_state());
    let has_own_writes = view.is_some_and(|view| view.user_tables().any(|t| t.stream.is_some() || !t.views.is_empty()));
    let most = depths.operations.now.max(depths.parked.now).max(depths.changes.now).max(depths.timers / TIMERS_EACH);
    (most > UNDER_WAY_MAX + if has_own_writes { OWN_WRITES_MAX } else { 0 }).then(|| format!("{depths:?}"))
}

/// Limit of each queue. There are at most 14 clients with one request each; timed-out requests and repairs end within seconds.
const UNDER_WAY_MAX: u64 = 64;
/// A stream's publisher repeats up to so many writes at a time, and a node gets as many hints at a time, which may need entries in views.
const OWN_WRITES_MAX: u64 = 512;
/// Timers of one operation, at most, superseded ones included.
const TIMERS_EACH: u64 = 16;
/// Operations that may be left over: one request per client, which the node may have retried.
const OPERATIONS_MAX: usize = 16;
