//! Takes range movements back to their first step when the new replica stops answering.
//!
//! In the second step of a movement, requests need the new replica as well as the old replicas. The old replicas still
//! have every acknowledged write, so they can serve the range alone again. The sources of the range probe the new replica,
//! and propose the step back early enough for waiting requests to be restarted within their timeout.

use std::collections::BTreeSet;

use starling_ring::HostId;

use super::change::ChangeRequest;
use super::log::LocalLog;
use super::membership::Membership;
use super::movements::{MovedRanges, RangeMovement};
use super::proposals::{Proposals, Requester};
use super::{LogPosition, Metadata};

/// The new replicas to which this node is handing over ranges in the second step.
#[derive(Default)]
pub(super) struct Handovers {
    /// The log entry for which `receivers` was computed.
    position: LogPosition,
    receivers: BTreeSet<HostId>,
}

impl Handovers {
    /// Probes the new replicas, and proposes the step back for a replica that is silent.
    pub fn tick(&mut self, log: &mut LocalLog, proposals: &mut Proposals, now_ms: u64) {
        let Some(metadata) = log.members.metadata().filter(|m| m.can_reset_movements()).cloned() else { return };
        if std::mem::replace(&mut self.position, metadata.position) != metadata.position {
            self.receivers = receivers(&metadata, log.members.host_id());
        }
        for host in &self.receivers {
            log.members.probes.watch(now_ms, *host);
        }
        for host in &self.receivers {
            if log.members.probes.is_silent(*host) && log.has_majority() && !proposals.has(Requester::Nobody) {
                let ranges = ranges_to_reset(&log.members, &metadata, *host);
                proposals.request_first(log, now_ms, ChangeRequest::reset_movements(*host, ranges));
            }
        }
    }
}

fn receivers(metadata: &Metadata, source: HostId) -> BTreeSet<HostId> {
    let mut receivers = BTreeSet::new();
    for (_, movement) in metadata.all_movements().filter(|(_, movement)| movement.is_joint) {
        let needs_source = |new: &HostId| movement.sources(*new, |host| metadata.is_gone(host)).contains(&source);
        receivers.extend(movement.incoming().into_iter().filter(needs_source));
    }
    receivers
}

/// The ranges that `receiver` is getting in the second step. A new replica deletes its copy when the first step begins, so
/// ranges are left out if one of their sources is down: the copy may be the last one.
fn ranges_to_reset(members: &Membership, metadata: &Metadata, receiver: HostId) -> MovedRanges {
    let can_reset = |movement: &RangeMovement| {
        movement.is_joint && movement.is_new_at(receiver) && members.has_live_sources(metadata, movement, receiver)
    };
    let mut ranges = MovedRanges::new();
    for (keyspace, movement) in metadata.all_movements().filter(|(_, movement)| can_reset(movement)) {
        ranges.entry(keyspace.to_owned()).or_default().push(movement.range());
    }
    ranges
}
