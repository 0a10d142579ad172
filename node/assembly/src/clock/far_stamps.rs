//! Finds the timestamp from the future that most members have reached. A single node's wrong clock must not stop the other nodes.

use std::collections::BTreeMap;

use starling_cluster::Metadata;
use starling_ordering::time::Stamp;
use starling_ring::HostId;
use starling_storage::store::Store;

use super::NodeClock;
use crate::View;

/// The highest timestamp of each node that has sent one from far ahead.
#[derive(Debug, Default)]
pub(super) struct FarStamps(BTreeMap<HostId, Stamp>);

impl FarStamps {
    fn note(&mut self, from: HostId, stamp: Stamp) {
        let highest = self.0.entry(from).or_default();
        *highest = stamp.max(*highest);
    }

    /// The highest timestamp that more than half of the members have reached. Half are enough if one of them is leaving, because
    /// that member hands its data to the other members.
    fn common(&mut self, metadata: &Metadata) -> Option<Stamp> {
        self.0.retain(|host, _| metadata.member(*host).is_some() && !metadata.is_gone(*host));
        let members = metadata.members.iter().filter(|member| !metadata.is_gone(member.host_id)).count();
        let is_leaving = self.0.keys().any(|host| metadata.leaving.contains(host));
        let needed = if is_leaving { members.div_ceil(2) } else { members / 2 + 1 };
        let mut stamps: Vec<Stamp> = self.0.values().copied().collect();
        stamps.sort_unstable();
        stamps.into_iter().rev().nth(needed - 1)
    }
}

impl NodeClock {
    /// Takes another node's timestamp that [`NodeClock::observe`] has rejected, and adopts it anyway once most members have reached it.
    /// This node then has data with such timestamps or will get it, and has to know them even after those members have left.
    #[cold]
    pub(crate) fn note_rejected(&self, from: HostId, stamp: Stamp, view: Option<&View>, store: &Store) {
        if self.is_plausible(stamp) {
            return;
        }
        let mut far_stamps = self.far_stamps.lock();
        far_stamps.note(from, stamp);
        let Some(common) = view.and_then(|view| far_stamps.common(&view.metadata)) else { return };
        drop(far_stamps);
        self.hybrid.inherit(common);
        // At once, because a member can leave within a fraction of a second. If this fails, the watermark job tries again.
        let _ = self.store_seen_after_jump(store);
    }
}
