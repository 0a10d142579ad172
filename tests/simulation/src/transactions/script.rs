//! A cluster without load or faults that a test drives step by step.
//!
//! A script sends requests, decides about each message, and stops and starts nodes. [`Script::finish`] then runs the end of the
//! scenario, so all oracles check what the script has done. Every violation is a panic. With `STARLING_SCRIPT_TRACE` set, a
//! script that panics prints its trace.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use starling_assembly::Node;
use starling_cluster::ChangeRequest;
use starling_ring::Token;
use starling_storage::store::Store;

use super::profile::{DEFAULT_GC_GRACE_S, Profile, SHORT_GC_GRACE_S};
use super::reply::Reply;
use super::request::{Request, table_and_key};
use super::wiretap::{Envelope, Treatment, Wiretap};
use crate::clients::Client;
use crate::cost::{Costs, Ledger, Payer};
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::shape::Shape;
use crate::snapshots;
use crate::workloads::TransactionLoad;
use crate::world::{Phase, RunOptions, World};

/// How long a script waits for a condition before it fails, in simulated microseconds.
const PATIENCE_US: u64 = 120_000_000;

/// The cluster of a script. All replicas are in one datacenter.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// Decides the tokens and the small delays.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: usize,
    /// The replication factor.
    pub replicas: usize,
    /// Whether all nodes run with `commitlog_sync: periodic`.
    pub is_periodic: bool,
    /// Whether tombstones are purged within seconds.
    pub purges: bool,
    /// Whether the last node is in a datacenter of its own, which has no replicas.
    pub has_remote_node: bool,
    /// Whether hinted handoff is on. Without it, lost messages stay lost.
    pub has_hints: bool,
    /// The timeout of reads and writes, in milliseconds; `None` for the default.
    pub timeout_ms: Option<u64>,
}

impl Layout {
    /// So many nodes, with three replicas.
    pub fn of(nodes: usize) -> Self {
        Layout {
            seed: 0,
            nodes,
            replicas: 3,
            is_periodic: false,
            purges: false,
            has_remote_node: false,
            has_hints: false,
            timeout_ms: None,
        }
    }
}

/// Identifies one attempt of a request.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    call: usize,
    attempt: usize,
}

/// A cluster that is driven step by step. Nodes are named by their numbers.
pub struct Script {
    world: World,
}

impl Script {
    /// Starts the cluster and creates the scenario's tables.
    pub fn new(layout: Layout) -> Self {
        Script::with_ledger(layout, 1, None)
    }

    /// Like [`Script::new`], with the layout's replicas in each datacenter. The nodes go to the datacenters in turn.
    #[doc(hidden)]
    pub fn in_datacenters(layout: Layout, datacenters: usize) -> Self {
        Script::with_ledger(layout, datacenters, None)
    }

    /// Like [`Script::new`], for a cluster that counts its costs.
    pub fn metered(layout: Layout) -> Self {
        Script::with_ledger(layout, 1, Some(Arc::default()))
    }

    /// The costs of a metered cluster since the last call.
    pub fn take_costs(&mut self) -> Costs {
        self.world.ledger.as_ref().expect("the cluster is metered").take()
    }

    fn with_ledger(layout: Layout, datacenters: usize, ledger: Option<Arc<Ledger>>) -> Self {
        let mut random = Random::new(layout.seed);
        let gc_grace_s = if layout.purges { SHORT_GC_GRACE_S } else { DEFAULT_GC_GRACE_S };
        let quiet = Profile::quiet(gc_grace_s);
        let timeout_ms = layout.timeout_ms.unwrap_or(quiet.timeout_ms);
        let profile = Profile { is_all_periodic: layout.is_periodic, timeout_ms, ..quiet };
        let shape = Shape {
            nodes: layout.nodes,
            datacenters,
            replicas: layout.replicas,
            may_lose_disk: false,
            has_hints: layout.has_hints,
            is_upgraded: false,
            compare_interval_ms: if layout.purges { 6_000 } else { 600_000 },
            pace: 3,
            transactions: Some(profile),
            ..Shape::drawn(&mut random, true)
        };
        let with_lines = std::env::var_os("STARLING_SCRIPT_TRACE").is_some();
        let mut world = World::of_shape(
            layout.seed,
            RunOptions { with_lines, ..RunOptions::default() },
            shape,
            (Box::new(TransactionLoad), 1),
            random,
        );
        if layout.has_remote_node {
            world.machines[layout.nodes - 1].datacenter = "remote".into();
        }
        world.machines.iter_mut().for_each(|machine| machine.ledger.clone_from(&ledger));
        world.ledger = ledger;
        // `finish` ends the phase of faults.
        world.begin(1_000_000);
        let mut script = Script { world };
        script.run_until("the tables exist", |script| script.world.phase == Phase::Faults);
        script
    }

    /// Runs the cluster until a condition holds. `what` describes the condition.
    pub fn run_until(&mut self, what: &str, mut holds: impl FnMut(&Script) -> bool) {
        let until_us = self.world.now() + PATIENCE_US;
        while !holds(self) {
            assert!(self.world.now() < until_us, "waited in vain until {what}");
            self.step();
        }
    }

    /// Runs the cluster for so many simulated milliseconds.
    pub fn run_for(&mut self, ms: u64) {
        let until_us = self.world.now() + ms * 1_000;
        while self.world.now() < until_us {
            self.step();
        }
    }

    fn step(&mut self) {
        let has_stepped = self.world.step();
        let violations = self.world.oracle.violations.all();
        assert!(has_stepped && violations.is_empty(), "{violations:?}");
    }

    /// The true time, in microseconds since 1970.
    pub fn now_us(&self) -> i64 {
        EPOCH_US + self.world.now() as i64
    }

    /// Sends a request to a coordinator, and does not wait for the reply.
    pub fn begin(&mut self, node: usize, request: Request) -> Ticket {
        let call = self.world.transactions.add(request);
        self.retry(node, Ticket { call, attempt: 0 })
    }

    /// Sends the request of a ticket again, and does not wait for the reply.
    pub fn retry(&mut self, node: usize, Ticket { call, .. }: Ticket) -> Ticket {
        let world = &mut self.world;
        world.set_payer(Payer::Requests);
        let attempt = world.transactions.calls[call].attempts.len();
        world.clients.push(Client { is_scripted: true, ..Client::new(&mut world.random) });
        world.attempt(world.clients.len() - 1, node, call);
        Ticket { call, attempt }
    }

    /// The reply to an attempt, if it has one yet.
    pub fn poll(&self, ticket: Ticket) -> Option<Reply> {
        let end = self.world.transactions.calls[ticket.call].attempts[ticket.attempt].end.as_ref();
        end.map(|(_, reply)| reply.clone())
    }

    /// Waits for the reply to an attempt.
    pub fn reply(&mut self, ticket: Ticket) -> Reply {
        loop {
            match self.poll(ticket) {
                Some(reply) => return reply,
                None => self.step(),
            }
        }
    }

    /// Sends a request to a coordinator, and waits for the reply.
    pub fn ask(&mut self, node: usize, request: Request) -> Reply {
        let ticket = self.begin(node, request);
        self.reply(ticket)
    }

    fn wiretap(&mut self) -> &mut Wiretap {
        self.world.wiretap.get_or_insert_default()
    }

    /// Lets `rule` decide about all messages that are sent from now on. It replaces the previous rule.
    pub fn intercept(&mut self, rule: impl FnMut(&Envelope) -> Treatment + 'static) {
        self.wiretap().rule = Some(Box::new(rule));
    }

    /// Delivers all messages that are sent from now on. Held messages stay held.
    pub fn deliver_all(&mut self) {
        self.wiretap().rule = None;
    }

    /// Number of held messages.
    pub fn held(&self) -> usize {
        self.world.wiretap.as_ref().map_or(0, |wiretap| wiretap.held.len())
    }

    /// Delivers the held messages, in the order in which they were sent.
    pub fn release(&mut self) {
        for event in std::mem::take(&mut self.wiretap().held) {
            self.world.after(0, event);
        }
    }

    /// A running node; `None` if it is down.
    pub fn node(&self, node: usize) -> Option<Arc<Node>> {
        self.world.machines[node].life.as_ref().map(|life| life.node.clone())
    }

    /// The store of a running node; `None` if the node is down.
    pub fn store(&self, node: usize) -> Option<&Store> {
        self.world.machines[node].life.as_ref().map(|life| &*life.store)
    }

    /// Cuts a node's power.
    pub fn crash(&mut self, node: usize) {
        self.world.crash(node);
    }

    /// Starts a node, and does not wait for it.
    pub fn power_on(&mut self, node: usize) {
        self.world.start(node);
    }

    /// Starts these nodes, and waits until they serve clients and all running nodes see each other as up.
    pub fn start(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.power_on(*node));
        self.run_until("the nodes are up", |script| {
            let machines = &script.world.machines;
            let running = || machines.iter().filter_map(|machine| machine.life.as_ref());
            let sees_all = |node: &Node| {
                let Some(view) = node.cluster_state() else { return false };
                running().all(|other| view.topology().index_of(other.node.host_id()).is_some_and(|i| view.is_alive(i)))
            };
            nodes.iter().all(|node| machines[*node].is_ready() && machines[*node].is_resynced())
                && running().all(|life| sees_all(&life.node))
        });
        // Each node judges its clock again when it sees a member come up.
        self.run_for(1_500);
    }

    /// Sets a node's wall clock so many microseconds ahead of the true time.
    pub fn set_clock(&mut self, node: usize, ahead_us: i64) {
        self.world.machines[node].clock.ahead_us.store(ahead_us, Ordering::Relaxed);
    }

    /// Runs `starling admin accept-clocks` on a node, and gives the nodes a second to adopt the entry. Returns whether there was one.
    ///
    /// # Errors
    /// If the command is refused.
    pub fn accept_clocks(&mut self, node: usize) -> Result<bool, String> {
        let command = self.world.begin_command(node).ok_or("the node is down")?;
        for _ in 0..100 {
            if let Some(outcome) = self.world.poll_command(command) {
                self.run_for(1_000);
                return outcome;
            }
            self.run_for(crate::far_clocks::POLL_US / 1_000);
        }
        Err("a node does not answer".into())
    }

    /// Changes or resets a setting of the cluster through node 0, and gives the nodes a second to adopt the entry.
    pub fn set(&mut self, key: &str, value: Option<&str>) {
        let request = ChangeRequest::setting(key.to_owned(), value.map(str::to_owned));
        self.node(0).expect("node 0 runs").epoch_log.change(request, Box::new(|_| ()));
        self.world.carry_out(0);
        self.run_for(1_000);
    }

    /// Sends the further requests as a role whose service level has these options.
    pub fn limit_role(&mut self, options: &'static str) {
        self.world.limit_role(0, options);
        self.run_for(1_000);
    }

    /// Whether any node has Paxos state or outcomes of requests.
    pub fn has_companion_data(&self) -> bool {
        self.world.machines.iter().any(|machine| super::ending::companion_data(machine, |_| true).is_some())
    }

    /// Asks a node for a snapshot, and does not wait for it.
    pub fn take_snapshot(&mut self, node: usize) {
        self.world.request_snapshot(Some(node));
    }

    /// The partitions that a restore of the first snapshot writes to a table of `sim`, if only these nodes have checkpoints.
    #[doc(hidden)]
    pub fn restored(&self, table: &str, nodes: &[usize]) -> Option<Vec<starling_storage::model::Partition>> {
        let open = |node: &usize| crate::oracle::snapshots::open(&self.world.machines[*node], &snapshots::name_of(0));
        let checkpoints = nodes.iter().map(open).collect::<Option<Vec<_>>>()?;
        snapshots::restored_parts(&checkpoints, self.world.newest_metadata()?.schema.table("sim", table)?)
    }

    /// Stops all nodes, and replaces their disks by their checkpoints of the first snapshot. The oracles know nothing of that, so
    /// the script has to check the data itself, and must not call [`Script::finish`].
    pub fn roll_back(&mut self) {
        for node in 0..self.world.machines.len() {
            self.crash(node);
            assert!(self.world.machines[node].roll_back(&snapshots::name_of(0)), "each node has a checkpoint");
        }
    }

    /// Makes a node's next write fail with an I/O error. The node then writes nothing until it restarts.
    pub fn fail_disk(&mut self, node: usize) {
        self.world.machines[node].fail_disk();
    }

    /// Makes a node's disk full, or gives the space back.
    pub fn set_disk_full(&mut self, node: usize, is_full: bool) {
        self.world.machines[node].set_full(is_full);
    }

    /// Starts a new node, which begins to join. Returns its number.
    pub fn add_node(&mut self) -> usize {
        self.world.add_machine();
        self.world.machines.len() - 1
    }

    /// Asks the node `asked` to decommission the node `leaving`, and waits until that has begun.
    pub fn decommission(&mut self, leaving: usize, asked: usize) {
        let host = self.world.machines[leaving].host_id;
        if let Some(node) = self.node(asked) {
            node.epoch_log.change(ChangeRequest::begin_leave_if_enough_stay(host), Box::new(|_| ()));
        }
        self.world.carry_out(asked);
        self.run_until("the node begins to leave", Script::is_moving);
    }

    /// Whether a member is joining or leaving, or a range is moving.
    pub fn is_moving(&self) -> bool {
        !self.world.is_settled()
    }

    /// The replicas of a partition key, as a node knows them, in ascending order. Empty if that node is down.
    pub fn replicas(&self, key: i32, known_to: usize) -> Vec<usize> {
        let Some(view) = self.node(known_to).and_then(|node| node.cluster_state()) else { return Vec::new() };
        let indexes = view.placement("sim").map(|placement| placement.replicas(Token::from_key(&key.to_be_bytes())));
        let hosts = indexes.unwrap_or_default().iter().filter_map(|index| view.topology().member(*index));
        let machine_of = |host| self.world.machines.iter().position(|machine| machine.host_id == host);
        let mut replicas: Vec<usize> = hosts.filter_map(|member| machine_of(member.host_id)).collect();
        replicas.sort_unstable();
        replicas
    }

    /// The replicas of a place of logged batches, likewise.
    pub fn replicas_of_place(&self, place: i32, known_to: usize) -> Vec<usize> {
        self.replicas(table_and_key(place).1, known_to)
    }

    /// Delivers all messages, starts all nodes, retries the requests with an id, and runs all final checks.
    pub fn finish(mut self) {
        self.deliver_all();
        self.release();
        self.world.end_us = self.world.now();
        while !self.world.is_over() {
            self.step();
        }
        let violations = self.world.oracle.violations.all();
        assert!(violations.is_empty(), "{violations:?}");
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::mem::take(&mut self.world.trace).into_lines().iter().for_each(|line| eprintln!("{line}"));
        }
    }
}
