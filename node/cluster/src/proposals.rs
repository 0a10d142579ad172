//! Changes that this node proposes, one at a time. Each is attempted until its outcome is known or its time is up.
//!
//! A change fails for certain only if its entry was never sent to a voter for acceptance, or if another entry was
//! decided at its position. Otherwise its outcome is unknown: it may still be decided.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_format::{FormatError, MESSAGE_SIZE_MAX_BYTES, codec};
use starling_ordering::paxos::{AcceptorReply, Ballot, Proposer, Step};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;

use super::change::{Adoption, ChangeError, ChangeRequest, Refusal};
use super::deciders::majority;
use super::entry::{Change, Entry, EntryId};
use super::log::LocalLog;
use super::membership::Membership;
use super::message::ClusterMessage;
use super::{ClusterAction, LogPosition, Metadata, Random, admission};

/// Maximum number of queued changes; further ones are refused.
pub const CHANGES_WAITING_MAX: usize = 128;
/// Interval between repeated messages to voters that have not answered, in milliseconds. A shorter one recovers
/// faster from lost messages and sends more of them.
const RESEND_MS: u64 = 300;
/// Maximum size of an encoded entry in bytes: a quarter of what the journal keeps for nodes that have to catch up.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Who is told the outcome of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    /// The caller that requested it with this ticket.
    Ticket(u64),
    /// A node that asked to join.
    Applicant(HostId),
    /// Nobody: the change is part of the log's upkeep.
    Nobody,
}

/// A change whose outcome is not known yet.
struct PendingChange {
    requester: Requester,
    request: ChangeRequest,
    deadline_ms: u64,
    /// The entry with this change for the next position.
    entry: Option<Entry>,
    /// Whether that entry was sent to a voter for acceptance, so that it may be decided.
    is_exposed: bool,
    /// Voters that did not answer the last attempt.
    silent: Vec<HostId>,
    /// What has to end first, if the change is not possible yet.
    blocked_by: Option<String>,
}

/// One attempt to get an entry decided, with one ballot.
struct Attempt {
    proposer: Proposer<Entry>,
    position: LogPosition,
    /// The entry that voters are asked to accept; `None` until a majority has promised.
    accepting: Option<Entry>,
    unanswered: BTreeSet<HostId>,
    until_ms: u64,
    resend_ms: u64,
}

enum ProposalState {
    Deciding(Box<Attempt>),
    /// Waits until the next attempt.
    BackingOff {
        until_ms: u64,
    },
    /// The entry is decided; waits until the other nodes have adopted it.
    Published {
        position: LogPosition,
        missing: BTreeSet<HostId>,
        until_ms: u64,
    },
}

/// The changes that this node proposes: one is in progress, the others are queued.
pub(super) struct Proposals {
    waiting: VecDeque<PendingChange>,
    open: Option<(PendingChange, ProposalState)>,
    /// The highest Paxos round that was seen or used.
    round: u64,
    /// Number of entries that this node has proposed since its start.
    entries: u64,
    /// Whether `start_next` is running, which may be reached again from within.
    is_starting: bool,
    /// When `tick` last ran, in monotonic milliseconds.
    ticked_ms: u64,
}

impl Proposals {
    pub fn new() -> Self {
        Proposals { waiting: VecDeque::new(), open: None, round: 0, entries: 0, is_starting: false, ticked_ms: 0 }
    }

    pub fn is_busy(&self) -> bool {
        self.open.is_some() || !self.waiting.is_empty()
    }

    /// Whether the change in progress waits for something else to end.
    pub fn is_blocked(&self) -> bool {
        matches!(&self.open, Some((pending, ProposalState::BackingOff { .. })) if pending.blocked_by.is_some())
    }

    /// Number of queued changes.
    pub fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    /// Whether a change for this requester is queued or in progress.
    pub fn has(&self, requester: Requester) -> bool {
        let open = self.open.iter().map(|(pending, _)| pending);
        open.chain(&self.waiting).any(|pending| pending.requester == requester)
    }

    /// Queues a change.
    pub fn request(&mut self, log: &mut LocalLog, now_ms: u64, requester: Requester, request: ChangeRequest) {
        if self.waiting.len() >= CHANGES_WAITING_MAX {
            report(&mut log.members, requester, Err(ChangeError::Overloaded));
            return;
        }
        self.waiting.push_back(PendingChange::new(log, now_ms, requester, request));
        self.start_next(log, now_ms);
    }

    /// Queues an upkeep change before all others.
    pub fn request_first(&mut self, log: &mut LocalLog, now_ms: u64, request: ChangeRequest) {
        // A change that waits for something else goes to the end of the queue.
        if self.is_blocked()
            && let Some((pending, _)) = self.open.take()
        {
            self.waiting.push_back(pending);
        }
        self.waiting.push_front(PendingChange::new(log, now_ms, Requester::Nobody, request));
        self.start_next(log, now_ms);
    }

    /// Gives up the queued changes whose time has run out while this node was frozen. Their clients may have repeated them through
    /// other nodes long ago. In a node that runs, a change that has waited in a long queue still gets one attempt.
    fn give_up_after_pause(&mut self, members: &mut Membership, now_ms: u64) {
        if now_ms < self.ticked_ms + members.config.change_timeout_ms {
            return;
        }
        for pending in std::mem::take(&mut self.waiting) {
            if now_ms < pending.deadline_ms {
                self.waiting.push_back(pending);
            } else {
                let error = pending.given_up(members);
                report(members, pending.requester, Err(error));
            }
        }
    }

    fn start_next(&mut self, log: &mut LocalLog, now_ms: u64) {
        if std::mem::replace(&mut self.is_starting, true) {
            return;
        }
        self.give_up_after_pause(&mut log.members, now_ms);
        while self.open.is_none() && log.members.metadata().is_some() && !log.members.is_stopped {
            let Some(pending) = self.waiting.pop_front() else { break };
            self.propose(log, now_ms, pending);
        }
        self.is_starting = false;
    }

    /// Begins an attempt to get a change decided.
    fn propose(&mut self, log: &mut LocalLog, now_ms: u64, mut pending: PendingChange) {
        let metadata = log.members.metadata().cloned().expect("a change starts only once the node has metadata");
        debug_assert!(self.open.is_none(), "a node proposes one change at a time");
        if pending.entry.is_none() {
            debug_assert!(!pending.is_exposed, "an entry that may still be decided is not computed again");
            match self.make_entry(&mut log.members, now_ms, &metadata, &pending.request) {
                Ok(Some(entry)) => pending.entry = Some(entry),
                Ok(None) => return report(&mut log.members, pending.requester, Ok(metadata)),
                Err(Refusal::Invalid(error)) => {
                    return report(&mut log.members, pending.requester, Err(ChangeError::Invalid(error)));
                }
                Err(Refusal::Later(reason)) => {
                    pending.blocked_by = Some(reason);
                    let state = ProposalState::BackingOff { until_ms: now_ms + RESEND_MS };
                    self.open = Some((pending, state));
                    return;
                }
            }
        }
        pending.blocked_by = None;
        let deciders = log.asked_deciders();
        let away: Vec<HostId> = deciders.iter().copied().filter(|host| !log.members.is_alive(*host)).collect();
        if deciders.len() - away.len() < majority(deciders.len()) && !pending.is_exposed {
            let error = no_majority(&metadata, deciders.len(), &away);
            return report(&mut log.members, pending.requester, Err(error));
        }
        if let Err(error) = pending.check_all(&log.members, &metadata) {
            return report(&mut log.members, pending.requester, Err(error));
        }
        let Some(ballot) = Ballot::above(self.round, log.members.host_id(), log.members.identity.generation) else {
            let error = pending.given_up(&log.members);
            return report(&mut log.members, pending.requester, Err(error));
        };
        let entry = pending.entry.as_ref().expect("the entry was computed above");
        debug_assert_eq!(entry.position, metadata.position.next(), "an entry is proposed only at the next position");
        debug_assert!(ballot.round > self.round, "a node never uses a ballot twice");
        self.round = ballot.round;
        let attempt = Attempt {
            position: entry.position,
            proposer: Proposer::new(ballot, deciders.clone()),
            accepting: None,
            unanswered: deciders,
            until_ms: now_ms + log.members.config.proposal_timeout_ms,
            resend_ms: now_ms + RESEND_MS,
        };
        self.open = Some((pending, ProposalState::Deciding(Box::new(attempt))));
        self.ask(log, now_ms);
    }

    /// Computes the entry that makes a change; `None` if there is nothing to change.
    fn make_entry(
        &mut self,
        members: &mut Membership,
        now_ms: u64,
        metadata: &Metadata,
        request: &ChangeRequest,
    ) -> Result<Option<Entry>, Refusal> {
        let Some(change) = request.make(metadata)? else { return Ok(None) };
        let position = metadata.position.next();
        let refused = |error: String| Refusal::Invalid(CqlError::Invalid(error));
        let draft = metadata.draft(position, &change).map_err(|error| refused(error.to_string()))?;
        let deciders = match &change {
            // A readmitted member is not alive yet, so the voters stay.
            Change::Schema(_)
            | Change::Roles(_)
            | Change::Addresses(_)
            | Change::Readmitted(_)
            | Change::ClocksAccepted(_) => metadata.deciders.clone(),
            _ => members.choose_deciders(&draft),
        };
        if matches!(change, Change::Deciders) && deciders == metadata.deciders && !request.is_forced {
            return Ok(None);
        }
        let removes_decider = metadata.deciders.iter().any(|host| !deciders.contains(host));
        let is_departure = matches!(change, Change::Departing(_) | Change::Leaving(_) | Change::Joining { .. });
        // This node's gossip may still call a dead member alive, which another proposer has left out for that reason.
        let is_known = |host: &&HostId| **host == members.host_id() || metadata.deciders.contains(host);
        let depends_on_new = deciders.iter().filter(is_known).count() < majority(deciders.len());
        if (depends_on_new || removes_decider && is_departure) && !have_answered(members, now_ms, &deciders) {
            return Err(Refusal::Later("the members that would vote from now on have not answered yet".into()));
        }
        self.entries += 1;
        let id = EntryId { proposer: members.host_id(), life: members.identity.generation, number: self.entries };
        let entry =
            Entry { position, id, proposed_at_ms: members.wall_ms, summary: request.summary.clone(), change, deciders };
        let next = metadata.apply(&entry).map_err(|error| refused(error.to_string()))?;
        let size = |encoded: Result<Vec<u8>, FormatError>| encoded.map_or(usize::MAX, |bytes| bytes.len());
        if size(codec::encode(&entry)) > ENTRY_BYTES_MAX || size(codec::encode(&next)) > MESSAGE_SIZE_MAX_BYTES / 2 {
            return Err(refused("the schema would become too large for the log that keeps it".into()));
        }
        Ok(Some(entry))
    }

    /// Sends the attempt's present question to the voters that have not answered it, and answers it as a voter
    /// itself.
    fn ask(&mut self, log: &mut LocalLog, now_ms: u64) {
        let own = log.members.host_id();
        let Some((_, ProposalState::Deciding(attempt))) = &mut self.open else { return };
        attempt.resend_ms = now_ms + RESEND_MS;
        let (ballot, position) = (attempt.proposer.ballot(), attempt.position);
        let (accepting, unanswered) = (attempt.accepting.clone(), attempt.unanswered.clone());
        for host in unanswered.iter().copied().filter(|host| *host != own) {
            let message = match &accepting {
                None => ClusterMessage::Prepare { position, ballot },
                Some(entry) => ClusterMessage::Accept { ballot, entry: Box::new(entry.clone()) },
            };
            log.members.send(host, message);
        }
        if unanswered.contains(&own) {
            let reply = match accepting {
                None => log.promise(position, ballot),
                Some(entry) => log.accept(ballot, entry),
            };
            if let Some(reply) = reply {
                self.on_reply(log, now_ms, own, (position, ballot), reply, &mut || 0);
            }
        }
    }

    /// Takes a voter's answer to the attempt with this position and ballot.
    pub fn on_reply(
        &mut self,
        log: &mut LocalLog,
        now_ms: u64,
        from: HostId,
        (position, ballot): (LogPosition, Ballot),
        reply: AcceptorReply<Entry>,
        random: Random<'_>,
    ) {
        let Some((pending, ProposalState::Deciding(attempt))) = &mut self.open else { return };
        if attempt.position != position || attempt.proposer.ballot() != ballot {
            return;
        }
        let is_answer_to_last = matches!(&reply, AcceptorReply::Accepted) == attempt.accepting.is_some();
        if is_answer_to_last || matches!(reply, AcceptorReply::Refused(_)) {
            attempt.unanswered.remove(&from);
        }
        match attempt.proposer.on_answer(from, ballot, reply) {
            Step::Wait => {}
            Step::Promised => {
                let own = pending.entry.as_ref().expect("a change has an entry during an attempt");
                let entry = attempt.proposer.propose(|| own.clone()).expect("a majority has just promised");
                pending.is_exposed |= own.id == entry.id;
                attempt.accepting = Some(entry);
                attempt.unanswered = attempt.proposer.acceptors().clone();
                self.ask(log, now_ms);
            }
            Step::Chosen(entry) => {
                debug_assert!(
                    attempt.accepting.as_ref().is_some_and(|sent| sent.id == entry.id),
                    "the decided entry is the entry that the voters were asked to accept"
                );
                self.on_chosen(log, now_ms, entry);
            }
            Step::Outbid(other) => {
                self.round = self.round.max(other.round);
                self.back_off(now_ms, random);
            }
        }
    }

    fn on_chosen(&mut self, log: &mut LocalLog, now_ms: u64, entry: Entry) {
        let before = log.members.metadata().cloned().expect("a node that proposes has metadata");
        if let Some(learnt) = log.learn(now_ms, entry.clone()) {
            self.note_decided(log, now_ms, &learnt);
        }
        if log.members.position() >= entry.position {
            log.publish(&entry, &before);
        }
    }

    /// Notes an adopted entry. It either contains the change in progress, or that change has to be computed again on
    /// top of it.
    pub fn note_decided(&mut self, log: &mut LocalLog, now_ms: u64, entry: &Entry) {
        let Some((mut pending, state)) = self.open.take() else { return };
        if matches!(state, ProposalState::Published { .. }) {
            self.open = Some((pending, state));
            return;
        }
        if pending.entry.as_ref().is_some_and(|own| own.id == entry.id) {
            let own = log.members.host_id();
            let metadata = log.members.metadata().cloned().expect("a node that has adopted an entry has metadata");
            // Members that were given up count too: they may still serve clients behind a network partition.
            let nodes = metadata.members.iter().chain(metadata.joining.iter().map(|joiner| &joiner.member));
            let nodes = nodes.map(|member| member.host_id);
            let asked: Vec<HostId> = if pending.needs_all() { needed_nodes(&metadata) } else { nodes.collect() };
            let waits = |host: &HostId| pending.concerns_all() || log.members.is_alive(*host);
            let missing = asked.into_iter().filter(|host| *host != own && waits(host)).collect();
            let until_ms = now_ms + log.members.config.publish_timeout_ms;
            self.open = Some((pending, ProposalState::Published { position: entry.position, missing, until_ms }));
            return self.finish_if_adopted(log, now_ms);
        }
        pending.entry = None;
        pending.is_exposed = false;
        self.open = Some((pending, ProposalState::BackingOff { until_ms: now_ms }));
    }

    /// Notes that a snapshot was adopted: whether it contains the change in progress cannot be told.
    pub fn note_jump(&mut self, members: &mut Membership, now_ms: u64) {
        let Some((mut pending, state)) = self.open.take() else { return };
        if matches!(state, ProposalState::Published { .. }) {
            self.open = Some((pending, state));
        } else if pending.is_exposed {
            let error = unknown(members);
            report(members, pending.requester, Err(error));
        } else {
            pending.entry = None;
            self.open = Some((pending, ProposalState::BackingOff { until_ms: now_ms }));
        }
    }

    /// Notes that a node has adopted all entries up to `position`.
    pub fn on_adopted(&mut self, log: &mut LocalLog, now_ms: u64, from: HostId, position: LogPosition) {
        if let Some((_, ProposalState::Published { position: wanted, missing, .. })) = &mut self.open
            && position >= *wanted
        {
            missing.remove(&from);
        }
        self.finish_if_adopted(log, now_ms);
    }

    /// Stops waiting for nodes whose gossiped position shows that they have the entry, and for dead ones.
    fn note_gossiped_adoption(&mut self, members: &Membership) {
        let Some((pending, ProposalState::Published { position, missing, .. })) = &mut self.open else { return };
        let concerns_all = pending.concerns_all();
        missing.retain(|host| {
            (concerns_all || members.is_responsive(*host)) && members.gossiped_position(*host) < Some(*position)
        });
    }

    fn finish_if_adopted(&mut self, log: &mut LocalLog, now_ms: u64) {
        let is_over = match &self.open {
            Some((pending, ProposalState::Published { missing, until_ms, .. })) => {
                let is_pointless = !pending.needs_all() && missing.iter().all(|host| !log.members.is_alive(*host));
                // A joining node gets its answer at once: it need not wait until others have adopted the change.
                missing.is_empty()
                    || is_pointless
                    || now_ms >= *until_ms
                    || matches!(pending.requester, Requester::Applicant(_))
            }
            _ => false,
        };
        if is_over && let Some((pending, state)) = self.open.take() {
            if let (Some(metadata), ProposalState::Published { missing, .. }) = (log.members.metadata().cloned(), state)
            {
                let is_confirmed = missing.is_empty() || !pending.concerns_all();
                let unconfirmed = || ChangeError::Unconfirmed { away: addresses(&metadata, missing.iter()) };
                let outcome = if is_confirmed { Ok(metadata.clone()) } else { Err(unconfirmed()) };
                report(&mut log.members, pending.requester, outcome);
            }
            self.start_next(log, now_ms);
        }
    }

    fn back_off(&mut self, now_ms: u64, random: Random<'_>) {
        if let Some((mut pending, state)) = self.open.take() {
            let until_ms = now_ms + 20 + random() % 180;
            pending.silent = match state {
                ProposalState::Deciding(attempt) if now_ms >= attempt.until_ms => {
                    attempt.unanswered.into_iter().collect()
                }
                _ => Vec::new(),
            };
            self.open = Some((pending, ProposalState::BackingOff { until_ms }));
        }
    }

    /// Repeats unanswered messages, begins new attempts, and gives up changes whose time is up.
    pub fn tick(&mut self, log: &mut LocalLog, now_ms: u64, random: Random<'_>) {
        self.give_up_after_pause(&mut log.members, now_ms);
        self.ticked_ms = now_ms;
        self.note_gossiped_adoption(&log.members);
        self.finish_if_adopted(log, now_ms);
        match &self.open {
            Some((_, ProposalState::Deciding(attempt))) if now_ms >= attempt.until_ms => self.back_off(now_ms, random),
            Some((_, ProposalState::Deciding(attempt))) if now_ms >= attempt.resend_ms => self.ask(log, now_ms),
            Some((_, ProposalState::BackingOff { until_ms })) if now_ms >= *until_ms => {
                if let Some((pending, _)) = self.open.take() {
                    if now_ms >= pending.deadline_ms {
                        let error = pending.given_up(&log.members);
                        report(&mut log.members, pending.requester, Err(error));
                    } else if pending.blocked_by.is_some() && !self.waiting.is_empty() {
                        self.waiting.push_back(pending);
                    } else {
                        self.propose(log, now_ms, pending);
                    }
                }
            }
            _ => {}
        }
        self.start_next(log, now_ms);
    }
}

impl PendingChange {
    fn new(log: &LocalLog, now_ms: u64, requester: Requester, request: ChangeRequest) -> Self {
        let deadline_ms = now_ms + log.members.config.change_timeout_ms;
        let (silent, blocked_by) = (Vec::new(), None);
        PendingChange { requester, request, deadline_ms, entry: None, is_exposed: false, silent, blocked_by }
    }

    fn needs_all(&self) -> bool {
        self.request.adoption == Adoption::ByAll && !is_planted(Bug::TruncateOfSome)
    }

    /// Whether the requester is told which members have not adopted the change.
    fn concerns_all(&self) -> bool {
        self.needs_all() || self.request.adoption == Adoption::Reported
    }

    /// Checks that all members are alive, if the change needs them.
    fn check_all(&self, members: &Membership, metadata: &Metadata) -> Result<(), ChangeError> {
        if !self.needs_all() || self.is_exposed {
            return Ok(());
        }
        let all = needed_nodes(metadata);
        let away: Vec<HostId> = all.iter().copied().filter(|host| !members.is_alive(*host)).collect();
        if away.is_empty() {
            return Ok(());
        }
        let away_addresses = addresses(metadata, away.iter());
        Err(ChangeError::NotAll { required: all.len(), alive: all.len() - away.len(), away: away_addresses })
    }

    /// The error for a change that is given up.
    fn given_up(&self, members: &Membership) -> ChangeError {
        match members.metadata() {
            _ if self.is_exposed => unknown(members),
            _ if self.blocked_by.is_some() => ChangeError::Later(self.blocked_by.clone().unwrap_or_default()),
            Some(metadata) if !self.silent.is_empty() => no_majority(metadata, metadata.deciders.len(), &self.silent),
            _ => ChangeError::Conflict,
        }
    }
}

/// The nodes that must adopt a change that needs all. A joining node that is not a replica yet serves no clients and
/// answers no read alone, and it adopts the change before it does either.
fn needed_nodes(metadata: &Metadata) -> Vec<HostId> {
    let admitted = metadata.admitted().map(|member| member.host_id);
    admitted.filter(|host| metadata.member(*host).is_some() || metadata.holds_data(*host)).collect()
}

/// Probes the future voters. Returns whether a majority of them has just answered, or no further answer can be
/// expected. Gossip calls a dead member alive for some seconds, and a log whose majority depends on that member would
/// be stuck.
fn have_answered(members: &mut Membership, now_ms: u64, deciders: &[HostId]) -> bool {
    let own = members.host_id();
    deciders.iter().filter(|host| **host != own).for_each(|host| members.probes.watch(now_ms, *host));
    let has_answered = |host: &&HostId| **host == own || members.probes.has_answered(**host);
    deciders.iter().filter(has_answered).count() >= majority(deciders.len())
        || deciders.iter().all(|host| has_answered(&host) || !members.is_responsive(*host))
}

fn report(members: &mut Membership, requester: Requester, outcome: Result<Arc<Metadata>, ChangeError>) {
    match requester {
        Requester::Ticket(ticket) => members.act(ClusterAction::ChangeDone(ticket, outcome)),
        Requester::Applicant(host) => admission::answer_applicant(members, host, outcome),
        Requester::Nobody => {}
    }
}

fn unknown(members: &Membership) -> ChangeError {
    ChangeError::Unknown { required: majority(members.deciders().len()) }
}

fn no_majority(metadata: &Metadata, deciders: usize, away: &[HostId]) -> ChangeError {
    ChangeError::NoMajority {
        required: majority(deciders),
        alive: deciders - away.len().min(deciders),
        away: addresses(metadata, away.iter()),
    }
}

fn addresses<'a>(metadata: &Metadata, hosts: impl Iterator<Item = &'a HostId>) -> String {
    let members = hosts.filter_map(|host| metadata.node(*host));
    members.map(|member| member.listen_address.to_string()).collect::<Vec<_>>().join(", ")
}
