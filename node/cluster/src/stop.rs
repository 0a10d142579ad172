//! A node that stops tells the other nodes, so that they need not wait for the failure detector.

use std::collections::BTreeSet;

use starling_ring::HostId;

use super::Cluster;
use super::message::ClusterMessage;
use super::senders::HAS_LEFT;

/// Interval between the messages to nodes that have not confirmed the stop, in milliseconds.
const RESEND_MS: u64 = 100;

#[derive(Default)]
pub(super) struct StopAnnouncement {
    next_round_ms: u64,
    /// The nodes that have answered that they treat this node as down.
    pub confirmed_by: BTreeSet<HostId>,
}

impl Cluster {
    /// Asks the other nodes to treat this node as down until it restarts. Call it until it returns true, which means that all
    /// live nodes have confirmed. Nodes of release 3 and earlier never confirm.
    pub fn announce_stop(&mut self, now_ms: u64) -> bool {
        let (members, stop) = (&mut self.log.members, self.stop.get_or_insert_default());
        let Some(metadata) = members.metadata().filter(|_| !members.is_stopped) else { return true };
        let others = metadata.admitted().map(|member| member.host_id).filter(|host| *host != members.host_id());
        let unaware: Vec<HostId> =
            others.filter(|host| members.is_alive(*host) && !stop.confirmed_by.contains(host)).collect();
        if now_ms >= stop.next_round_ms {
            stop.next_round_ms = now_ms + RESEND_MS;
            members.publish_stop(&unaware);
            unaware.iter().for_each(|host| members.send(*host, ClusterMessage::Announce));
        }
        unaware.is_empty()
    }

    /// Whether `reason`, for which this node has ended, is the normal end of a decommission. Once a leaving node has announced
    /// its stop, the other nodes treat it as down, and may commit the last entry in its place.
    pub fn is_end_of_decommission(&self, reason: &str) -> bool {
        self.has_left() || self.stop.is_some() && reason.starts_with(HAS_LEFT)
    }

    /// Whether another node has announced its stop, and has not restarted since.
    pub fn has_announced_stop(&self, host: HostId) -> bool {
        self.log.members.stopped_peers.contains(&host)
    }
}
