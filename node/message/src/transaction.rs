//! Requests for conditional writes, counters and the batch log. docs/TRANSACTIONS.md describes the protocols.
//!
//! # Format
//!
//! Proposals and logged batches are encoded as the node's metadata records are. The rows of the companion tables have no clustering
//! key, and the token of the owner's partition.
//!
//! | companion | partition key | cells |
//! | --- | --- | --- |
//! | `paxos` | the owner's | the timestamp is a ballot. Column 0: the proposal, which expires if it is decided. Column 1: the promise. Column 2: the last clean round without a proposal. Column 3: a lock or a decision (`Note` or `LaterNote`), or empty for "unlocked" |
//! | `requests` | the request id (16 bytes), then the owner's | column 0: `00` (applied) and possibly the mutation; or `01` (not applied), the time in seconds (i64, big-endian) and the read result; for a transaction, a `StoredResult` |
//!
//! `Note`, `LaterNote` and `StoredResult` are records that `attempt.rs` declares. A keyspace's table of decisions has only its `paxos` companion,
//! with the lock's `decision_key` (16 bytes) as the key.

use serde::{Deserialize, Serialize};
use starling_format::FormatVersion;
use starling_ordering::time::Stamp;
use starling_repair::Payload;
use starling_ring::Token;

/// A Paxos ballot: a stamp of the hybrid clock. Two proposers may use the same ballot, but a replica promises it only once.
pub type Ballot = Stamp;

/// A request that a replica carries out under the lock of one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionRequest {
    /// Numeric id and incarnation of the user table.
    pub table: (u32, u32),
    /// Token of the partition.
    pub token: Token,
    /// The partition key.
    pub key: Payload,
    /// What the replica is to do.
    pub step: PartitionStep,
}

/// The steps of Paxos, and the update of counters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartitionStep {
    /// Report the Paxos state and the data, and possibly promise a ballot.
    Prepare(Prepare),
    /// Accept a proposal, unless a higher ballot was promised.
    Accept {
        /// The ballot of the round.
        ballot: Ballot,
        /// What is proposed.
        proposal: Proposal,
        /// The receiver completes the quorum, so it commits the proposal at once if it accepts it.
        decides: bool,
    },
    /// Apply a proposal that is decided.
    Commit {
        /// The ballot at which a quorum accepted it.
        ballot: Ballot,
        /// The decided proposal.
        proposal: Proposal,
    },
    /// The round with this ballot has ended without a proposal.
    Release {
        /// The ballot of the round.
        ballot: Ballot,
        /// The round has found all earlier rounds finished.
        is_clean: bool,
    },
    /// Add to counters, as their leader. Unlike all other requests this one is not idempotent; links never repeat a message.
    Count {
        /// The encoded `Mutation`, whose live cells hold the increments.
        increments: Payload,
    },
}

/// The first phase of Paxos, with the read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Prepare {
    /// The ballot of the round.
    pub ballot: Ballot,
    /// Whether to promise the ballot. A serial read first tries without a promise, and then writes nothing.
    pub promises: bool,
    /// The encoded `ReadCommand`, if data is needed.
    pub command: Option<Payload>,
    /// The request ids whose outcomes are wanted.
    pub request_ids: Vec<u128>,
}

/// The value that one instance of Paxos decides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    /// The proposal's first ballot, which identifies the proposal. Its writes have timestamps up to this ballot, in the same second.
    pub origin: Ballot,
    /// The datacenter whose replicas decide it (LOCAL_SERIAL); `None` if all replicas do.
    pub datacenter: Option<String>,
    /// The encoded `Mutation`s of the table and its companions. An empty proposal only ends the earlier rounds.
    pub mutations: Vec<Payload>,
    /// The origins of the last decided writes, in ascending order, up to and including this proposal. Locks need not be listed.
    pub history: Vec<Ballot>,
    /// The history says nothing about origins up to this one.
    pub forgotten: Ballot,
}

/// A replica's answer to a [`PartitionRequest`]. An accept or commit that succeeds is answered with `Applied`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartitionAnswer {
    /// The answer to a prepare.
    Promise(Promise),
    /// The ballot is too low: a new one must be higher than this.
    Rejected(Ballot),
    /// The counters are updated and synced. This is the encoded `Mutation` with the leader's new totals.
    Counted(Payload),
}

/// What a replica had when it was asked to prepare.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Promise {
    /// Its Paxos state before this promise.
    pub state: PaxosState,
    /// The encoded `ReadResult`, if data was asked for.
    pub data: Option<Payload>,
    /// The stored outcomes of the request ids that have one.
    pub outcomes: Vec<(u128, Payload)>,
}

/// The Paxos state of one partition at one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PaxosState {
    /// The highest ballot that was promised; 0 if there is none.
    pub promised: Ballot,
    /// The highest ballot of a round that proposed nothing and found all earlier rounds finished; 0 if there is none.
    pub released: Ballot,
    /// The proposal with the highest ballot.
    pub accepted: Option<Accepted>,
}

/// A proposal that a replica has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Accepted {
    /// The ballot at which it was accepted.
    pub ballot: Ballot,
    /// Whether it is decided, and applied at this replica.
    pub is_decided: bool,
    /// The proposal; `None` once it has reached all replicas and was purged.
    pub proposal: Option<Proposal>,
}

/// A request to a node that keeps a copy of a logged batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum BatchLogRequest {
    /// Store the batch, and answer when it is synced.
    Store(LoggedBatch),
    /// The batch with this id is written, and need not be replayed. Has no answer.
    Remove(u128),
    /// The coordinator has given up the batch with this id before it wrote anything. It is removed unless a replay may have begun.
    /// Has no answer.
    Abandon(u128),
    /// Like `Store`, for a batch that the sender is about to replay. It may be of any age.
    Copy(LoggedBatch),
}

/// An entry of the batch log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoggedBatch {
    /// A random id.
    pub id: u128,
    /// The stamp that the coordinator issued for the batch.
    pub stamp: Stamp,
    /// The numeric ids of the batch's tables.
    pub tables: Vec<u32>,
    /// The encoded `Mutation`s.
    pub mutations: Vec<Payload>,
}

/// The first format version with conditional writes, counters and the batch log.
pub const TRANSACTIONS_SINCE: FormatVersion = FormatVersion::new(6).expect("6 is a version");

/// Gives types the form in which they are stored: a record of the version that has introduced them.
macro_rules! stored_since {
    ($version:ident: $($type:ident),+) => {
        $(impl $type {
            /// The form in which it is stored.
            pub fn encode(&self) -> Result<Vec<u8>, starling_format::FormatError> {
                starling_format::record::encode($version, self)
            }

            /// Reads the stored form.
            pub fn decode(stored: &[u8]) -> Result<Self, starling_format::FormatError> {
                starling_format::record::decode(stored)
            }
        })+
    };
}

pub(crate) use stored_since;

stored_since!(TRANSACTIONS_SINCE: Proposal, LoggedBatch);
