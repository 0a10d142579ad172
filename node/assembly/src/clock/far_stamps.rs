//! Finds the timestamp from the future that most members have reached. A single node's wrong clock must not stop the other nodes.

use std::collections::BTreeMap;

use starling_cluster::Metadata;
use starling_ordering::time::Stamp;
use starling_ring::HostId;

/// The highest timestamp of each node that has sent one from far ahead.
#[derive(Debug, Default)]
pub(super) struct FarStamps(BTreeMap<HostId, Stamp>);

impl FarStamps {
    pub fn note(&mut self, from: HostId, stamp: Stamp) {
        let highest = self.0.entry(from).or_default();
        *highest = stamp.max(*highest);
    }

    /// The highest timestamp that more than half of the members have reached. Half are enough if one of them is leaving, because
    /// that member hands its data to the other members.
    pub fn common(&mut self, metadata: &Metadata) -> Option<Stamp> {
        self.0.retain(|host, _| metadata.member(*host).is_some() && !metadata.is_gone(*host));
        let members = metadata.members.iter().filter(|member| !metadata.is_gone(member.host_id)).count();
        let is_leaving = self.0.keys().any(|host| metadata.leaving.contains(host));
        let needed = if is_leaving { members.div_ceil(2) } else { members / 2 + 1 };
        let mut stamps: Vec<Stamp> = self.0.values().copied().collect();
        stamps.sort_unstable();
        stamps.into_iter().rev().nth(needed - 1)
    }
}
