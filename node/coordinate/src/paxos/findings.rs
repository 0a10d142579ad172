//! A proposer's conclusions from the promises of a quorum.

use bytes::Bytes;
use starling_message::attempt::{LaterNote, Note};
use starling_message::{Accepted, Ballot, Payload, Promise, Proposal, ReplicaFailure};
use starling_model::merge::merge_partition;
use starling_model::model::{Mutation, ReadCommand, ReadResult};
use starling_planted::{Bug, Flaw, Limit, is_planted, limit};
use starling_repair::reconcile::reconcile;
use starling_ring::HostId;

use super::note;

/// Maximum number of origins in a proposal's history. A proposer that was overtaken by more writes than this cannot learn what
/// became of its own proposal.
const HISTORY_MAX: usize = 16;
/// Origins leave the history after this many microseconds, when their proposers have long timed out.
const HISTORY_US: u64 = 30_000_000;

/// The promises of a quorum.
#[derive(Debug)]
pub struct Findings {
    promises: Vec<(HostId, Promise)>,
}

/// The remaining work for the proposal with the highest ballot.
#[derive(Debug, PartialEq)]
pub enum Previous<'a> {
    /// Nothing: there is none, it writes nothing, or all replicas have applied it.
    Settled,
    /// It may or may not be decided, and has to be proposed again.
    Unfinished(&'a Proposal),
    /// It is decided at this ballot, and these replicas have applied it. A round may replace it only if its promises show
    /// that a quorum has.
    Decided(Ballot, &'a Proposal, Vec<HostId>),
}

/// Whether an earlier proposal was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is decided.
    Decided,
    /// It is not decided, and cannot be once the present round has had a proposal accepted.
    NotDecided,
    /// The history does not reach back far enough.
    Unknown,
}

impl Findings {
    /// The promises of a quorum, each with the replica that gave it.
    pub fn new(promises: Vec<(HostId, Promise)>) -> Self {
        Findings { promises }
    }

    fn latest(&self) -> Option<&Accepted> {
        let accepted = self.promises.iter().filter_map(|(_, promise)| promise.state.accepted.as_ref());
        let counted = accepted.filter(|accepted| accepted.is_decided || !is_planted(Bug::IgnoreUnfinished));
        counted.max_by_key(|accepted| (accepted.ballot, accepted.is_decided, accepted.proposal.is_none()))
    }

    /// The remaining work for the proposal with the highest ballot.
    pub fn previous(&self) -> Previous<'_> {
        let Some(Accepted { ballot, is_decided, proposal: Some(proposal) }) = self.latest() else {
            return Previous::Settled;
        };
        if proposal.mutations.is_empty() || Flaw::LockIsNoWrite.is_planted() && proposal.mutations.len() == 1 {
            return Previous::Settled;
        }
        if !is_decided {
            return Previous::Unfinished(proposal);
        }
        let has_applied = |accepted: &Accepted| {
            accepted.is_decided && accepted.proposal.as_ref().is_some_and(|other| other.origin == proposal.origin)
        };
        let applied =
            self.promises.iter().filter(|(_, promise)| promise.state.accepted.as_ref().is_some_and(has_applied));
        Previous::Decided(*ballot, proposal, applied.map(|(host, _)| *host).collect())
    }

    /// Whether an answer may be given without a proposal: no earlier round can still take effect, and the replicas have the
    /// same data. Data that differs may be a part of a later write. All replicas must also have the latest proposal: a read
    /// promises nothing, so an answer without that proposal may be older than the commit of the proposal before it.
    pub fn is_clean(&self) -> bool {
        if is_planted(Bug::LeaveRoundOpen) {
            return true;
        }
        let states = || self.promises.iter().map(|(_, promise)| &promise.state);
        let latest = self.latest();
        let finished = states().map(|state| state.released).chain(latest.map(|accepted| accepted.ballot)).max();
        let ballot_of = |accepted: Option<&Accepted>| accepted.map(|accepted| accepted.ballot);
        latest.is_none_or(|accepted| accepted.is_decided)
            && states().all(|state| ballot_of(state.accepted.as_ref()) == ballot_of(latest))
            && states().all(|state| Some(state.promised) <= finished)
            && self.has_same_data()
    }

    /// The size of the mutations of the proposal with the highest ballot.
    #[doc(hidden)]
    pub fn proposal_bytes(&self) -> usize {
        let proposal = self.latest().and_then(|accepted| accepted.proposal.as_ref());
        proposal.map_or(0, |proposal| proposal.mutations.iter().map(|mutation| mutation.0.len()).sum())
    }

    /// Whether all replicas have answered with the same data.
    pub fn has_same_data(&self) -> bool {
        self.promises.windows(2).all(|pair| pair[0].1.data == pair[1].1.data)
    }

    /// The merged data of the replicas; `None` if an answer has none or is damaged.
    pub fn data(&self, command: &ReadCommand) -> Option<ReadResult> {
        if self.has_same_data() {
            return self.answers().next()?.map(|(_, answer)| answer);
        }
        Some(reconcile(command, self.answers().collect::<Option<_>>()?).result)
    }

    /// The data of each replica, with the index of its promise.
    fn answers(&self) -> impl Iterator<Item = Option<(usize, ReadResult)>> {
        let promises = self.promises.iter().enumerate();
        promises.map(|(index, (_, promise))| Some((index, ReadResult::decode(&promise.data.as_ref()?.0).ok()?)))
    }

    /// The read repair that the merged data needs: a mutation with all that any replica lacks, and the replicas that lack
    /// nothing. `None` if no replica lacks anything, or an answer is damaged.
    pub fn repair(&self, command: &ReadCommand) -> Option<(Mutation, Vec<HostId>)> {
        if self.has_same_data() {
            return None;
        }
        let diffs = reconcile(command, self.answers().collect::<Option<_>>()?).diffs;
        let is_complete = |index: &usize| diffs.iter().all(|(lacking, _)| lacking != index);
        let complete = (0..self.promises.len()).filter(is_complete).map(|index| self.promises[index].0).collect();
        let partition = diffs.into_iter().flat_map(|(_, partitions)| partitions).reduce(|mut all, next| {
            merge_partition(&mut all, next);
            all
        })?;
        Some((Mutation { table: command.table, issue_stamp: 0, partition }, complete))
    }

    /// The highest ballot at which a replica has accepted a proposal. No decided write has a later timestamp.
    #[doc(hidden)]
    pub fn last_ballot(&self) -> Ballot {
        self.latest().map_or(0, |accepted| accepted.ballot)
    }

    /// A number that changes with each decided write: its origin. Locking and unlocking do not change it. The previous proposal must
    /// not be unfinished.
    pub fn last_write(&self) -> Ballot {
        let (history, forgotten) = self.history();
        history.last().copied().unwrap_or(forgotten)
    }

    /// The stored outcome of a request id.
    pub fn outcome(&self, request_id: u128) -> Option<&Bytes> {
        let mut outcomes = self.promises.iter().flat_map(|(_, promise)| &promise.outcomes);
        let found = outcomes
            .find(|(id, entry)| *id == request_id && !note::is_report(entry) && !is_planted(Bug::IgnoreRequestId));
        found.map(|(_, outcome)| &outcome.0)
    }

    /// The newest note of the replicas. The previous proposal must be applied at a quorum.
    #[doc(hidden)]
    pub fn later_note(&self) -> Result<Option<LaterNote>, ReplicaFailure> {
        let entries = self.promises.iter().flat_map(|(_, promise)| &promise.outcomes).map(|(_, entry)| entry);
        let newest = entries.filter(|entry| note::is_report(entry)).map(|entry| &entry.0).max();
        newest.map_or(Ok(None), |entry| note::reported(entry))
    }

    /// [`Findings::later_note`], for the released type.
    #[doc(hidden)]
    pub fn note(&self) -> Result<Option<Note>, ReplicaFailure> {
        Ok(self.later_note()?.map(Note::from))
    }

    /// The history of the decided proposals, and the origin up to which it is forgotten.
    fn history(&self) -> (&[Ballot], Ballot) {
        match self.latest() {
            None => (&[], 0),
            Some(Accepted { ballot, proposal: None, .. }) => (&[], *ballot),
            Some(Accepted { proposal: Some(proposal), .. }) => (&proposal.history, proposal.forgotten),
        }
    }

    /// Whether the proposal with this origin was decided. The previous proposal must not be unfinished.
    pub fn fate(&self, origin: Ballot) -> Fate {
        let (history, forgotten) = self.history();
        if history.contains(&origin) && !is_planted(Bug::ForgetOwnProposal) {
            Fate::Decided
        } else if origin <= forgotten {
            Fate::Unknown
        } else {
            Fate::NotDecided
        }
    }

    /// The next proposal. The previous proposal must be applied at a quorum.
    pub fn propose(&self, ballot: Ballot, datacenter: Option<String>, mutations: &[Mutation]) -> Proposal {
        let encoded = mutations.iter().map(|mutation| Payload(mutation.encode())).collect();
        self.propose_encoded(ballot, datacenter, encoded, !mutations.is_empty())
    }

    /// Like [`Findings::propose`]. The proposal enters the history only if it `is_write`, and does more than lock or unlock.
    #[doc(hidden)]
    pub fn propose_encoded(
        &self,
        ballot: Ballot,
        datacenter: Option<String>,
        mutations: Vec<Payload>,
        is_write: bool,
    ) -> Proposal {
        let (history, forgotten) = self.history();
        let old = history.partition_point(|origin| origin.saturating_add(HISTORY_US) < ballot);
        let (dropped, kept) =
            history.split_at(old.max((history.len() + 1).saturating_sub(limit(Limit::PaxosHistory, HISTORY_MAX))));
        Proposal {
            origin: ballot,
            datacenter,
            mutations,
            history: kept.iter().copied().chain(is_write.then_some(ballot)).collect(),
            forgotten: dropped.last().copied().unwrap_or(forgotten),
        }
    }
}
