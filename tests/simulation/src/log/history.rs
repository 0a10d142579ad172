//! The history of the epoch log over all nodes: there is one content per position, and each follows from the one
//! before.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use starling_cluster::{Change, Entry, LogPosition, MemberState, Metadata};
use starling_ring::{HostId, Member};
use uuid::Uuid;

use super::clients::{SchemaRequest, schema_request_number};
use super::members::{problem_of, problem_of_change};

/// The name of something with an id, and the position where it was first seen.
type Named = (String, LogPosition);

/// All entries and metadata that any node had.
#[derive(Default)]
pub struct History {
    metadata: BTreeMap<LogPosition, Arc<Metadata>>,
    entries: BTreeMap<LogPosition, Arc<Entry>>,
    /// By schema request: the position where it was decided.
    decided: BTreeMap<u64, LogPosition>,
    tables: BTreeMap<u32, Named>,
    columns: BTreeMap<(Uuid, u32), Named>,
    /// There have been user tables in a format in which ranges cannot move, so nodes may have been refused.
    pub had_fixed_members: bool,
    /// New entries since the last [`History::take_fresh`].
    fresh: Vec<Arc<Entry>>,
    problems: Vec<String>,
}

impl History {
    /// The newest metadata of all nodes.
    pub fn newest(&self) -> Option<&Arc<Metadata>> {
        self.metadata.last_key_value().map(|(_, metadata)| metadata)
    }

    /// The metadata as of a position.
    pub fn at(&self, position: LogPosition) -> Option<&Arc<Metadata>> {
        self.metadata.get(&position)
    }

    /// Whether a node had one of these states at any time since `position`.
    pub fn was_since(&self, host: HostId, position: LogPosition, standings: &[MemberState]) -> bool {
        self.metadata.range(position..).any(|(_, metadata)| standings.contains(&metadata.member_state(host)))
    }

    /// Whether another node than `host` had this address at any time since `position`.
    pub fn was_taken_since(&self, address: IpAddr, host: HostId, position: LogPosition) -> bool {
        let is_it = |held: &Member| held.listen_address == address && held.host_id != host;
        self.metadata.range(position..).any(|(_, metadata)| {
            metadata.members.iter().chain(metadata.joining.iter().map(|joiner| &joiner.member)).any(is_it)
        })
    }

    /// The position where a schema request was decided.
    pub fn decided(&self, request: u64) -> Option<LogPosition> {
        self.decided.get(&request).copied()
    }

    /// Entries of all generations, in order.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    /// Takes the problems found since the last call.
    pub fn take_problems(&mut self) -> Vec<String> {
        std::mem::take(&mut self.problems)
    }

    /// Takes the new entries since the last call.
    pub fn take_fresh(&mut self) -> Vec<Arc<Entry>> {
        std::mem::take(&mut self.fresh)
    }

    /// A node has `metadata`, and has stored it up to `position`. `entries` are the ones that lead there.
    pub fn observe<'a>(
        &mut self,
        metadata: &Arc<Metadata>,
        entries: impl Iterator<Item = &'a Arc<Entry>>,
        position: LogPosition,
        requests: &BTreeMap<u64, SchemaRequest>,
    ) {
        for entry in entries {
            self.learn(metadata, entry, requests);
        }
        if metadata.position > position {
            return;
        }
        match self.metadata.get(&metadata.position) {
            None => self.keep(metadata.clone()),
            Some(held) if Arc::ptr_eq(held, metadata) || held == metadata => {}
            Some(_) => self.problems.push(format!("two contents of the metadata at {}", metadata.position)),
        }
    }

    fn learn(&mut self, metadata: &Metadata, entry: &Arc<Entry>, requests: &BTreeMap<u64, SchemaRequest>) {
        let position = entry.position;
        if let Some(held) = self.entries.get(&position) {
            if held != entry {
                self.problems.push(format!("two entries at {position}: {held} and {entry}"));
            }
            return;
        }
        self.entries.insert(position, entry.clone());
        self.fresh.push(entry.clone());
        if let Some(request) = schema_request_number(&entry.summary)
            && let Some(first) = self.decided.insert(request, position)
        {
            self.problems.push(format!("wish {request} was decided at {first} and at {position}"));
        }
        let Some(before) = self.before(metadata, position).cloned() else { return };
        match before.apply(entry) {
            Err(error) => self.problems.push(format!("the decided entry {entry} does not fit: {error}")),
            Ok(after) => {
                self.problems.extend(problem_of_change(&before, entry, &after));
                self.problems.extend(problem_of_schema(&before, entry, &after, requests));
                if !self.metadata.contains_key(&position) {
                    self.keep(Arc::new(after));
                }
            }
        }
    }

    /// The metadata that the entry at `position` was applied to. `metadata` must contain that entry.
    fn before(&self, metadata: &Metadata, position: LogPosition) -> Option<&Arc<Metadata>> {
        let same = LogPosition { epoch: position.epoch - 1, ..position };
        let base = metadata.lineage.iter().rfind(|last| last.generation < position.generation);
        self.metadata.get(&same).or_else(|| self.metadata.get(base.filter(|base| base.epoch + 1 == position.epoch)?))
    }

    /// The metadata before `position`, whose voters decided that entry.
    pub fn predecessor(&self, position: LogPosition) -> Option<&Arc<Metadata>> {
        self.metadata.get(&LogPosition { epoch: position.epoch.checked_sub(1)?, ..position })
    }

    fn keep(&mut self, metadata: Arc<Metadata>) {
        if let Some(problem) = problem_of(&metadata) {
            self.problems.push(format!("metadata at {}: {problem}", metadata.position));
        }
        if let Some(first) = self.metadata.values().next()
            && first.cluster_id != metadata.cluster_id
        {
            self.problems.push("there are two clusters".into());
        }
        self.had_fixed_members |= metadata.has_user_tables() && !metadata.can_move_ranges();
        self.note_ids(&metadata);
        self.metadata.insert(metadata.position, metadata);
    }

    /// No id of a table or column is used twice in one lineage of the log. Entries that a recovery discarded do not
    /// count.
    fn note_ids(&mut self, metadata: &Metadata) {
        let position = metadata.position;
        let note = |held: Option<&Named>, name: &str| match held {
            Some((known, since)) if known != name && metadata.continues(*since) => {
                Some(format!("at {position} the id of {known} (since {since}) names {name}"))
            }
            _ => None,
        };
        for table in metadata.schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values()) {
            let (id, name) = (table.table.id.0, table.uuid.to_string());
            self.problems.extend(note(self.tables.get(&id), &name));
            keep_named(&mut self.tables, id, name, metadata);
            for column in &table.columns {
                let key = (table.uuid, column.id.0);
                let name = format!("{} {:?} {}", column.name, column.kind, column.cql_type);
                self.problems.extend(note(self.columns.get(&key), &name));
                keep_named(&mut self.columns, key, name, metadata);
            }
        }
    }
}

fn keep_named<K: Ord>(held: &mut BTreeMap<K, Named>, key: K, name: String, metadata: &Metadata) {
    let is_known = held.get(&key).is_some_and(|(known, since)| *known == name && metadata.continues(*since));
    if !is_known {
        held.insert(key, (name, metadata.position));
    }
}

/// Checks that an entry changes the schema as its statement says, and that other entries do not change it.
fn problem_of_schema(
    before: &Metadata,
    entry: &Entry,
    after: &Metadata,
    requests: &BTreeMap<u64, SchemaRequest>,
) -> Option<String> {
    if !matches!(entry.change, Change::Schema(_)) {
        return (before.schema != after.schema).then(|| format!("{entry} changed the schema"));
    }
    let Some(request) = schema_request_number(&entry.summary).and_then(|number| requests.get(&number)) else {
        return Some(format!("nobody asked for {entry}"));
    };
    match request.apply(&before.schema) {
        Some(outcome) if outcome.schema == after.schema => None,
        Some(_) => Some(format!("{entry} did not make what `{}` makes", request.text)),
        None => Some(format!("{entry} was made, and `{}` does not fit there", request.text)),
    }
}

#[cfg(test)]
mod tests {
    use starling_catalog::schema::SchemaDelta;
    use starling_cluster::EntryId;

    use super::super::machine::Machine;
    use super::super::shape::Shape;
    use super::*;
    use crate::random::Random;

    /// A log of one node, and the schema requests of its entries.
    struct Log {
        history: History,
        requests: BTreeMap<u64, SchemaRequest>,
        metadata: Arc<Metadata>,
    }

    impl Log {
        fn founded() -> Self {
            let mut random = Random::new(1);
            let shape = Shape::drawn(&mut random);
            let founder = Machine::new(0, &shape, Vec::new(), &mut random).identity.member;
            let metadata = Arc::new(Metadata::found(Uuid::from_u128(1), "c".into(), founder));
            let mut log = Log { history: History::default(), requests: BTreeMap::new(), metadata };
            log.see(log.metadata.clone(), &[]);
            log
        }

        fn see(&mut self, metadata: Arc<Metadata>, entries: &[Arc<Entry>]) {
            let position = metadata.position;
            self.history.observe(&metadata, entries.iter(), position, &self.requests);
        }

        /// The entry for a statement that is applied to the newest metadata.
        fn entry(&mut self, number: u64, text: &str) -> Arc<Entry> {
            let new_uuid = Uuid::from_u128(u128::from(number));
            let datacenters = BTreeMap::from([("dc1".to_owned(), 1)]);
            let request = SchemaRequest::new(number, text.into(), new_uuid, datacenters).unwrap();
            let schema = request.apply(&self.metadata.schema).unwrap().schema;
            let change = Change::Schema(SchemaDelta::between(&self.metadata.schema, &schema));
            let summary = request.summary();
            self.requests.insert(number, request);
            self.of(number, summary, change)
        }

        fn of(&self, number: u64, summary: String, change: Change) -> Arc<Entry> {
            let id = EntryId { proposer: self.metadata.members[0].host_id, life: 1, number };
            let deciders = self.metadata.deciders.clone();
            Arc::new(Entry {
                position: self.metadata.position.next(),
                id,
                proposed_at_ms: 0,
                summary,
                change,
                deciders,
            })
        }

        fn make(&mut self, number: u64, text: &str) -> Arc<Entry> {
            let entry = self.entry(number, text);
            self.metadata = Arc::new(self.metadata.apply(&entry).unwrap());
            self.see(self.metadata.clone(), std::slice::from_ref(&entry));
            entry
        }

        fn is_sound(&mut self) -> bool {
            self.history.take_problems().is_empty()
        }
    }

    const KEYSPACE: &str = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

    #[test]
    fn a_valid_log_has_no_problems() {
        let mut log = Log::founded();
        log.make(1, KEYSPACE);
        log.make(2, "CREATE TABLE k.t (a int PRIMARY KEY)");
        log.make(3, "ALTER TABLE k.t ADD b int");
        log.make(4, "DROP TABLE k.t");
        assert!(log.is_sound());
        assert_eq!(log.history.decided(4), Some(log.metadata.position));
    }

    #[test]
    fn two_contents_of_one_position_are_detected() {
        let mut log = Log::founded();
        let before = log.metadata.clone();
        log.make(1, KEYSPACE);
        log.metadata = before.clone();
        let other = log.entry(2, &KEYSPACE.replace(" k ", " other "));
        let metadata = Arc::new(before.apply(&other).unwrap());
        log.see(metadata.clone(), &[]);
        assert!(!log.is_sound(), "by metadata");
        log.see(log.history.newest().unwrap().clone(), &[other]);
        assert!(!log.is_sound(), "by entry");
    }

    #[test]
    fn a_request_that_is_decided_twice_is_detected() {
        let mut log = Log::founded();
        log.make(1, KEYSPACE);
        let again = log.of(9, "wish 1".into(), Change::Schema(SchemaDelta::default()));
        log.metadata = Arc::new(log.metadata.apply(&again).unwrap());
        log.see(log.metadata.clone(), &[again]);
        assert!(!log.is_sound());
    }

    #[test]
    fn an_entry_that_differs_from_its_request_is_detected() {
        let mut log = Log::founded();
        let mut entry = (*log.entry(1, KEYSPACE)).clone();
        entry.change = Change::Schema(SchemaDelta::default());
        let metadata = Arc::new(log.metadata.apply(&entry).unwrap());
        log.see(metadata, &[Arc::new(entry)]);
        assert!(!log.is_sound());
        let mut log = Log::founded();
        let mut entry = (*log.entry(1, KEYSPACE)).clone();
        entry.summary = "nobody's".into();
        let metadata = Arc::new(log.metadata.apply(&entry).unwrap());
        log.see(metadata, &[Arc::new(entry)]);
        assert!(!log.is_sound());
    }

    #[test]
    fn ids_that_are_used_twice_are_detected() {
        let faults: [fn(&mut starling_catalog::schema::Table); 2] =
            [|table| table.uuid = Uuid::from_u128(77), |table| table.columns[0].name = "other".into()];
        for fault in faults {
            let mut log = Log::founded();
            log.make(1, KEYSPACE);
            log.make(2, "CREATE TABLE k.t (a int PRIMARY KEY)");
            assert!(log.is_sound());
            let mut next = (*log.metadata).clone();
            next.position = next.position.next();
            let keyspace = Arc::make_mut(next.schema.keyspaces.get_mut("k").unwrap());
            fault(Arc::make_mut(keyspace.tables.get_mut("t").unwrap()));
            log.see(Arc::new(next), &[]);
            assert!(!log.is_sound());
        }
    }

    #[test]
    fn a_second_cluster_is_detected() {
        let mut log = Log::founded();
        let mut other = (*log.metadata).clone();
        other.cluster_id = Uuid::from_u128(2);
        other.position = other.position.next();
        log.see(Arc::new(other), &[]);
        assert!(!log.is_sound());
    }
}
