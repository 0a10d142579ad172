//! Tasks that write to sockets, and that the thread which wakes them may run itself.
//!
//! A message passes two tasks on its way to the socket: its lane's writer and its QUIC connection. If the runtime schedules them, it
//! wakes another thread, which costs more than sending the packet. See docs/decisions/0020-wake-ups.md.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use tokio::runtime::Handle;

/// Maximum number of writers that a thread runs in a row. The runtime schedules any further writers.
const WRITERS_MAX: usize = 8;
/// A larger batch is left to the runtime, because compressing or encrypting it takes long.
const BATCH_BYTES_MAX: usize = 64 << 10;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    /// Whether this thread is in [`run_here`], and the writers that were woken since that began.
    static WOKEN: RefCell<(bool, Vec<Arc<Writer>>)> = const { RefCell::new((false, Vec::new())) };
    /// While this thread polls a writer that it has woken: whether that writer has had a batch.
    static HAS_WRITTEN: Cell<Option<bool>> = const { Cell::new(None) };
}

struct Writer {
    /// `None` once the task has ended.
    task: Mutex<Option<Task>>,
    runtime: Handle,
    /// Makes the runtime poll the task.
    scheduler: OnceLock<Waker>,
}

/// Like [`Handle::spawn`], for a task that any thread may poll. Each poll must be short, and must not wait for a disk or run requests.
pub fn spawn(runtime: &Handle, task: Task) {
    let writer = Writer { task: Mutex::new(Some(task)), runtime: runtime.clone(), scheduler: OnceLock::new() };
    let spawned = Spawned(Arc::new(writer));
    runtime.spawn(poll_fn(move |context| {
        let Spawned(writer) = &spawned;
        writer.scheduler.get_or_init(|| context.waker().clone());
        writer.poll(&mut writer.task.lock())
    }));
}

/// A writer calls this before each batch. The thread that has woken it writes one small batch, and leaves the rest to the runtime.
/// Otherwise a committer could be kept for as long as other threads queue messages.
pub async fn before_batch(size_bytes: usize) {
    let Some(has_written) = HAS_WRITTEN.get() else { return };
    HAS_WRITTEN.set(Some(true));
    if has_written || size_bytes > BATCH_BYTES_MAX {
        requeue().await;
    }
}

/// Puts the task at the end of the runtime's queue. After Tokio's `yield_now` it would wait until a busy thread has nothing else to do.
pub(super) async fn requeue() {
    let mut is_queued = false;
    poll_fn(|context| {
        if std::mem::replace(&mut is_queued, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Runs `wake`, and then polls on this thread the writers that it has woken, and the writers that those wake. Each is polled once.
pub(super) fn run_here(wake: impl FnOnce()) {
    if WOKEN.with_borrow_mut(|(is_running, _)| std::mem::replace(is_running, true)) {
        return wake();
    }
    wake();
    for next in 0.. {
        let Some(writer) = WOKEN.with_borrow(|(_, woken)| woken.get(next).cloned()) else { break };
        writer.poll_here();
    }
    // A writer is dropped outside the borrow, because that may wake other tasks.
    WOKEN.with_borrow_mut(|(is_running, _)| *is_running = false);
    while let Some(writer) = WOKEN.with_borrow_mut(|(_, woken)| woken.pop()) {
        drop(writer);
    }
}

impl Writer {
    fn poll(self: &Arc<Self>, task: &mut Option<Task>) -> Poll<()> {
        let waker = Waker::from(self.clone());
        task.take_if(|task| task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        if task.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }

    fn poll_here(self: &Arc<Self>) {
        // The thread that is polling the task may have missed the new work.
        let Some(mut task) = self.task.try_lock() else { return self.schedule() };
        let _timers = self.runtime.enter();
        HAS_WRITTEN.set(Some(false));
        // As in the runtime, a panic ends only the task.
        let polled = catch_unwind(AssertUnwindSafe(|| self.poll(&mut task)));
        HAS_WRITTEN.set(None);
        if !matches!(polled, Ok(Poll::Pending)) {
            *task = None;
            drop(task);
            self.schedule();
        }
    }

    fn schedule(&self) {
        self.scheduler.get().into_iter().for_each(Waker::wake_by_ref);
    }
}

impl Wake for Writer {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let is_taken = WOKEN.try_with(|woken| {
            let (is_running, woken) = &mut *woken.borrow_mut();
            let is_taken =
                *is_running && woken.len() < WRITERS_MAX && !woken.iter().any(|other| Arc::ptr_eq(other, self));
            woken.extend(is_taken.then(|| self.clone()));
            is_taken
        });
        if is_taken != Ok(true) {
            self.schedule();
        }
    }
}

/// Drops the task when the runtime shuts down. The task holds its own wakers, so it would otherwise keep itself alive.
struct Spawned(Arc<Writer>);

impl Drop for Spawned {
    fn drop(&mut self) {
        let task = self.0.task.lock().take();
        drop(task);
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{ThreadId, current};

    use tokio::sync::Notify;

    use super::*;

    /// The threads on which writers have done their work.
    type Threads = Arc<Mutex<Vec<ThreadId>>>;

    /// Starts a writer that does `work` each time that it is notified, and waits until it listens.
    async fn writer(threads: &Threads, work: impl Fn() + Send + 'static) -> Arc<Notify> {
        let (wake, threads) = (Arc::<Notify>::default(), threads.clone());
        let woken = wake.clone();
        let task = async move {
            loop {
                woken.notified().await;
                threads.lock().push(current().id());
                work();
            }
        };
        spawn(&Handle::current(), Box::pin(task));
        tokio::task::yield_now().await;
        wake
    }

    /// Calls [`run_here`] on a new thread, and returns that thread's id.
    fn wake_on_other_thread(writers: &[Arc<Notify>]) -> ThreadId {
        let wake = || {
            run_here(|| writers.iter().for_each(|writer| writer.notify_one()));
            current().id()
        };
        std::thread::scope(|scope| scope.spawn(wake).join().unwrap())
    }

    #[tokio::test]
    async fn a_chain_of_writers_runs_on_the_thread_that_wakes_it() {
        let threads = Threads::default();
        let connection = writer(&threads, || drop(tokio::time::sleep(std::time::Duration::ZERO))).await;
        let lane = writer(&threads, move || connection.notify_one()).await;
        let other = wake_on_other_thread(std::slice::from_ref(&lane));
        assert_eq!(std::mem::take(&mut *threads.lock()), [other; 2]);

        lane.notify_one();
        while threads.lock().len() < 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(*threads.lock(), [current().id(); 2], "any other wake-up goes to the runtime");
    }

    #[tokio::test]
    async fn the_runtime_runs_the_writers_beyond_the_limit() {
        let (threads, mut writers) = (Threads::default(), Vec::new());
        for _ in 0..WRITERS_MAX + 3 {
            writers.push(writer(&threads, || {}).await);
        }
        let other = wake_on_other_thread(&writers);
        tokio::task::yield_now().await;
        assert_eq!(*threads.lock(), [vec![other; WRITERS_MAX], vec![current().id(); 3]].concat());
    }

    #[tokio::test]
    async fn the_thread_that_wakes_a_writer_writes_only_one_small_batch() {
        for (sizes_bytes, written_here) in [([100; 3], 1), ([BATCH_BYTES_MAX + 1, 100, 100], 0)] {
            let (wake, threads) = (Arc::<Notify>::default(), Threads::default());
            let (woken, used) = (wake.clone(), threads.clone());
            let task = async move {
                woken.notified().await;
                for size_bytes in sizes_bytes {
                    before_batch(size_bytes).await;
                    used.lock().push(current().id());
                }
            };
            spawn(&Handle::current(), Box::pin(task));
            tokio::task::yield_now().await;
            let other = wake_on_other_thread(&[wake]);
            tokio::task::yield_now().await;
            assert_eq!(*threads.lock(), [vec![other; written_here], vec![current().id(); 3 - written_here]].concat());
        }
    }

    #[tokio::test]
    async fn a_panic_ends_the_writer_and_not_the_thread_that_runs_it() {
        let threads = Threads::default();
        let writers = [writer(&threads, || panic!("planted")).await, writer(&threads, || {}).await];
        let other = wake_on_other_thread(&writers);
        tokio::task::yield_now().await;
        assert_eq!(*threads.lock(), [other; 2]);
        assert_eq!((Arc::strong_count(&writers[0]), Handle::current().metrics().num_alive_tasks()), (1, 1));
    }

    #[test]
    fn a_runtime_that_shuts_down_drops_its_writers() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let wake = runtime.block_on(writer(&Threads::default(), || {}));
        drop(runtime);
        assert_eq!(Arc::strong_count(&wake), 1);
    }
}
