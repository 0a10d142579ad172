//! The deadlines of the coordinator's shards. One task waits for all of them, so that few requests have to wake it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use tokio::sync::Notify;

use crate::server::machine::process::clock;

/// No deadline is set.
const NEVER_MS: u64 = u64::MAX;
/// After a deadline, the task looks again within this time, in milliseconds. It is the shortest delay of a speculative read. So a
/// steady flow of reads never sets a deadline before the task's next look.
const LOOK_AGAIN_MS: u64 = 5;

/// All times are monotonic, in milliseconds.
pub struct Timers {
    /// The earliest deadline of each shard.
    deadlines_ms: Vec<AtomicU64>,
    /// When the task wakes by itself.
    next_look_ms: AtomicU64,
    earlier: Notify,
}

impl Timers {
    pub fn new(shards: usize) -> Self {
        let deadlines_ms = (0..shards).map(|_| AtomicU64::new(NEVER_MS)).collect();
        Timers { deadlines_ms, next_look_ms: AtomicU64::new(NEVER_MS), earlier: Notify::new() }
    }

    /// Sets a deadline of a shard, unless the shard has an earlier one.
    pub fn set(&self, shard: usize, at_ms: u64) {
        let lower = |time_ms: &AtomicU64| at_ms < time_ms.load(SeqCst) && at_ms < time_ms.fetch_min(at_ms, SeqCst);
        if self.deadlines_ms.get(shard).is_some_and(lower) && lower(&self.next_look_ms) {
            self.earlier.notify_one();
        }
    }

    /// Calls `on_time` with each shard whose deadline has passed. It returns the shard's next deadline.
    pub async fn run(&self, on_time: impl Fn(usize) -> Option<u64>) {
        loop {
            let at_ms = self.look(clock::monotonic_us() / 1_000, &on_time);
            let pause = Duration::from_millis(at_ms.saturating_sub(clock::monotonic_us() / 1_000));
            tokio::select! {
                () = self.earlier.notified() => {}
                () = tokio::time::sleep(pause), if at_ms != NEVER_MS => {}
            }
        }
    }

    /// Handles the deadlines that have passed. Returns the time of the next look.
    fn look(&self, now_ms: u64, on_time: &impl Fn(usize) -> Option<u64>) -> u64 {
        let mut next_ms = NEVER_MS;
        for (shard, deadline_ms) in
            self.deadlines_ms.iter().enumerate().filter(|(_, at_ms)| at_ms.load(SeqCst) <= now_ms)
        {
            deadline_ms.store(NEVER_MS, SeqCst);
            deadline_ms.fetch_min(on_time(shard).unwrap_or(NEVER_MS), SeqCst);
            next_ms = now_ms + LOOK_AGAIN_MS;
        }
        // In this order, a deadline that is set meanwhile is either seen here, or wakes the task.
        self.next_look_ms.store(next_ms, SeqCst);
        next_ms = self.deadlines_ms.iter().map(|at_ms| at_ms.load(SeqCst)).fold(next_ms, u64::min);
        next_ms.min(self.next_look_ms.fetch_min(next_ms, SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::pin::pin;

    use super::*;

    #[test]
    fn only_a_deadline_before_the_next_look_wakes_the_task() {
        let (timers, handled) = (Timers::new(3), RefCell::new(Vec::new()));
        let wakes = |shard: usize, at_ms: u64| {
            timers.set(shard, at_ms);
            pin!(timers.earlier.notified()).enable()
        };
        let on_time = |shard: usize| {
            handled.borrow_mut().push(shard);
            (shard == 1).then_some(2_000)
        };
        assert_eq!([wakes(0, 105), wakes(1, 106), wakes(0, 107)], [true, false, false]);
        assert_eq!((timers.look(100, &on_time), handled.take()), (105, vec![]));
        assert_eq!((timers.look(106, &on_time), handled.take()), (111, vec![0, 1]));
        assert!(!wakes(2, 112), "a steady flow of reads");
        assert_eq!((timers.look(111, &on_time), timers.look(112, &on_time), handled.take()), (112, 117, vec![2]));
        assert_eq!(timers.look(117, &on_time), 2_000, "the reads have ended");
        assert!(wakes(1, 200));
        assert_eq!(timers.look(118, &on_time), 200);
    }

    #[test]
    fn an_idle_node_has_no_next_look() {
        let timers = Timers::new(2);
        timers.set(1, 10);
        assert_eq!([10, 15].map(|now_ms| timers.look(now_ms, &|_| None)), [15, NEVER_MS]);
    }
}
