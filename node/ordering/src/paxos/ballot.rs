//! Ballot numbers of Paxos.

use serde::{Deserialize, Serialize};
use starling_ring::HostId;

/// Ballot number of an attempt. Unique: it contains the proposer, the number of the proposer's start, and a round that
/// differs between attempts after the same start. Without the number of the start, a restarted proposer could use a
/// round again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// Round number; compared first.
    pub round: u64,
    /// Host id of the proposer.
    pub proposer: HostId,
    /// Number of the proposer's start (its generation).
    pub life: u64,
}

impl Ballot {
    /// The lowest ballot of a proposer above `round`. `None` once the numbers are used up, which only a hostile member
    /// could cause.
    pub fn above(round: u64, proposer: HostId, life: u64) -> Option<Ballot> {
        Some(Ballot { round: round.checked_add(1)?, proposer, life })
    }
}
