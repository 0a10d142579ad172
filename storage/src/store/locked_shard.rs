//! Shards that are locked for a commit, or for another change of their data.

use parking_lot::{Mutex, MutexGuard};
use starling_planted::{Bug, is_planted};

use crate::model::Mutation;

use super::dead_runs::DeadRuns;
use super::recent::RecentCommits;
use super::{Shard, Store};

/// A locked shard. Its commit has ended once this is dropped.
pub(super) struct LockedShard<'a> {
    pub number: usize,
    pub recent: MutexGuard<'a, RecentCommits>,
    dead_runs: &'a Mutex<DeadRuns>,
    /// Whether reads skip runs of dead rows, which writes may end.
    has_dead_runs: bool,
    is_all_touched: bool,
}

impl<'a> LockedShard<'a> {
    fn new(number: usize, shard: &'a Shard) -> Self {
        let recent = shard.recent.lock();
        let has_dead_runs = shard.dead_runs.lock().begin_commit();
        LockedShard { number, recent, dead_runs: &shard.dead_runs, has_dead_runs, is_all_touched: false }
    }

    /// Takes what is about to be written to a partition.
    pub fn touch(&mut self, prefix: &[u8], mutation: &Mutation) {
        self.recent.touch(prefix, mutation);
        // Repairs have no stamp.
        if self.has_dead_runs && (mutation.issue_stamp != 0 || !is_planted(Bug::SkipWhatIsRepaired)) {
            self.dead_runs.lock().touch(prefix, &mutation.partition);
        }
    }

    /// Any partition may be changed.
    pub fn touch_all(&mut self) {
        self.recent.touch_all();
        self.forget_dead_runs();
    }

    /// Makes reads forget which rows they have found dead.
    pub fn forget_dead_runs(&mut self) {
        self.dead_runs.lock().clear();
        self.is_all_touched = true;
    }
}

impl Drop for LockedShard<'_> {
    fn drop(&mut self) {
        let mut dead_runs = self.dead_runs.lock();
        if self.is_all_touched {
            // Also what a read has found meanwhile.
            dead_runs.clear();
        }
        dead_runs.end_commit();
    }
}

impl Store {
    /// Locks one shard, and begins a commit in it.
    pub(super) fn lock_shard(&self, number: usize) -> LockedShard<'_> {
        LockedShard::new(number, &self.shards[number])
    }

    /// Locks those shards whose bits are set, in order, and begins a commit in each.
    pub(super) fn lock_shards(&self, wanted: u64) -> Vec<LockedShard<'_>> {
        let shards = self.shards.iter().enumerate().filter(|(number, _)| wanted & (1 << number) != 0);
        shards.map(|(number, shard)| LockedShard::new(number, shard)).collect()
    }
}
