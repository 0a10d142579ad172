//! The Paxos proposer: one attempt to get a value chosen.

use std::collections::{BTreeMap, BTreeSet};

use starling_planted::{Bug, is_planted};
use starling_ring::HostId;

use super::{AcceptorReply, Ballot};

/// One attempt with one ballot.
#[derive(Clone, Debug)]
pub struct Proposer<V> {
    ballot: Ballot,
    acceptors: BTreeSet<HostId>,
    phase: Phase<V>,
}

#[derive(Clone, Debug)]
enum Phase<V> {
    Preparing {
        promises: BTreeMap<HostId, Option<(Ballot, V)>>,
    },
    /// A majority has promised. `bound` is the value that must be proposed, because it may be chosen already.
    Promised {
        bound: Option<V>,
    },
    Accepting {
        value: V,
        accepted_by: BTreeSet<HostId>,
    },
    Ended,
}

/// What the proposer has to do after an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<V> {
    /// Wait for more answers.
    Wait,
    /// A majority has promised: call [`Proposer::propose`] and send the accept messages.
    Promised,
    /// The value is chosen for good.
    Chosen(V),
    /// An acceptor has promised a higher ballot, so that this attempt has ended. A value that it proposed may still be
    /// chosen.
    Outbid(Ballot),
}

impl<V: Clone> Proposer<V> {
    /// Begins an attempt; the caller sends a prepare message to all `acceptors`.
    pub fn new(ballot: Ballot, acceptors: BTreeSet<HostId>) -> Self {
        Proposer { ballot, acceptors, phase: Phase::Preparing { promises: BTreeMap::new() } }
    }

    /// The value for the accept messages, once a majority has promised: one that may be chosen already, or else the
    /// result of `make`, which can depend on what was read after the promises. `None` at any other time.
    pub fn propose(&mut self, make: impl FnOnce() -> V) -> Option<V> {
        let Phase::Promised { bound } = &mut self.phase else { return None };
        let value = bound.take().unwrap_or_else(make);
        self.phase = Phase::Accepting { value: value.clone(), accepted_by: BTreeSet::new() };
        Some(value)
    }

    /// Ballot of the attempt.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The acceptors of the attempt.
    pub fn acceptors(&self) -> &BTreeSet<HostId> {
        &self.acceptors
    }

    /// Takes an acceptor's answer to a message with `ballot`. Repeated and late answers, and those of other nodes,
    /// change nothing.
    pub fn on_answer(&mut self, from: HostId, ballot: Ballot, answer: AcceptorReply<V>) -> Step<V> {
        if ballot != self.ballot || !self.acceptors.contains(&from) {
            return Step::Wait;
        }
        let majority = self.acceptors.len() / 2 + 1;
        match (&mut self.phase, answer) {
            (
                Phase::Preparing { .. } | Phase::Promised { .. } | Phase::Accepting { .. },
                AcceptorReply::Refused(promised),
            ) => {
                self.phase = Phase::Ended;
                Step::Outbid(promised)
            }
            (Phase::Preparing { promises }, AcceptorReply::Promised(accepted)) => {
                promises.insert(from, accepted);
                if promises.len() < majority {
                    return Step::Wait;
                }
                debug_assert_eq!(promises.len(), majority, "phase 1 ends with the promise that completes the majority");
                let last = promises.values().flatten().max_by_key(|(ballot, _)| *ballot);
                let last = last.filter(|_| !is_planted(Bug::IgnoreAccepted));
                self.phase = Phase::Promised { bound: last.map(|(_, value)| value.clone()) };
                Step::Promised
            }
            (Phase::Accepting { value, accepted_by }, AcceptorReply::Accepted) => {
                accepted_by.insert(from);
                if accepted_by.len() < majority {
                    return Step::Wait;
                }
                debug_assert_eq!(accepted_by.len(), majority, "phase 2 ends with the vote that completes the majority");
                debug_assert!(accepted_by.is_subset(&self.acceptors), "only the votes of acceptors count");
                let value = value.clone();
                self.phase = Phase::Ended;
                Step::Chosen(value)
            }
            _ => Step::Wait,
        }
    }
}
