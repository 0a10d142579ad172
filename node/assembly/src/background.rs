//! The background jobs of a [`Node`]. A job takes one short [`Step`] at a time, and never sleeps. The server gives each job
//! a thread and a [`Pacer`]; the simulation calls the steps itself.

use std::time::Duration;

pub use starling_repair::pace::{Pace, Pacer};

use crate::Node;

/// The result of one step of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The job has worked. Its next step follows as soon as its pace allows.
    Worked {
        /// The bytes that count against the job's byte rate.
        bytes: u64,
        /// Whether the work is late, or other nodes wait for it. It then does not count against the job's CPU share.
        is_urgent: bool,
    },
    /// The job has unfinished work, but waits for another node or for the disk. Its next step follows after this time, or
    /// when the job is woken.
    Waiting(Duration),
    /// The job has no work. Its next step follows after this time, or when the job is woken.
    Idle(Duration),
}

impl Step {
    /// Work that is not urgent and has no bytes to count.
    pub const WORKED: Step = Step::Worked { bytes: 0, is_urgent: false };
}

/// The jobs whose code is in this crate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeJob {
    /// Receives the ranges that this node is becoming a replica of.
    StreamIn,
    /// Sends ranges to new replicas.
    StreamOut,
    /// Hashes tables, and runs repair sessions.
    Repair,
    /// Advances the repair watermarks, and notices when repair is needed early.
    Watermark,
    /// Checks the tables that an operator has named against their Merkle trees.
    Verify,
    /// Checks all tables against their Merkle trees, every `scrub_interval`.
    Scrub,
    /// Delivers hints.
    Hints,
    /// Replays the logged batches that their coordinators have left behind.
    BatchReplay,
    /// Finishes the Paxos proposals that their coordinators have left behind.
    PaxosSweep,
    /// Publishes change streams, and answers the publishers of other nodes.
    Streams,
    /// Builds, sweeps and checks materialized views.
    Views,
}

/// Time between two steps of a job that has no work, and that no message announces work to.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two steps while hints are delivered. A step handles all answers that have arrived.
const HINTS_INTERVAL: Duration = Duration::from_millis(5);
/// Time between two rounds of replays while the batch log has entries.
const REPLAY_INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    /// Takes one step of a job. Call it on a thread that may wait for the disk, and on only one thread for each job.
    pub fn step(&self, job: NodeJob) -> Step {
        let Some(view) = self.view() else { return Step::Idle(POLL_INTERVAL) };
        let waiting_if =
            |has_work, interval| if has_work { Step::Waiting(interval) } else { Step::Idle(POLL_INTERVAL) };
        match job {
            NodeJob::Hints => waiting_if(self.handoff.tick(), HINTS_INTERVAL),
            NodeJob::BatchReplay => {
                self.coordinator.in_turn(|turn| self.coordinator.batches.replay_batches(&view, turn));
                waiting_if(self.logged_batches() > 0, REPLAY_INTERVAL)
            }
            NodeJob::Streams => self.streams.step(&view),
            NodeJob::Views => self.views.step(&view),
            NodeJob::PaxosSweep => self.sweeper.step(&self.coordinator, &view),
            _ => self.anti_entropy.step(job),
        }
    }

    /// Lets a job follow the view during a long pause, without work that counts against its pace. Call it on the job's thread.
    pub fn step_throttled(&self, job: NodeJob) {
        self.anti_entropy.step_throttled(job);
    }

    /// Tells operators how much work a job has left; `None` if it has none. Call it on the job's thread.
    pub fn job_progress(&self, job: NodeJob) -> Option<String> {
        match job {
            NodeJob::Hints => left("hints", self.handoff.pending().iter().map(|to| to.summary.count as usize).sum()),
            NodeJob::BatchReplay => left("batches", self.logged_batches()),
            NodeJob::PaxosSweep => left("tables", self.sweeper.tables_left()),
            NodeJob::Views => left("views to build or check", self.views.unfinished()),
            _ => self.anti_entropy.job_progress(job),
        }
    }
}

/// A job's progress, as in "tables left: 3"; `None` if nothing is left.
pub fn left(things: &str, count: usize) -> Option<String> {
    (count > 0).then(|| format!("{things} left: {count}"))
}
