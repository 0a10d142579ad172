//! The shards of a store: the locks that order commits and all other changes of a partition.

use std::ops::{Deref, DerefMut};

use parking_lot::{Mutex, MutexGuard};
use starling_model::model::Mutation;
use starling_planted::{Bug, is_planted};
use starling_ring::Token;

use super::dead_runs::{DeadRuns, SIZE_MAX_BYTES};
use super::recent::RecentCommits;

/// The shards. Each has an equal part of the tokens.
pub(crate) struct Shards(Vec<Shard>);

struct Shard {
    /// Locked while a batch is written, and while a fold or purge replaces data.
    recent: Mutex<RecentCommits>,
    dead_runs: Mutex<DeadRuns>,
}

/// The thread that gets a shard's lock next.
#[derive(Clone, Copy)]
enum Release {
    /// Whichever thread runs first, which is the fastest way for commits to share a lock.
    ToFirstThread,
    /// A thread that waits. Otherwise, background work that locks again at once could starve the commits.
    ToWaitingThread,
}

/// The lock of a shard's recent commits.
pub(crate) struct RecentGuard<'a> {
    /// `None` only while this is dropped.
    guard: Option<MutexGuard<'a, RecentCommits>>,
    release: Release,
}

impl Deref for RecentGuard<'_> {
    type Target = RecentCommits;

    fn deref(&self) -> &RecentCommits {
        self.guard.as_ref().expect("the lock is held")
    }
}

impl DerefMut for RecentGuard<'_> {
    fn deref_mut(&mut self) -> &mut RecentCommits {
        self.guard.as_mut().expect("the lock is held")
    }
}

impl Drop for RecentGuard<'_> {
    fn drop(&mut self) {
        if let (Some(guard), Release::ToWaitingThread) = (self.guard.take(), self.release) {
            MutexGuard::unlock_fair(guard);
        }
    }
}

impl Shard {
    fn lock(&self, release: Release) -> RecentGuard<'_> {
        RecentGuard { guard: Some(self.recent.lock()), release }
    }
}

/// A locked shard. Its commit has ended once this is dropped.
pub(crate) struct LockedShard<'a> {
    pub number: usize,
    pub recent: RecentGuard<'a>,
    dead_runs: &'a Mutex<DeadRuns>,
    /// Whether reads skip runs of dead rows, which writes may end.
    has_dead_runs: bool,
    is_all_touched: bool,
}

impl<'a> LockedShard<'a> {
    fn new(number: usize, shard: &'a Shard, release: Release) -> Self {
        let recent = shard.lock(release);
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

impl Shards {
    pub(crate) fn new(count: usize) -> Self {
        let dead_runs = || Mutex::new(DeadRuns::new(SIZE_MAX_BYTES / count));
        Shards((0..count).map(|_| Shard { recent: Mutex::default(), dead_runs: dead_runs() }).collect())
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// The shard of a partition.
    pub(crate) fn number_of(&self, token: Token) -> usize {
        // The lower bits of tokens are uniformly distributed.
        (token.0 as u64 % self.0.len() as u64) as usize
    }

    /// Locks one shard, and begins a commit in it.
    pub(crate) fn lock(&self, number: usize) -> LockedShard<'_> {
        LockedShard::new(number, &self.0[number], Release::ToWaitingThread)
    }

    /// Locks the shards whose bits are set, in order, and begins a commit in each.
    pub(crate) fn lock_set(&self, wanted: u64) -> Vec<LockedShard<'_>> {
        self.lock_each(wanted, Release::ToFirstThread)
    }

    fn lock_each(&self, wanted: u64, release: Release) -> Vec<LockedShard<'_>> {
        let shards = self.0.iter().enumerate().filter(|(number, _)| wanted & (1 << number) != 0);
        shards.map(|(number, shard)| LockedShard::new(number, shard, release)).collect()
    }

    pub(crate) fn lock_all(&self) -> Vec<LockedShard<'_>> {
        self.lock_each(u64::MAX, Release::ToWaitingThread)
    }

    pub(crate) fn lock_of(&self, tokens: impl Iterator<Item = Token>) -> Vec<LockedShard<'_>> {
        self.lock_set(tokens.fold(0u64, |wanted, token| wanted | 1 << self.number_of(token)))
    }

    /// Locks one shard without beginning a commit.
    pub(crate) fn recent(&self, number: usize) -> RecentGuard<'_> {
        self.0[number].lock(Release::ToWaitingThread)
    }

    /// Locks one shard after the other.
    pub(crate) fn each_recent(&self, visit: impl Fn(&mut RecentCommits)) {
        self.0.iter().for_each(|shard| visit(&mut shard.recent.lock()));
    }

    /// Waits until all commits in flight have ended.
    pub(crate) fn wait_for_commits(&self) {
        self.each_recent(|_| {});
    }

    pub(crate) fn dead_runs(&self, number: usize) -> &Mutex<DeadRuns> {
        &self.0[number].dead_runs
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;
    use std::{fs, thread};

    use super::*;

    /// Whether a commit that waits for the lock gets it before `lock` gets it a second time.
    fn commit_comes_between<T>(shards: &Shards, lock: impl Fn() -> T) -> bool {
        let (has_committed, (sender, receiver)) = (AtomicBool::new(false), mpsc::channel());
        thread::scope(|scope| {
            let first = lock();
            scope.spawn(|| {
                sender.send(fs::canonicalize("/proc/thread-self").unwrap()).unwrap();
                let _locked = shards.lock_set(1);
                has_committed.store(true, Ordering::Relaxed);
            });
            let state = receiver.recv().unwrap().join("stat");
            while !fs::read_to_string(&state).unwrap().contains(") S ") {
                thread::yield_now();
            }
            drop(first);
            let _second = lock();
            has_committed.load(Ordering::Relaxed)
        })
    }

    #[test]
    fn background_work_that_locks_again_lets_a_waiting_commit_go_first() {
        let shards = Shards::new(2);
        assert!(commit_comes_between(&shards, || shards.lock_all()));
        assert!(commit_comes_between(&shards, || shards.lock(0)));
        assert!(commit_comes_between(&shards, || shards.recent(0)));
    }
}
