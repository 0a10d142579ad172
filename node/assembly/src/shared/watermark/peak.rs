//! Keeps new tombstones ahead of the other nodes' purge horizons after the clocks have gone back.
//!
//! A node that is down meanwhile does not forget its watermarks. If the clocks then return, it would never get a tombstone that is dated
//! before its horizon. So deletions are dated by the *peak*, the latest watermark, until all nodes have established a new watermark.

use std::sync::atomic::{AtomicI64, Ordering};

use starling_planted::{Bug, is_planted};
use starling_storage::engine::Durability;
use starling_storage::expiry::date_no_earlier_than;
use starling_storage::model::Partition;
use starling_storage::store::{Store, StoreError};

use super::{RepairWatermark, STORE_INTERVAL_S};

/// Key of the latest watermark that another node may still have, in seconds (i64).
const KEY: &[u8] = b"node/watermark_peak";

/// In seconds since 1970.
pub(super) struct Peak {
    at_s: AtomicI64,
    stored_s: AtomicI64,
}

impl Peak {
    pub fn load(store: &Store, least_s: i64) -> Self {
        let stored = store.meta().get(KEY).ok().flatten().and_then(|value| value.first_chunk().copied());
        let at_s = stored.map_or(least_s, i64::from_be_bytes);
        Peak { at_s: at_s.into(), stored_s: at_s.into() }
    }

    /// Takes a time that a watermark is about to reach. An idle node stores it less often.
    pub fn raise(&self, store: &Store, at_s: i64, is_idle: bool) -> Result<(), StoreError> {
        let at_s = self.at_s.fetch_max(at_s, Ordering::Relaxed).max(at_s);
        let unstored_s = at_s.saturating_sub(self.stored_s.load(Ordering::Relaxed));
        if unstored_s >= if is_idle { STORE_INTERVAL_S } else { 1 } { self.set(store, at_s) } else { Ok(()) }
    }

    fn set(&self, store: &Store, at_s: i64) -> Result<(), StoreError> {
        store.meta().put_all(&[(KEY, Some(&at_s.to_be_bytes()))], Durability::NoSync)?;
        [&self.at_s, &self.stored_s].iter().for_each(|known_s| known_s.store(at_s, Ordering::Relaxed));
        Ok(())
    }
}

impl RepairWatermark {
    /// Ends a peak in the future, because all nodes have gossiped times of the present.
    pub(super) fn lower_peak(&self, store: &Store, now_s: i64) {
        if self.peak.at_s.load(Ordering::Relaxed) > now_s.saturating_add(self.margin_s) {
            // After a failure, the next call tries again.
            let _ = self.peak.set(store, now_s);
        }
    }

    /// Dates a write's deletions and expiring cells late enough for all purge horizons. That changes nothing unless the clocks have gone back by about
    /// `gc_grace_seconds` or more.
    #[inline]
    pub fn date_deletions(&self, partition: &mut Partition, gc_grace_s: u32) {
        if is_planted(Bug::WatermarkStaysAhead) {
            return;
        }
        // Another node's watermark may be a little later than this node's.
        let least_s = self.peak.at_s.load(Ordering::Relaxed).saturating_add(self.margin_s - i64::from(gc_grace_s));
        date_no_earlier_than(partition, least_s);
    }
}
