//! The latest stamp of any write that the cluster stores. If that stamp is in the future, stored data may hide new writes.
//!
//! Each node takes the stamps of the writes that it sends or commits, and the latest stored stamp of every other node. A request that
//! was refused leaves no stamp here, and neither does an append to a change stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_ordering::time::Stamp;
use starling_storage::engine::Durability;
use starling_storage::store::Store;

use super::CEILING_KEY;

/// Key of the latest stamp of a write that the cluster stores, in microseconds since 1970 (u64, big-endian). It is written ahead of any
/// write whose stamp is 2 s later.
const SEEN_KEY: &[u8] = b"node/seen_stamp";
/// A crash takes back the latest stamp by at most this much, in microseconds.
const UNSAVED_US_MAX: u64 = 2_000_000;
/// Stored data may be this much later than the latest stamp that a node knows, in microseconds. That covers a crash, and the time
/// until the other nodes have told their stamps.
pub(super) const UNKNOWN_US_MAX: u64 = 5_000_000;
/// Interval at which the latest stamp is saved in the background, in microseconds.
const SAVE_INTERVAL_US: u64 = 1_000_000;

/// The latest timestamp that the store of a node or a checkpoint records; 0 if there is none.
pub fn stored_stamp(store: &Store) -> Stamp {
    load(store, SEEN_KEY).or_else(|| load(store, CEILING_KEY)).unwrap_or(0)
}

fn load(store: &Store, key: &[u8]) -> Option<Stamp> {
    Some(Stamp::from_be_bytes(store.meta().get(key).ok()??[..].try_into().ok()?))
}

pub(super) struct StoredStamps {
    store: Arc<Store>,
    latest: AtomicU64,
    saved: AtomicU64,
    /// The latest stamp of a write that was far from the saved stamp.
    far: AtomicU64,
    /// The monotonic time of the next save in the background, in microseconds. It is locked during every save.
    save_at_us: Mutex<u64>,
}

impl StoredStamps {
    pub fn new(store: Arc<Store>) -> Self {
        let (latest, is_saved) = (stored_stamp(&store), load(&store, SEEN_KEY).is_some());
        let stamps = StoredStamps {
            store,
            latest: latest.into(),
            saved: latest.into(),
            far: 0.into(),
            save_at_us: Mutex::new(0),
        };
        if !is_saved {
            stamps.save();
        }
        stamps
    }

    pub fn latest(&self) -> Stamp {
        self.latest.load(Ordering::Relaxed)
    }

    /// Takes a stamp that is near the saved one. Returns false for a later stamp, which needs [`StoredStamps::note_far`].
    #[inline]
    pub fn note_near(&self, stamp: Stamp) -> bool {
        let is_near = stamp.saturating_sub(self.saved.load(Ordering::Acquire)) <= UNSAVED_US_MAX;
        if is_near && stamp > self.latest() {
            self.latest.fetch_max(stamp, Ordering::Relaxed);
        }
        is_near
    }

    /// Takes any stamp, and leaves it to the background to save it.
    pub fn note_told(&self, stamp: Stamp) {
        self.latest.fetch_max(stamp, Ordering::Relaxed);
    }

    /// Takes the stamp of a write that must not be committed before [`StoredStamps::save_far`] has run.
    pub fn note_far(&self, stamp: Stamp) {
        self.note_told(stamp);
        self.far.fetch_max(stamp, Ordering::Release);
    }

    /// Saves the latest stamp if a write needs that. The commit log keeps the order of the stamp and the write, so no sync is needed.
    pub fn save_far(&self) {
        let far = self.far.load(Ordering::Acquire);
        if !self.note_near(far) {
            let _saving = self.save_at_us.lock();
            if !self.note_near(far) {
                self.save();
            }
        }
    }

    /// Saves the latest stamp, so that writes seldom have to. A stamp beyond `reachable` is synced at once, because the node that has
    /// told it may not come back.
    pub fn save_if_due(&self, now_us: u64, reachable: Stamp) {
        let mut save_at_us = self.save_at_us.lock();
        let unsaved_us = self.latest().saturating_sub(self.saved.load(Ordering::Acquire));
        let is_urgent = unsaved_us > UNSAVED_US_MAX && self.latest() > reachable;
        if is_urgent || unsaved_us > 0 && now_us >= *save_at_us {
            *save_at_us = now_us + SAVE_INTERVAL_US;
            self.save();
        }
        drop(save_at_us);
        if is_urgent {
            // Commits report a failing disk.
            let _ = self.store.sync();
        }
    }

    /// After a failure the next call tries again. Commits fail meanwhile too, and report the error.
    fn save(&self) {
        let latest = self.latest();
        if self.store.meta().put_all(&[(SEEN_KEY, Some(&latest.to_be_bytes()))], Durability::NoSync).is_ok() {
            self.saved.store(latest, Ordering::Release);
        }
    }
}
