//! Counts the bytes that are exchanged with each rack, as a cloud would bill them.

use std::collections::BTreeMap;

use starling_message::Location;

use super::Links;
use super::connection::Link;

/// Sizes of UDP payloads, in bytes. They include QUIC's headers, acknowledgements and repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The bytes that this node has sent.
    pub sent_bytes: u64,
    /// The bytes that this node has received.
    pub received_bytes: u64,
}

/// The part of a connection's traffic that is in the totals.
#[derive(Default)]
pub(super) struct Counted {
    /// Kept for the time after the other node has left the cluster.
    location: Option<Location>,
    traffic: Traffic,
}

impl Links {
    /// The traffic with each rack since this node's start.
    #[doc(hidden)]
    pub fn traffic(&self) -> BTreeMap<Location, Traffic> {
        let links = self.peers.read().all();
        links.iter().for_each(|link| self.count_traffic(link));
        self.traffic.lock().clone()
    }

    /// Adds a connection's new traffic to the totals, as soon as the other node's rack is known.
    pub(super) fn count_traffic(&self, link: &Link) {
        let mut counted = link.counted.lock();
        counted.location = counted.location.take().or_else(|| self.inbox()?.location_of(link.host_id));
        let Some(location) = counted.location.clone() else { return };
        let (now, mut totals) = (link.traffic(), self.traffic.lock());
        let (before, total) = (std::mem::replace(&mut counted.traffic, now), totals.entry(location).or_default());
        total.sent_bytes += now.sent_bytes - before.sent_bytes;
        total.received_bytes += now.received_bytes - before.received_bytes;
    }
}
