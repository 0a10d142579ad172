//! One node of three in a world where the others are played by the test.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_assembly::background::NodeJob;
use starling_assembly::client::{
    ClientEvent, ClientRequest, ClientResponse, ClientSink, ClientTicket, Parameters, Session,
};
use starling_assembly::{CommitTicket, Node, NodeConfig, PendingRead, Platform};
use starling_catalog::schema::{ChangeContext, SchemaDelta};
use starling_cluster::{
    Change, Cluster, ClusterConfig, Departure, Entry, EntryId, Identity, Metadata, Records, StoredLog, journal,
};
use starling_cql_lite::parser::parse_statement;
use starling_format::FormatVersion;
use starling_message::{ClockMessage, ClusterMessage, Destination, PeerMessage, ReplicaFailure, SenderState, Stamped};
use starling_query::ddl::apply;
use starling_query::plan::{BoundValue, BoundValues};
use starling_ring::gossip::{GossipConfig, GossipMessage, Gossiper};
use starling_ring::{ConsistencyLevel, HostId, Member, Token};
use starling_storage::committer::Write;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::store::{Store, StoreSettings};
use uuid::Uuid;

/// As a node would send it that has issued nothing.
pub fn unstamped(message: PeerMessage) -> Stamped {
    Stamped { stamp: 0, message }
}

pub fn host(number: u8) -> HostId {
    HostId(Uuid::from_u128(u128::from(number)))
}

fn member(number: u8) -> Member {
    let address = IpAddr::from([10, 0, 0, number]);
    Member {
        datacenter: "dc1".into(),
        rack: "r1".into(),
        tokens: vec![Token((i64::from(number) - 2) * (i64::MAX / 3))],
        ..Member::at(host(number), address)
    }
}

#[derive(Default)]
struct Played {
    now_us: AtomicU64,
    sent: Mutex<Vec<(HostId, PeerMessage)>>,
    answers: Mutex<Vec<(u64, ClientResponse)>>,
    /// Hints that wait to be written.
    hints: Mutex<Vec<(Write, CommitTicket)>>,
    searches: Mutex<Vec<PendingRead>>,
    job_errors: Mutex<Vec<String>>,
}

impl Platform for Played {
    fn monotonic_us(&self) -> u64 {
        self.now_us.load(Ordering::Relaxed)
    }
    fn wall_us(&self) -> i64 {
        self.monotonic_us() as i64
    }
    fn cpu_us(&self) -> u64 {
        0
    }
    fn random(&self) -> u64 {
        7
    }
    fn send(&self, to: Destination, message: Stamped) {
        if let Destination::Host(to) = to {
            self.sent.lock().push((to, message.message));
        }
    }
    /// Of its own data it takes nothing.
    fn commit(&self, write: Write, ticket: CommitTicket) -> Result<(), ReplicaFailure> {
        if let Write::Apply(_) = write {
            return Err(ReplicaFailure::Overloaded);
        }
        self.hints.lock().push((write, ticket));
        Ok(())
    }
    fn read_later(&self, _: PendingRead) -> Result<(), ReplicaFailure> {
        Err(ReplicaFailure::Overloaded)
    }
    fn search_later(&self, read: PendingRead) -> Result<(), ReplicaFailure> {
        self.searches.lock().push(read);
        Ok(())
    }
    fn persist(&self, _: Records) -> Result<(), String> {
        Ok(())
    }
    fn publish(&self, _: ClientEvent) {}
    fn wake_at(&self, _: usize, _: u64) {}
    fn on_job_error(&self, _: NodeJob, error: String) {
        self.job_errors.lock().push(error);
    }
    fn on_ready(&self) {}
    fn on_fatal(&self, reason: String) {
        panic!("{reason}");
    }
}

impl ClientSink for Played {
    fn respond(&self, request: u64, response: ClientResponse) {
        self.answers.lock().push((request, response));
    }
}

fn gossiper(number: u8, generation: u64, now_ms: u64) -> Gossiper {
    let mut gossiper = Gossiper::new(GossipConfig::default(), host(number), generation, now_ms);
    gossiper.set_members(now_ms, &[host(1), host(2), host(3)]);
    gossiper
}

/// The node with identity 1; the test plays 2 and 3, who are alive.
pub struct Lone {
    pub node: Node,
    pub metadata: Metadata,
    played: Arc<Played>,
    others: Mutex<Vec<Gossiper>>,
    pub store: Arc<Store>,
}

fn entry_after(metadata: &Metadata, change: Change) -> Entry {
    Entry {
        position: metadata.position.next(),
        id: EntryId { proposer: host(2), life: 1, number: metadata.position.epoch },
        proposed_at_ms: 0,
        summary: String::new(),
        change,
        deciders: metadata.deciders.clone(),
    }
}

fn statement(metadata: &Metadata, text: &str) -> Entry {
    let statement = parse_statement(text).unwrap().statement;
    let datacenters = BTreeMap::from([("dc1".to_owned(), 3)]);
    let context =
        ChangeContext { new_uuid: Uuid::from_u128(metadata.position.epoch.into()), datacenters: &datacenters };
    let schema = apply(&metadata.schema, None, &statement, &context).unwrap().schema;
    entry_after(metadata, Change::Schema(SchemaDelta::between(&metadata.schema, &schema)))
}

impl Lone {
    pub fn start() -> Self {
        Lone::in_format(FormatVersion::NEWEST)
    }

    pub fn in_format(version: FormatVersion) -> Self {
        let mut metadata = Metadata::found(Uuid::from_u128(7), "c".into(), member(1));
        metadata.format_version = version;
        for number in [2, 3] {
            let joining = entry_after(&metadata, Change::Joining { member: member(number), replaces: None });
            metadata = metadata.apply(&joining).unwrap();
            metadata = metadata.apply(&entry_after(&metadata, Change::Joined(host(number)))).unwrap();
        }
        for text in [
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE k.t (a int PRIMARY KEY, b int)",
            "CREATE TABLE k.l (a int PRIMARY KEY, b list<int>)",
        ] {
            metadata = metadata.apply(&statement(&metadata, text)).unwrap();
        }
        let records = journal::Journal::default().restart(&metadata).unwrap();
        let stored = StoredLog::load(records.into_iter().filter_map(|(key, value)| Some((key, value?)))).unwrap();
        let identity = Identity {
            member: member(1),
            generation: 1,
            cluster_name: "c".into(),
            num_tokens: 1,
            seeds: Vec::new(),
            cluster_id_if_founding: Uuid::nil(),
            replaces: None,
        };
        let cluster = Cluster::new(
            ClusterConfig { format_version_max: version, ..ClusterConfig::default() },
            identity,
            stored,
            0,
        );
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let settings = StoreSettings { header_filter_bytes: 16 << 10, ..StoreSettings::default() };
        let store = Arc::new(Store::open(engine, settings).unwrap());
        let played = Arc::new(Played::default());
        let node = Node::new(NodeConfig::default(), cluster, store.clone(), played.clone(), 1, 1, 0);
        let others = Mutex::new(vec![gossiper(2, 1, 0), gossiper(3, 1, 0)]);
        let lone = Lone { node, metadata, played, others, store };
        while !lone.sees_both() {
            lone.pass_ms(50);
            assert!(lone.played.monotonic_us() < 60_000_000, "the others are not seen");
        }
        lone.sent();
        lone
    }

    /// The errors that jobs have shown to operators.
    pub fn job_errors(&self) -> Vec<String> {
        self.played.job_errors.lock().clone()
    }

    fn sees_both(&self) -> bool {
        let view = self.node.cluster_state().unwrap();
        (0..3).all(|index| view.is_alive(index))
    }

    /// Lets time pass; the others go on gossiping.
    pub fn pass_ms(&self, ms: u64) {
        for _ in 0..ms.div_ceil(50) {
            self.played.now_us.fetch_add(50_000, Ordering::Relaxed);
            let now_ms = self.played.monotonic_us() / 1_000;
            let mut said: Vec<(HostId, HostId, GossipMessage)> = Vec::new();
            for other in self.others.lock().iter_mut() {
                let from = other.host();
                said.extend(other.tick(now_ms, &mut || 3).into_iter().map(|(to, message)| (from, to, message)));
            }
            while let Some((from, to, message)) = said.pop() {
                if to == host(1) {
                    let cluster_id = self.metadata.cluster_id;
                    self.node.on_peer_message(from, unstamped(PeerMessage::Gossip { cluster_id, message }));
                } else if let Some(other) = self.others.lock().iter_mut().find(|other| other.host() == to) {
                    let answers = other.receive(now_ms, from, message);
                    said.extend(answers.into_iter().map(|(back, message)| (to, back, message)));
                }
            }
            self.node.on_cluster_time();
            self.node.on_shard_time(0);
            self.tell_the_time();
            let gossip: Vec<(HostId, GossipMessage)> = {
                let mut sent = self.played.sent.lock();
                let gossip = sent.extract_if(.., |(_, message)| matches!(message, PeerMessage::Gossip { .. }));
                gossip
                    .filter_map(
                        |(to, m)| if let PeerMessage::Gossip { message, .. } = m { Some((to, message)) } else { None },
                    )
                    .collect()
            };
            for (to, message) in gossip {
                if let Some(other) = self.others.lock().iter_mut().find(|other| other.host() == to) {
                    let answers = other.receive(now_ms, host(1), message);
                    for (_, message) in answers.into_iter().filter(|(back, _)| *back == host(1)) {
                        let cluster_id = self.metadata.cluster_id;
                        self.node.on_peer_message(to, unstamped(PeerMessage::Gossip { cluster_id, message }));
                    }
                }
            }
        }
    }

    /// The others' clocks are right.
    fn tell_the_time(&self) {
        let is_asked = |(_, message): &mut (HostId, PeerMessage)| matches!(message, PeerMessage::Clock(_));
        let asked: Vec<_> = self.played.sent.lock().extract_if(.., is_asked).collect();
        for (to, message) in asked {
            if let PeerMessage::Clock(ClockMessage::Ask { asked_us }) = message {
                let answer = ClockMessage::Answer { asked_us, wall_us: self.played.wall_us() };
                self.node.on_peer_message(to, unstamped(PeerMessage::Clock(answer)));
            }
        }
    }

    /// What was sent to other nodes since the last call, but gossip and clocks.
    pub fn sent(&self) -> Vec<(HostId, PeerMessage)> {
        std::mem::take(&mut *self.played.sent.lock())
    }

    /// Does one step of each search that waits for a thread. Returns their number.
    pub fn step_searches(&self) -> usize {
        let searches = std::mem::take(&mut *self.played.searches.lock());
        searches.iter().for_each(|read| self.node.on_pending_read(read));
        searches.len()
    }

    /// What clients were answered.
    pub fn answers(&self) -> Vec<(u64, ClientResponse)> {
        std::mem::take(&mut *self.played.answers.lock())
    }

    /// A key that is this member's.
    pub fn key_of(&self, number: u8) -> i32 {
        self.key_from(0, number)
    }

    /// One of at least this value.
    pub fn key_from(&self, least: i32, number: u8) -> i32 {
        let view = self.node.cluster_state().unwrap();
        let owner = view.topology().index_of(host(number)).unwrap();
        let placement = view.placement("k").unwrap();
        (least..).find(|key: &i32| placement.replicas(Token::from_key(&key.to_be_bytes())) == [owner]).unwrap()
    }

    pub fn write(&self, key: i32, request: u64) {
        self.ask("INSERT INTO k.t (a, b) VALUES (?, ?)", vec![key, 5], request);
    }

    pub fn read(&self, key: i32, request: u64) {
        self.ask("SELECT b FROM k.t WHERE a = ?", vec![key], request);
    }

    pub fn ask(&self, text: &str, values: Vec<i32>, request: u64) {
        self.ask_at(ConsistencyLevel::All, text, values, request);
    }

    pub fn ask_at(&self, consistency: ConsistencyLevel, text: &str, values: Vec<i32>, request: u64) {
        let values = values.iter().map(|v| BoundValue::Value(Bytes::copy_from_slice(&v.to_be_bytes()))).collect();
        let parameters = Parameters::new(consistency, BoundValues::Positional(values));
        let sink: Arc<dyn ClientSink> = self.played.clone();
        let query = ClientRequest::Query { text: text.into(), parameters };
        self.node.on_client_request(ClientTicket { sink, request }, &Session::default(), query);
    }

    /// What the others know: the keyspace has two replicas now.
    pub fn two_replicas(&self) -> Entry {
        self.change("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
    }

    /// The entry that a schema change makes.
    pub fn change(&self, text: &str) -> Entry {
        statement(&self.metadata, text)
    }

    /// The cluster decides on a schema change, and the node learns it.
    pub fn decide(&mut self, text: &str) {
        self.append(&self.change(text));
    }

    /// The cluster gives a member up, and its ranges begin to move to this node.
    pub fn give_up(&mut self, number: u8) {
        let heirs = member(number).tokens.iter().map(|token| (*token, host(1))).collect();
        let departure = Departure { host: host(number), is_gone: true, heirs };
        self.append(&entry_after(&self.metadata, Change::Departing(departure)));
    }

    /// The cluster removes a member that has no data. No time passes.
    pub fn remove_at_once(&mut self, number: u8) {
        for change in [Change::Removing(host(number)), Change::Left(host(number))] {
            let entry = entry_after(&self.metadata, change);
            self.learn(&entry);
            self.metadata = self.metadata.apply(&entry).unwrap();
        }
    }

    /// A fourth node begins to join, and this node sees it alive.
    pub fn admit_joiner(&mut self) {
        let member = Member { tokens: vec![Token(1)], ..member(3) };
        let member = Member { host_id: host(4), listen_address: IpAddr::from([10, 0, 0, 4]), ..member };
        self.append(&entry_after(&self.metadata, Change::Joining { member, replaces: None }));
        let now_ms = self.played.monotonic_us() / 1_000;
        self.others.lock().push(gossiper(4, 1, now_ms));
        self.others.lock().iter_mut().for_each(|other| other.set_members(now_ms, &[1, 2, 3, 4].map(host)));
        self.pass_ms(5_000);
        let view = self.node.cluster_state().unwrap();
        assert!(view.is_alive(view.topology().index_of(host(4)).unwrap()));
        self.sent();
    }

    fn append(&mut self, entry: &Entry) {
        self.learn(entry);
        self.metadata = self.metadata.apply(entry).unwrap();
        self.pass_ms(50);
        self.sent();
    }

    /// The hints that wait are written, and their writes told.
    pub fn write_hints(&self) -> usize {
        let hints = std::mem::take(&mut *self.played.hints.lock());
        for (write, ticket) in &hints {
            self.store.commit_each([write].into_iter(), Durability::Sync).unwrap();
            self.node.on_committed(*ticket, Ok(()));
        }
        hints.len()
    }

    /// The hints that wait cannot be written.
    pub fn refuse_hints(&self) -> usize {
        let hints = std::mem::take(&mut *self.played.hints.lock());
        hints.iter().for_each(|(_, ticket)| self.node.on_committed(*ticket, Err(ReplicaFailure::DiskFull)));
        hints.len()
    }

    /// A node that died is back, and this one comes to know it.
    pub fn revive(&self, number: u8) {
        let now_ms = self.played.monotonic_us() / 1_000;
        self.others.lock().push(gossiper(number, 2, now_ms));
        while !self.sees_both() {
            self.pass_ms(50);
            assert!(self.played.monotonic_us() < now_ms * 1_000 + 60_000_000, "its return is not noticed");
        }
        self.sent();
    }

    /// The node is sent an entry.
    pub fn learn(&self, entry: &Entry) {
        let stance = SenderState { cluster_id: Some(self.metadata.cluster_id), position: entry.position };
        let message = ClusterMessage::Entries(vec![entry.clone()]);
        self.node.on_peer_message(host(2), unstamped(PeerMessage::Cluster(stance, message)));
    }

    /// Another node dies, and this one comes to know it.
    pub fn bury(&self, dead: HostId) {
        self.others.lock().retain(|other| other.host() != dead);
        let index = self.node.cluster_state().unwrap().topology().index_of(dead).unwrap();
        for _ in 0..1_000 {
            if !self.node.cluster_state().unwrap().is_alive(index) {
                self.sent();
                return;
            }
            self.pass_ms(50);
        }
        panic!("its death is not noticed");
    }
}
