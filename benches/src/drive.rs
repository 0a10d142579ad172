//! Runs one phase of a load (loading, warm-up or measurement) with many concurrent operations, in a closed or an open
//! loop.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::args::{BenchArgs, Length};
use crate::outcome::{PhaseResult, Tally, slowest_share};
use crate::pace::{self, BEHIND_MAX, Pace};
use crate::processes::Processes;
use crate::progress::Progress;
use crate::timeline::{Sample, Timeline};
use crate::workload::{Found, Workload};

/// Time between two lines of progress, which is also the length of a sample.
const INTERVAL: Duration = Duration::from_secs(1);

/// An operation of an open loop that starts this much after its time and tick is counted as late: too many others were in flight, or
/// this program lacked CPU time.
const LATE: Duration = Duration::from_millis(1);

/// The start of an operation.
struct Start {
    /// Its number.
    index: u64,
    /// The time from which its latency counts.
    intended: Instant,
    is_late: bool,
}

/// What the operations of a phase are.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// Writes of all rows of the workload's table with this number.
    Table(usize),
    /// The workload's mix for this seed.
    Mix {
        /// The seed.
        seed: u64,
    },
}

/// Length of a phase, and how it starts its operations.
#[derive(Clone, Debug)]
pub struct Phase {
    pace: Pace,
    /// An open loop starts operations only at multiples of this; zero for at any time.
    tick: Duration,
    in_flight: usize,
    operations: Option<u64>,
    duration: Option<Duration>,
    /// How far an open loop may be behind its schedule before the rest is given up.
    behind_max: Duration,
    /// The phase ends early when this file appears.
    stop_file: Option<PathBuf>,
}

impl Phase {
    /// Loading: writes `rows` rows as fast as possible.
    pub fn loading(args: &BenchArgs, rows: u64) -> Phase {
        let in_flight = args.in_flight.max(64) as usize;
        Phase {
            pace: Pace::Closed,
            tick: Duration::ZERO,
            in_flight,
            operations: Some(rows),
            duration: None,
            behind_max: BEHIND_MAX,
            stop_file: None,
        }
    }

    /// The warm-up; `None` if it is switched off.
    pub fn warming(args: &BenchArgs) -> Option<Phase> {
        match args.warmup_length() {
            Length::Seconds(0) => None,
            Length::Seconds(seconds) => Some(Phase::paced(args, None, Some(Duration::from_secs(seconds)))),
            Length::Operations(operations) => Some(Phase::paced(args, Some(operations), None)),
        }
    }

    /// The measurement.
    pub fn measured(args: &BenchArgs) -> Phase {
        let duration = args.operations.is_none().then(|| Duration::from_secs(args.duration));
        Phase { stop_file: args.stop_file.clone(), ..Phase::paced(args, args.operations, duration) }
    }

    fn paced(args: &BenchArgs, operations: Option<u64>, duration: Option<Duration>) -> Phase {
        let pace = args.rate.map_or(Pace::Closed, |per_second| Pace::Open { per_second });
        // In an open loop the number of operations follows from rate and duration.
        let planned = duration.zip(args.rate).map(|(duration, rate)| rate.saturating_mul(duration.as_secs()));
        let hopeless = duration.zip(args.stages.until).map(|(duration, limit)| limit.hopeless_behind(duration));
        Phase {
            pace,
            tick: Duration::from_micros(args.tick_us.unwrap_or(0)),
            in_flight: args.in_flight as usize,
            operations: operations.or(planned),
            duration,
            behind_max: hopeless.map_or(BEHIND_MAX, |hopeless| hopeless.min(BEHIND_MAX)),
            stop_file: None,
        }
    }
}

/// State that the workers of a phase share.
struct Shared {
    phase: Phase,
    start: Instant,
    next: AtomicU64,
    /// The stop file has appeared.
    is_stopped: AtomicBool,
    /// In an open loop each operation takes a permit to start; see [`pace::dispatch`].
    gate: Arc<Semaphore>,
    /// One tally per thread, so that workers seldom wait for each other.
    tallies: Vec<Mutex<Tally>>,
}

impl Shared {
    fn new(phase: &Phase, kinds: usize) -> Shared {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        Shared {
            phase: phase.clone(),
            start: Instant::now(),
            next: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
            gate: Arc::new(Semaphore::new(0)),
            tallies: (0..threads.max(1)).map(|_| Mutex::new(Tally::new(kinds))).collect(),
        }
    }

    /// The next operation; `None` at the end of the phase.
    async fn next(&self) -> Option<Start> {
        if matches!(self.phase.pace, Pace::Open { .. }) {
            self.gate.acquire().await.ok()?.forget();
        }
        if self.is_stopped.load(Ordering::Relaxed) {
            return None;
        }
        let index = self.next.fetch_add(1, Ordering::Relaxed);
        let elapsed = self.start.elapsed();
        let is_over = self.phase.operations.is_some_and(|operations| index >= operations)
            || self.phase.pace.is_too_late(index, elapsed, self.phase.behind_max);
        if is_over {
            return None;
        }
        match self.phase.pace.offset(index) {
            Some(offset) => {
                Some(Start { index, intended: self.start + offset, is_late: elapsed > offset + self.phase.tick + LATE })
            }
            None if self.phase.duration.is_some_and(|duration| elapsed >= duration) => None,
            None => Some(Start { index, intended: self.start + elapsed, is_late: false }),
        }
    }

    /// Runs one operation after the other until the phase ends. Returns the number of successful operations.
    async fn work<W: Workload>(&self, workload: &W, source: Source, worker: usize) -> u64 {
        let mut successes = 0;
        while let Some(Start { index, intended, is_late }) = self.next().await {
            let outcome = match source {
                Source::Table(table) => workload.write_row(table, index).await,
                Source::Mix { seed } => workload.run(seed, index).await,
            };
            let latency = intended.elapsed();
            let mut tally = self.tallies[worker % self.tallies.len()].lock();
            tally.late += u64::from(is_late);
            match outcome.result {
                Ok(found) => {
                    successes += 1;
                    tally.success(outcome.kind, latency);
                    tally.missing += u64::from(found == Found::RowsMissing);
                }
                Err(message) => tally.failure(message, latency),
            }
        }
        successes
    }

    /// Adds to `total` what was counted since the last time, and returns it.
    fn drain(&self, total: &mut Tally) -> Tally {
        let mut counted = Tally::new(total.latency_us.len());
        for tally in &self.tallies {
            counted.take(&mut tally.lock());
        }
        total.add(&counted);
        counted
    }
}

/// Runs a phase to its end, and observes the servers' processes meanwhile.
///
/// # Errors
/// The thread that paces an open loop cannot be started, a process has ended, or a worker panicked.
pub async fn run<W: Workload>(
    workload: &Arc<W>,
    source: Source,
    phase: &Phase,
    processes: &Processes,
    name: &'static str,
) -> Result<PhaseResult> {
    let kinds = workload.shares().len();
    let mut usage = processes.sample()?;
    let shared = Arc::new(Shared::new(phase, kinds));
    if let (Pace::Open { .. }, Some(total)) = (phase.pace, phase.operations) {
        pace::dispatch(phase.pace, phase.tick, shared.start, total, phase.in_flight, shared.gate.clone())?;
    }
    let mut workers = JoinSet::new();
    for worker in 0..phase.in_flight {
        let (shared, workload) = (shared.clone(), workload.clone());
        workers.spawn(async move { shared.work(&*workload, source, worker).await });
    }
    let (mut total, mut timeline) = (Tally::new(kinds), Timeline::new());
    let mut progress = Progress::new(name, phase.operations);
    let mut interval = tokio::time::interval_at((shared.start + INTERVAL).into(), INTERVAL);
    let mut shown = Duration::ZERO;
    let mut client_successes = Vec::new();
    loop {
        tokio::select! {
            ended = workers.join_next() => match ended {
                Some(ended) => client_successes.push(ended?),
                None => break,
            },
            _ = interval.tick() => {
                let (counted, now, elapsed) = (shared.drain(&mut total), processes.sample()?, shared.start.elapsed());
                let length = elapsed.saturating_sub(shown);
                progress.show(elapsed, length, &counted);
                timeline.add(Sample::new(elapsed, length, &counted, &now.since(&usage).0));
                (shown, usage) = (elapsed, now);
                if phase.stop_file.as_ref().is_some_and(|path| path.exists()) {
                    shared.is_stopped.store(true, Ordering::Relaxed);
                    shared.gate.close();
                }
            }
        }
    }
    let elapsed = shared.start.elapsed();
    shared.drain(&mut total);
    progress.end();
    let mut planned = phase.operations.unwrap_or(0);
    if shared.is_stopped.load(Ordering::Relaxed) {
        planned = planned.min(shared.next.load(Ordering::Relaxed));
    }
    let given_up = planned.saturating_sub(total.successes() + total.failures());
    // In an open loop, the schedule decides which worker runs an operation.
    let slowest_client_share = slowest_share(&client_successes).filter(|_| matches!(phase.pace, Pace::Closed));
    Ok(PhaseResult { tally: total, elapsed, given_up, slowest_client_share, samples: timeline.into_samples() })
}
