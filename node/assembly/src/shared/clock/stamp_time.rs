//! Converts between wall-clock times and timestamps. They differ after [`ClockSurvey`](super::ClockSurvey) has found timestamps from
//! the future. Repair watermarks, TTLs and deletion times are always wall-clock times.

use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::RwLock;
use starling_cluster::{AcceptedClocks, StampLine};
use starling_coordinate::paxos::timestamp_us;
use starling_ordering::time::Stamp;
use starling_storage::model::{CellContent, Mutation};

/// This node's copy of the cluster's [`AcceptedClocks`].
#[derive(Default)]
pub(crate) struct StampTime {
    /// [`StampLine::offset_us`] of `accepted`, so that requests need no lock.
    offset_us: AtomicI64,
    accepted: RwLock<AcceptedClocks>,
}

impl StampTime {
    /// Takes the acceptances of the newest metadata. Returns whether they have changed.
    pub fn adopt(&self, accepted: &AcceptedClocks) -> bool {
        let mut known = self.accepted.write();
        let is_new = known.last() != accepted.last();
        known.clone_from(accepted);
        self.offset_us.store(accepted.line().offset_us, Ordering::Release);
        is_new
    }

    /// The line that timestamps follow now.
    #[inline]
    pub fn line(&self) -> StampLine {
        StampLine { offset_us: self.offset_us.load(Ordering::Acquire) }
    }

    fn is_unused(&self) -> bool {
        self.line() == StampLine::default()
    }

    /// The wall-clock time at which a timestamp or ballot was issued, in microseconds since 1970.
    pub fn issued_us(&self, stamp: Stamp) -> i64 {
        if self.is_unused() { timestamp_us(stamp) } else { self.accepted.read().issued_us(timestamp_us(stamp)) }
    }

    /// The same in seconds.
    pub fn issued_s(&self, stamp: Stamp) -> i64 {
        self.issued_us(stamp) / 1_000_000
    }

    /// An upper bound of the timestamps that were issued before a wall-clock time in seconds since 1970.
    pub fn stamp_at(&self, wall_s: u64) -> Stamp {
        let wall_us = wall_s.saturating_mul(1_000_000);
        if self.is_unused() { wall_us } else { self.accepted.read().stamp_at_us(timestamp_us(wall_us)).unsigned_abs() }
    }

    /// The wall-clock time of the last acceptance, in milliseconds since 1970.
    pub fn accepted_ms(&self) -> Option<u64> {
        u64::try_from(self.accepted.read().last()?.wall_us / 1_000).ok()
    }

    /// Lets the cells of a companion table expire by the wall clock. Their TTLs count from their ballots, so they would otherwise
    /// pile up for as long as the ballots are ahead.
    pub fn expire_by_wall_clock(&self, mutation: &mut Mutation) {
        let columns = mutation.partition.rows.iter_mut().flat_map(|(_, row)| &mut row.columns);
        for cell in columns.flat_map(|column| &mut column.cells) {
            if let CellContent::Live { expiry: Some(expiry), .. } = &mut cell.content {
                expiry.expires_at_s = self.issued_s(cell.timestamp_us.unsigned_abs()) + i64::from(expiry.ttl_s);
            }
        }
    }
}
