//! The service level of a role, and what the role has used on this node.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use starling_catalog::auth::service_levels::SHARES_MAX;
use starling_cluster::Metadata;
use starling_message::ReplyTo;

use crate::shared::metrics::Histogram;

/// Names a role in the reads that a coordinator sends to replicas. It is the role's position among all roles, from 1 on. While a role is being
/// created or dropped, a few reads can therefore count for another role. The tag 0 is for all other reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoleTag(pub u32);

impl RoleTag {
    /// The tag travels above these bits of a read's leg, because the released messages cannot get fields.
    const LEG_BITS: u32 = 20;
    pub(super) const MAX: u32 = u32::MAX >> Self::LEG_BITS;

    pub fn of(read: ReplyTo) -> RoleTag {
        RoleTag(read.leg >> Self::LEG_BITS)
    }

    pub(crate) fn add_to(self, leg: &mut u32) {
        *leg |= self.0 << Self::LEG_BITS;
    }

    pub(crate) fn remove_from(leg: u32) -> u32 {
        leg & ((1 << Self::LEG_BITS) - 1)
    }
}

#[derive(Default)]
pub struct RoleAccount {
    pub name: String,
    tag: AtomicU32,
    shares: AtomicU32,
    /// These two are 0 if the role's service level does not have them.
    timeout_ms: AtomicU32,
    requests_per_s_max: AtomicU32,
    /// The work of the requests that this node has coordinated, and of its long reads as a replica. See [`super::work`].
    pub work_ns: AtomicU64,
    pub durations: Histogram,
    /// The time that requests have waited for the role's share before they began.
    pub waited_us: AtomicU64,
    /// The failed requests, with those that a rate limit has refused.
    pub errors: AtomicU64,
    pub refused_by_rate: AtomicU64,
    pub refused_by_partition: AtomicU64,
    pub refused_by_overload: AtomicU64,
}

impl RoleAccount {
    pub(super) fn new(name: &str) -> Self {
        RoleAccount { name: name.to_owned(), shares: SHARES_MAX.into(), ..RoleAccount::default() }
    }

    pub(super) fn follow(&self, metadata: &Metadata, tag: RoleTag) {
        let level = metadata.service_levels().effective(&metadata.roles, &self.name);
        self.tag.store(tag.0, Relaxed);
        self.shares.store(level.shares.map_or(SHARES_MAX, |(shares, _)| shares), Relaxed);
        self.timeout_ms.store(level.timeout_ms.map_or(0, |(ms, _)| ms), Relaxed);
        self.requests_per_s_max.store(level.requests_per_s_max.map_or(0, |(rate, _)| rate), Relaxed);
    }

    pub(crate) fn tag(&self) -> RoleTag {
        RoleTag(self.tag.load(Relaxed))
    }

    pub fn shares(&self) -> u32 {
        self.shares.load(Relaxed)
    }

    pub fn timeout_ms(&self) -> Option<u64> {
        Some(self.timeout_ms.load(Relaxed).into()).filter(|ms| *ms > 0)
    }

    pub fn requests_per_s_max(&self) -> Option<u32> {
        Some(self.requests_per_s_max.load(Relaxed)).filter(|rate| *rate > 0)
    }

    pub fn charge(&self, work_ns: u64) {
        self.work_ns.fetch_add(work_ns, Relaxed);
    }

    /// Counts a request that has ended.
    #[inline(never)]
    pub(crate) fn record(&self, duration_us: u64, has_failed: bool) {
        self.charge(super::work::REQUEST_NS);
        self.durations.record(duration_us);
        if has_failed {
            self.errors.fetch_add(1, Relaxed);
        }
    }
}
