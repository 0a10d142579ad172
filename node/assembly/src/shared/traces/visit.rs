//! One request of a coordinator to a replica, and how it is described.

use starling_coordinate::{ReplicaResponse, Work};
use starling_message::{PartitionAnswer, PartitionStep, ReplicaFailure, ReplicaRequest, ReplicaWork, ReplyTo};
use starling_query::plan::counted;
use starling_ring::HostId;
use starling_storage::index::LookupPath;

use crate::shared::cluster_state::ClusterState;

/// Times are microseconds since the trace began.
pub(super) struct Visit {
    pub replica: HostId,
    pub reply_to: ReplyTo,
    pub task: &'static str,
    pub sent_us: u64,
    /// When the answer arrived, and what it was.
    pub answered: Option<(u64, &'static str)>,
    pub work: Option<ReplicaWork>,
    /// How the replica has answered a lookup.
    pub path: Option<LookupPath>,
}

impl Visit {
    pub fn new(replica: HostId, reply_to: ReplyTo, task: &'static str, sent_us: u64) -> Visit {
        Visit { replica, reply_to, task, sent_us, answered: None, work: None, path: None }
    }

    /// The replica's address, or else its host id.
    pub fn replica_name(&self, cluster: Option<&ClusterState>) -> String {
        let member = cluster.and_then(|cluster| cluster.topology().member_by_host(self.replica));
        member.map_or_else(|| self.replica.to_string(), |member| member.listen_address.to_string())
    }
}

pub(super) fn task_of(work: &Work) -> &'static str {
    match work {
        Work::Mutate { .. } => "write",
        Work::Hint { .. } => "hint",
        Work::Read { digest_only: true, .. } => "digest read",
        Work::Read { command, .. } if command.asks_for_candidates() => "index lookup",
        Work::ReadRanges(read) if read.command.asks_for_candidates() => "index lookup",
        Work::Read { .. } | Work::ReadRanges(_) => "data read",
        Work::Serve(ReplicaRequest::Partition(request)) => match request.step {
            PartitionStep::Prepare(_) => "Paxos prepare",
            PartitionStep::Accept { .. } => "Paxos accept",
            PartitionStep::Commit { .. } => "Paxos commit",
            PartitionStep::Release { .. } => "Paxos release",
            PartitionStep::Count { .. } => "counter update",
        },
        Work::Serve(_) => "batch log write",
    }
}

pub(super) fn outcome_of(answer: &ReplicaResponse) -> &'static str {
    match answer {
        ReplicaResponse::Applied => "applied",
        ReplicaResponse::Data(_)
        | ReplicaResponse::LiveData(_)
        | ReplicaResponse::Packed(_)
        | ReplicaResponse::Outbox(_)
        | ReplicaResponse::Ranges(_) => "data",
        ReplicaResponse::Digest(_) => "digest",
        ReplicaResponse::Partition(answer) => match **answer {
            PartitionAnswer::Promise(_) => "promised",
            PartitionAnswer::Rejected(_) => "rejected for a higher ballot",
            PartitionAnswer::Counted(_) => "counted",
        },
        ReplicaResponse::Hinted => "hint stored",
        ReplicaResponse::NotHinted => "hint not stored",
        ReplicaResponse::Stale(_) => "refused: the range has other replicas now",
        ReplicaResponse::Failed(ReplicaFailure::Behind) => "refused: it lacks a schema or membership change",
        ReplicaResponse::Failed(ReplicaFailure::Gone) => "refused: the table was dropped",
        ReplicaResponse::Failed(ReplicaFailure::Overloaded) => "refused: overloaded",
        ReplicaResponse::Failed(ReplicaFailure::DiskFull) => "refused: its disk is full",
        ReplicaResponse::Failed(ReplicaFailure::CatchingUp) => "refused: it is catching up",
        ReplicaResponse::Failed(ReplicaFailure::Storage | ReplicaFailure::Malformed) => "failed",
    }
}

pub(super) fn milliseconds(us: u64) -> String {
    format!("{:.2} ms", us as f64 / 1e3)
}

/// What a replica has done, such as `read 3 rows and skipped 2 tombstones in 0.10 ms`.
pub(super) fn work_text(work: &ReplicaWork) -> String {
    let done = work.read.map_or("done".to_owned(), |read| {
        format!("read {} and skipped {}", counted(read.rows, "row"), counted(read.tombstones, "tombstone"))
    });
    let queued = if work.queued_us > 0 {
        format!(", of which {} in a queue", milliseconds(work.queued_us))
    } else {
        String::new()
    };
    format!("{done} in {}{queued}", milliseconds(work.elapsed_us))
}
