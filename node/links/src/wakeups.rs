//! Gathers the wake-ups of tasks that write to sockets. A writer that is woken for the first of many answers starts at once on
//! another core and sends them a few at a time, each time for a system call here and a wake-up at the receiver.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::Notify;

thread_local! {
    static IS_GATHERING: Cell<bool> = const { Cell::new(false) };
    /// Writers that this thread has to wake. A queue asks for that only when it ceases to be empty, so each is here once.
    static GATHERED: RefCell<Vec<Arc<Notify>>> = const { RefCell::new(Vec::new()) };
}

/// Wakes a writer: at the end of this thread's [`gather`], or at once outside of one.
pub fn wake(writer: &Arc<Notify>) {
    if IS_GATHERING.get() {
        GATHERED.with_borrow_mut(|writers| writers.push(writer.clone()));
    } else {
        writer.notify_one();
    }
}

/// Does `work`, which must be short, and then wakes the writers that it has left something for.
pub fn gather<T>(work: impl FnOnce() -> T) -> T {
    let _gathering = Gathering { is_outermost: !IS_GATHERING.replace(true) };
    work()
}

/// Wakes those that this thread has gathered so far. To be called before it waits for long: nobody else wakes them meanwhile.
pub fn wake_gathered() {
    GATHERED.with_borrow_mut(|writers| writers.drain(..).for_each(|writer| writer.notify_one()));
}

/// Runs a task, and gathers the wake-ups of each of its turns.
pub async fn gather_in_turns<T>(task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    poll_fn(|context| gather(|| task.as_mut().poll(context))).await
}

/// Whether this thread is within a [`gather`].
pub fn is_gathering() -> bool {
    IS_GATHERING.get()
}

/// Wakes the writers when it is dropped, so also after a panic.
struct Gathering {
    is_outermost: bool,
}

impl Drop for Gathering {
    fn drop(&mut self) {
        if self.is_outermost {
            IS_GATHERING.set(false);
            wake_gathered();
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
    fn writers_are_woken_when_the_outermost_work_ends() {
        let writers: [Arc<Notify>; 2] = Default::default();
        gather(|| {
            wake(&writers[0]);
            gather(|| wake(&writers[1]));
            assert!(!writers.iter().any(|writer| is_woken(writer)));
        });
        assert!(writers.iter().all(|writer| is_woken(writer)));
        wake(&writers[0]);
        assert!(is_woken(&writers[0]), "nothing is gathered any more");
    }

    #[test]
    fn work_that_is_about_to_wait_wakes_them_earlier() {
        let writer = Arc::default();
        gather(|| {
            wake(&writer);
            wake_gathered();
            assert!(is_woken(&writer));
        });
        assert!(!is_woken(&writer), "once is enough");
    }

    #[test]
    fn a_task_that_waits_holds_no_writer_back() {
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
