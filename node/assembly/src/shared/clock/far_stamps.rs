//! Finds the timestamp from the future that half of the members have reached. Half of the nodes can coordinate writes, because
//! the clocks that are ahead win a tie. Fewer nodes with wrong clocks must not stop the other nodes.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_ordering::time::Stamp;
use starling_ring::HostId;
use starling_storage::store::Store;

use super::{NodeClock, Opening};
use crate::shared::cluster_state::ClusterState;

/// The highest timestamp of each node that has sent one from far ahead.
#[derive(Debug, Default)]
pub(super) struct FarStamps(BTreeMap<HostId, Stamp>);

impl FarStamps {
    fn note(&mut self, from: HostId, stamp: Stamp) {
        let highest = self.0.entry(from).or_default();
        *highest = stamp.max(*highest);
    }

    /// The highest timestamp that at least half of these nodes have reached.
    fn of_half(&self, hosts: &[HostId]) -> Option<Stamp> {
        let mut stamps: Vec<Stamp> = hosts.iter().filter_map(|host| self.0.get(host).copied()).collect();
        stamps.sort_unstable();
        stamps.into_iter().rev().nth(hosts.len().div_ceil(2).checked_sub(1)?)
    }

    /// The timestamp to adopt. Half of the live members are enough, because the dead members may have reached it too, and may never
    /// be able to tell. `knows_live` is false while this node starts, and has not seen all live members yet.
    fn common(&mut self, cluster: &ClusterState, knows_live: bool) -> Option<Stamp> {
        let all = cluster.metadata.members.iter().map(|member| member.host_id);
        let mut members: Vec<HostId> = all.filter(|host| !cluster.metadata.is_gone(*host)).collect();
        self.0.retain(|host, _| members.contains(host));
        let of_all = self.of_half(&members);
        members.retain(|host| {
            *host == cluster.local || cluster.topology().index_of(*host).is_some_and(|at| cluster.is_alive(at))
        });
        of_all.max(self.of_half(&members).filter(|_| knows_live))
    }
}

impl NodeClock {
    /// An upper bound of the timestamps of the messages that this node has received, including the timestamps that it has rejected.
    /// If this node's clock is right, a rejected timestamp counts only as far as another good clock can be ahead.
    pub(crate) fn latest_received(&self) -> Stamp {
        let (last, rejected) = (self.hybrid.last(), self.highest_rejected.load(Ordering::Relaxed));
        if rejected <= last {
            return last;
        }
        let is_right = self.trusted_wall_us().is_some() && self.is_confirmed();
        if is_right { last.max(rejected.min(self.reachable() + self.max_skew_us)) } else { rejected }
    }

    /// Takes another node's timestamp that [`NodeClock::observe`] has rejected, and adopts it anyway once half of the members have
    /// reached it. This node then has data with such timestamps or will get it, and has to know them even after those members have left.
    #[cold]
    pub(crate) fn note_rejected(&self, from: HostId, stamp: Stamp, cluster: Option<&ClusterState>, store: &Store) {
        self.highest_rejected.fetch_max(stamp, Ordering::Relaxed);
        if self.is_plausible(stamp) {
            return;
        }
        let knows_live = *self.opening.lock() != Opening::NotYet;
        let mut far_stamps = self.far_stamps.lock();
        far_stamps.note(from, stamp);
        let Some(common) = cluster.and_then(|cluster| far_stamps.common(cluster, knows_live)) else { return };
        drop(far_stamps);
        self.hybrid.inherit(common);
        // At once, because a member can leave within a fraction of a second. If this fails, the watermark job tries again.
        let _ = self.store_seen_after_jump(store);
    }
}
