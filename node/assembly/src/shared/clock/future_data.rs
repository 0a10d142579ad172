//! Knows whether stored data may have timestamps from the future, because a node's time was ahead while clients wrote.

use std::sync::atomic::Ordering;

use starling_ordering::time::Stamp;

use super::NodeClock;
use super::stored_stamps::UNKNOWN_US_MAX;

impl NodeClock {
    /// An upper bound of the timestamps that the servers have given to stored data, if that bound is in the future. A write then has
    /// to look at the data that it replaces.
    #[inline]
    pub(crate) fn future_until(&self) -> Option<Stamp> {
        Some(self.future_until.load(Ordering::Relaxed)).filter(|until| *until != 0)
    }

    /// Whether each write first reads its rows, because stored timestamps may be in the future.
    pub fn reads_before_writes(&self) -> bool {
        self.future_until().is_some()
    }

    /// The latest stamp of any write that the cluster is known to store.
    pub(crate) fn latest_stored(&self) -> Stamp {
        self.stored.latest()
    }

    /// Takes the stamp of a write before the write is sent or committed. A step forwards is left out if the write `is_harmless`.
    #[inline]
    pub(crate) fn note_write(&self, stamp: Stamp, is_harmless: impl FnOnce() -> bool) {
        if !self.stored.note_near(stamp) && !is_harmless() {
            self.stored.note_far(stamp);
            // If the disk is slow, the write is sent on, and this node's committer waits for the stamp.
            if self.platform.store_clock(false).is_none() {
                self.stored.save_far();
            }
            self.watch_future_data();
        }
    }

    /// Takes another node's latest stored stamp.
    pub(crate) fn note_stored_elsewhere(&self, stamp: Stamp) {
        self.stored.note_told(stamp);
        if self.hybrid.observe(self.stamp_us(self.now_us()), stamp).is_err() {
            self.expect_future_data();
        }
    }

    /// Adopts the latest stamp that a client has seen, so that its next write is later. If that stamp is too far ahead, returns the bound
    /// up to which the client may have seen data from the future.
    pub(crate) fn follow_client(&self, stamp: Stamp) -> Option<Stamp> {
        self.observe(stamp).err().map(|_| stamp.saturating_add(UNKNOWN_US_MAX))
    }

    /// Lets the timestamps begin again at the present, if this node's time has gone back by more than the allowed skew.
    pub(super) fn follow_time_back(&self) {
        if self.hybrid.last() >= self.reachable() {
            self.expect_future_data();
            self.hybrid.restart_at(self.stamp_now());
        }
    }

    /// Begins or ends the time in which writes look at stored data.
    pub(super) fn watch_future_data(&self) {
        let now = self.stamp_now();
        if self.stored.latest() > now + self.max_skew_us {
            self.expect_future_data();
        }
        let _ = self.future_until.try_update(Ordering::Relaxed, Ordering::Relaxed, |until| (until < now).then_some(0));
    }

    fn expect_future_data(&self) {
        self.future_until.fetch_max(self.stored.latest().saturating_add(UNKNOWN_US_MAX), Ordering::Relaxed);
    }

    /// Checks that new writes would win over restored data whose timestamps go up to `stamp`.
    ///
    /// # Errors
    /// A message for the operator. `starling admin accept-clocks` then lets timestamps continue above `stamp`.
    pub fn check_restorable(&self, stamp: Stamp) -> Result<(), String> {
        if self.is_plausible(stamp) || Some(stamp) <= self.future_until() {
            return Ok(());
        }
        self.needed.fetch_max(stamp, Ordering::Relaxed);
        let by_s = stamp.saturating_sub(self.reachable()).div_ceil(1_000_000);
        Err(format!(
            "the snapshot's timestamps are {by_s} s ahead of this cluster's, so new writes would lose to the restored data. Nothing \
             was written. If the clocks are right now, run `starling admin accept-clocks`, and restore again"
        ))
    }
}
