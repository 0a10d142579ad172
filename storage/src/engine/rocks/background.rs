//! Applies the limits that follow from the [backlog](super::pressure): that of flushes and compactions, and that of writers.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rocksdb::{Options, properties};
use starling_rate_limiter::RateLimiter;

use super::RocksEngine;
use super::disk_use::DiskUse;
use super::options::{MEMTABLES, blob_memtable_bytes, memtable_bytes, memtables_max};
use super::pressure::{Backlog, Memtables};
use super::trash::Trash;
use crate::engine::{Batch, BatchOperation, EngineError, Space};

/// The default rate of flushes and compactions while they keep up, in bytes per second. Bursts would delay the syncs of the
/// commit log. Sensible: 30 to 100 MiB/s.
const STEADY_BYTES_PER_S: i64 = 50 << 20;
/// What they may write while they are behind: more than any disk takes.
const UNLIMITED_BYTES_PER_S: i64 = 10_000 << 20;
/// How often the limit lets them go on, in microseconds. 1 to 20 ms.
const REFILL_US: i64 = 2_000;
/// Of so many chances one is given to compactions while flushes wait.
const FLUSHES_PER_COMPACTION: i32 = 10;
/// How much is written by requests between two looks at the backlog, in bytes. 1 to 8 MiB.
const BYTES_PER_LOOK: u64 = 1 << 20;
/// A writer sleeps only if it is this far ahead of its limit.
const AHEAD_MIN: Duration = Duration::from_millis(1);
/// No write sleeps for longer, even if it is very large.
const AHEAD_MAX: Duration = Duration::from_secs(1);

/// The limits of a store, and when to look at them again.
pub(super) struct BackgroundWrites {
    limiter: RateLimiter,
    pub(super) trash: Trash,
    pub(super) disk: DiskUse,
    unseen_bytes: AtomicU64,
    steady_bytes_per_s: AtomicI64,
    /// The limit of writers; 0 for none.
    pub(super) writers_bytes_per_s: AtomicU64,
    /// The time at which the limit allows all writes so far.
    allowed_at: Mutex<Instant>,
    pub(super) delayed_us: AtomicU64,
    /// The number of threads that hold up writes. Flushes and compactions have no limit meanwhile.
    blockers: AtomicU64,
    /// For each space, how many of its files in level 0 may be ingested files.
    pub(super) ingested_files: [AtomicU64; Space::ALL.len()],
}

impl BackgroundWrites {
    /// Limits the store that is opened with these options.
    pub(super) fn limit(options: &mut Options) -> Result<Self, EngineError> {
        let limiter = RateLimiter::new(options, STEADY_BYTES_PER_S, REFILL_US, FLUSHES_PER_COMPACTION);
        Ok(BackgroundWrites {
            limiter: limiter.map_err(EngineError::Open)?,
            trash: Trash::of(options)?,
            disk: DiskUse::unlimited(),
            unseen_bytes: AtomicU64::new(0),
            steady_bytes_per_s: AtomicI64::new(STEADY_BYTES_PER_S),
            writers_bytes_per_s: AtomicU64::new(0),
            allowed_at: Mutex::new(Instant::now()),
            delayed_us: AtomicU64::new(0),
            blockers: AtomicU64::new(0),
            // The last run may have left any number of them.
            ingested_files: Space::ALL.map(|_| AtomicU64::new(u64::MAX)),
        })
    }

    /// The limit, in bytes per second; 0 for none.
    pub(super) fn limit_bytes_per_s(&self) -> u64 {
        match self.limiter.bytes_per_s() {
            UNLIMITED_BYTES_PER_S => 0,
            limited => limited.unsigned_abs(),
        }
    }

    /// Lifts the limit, until requests have written more.
    pub(super) fn hurry(&self) {
        self.limiter.set_bytes_per_s(UNLIMITED_BYTES_PER_S);
        self.trash.hurry();
    }

    /// Whether it is time to look at the backlog, with so much more to be written.
    fn is_due(&self, written_bytes: u64) -> bool {
        let before = self.unseen_bytes.fetch_add(written_bytes, Ordering::Relaxed);
        (before + written_bytes) / BYTES_PER_LOOK > before / BYTES_PER_LOOK
    }

    fn follow(&self, backlog: Backlog) {
        let limit = backlog.background_limit(self.steady_bytes_per_s.load(Ordering::Relaxed).unsigned_abs());
        let limit = limit
            .filter(|_| self.blockers.load(Ordering::Relaxed) == 0)
            .and_then(|limit| i64::try_from(limit).ok())
            .map_or(UNLIMITED_BYTES_PER_S, |limit| limit.min(UNLIMITED_BYTES_PER_S));
        if self.limiter.bytes_per_s() != limit {
            self.limiter.set_bytes_per_s(limit);
        }
        self.writers_bytes_per_s.store(backlog.writers_limit(self.disk.can_compact()).unwrap_or(0), Ordering::Relaxed);
    }

    /// Sleeps for as long as the writers' limit demands for this batch. Metadata never waits.
    pub(super) fn delay(&self, batch: &Batch, size_bytes: usize) {
        let bytes_per_s = self.writers_bytes_per_s.load(Ordering::Relaxed);
        let is_metadata = |operation: &BatchOperation| {
            matches!(operation, BatchOperation::Put(Space::Meta, ..) | BatchOperation::Delete(Space::Meta, _))
        };
        if bytes_per_s == 0 || batch.operations().iter().all(is_metadata) {
            return;
        }
        let (now, mut allowed_at) = (Instant::now(), self.allowed_at.lock());
        let cost = Duration::from_secs_f64(size_bytes as f64 / bytes_per_s as f64);
        *allowed_at = (now.max(*allowed_at) + cost).min(now + AHEAD_MAX);
        let delay = *allowed_at - now;
        drop(allowed_at);
        if delay >= AHEAD_MIN {
            self.delayed_us.fetch_add(delay.as_micros() as u64, Ordering::Relaxed);
            std::thread::sleep(delay);
        }
    }
}

impl RocksEngine {
    /// Lets flushes and compactions write as fast as what is written needs. To be called before that is written.
    pub(super) fn pace_background(&self, written_bytes: usize) {
        if self.background.is_due(written_bytes as u64) {
            self.table_rules.note_load();
            self.background.follow(self.backlog());
            if !self.background.disk.is_tight() {
                self.background.trash.pace();
            }
        }
    }

    /// Runs work that some or all writes wait for, and counts its time as a stall. The work may wait for a flush, so flushes
    /// have no limit meanwhile.
    pub(super) fn hold_up_writes<T>(&self, work: impl FnOnce() -> T) -> T {
        let (background, began) = (&self.background, Instant::now());
        background.blockers.fetch_add(1, Ordering::Relaxed);
        background.limiter.set_bytes_per_s(UNLIMITED_BYTES_PER_S);
        let outcome = work();
        background.blockers.fetch_sub(1, Ordering::Relaxed);
        background.delayed_us.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        background.follow(self.backlog());
        outcome
    }

    pub(super) fn set_steady_rate(&self, bytes_per_s: u64) {
        let rate = i64::try_from(bytes_per_s).ok().filter(|rate| (1..UNLIMITED_BYTES_PER_S).contains(rate));
        self.background.steady_bytes_per_s.store(rate.unwrap_or(UNLIMITED_BYTES_PER_S), Ordering::Relaxed);
        self.background.follow(self.backlog());
    }

    /// Follows the backlog while writers are held back, even if nothing is written. One large batch can fill a memtable between two looks.
    pub(super) fn review_writers_limit(&self) {
        if self.background.writers_bytes_per_s.load(Ordering::Relaxed) > 0 || self.last_room_bytes().is_some() {
            self.background.follow(self.backlog());
        }
    }

    fn backlog(&self) -> Backlog {
        let pending = self.pending_compactions();
        let mut backlog = Backlog {
            last_room_bytes: self.last_room_bytes(),
            level_bytes: pending.level_bytes,
            new_level_bytes: pending.new_level_bytes,
            tier_debt: pending.tiers.debt,
            has_much_garbage: self.separation.is_behind.load(Ordering::Relaxed),
            ..Backlog::default()
        };
        // The family of large values comes after the spaces.
        for (index, files) in self.values_of(&properties::num_files_at_level(0)).enumerate() {
            let (shape, ingested) = (self.background.disk.shape, self.background.ingested_files.get(index));
            let extra = Space::ALL.get(index).map_or(0, |space| shape.extra_flushed_files(*space, &self.settings));
            let ingested = ingested.map_or(0, |ingested| ingested.fetch_min(files, Ordering::Relaxed));
            backlog.flushed_files = backlog.flushed_files.max(files.saturating_sub(extra));
            backlog.written_files = backlog.written_files.max(files.saturating_sub(extra).saturating_sub(ingested));
        }
        backlog
    }

    fn last_room_bytes(&self) -> Option<u64> {
        let rooms = self.families().enumerate().filter_map(|(index, family)| {
            let value = |property| self.db.property_int_value_cf(&family, property).ok().flatten();
            let waiting = value(properties::NUM_IMMUTABLE_MEM_TABLE).filter(|waiting| *waiting > 0)?;
            // The family of large values comes after the spaces.
            let (count_max, wanted_bytes) = match Space::ALL.get(index) {
                Some(space) => (memtables_max(*space), memtable_bytes(*space, &self.settings)),
                None => (MEMTABLES, blob_memtable_bytes(&self.settings)),
            };
            let full_bytes = self.background.disk.shape.memtable_bytes(wanted_bytes) as u64;
            let active_bytes = value(properties::CUR_SIZE_ACTIVE_MEM_TABLE)?;
            Memtables { waiting, count_max, full_bytes, active_bytes }.last_room_bytes()
        });
        rooms.min()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use xxhash_rust::xxh3::xxh3_64;

    use super::{BYTES_PER_LOOK, Ordering, RocksEngine, STEADY_BYTES_PER_S};
    use crate::engine::rocks::RocksSettings;
    use crate::engine::{Batch, Durability, Engine, Space};

    #[test]
    fn a_low_limit_of_flushes_is_lifted_before_the_memtables_of_any_space_are_full() {
        for space in [Space::Indexes, Space::Hints, Space::Meta] {
            let folder = tempfile::tempdir().expect("folder");
            let engine = RocksEngine::open(folder.path(), &RocksSettings::default()).expect("store");
            // At this rate no flush ends during the test.
            engine.limit_background_writes(10_000);
            let noise = (0..8_192u32).flat_map(|number| xxh3_64(&number.to_be_bytes()).to_be_bytes());
            let (value, mut keys) = (Bytes::from_iter(noise), 0u32..);
            while engine.background.limit_bytes_per_s() > 0 {
                assert!(!engine.stats().expect("figures").is_write_stopped, "{space:?}");
                let mut batch = Batch::default();
                batch.put(space, keys.next().expect("a key").to_be_bytes().to_vec(), value.clone());
                engine.write(batch, Durability::NoSync).expect("write");
            }
            assert!(engine.background.writers_bytes_per_s.load(Ordering::Relaxed) > 0, "{space:?}");
        }
    }

    #[test]
    fn flushed_files_that_pile_up_lift_the_limit_and_slow_writers_down_without_a_stop() {
        let folder = tempfile::tempdir().expect("folder");
        let engine = RocksEngine::open(folder.path(), &RocksSettings::default()).expect("store");
        let rows = engine.family(Space::Rows).expect("rows");
        let write = |size_bytes: usize| {
            let mut batch = Batch::default();
            batch.put(Space::Rows, Bytes::from_static(b"key"), Bytes::from(vec![7; size_bytes]));
            engine.write(batch, Durability::NoSync).expect("write");
        };
        let write_much = || write(BYTES_PER_LOOK as usize);
        let limit = || engine.stats().expect("figures").background_write_limit_bytes_per_s;
        write_much();
        assert_eq!(limit(), STEADY_BYTES_PER_S as u64);
        engine.db.set_options_cf(rows, &[("disable_auto_compactions", "true")]).expect("options");
        for _ in 0..40 {
            write(1);
            engine.flush().expect("flush");
        }
        write_much();
        let stats = engine.stats().expect("figures");
        assert_eq!((limit(), stats.delayed_write_rate_bytes, stats.is_write_stopped), (0, 1 << 20, false));
        assert!(stats.stalled_us > 0);
        engine.compact().expect("compaction");
        write_much();
        assert_eq!(
            (limit(), engine.stats().expect("figures").delayed_write_rate_bytes),
            (STEADY_BYTES_PER_S as u64, 0)
        );
    }
}
