//! Passes the steps of the background jobs on to the parts that run them.

use std::time::Duration;

use crate::node::Node;
use crate::shared::background::{NodeJob, POLL_INTERVAL, Step, left};

/// Time between two steps while hints are delivered. A step handles all answers that have arrived.
const HINTS_INTERVAL: Duration = Duration::from_millis(5);
/// Time between two rounds of replays while the batch log has entries.
const REPLAY_INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    /// Takes one step of a job. Call it on a thread that may wait for the disk, and on only one thread for each job.
    pub fn step(&self, job: NodeJob) -> Step {
        let Some(cluster) = self.cluster_state() else { return Step::Idle(POLL_INTERVAL) };
        let waiting_if =
            |has_work, interval| if has_work { Step::Waiting(interval) } else { Step::Idle(POLL_INTERVAL) };
        let step = match job {
            NodeJob::Hints => waiting_if(self.handoff.tick(), HINTS_INTERVAL),
            NodeJob::BatchReplay => {
                self.coordinator.in_turn(|turn| self.coordinator.batches.replay_batches(&cluster, turn));
                waiting_if(self.logged_batches() > 0, REPLAY_INTERVAL)
            }
            NodeJob::Streams => self.streams.step(&cluster),
            NodeJob::Views => self.views.step(&cluster),
            NodeJob::PaxosSweep => self.sweeper.step(&self.coordinator, &cluster),
            _ => self.anti_entropy.step(job),
        };
        match step {
            Step::Idle(pause) if self.backlog(job).is_some() => Step::Waiting(pause),
            step => step,
        }
    }

    /// The unfinished work of the jobs that pause while a node that they need is away.
    fn backlog(&self, job: NodeJob) -> Option<String> {
        match job {
            NodeJob::Hints => left("hints", self.handoff.pending().iter().map(|to| to.summary.count as usize).sum()),
            NodeJob::Views => left("views to build or check", self.views.unfinished()),
            NodeJob::Streams => left("streams to start or resume", self.streams.held_up()),
            _ => None,
        }
    }

    /// Lets a job follow the cluster state during a long pause, without work that counts against its pace. Call it on the job's thread.
    pub fn step_throttled(&self, job: NodeJob) {
        self.anti_entropy.step_throttled(job);
    }

    /// Tells operators how much work a job has left; `None` if it has none. Call it on the job's thread.
    pub fn job_progress(&self, job: NodeJob) -> Option<String> {
        match job {
            NodeJob::BatchReplay => left("batches", self.logged_batches()),
            NodeJob::PaxosSweep => left("tables", self.sweeper.tables_left()),
            NodeJob::Hints | NodeJob::Views | NodeJob::Streams => {
                self.backlog(job).map(|left| match self.describe_awaited() {
                    Some(nodes) => format!("{left}; {nodes}"),
                    None if job == NodeJob::Views => left + &self.views.outlook(),
                    None => left,
                })
            }
            _ => self.anti_entropy.job_progress(job),
        }
    }
}
