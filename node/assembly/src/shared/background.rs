//! The background jobs of a node. A job takes one short [`Step`] at a time, and never sleeps. The server gives each job
//! a thread and a [`Pacer`]; the simulation calls the steps itself.

use std::time::Duration;

pub use starling_repair::pace::{Pace, Pacer};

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

/// A job's progress, as in "tables left: 3"; `None` if nothing is left.
pub fn left(things: &str, count: usize) -> Option<String> {
    (count > 0).then(|| format!("{things} left: {count}"))
}

/// Tells the rate of a build and its time left, from what it has done since it was first seen.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct BuildReading {
    /// Monotonic time, in microseconds.
    pub at_us: u64,
    /// The share that is done, from 0 to 1.
    pub done: f64,
    pub entries: u64,
}

impl BuildReading {
    /// It is empty until the build has advanced.
    pub fn outlook_since(self, first: BuildReading) -> String {
        let (seconds, advance) = (self.at_us.saturating_sub(first.at_us) as f64 / 1e6, self.done - first.done);
        if seconds == 0.0 || advance <= 0.0 {
            return String::new();
        }
        let minutes = ((1.0 - self.done) / advance * seconds / 60.0).ceil();
        format!(
            ", {:.0} entries/s, about {minutes} min to go",
            self.entries.saturating_sub(first.entries) as f64 / seconds
        )
    }
}

#[test]
fn a_resumed_build_counts_only_its_own_advance() {
    let first = BuildReading { at_us: 1_000_000, done: 0.5, entries: 70 };
    assert_eq!(
        BuildReading { at_us: 61_000_000, done: 0.625, entries: 670 }.outlook_since(first),
        ", 10 entries/s, about 3 min to go"
    );
    assert_eq!(BuildReading { at_us: 2_000_000, ..first }.outlook_since(first), "");
}
