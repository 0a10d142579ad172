//! Stores a recent timestamp, so that a restarted node knows how late its data is even if its clock was set back.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_ordering::time::Stamp;
use starling_storage::engine::Durability;
use starling_storage::store::{Store, StoreError};

use super::CEILING_KEY;

/// Key of a recent timestamp that this node has adopted.
const SEEN_KEY: &[u8] = b"node/seen_stamp";

/// A power cut may take back the stored timestamp by this much, in microseconds, unless the clocks have jumped. The first write
/// after a longer pause waits for one more sync.
pub(super) const UNSYNCED_US_MAX: u64 = 10_000_000;

/// The latest timestamp that the store of a node or a checkpoint records; 0 if there is none.
pub fn stored_stamp(store: &Store) -> Stamp {
    load(store, SEEN_KEY).max(load(store, CEILING_KEY))
}

fn load(store: &Store, key: &[u8]) -> Stamp {
    let value = store.meta().get(key).ok().flatten().and_then(|value| value[..].try_into().ok());
    value.map_or(0, Stamp::from_be_bytes)
}

pub(super) struct SeenStamp {
    /// The value of [`SEEN_KEY`], or the ceiling if that is higher.
    stored: AtomicU64,
    /// The monotonic time of the last write, in microseconds. It is locked during a write.
    stored_at_us: Mutex<u64>,
    max_skew_us: u64,
}

impl SeenStamp {
    pub fn new(store: &Store, ceiling: Stamp, now_us: u64, max_skew_us: u64) -> Self {
        SeenStamp { stored: ceiling.max(load(store, SEEN_KEY)).into(), stored_at_us: Mutex::new(now_us), max_skew_us }
    }

    pub fn stored(&self) -> Stamp {
        self.stored.load(Ordering::Acquire)
    }

    /// Stores `last` if it is new. It is synced only after a jump or a long pause. Otherwise the next sync of the commit log covers it.
    pub fn store(&self, store: &Store, last: Stamp, now_us: u64) -> Result<(), StoreError> {
        let mut stored_at_us = self.stored_at_us.lock();
        let step_us = last.saturating_sub(self.stored());
        if step_us == 0 {
            return Ok(());
        }
        let usual_us = now_us.saturating_sub(*stored_at_us).saturating_add(self.max_skew_us);
        let is_jump = step_us > usual_us.min(UNSYNCED_US_MAX.max(self.max_skew_us));
        let durability = if is_jump { Durability::Sync } else { Durability::NoSync };
        store.meta().put_all(&[(SEEN_KEY, Some(&last.to_be_bytes()))], durability)?;
        *stored_at_us = now_us;
        self.stored.store(last, Ordering::Release);
        Ok(())
    }
}
