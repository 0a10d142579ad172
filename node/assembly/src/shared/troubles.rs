//! The nodes that cannot be relied on, although gossip may report them as alive. A request that needs one particular node avoids them,
//! and operators see that background work waits for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;
use starling_message::ReplicaFailure;
use starling_ring::HostId;

use super::platform::Platform;

/// A disk is slow if no commit ends for this long while one waits, in microseconds.
const SLOW_COMMIT_US: u64 = 700_000;
/// A disk counts as slow, and a node as restarted, for this long afterwards, in microseconds.
pub(crate) const LINGER_US: u64 = 8_000_000;
/// Requests avoid a node for this long after its last trouble, in microseconds.
const AVOID_US: u64 = 60_000_000;

/// The trouble of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    Down,
    /// It does not answer this node.
    Silent,
    /// It does not answer another node.
    SilentTo(HostId),
    FullDisk,
    SlowDisk,
    Restarted,
}

/// Times are monotonic, in microseconds.
#[derive(Default)]
pub(crate) struct Troubles {
    /// The time since which a commit has waited and none has ended; 0 if no commit waits.
    waiting_since_us: AtomicU64,
    slow_until_us: AtomicU64,
    present: RwLock<BTreeMap<HostId, Trouble>>,
    /// The last time at which each node had a trouble that concerns this node.
    last_us: RwLock<BTreeMap<HostId, u64>>,
    /// Whether `present` has a node that is up. Requests can skip its lock otherwise.
    has_live_node: AtomicBool,
}

impl Troubles {
    /// Call [`Troubles::after_commit`] for each call, even if the commit is refused at once.
    #[inline]
    pub fn before_commit(&self, platform: &dyn Platform) {
        if self.waiting_since_us.load(Ordering::Relaxed) == 0 {
            self.waiting_since_us.store(platform.monotonic_us(), Ordering::Relaxed);
        }
    }

    #[inline]
    pub fn after_commit(&self, platform: &dyn Platform, outcome: Result<(), ReplicaFailure>) {
        self.waiting_since_us.store(0, Ordering::Relaxed);
        if outcome == Err(ReplicaFailure::Storage) {
            self.slow_until_us.store(platform.monotonic_us() + LINGER_US, Ordering::Relaxed);
        }
    }

    /// Whether this node's commits have lately been slow, or have failed. To be called several times a second.
    pub fn watch_own_disk(&self, now_us: u64) -> bool {
        let since_us = self.waiting_since_us.load(Ordering::Relaxed);
        if since_us != 0 && now_us >= since_us + SLOW_COMMIT_US {
            self.slow_until_us.store(now_us + LINGER_US, Ordering::Relaxed);
        }
        now_us < self.slow_until_us.load(Ordering::Relaxed)
    }

    /// Requests also avoid the `joining` nodes for a while, which have yet to prove reliable.
    pub fn set_present(&self, present: BTreeMap<HostId, Trouble>, joining: impl Iterator<Item = HostId>, now_us: u64) {
        let mut last_us = self.last_us.write();
        let own = present.iter().filter(|(_, trouble)| !matches!(trouble, Trouble::SilentTo(_)));
        last_us.extend(own.map(|(host, _)| *host).chain(joining).map(|host| (host, now_us)));
        last_us.retain(|_, at_us| now_us < *at_us + AVOID_US);
        self.has_live_node.store(present.values().any(|trouble| *trouble != Trouble::Down), Ordering::Relaxed);
        *self.present.write() = present;
    }

    pub fn present(&self) -> BTreeMap<HostId, Trouble> {
        self.present.read().clone()
    }

    pub fn is_silent(&self, host: HostId) -> bool {
        self.present.read().get(&host) == Some(&Trouble::Silent)
    }

    /// Whether a live node can be relied on to forward a write to the other replicas of its datacenter.
    pub fn can_forward(&self, host: HostId) -> bool {
        !self.has_live_node.load(Ordering::Relaxed) || !self.present.read().contains_key(&host)
    }

    /// Sorts the more reliable nodes first.
    pub fn rank(&self, host: HostId) -> impl Ord + use<> {
        self.last_us.read().get(&host).copied()
    }

    /// Whether a node is unlikely to store a write of this node in time.
    pub fn is_unfit(&self, host: HostId) -> bool {
        matches!(self.present.read().get(&host), Some(Trouble::Silent | Trouble::FullDisk | Trouble::SlowDisk))
    }
}
