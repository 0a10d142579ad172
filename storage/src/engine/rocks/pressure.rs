//! Turns the backlog of flushes and compactions into two rates: how fast they may write, and how fast requests may write.
//!
//! Both rates change smoothly with the backlog. So compactions speed up before writers are slowed down, and writers never stop.

/// The pressure is counted in files of level 0. A compaction of that level begins at this pressure.
const USUAL: f64 = 4.0;
/// From this pressure on, compactions have no limit, and writers have one.
const BEHIND: f64 = 12.0;
/// Each rate changes by a factor of two for this much pressure.
const DOUBLING: f64 = 2.0;
/// The writers' limit when it begins, and their lowest limit, in bytes per second.
const WRITES_BYTES_PER_S_MAX: f64 = (256 << 20) as f64;
const WRITES_BYTES_PER_S_MIN: u64 = 1 << 20;
/// So many bytes that levels still have to compact count as one file.
const LEVEL_BYTES_PER_FILE: u64 = 4 << 30;
/// Compactions have no limit from this many such bytes on.
const LEVEL_BYTES_BEHIND: u64 = 8 << 30;

/// The memtables of one column family.
#[derive(Clone, Copy, Debug)]
pub(super) struct Memtables {
    /// The number of full memtables, which wait for a flush or are in a flush.
    pub waiting: u64,
    /// RocksDB stops all writes when so many are full.
    pub count_max: u64,
    /// The size at which a memtable is full, and the size of the memtable that takes the writes.
    pub full_bytes: u64,
    pub active_bytes: u64,
}

impl Memtables {
    /// The room that is left before RocksDB stops writes, if the flushes are behind. A family with two memtables uses its last one
    /// during each flush, so it is behind only once that memtable is half full.
    pub fn last_room_bytes(self) -> Option<u64> {
        let room_bytes = self.full_bytes.saturating_sub(self.active_bytes);
        match self.count_max.saturating_sub(self.waiting) {
            0 => Some(0),
            1 => (self.waiting > 1 || room_bytes <= self.full_bytes / 2).then_some(room_bytes),
            _ => None,
        }
    }
}

/// What flushes and compactions still have to do.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Backlog {
    /// The least [room](Memtables::last_room_bytes) of any column family whose flushes are behind.
    pub last_room_bytes: Option<u64>,
    /// The most files that one space has in level 0, without the extra files that its shape allows.
    pub flushed_files: u64,
    /// The same without ingested files. They seldom overlap each other, so a read skips nearly all of them.
    pub written_files: u64,
    /// Estimated size of what levels have to compact, in bytes.
    pub level_bytes: u64,
    /// The part of that which the present writers have caused.
    pub new_level_bytes: u64,
    /// By how much the tiers are behind the writers, in files.
    pub tier_debt: f64,
    /// Whether the garbage in blob files grows faster than it is collected.
    pub has_much_garbage: bool,
}

impl Backlog {
    fn pressure(self, files: u64) -> f64 {
        (files as f64).max(USUAL + self.tier_debt).max(self.new_level_bytes as f64 / LEVEL_BYTES_PER_FILE as f64)
    }

    /// The limit of flushes and compactions, in bytes per second. `steady` applies while they keep up.
    pub fn background_limit(self, steady: u64) -> Option<u64> {
        let pressure = self.pressure(self.flushed_files);
        let is_behind = pressure >= BEHIND
            || self.last_room_bytes.is_some()
            || self.level_bytes >= LEVEL_BYTES_BEHIND
            || self.has_much_garbage;
        (!is_behind).then(|| (steady as f64 * ((pressure - USUAL) / DOUBLING).exp2()) as u64)
    }

    /// The limit of writers, in bytes per second. Without `can_compact`, a limit would only delay the deletions that make room.
    pub fn writers_limit(self, can_compact: bool) -> Option<u64> {
        let excess = Some(self.pressure(self.written_files) - BEHIND).filter(|excess| *excess >= 0.0 && can_compact);
        let for_compactions = excess.map(|excess| (WRITES_BYTES_PER_S_MAX / (excess / DOUBLING).exp2()) as u64);
        // At any moment, the rest of the memtable lasts for one second.
        for_compactions.into_iter().chain(self.last_room_bytes).min().map(|limit| limit.max(WRITES_BYTES_PER_S_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(count: u64) -> Backlog {
        Backlog { flushed_files: count, written_files: count, ..Backlog::default() }
    }

    #[test]
    fn compactions_speed_up_before_writers_slow_down_and_writers_never_stop() {
        let limits =
            |backlog: Backlog| (backlog.background_limit(50), backlog.writers_limit(true).map(|bytes| bytes >> 20));
        assert_eq!([0, 4, 6, 10].map(files).map(limits), [50, 50, 100, 400].map(|limit| (Some(limit), None)));
        assert_eq!([12, 14, 20, 1_000].map(files).map(limits), [256, 128, 16, 1].map(|mib| (None, Some(mib))));
        assert_eq!(limits(Backlog { tier_debt: 10.0, ..files(0) }), (None, Some(128)));
        assert_eq!(limits(Backlog { last_room_bytes: Some(5 << 20), ..files(0) }), (None, Some(5)));
    }

    #[test]
    fn each_family_is_behind_before_its_last_memtable_is_full() {
        let room = |(waiting, count_max, active_bytes)| {
            Memtables { waiting, count_max, full_bytes: 100, active_bytes }.last_room_bytes()
        };
        assert_eq!([(1, 3, 90), (2, 3, 10), (3, 3, 0)].map(room), [None, Some(90), Some(0)]);
        assert_eq!([(0, 2, 90), (1, 2, 10), (1, 2, 60), (2, 2, 0)].map(room), [None, None, Some(40), Some(0)]);
    }

    #[test]
    fn ingested_files_a_full_disk_and_the_end_of_tiers_slow_no_writer_down() {
        assert_eq!(Backlog { written_files: 3, ..files(90) }.writers_limit(true), None);
        assert_eq!(files(90).writers_limit(false), None);
        let after_tiers = Backlog { level_bytes: 350 << 30, ..files(0) };
        assert_eq!((after_tiers.background_limit(50), after_tiers.writers_limit(true)), (None, None));
    }
}
