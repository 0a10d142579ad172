//! The settled time: what any replica had by then, all have.
//!
//! A replica that was away comes back with data that was deleted meanwhile. It must find the tombstones with the others,
//! however long it was away. So `gc_grace_seconds` counts back from the settled time, and not from the present. As hints
//! are not delivered later than that, a deletion has reached all replicas that it ever reaches by a hint before the
//! comparisons that settle it.
//!
//! Each node gossips up to when it has what the other replicas of its tables have, as their comparisons tell
//! (`anti_entropy`). The settled time is the earliest of these times.

use std::sync::atomic::{AtomicI64, Ordering};

use starling_planted::{Bug, is_planted};
use starling_settings::Settings;
use starling_storage::engine::Durability;
use starling_storage::store::Store;

/// Key of the last settled time that this node knew of.
const SETTLED_KEY: &[u8] = b"node/settled";
/// The time is stored when it has advanced by so many seconds.
const STORED_EACH_S: i64 = 60;

/// What a node publishes if it has not been compared with all other replicas of a table yet.
pub(super) const NEVER: u64 = 0;
/// What a node publishes that has to catch up: the others compare themselves with it. A time before there were any data, so
/// that nothing is settled meanwhile.
pub(super) const CATCHING_UP: u64 = 1;
/// What a node publishes that compares nothing: nobody waits for it.
pub(super) const SWITCHED_OFF: u64 = u64::MAX;
/// What a node publishes whose tables have no other replicas.
pub(super) const HAS_NO_OTHERS: u64 = u64::MAX - 1;

/// Up to when deletions are known to all replicas.
pub(super) struct SettledTime {
    /// In seconds since 1970. It never goes back: what all replicas have, they keep, and hand on to new ones.
    at_s: AtomicI64,
    stored_s: AtomicI64,
    /// A deletion may reach its first replicas so much later than it says, as clocks differ and requests take time.
    margin_s: i64,
}

impl SettledTime {
    /// Starts with what the store knows.
    pub fn new(store: &Store, settings: &Settings) -> Self {
        let margin_ms = 2 * settings.max_clock_skew.ms + settings.write_request_timeout.ms;
        let margin_s = i64::try_from(margin_ms.div_ceil(1_000)).unwrap_or(i64::MAX);
        let stored = store.get_meta(SETTLED_KEY).ok().flatten();
        let stored_s = stored.and_then(|value| Some(i64::from_be_bytes(value.get(..8)?.try_into().ok()?)));
        let stored_s = stored_s.unwrap_or(i64::MIN);
        SettledTime { at_s: AtomicI64::new(stored_s), stored_s: AtomicI64::new(stored_s), margin_s }
    }

    /// The settled time, in seconds since 1970; `i64::MIN` while it is not known.
    pub fn at_s(&self) -> i64 {
        if is_planted(Bug::PurgeByTimeAlone) { i64::MAX } else { self.at_s.load(Ordering::Relaxed) }
    }

    /// Takes what each node has published; `None`: nothing yet.
    pub fn note(&self, store: &Store, published: impl Iterator<Item = Option<u64>>, now_s: i64) {
        let Some(at_s) = settled(published, now_s, self.margin_s) else { return };
        if self.at_s.fetch_max(at_s, Ordering::Relaxed) >= at_s {
            return;
        }
        if at_s >= self.stored_s.load(Ordering::Relaxed).saturating_add(STORED_EACH_S) {
            // If it is not stored, tombstones are kept for longer after a restart.
            let stored = store.put_meta_all(&[(SETTLED_KEY, Some(&at_s.to_be_bytes()))], Durability::NoSync);
            if stored.is_ok() {
                self.stored_s.store(at_s, Ordering::Relaxed);
            }
        }
    }

    /// The age from which on tombstones may be left out of an answer at `now_s`, for a table with this
    /// `gc_grace_seconds`.
    pub fn grace_s(&self, gc_grace_s: u32, now_s: i64) -> u32 {
        let unsettled_s = now_s.saturating_sub(self.at_s()).clamp(0, i64::from(u32::MAX));
        gc_grace_s.saturating_add(u32::try_from(unsettled_s).unwrap_or(u32::MAX))
    }
}

fn settled(published: impl Iterator<Item = Option<u64>>, now_s: i64, margin_s: i64) -> Option<i64> {
    let earliest = published.map(|at_s| at_s.unwrap_or(NEVER)).min()?;
    match earliest {
        NEVER => None,
        at_s => Some(i64::try_from(at_s).unwrap_or(i64::MAX).min(now_s).saturating_sub(margin_s)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_node_counts() {
        let settled = |published: &[Option<u64>]| settled(published.iter().copied(), 3_000, 10);
        assert_eq!(settled(&[Some(1_000), Some(2_000)]), Some(990));
        assert_eq!(settled(&[Some(1_000), Some(HAS_NO_OTHERS)]), Some(990));
        assert_eq!(settled(&[Some(1_000), None]), None, "nothing was heard of one");
        assert_eq!(settled(&[Some(SWITCHED_OFF); 2]), Some(2_990));
        assert_eq!(settled(&[Some(9_000)]), Some(2_990), "its clock is ahead");
        assert_eq!(settled(&[]), None);
    }
}
