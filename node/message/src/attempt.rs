//! What a transaction over several partitions stores: locks, its decision, and its result. docs/TRANSACTIONS.md describes the protocol.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use starling_format::{FormatError, FormatVersion, record};
use starling_ordering::time::Stamp;
use starling_repair::Payload;
use starling_ring::Token;

/// The first format version with transactions over several partitions.
const SINCE: FormatVersion = FormatVersion::new(8).expect("8 is a version");

/// The first format version with a [`LaterNote`].
#[doc(hidden)]
pub const LATER_NOTES_SINCE: FormatVersion = FormatVersion::new(9).expect("9 is a version");

/// A value that stays in a partition's Paxos state from one proposal to the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Note {
    /// In a partition of a user's table.
    Locked(Lock),
    /// In a partition of the table of decisions.
    Committed(Commit),
    /// Likewise.
    Aborted,
}

/// The successor of [`Note`], which can grow. It is stored as a `Note` if that can express it, so that older releases can read it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LaterNote {
    /// In a partition of a user's table.
    Locked(LaterLock),
    /// In a partition of the table of decisions.
    Decided {
        /// The attempt that is decided, unless it is the partition's key.
        attempt: Option<u128>,
        /// `None` if the attempt is aborted.
        commit: Option<Commit>,
    },
}

/// The successor of [`Lock`], whose fields it has.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LaterLock {
    pub attempt: u128,
    pub token: Token,
    pub began: Stamp,
    pub deadline: Stamp,
    /// Whether the attempt does not write this partition. Reads do not wait for such a lock.
    pub is_read_lock: bool,
    /// The partition key of the decision. It is the attempt's id, unless several attempts use the key one after the other. Their ids
    /// are then above the key, and rise.
    pub decision_key: u128,
    /// The partition that may have the commit instead of the table of decisions.
    pub decider: Option<Decider>,
}

/// The deciding partition of an attempt. It belongs to the table of the attempt's locks, and is not locked itself. One proposal has its
/// writes and the commit, which is a note beside its Paxos state.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decider {
    pub token: Token,
    pub key: Payload,
    /// The coordinator proposes the commit with no higher ballot. So a proposal with a higher ballot settles whether it is decided.
    pub ballot_max: Stamp,
}

/// The claim of one attempt at a transaction. All its partitions have the same lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// A random id, which is the partition key of the decision.
    pub attempt: u128,
    /// The token of the decision.
    pub token: Token,
    /// The coordinator's stamp time when the attempt began.
    pub began: Stamp,
    /// The stamp time after which the coordinator does not commit, and other nodes end the attempt.
    pub deadline: Stamp,
}

/// The writes of a committed attempt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Commit {
    /// The timestamp and issue stamp of all mutations.
    pub stamp: Stamp,
    pub parts: Vec<Part>,
}

/// The writes to one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Part {
    /// Numeric id and incarnation of the user's table.
    pub table: (u32, u32),
    /// The partition key.
    pub key: Payload,
    /// The encoded `Mutation`s of that table, and of its `requests` companion.
    pub mutations: Vec<Payload>,
}

/// The result that is stored under a request id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredResult {
    /// A hash of the result's columns and masks. A retry must have the same.
    pub shape: u64,
    /// Whether the conditions held.
    pub is_applied: bool,
    /// The cells of all rows.
    pub cells: Vec<Option<Payload>>,
    /// The encoded `Mutation`s, if a retry may have to write them at the client's consistency level.
    pub mutations: Vec<Payload>,
}

crate::transaction::stored_since!(SINCE: Note, StoredResult);

impl From<Lock> for LaterLock {
    fn from(Lock { attempt, token, began, deadline }: Lock) -> Self {
        LaterLock { attempt, token, began, deadline, is_read_lock: false, decision_key: attempt, decider: None }
    }
}

impl From<LaterLock> for Lock {
    fn from(LaterLock { attempt, token, began, deadline, .. }: LaterLock) -> Self {
        Lock { attempt, token, began, deadline }
    }
}

impl From<Note> for LaterNote {
    fn from(note: Note) -> Self {
        match note {
            Note::Locked(lock) => LaterNote::Locked(lock.into()),
            Note::Committed(commit) => LaterNote::Decided { attempt: None, commit: Some(commit) },
            Note::Aborted => LaterNote::Decided { attempt: None, commit: None },
        }
    }
}

impl From<LaterNote> for Note {
    /// Leaves out what a `Note` cannot express.
    fn from(note: LaterNote) -> Self {
        match note {
            LaterNote::Locked(lock) => Note::Locked(lock.into()),
            LaterNote::Decided { commit, .. } => commit.map_or(Note::Aborted, Note::Committed),
        }
    }
}

impl LaterNote {
    /// The form in which it is stored. The version of the record tells which type it has.
    pub fn encode(self) -> Result<Vec<u8>, FormatError> {
        let needs_successor = match &self {
            LaterNote::Locked(lock) => lock.is_read_lock || lock.decision_key != lock.attempt || lock.decider.is_some(),
            LaterNote::Decided { attempt, .. } => attempt.is_some(),
        };
        if needs_successor { record::encode(LATER_NOTES_SINCE, &self) } else { Note::from(self).encode() }
    }

    /// Reads the stored form.
    pub fn decode(stored: &[u8]) -> Result<Self, FormatError> {
        match record::version(stored) >= LATER_NOTES_SINCE {
            true => record::decode(stored),
            false => Note::decode(stored).map(LaterNote::from),
        }
    }

    /// The decision about a lock's attempt, given the note under its decision's key.
    pub fn decision_for(&self, lock: &LaterLock) -> Decided<'_> {
        let LaterNote::Decided { attempt, commit } = self else { return Decided::NotYet };
        match attempt.map_or(Ordering::Equal, |decided| decided.cmp(&lock.attempt)) {
            Ordering::Less => Decided::NotYet,
            Ordering::Equal => commit.as_ref().map_or(Decided::NoWrites, Decided::Commit),
            Ordering::Greater => Decided::NoWrites,
        }
    }
}

/// The decision about an attempt, for a node that removes one of the attempt's locks.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Decided<'a> {
    /// There is no decision.
    NotYet,
    /// These writes have to be applied.
    Commit(&'a Commit),
    /// The attempt is aborted, or a quorum has applied all its writes.
    NoWrites,
}

impl Commit {
    /// The encoded mutations for one partition.
    pub fn mutations_of(&self, table: (u32, u32), key: &[u8]) -> &[Payload] {
        let part = self.parts.iter().find(|part| part.table == table && part.key.0 == key);
        part.map_or(&[], |part| &part.mutations)
    }
}
