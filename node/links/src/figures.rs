//! Metrics of the connections between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starling_message::Lane;
use starling_ring::HostId;

use super::lane::QUEUE_MAX_BYTES;
use super::peers::PENDING_MAX_BYTES;
use super::{HANDSHAKES_MAX, Links};

/// Limits of the connections' queues.
pub struct LinkLimits {
    /// Size of the send queue of one lane, in bytes.
    pub lane_bytes: usize,
    /// Size of the messages for one node that wait for a connection, in bytes.
    pub kept_bytes: usize,
    /// Number of simultaneous incoming handshakes.
    pub handshakes: usize,
}

/// The limits in force.
pub const LIMITS: LinkLimits =
    LinkLimits { lane_bytes: QUEUE_MAX_BYTES, kept_bytes: PENDING_MAX_BYTES, handshakes: HANDSHAKES_MAX };

/// Metrics of the connections to one node; usually there is one connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerMetrics {
    /// Number of connections.
    pub links: usize,
    /// Size of the longest send queue of each lane in bytes, in the order of [`Lane::ALL`].
    pub lane_bytes: [usize; Lane::ALL.len()],
    /// Shortest round-trip time of the connections.
    pub round_trip: Duration,
}

impl Links {
    /// Metrics of each connected node.
    pub fn peers(&self) -> BTreeMap<HostId, PeerMetrics> {
        let links = self.peers.read().all();
        let mut peers: BTreeMap<HostId, PeerMetrics> = BTreeMap::new();
        for link in links {
            let peer = peers.entry(link.host_id).or_default();
            let round_trip = link.round_trip();
            peer.round_trip = if peer.links == 0 { round_trip } else { peer.round_trip.min(round_trip) };
            peer.links += 1;
            for lane in Lane::ALL {
                let most = &mut peer.lane_bytes[lane as usize];
                *most = (*most).max(link.lane(lane).depth_bytes());
            }
        }
        peers
    }

    /// Largest size of messages that wait for a connection to a single node, in bytes.
    pub fn most_kept_bytes(&self) -> usize {
        self.peers.read().most_kept_bytes()
    }

    /// Number of incoming handshakes in progress.
    pub fn handshakes(&self) -> usize {
        Arc::strong_count(&self.handshakes) - 1
    }
}
