//! Batches the wake-ups of tasks that write to sockets.
//!
//! Without batching, a writer that is woken for the first of many responses starts at once on another core and sends
//! the responses a few at a time. Each of those small writes costs a system call on this node and a wake-up at the
//! receiver.
//!
//! After a short turn, the thread [runs the writers itself](crate::writers).

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// A thread whose turn has taken longer probably has more work waiting, and leaves the writers to the other threads. 0.1 to 1 ms.
const SHORT_TURN: Duration = Duration::from_micros(500);

thread_local! {
    static IS_GATHERING: Cell<bool> = const { Cell::new(false) };
    /// Writers that this thread has yet to wake. A queue requests a wake-up only when it stops being empty, so no
    /// writer is listed twice.
    static GATHERED: RefCell<Vec<Arc<Notify>>> = const { RefCell::new(Vec::new()) };
}

/// Wakes a writer. Inside [`gather`], the wake-up is deferred until the outermost `gather` on this thread ends.
pub fn wake(writer: &Arc<Notify>) {
    if IS_GATHERING.get() {
        GATHERED.with_borrow_mut(|writers| writers.push(writer.clone()));
    } else {
        writer.notify_one();
    }
}

/// Runs `work`, which must be short, and then wakes all writers for which it called [`wake`]. They may run on this thread, so the
/// caller must hold no lock.
pub fn gather<T>(work: impl FnOnce() -> T) -> T {
    let _gathering = Gathering { began: (!IS_GATHERING.replace(true)).then(Instant::now) };
    work()
}

/// Delivers the wake-ups that this thread has deferred so far. Call this before the thread blocks for long, because no
/// other thread wakes those writers in the meantime.
pub fn wake_gathered() {
    GATHERED.with_borrow_mut(|writers| writers.drain(..).for_each(|writer| writer.notify_one()));
}

/// Runs a task with each of its polls wrapped in [`gather`].
pub async fn gather_in_turns<T>(task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    poll_fn(|context| gather(|| task.as_mut().poll(context))).await
}

/// Whether this thread is within a [`gather`].
pub fn is_gathering() -> bool {
    IS_GATHERING.get()
}

/// Wakes the writers on drop, so that they are woken even after a panic.
struct Gathering {
    /// `None` unless this is the outermost `gather`.
    began: Option<Instant>,
}

impl Drop for Gathering {
    fn drop(&mut self) {
        let Some(began) = self.began else { return };
        IS_GATHERING.set(false);
        if GATHERED.with_borrow(Vec::is_empty) {
            return;
        }
        match began.elapsed() < SHORT_TURN && !std::thread::panicking() {
            true => crate::writers::run_here(wake_gathered),
            false => wake_gathered(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::task::{Context, Waker};

    use super::*;

    fn poll<T>(future: impl Future<Output = T>) -> bool {
        pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    fn is_woken(writer: &Notify) -> bool {
        poll(writer.notified())
    }

    #[test]
    fn writers_are_woken_when_the_outermost_gather_ends() {
        let writers: [Arc<Notify>; 2] = Default::default();
        gather(|| {
            wake(&writers[0]);
            gather(|| wake(&writers[1]));
            assert!(!writers.iter().any(|writer| is_woken(writer)));
        });
        assert!(writers.iter().all(|writer| is_woken(writer)));
        wake(&writers[0]);
        assert!(is_woken(&writers[0]), "outside `gather`, a wake-up is immediate");
    }

    #[test]
    fn wake_gathered_wakes_writers_before_gather_ends() {
        let writer = Arc::default();
        gather(|| {
            wake(&writer);
            wake_gathered();
            assert!(is_woken(&writer));
        });
        assert!(!is_woken(&writer), "the writer is woken only once");
    }

    #[test]
    fn a_pending_task_does_not_delay_wake_ups() {
        let writer = Arc::default();
        let mut task = pin!(gather_in_turns(async {
            wake(&writer);
            assert!(!is_woken(&writer));
            std::future::pending::<()>().await;
        }));
        assert!(!poll(&mut task));
        assert!(is_woken(&writer));
    }

    #[test]
    fn a_panic_loses_no_wake_up() {
        let writer = Arc::default();
        let work = || {
            wake(&writer);
            panic!("planted");
        };
        assert!(catch_unwind(AssertUnwindSafe(|| gather(work))).is_err());
        assert!(is_woken(&writer));
    }
}
