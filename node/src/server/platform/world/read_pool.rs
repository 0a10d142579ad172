//! Thread pools for deferred reads of this replica: one for scans, long slices and the rest of reads of many partitions, one
//! for the steps of index lookups and vector searches, and one for short reads that wait for the disk. The runtime's threads handle gossip, connections and other requests, which
//! must not wait for them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};
use starling_assembly::PendingRead;
use starling_assembly::workloads::RoleTag;
use starling_message::ReplicaFailure;
use starling_settings::available_processors;

use super::fair_queue::FairQueue;

/// Maximum number of queued long reads. Further ones are refused: the coordinator counts this replica as failed, asks
/// another one, and answers READ_FAILURE if there is none. A queued read takes some hundred bytes; its result takes
/// about 1 MiB at most, once it runs. 64 to 65,536.
pub const WAITING_MAX: usize = 4_096;
/// The same for reads that wait for the disk: those of eight connections that send all they may. 4,096 to 65,536.
pub const DISK_WAITING_MAX: usize = 32_768;
/// Number of searches that take turns at a time. Each holds a snapshot and a few MiB at most. Further searches wait until one has
/// ended. 8 to 128.
pub const SEARCHES_MAX: usize = 32;

/// A queue of reads, with the threads that execute them.
pub struct ReadPool {
    queue: Arc<Queue>,
    waiting_max: usize,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    /// Each read has the shares of its role.
    waiting: FairQueue<(PendingRead, u32)>,
    /// The searches that wait for their next step. They take turns with the reads in `waiting`.
    paused: FairQueue<(PendingRead, u32)>,
    is_turn_of_paused: bool,
    is_closed: bool,
    running: usize,
    threads: usize,
    done: u64,
    refused: u64,
}

/// A snapshot of the pool's counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPoolMetrics {
    /// Number of queued reads.
    pub waiting: usize,
    /// Number of searches that wait for their next step.
    pub paused: usize,
    /// Number of running reads.
    pub running: usize,
    /// Number of threads.
    pub threads: usize,
    /// Number of reads that have run.
    pub done: u64,
    /// Number of reads refused because the queue was full.
    pub refused: u64,
}

/// Default number of threads: half of the cores, so that short requests have the other half; at least two, as one may
/// wait for the disk.
pub fn default_threads() -> usize {
    (available_processors() / 2).max(2)
}

impl ReadPool {
    /// Starts the threads, which call `on_start`, and then `read` with the queued reads. The reads of one role begin in order.
    pub fn start(
        name: &str,
        threads: usize,
        waiting_max: usize,
        on_start: fn(),
        read: impl Fn(PendingRead) + Send + Clone + 'static,
    ) -> std::io::Result<Self> {
        let pool = ReadPool { queue: Arc::default(), waiting_max, threads: Mutex::default() };
        for number in 0..threads {
            let (queue, read) = (pool.queue.clone(), read.clone());
            let thread = std::thread::Builder::new().name(format!("{name}-{number}"));
            pool.threads.lock().push(thread.spawn(move || {
                on_start();
                queue.work_off(&read);
            })?);
        }
        pool.queue.state.lock().threads = threads;
        Ok(pool)
    }

    /// Queues a read; fails if the queue is full. There is always room for the next step of a search.
    pub fn submit(&self, shares: u32, read: PendingRead) -> Result<(), ReplicaFailure> {
        self.submit_as(shares, read.has_begun(), read)
    }

    fn submit_as(&self, shares: u32, has_begun: bool, read: PendingRead) -> Result<(), ReplicaFailure> {
        let mut state = self.queue.state.lock();
        let role = RoleTag::of(read.reply_to);
        if has_begun && !state.is_closed {
            // No thread is woken: the caller is one of the pool's threads, and is about to take the next read.
            state.paused.push(role, (read, shares));
            return Ok(());
        }
        if state.is_closed || !state.waiting.has_room(role, self.waiting_max) {
            state.refused += 1;
            return Err(ReplicaFailure::Overloaded);
        }
        state.waiting.push(role, (read, shares));
        drop(state);
        self.queue.wake.notify_one();
        Ok(())
    }

    /// The pool's present counters.
    pub fn read(&self) -> ReadPoolMetrics {
        let state = self.queue.state.lock();
        ReadPoolMetrics {
            waiting: state.waiting.len(),
            paused: state.paused.len(),
            running: state.running,
            threads: state.threads,
            done: state.done,
            refused: state.refused,
        }
    }

    /// Drops the queued reads, and waits for the running ones.
    pub fn close(&self) {
        self.queue.close();
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            // Panics of reads are caught in `work_off`.
            let _ = thread.join();
        }
    }
}

impl Drop for ReadPool {
    /// Does not wait for the threads: the last owner may be one of them.
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Queue {
    fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.waiting = FairQueue::default();
        state.paused = FairQueue::default();
        drop(state);
        self.wake.notify_all();
    }

    fn work_off(&self, read: &impl Fn(PendingRead)) {
        while let Some((next, shares)) = self.next() {
            let (role, began) = (RoleTag::of(next.reply_to), Instant::now());
            // The panic hook reports a panic. The coordinator gets no answer and times out, and the thread goes on.
            let _ = catch_unwind(AssertUnwindSafe(|| read(next)));
            let mut state = self.state.lock();
            let elapsed_ns = began.elapsed().as_nanos() as u64;
            state.waiting.charge(role, elapsed_ns, shares);
            state.paused.charge(role, elapsed_ns, shares);
            state.running -= 1;
            state.done += 1;
        }
    }

    fn next(&self) -> Option<(PendingRead, u32)> {
        let mut state = self.state.lock();
        loop {
            if state.is_closed {
                return None;
            }
            let is_paused_next =
                state.is_turn_of_paused || state.waiting.len() == 0 || state.paused.len() >= SEARCHES_MAX;
            let paused = if is_paused_next { state.paused.pop() } else { None };
            state.is_turn_of_paused = paused.is_none();
            if let Some(next) = paused.or_else(|| state.waiting.pop()) {
                state.running += 1;
                return Some(next);
            }
            self.wake.wait(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use starling_cluster::LogPosition;
    use starling_message::{OperationId, ReplyTo};
    use starling_ring::{HostId, Token};
    use starling_storage::model::{ReadCommand, ReadTarget, TableId, TableRef};
    use uuid::Uuid;

    use super::*;

    fn read(number: u64) -> PendingRead {
        let command = ReadCommand {
            table: TableRef { id: TableId(1), incarnation: 0 },
            has_clustering: false,
            gc_grace_s: 0,
            now_s: 0,
            target: ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX },
            slices: Vec::new(),
            reversed: false,
            row_limit: 1,
            per_partition_limit: 1,
            size_limit_bytes: 1,
            resume: None,
            narrowing: None,
        };
        PendingRead {
            coordinator: HostId(Uuid::nil()),
            reply_to: ReplyTo { operation: OperationId(number), leg: 0 },
            command: Arc::new(command),
            digest_only: false,
            live_only: false,
            came_us: 0,
            position: LogPosition::ZERO,
            ranges: None,
        }
    }

    #[test]
    fn reads_have_their_turn_and_too_many_are_refused() {
        let (tell, told) = mpsc::channel();
        let (open, gate) = mpsc::channel::<()>();
        let gate = Arc::new(Mutex::new(gate));
        let pool = ReadPool::start(
            "reader",
            1,
            WAITING_MAX,
            || {},
            move |read| {
                if read.reply_to.operation.0 == 0 {
                    let _ = gate.lock().recv();
                }
                assert_ne!(read.reply_to.operation.0, 1, "planted");
                let _ = tell.send(read.reply_to.operation.0);
            },
        )
        .expect("a thread");
        pool.submit(1, read(0)).expect("room");
        while pool.read().running == 0 {
            std::thread::yield_now();
        }
        for number in 1..=WAITING_MAX as u64 {
            pool.submit(1, read(number)).expect("room");
        }
        assert_eq!(pool.submit(1, read(u64::MAX)), Err(ReplicaFailure::Overloaded));
        assert_eq!((pool.read().waiting, pool.read().refused), (WAITING_MAX, 1));
        drop(open);
        // The read that panics does not affect the others.
        let wanted: Vec<u64> = std::iter::once(0).chain(2..=WAITING_MAX as u64).collect();
        assert_eq!(told.iter().take(wanted.len()).collect::<Vec<u64>>(), wanted);
        pool.close();
        assert!(pool.submit(1, read(0)).is_err());
    }

    #[test]
    fn searches_take_turns_and_only_so_many_begin() {
        let pool = ReadPool::start("searcher", 0, WAITING_MAX, || {}, |_| {}).expect("no threads");
        (0..100).for_each(|number| pool.submit(1, read(number)).expect("room"));
        // No search ever ends.
        let steps = (0..1_000).map(|_| {
            let (next, _) = pool.queue.next().expect("a search");
            let number = next.reply_to.operation.0;
            pool.submit_as(1, true, next).map(|()| number).expect("always room")
        });
        let steps: Vec<u64> = steps.collect();
        assert_eq!(steps[..6], [0, 0, 1, 0, 2, 1]);
        let mut last_turn = steps[1_000 - SEARCHES_MAX..].to_vec();
        last_turn.sort_unstable();
        assert_eq!(last_turn, Vec::from_iter(0..SEARCHES_MAX as u64));
        assert_eq!((pool.read().paused, pool.read().waiting), (SEARCHES_MAX, 100 - SEARCHES_MAX));
    }

    #[test]
    fn a_pool_that_is_closing_can_be_looked_at() {
        let (open, gate) = mpsc::channel::<()>();
        let gate = Arc::new(Mutex::new(gate));
        let pool = ReadPool::start("reader", 1, WAITING_MAX, || {}, move |_| assert!(gate.lock().recv().is_err()))
            .expect("threads");
        pool.submit(1, read(0)).expect("room");
        while pool.read().running == 0 {
            std::thread::yield_now();
        }
        pool.submit(1, read(1)).expect("room");
        std::thread::scope(|scope| {
            let closing = scope.spawn(|| pool.close());
            // Queued reads are dropped.
            while pool.read().waiting > 0 {
                std::thread::yield_now();
            }
            assert!(!closing.is_finished(), "it waits for what is at work");
            assert_eq!(pool.read().running, 1);
            drop(open);
        });
        assert_eq!(pool.read().running, 0);
    }
}
