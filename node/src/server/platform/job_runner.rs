//! Runs each job on its thread, wakes the job, and keeps its status for operators.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use starling_assembly::Node;
use starling_assembly::background::{NodeJob, Pace, Pacer, Step};
use starling_query::system::{Fact, ReportRow};
use starling_storage::store::{Refusal, StoreError};

use super::headroom::{Headroom, Yielding};
use crate::server::machine::process::background::BackgroundThread;
use crate::server::machine::process::{clock, time_slices};

/// How often a busy job publishes its progress, and a throttled job looks for a new limit.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
/// Pause after a step that has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Work that runs in the background, in short steps.
pub trait Job: Send {
    /// Takes one step. A step that can take long asks `must_stop` now and then. An error is logged and shown to operators,
    /// and the next step follows after a pause.
    fn step(&mut self, must_stop: &dyn Fn() -> bool) -> anyhow::Result<Step>;

    /// Called several times a second during a long pause for the job's pace.
    fn step_throttled(&mut self) {}

    /// Tells operators how far the work is; `None` if there is none.
    fn progress(&self) -> Option<String> {
        None
    }
}

impl Job for (Arc<Node>, NodeJob) {
    fn step(&mut self, _: &dyn Fn() -> bool) -> anyhow::Result<Step> {
        Ok(self.0.step(self.1))
    }

    fn step_throttled(&mut self) {
        self.0.step_throttled(self.1);
    }

    fn progress(&self) -> Option<String> {
        self.0.job_progress(self.1)
    }
}

/// A job that cannot fail and has no progress to show.
impl<F: FnMut() -> Step + Send> Job for F {
    fn step(&mut self, _: &dyn Fn() -> bool) -> anyhow::Result<Step> {
        Ok(self())
    }
}

/// How soon a job gets a busy core. With either priority it gets its fair share of the CPU.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// An operator, a client, another node or a full disk waits for the job.
    Normal,
    /// The job does not interrupt a running thread when it wakes up.
    Batch,
}

/// The facts about a job that stay the same while it runs.
#[derive(Clone, Copy)]
pub struct JobSpec {
    pub name: &'static str,
    pub priority: Priority,
    /// Computes the pace while requests do not wait.
    pub pace: fn(&Node) -> Pace,
    pub yielding: Yielding,
    /// Set if the node's pure code runs the job, and can wake it.
    pub node_job: Option<NodeJob>,
}

/// The status of each job, once the jobs have started.
#[derive(Default)]
pub struct JobBoard {
    slots: OnceLock<Vec<(JobSpec, Arc<Slot>)>>,
    pub headroom: Arc<Headroom>,
}

#[derive(Default)]
struct Slot {
    status: Mutex<Status>,
    signal: Condvar,
}

#[derive(Default)]
struct Status {
    is_woken: bool,
    must_stop: bool,
    /// Why the thread sleeps; `None` during a step.
    sleeping: Option<&'static str>,
    progress: Option<String>,
    cpu_us: u64,
    errors: u64,
    /// The last error, and its time in milliseconds since 1970.
    last_error: Option<(String, i64)>,
}

/// A running job. Dropping this stops the job, and waits for the end of its step.
pub struct JobThread {
    slot: Arc<Slot>,
    _thread: BackgroundThread,
}

impl Drop for JobThread {
    fn drop(&mut self) {
        self.slot.status.lock().must_stop = true;
        self.slot.signal.notify_one();
    }
}

impl JobBoard {
    /// Starts the jobs of a node. Call it once.
    pub fn start(&self, node: &Arc<Node>, jobs: Vec<(JobSpec, Box<dyn Job>)>) -> std::io::Result<Vec<JobThread>> {
        let slots = self.slots.get_or_init(|| jobs.iter().map(|(spec, _)| (*spec, Arc::default())).collect());
        let threads = jobs.into_iter().zip(slots).map(|((spec, mut job), (_, slot))| {
            let (node, running, headroom) = (node.clone(), slot.clone(), self.headroom.clone());
            let thread = BackgroundThread::start(spec.name, move |_| {
                if spec.priority == Priority::Batch {
                    time_slices::wait_for_turns();
                }
                running.run(&mut *job, || headroom.lower((spec.pace)(&node), spec.yielding));
            })?;
            Ok(JobThread { slot: slot.clone(), _thread: thread })
        });
        threads.collect()
    }

    /// Ends a job's wait for work, or its next wait if it is running. A throttled job still keeps its pace.
    pub fn wake(&self, job: NodeJob) {
        if let Some(slot) = self.slot(job) {
            slot.wake();
        }
    }

    pub fn note_error(&self, job: NodeJob, error: String) {
        if let Some(slot) = self.slot(job) {
            slot.note_error(error);
        }
    }

    /// `None` before the start. No wake-up is lost by that, because each job begins with a step.
    fn slot(&self, job: NodeJob) -> Option<&Slot> {
        let found = self.slots.get()?.iter().find(|(spec, _)| spec.node_job == Some(job));
        Some(&found.expect("the table lists every job of the node").1)
    }

    /// The rows of `system_views.jobs`.
    pub fn rows(&self, node: &Node) -> Vec<ReportRow> {
        let row = |(JobSpec { name, priority, pace, yielding, .. }, slot): &(JobSpec, Arc<Slot>)| {
            let (pace, status) = (self.headroom.lower(pace(node), *yielding), slot.status.lock());
            let (error, error_ms) = status.last_error.clone().unzip();
            vec![
                ("name", (*name).into()),
                ("state", status.sleeping.unwrap_or("running").into()),
                ("progress", status.progress.clone().into()),
                ("priority", if *priority == Priority::Batch { "batch" } else { "normal" }.into()),
                ("limit_cpu_percent", pace.cpu_percent.into()),
                ("limit_bytes_per_second", pace.bytes_per_s.into()),
                ("cpu_us", status.cpu_us.into()),
                ("errors", status.errors.into()),
                ("last_error", error.into()),
                ("last_error_at", error_ms.map(Fact::Time).into()),
            ]
        };
        self.slots.get().into_iter().flatten().map(row).collect()
    }

    /// The name and the last error of each job that has failed after this time, in milliseconds since 1970.
    pub fn errors_since(&self, since_ms: i64) -> Vec<(&'static str, String)> {
        let error = |(JobSpec { name, .. }, slot): &(JobSpec, Arc<Slot>)| {
            let last = slot.status.lock().last_error.clone();
            last.filter(|(_, at_ms)| *at_ms > since_ms).map(|(error, _)| (*name, error))
        };
        self.slots.get().into_iter().flatten().filter_map(error).collect()
    }
}

impl Slot {
    fn run(&self, job: &mut dyn Job, pace: impl Fn() -> Pace) {
        let must_stop = || self.status.lock().must_stop;
        let (mut pacer, mut refresh_at) = (Pacer::default(), Instant::now());
        while !must_stop() {
            let (pace, began_us) = (pace(), clock::monotonic_us());
            let pause = Duration::from_micros(pacer.next_step_us(pace).saturating_sub(began_us));
            if !pause.is_zero() {
                if pause > REFRESH_INTERVAL {
                    job.step_throttled();
                    self.publish_progress(job);
                }
                self.sleep("throttled", pause.min(REFRESH_INTERVAL));
                continue;
            }
            let step = job.step(&must_stop);
            let cpu_us = clock::thread_cpu_us();
            let spent_us = cpu_us - std::mem::replace(&mut self.status.lock().cpu_us, cpu_us);
            if Instant::now() >= refresh_at || matches!(step, Ok(Step::Idle(_))) {
                refresh_at = Instant::now() + REFRESH_INTERVAL;
                self.publish_progress(job);
            }
            match step {
                Ok(Step::Worked { bytes, is_urgent }) => {
                    pacer.charge(pace, began_us, if is_urgent { 0 } else { spent_us }, bytes);
                }
                Ok(Step::Waiting(time)) => self.sleep("waiting", time),
                Ok(Step::Idle(time)) => self.sleep("idle", time),
                // A table was dropped or truncated during the step.
                Err(error) if matches!(error.downcast_ref(), Some(StoreError::Refused(Refusal::Gone))) => {
                    self.sleep("waiting", REFRESH_INTERVAL)
                }
                Err(error) => {
                    tracing::warn!("{error:#}");
                    self.note_error(format!("{error:#}"));
                    self.sleep("failed", FAILURE_PAUSE);
                }
            }
        }
    }

    fn publish_progress(&self, job: &dyn Job) {
        let progress = job.progress();
        self.status.lock().progress = progress;
    }

    fn sleep(&self, state: &'static str, time: Duration) {
        let mut status = self.status.lock();
        status.sleeping = Some(state);
        self.signal.wait_while_for(&mut status, |status| !status.is_woken && !status.must_stop, time);
        (status.sleeping, status.is_woken) = (None, false);
    }

    fn wake(&self) {
        self.status.lock().is_woken = true;
        self.signal.notify_one();
    }

    fn note_error(&self, error: String) {
        let mut status = self.status.lock();
        (status.errors, status.last_error) = (status.errors + 1, Some((error, clock::wall_us() / 1_000)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::mpsc::{self, Receiver, Sender};

    use super::*;

    const FOREVER: Duration = Duration::from_secs(86_400);
    const PATIENCE: Duration = Duration::from_secs(60);

    /// Reports each step, and answers with the same result each time.
    struct Repeating(Result<Step, &'static str>, Sender<()>);

    impl Job for Repeating {
        fn step(&mut self, _: &dyn Fn() -> bool) -> anyhow::Result<Step> {
            _ = self.1.send(());
            self.0.map_err(anyhow::Error::msg)
        }
    }

    fn start(result: Result<Step, &'static str>, pace: fn() -> Pace) -> (JobThread, Receiver<()>) {
        let (slot, (stepped, steps)) = (Arc::<Slot>::default(), mpsc::channel());
        let running = slot.clone();
        let thread = BackgroundThread::start("job", move |_| running.run(&mut Repeating(result, stepped), pace));
        steps.recv().expect("the first step");
        (JobThread { slot, _thread: thread.expect("a thread") }, steps)
    }

    #[test]
    fn no_wake_up_is_lost_and_an_idle_job_stops_at_once() {
        let (job, steps) = start(Ok(Step::Idle(FOREVER)), || Pace::UNLIMITED);
        for _ in 0..1_000 {
            job.slot.wake();
            assert!(steps.recv_timeout(PATIENCE).is_ok());
        }
        drop(job);
        assert_eq!(steps.iter().count(), 0);
    }

    #[test]
    fn a_higher_limit_ends_a_pause_and_a_wake_up_does_not() {
        static RATE: AtomicU64 = AtomicU64::new(1);
        let pace =
            || Pace { cpu_percent: None, bytes_per_s: Some(RATE.load(Ordering::Relaxed)), pause_max_us: u64::MAX };
        let (job, steps) = start(Ok(Step::Worked { bytes: 1 << 20, is_urgent: true }), pace);
        job.slot.wake();
        assert!(steps.recv_timeout(REFRESH_INTERVAL).is_err());
        RATE.store(1 << 30, Ordering::Relaxed);
        assert!(steps.recv_timeout(PATIENCE).is_ok());
    }

    #[test]
    fn a_dropped_table_is_no_error() {
        struct Dropped<'a>(&'a Slot);
        impl Job for Dropped<'_> {
            fn step(&mut self, _: &dyn Fn() -> bool) -> anyhow::Result<Step> {
                self.0.status.lock().must_stop = true;
                Err(anyhow::Error::new(StoreError::Refused(Refusal::Gone)).context("the work has failed"))
            }
        }
        let slot = Slot::default();
        slot.run(&mut Dropped(&slot), || Pace::UNLIMITED);
        assert_eq!(slot.status.lock().errors, 0);
    }

    #[test]
    fn a_failed_job_shows_its_error_and_goes_on() {
        let (job, steps) = start(Err("the disk has failed"), || Pace::UNLIMITED);
        assert!(steps.recv_timeout(PATIENCE).is_ok());
        assert_eq!(job.slot.status.lock().last_error.as_ref().map(|(error, _)| &**error), Some("the disk has failed"));
    }
}
