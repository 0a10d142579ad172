//! Compacts the key ranges in which cursors keep stepping over RocksDB's tombstones, such as the purged head of a queue.
//!
//! A range is compacted once those steps have cost about as much as its compaction will. So neither cost can be far above the other.

use std::ops::Range;

use parking_lot::Mutex;
use rocksdb::perf::{PerfContext, PerfMetric};

use super::RocksEngine;
use crate::engine::large_values::LargeValues;
use crate::engine::{Compacted, EngineError, Space};

/// A cursor reports its range if it has stepped over this many tombstones.
pub(super) const REPORTED_STEPS_MIN: u64 = 1_000;
/// Maximum number of ranges. A further range replaces the range that was reported longest ago.
const RUNS_MAX: usize = 256;
/// A step over a tombstone takes as much CPU time as compacting this many bytes.
const BYTES_PER_STEP: u64 = 32;
/// Any compaction counts as at least this size in bytes, because it flushes a memtable and syncs files.
const COMPACTION_BYTES_MIN: u64 = 8 << 20;

thread_local! {
    static COUNTERS: PerfContext = PerfContext::default();
}

/// The number of tombstones that the cursors of this thread have stepped over.
pub(super) fn steps_of_thread() -> u64 {
    COUNTERS.with(|counters| counters.metric(PerfMetric::InternalDeleteSkippedCount))
}

#[derive(Clone)]
struct Run {
    space: Space,
    keys: Range<Vec<u8>>,
    steps: u64,
}

#[derive(Default)]
pub(super) struct TombstoneRuns(Mutex<Vec<Run>>);

impl Run {
    fn overlaps(&self, other: &Run) -> bool {
        self.space == other.space && self.keys.start < other.keys.end && other.keys.start < self.keys.end
    }
}

impl TombstoneRuns {
    pub fn depth(&self) -> (usize, usize) {
        (self.0.lock().len(), RUNS_MAX)
    }

    /// Records a cursor's range. The new range replaces overlapping ranges, because a union would stay wide after one long scan.
    pub fn report(&self, space: Space, keys: Range<Vec<u8>>, steps: u64) {
        let (mut runs, mut new) = (self.0.lock(), Run { space, keys, steps });
        let earlier_steps: u64 = runs.extract_if(.., |run| run.overlaps(&new)).map(|run| run.steps).sum();
        new.steps += earlier_steps;
        runs.truncate(RUNS_MAX - 1);
        runs.insert(0, new);
    }
}

impl RocksEngine {
    /// Compacts a few files of a range that is due. Returns whether that range is done now.
    pub(super) fn compact_due_run(&self) -> Result<bool, EngineError> {
        let may_be_due = |run: &&Run| run.steps * BYTES_PER_STEP >= COMPACTION_BYTES_MIN;
        let runs: Vec<Run> = self.tombstone_runs.0.lock().iter().filter(may_be_due).cloned().collect();
        let Some(due) = runs.into_iter().find(|run| run.steps * BYTES_PER_STEP >= self.rewritten_bytes(run)) else {
            return Ok(false);
        };
        let compacted = self.compact_step(due.space, (&due.keys.start, &due.keys.end), 0);
        // A range that could not be compacted has to become due again.
        self.tombstone_runs.0.lock().retain(|run| !run.overlaps(&due));
        if let Ok(Compacted::UpTo(next)) = &compacted {
            self.tombstone_runs.report(due.space, next.clone()..due.keys.end.clone(), due.steps);
        }
        let is_done = compacted? == Compacted::All;
        Ok(is_done && (due.space != Space::Rows || self.compact_keys(&due.keys.start, &due.keys.end)?))
    }

    /// Estimates what a compaction rewrites: the range itself, level 0, the level below it, and a file of each other level.
    fn rewritten_bytes(&self, run: &Run) -> u64 {
        let (sizes, file_bytes) = (self.file_sizes(), self.background.disk.shape.file_bytes());
        let space = &sizes.spaces[run.space.index()];
        let levels = space.level_bytes.iter().enumerate();
        let around_bytes: u64 =
            levels.map(|(level, bytes)| if level <= space.base_level { *bytes } else { file_bytes.min(*bytes) }).sum();
        around_bytes + self.file_bytes_in(run.space, &run.keys.start, &run.keys.end)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::engine::rocks::RocksSettings;
    use crate::engine::{Batch, Direction, Durability, Engine};

    #[test]
    fn tombstones_are_compacted_only_after_cursors_have_often_stepped_over_them() {
        for (space, direction) in [
            (Space::Rows, Direction::Forward),
            (Space::Rows, Direction::Reverse),
            (Space::Indexes, Direction::Forward),
            (Space::Trees, Direction::Forward),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (engine, mut batch) =
                (RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap(), Batch::new());
            (0..20_000u32).for_each(|key| batch.delete(space, key.to_be_bytes().to_vec()));
            batch.put(space, 10_000u32.to_be_bytes().to_vec(), Vec::new());
            engine.write(batch, Durability::NoSync).unwrap();
            let poll = |_| {
                let before = steps_of_thread();
                assert!(engine.snapshot().unwrap().cursor(space, &[], &[1], direction).unwrap().advance().unwrap());
                let steps = steps_of_thread() - before;
                engine.compact_due_run().unwrap();
                steps
            };
            let steps = Vec::from_iter((0..30).map(poll));
            assert!(steps[20] >= 9_999 && steps[29] == 0, "{space:?}, {direction:?}: {steps:?}");
        }
    }

    #[test]
    fn ranges_that_are_no_longer_read_make_room() {
        let runs = TombstoneRuns::default();
        for key in (0..1_000u32).chain([7, 8, 7, 8]) {
            runs.report(Space::Rows, key.to_be_bytes().to_vec()..(key + 1).to_be_bytes().to_vec(), key.into());
        }
        let runs = runs.0.lock();
        assert_eq!((runs.len(), runs[0].steps, runs[1].steps), (RUNS_MAX, 16, 14));
    }
}
