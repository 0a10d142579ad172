//! A table with materialized views. The first client is the [`checker`], and the other clients send [`writes`].

mod checker;
mod writes;

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse};
use starling_cql_lite::protocol::error::CqlError;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Event, Phase, World};
use checker::Checker;
use writes::{Key, Writer};

/// The views, with their primary keys. The last view is created and dropped again and again.
const VIEWS: [(&str, &str); 3] = [
    ("by_k", "k IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (k, p, c)"),
    ("by_c", "p IS NOT NULL AND c > 0 PRIMARY KEY (c, p)"),
    (
        "by_p",
        "k IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (p, k, c) WITH CLUSTERING ORDER BY (k DESC, c ASC)",
    ),
];
/// The number of views that are never dropped.
const LASTING: usize = 2;

/// The request of a writing client.
enum Task {
    Writing(Vec<Key>),
    Creating(usize),
    Dropping,
    Truncating,
}

pub(super) struct Views {
    /// Whether each lasting view exists for certain.
    is_created: [bool; LASTING],
    writer: Writer,
    checker: Checker,
    tasks: BTreeMap<usize, Task>,
    /// Of 1,000 messages with a write, so many are lost, and so many are late.
    losses: u64,
}

fn create(view: usize) -> String {
    let (name, rest) = VIEWS[view];
    format!("CREATE MATERIALIZED VIEW IF NOT EXISTS sim.{name} AS SELECT * FROM sim.people WHERE {rest}")
}

impl Views {
    pub fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        let views = Views {
            is_created: [(); LASTING].map(|()| random.one_in(2)),
            writer: Writer::new(random),
            checker: Checker::new(shape.clock_lead_s()),
            tasks: BTreeMap::new(),
            losses: random.pick(&[0, 30, 120]),
        };
        (Box::new(views), random.between(3, 4) as usize)
    }

    fn draw(&mut self, world: &mut World) -> Option<(Task, String)> {
        let missing = self.is_created.iter().position(|is_created| !is_created);
        if let Some(view) = missing.filter(|_| world.phase == Phase::Healing || world.random.one_in(25)) {
            return Some((Task::Creating(view), create(view)));
        }
        if world.phase != Phase::Faults || world.skips_operation() {
            return None;
        }
        Some(match world.random.below(600) {
            0 => {
                self.checker.truncation_begins();
                (Task::Truncating, "TRUNCATE sim.people".into())
            }
            1..=6 => (Task::Creating(LASTING), create(LASTING)),
            7..=9 => (Task::Dropping, format!("DROP MATERIALIZED VIEW IF EXISTS sim.{}", VIEWS[LASTING].0)),
            _ => {
                let (rows, text) = self.writer.draw(world);
                self.checker.write_begins(&rows);
                (Task::Writing(rows), text)
            }
        })
    }

    fn write_answered(&mut self, world: &mut World, client: usize, response: Option<&ClientResponse>) {
        let outcome = match response {
            None | Some(ClientResponse::Error(CqlError::CasWriteUnknown { .. } | CqlError::Truncate(_))) => {
                Outcome::Unknown
            }
            Some(response) => clients::write_outcome(response),
        };
        match self.tasks.remove(&client) {
            Some(Task::Writing(rows)) if outcome != Outcome::Unknown => self.checker.write_ends(&rows, world.now()),
            Some(Task::Creating(view @ ..LASTING)) => self.is_created[view] |= outcome == Outcome::Acknowledged,
            Some(Task::Truncating) if outcome != Outcome::Unknown => {
                world.note_if(outcome, Feature::Truncate);
                self.checker.truncation_ends(world.now());
            }
            _ => {}
        }
    }
}

impl Workload for Views {
    fn feature(&self) -> Feature {
        Feature::Views
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        let purges = shape.mix.as_ref().is_some_and(|mix| mix.purges);
        let gc_grace_s = if purges { i64::from(clients::GC_GRACE_S) } else { 864_000 } + shape.clock_lead_s();
        let table = format!(
            "CREATE TABLE sim.people (p int, c int, k int, v bigint, PRIMARY KEY (p, c)) WITH gc_grace_seconds = {gc_grace_s}"
        );
        std::iter::once(table).chain((0..LASTING).filter(|view| self.is_created[*view]).map(create)).collect()
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let Some(node) = world.pick_node(client) else { return world.idle(client) };
        if world.is_first_client(client) {
            let is_reading = matches!(world.phase, Phase::Faults | Phase::Final) && !self.checker.is_done();
            let Some(request): Option<ClientRequest> = is_reading.then(|| self.checker.next_request(world)) else {
                return world.idle(client);
            };
            return world.send_statement(client, node, ClientOperation::Plain, request);
        }
        let Some((task, text)) =
            matches!(world.phase, Phase::Faults | Phase::Healing).then(|| self.draw(world)).flatten()
        else {
            return world.idle(client);
        };
        let operation =
            if matches!(task, Task::Writing(_)) { ClientOperation::Plain } else { ClientOperation::Administering };
        self.tasks.insert(client, task);
        world.send_statement(client, node, operation, clients::plain(&text));
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        if !world.is_first_client(client) {
            world.think(client);
            return self.write_answered(world, client, response);
        }
        match self.checker.on_response(world, response) {
            Ok(true) => world.after(0, Event::ClientStep { client }),
            Ok(false) => world.after(50_000, Event::ClientStep { client }),
            Err(problem) => world.violation(format!("sim.people: {problem}")),
        }
    }

    /// Loses and delays single writes, so that an entry and its row often get different fates.
    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        let is_own = || self.tasks.keys().any(|client| world.clients[*client].node == message.from);
        match message.step {
            _ if world.phase != Phase::Faults || message.is_answer || !is_own() => Treatment::Deliver,
            Step::Write if world.random.per_mille(self.losses) => Treatment::Drop,
            Step::Write if world.random.per_mille(self.losses) => Treatment::Delay(world.random.below(5_000_000)),
            Step::Log if world.random.per_mille(self.losses) => Treatment::Delay(world.random.below(1_000_000)),
            _ => Treatment::Deliver,
        }
    }

    fn unfinished(&self, world: &World) -> Option<String> {
        if self.is_created.contains(&false) {
            return Some("a view of sim.people is not created".into());
        }
        let metadata = world.newest_metadata()?;
        let unbuilt = metadata.schema.tables().flat_map(|table| &table.views).find(|view| !view.build.is_complete());
        // A build needs all replicas.
        let is_whole = metadata
            .members
            .iter()
            .all(|member| world.machines.iter().any(|machine| machine.host_id == member.host_id && !machine.is_wiped));
        unbuilt.filter(|_| is_whole).map(|view| format!("the view {} is not built: {:?}", view.name, view.build))
    }

    fn is_done(&self, _: &World) -> bool {
        self.checker.is_done()
    }
}
