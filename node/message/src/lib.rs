//! Messages between nodes. Pure. docs/FORMATS.md describes their encoding.

mod admin;
mod after_snapshot;
#[doc(hidden)]
pub mod attempt;
mod inbox;
mod later;
#[doc(hidden)]
pub mod repair;
mod trace;
mod transaction;
#[doc(hidden)]
pub mod workload;

use serde::{Deserialize, Serialize};
use starling_format::VariantSince;
use starling_ring::gossip::GossipMessage;
use starling_ring::{HostId, Token};
use uuid::Uuid;

pub use admin::AdminMessage;
pub use after_snapshot::{AfterSnapshot, CUTS_SINCE};
pub use inbox::Inbox;
#[doc(hidden)]
pub use inbox::Location;
#[doc(hidden)]
pub use later::LaterMessage;
use starling_cluster::LogPosition;
use starling_cluster::message::ClusterTraffic;
pub use starling_cluster::message::{ClusterMessage, Destination, JoinAnswer, SenderState};
use starling_ordering::time::Stamp;
pub use starling_repair::Payload;
use starling_repair::sync::{CompareRequest, CompareResponse};
pub use trace::{FinishedTrace, ReadCounts, ReplicaWork, TRACES_SINCE, TraceEvent, TraceMessage};
pub use transaction::{
    Accepted, Ballot, BatchLogRequest, LoggedBatch, PartitionAnswer, PartitionRequest, PartitionStep, PaxosState,
    Prepare, Promise, Proposal, TRANSACTIONS_SINCE,
};

/// Identifies an operation at its coordinator: the number of the coordinating shard in the top byte, then a sequence
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationId(pub u64);

impl OperationId {
    /// The id of operation number `sequence` of `shard`.
    pub fn new(shard: u8, sequence: u64) -> Self {
        OperationId((u64::from(shard) << 56) | (sequence & ((1 << 56) - 1)))
    }

    /// The shard that coordinates the operation.
    pub fn shard(self) -> usize {
        (self.0 >> 56) as usize
    }
}

/// Where an answer belongs: an operation, and which part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplyTo {
    /// The operation at the coordinator.
    pub operation: OperationId,
    /// Part of the operation: one mutation of a batch, one round of a read, or a repair.
    pub leg: u32,
}

impl ReplyTo {
    /// For a request that needs no answer.
    pub const NOBODY: ReplyTo = ReplyTo { operation: OperationId(0), leg: u32::MAX };
}

/// Why a replica did not carry out a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaFailure {
    /// The replica does not know the table, its incarnation or the owners of the data yet: try again shortly.
    Behind,
    /// The table or its incarnation was dropped at the replica: the coordinator's schema is outdated.
    Gone,
    /// The replica's queue is full.
    Overloaded,
    /// The replica's disk or data has failed.
    Storage,
    /// The replica's disk is too full.
    DiskFull,
    /// The replica could not decode the request.
    Malformed,
    /// The replica may have lost the end of its commit log, and has not caught up with the others yet.
    CatchingUp,
}

/// What a node knows about the owners of the data in a request. Coordinator and replica compare it, so that neither
/// acts on outdated ownership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The node's position in the epoch log.
    pub position: LogPosition,
    /// Position at which the replicas of the range last changed, as far as the node knows.
    pub changed_at: LogPosition,
}

/// A request from a coordinator to a replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplicaRequest {
    /// Apply a mutation, and answer when it is as durable as the commit mode promises.
    Mutate {
        /// The encoded `Mutation`.
        mutation: Payload,
        /// Other replicas of the receiver's datacenter, to which it forwards the mutation; they answer the coordinator
        /// themselves.
        forward_to: Vec<HostId>,
    },
    /// Read data, or only its digest.
    Read {
        /// The encoded `ReadCommand`.
        command: Payload,
        /// Answer with a digest instead of the data.
        digest_only: bool,
        /// The reader catches up after it has lost writes, and takes what there is: the replica answers even if it has to
        /// catch up itself. Nodes before format version 3 read so.
        is_resync: bool,
    },
    /// Apply a mutation that the replica missed (hinted handoff). Like `Mutate`, but on the lane for traffic that is
    /// not urgent.
    Hint {
        /// The encoded `Mutation`.
        mutation: Payload,
    },
    /// Read data, and list only rows with something alive.
    #[serde(with = "VariantSince::<5>")]
    ReadLive(LiveReadRequest),
    /// A step of Paxos, or an update of counters.
    #[serde(with = "VariantSince::<6>")]
    Partition(Box<PartitionRequest>),
    /// Store or remove a logged batch.
    #[serde(with = "VariantSince::<6>")]
    BatchLog(Box<BatchLogRequest>),
    /// Read several token ranges, or look for candidates in them: the encoded `RangeRead`.
    #[serde(with = "VariantSince::<7>")]
    ReadRanges(Payload),
    /// List the oldest entries of a change stream's outbox, and remove the published ones: the encoded `Pull`.
    #[serde(with = "VariantSince::<7>")]
    Outbox(Payload),
}

/// A read that needs only rows with something alive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LiveReadRequest {
    /// The encoded `ReadCommand`.
    pub command: Payload,
    /// Answer with a digest instead of the data.
    pub digest_only: bool,
}

/// A replica's answer to the coordinator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplicaAnswer {
    /// The mutation is applied and durable.
    Applied,
    /// The encoded `ReadResult`.
    Data(Payload),
    /// Digest of the `ReadResult`.
    Digest(u128),
    /// The request was not carried out, for this reason.
    Failed(ReplicaFailure),
    /// The request was not carried out, because the owners of the data have changed since the coordinator's position in
    /// the epoch log. The coordinator has to fetch the log at least up to this position.
    Stale(LogPosition),
    /// Data without rows of which nothing is alive. If there are none, the answer is `Data`.
    #[serde(with = "VariantSince::<5>")]
    LiveData(LiveData),
    /// The answer to a [`PartitionRequest`].
    #[serde(with = "VariantSince::<6>")]
    Partition(Box<PartitionAnswer>),
    /// The encoded `RangeAnswer`.
    #[serde(with = "VariantSince::<7>")]
    Ranges(Payload),
    /// The encoded `PullAnswer`.
    #[serde(with = "VariantSince::<7>")]
    Outbox(Payload),
}

/// Data of a replica that has more rows there, of which nothing is alive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LiveData {
    /// The encoded `ReadResult`.
    pub data: Payload,
    /// Number of the other rows.
    pub dead_rows: u32,
    /// Sum of their hashes.
    pub dead_rows_sum: u128,
}

impl From<ReplicaFailure> for ReplicaAnswer {
    fn from(failure: ReplicaFailure) -> Self {
        ReplicaAnswer::Failed(failure)
    }
}

/// Messages for comparing wall clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockMessage {
    /// Asks for the receiver's wall-clock time.
    Ask {
        /// The sender's monotonic time in microseconds; comes back in the answer, to measure the round trip.
        asked_us: u64,
    },
    /// The answer to `Ask`.
    Answer {
        /// `asked_us` of the question.
        asked_us: u64,
        /// The answering node's wall-clock time, in microseconds since 1970.
        wall_us: i64,
    },
    /// Asks for a [`ClockReport`], for `starling admin accept-clocks`. It has the sender's monotonic time in microseconds.
    #[serde(with = "VariantSince::<7>")]
    Survey(u64),
    /// The answer to `Survey`.
    #[serde(with = "VariantSince::<7>")]
    Report(ClockReport),
}

/// A node's wall clock and its highest timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReport {
    /// The time in the question.
    pub asked_us: u64,
    /// The node's wall-clock time, in microseconds since 1970.
    pub wall_us: i64,
    /// The highest timestamp that the node has used, or has needed to exceed.
    pub highest: Stamp,
}

/// Messages of anti-entropy repair, between two replicas that compare a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SyncMessage {
    /// A question to the other replica.
    Ask {
        /// Number of the question; comes back in the answer.
        number: u64,
        /// Numeric id and incarnation of the table.
        table: (u32, u32),
        /// Purge horizon in seconds since 1970: data that may be purged before it is left out of the comparison.
        purge_before_s: i64,
        /// What the sender knows about the owners of the table's ranges.
        fence: Fence,
        /// What is asked.
        ask: SyncAsk,
    },
    /// The other replica's answer.
    Answer {
        /// Number of the question.
        number: u64,
        /// What is answered.
        answer: SyncAnswer,
    },
}

/// Questions of anti-entropy repair.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SyncAsk {
    /// Asks whether the hash tree of the table is up to date, or at most this old.
    Prepare {
        /// Allowed age in milliseconds.
        age_ms: u64,
    },
    /// Compares parts of the hash trees or rows; see `starling_repair::sync`.
    Compare(CompareRequest),
    /// Asks the replica that leads the comparison of this table to begin it now, unless the replicas were compared as
    /// of this age or later. Has no answer.
    Hurry {
        /// Allowed age in milliseconds.
        age_ms: u64,
    },
    /// Tells that both replicas held the same data at a time in the past.
    Level {
        /// Age of that time in milliseconds.
        age_ms: u64,
    },
    /// Asks the replica that leads the comparison of this table to begin it before its turn, as after a failed read.
    /// Has no answer.
    Soon,
    /// Asks for the next part of a range that the sender becomes a replica of.
    #[serde(with = "VariantSince::<3>")]
    Stream(StreamRequest),
}

/// Asks for a part of a token range as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRequest {
    /// First token, exclusive; [`Token::MIN`] includes the lowest.
    pub start: Token,
    /// Last token, inclusive.
    pub end: Token,
    /// The encoded `StreamPosition` after which the part begins.
    pub after: Payload,
    /// What of the range is wanted.
    pub wanted: StreamWanted,
}

/// What of a token range is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamWanted {
    /// All of it.
    All,
    /// Digests of what was written since the range was first asked for, as soon as the source has been found equal to these
    /// replicas in the present step of the movement.
    Changed(Vec<HostId>),
    /// What is under these keys: the encoded `LackingKeys`.
    Lacking(Payload),
}

/// A part of a token range as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamPart {
    /// Encoded keys and values with their checksum: those of a `StreamBlock`.
    pub entries: Payload,
    /// The encoded `StreamPosition` at which the next part begins.
    pub next: Payload,
}

/// Answers of anti-entropy repair.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SyncAnswer {
    /// The hash tree is ready, with this purge horizon in seconds since 1970; the later horizon of both replicas is
    /// used. As a second response to a streaming request that got `NotYet`, it means "ask again now", and has no horizon.
    Ready(i64),
    /// The result of a comparison; see `starling_repair::sync`.
    Compared(CompareResponse),
    /// The hash tree is not ready yet: ask again shortly.
    NotYet,
    /// The replica cannot take part now, for this reason.
    Refused(ReplicaFailure),
    /// Anti-entropy is turned off at this replica.
    Off,
    /// The owners of the data have changed: fetch the epoch log at least up to this position.
    Stale(LogPosition),
    /// A part of a range.
    #[serde(with = "VariantSince::<3>")]
    Streamed(StreamPart),
}

/// A message with its sender's hybrid logical clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stamped {
    /// The latest timestamp that the sender had issued or received.
    pub stamp: Stamp,
    /// The message itself.
    pub message: PeerMessage,
}

/// All messages between nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeerMessage {
    /// A request to a replica.
    Request {
        /// The node that coordinates the request and gets the answer; not always the sender, because replicas forward
        /// writes within a datacenter.
        coordinator: HostId,
        /// Where the answer belongs.
        reply_to: ReplyTo,
        /// What the coordinator knows about the owners of the data.
        fence: Fence,
        /// What the replica is to do.
        request: ReplicaRequest,
    },
    /// A replica's answer to its coordinator.
    Answer {
        /// Where the answer belongs.
        reply_to: ReplyTo,
        /// The answer itself.
        answer: ReplicaAnswer,
    },
    /// Gossip between the nodes of a cluster.
    Gossip {
        /// Id of the sender's cluster; nodes of other clusters ignore the message.
        cluster_id: Uuid,
        /// The gossip exchange.
        message: GossipMessage,
    },
    /// Messages of the epoch log: membership and schema.
    Cluster(SenderState, ClusterMessage),
    /// Comparison of wall clocks. Its stamp is that of the latest stored write.
    Clock(ClockMessage),
    /// Anti-entropy repair.
    Sync(SyncMessage),
    /// A call of the admin API that is meant for the receiver, or its response.
    #[serde(with = "VariantSince::<6>")]
    Admin(AdminMessage),
    /// A message about a traced request.
    #[serde(with = "VariantSince::<6>")]
    Trace(TraceMessage),
    /// A message about data from a node that has begun its checkpoint for a snapshot.
    #[serde(with = "VariantSince::<7>")]
    AfterSnapshot(AfterSnapshot),
}

impl From<ClusterTraffic> for PeerMessage {
    fn from(traffic: ClusterTraffic) -> Self {
        match traffic {
            ClusterTraffic::Gossip { cluster_id, message } => PeerMessage::Gossip { cluster_id, message },
            ClusterTraffic::Log(stance, message) => PeerMessage::Cluster(stance, message),
        }
    }
}

impl TryFrom<PeerMessage> for ClusterTraffic {
    type Error = PeerMessage;

    fn try_from(message: PeerMessage) -> Result<Self, PeerMessage> {
        match message {
            PeerMessage::Gossip { cluster_id, message } => Ok(ClusterTraffic::Gossip { cluster_id, message }),
            PeerMessage::Cluster(stance, message) => Ok(ClusterTraffic::Log(stance, message)),
            other => Err(other),
        }
    }
}

/// Classes of traffic between nodes. Each has a stream of its own, so that none can block another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Gossip, clocks, membership and schema.
    Control,
    /// Requests to replicas, and their answers.
    Data,
    /// Traffic that is not urgent: hints, anti-entropy repair, change streams, very large rows and calls of the admin API.
    Bulk,
}

impl Lane {
    /// All lanes, in the order of their codes.
    pub const ALL: [Lane; 3] = [Lane::Control, Lane::Data, Lane::Bulk];

    /// Label of the lane on the metrics page.
    pub fn name(self) -> &'static str {
        match self {
            Lane::Control => "control",
            Lane::Data => "data",
            Lane::Bulk => "bulk",
        }
    }
}

/// Rows of more than this many bytes travel on the bulk lane, because they would fill the queue of the data lane.
const DATA_LANE_BYTES_MAX: usize = 24 << 20;

/// Labels of the kinds of messages on the metrics page, indexed by [`PeerMessage::kind`].
pub const MESSAGE_KINDS: [&str; 13] = [
    "mutate",
    "read",
    "answer",
    "gossip",
    "cluster",
    "clock",
    "hint",
    "sync",
    "admin",
    "partition",
    "batch_log",
    "trace",
    "outbox",
];

impl PeerMessage {
    /// Index of the message's kind in [`MESSAGE_KINDS`].
    pub fn kind(&self) -> usize {
        match self {
            PeerMessage::Request { request: ReplicaRequest::Mutate { .. }, .. } => 0,
            PeerMessage::Request {
                request: ReplicaRequest::Read { .. } | ReplicaRequest::ReadLive(_) | ReplicaRequest::ReadRanges(_),
                ..
            } => 1,
            PeerMessage::Request { request: ReplicaRequest::Hint { .. }, .. } => 6,
            PeerMessage::Answer { .. } => 2,
            PeerMessage::Gossip { .. } => 3,
            PeerMessage::Cluster(..) => 4,
            PeerMessage::Clock(_) => 5,
            PeerMessage::Sync(_) => 7,
            PeerMessage::Admin(_) => 8,
            PeerMessage::Request { request: ReplicaRequest::Partition(_), .. } => 9,
            PeerMessage::Request { request: ReplicaRequest::BatchLog(_), .. } => 10,
            PeerMessage::Trace(_) => 11,
            PeerMessage::Request { request: ReplicaRequest::Outbox(_), .. } => 12,
            PeerMessage::AfterSnapshot(enclosed) => enclosed.kind(),
        }
    }

    /// The lane that the message is sent on.
    pub fn lane(&self) -> Lane {
        match self {
            PeerMessage::Gossip { .. } | PeerMessage::Cluster(..) | PeerMessage::Clock(_) => Lane::Control,
            PeerMessage::Admin(message) => message.later_lane().unwrap_or(Lane::Bulk),
            PeerMessage::Request { request: ReplicaRequest::Hint { .. } | ReplicaRequest::Outbox(_), .. }
            | PeerMessage::Answer { answer: ReplicaAnswer::Outbox(_), .. }
            | PeerMessage::Sync(_) => Lane::Bulk,
            PeerMessage::Request { request: ReplicaRequest::Mutate { mutation: rows, .. }, .. }
            | PeerMessage::Answer {
                answer:
                    ReplicaAnswer::Data(rows)
                    | ReplicaAnswer::Ranges(rows)
                    | ReplicaAnswer::LiveData(LiveData { data: rows, .. }),
                ..
            } if rows.0.len() > DATA_LANE_BYTES_MAX => Lane::Bulk,
            // A message about a traced request must arrive before that request or its answer.
            PeerMessage::Request { .. } | PeerMessage::Answer { .. } | PeerMessage::Trace(_) => Lane::Data,
            PeerMessage::AfterSnapshot(enclosed) => enclosed.lane(),
        }
    }
}
