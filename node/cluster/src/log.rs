//! This node's copy of the epoch log. Adopts decided entries, or a snapshot if too many are missing, and sends other
//! nodes what they lack.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_format::FormatError;
use starling_ordering::paxos::{AcceptorReply, Ballot};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;

use super::acceptor::Acceptor;
use super::entry::Entry;
use super::journal::{Journal, Records};
use super::membership::Membership;
use super::message::ClusterMessage;
use super::{ClusterAction, LogPosition, Metadata};

/// This node's copy of the log, with its role as Paxos acceptor for the next entry.
pub(super) struct LocalLog {
    pub members: Membership,
    pub acceptor: Acceptor,
    pub journal: Journal,
    /// Voters before the last adopted entry; used by a planted bug only.
    previous_deciders: Vec<HostId>,
}

impl LocalLog {
    pub fn new(members: Membership, acceptor: Acceptor, journal: Journal) -> Self {
        LocalLog { members, acceptor, journal, previous_deciders: Vec::new() }
    }

    /// Adopts a decided entry if it is the next one: first on disk, then in memory. Returns the entry if it was
    /// adopted.
    pub fn learn(&mut self, now_ms: u64, entry: Entry) -> Option<Arc<Entry>> {
        let metadata = self.members.metadata()?.clone();
        let is_again = is_planted(Bug::ApplyTwice) && entry.position == metadata.position;
        let entry = if is_again { Entry { position: entry.position.next(), ..entry } } else { entry };
        if entry.position != metadata.position.next() {
            return None;
        }
        let next = match metadata.apply(&entry) {
            Ok(next) => next,
            Err(error) => {
                self.members.end(format!("the decided entry {entry} does not fit here: {error}"));
                return None;
            }
        };
        debug_assert_eq!(next.epoch() - 1, metadata.epoch(), "entries are adopted in order, without gaps");
        let entry = Arc::new(entry);
        let records = self.journal.append(entry.clone(), &next);
        let is_forgotten = is_planted(Bug::ForgetEntry) && entry.id.proposer != self.members.host_id();
        let records = if is_forgotten { Ok(Records::new()) } else { records };
        self.adopt(now_ms, Arc::new(next), records).then_some(entry)
    }

    /// Adopts a metadata snapshot in place of single entries.
    pub fn adopt_snapshot(&mut self, now_ms: u64, metadata: Metadata) {
        let records = self.journal.restart(&metadata);
        self.adopt(now_ms, Arc::new(metadata), records);
    }

    /// Adopts metadata and stores `records` for it. `false` if it cannot be encoded, which stops this node.
    pub fn adopt(&mut self, now_ms: u64, metadata: Arc<Metadata>, records: Result<Records, FormatError>) -> bool {
        match records {
            Ok(records) => {
                let before = self.members.metadata().cloned();
                self.members.act(ClusterAction::Adopting { before, after: metadata.clone() });
                self.members.act(ClusterAction::Persist(records));
                if let Some(previous) = self.members.install(now_ms, metadata) {
                    self.previous_deciders = previous.deciders.clone();
                }
                true
            }
            Err(error) => {
                self.members.end(format!("cluster metadata cannot be stored: {error}"));
                false
            }
        }
    }

    /// Sends a node the entries after its position `have`, or a snapshot.
    pub fn send_missing(&mut self, to: HostId, have: LogPosition) {
        let Some(metadata) = self.members.metadata().cloned() else { return };
        let message = match self.journal.after(have) {
            Some(entries) => ClusterMessage::Entries(entries),
            None => ClusterMessage::Snapshot(Box::new((*metadata).clone())),
        };
        self.members.send(to, message);
    }

    /// Sends a decided entry to all nodes, including those that it removes.
    pub fn publish(&mut self, entry: &Entry, before: &Metadata) {
        let metadata = self.members.metadata().cloned().expect("a node that has decided an entry has metadata");
        let own = self.members.host_id();
        let all: BTreeSet<HostId> = metadata.admitted().chain(before.admitted()).map(|member| member.host_id).collect();
        for host in all.into_iter().filter(|host| *host != own) {
            self.members.send(host, ClusterMessage::Entries(vec![entry.clone()]));
        }
    }

    /// Answers a proposer's `Prepare`.
    pub fn answer_prepare(&mut self, now_ms: u64, from: HostId, position: LogPosition, ballot: Ballot) {
        if ballot.proposer == from && self.is_next(now_ms, from, position) {
            let reply = self.promise(position, ballot);
            self.send_reply(from, position, ballot, reply);
        }
    }

    /// Answers a proposer's `Accept`.
    pub fn answer_accept(&mut self, now_ms: u64, from: HostId, ballot: Ballot, entry: Entry) {
        let position = entry.position;
        if ballot.proposer == from && self.is_next(now_ms, from, position) {
            let reply = self.accept(ballot, entry);
            self.send_reply(from, position, ballot, reply);
        }
    }

    fn send_reply(&mut self, to: HostId, position: LogPosition, ballot: Ballot, reply: Option<AcceptorReply<Entry>>) {
        if let Some(reply) = reply {
            self.members.send(to, ClusterMessage::Answer { position, ballot, answer: Box::new(reply) });
        }
    }

    /// Whether `position` is the next one to be decided here. Sends missing entries to a proposer that is behind, and
    /// fetches from one that is ahead.
    fn is_next(&mut self, now_ms: u64, from: HostId, position: LogPosition) -> bool {
        let Some(metadata) = self.members.metadata() else { return false };
        let next = metadata.position.next();
        if position.generation == next.generation && position.epoch < next.epoch {
            let have = LogPosition { epoch: position.epoch.saturating_sub(1), ..position };
            self.send_missing(from, have);
        } else if position > next {
            self.members.fetch_if_newer(now_ms, from, position);
        }
        position == next
    }

    /// This node's own answer to `Prepare`; `None` if it is not a voter.
    pub fn promise(&mut self, position: LogPosition, ballot: Ballot) -> Option<AcceptorReply<Entry>> {
        debug_assert_eq!(position, self.members.position().next(), "a voter promises only for its next entry");
        self.acceptor.decide(&mut self.members, position, |acceptance| acceptance.on_prepare(ballot))
    }

    /// This node's own answer to `Accept`; `None` if it is not a voter.
    pub fn accept(&mut self, ballot: Ballot, entry: Entry) -> Option<AcceptorReply<Entry>> {
        // An entry that cannot be applied is never accepted, so that decided entries can always be applied.
        self.members.metadata()?.apply(&entry).ok()?;
        self.acceptor.decide(&mut self.members, entry.position, |acceptance| {
            if is_planted(Bug::AcceptLowerBallot) {
                acceptance.accepted = Some((ballot, entry));
                return AcceptorReply::Accepted;
            }
            acceptance.on_accept(ballot, entry)
        })
    }

    /// The nodes that a proposal needs answers from: the voters that the last entry names.
    pub fn asked_deciders(&self) -> BTreeSet<HostId> {
        if is_planted(Bug::WrongDeciders) && !self.previous_deciders.is_empty() {
            return self.previous_deciders.iter().copied().collect();
        }
        self.members.deciders().iter().copied().collect()
    }

    /// Whether a majority of the voters is alive, so that entries can be decided.
    pub fn has_majority(&self) -> bool {
        let deciders = self.members.deciders();
        let own = self.members.host_id();
        let decides = |host: HostId| self.members.is_alive(host) && !(host == own && self.acceptor.is_forgetful());
        deciders.iter().filter(|host| decides(**host)).count() >= super::deciders::majority(deciders.len())
    }
}
