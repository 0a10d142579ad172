//! The event loop of the log's simulation: a queue of events in simulated time, and their handlers.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt::Arguments;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use starling_cluster::{ChangeError, Cluster, ClusterAction, LogPosition, Metadata};
use starling_format::{FormatVersion, codec};
use starling_message::{Destination, PeerMessage};
use starling_planted::plant;
use starling_ring::HostId;
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use super::clients::PendingRequest;
use super::machine::{Machine, address};
use super::operator::MemberRequest;
use super::oracle::Oracle;
use super::permissions::Officer;
use super::recovery::Recovery;
use super::shape::Shape;
use crate::network::{Network, Weather};
use crate::panics;
use crate::random::Random;
use crate::trace::{MessageSummary, Trace};
use crate::world::{Report, RunOptions};

const TICK_US: u64 = 100_000;
/// Time after the last fault within which the cluster must recover, in microseconds.
pub(super) const HEALING_US: u64 = 120_000_000;
/// Interval of the checks for recovery and overdue responses, in microseconds.
const CHECK_INTERVAL_US: u64 = 250_000;

pub(super) enum Event {
    Deliver {
        from: usize,
        to: usize,
        format: FormatVersion,
        bytes: Rc<[u8]>,
    },
    /// A connection reaches another node than the expected one.
    Greeting {
        to: usize,
        cluster_id: Uuid,
    },
    Tick {
        node: usize,
        life: u32,
    },
    Start {
        node: usize,
    },
    ClientStep {
        client: usize,
    },
    Nemesis,
    Operator,
    PermissionStep,
    Recover,
    CheckRecovery,
    /// Plants the bug, in a run without faults. Not at the start: joins deliver some entries twice.
    Plant,
}

struct Due {
    at_us: u64,
    number: u64,
    event: Event,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Due {}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at_us, other.number).cmp(&(self.at_us, self.number))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Faults,
    Healing,
    /// Everything has recovered, and one more change is under way.
    FinalChange {
        request: u64,
    },
    Over,
}

/// A simulated cluster without data, with its clients and its operator.
pub struct LogWorld {
    seed: u64,
    pub(super) random: Random,
    pub(super) now_us: u64,
    queue: BinaryHeap<Due>,
    next_number: u64,
    pub(super) shape: Shape,
    pub(super) machines: Vec<Machine>,
    by_host: BTreeMap<HostId, usize>,
    by_address: BTreeMap<SocketAddr, usize>,
    pub(super) network: Network,
    pub(super) clients: Vec<Option<PendingRequest>>,
    pub(super) member_requests: BTreeMap<u64, MemberRequest>,
    pub(super) next_request: u64,
    pub(super) oracle: Oracle,
    pub(super) trace: Trace,
    pub(super) options: RunOptions,
    /// Draws the release of a machine at each start; set in seeds with a rolling upgrade.
    releases: Option<Random>,
    pub(super) phase: Phase,
    pub(super) end_us: u64,
    pub(super) recovery: Option<Recovery>,
    pub(super) officer: Option<Officer>,
    pub(super) members_asked_to_leave: usize,
    /// A machine has lost the end of its log.
    pub(super) has_damaged: bool,
    operations_begun: u64,
    pub(super) operations: u64,
    pub(super) acknowledged: u64,
    pub(super) faults: u64,
    messages: u64,
}

impl LogWorld {
    /// The cluster of a seed.
    pub fn new(seed: u64, options: &RunOptions) -> Self {
        let mut random = Random::new(seed ^ 0x1065_EED5);
        let shape = Shape::drawn(&mut random).with_focus(options.focus);
        let shape = if options.is_calm { shape.without_faults() } else { shape };
        let mut network = Network::new();
        if shape.is_calm {
            network.weather = Weather { delay_us: (500, 500), ..Weather::calm() };
        }
        LogWorld {
            seed,
            random,
            now_us: 0,
            queue: BinaryHeap::new(),
            next_number: 0,
            clients: (0..shape.clients).map(|_| None).collect(),
            shape,
            machines: Vec::new(),
            by_host: BTreeMap::new(),
            by_address: BTreeMap::new(),
            network,
            member_requests: BTreeMap::new(),
            next_request: 0,
            oracle: Oracle::default(),
            trace: Trace::new(options.with_lines),
            options: options.clone(),
            releases: (seed % 3 == 1 && !options.is_calm).then(|| Random::new(seed ^ 0x0DD_BA11)),
            phase: Phase::Faults,
            end_us: 0,
            recovery: None,
            officer: Officer::of(seed).filter(|_| !options.is_calm),
            members_asked_to_leave: 0,
            has_damaged: false,
            operations_begun: 0,
            operations: 0,
            acknowledged: 0,
            faults: 0,
            messages: 0,
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_us / 1_000
    }

    pub(super) fn after(&mut self, delay_us: u64, event: Event) {
        let number = self.next_number;
        self.next_number += 1;
        self.queue.push(Due { at_us: self.now_us + delay_us, number, event });
    }

    /// Runs the seed: `seconds` of changes and faults, then recovery and the final checks.
    pub fn run(mut self, seconds: u64) -> Report {
        self.end_us = seconds * 1_000_000;
        let panic = panics::catch(|| self.run_events());
        if let Some(panic) = &panic {
            self.violation(panic.clone());
        }
        Report {
            promised: 0,
            seed: self.seed,
            violations: self.oracle.violations.all().to_vec(),
            panic,
            simulated_us: self.now_us,
            operations_begun: self.operations_begun,
            operations: self.operations,
            acknowledged: self.acknowledged,
            reads_in_turn: 0,
            faults: self.faults,
            steps: 0,
            messages: self.messages,
            transactions: None,
            features: Default::default(),
            indexes: None,
            trace: self.trace.digest(),
            lines: self.trace.into_lines(),
        }
    }

    /// Starts the nodes, and handles events until the first violation or the end of the final checks.
    fn run_events(&mut self) {
        self.begin();
        while self.oracle.violations.all().is_empty() && self.phase != Phase::Over {
            let Some(due) = self.queue.pop() else { break };
            self.now_us = due.at_us;
            if self.phase == Phase::Faults && self.now_us >= self.end_us {
                self.begin_healing();
            }
            self.handle(due.event);
        }
    }

    fn begin(&mut self) {
        plant(self.options.plant.filter(|_| !self.shape.is_calm));
        // Without faults nodes join one after another through one seed node, as members that admit a node at the same
        // time compete.
        let seeds: Vec<SocketAddr> = (0..if self.shape.is_calm { 1 } else { 3 }).map(address).collect();
        let apart_us = if self.shape.is_calm { 4_000_000 } else { 0 };
        for place in 0..self.shape.first as u64 {
            let number = self.add_machine(seeds.clone());
            let delay_us = place * apart_us + self.random.below(200_000);
            self.after(delay_us, Event::Start { node: number });
        }
        let formed_us = 4_000_000 + apart_us * self.shape.first as u64;
        for client in 0..self.clients.len() {
            let delay_us = formed_us + self.random.below(4_000_000);
            self.after(delay_us, Event::ClientStep { client });
        }
        if self.shape.is_calm {
            self.after(formed_us, Event::Plant);
        } else {
            self.after(4_000_000, Event::Operator);
            let delay_us = self.random.between(500_000, 8_000_000);
            self.after(delay_us, Event::Nemesis);
        }
        if self.shape.member_fault == super::shape::MemberFault::Recovery {
            let delay_us = self.random.between(self.end_us / 4, self.end_us / 2);
            self.after(delay_us, Event::Recover);
        }
        if self.officer.is_some() {
            self.after(formed_us, Event::PermissionStep);
        }
        self.after(CHECK_INTERVAL_US, Event::CheckRecovery);
    }

    /// Adds a machine with an empty disk.
    pub(super) fn add_machine(&mut self, seeds: Vec<SocketAddr>) -> usize {
        let number = self.machines.len();
        let machine = Machine::new(number, &self.shape, seeds, &mut self.random);
        self.by_host.insert(machine.host(), number);
        self.by_address.insert(machine.address(), number);
        self.machines.push(machine);
        number
    }

    /// Moves a machine to the address `at`. The machine that had it is lost.
    pub(super) fn move_to(&mut self, node: usize, at: SocketAddr) {
        if let Some(holder) = self.by_address.get(&at).copied() {
            self.crash(holder);
            self.machines[holder].is_wiped = true;
        }
        let own = self.machines[node].address();
        self.by_address.remove(&own);
        self.machines[node].identity.member.listen_address = at.ip();
        self.machines[node].identity.member.rpc_address = at.ip();
        self.by_address.insert(at, node);
    }

    pub(super) fn machine_of(&self, host: HostId) -> Option<usize> {
        self.by_host.get(&host).copied()
    }

    pub(super) fn trace_event(&mut self, kind: u8, a: u64, b: u64) {
        self.trace.add_event(self.now_us, kind, a, b);
    }

    /// Adds a line to the trace.
    pub(super) fn trace_line(&mut self, what: Arguments<'_>) {
        self.trace.add_line(self.now_us, what);
    }

    /// Counts a fault. Returns whether it is to be skipped.
    pub(super) fn skips_fault(&mut self) -> bool {
        self.faults += 1;
        self.options.skipped_faults.contains(&self.faults)
    }

    /// Counts an operation of a client or of the operator. Returns whether it is to be skipped.
    pub(super) fn skips_operation(&mut self) -> bool {
        self.operations_begun += 1;
        self.options.skipped_operations.contains(&self.operations_begun)
    }

    pub(super) fn violation(&mut self, what: String) {
        self.trace_line(format_args!("VIOLATION {what}"));
        self.oracle.violations.add(self.now_us, what);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Deliver { from, to, format, bytes } => self.deliver(from, to, format, &bytes),
            Event::Greeting { to, cluster_id } => {
                if let Some(life) = &mut self.machines[to].life {
                    life.on_cluster_heard(cluster_id);
                    self.carry_out(to);
                }
            }
            Event::Tick { node, life } => {
                if self.machines[node].lives == life && self.machines[node].life.is_some() {
                    let now_ms = self.now_ms();
                    self.machines[node].tick(now_ms);
                    self.report_filled(node);
                    self.after(TICK_US, Event::Tick { node, life });
                    self.carry_out(node);
                }
            }
            Event::Start { node } => self.start(node),
            Event::ClientStep { client } => self.client_step(client),
            Event::Nemesis => self.nemesis(),
            Event::Operator => self.operator_step(),
            Event::PermissionStep => self.permission_step(),
            Event::Recover => self.tick_recovery(),
            Event::Plant => plant(self.options.plant),
            Event::CheckRecovery => {
                self.check_recovery();
                self.after(CHECK_INTERVAL_US, Event::CheckRecovery);
            }
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        if !self.machines[node].may_start() {
            return;
        }
        self.trace_event(1, node as u64, 0);
        self.trace_line(format_args!("node {node} ({}) starts", self.machines[node].host()));
        let newest_format = self.draw_release(node);
        self.machines[node].newest_format = newest_format;
        let (config, now_ms) = (self.shape.config.clone(), self.now_ms());
        if let Err(problem) = self.machines[node].start(&config, now_ms) {
            return self.violation(format!("node {node} does not start: {problem}"));
        }
        self.machines[node].began_at = self.oracle.history.newest().map_or(LogPosition::ZERO, |newest| newest.position);
        let life = self.machines[node].lives;
        let delay_us = self.random.below(TICK_US);
        self.after(delay_us, Event::Tick { node, life });
        self.carry_out(node);
    }

    /// The newest format version that the machine supports from now on. During the faults machines are upgraded, and
    /// downgraded as long as their disk has no records of the new version.
    fn draw_release(&mut self, node: usize) -> FormatVersion {
        let (phase, format) = (self.phase, self.machines[node].disk_format());
        let Some(random) = &mut self.releases else { return FormatVersion::NEWEST };
        let may_be_old = phase == Phase::Faults && format == FormatVersion::OLDEST;
        if may_be_old && random.one_in(2) { FormatVersion::OLDEST } else { FormatVersion::NEWEST }
    }

    /// Power failure of a machine. The outcomes of its requests are unknown.
    pub(super) fn crash(&mut self, node: usize) {
        if self.machines[node].life.is_none() {
            return;
        }
        self.trace_event(2, node as u64, 0);
        self.trace_line(format_args!("node {node} crashes"));
        self.observe(node);
        self.machines[node].crash();
        self.forget_requests(node);
    }

    fn deliver(&mut self, from: usize, to: usize, format: FormatVersion, bytes: &[u8]) {
        self.maybe_lose_joiner(to);
        if self.machines[to].life.is_none() {
            return;
        }
        let (host, now_ms) = (self.machines[from].host(), self.now_ms());
        match codec::decode_as::<PeerMessage>(format, bytes) {
            Ok(message) => {
                self.trace
                    .add_line(self.now_us, format_args!("node {to} <- node {from}: {}", MessageSummary(&message)));
                self.machines[to].receive(now_ms, host, message);
            }
            Err(error) => self.violation(format!("a message from node {from} does not decode: {error}")),
        }
        self.carry_out(to);
    }

    /// Executes a node's actions in order; it may crash before each. Returns whether it is still running.
    pub(super) fn carry_out(&mut self, node: usize) -> bool {
        let Some(life) = &mut self.machines[node].life else { return false };
        let actions = life.take_actions();
        if actions.is_empty() {
            return true;
        }
        let stores = actions.iter().any(|action| matches!(action, ClusterAction::Persist(_)));
        let crash_per_mille = if stores && self.phase == Phase::Faults { self.shape.crash_per_mille } else { 0 };
        for action in actions {
            if crash_per_mille > 0 && self.random.per_mille(crash_per_mille) && !self.skips_fault() {
                self.trace
                    .add_line(self.now_us, format_args!("fault {}: a crash in the middle of a step", self.faults));
                self.crash(node);
                let delay_us = self.random.between(20_000, 6_000_000) / self.shape.restart_pace;
                self.after(delay_us, Event::Start { node });
            }
            if self.machines[node].life.is_none() {
                return false;
            }
            self.act(node, action);
        }
        let machine = &mut self.machines[node];
        machine.shown = machine.shown.max(machine.life.as_ref().map_or(LogPosition::ZERO, Cluster::position));
        self.observe(node);
        self.machines[node].life.is_some()
    }

    /// Passes a node's metadata to the oracle, as far as it was stored or sent.
    pub(super) fn observe(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let Some(life) = &machine.life else { return };
        let Some(metadata) = life.metadata() else { return };
        let (position, from) = (metadata.position.min(machine.shown), machine.observed);
        if position == from {
            return;
        }
        machine.observed = position;
        machine.is_member |= metadata.member(machine.identity.member.host_id).is_some();
        let entries = life.entries().filter(|entry| entry.position > from && entry.position <= position);
        self.oracle.observe(self.now_us, metadata, entries, position);
        if position < from {
            self.violation(format!("node {node} went back from {from} to {position}"));
        }
    }

    fn act(&mut self, node: usize, action: ClusterAction) {
        match action {
            ClusterAction::Send(to, message) => self.send(node, to, &message.into()),
            ClusterAction::Persist(records) => self.machines[node].persist(records),
            ClusterAction::ViewChanged | ClusterAction::Waiting(_) | ClusterAction::Adopting { .. } => {}
            ClusterAction::Ready => self.machines[node].is_ready = true,
            ClusterAction::ChangeDone(ticket, outcome) => {
                self.observe(node);
                self.change_done(ticket, outcome);
            }
            ClusterAction::Fatal(reason) => {
                self.observe(node);
                self.node_stopped(node, reason);
            }
        }
    }

    fn change_done(&mut self, ticket: u64, outcome: Result<Arc<Metadata>, ChangeError>) {
        let answer = outcome.as_ref().map(|metadata| metadata.position.to_string());
        self.trace.add_line(self.now_us, format_args!("request {ticket} is answered: {answer:?}"));
        if ticket == super::movements::REPORT_TICKET {
            return;
        }
        if self.end_permission_request(ticket, &outcome) {
            return;
        }
        if self.member_requests.contains_key(&ticket) {
            self.end_member_request(ticket, outcome);
        } else {
            self.end_schema_request(ticket, outcome);
        }
    }

    fn send(&mut self, from: usize, to: Destination, message: &PeerMessage) {
        if let PeerMessage::Cluster(_, inner) = message {
            self.oracle.sends(self.now_us, self.machines[from].host(), inner);
        }
        let place = match to {
            Destination::Host(host) => self.by_host.get(&host).copied(),
            Destination::Address(at) => self.by_address.get(&at).copied(),
        };
        let Some(to) = place else { return };
        let format = self.machines[from].newest_format.min(self.machines[to].newest_format);
        // Nodes refuse connections to a release that is too old for the cluster.
        let is_refused = [from, to].into_iter().any(|node| self.cluster_format(node) > format);
        let bytes = codec::encode_as(format, message).ok().filter(|_| !is_refused);
        let Some(bytes) = bytes else { return };
        self.messages += 1;
        self.trace_event(3, ((from as u64) << 8) | to as u64, xxh3_64(&bytes));
        let target = self.machines[to].address();
        let holder = self.by_address.get(&target).copied().unwrap_or(to);
        let bytes: Rc<[u8]> = bytes.into();
        let late_us = match (self.options.focus, message) {
            (Some(focus), PeerMessage::Cluster(_, inner)) if self.phase == Phase::Faults => {
                focus.delay_us(&mut self.random, inner)
            }
            _ => 0,
        };
        for delay_us in self.network.fate(&mut self.random, from, to) {
            if holder == to {
                self.after(delay_us + late_us, Event::Deliver { from, to, format, bytes: bytes.clone() });
            } else if let Some(cluster_id) = self.cluster_of(from) {
                self.after(delay_us, Event::Greeting { to: holder, cluster_id });
            }
        }
    }

    /// The format version of the cluster, as a node knows it.
    fn cluster_format(&self, node: usize) -> FormatVersion {
        let metadata = self.machines[node].life.as_ref().and_then(Cluster::metadata);
        metadata.map_or(FormatVersion::OLDEST, |metadata| metadata.format_version)
    }

    fn cluster_of(&self, node: usize) -> Option<Uuid> {
        Some(self.machines[node].life.as_ref()?.metadata()?.cluster_id)
    }
}
