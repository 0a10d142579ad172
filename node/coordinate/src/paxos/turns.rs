//! The order in which a replica serves the requests for one partition.
//!
//! Proposers that prepare at the same time would outbid each other for ever. So a promise gives its proposer a turn, and later
//! prepares wait until that round has ended. A prepare waits only for a lower ballot, so there is no deadlock. The lowest ballot
//! goes next, which is the oldest request, so no proposer starves. Safety does not depend on any of this.
//!
//! A request that polls a lock has a new ballot each time, which says nothing about its age. So on a partition with contended
//! locks, the coordinators go in the order of their last writes after each write. Replicas may disagree about that order, so it holds
//! only for each coordinator's next round.

use std::collections::VecDeque;

use starling_message::Ballot;
use starling_ring::HostId;

/// How long a turn lasts if its round does not end, in milliseconds. It is the delay that a dead coordinator causes.
const TURN_MS: u64 = 250;
/// How long the writers of a partition are remembered after its last contended lock, in milliseconds.
const WRITERS_MS: u64 = 2_000;
/// Maximum number of writers that are remembered.
const WRITERS_MAX: usize = 32;

/// The kind of a request, which decides when it is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A prepare that asks for a promise.
    Promise(Ballot),
    /// A prepare that only reads.
    Read(Ballot),
    /// An accept that a commit will follow.
    Continue(Ballot),
    /// The last message of a round.
    End(Ballot),
    /// A request that is no part of Paxos.
    Other,
}

impl Claim {
    fn ballot(self) -> Option<Ballot> {
        match self {
            Claim::Promise(ballot) | Claim::Read(ballot) | Claim::Continue(ballot) | Claim::End(ballot) => Some(ballot),
            Claim::Other => None,
        }
    }

    fn prepared(self) -> Option<Ballot> {
        self.ballot().filter(|_| matches!(self, Claim::Promise(_) | Claim::Read(_)))
    }
}

#[derive(Debug)]
struct Waiting<T> {
    coordinator: HostId,
    claim: Claim,
    request: T,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    coordinator: HostId,
    ballot: Ballot,
    until_ms: u64,
}

/// The requests that wait for one partition.
#[derive(Debug)]
pub struct Turns<T> {
    waiting: VecDeque<Waiting<T>>,
    turn: Option<Turn>,
    writers: Option<Box<Writers>>,
}

/// The coordinators that have lately written a partition with contended locks.
#[derive(Debug, Default)]
struct Writers {
    /// The most recent comes last.
    order: Vec<HostId>,
    /// An entry for each turn that has begun or ended since the last write. `None` if a lock has been taken since.
    served: Option<Vec<HostId>>,
    /// The origin of the last proposal.
    origin: Ballot,
    until_ms: u64,
}

/// Whether a coordinator has had a whole turn, or has begun two. A round begins again if it finds the last write unapplied.
fn is_served(served: &[HostId], coordinator: HostId) -> bool {
    served.iter().filter(|other| **other == coordinator).count() >= 2
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Turns { waiting: VecDeque::new(), turn: None, writers: None }
    }
}

impl<T> Turns<T> {
    /// Number of requests that wait.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether nothing waits, nobody has a turn, and nothing has to be remembered.
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.turn.is_none() && self.writers.is_none()
    }

    /// Whether the turn belongs to another coordinator than `coordinator`.
    pub fn is_turn_of_other(&self, coordinator: HostId) -> bool {
        self.turn.is_some_and(|turn| turn.coordinator != coordinator)
    }

    /// Queues a request. Earlier prepares of its coordinator are dropped, because it no longer waits for their answers.
    pub fn push(&mut self, coordinator: HostId, claim: Claim, request: T) {
        if let Some(ballot) = claim.ballot() {
            let is_outdated = |other: &Waiting<T>| other.claim.prepared().is_some_and(|prepared| prepared <= ballot);
            self.waiting.retain(|other| other.coordinator != coordinator || !is_outdated(other));
        }
        self.waiting.push_back(Waiting { coordinator, claim, request });
    }

    /// Gives a turn to the coordinator whose ballot was just promised.
    pub fn grant(&mut self, coordinator: HostId, ballot: Ballot, now_ms: u64) {
        self.turn = Some(Turn { coordinator, ballot, until_ms: now_ms + TURN_MS });
        self.note_served(coordinator);
    }

    fn note_served(&mut self, coordinator: HostId) {
        if let Some(Writers { served: Some(served), .. }) = self.writers.as_deref_mut()
            && !is_served(served, coordinator)
        {
            served.push(coordinator);
        }
    }

    /// Takes note that the request which was popped last commits the proposal with this origin. It is a write, or else it locks or unlocks.
    #[doc(hidden)]
    pub fn on_decided(&mut self, coordinator: HostId, (origin, is_write): (Ballot, bool), now_ms: u64) {
        // A coordinator that keeps its turn only passes on the proposal of another coordinator.
        let is_repeated = self.writers.as_ref().is_some_and(|writers| origin <= writers.origin);
        if is_repeated || self.turn.is_some_and(|turn| turn.coordinator == coordinator) {
            return;
        }
        if !is_write && self.waiting.iter().any(|other| other.coordinator != coordinator) {
            self.writers.get_or_insert_default().until_ms = now_ms + WRITERS_MS;
        }
        let Some(writers) = &mut self.writers else { return };
        (writers.origin, writers.served) = (origin, is_write.then(Vec::new));
        if is_write {
            writers.order.retain(|other| *other != coordinator);
            writers.order.drain(..writers.order.len().saturating_sub(WRITERS_MAX - 1));
            writers.order.push(coordinator);
        }
    }

    /// The request to serve next; `None` if all have to wait.
    pub fn pop(&mut self, now_ms: u64) -> Option<T> {
        self.writers.take_if(|writers| now_ms >= writers.until_ms);
        let waiting = &self.waiting;
        let has_restarted = |turn: &Turn| {
            waiting
                .iter()
                .any(|other| other.coordinator == turn.coordinator && other.claim.prepared() > Some(turn.ballot))
        };
        self.turn.take_if(|turn| now_ms >= turn.until_ms || has_restarted(turn));
        let in_round = waiting.iter().position(|next| matches!(next.claim, Claim::Continue(_) | Claim::End(_)));
        let other = || waiting.iter().position(|next| next.claim == Claim::Other);
        let index = in_round.or_else(|| self.next_prepare().into_iter().chain(other()).min())?;
        let Waiting { claim, request, .. } = self.waiting.remove(index)?;
        if let Some(ended) = self.turn.take_if(|turn| matches!(claim, Claim::End(ballot) if ballot >= turn.ballot)) {
            self.note_served(ended.coordinator);
        }
        Some(request)
    }

    /// Removes the waiting requests that are no part of Paxos and that `is_wanted`, to serve them together.
    pub fn take_others(&mut self, mut is_wanted: impl FnMut(&T) -> bool) -> Vec<T> {
        let is_taken = |next: &Waiting<T>| next.claim == Claim::Other && is_wanted(&next.request);
        let (taken, kept): (VecDeque<_>, _) = self.waiting.drain(..).partition(is_taken);
        self.waiting = kept;
        taken.into_iter().map(|next| next.request).collect()
    }

    fn next_prepare(&self) -> Option<usize> {
        // A ballot that is too low is rejected at once.
        let may_run =
            |claim| self.turn.is_none_or(|turn| matches!(claim, Claim::Promise(ballot) if ballot <= turn.ballot));
        let ready = self.waiting.iter().enumerate().filter(|(_, next)| may_run(next.claim));
        let order = |(index, next): (usize, &Waiting<T>)| Some((self.rank(next), next.claim.prepared()?, index));
        ready.filter_map(order).min().map(|(.., index)| index)
    }

    /// A prepare with a lower rank goes first, whatever its ballot.
    fn rank(&self, next: &Waiting<T>) -> usize {
        let Some(Writers { order, served: Some(served), .. }) = self.writers.as_deref() else { return 0 };
        match next.claim {
            Claim::Promise(_) if is_served(served, next.coordinator) => usize::MAX,
            Claim::Promise(_) => {
                order.iter().position(|writer| *writer == next.coordinator).map_or(0, |place| place + 1)
            }
            _ => 0,
        }
    }
}
