//! Clients that send each kind of request. Each client has its own keys, so that no request fails by contention.

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::{All, LocalOne, LocalQuorum, LocalSerial, One, Quorum, Serial};

use super::last_writes::LastWrites;
use super::progress::Progress;
use super::table::{Kind, Probe};
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::random::Random;
use crate::shape::Shape;
use crate::workloads::Workload;
use crate::world::{Phase, World};

const CLIENTS: usize = 3;
const KEYS_PER_CLIENT: u64 = 4;
const KINDS: [Kind; 15] = [
    Kind::Read,
    Kind::Read,
    Kind::Write,
    Kind::WriteWithDriverTimestamp,
    Kind::Scan,
    Kind::IndexQuery,
    Kind::ViewQuery,
    Kind::ViewWrite,
    Kind::CapturedWrite,
    Kind::LoggedBatch,
    Kind::ConditionalWrite,
    Kind::SerialRead,
    Kind::Count,
    Kind::CountWithId,
    Kind::Transaction,
];

/// A request in flight.
struct Task {
    probe: Probe,
    /// The value that it writes. No other request has that value.
    value: i64,
    /// Whether the table promised success when it began.
    was_promised: bool,
}

#[derive(Default)]
pub(crate) struct Probes {
    tasks: BTreeMap<usize, Task>,
    last_writes: LastWrites,
    progress: Progress,
    /// The time of the next look at the progress, in simulated microseconds.
    progress_due_us: u64,
}

impl Probes {
    pub fn drawn(_: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::<Probes>::default(), CLIENTS)
    }
}

/// All rows of a request have the token of its key, in every table and in the view.
fn request(probe: &Probe, value: i64) -> ClientRequest {
    let (k, serial) = (probe.key, if probe.is_local() { LocalSerial } else { Serial });
    let mut parameters = Parameters { serial_consistency: serial, ..Parameters::new(probe.level, BoundValues::NONE) };
    let set = |table: &str, column: &str| format!("UPDATE sim.{table} SET {column} = {value} WHERE k = {k}");
    let text = match probe.kind {
        Kind::Read => format!("SELECT v FROM sim.probes WHERE k = {k}"),
        Kind::Write | Kind::WriteWithDriverTimestamp => set("probes", "v"),
        Kind::Scan => "SELECT v FROM sim.probes".into(),
        Kind::IndexQuery => format!("SELECT v FROM sim.probe_items WHERE j = {k}"),
        Kind::ViewQuery => format!("SELECT v FROM sim.probe_view WHERE j = {k}"),
        Kind::ViewWrite => format!("UPDATE sim.probe_items SET j = {k} WHERE k = {k}"),
        Kind::CapturedWrite => set("probe_events", "v"),
        Kind::LoggedBatch => format!("BEGIN BATCH {}; {}; APPLY BATCH", set("probes", "w"), set("probe_items", "v")),
        Kind::ConditionalWrite => format!("{} IF w != 0", set("probes", "w")),
        Kind::SerialRead => {
            parameters.consistency = serial;
            format!("SELECT w FROM sim.probes WHERE k = {k}")
        }
        Kind::Transaction => {
            format!("BEGIN TRANSACTION {}; {}; COMMIT TRANSACTION", set("probe_payers", "v"), set("probe_payees", "v"))
        }
        Kind::Count | Kind::CountWithId => format!("UPDATE sim.probe_counts SET n = n + 1 WHERE k = {k}"),
    };
    parameters.timestamp_us = (probe.kind == Kind::WriteWithDriverTimestamp).then_some(value);
    parameters.request_id = (probe.kind == Kind::CountWithId).then_some(value as u128);
    ClientRequest::Query { text, parameters }
}

impl Workload for Probes {
    fn feature(&self) -> Feature {
        Feature::Availability
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        let statements = [
            "CREATE TABLE sim.probes (k int PRIMARY KEY, v bigint, w bigint)",
            "CREATE TABLE sim.probe_items (k int PRIMARY KEY, j int, v bigint)",
            "CREATE INDEX IF NOT EXISTS ON sim.probe_items (j)",
            "CREATE TABLE sim.probe_counts (k int PRIMARY KEY, n counter)",
            "CREATE TABLE sim.probe_events (k int PRIMARY KEY, v bigint) WITH cdc = {'enabled': true, 'shards': 1}",
            "CREATE TABLE sim.probe_payers (k int PRIMARY KEY, v bigint) WITH transactional_mode = 'full'",
            "CREATE TABLE sim.probe_payees (k int PRIMARY KEY, v bigint) WITH transactional_mode = 'full'",
            "DELETE FROM sim.probes WHERE k = -1 IF EXISTS",
            "CREATE MATERIALIZED VIEW IF NOT EXISTS sim.probe_view AS SELECT * FROM sim.probe_items \
             WHERE j IS NOT NULL AND k IS NOT NULL PRIMARY KEY (j, k)",
        ];
        statements.map(String::from).into()
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let began_us = world.now();
        if world.phase != Phase::Faults || world.skips_operation() {
            return world.idle(client);
        }
        let is_closed = |node: &usize| world.health.is_healthy(*node, began_us) && !world.machines[*node].is_ready();
        if let Some(node) = (0..world.shape.nodes).find(is_closed).filter(|_| world.health.is_detected(began_us)) {
            return world.violation(format!("node {node} is healthy, and serves no clients"));
        }
        if began_us >= self.progress_due_us {
            self.progress_due_us = began_us + 1_000_000;
            self.progress.problem(world).into_iter().for_each(|problem| world.violation(problem));
        }
        // A faulty coordinator can keep its client waiting, so most requests avoid it.
        let mut nodes = world.open_nodes(client);
        let is_healthy = |node: &usize| world.health.is_healthy(*node, began_us);
        if nodes.iter().any(is_healthy) && !world.is_first_client(client) {
            nodes.retain(is_healthy);
        }
        if nodes.is_empty() || world.is_idle_incident() {
            return world.idle(client);
        }
        let (value, random) = (world.next_timestamp(), &mut world.random);
        let (kind, own) = (random.pick(&KINDS), client as u64 * KEYS_PER_CLIENT + random.below(KEYS_PER_CLIENT));
        let probe = Probe {
            kind,
            level: random.pick(&[One, LocalOne, LocalQuorum, LocalQuorum, Quorum, Quorum, Quorum]),
            // The lock that a bad coordinator has left on an earlier key is an exception of the table.
            key: if kind == Kind::Transaction { value as i32 } else { own as i32 },
            coordinator: random.pick(&nodes),
            began_us,
        };
        self.tasks.insert(client, Task { probe, value, was_promised: probe.must_succeed(world) });
        world.send_statement(client, probe.coordinator, ClientOperation::Probing, request(&probe, value));
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        let Some(Task { probe, value, was_promised }) = self.tasks.remove(&client) else { return };
        let is_promised = was_promised && probe.must_succeed(world);
        world.health.judged += u64::from(is_promised && world.health.has_faults());
        let problem = match (response.map(ClientResponse::without_warnings), probe.kind) {
            (None | Some(ClientResponse::Error(_)), _) => is_promised.then(|| {
                let answer = response.map_or("no answer".into(), clients::response_summary);
                format!("{probe:?} has enough healthy replicas, and has failed: {answer}")
            }),
            (Some(_), Kind::Write | Kind::WriteWithDriverTimestamp) => {
                let cluster = world.view_of(probe.coordinator);
                let has_reached_all = cluster.is_some_and(|cluster| probe.has_replicas(world, &cluster, All));
                self.last_writes.acknowledged(value, probe, world.now(), has_reached_all);
                None
            }
            (Some(rows), Kind::Read) if probe.level == Quorum => {
                clients::read_value(rows).ok().flatten().and_then(|shown| self.last_writes.problem(shown))
            }
            _ => None,
        };
        problem.into_iter().for_each(|problem| world.violation(problem));
    }

    fn is_done(&self, _: &World) -> bool {
        true
    }
}
