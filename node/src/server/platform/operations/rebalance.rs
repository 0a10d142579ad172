//! The state of a rebalance, read from the epoch log.

use serde_json::json;
use starling_assembly::LogStatus;

use super::leave::{before_its_epoch, obstacle};
use super::{Outcome, Report};

/// Reports on the rebalance that began in `epoch`; `None` if that is not the latest rebalance, because the log keeps no other.
pub(super) fn report(log: &LogStatus, epoch: u64) -> Option<Report> {
    let metadata = &log.metadata;
    let outcome = match metadata.rebalance().filter(|rebalance| rebalance.epoch == epoch) {
        _ if metadata.epoch() < epoch => before_its_epoch(epoch),
        None => return None,
        Some(rebalance) if rebalance.is_aborted => Outcome::Failed("somebody has aborted the rebalance".into()),
        Some(rebalance) if rebalance.has_ended => Outcome::Done,
        Some(_) => stall(log).map_or(Outcome::Running, Outcome::Stalled),
    };
    let (ranges_moving, position) = (metadata.all_movements().count(), metadata.position.to_string());
    Some(Report { outcome, progress: json!({ "ranges_moving": ranges_moving, "position": position }) })
}

/// Why the ranges of the latest rebalance cannot move, or move back, at present.
pub(in crate::server) fn stall(log: &LogStatus) -> Option<String> {
    let metadata = &log.metadata;
    metadata.rebalance().filter(|rebalance| !rebalance.has_ended)?;
    obstacle(log, |host| {
        metadata.all_movements().any(|(_, movement)| {
            let sources = |new| movement.sources(new, |other| metadata.is_gone(other));
            movement.incomplete.iter().any(|new| *new == host || sources(*new).contains(&host))
        })
    })
}
