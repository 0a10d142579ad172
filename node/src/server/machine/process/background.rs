//! Threads that are stopped with their owner, and whose panic ends the process.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use super::supervision::EndOnPanic;

/// The value that [`lower_priority`] adds to the nice value. 0 to 19.
const NICE: i32 = 10;

/// A background thread. Dropping this stops the thread and waits for its end. If the thread panics, the process ends.
pub struct BackgroundThread {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Tells a thread when to stop.
pub struct Stop(Receiver<()>);

impl Stop {
    /// Waits for at most `wait`; returns whether the thread has to stop.
    pub fn comes_within(&self, wait: Duration) -> bool {
        !matches!(self.0.recv_timeout(wait), Err(RecvTimeoutError::Timeout))
    }
}

impl BackgroundThread {
    /// Starts a thread that runs `work` once.
    pub fn start(name: &str, work: impl FnOnce(&Stop) + Send + 'static) -> std::io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let description = format!("the background thread \"{name}\"");
        let run = move || {
            let _guard = EndOnPanic(description);
            work(&Stop(stopped));
        };
        let thread = std::thread::Builder::new().name(name.into()).spawn(run)?;
        Ok(BackgroundThread { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for BackgroundThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, it has ended already.
            let _ = thread.join();
        }
    }
}

/// Runs blocking work on the calling thread. If that is a worker of the runtime, another thread takes over its tasks.
pub(crate) fn leave_runtime(work: impl FnOnce()) {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Lowers the priority of this thread. The thread must not take a lock that requests need.
#[cfg(target_os = "linux")]
pub(crate) fn lower_priority() {
    let thread = Some(rustix::thread::gettid());
    let lowered = rustix::process::getpriority_process(thread)
        .and_then(|nice| rustix::process::setpriority_process(thread, (nice + NICE).min(19)));
    if let Err(error) = lowered {
        tracing::warn!("background work takes as much of the processor as requests do: {error}");
    }
}

/// On other systems, the nice value would apply to the whole process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lower_priority() {}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn it_runs_until_it_is_dropped() {
        let turns = Arc::new(AtomicU32::new(0));
        let counted = turns.clone();
        let (first, begun) = mpsc::channel();
        let thread = BackgroundThread::repeat("counting", move || {
            counted.fetch_add(1, Ordering::Relaxed);
            let _ = first.send(());
            Duration::from_secs(3_600)
        });
        assert!(begun.recv().is_ok());
        drop(thread);
        assert_eq!(turns.load(Ordering::Relaxed), 1, "the pause does not hold up the end");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn only_the_thread_itself_gives_way() {
        let nice = || rustix::process::getpriority_process(Some(rustix::thread::gettid())).unwrap_or(i32::MIN);
        let before = nice();
        let (tell, told) = mpsc::channel();
        let thread = BackgroundThread::start("asked", move |_| {
            lower_priority();
            let _ = tell.send(nice());
        });
        assert_eq!(told.recv(), Ok((before + NICE).min(19)));
        drop(thread);
        assert_eq!(nice(), before);
    }
}
