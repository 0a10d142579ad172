//! In the end all nodes have the same schema, and it matches the responses that clients got.

use crate::ddl::SideSchema;
use crate::machine::Machine;

/// The nodes' positions in the epoch log, if they differ.
pub fn unsettled(machines: &[Machine]) -> Option<String> {
    let positions: Vec<_> = machines
        .iter()
        .filter(|m| !m.is_wiped && !m.has_left)
        .map(|m| m.life.as_ref()?.node.epoch_log.status().map(|log| log.metadata.position))
        .collect();
    let first = positions.first()?;
    (first.is_none() || positions.iter().any(|position| position != first))
        .then(|| format!("the nodes stand on {positions:?}; {}", voters(machines).unwrap_or_default()))
}

/// The voters, and the nodes that are alive, as the first running member sees them.
fn voters(machines: &[Machine]) -> Option<String> {
    let status = machines.iter().find_map(|machine| machine.life.as_ref()?.node.epoch_log.status())?;
    let alive: Vec<_> = status.nodes.iter().filter(|node| node.alive).map(|node| node.host_id).collect();
    Some(format!("voters: {:?}; alive: {alive:?}", status.metadata.deciders))
}

/// What is wrong with the final schema.
pub fn problem(machines: &[Machine], side: &SideSchema) -> Option<String> {
    let logs: Vec<_> = machines.iter().filter_map(|m| m.life.as_ref()?.node.epoch_log.status()).collect();
    let first = logs.first()?;
    let differs = logs.iter().any(|log| log.metadata != first.metadata);
    if differs { Some("two schemas".into()) } else { side.problem(&first.metadata.schema) }
}
