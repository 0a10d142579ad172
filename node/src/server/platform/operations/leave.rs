//! The state of a member's leaving, read from the epoch log.

use serde_json::json;
use starling_assembly::LogStatus;
use starling_cluster::MemberState;
use starling_ring::HostId;

use super::{Outcome, Report};

/// Reports on the leaving of `host`, which had begun by `epoch`.
pub(super) fn report(log: &LogStatus, host: HostId, epoch: u64) -> Report {
    let metadata = &log.metadata;
    let is_awaited = |other: HostId| {
        let mut movements = metadata.all_movements().map(|(_, movement)| movement);
        other == host || movements.any(|movement| movement.involves(host) && movement.incomplete.contains(&other))
    };
    let outcome = match metadata.member_state(host) {
        _ if metadata.epoch() < epoch => before_its_epoch(epoch),
        // The log forgets a joining node that is removed.
        MemberState::Left | MemberState::Unknown => Outcome::Done,
        MemberState::Replaced => Outcome::Failed(format!("{host} was replaced by another node before it had left")),
        _ if metadata.leaving.contains(&host) => obstacle(log, is_awaited).map_or(Outcome::Running, Outcome::Stalled),
        _ => Outcome::Failed(format!("{host} stays: somebody has aborted its leaving")),
    };
    let ranges_moving = metadata.all_movements().filter(|(_, movement)| movement.involves(host)).count();
    let position = metadata.position.to_string();
    Report {
        outcome,
        progress: json!({ "host_id": host.to_string(), "ranges_moving": ranges_moving, "position": position }),
    }
}

/// The state of an operation that this node's copy of the log does not reach. The node may lag, or the id may be wrong.
pub(super) fn before_its_epoch(epoch: u64) -> Outcome {
    Outcome::Stalled(format!("this node's log has not reached epoch {epoch}, so the operation's id may be wrong"))
}

/// The reason why ranges cannot move at present, if there is one. `is_awaited` tells the nodes that they need.
pub(super) fn obstacle(log: &LogStatus, is_awaited: impl Fn(HostId) -> bool) -> Option<String> {
    if !log.has_majority {
        return Some("fewer than a majority of the voters are up; see `starling admin log`".into());
    }
    // A member that is removed because it is dead is not admitted any more, and nothing waits for it.
    let mut down = log.nodes.iter().filter(|node| !node.alive && node.standing.is_admitted());
    let node = down.find(|node| is_awaited(node.host_id))?;
    Some(format!(
        "node {} at {} is down; start it again, or remove it with `starling admin remove` if it is lost for good",
        node.host_id, node.address
    ))
}
