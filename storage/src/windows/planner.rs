//! Decides from a table's recent writes and reads how long its new windows are, and whether it gets any.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use starling_model::expiry::Lifetime;

use super::layout::{Layout, Plan};
use super::time::{Place, spelling_of};

/// A new usual TTL takes over after this many writes.
const LEAD_MAX: u8 = 16;
/// TTLs that differ by at most this fraction count as the longer one. People add a random part, so that rows do not expire together.
const ALIKE_TTL_SHARE: u32 = 32;
/// A longer value stays outside windows if it expires before it is settled, because a stub then frees its space sooner.
const UNSTUBBED_BYTES_MAX: usize = 64;
/// A grace period above this many seconds and above the TTL suspends purging, as during a restore. A window that was sized for it would
/// keep expired rows long after that suspension.
const GRACE_MAX_S: u32 = 32 * 86_400;
/// The length of the periods of a table that gets no windows, in seconds.
const UNWANTED_PERIOD_S: u32 = 86_400;
/// A read is *sparse* if it opens so many windows, and finds fewer than so many rows in each. Opening a window costs about that many rows.
const SPARSE_WINDOWS_MIN: u32 = 4;
const SPARSE_ROWS_PER_WINDOW: u64 = 16;
/// After so many sparse reads, the next window is as long as it may be.
const SPARSE_READS_MIN: u32 = 16;

/// The counters that writes and reads update without a lock.
#[derive(Default)]
pub(super) struct Activity {
    pub written_bytes: AtomicU64,
    /// Since the last window was created.
    sparse_reads: AtomicU32,
}

impl Activity {
    pub fn note_read(&self, windows: u32, rows: u64) {
        let is_sparse = windows >= SPARSE_WINDOWS_MIN && rows < SPARSE_ROWS_PER_WINDOW * u64::from(windows);
        if is_sparse && self.sparse_reads.load(Ordering::Relaxed) < SPARSE_READS_MIN {
            self.sparse_reads.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// What a table's options ask for.
#[derive(Clone, Copy)]
pub(crate) struct Wish {
    pub window_s: u32,
    pub grace_s: u32,
    /// A smaller window costs more for its files than it saves in purging.
    pub window_bytes_min: u32,
}

#[derive(Default)]
pub(super) struct Planner {
    pub wish: Option<Wish>,
    /// The TTL of most recent writes, and its lead in Boyer and Moore's majority vote.
    ttl_s: u32,
    lead: u8,
    /// The same for the way in which writes spell their times.
    spelling: Option<usize>,
    spelling_lead: u8,
    /// The last write that went outside windows, and the lead of such writes.
    outside: Option<(Place, Lifetime)>,
    outside_lead: u8,
    /// The time over which the volume of writes is measured, in seconds since 1970. It is at most the life of a row.
    observed_s: Option<(i64, i64)>,
    /// The bytes that were written before that time, and the windows that were created since.
    earlier_bytes: u64,
    created_windows: u64,
    /// When the last census ended, in seconds since 1970.
    pub counted_s: Option<i64>,
}

impl Planner {
    /// The plan that follows from the options and the TTLs alone.
    pub fn plain_plan(&self) -> Plan {
        let (window_s, grace_s) = self.wish.map_or((UNWANTED_PERIOD_S, 0), |wish| (wish.window_s, wish.grace_s));
        let is_wanted = self.wish.is_some() && grace_s <= GRACE_MAX_S.max(self.ttl_s);
        Plan {
            window_s: window_s.into(),
            grace_s: grace_s.into(),
            ttl_s: if is_wanted { self.ttl_s.into() } else { 0 },
            is_tentative: self.lead < LEAD_MAX / 2,
            is_long: false,
            is_read_sparsely: false,
            small_after_s: None,
            spelling: self.spelling.filter(|_| self.spelling_lead >= LEAD_MAX / 4),
        }
    }

    /// The plan for the next window. Small or sparsely read tables get long windows, and very small tables get none.
    pub fn plan(&self, activity: &Activity) -> Plan {
        let (plan, bytes_min) = (self.plain_plan(), self.wish.map_or(0, |wish| wish.window_bytes_min));
        let bytes = activity.written_bytes.load(Ordering::Relaxed).saturating_sub(self.earlier_bytes) as f64;
        let observed_s = self.observed_s.filter(|(from_s, to_s)| to_s - from_s >= plan.length_s());
        let is_small = |length_s: i64| {
            observed_s
                .is_some_and(|(from_s, to_s)| bytes * length_s as f64 / ((to_s - from_s) as f64) < bytes_min.into())
        };
        let is_read_sparsely = activity.sparse_reads.load(Ordering::Relaxed) >= SPARSE_READS_MIN;
        Plan {
            is_read_sparsely,
            is_long: is_read_sparsely
                || is_small(plan.length_s())
                || bytes < self.created_windows as f64 * f64::from(bytes_min),
            small_after_s: observed_s.filter(|_| is_small(plan.length_max_s())).map(|(_, now_s)| now_s),
            ..plan
        }
    }

    /// Tells the time. The store has no clock, and the times in rows are old during a repair or a restore.
    pub fn observe(&mut self, activity: &Activity, now_s: i64) {
        let mut from_s = self.observed_s.map_or(now_s, |(from_s, _)| from_s.min(now_s));
        if now_s - from_s > self.plain_plan().life_s().max(1) {
            let bytes = activity.written_bytes.load(Ordering::Relaxed).saturating_sub(self.earlier_bytes);
            (from_s, self.earlier_bytes) = (from_s.midpoint(now_s), self.earlier_bytes + bytes / 2);
            self.created_windows /= 2;
        }
        self.observed_s = Some((from_s, now_s));
    }

    pub fn note_created(&mut self, activity: &Activity) {
        self.created_windows += 1;
        activity.sparse_reads.store(0, Ordering::Relaxed);
    }

    /// The TTL that a row votes for, or the reason why it votes against windows.
    fn ttl_of(row: &Lifetime, wish: Wish) -> Result<u32, &'static str> {
        let ttl_s = u32::try_from(row.expires_s.saturating_sub(row.written_s)).or(Err("the writes have no TTL"))?;
        if row.settles_s.abs_diff(row.written_s) > wish.window_s.into() {
            Err("the writes' timestamps are in the future")
        } else if ttl_s < wish.grace_s && row.longest_value_bytes > UNSTUBBED_BYTES_MAX {
            Err("the TTL is below gc_grace_seconds, and values exceed 64 bytes")
        } else {
            Ok(ttl_s)
        }
    }

    pub fn vote(&mut self, row: &Lifetime) {
        let Some(wish) = self.wish.filter(|_| row.expires_s > row.written_s) else { return };
        let ttl_s = Self::ttl_of(row, wish).unwrap_or(0);
        if self.lead == 0 {
            self.ttl_s = ttl_s;
        }
        let longer_s = ttl_s.max(self.ttl_s);
        if ttl_s.abs_diff(self.ttl_s) <= longer_s / ALIKE_TTL_SHARE {
            (self.ttl_s, self.lead) = (longer_s, LEAD_MAX.min(self.lead + 1));
        } else {
            self.lead -= 1;
        }
    }

    /// Counts how a written row spells its time, and whether it has gone into a window.
    pub fn note_home(&mut self, place: Place, row: &Lifetime, has_window: bool) {
        let spelling = spelling_of(place);
        if self.spelling_lead == 0 || spelling == self.spelling {
            (self.spelling, self.spelling_lead) = (spelling, LEAD_MAX.min(self.spelling_lead + 1));
        } else {
            self.spelling_lead -= 1;
        }
        if has_window {
            self.outside_lead = self.outside_lead.saturating_sub(1);
        } else if row.expires_s > row.written_s {
            (self.outside, self.outside_lead) = (Some((place, *row)), LEAD_MAX.min(self.outside_lead + 1));
        }
    }

    /// The reason why most recent writes have stayed outside windows, if they have.
    pub fn obstacle(&self, activity: &Activity, layout: &Layout) -> Option<&'static str> {
        let is_usual = self.outside_lead >= if layout.windows.is_empty() { 1 } else { LEAD_MAX / 2 };
        let (wish, (place, row)) = self.wish.zip(self.outside).filter(|_| is_usual)?;
        let obstacle = Self::ttl_of(&row, wish).and_then(|ttl_s| match wish.grace_s > GRACE_MAX_S.max(ttl_s) {
            true => Err("gc_grace_seconds exceeds both the TTL and 32 days"),
            false => layout.period_for(place, &row, self.plan(activity)),
        });
        Some(obstacle.err().unwrap_or("the present period has older rows outside windows"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_that_find_few_rows_in_many_windows_make_windows_a_quarter_of_the_ttl() {
        let wish = Some(Wish { window_s: 10, grace_s: 0, window_bytes_min: 0 });
        let planner = Planner { wish, ttl_s: 480, lead: LEAD_MAX, ..Planner::default() };
        let length_after_reads = |windows: u32, rows: u64| {
            let activity = Activity::default();
            (0..SPARSE_READS_MIN).for_each(|_| activity.note_read(windows, rows));
            planner.plan(&activity).length_s()
        };
        assert_eq!([length_after_reads(2, 5), length_after_reads(48, 4_800), length_after_reads(48, 5)], [10, 10, 120]);
    }
}
