//! The oracle of the log: compares the responses that clients got with the log that the nodes have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use starling_cluster::{Change, Entry, LogPosition, Metadata};
use starling_message::ClusterMessage;
use starling_ordering::paxos::AcceptorReply;
use starling_ring::HostId;

use super::clients::SchemaRequest;
use super::history::History;
use crate::violations::Violations;

/// The outcome of a schema request. Violations print these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// Successful, and the schema changed.
    Made,
    /// Successful without a change.
    Nothing,
    /// Certainly not applied.
    Refused,
    /// Applied or not: the node did not know, or died.
    Unknown,
}

/// The invariants of the log.
#[derive(Default)]
pub struct Oracle {
    pub history: History,
    requests: BTreeMap<u64, SchemaRequest>,
    outcomes: BTreeMap<u64, RequestOutcome>,
    /// Requested changes of members, and whether they were refused.
    member_requests: BTreeMap<(HostId, &'static str), bool>,
    pub violations: Violations,
}

impl Oracle {
    /// A client requests a schema change.
    pub fn request_begins(&mut self, request: SchemaRequest) {
        self.requests.insert(request.number, request);
    }

    /// A schema request has completed.
    pub fn request_ends(&mut self, at_us: u64, request: u64, outcome: RequestOutcome) {
        if self.outcomes.insert(request, outcome).is_some() {
            self.violations.add(at_us, format!("wish {request} was answered twice"));
        }
        let decided = self.history.decided(request);
        match (outcome, decided) {
            (RequestOutcome::Made, None) => {
                self.violations.add(at_us, format!("wish {request} is done, and in no entry"))
            }
            (RequestOutcome::Nothing | RequestOutcome::Refused, Some(position)) => {
                self.violations
                    .add(at_us, format!("wish {request} was answered with {outcome:?}, and it is entry {position}"));
            }
            _ => {}
        }
    }

    /// A change of a member is requested. `kind`: as its entry has it.
    pub fn member_request_begins(&mut self, host: HostId, kind: &'static str) {
        self.member_requests.insert((host, kind), false);
    }

    /// Whether no such change of this member was requested yet. The outcomes of two could not be told apart.
    pub fn is_new_member_request(&self, host: HostId, kind: &'static str) -> bool {
        !self.member_requests.contains_key(&(host, kind))
    }

    /// Whether a request has changed the schema.
    pub fn is_made(&self, request: u64) -> bool {
        self.outcomes.get(&request) == Some(&RequestOutcome::Made)
    }

    /// A change of a member was refused.
    pub fn member_request_refused(&mut self, at_us: u64, host: HostId, kind: &'static str) {
        self.member_requests.insert((host, kind), true);
        if self.history.entries().any(|entry| kind_of(entry) == Some((host, kind))) {
            self.violations.add(at_us, format!("{kind} of {host} was refused, and it is in the log"));
        }
    }

    /// A node has `metadata`, and has stored it up to `position`. `entries` are the ones that lead there.
    pub fn observe<'a>(
        &mut self,
        at_us: u64,
        metadata: &Arc<Metadata>,
        entries: impl Iterator<Item = &'a Arc<Entry>>,
        position: LogPosition,
    ) {
        self.history.observe(metadata, entries, position, &self.requests);
        for problem in self.history.take_problems() {
            self.violations.add(at_us, problem);
        }
        self.check_new_entries(at_us);
    }

    /// Checks that no refused change is decided later.
    fn check_new_entries(&mut self, at_us: u64) {
        for entry in self.history.take_fresh() {
            if let Some(key) = kind_of(&entry)
                && self.member_requests.get(&key) != Some(&false)
            {
                self.violations.add(at_us, format!("nobody asked for {entry}, or it was refused"));
            }
            let request = super::clients::schema_request_number(&entry.summary);
            let outcome = request.and_then(|request| self.outcomes.get(&request)).copied();
            if let Some(RequestOutcome::Refused | RequestOutcome::Nothing) = outcome {
                self.violations.add(at_us, format!("{entry} was answered with {outcome:?} before it was decided"));
            }
        }
    }

    /// Checks that the sender of a consensus message is entitled to it.
    pub fn sends(&mut self, at_us: u64, from: HostId, message: &ClusterMessage) {
        let (position, decides) = match message {
            ClusterMessage::Prepare { position, .. } => (*position, false),
            ClusterMessage::Accept { entry, .. } => (entry.position, false),
            ClusterMessage::Answer { position, answer, .. } => {
                (*position, matches!(**answer, AcceptorReply::Promised(_) | AcceptorReply::Accepted))
            }
            _ => return,
        };
        let Some(before) = self.history.predecessor(position) else { return };
        let is_entitled = before.member_state(from).is_admitted() && (!decides || before.deciders.contains(&from));
        if !is_entitled {
            let standing = before.member_state(from).name();
            self.violations.add(at_us, format!("{from} ({standing}) takes part in the decision of {position}"));
        }
    }

    /// The final check: all live nodes have the same metadata, and it contains every acknowledged change.
    pub fn finish(&mut self, at_us: u64, nodes: &[Arc<Metadata>]) {
        let Some(last) = nodes.first().cloned() else {
            return self.violations.add(at_us, "no node is left");
        };
        if nodes.iter().any(|metadata| **metadata != *last) {
            self.violations.add(at_us, format!("the nodes stand on {} with different contents", last.position));
        }
        let made: Vec<u64> = self
            .outcomes
            .iter()
            .filter(|(_, outcome)| **outcome == RequestOutcome::Made)
            .map(|(request, _)| *request)
            .collect();
        for request in made {
            // Only a recovery may discard acknowledged changes.
            let is_kept = |at: LogPosition| last.continues(at) || at.generation < last.position.generation;
            if !self.history.decided(request).is_some_and(is_kept) {
                self.violations.add(at_us, format!("wish {request} was done and is not in the log any more"));
            }
        }
    }

    /// Whether all nodes are at the same position.
    pub fn is_one_position(positions: impl Iterator<Item = LogPosition>) -> bool {
        positions.collect::<BTreeSet<_>>().len() == 1
    }
}

/// The member and kind of an entry that needs a request of the operator.
fn kind_of(entry: &Entry) -> Option<(HostId, &'static str)> {
    match &entry.change {
        Change::Leaving(host) | Change::Removing(host) | Change::Readmitted(host) => Some((*host, entry.change.kind())),
        Change::Departing(departure) => Some((departure.host, entry.change.kind())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use starling_cluster::EntryId;
    use starling_ordering::paxos::Ballot;
    use uuid::Uuid;

    use super::super::machine::Machine;
    use super::super::shape::Shape;
    use super::*;
    use crate::random::Random;

    fn founded() -> Arc<Metadata> {
        let mut random = Random::new(1);
        let shape = Shape::drawn(&mut random);
        let founder = Machine::new(0, &shape, Vec::new(), &mut random).identity.member;
        Arc::new(Metadata::found(Uuid::from_u128(1), "c".into(), founder))
    }

    fn entry(metadata: &Metadata, summary: &str, change: Change) -> Arc<Entry> {
        let id = EntryId { proposer: metadata.members[0].host_id, life: 1, number: 1 };
        let (position, deciders) = (metadata.position.next(), metadata.deciders.clone());
        Arc::new(Entry { position, id, proposed_at_ms: 0, summary: summary.into(), change, deciders })
    }

    /// An oracle that has seen one schema request decided, and the metadata after it.
    fn with_request() -> (Oracle, Arc<Metadata>) {
        let mut oracle = Oracle::default();
        let before = founded();
        let text = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        let request = SchemaRequest::new(1, text.into(), Uuid::nil(), BTreeMap::from([("dc1".to_owned(), 1)])).unwrap();
        let schema = request.apply(&before.schema).unwrap().schema;
        let change = Change::Schema(starling_catalog::schema::SchemaDelta::between(&before.schema, &schema));
        oracle.request_begins(request);
        oracle.observe(0, &before, [].into_iter(), before.position);
        let made = entry(&before, "wish 1", change);
        let after = Arc::new(before.apply(&made).unwrap());
        oracle.observe(0, &after, [&made].into_iter(), after.position);
        assert_eq!(oracle.violations.all(), [] as [String; 0]);
        (oracle, after)
    }

    fn is_seen(act: impl FnOnce(&mut Oracle, &Arc<Metadata>)) -> bool {
        let (mut oracle, metadata) = with_request();
        act(&mut oracle, &metadata);
        !oracle.violations.all().is_empty()
    }

    #[test]
    fn responses_that_contradict_the_log_are_detected() {
        assert!(!is_seen(|o, _| o.request_ends(0, 1, RequestOutcome::Made)));
        assert!(!is_seen(|o, _| o.request_ends(0, 1, RequestOutcome::Unknown)));
        assert!(is_seen(|o, _| o.request_ends(0, 1, RequestOutcome::Refused)));
        assert!(is_seen(|o, _| o.request_ends(0, 1, RequestOutcome::Nothing)));
        assert!(is_seen(|o, _| o.request_ends(0, 2, RequestOutcome::Made)));
        assert!(!is_seen(|o, _| o.request_ends(0, 2, RequestOutcome::Refused)));
        assert!(is_seen(|o, _| {
            o.request_ends(0, 1, RequestOutcome::Made);
            o.request_ends(0, 1, RequestOutcome::Made);
        }));
    }

    #[test]
    fn a_refused_request_that_is_decided_later_is_detected() {
        let decided_later = |o: &mut Oracle, metadata: &Arc<Metadata>| {
            o.request_ends(0, 2, RequestOutcome::Refused);
            let late = entry(metadata, "wish 2", Change::Deciders);
            let after = Arc::new(metadata.apply(&late).unwrap());
            o.observe(0, &after, [&late].into_iter(), after.position);
        };
        assert!(is_seen(decided_later));
    }

    #[test]
    fn members_leave_only_on_request() {
        let other = HostId(Uuid::from_u128(5));
        let leaves = |asked: bool, refused: bool| {
            is_seen(|o, metadata| {
                let mut more = (**metadata).clone();
                more.position = more.position.next();
                let mut member = more.members[0].clone();
                member.host_id = other;
                member.listen_address = std::net::IpAddr::from([10, 0, 9, 9]);
                more.members.push(member);
                more.members.sort_by_key(|member| member.host_id);
                let more = Arc::new(more);
                o.observe(0, &more, [].into_iter(), more.position);
                if asked {
                    o.member_request_begins(other, "leaving");
                }
                if refused {
                    o.member_request_refused(0, other, "leaving");
                }
                let leaving = entry(&more, "", Change::Leaving(other));
                let after = Arc::new(more.apply(&leaving).unwrap());
                o.observe(0, &after, [&leaving].into_iter(), after.position);
            })
        };
        assert!(!leaves(true, false));
        assert!(leaves(false, false));
        assert!(leaves(true, true));
    }

    #[test]
    fn unentitled_participants_are_detected() {
        let sends = |from: Option<HostId>| {
            is_seen(|o, metadata| {
                let host = from.unwrap_or(metadata.members[0].host_id);
                let ballot = Ballot { round: 1, proposer: host, life: 1 };
                let position = metadata.position.next();
                o.sends(0, host, &ClusterMessage::Prepare { position, ballot });
                o.sends(
                    0,
                    host,
                    &ClusterMessage::Answer { position, ballot, answer: Box::new(AcceptorReply::Accepted) },
                );
            })
        };
        assert!(!sends(None));
        assert!(sends(Some(HostId(Uuid::from_u128(5)))));
    }

    #[test]
    fn in_the_end_all_nodes_have_all_acknowledged_changes() {
        assert!(is_seen(|o, _| o.finish(0, &[])));
        assert!(!is_seen(|o, metadata| {
            o.request_ends(0, 1, RequestOutcome::Made);
            o.finish(0, &[metadata.clone(), metadata.clone()]);
        }));
        assert!(is_seen(|o, metadata| {
            let mut other = (**metadata).clone();
            other.schema.keyspaces.clear();
            o.finish(0, &[metadata.clone(), Arc::new(other)]);
        }));
        assert!(is_seen(|o, _| {
            o.request_ends(0, 1, RequestOutcome::Made);
            o.finish(0, &[founded()]);
        }));
        assert!(Oracle::is_one_position([LogPosition::FIRST, LogPosition::FIRST].into_iter()));
        assert!(!Oracle::is_one_position([LogPosition::FIRST, LogPosition::ZERO].into_iter()));
    }
}
