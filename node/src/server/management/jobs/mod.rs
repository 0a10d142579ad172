//! The table of background jobs. Each [`Job`] has a thread of its own, which the job runner keeps within the job's pace.
//!
//! No job has a raised nice value. Such a job would starve while clients use all cores, and requests would wait for its locks.

mod compaction;
mod disk;
pub(crate) mod encryption;
mod indexing;
mod maintenance;
mod pacing;
mod purging;
mod upkeep;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use starling_assembly::Node;
use starling_assembly::background::{NodeJob, Pace, Step};
use starling_settings::available_processors;

use super::reports::Reports;
use crate::server::platform::headroom::Yielding;
use crate::server::platform::job_runner::{Job, JobSpec, JobThread, Priority};

/// Where a job's code is.
enum Code {
    /// In the pure code of the node, which can wake the job.
    Pure(NodeJob),
    /// In the server. The function creates the job.
    Server(fn(&Arc<Reports>) -> Box<dyn Job>),
}

/// A job's name, priority, current pace and code.
struct Entry(&'static str, Priority, fn(&Node) -> Pace, Code);

/// All jobs, in the order in which they are stopped. The watcher is last, because a running compaction needs it.
const JOBS: &[Entry] = {
    use Code::{Pure, Server};
    use Priority::{Batch, Normal};
    &[
        Entry("stream-in", Normal, receiving, Pure(NodeJob::StreamIn)),
        Entry("stream-out", Normal, sending, Pure(NodeJob::StreamOut)),
        Entry("repair", Normal, repairing, Pure(NodeJob::Repair)),
        Entry("verify", Batch, verifying, Pure(NodeJob::Verify)),
        Entry("scrub", Batch, share::<2>, Pure(NodeJob::Scrub)),
        Entry("watermark", Batch, unlimited, Pure(NodeJob::Watermark)),
        // Each replica's delivery has a rate of its own, which depends on how long that replica was down.
        Entry("hints", Normal, unlimited, Pure(NodeJob::Hints)),
        Entry("batch-replay", Normal, unlimited, Pure(NodeJob::BatchReplay)),
        Entry("paxos-sweep", Batch, share::<4>, Pure(NodeJob::PaxosSweep)),
        Entry("streams", Normal, unlimited, Pure(NodeJob::Streams)),
        Entry("views", Normal, viewing, Pure(NodeJob::Views)),
        Entry("purge", Normal, share::<20>, Server(purging::job)),
        Entry("indexing", Normal, share::<50>, Server(indexing::job)),
        Entry("cleanup", Normal, unlimited, Server(maintenance::job)),
        // RocksDB's threads do the work, within `compaction_throughput`.
        Entry("encryption", Batch, unlimited, Server(encryption::Reencryption::job)),
        Entry("survey", Batch, surveying, Server(Reports::survey_job)),
        Entry("statistics", Batch, unlimited, Server(Reports::sampling_job)),
        Entry("clock-ceiling", Normal, unlimited, Server(clock_ceiling)),
        Entry("disk-reclaimer", Normal, unlimited, Server(disk::reclaimer)),
        // Its stop aborts all compactions, so it follows the jobs that wait for one.
        Entry("compaction", Normal, unlimited, Server(compaction::job)),
        Entry("pacing", Normal, unlimited, Server(pacing::job)),
        Entry("disk-watcher", Normal, unlimited, Server(disk::watcher)),
    ]
};

/// Starts all jobs.
pub fn start(reports: &Arc<Reports>) -> std::io::Result<Vec<JobThread>> {
    let jobs = JOBS.iter().map(|&Entry(name, priority, pace, ref code)| {
        let (node_job, job): (_, Box<dyn Job>) = match code {
            Code::Pure(job) => (Some(*job), Box::new((reports.node.clone(), *job))),
            Code::Server(create) => (None, create(reports)),
        };
        (JobSpec { name, priority, pace, yielding: yielding(name), node_job }, job)
    });
    reports.world.jobs.start(&reports.node, jobs.collect())
}

/// Which limit of a job is lowered while requests wait.
fn yielding(name: &str) -> Yielding {
    match name {
        "stream-in" | "stream-out" => Yielding::Bytes,
        "repair" | "verify" | "indexing" => Yielding::Cpu,
        _ => Yielding::Never,
    }
}

fn unlimited(_: &Node) -> Pace {
    Pace::UNLIMITED
}

/// So many percent of a core on a machine with two cores. A larger machine gives the job the same share of all its cores, up to one core.
fn share<const PERCENT: u64>(_: &Node) -> Pace {
    Pace::share((PERCENT * available_processors().max(2) as u64 / 2).min(100))
}

fn surveying(_: &Node) -> Pace {
    Pace { bytes_per_s: Some(4 << 20), ..Pace::share(2) }
}

/// The longest pause is enough for a full message at the lowest rate, and ends before a peer's request times out.
fn repairing(node: &Node) -> Pace {
    let cpu_percent = node.running_settings().anti_entropy_cpu_percent.get();
    Pace { pause_max_us: 20_000_000, ..throttled(node, cpu_percent.into()) }
}

fn viewing(node: &Node) -> Pace {
    throttled(node, 100)
}

fn verifying(node: &Node) -> Pace {
    Pace { bytes_per_s: None, ..repairing(node) }
}

fn sending(node: &Node) -> Pace {
    throttled(node, node.anti_entropy.metrics.stream_share_percent.load(Ordering::Relaxed))
}

/// The source chooses the size of the blocks, and no node waits for a response. So the pauses may have any length.
fn receiving(node: &Node) -> Pace {
    Pace { pause_max_us: u64::MAX, ..sending(node) }
}

/// The byte rate of repair and streaming, and a share of one core that applies only under load.
fn throttled(node: &Node, cpu_percent: u64) -> Pace {
    Pace {
        cpu_percent: (cpu_percent < 100 && node.anti_entropy.is_under_load()).then_some(cpu_percent),
        bytes_per_s: Some(node.running_settings().anti_entropy_throttle.get().bytes),
        ..Pace::UNLIMITED
    }
}

fn clock_ceiling(reports: &Arc<Reports>) -> Box<dyn Job> {
    let node = reports.node.clone();
    Box::new(move || {
        node.clock().keep_ceiling_ahead();
        Step::Idle(Duration::from_millis(50))
    })
}
