//! A table with a change stream. The first client is its [`consumer`], and the other clients send [`writes`]. The [`oracle`] checks the
//! stream's guarantees. In the end the consumer's copy must equal the table, and a [`restore`] must equal the table at its time.

mod consumer;
mod definitions;
mod oracle;
mod restore;
mod writes;

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Phase, World};
use consumer::Consumer;
use definitions::Definitions;
use oracle::Oracle;
use writes::Writer;

/// The longest `ttl` and a `gc_grace_seconds` that no wrong clock exceeds.
const TWENTY_YEARS_S: i64 = 630_720_000;
/// How long a node misses the messages of one step, at most, in microseconds.
const GAP_US_MAX: u64 = 4_000_000;

/// The request of a writing client.
enum Task {
    /// The writes with these ids.
    Writing(Vec<i64>),
    Enabling,
    Truncating,
    Altering,
}

pub(super) struct Feed {
    shards: u16,
    /// Whether CREATE TABLE enables capture. Otherwise ALTER TABLE does, under faults.
    is_captured_at_once: bool,
    is_enabled: bool,
    writer: Writer,
    consumer: Consumer,
    oracle: Oracle,
    tasks: BTreeMap<usize, Task>,
    definitions: Definitions,
    /// The nodes that miss the messages of one step, and until when, in simulated microseconds.
    gap: Option<(Step, Vec<usize>, u64)>,
    is_restored: bool,
}

impl Feed {
    pub fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        shape.mix.iter_mut().for_each(|mix| mix.snapshots = mix.snapshots.max(1));
        let (shards, is_captured_at_once) = (random.pick(&[1, 2, 3]), !random.one_in(3));
        let feed = Feed {
            shards,
            is_captured_at_once,
            is_enabled: is_captured_at_once,
            writer: Writer::new(random, !purges(shape)),
            consumer: Consumer::new(shards, is_captured_at_once),
            oracle: Oracle::new(shards, shape.clock_lead_s()),
            tasks: BTreeMap::new(),
            definitions: Definitions::default(),
            gap: None,
            is_restored: false,
        };
        (Box::new(feed), random.between(2, 4) as usize)
    }

    fn option(&self) -> String {
        format!("cdc = {{'enabled': true, 'ttl': {TWENTY_YEARS_S}, 'shards': {}}}", self.shards)
    }

    fn draw(&mut self, world: &mut World) -> (Task, String, ConsistencyLevel) {
        let is_captured = self.is_captured_at_once || self.consumer.has_started();
        if !self.is_enabled && world.random.one_in(10) {
            return (Task::Enabling, format!("ALTER TABLE sim.feed WITH {}", self.option()), ConsistencyLevel::Quorum);
        }
        if is_captured && world.random.one_in(300) && self.oracle.begin_truncation() {
            return (Task::Truncating, "TRUNCATE sim.feed".into(), ConsistencyLevel::Quorum);
        }
        if world.random.one_in(80) {
            self.observe_definition(world);
            return (Task::Altering, self.definitions.draw(&mut world.random), ConsistencyLevel::Quorum);
        }
        let request = self.writer.draw(world, is_captured);
        self.oracle.request_begins(&request, is_captured, world.now());
        let ids = request.writes.iter().map(|(id, _)| *id).collect();
        (Task::Writing(ids), request.text, request.level)
    }

    fn observe_definition(&mut self, world: &mut World) {
        let problem = world.newest_metadata().and_then(|metadata| self.definitions.observe(&metadata.schema));
        problem.into_iter().for_each(|problem| world.violation(problem));
    }

    fn write_answered(&mut self, world: &mut World, client: usize, response: Option<&ClientResponse>) {
        let outcome = match response {
            None | Some(ClientResponse::Error(CqlError::CasWriteUnknown { .. })) => Outcome::Unknown,
            // A conditional write that was not applied.
            Some(ClientResponse::Rows { page, .. }) if page.cells[0].as_deref() == Some(&[0]) => Outcome::Refused,
            Some(response) => clients::write_outcome(response),
        };
        match self.tasks.remove(&client) {
            Some(Task::Writing(ids)) => {
                let problems = ids.into_iter().filter_map(|id| self.oracle.write_ends(id, outcome, world.now()));
                problems.collect::<Vec<_>>().into_iter().for_each(|problem| world.violation(problem));
            }
            Some(Task::Enabling) => self.is_enabled |= outcome == Outcome::Acknowledged,
            Some(Task::Truncating) => world.note_if(outcome, Feature::Truncate),
            Some(Task::Altering) => world.note_if(outcome, Feature::AlterTable),
            None => {}
        }
    }
}

/// Whether the table's tombstones are purged during the run.
fn purges(shape: &Shape) -> bool {
    shape.mix.as_ref().is_some_and(|mix| mix.purges) && shape.clock_lead_s() < 3_600
}

impl Workload for Feed {
    fn feature(&self) -> Feature {
        Feature::ChangeStreams
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        let gc_grace_s =
            if purges(shape) { i64::from(clients::GC_GRACE_S) + shape.clock_lead_s() } else { TWENTY_YEARS_S };
        let option = if self.is_captured_at_once { format!(" AND {}", self.option()) } else { String::new() };
        let columns = "p int, c int, s bigint STATIC, v bigint, PRIMARY KEY (p, c)";
        vec![format!("CREATE TABLE sim.feed ({columns}) WITH gc_grace_seconds = {gc_grace_s}{option}")]
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let Some(node) = world.pick_node(client) else { return world.idle(client) };
        if world.is_first_client(client) {
            if self.consumer.is_done() && !std::mem::replace(&mut self.is_restored, true) {
                self.observe_definition(world);
                restore::problem(world, &self.oracle, &self.definitions)
                    .into_iter()
                    .for_each(|problem| world.violation(problem));
            }
            let is_reading = self.is_enabled && world.phase != Phase::Convergence && !self.consumer.is_done();
            let Some(request) = is_reading.then(|| self.consumer.next_request(world)) else {
                return world.idle(client);
            };
            return world.send_statement(client, node, ClientOperation::Plain, request);
        }
        let must_enable = world.phase == Phase::Healing && !self.is_enabled;
        if world.phase != Phase::Faults && !must_enable || world.skips_operation() {
            return world.idle(client);
        }
        let (task, text, level) = self.draw(world);
        let operation =
            if matches!(task, Task::Writing(..)) { ClientOperation::Plain } else { ClientOperation::Administering };
        self.tasks.insert(client, task);
        let parameters = Parameters::new(level, BoundValues::NONE);
        world.send_statement(client, node, operation, ClientRequest::Query { text, parameters });
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        if !world.is_first_client(client) {
            world.think(client);
            return self.write_answered(world, client, response);
        }
        if let Some(ClientResponse::Error(CqlError::Protocol(_))) = response {
            self.consumer.restart_scan();
        }
        let Some(ClientResponse::Rows { page, .. }) = response else { return world.idle(client) };
        match self.consumer.on_page(world, &mut self.oracle, page) {
            Ok(true) => world.after(0, crate::world::Event::ClientStep { client }),
            Ok(false) => world.idle(client),
            Err(problem) => world.violation(format!("sim.feed: {problem}")),
        }
    }

    /// Keeps writes or pulls from some nodes for a while. Publishers then see some writes late, or at a minority.
    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        if world.phase != Phase::Faults || !matches!(message.step, Step::Pull | Step::Write) {
            return Treatment::Deliver;
        }
        if self.gap.as_ref().is_none_or(|(.., until_us)| *until_us < world.now()) {
            let is_hit = !world.random.one_in(3);
            let nodes = (0..world.machines.len()).filter(|_| is_hit && world.random.one_in(2)).collect();
            self.gap = Some((
                world.random.pick(&[Step::Pull, Step::Write]),
                nodes,
                world.now() + world.random.below(GAP_US_MAX),
            ));
        }
        let is_own =
            message.step == Step::Pull || self.tasks.keys().any(|client| world.clients[*client].node == message.from);
        let is_missed =
            self.gap.as_ref().is_some_and(|(step, nodes, _)| *step == message.step && nodes.contains(&message.to));
        if is_own && is_missed && !message.is_answer { Treatment::Drop } else { Treatment::Deliver }
    }

    fn unfinished(&self, world: &World) -> Option<String> {
        if !self.is_enabled {
            return Some("capture is not enabled for sim.feed".into());
        }
        let has_entries = |node: &usize| world.machines[*node].outbox_bytes() > 0 && !world.machines[*node].is_wiped;
        (0..world.machines.len())
            .find(has_entries)
            .map(|node| format!("node {node} has changes that are not published"))
    }

    fn is_done(&self, _: &World) -> bool {
        self.is_restored
    }
}
