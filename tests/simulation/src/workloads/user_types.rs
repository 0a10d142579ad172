//! ALTER TYPE under load. Clients add fields to a type, write values with the new fields at once, and look them up by an index.
//! Each row is written once, and a lookup at QUORUM must find it if it was acknowledged.

use std::collections::BTreeMap;

use starling_assembly::client::ClientResponse;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Phase, World};

/// Maximum number of rows that are looked up in the end.
const FINAL_LOOKUPS: usize = 10;

/// A row. Its value has the key in the first and in the last field.
#[derive(Clone, Copy, Debug)]
struct Row {
    key: i64,
    fields: usize,
}

impl Row {
    fn value(self) -> String {
        let Row { key, fields } = self;
        if fields == 1 { format!("{{f0: {key}}}") } else { format!("{{f0: {key}, f{}: {key}}}", fields - 1) }
    }
}

enum Task {
    Altering,
    Writing(Row),
    Finding(Row),
}

#[derive(Default)]
pub(super) struct UserTypes {
    tasks: BTreeMap<usize, Task>,
    acknowledged: Vec<Row>,
    last_key: i64,
    /// The number of final lookups that have succeeded.
    checked: usize,
}

/// The number of fields that a node knows.
fn fields_at(world: &World, node: usize) -> Option<usize> {
    match world.view_of(node)?.schema().keyspaces.get("sim")?.types.get("address")? {
        CqlType::Udt { fields, .. } => Some(fields.len()),
        _ => None,
    }
}

impl UserTypes {
    pub fn drawn(random: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::<UserTypes>::default(), random.between(1, 2) as usize)
    }

    /// The next task for a coordinator that knows so many fields.
    fn draw(&mut self, world: &mut World, client: usize, fields: usize) -> Option<Task> {
        let row = match (world.phase, world.random.below(16)) {
            (Phase::Faults, 0) => return Some(Task::Altering),
            (Phase::Faults, 1..=10) => {
                self.last_key += 1;
                return Some(Task::Writing(Row { key: self.last_key, fields }));
            }
            (Phase::Faults, _) => self.acknowledged.iter().rev().nth(world.random.below(8) as usize),
            (Phase::Final, _) if world.is_first_client(client) && !self.is_done(world) => {
                self.acknowledged.get(world.random.below(self.acknowledged.len() as u64) as usize)
            }
            _ => None,
        };
        row.copied().filter(|row| row.fields <= fields).map(Task::Finding)
    }
}

impl Workload for UserTypes {
    fn feature(&self) -> Feature {
        Feature::UserTypes
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        vec![
            "CREATE TYPE IF NOT EXISTS sim.address (f0 bigint)".into(),
            "CREATE TABLE sim.places (k bigint PRIMARY KEY, a frozen<address>)".into(),
            "CREATE INDEX IF NOT EXISTS by_address ON sim.places (a)".into(),
        ]
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let node = world.pick_node(client).filter(|_| !world.skips_operation());
        let Some((node, fields)) = node.and_then(|node| Some((node, fields_at(world, node)?))) else {
            return world.idle(client);
        };
        let Some(task) = self.draw(world, client, fields) else { return world.idle(client) };
        let (operation, text) = match task {
            Task::Altering => {
                (ClientOperation::Administering, format!("ALTER TYPE sim.address ADD IF NOT EXISTS f{fields} bigint"))
            }
            Task::Writing(row) => (
                ClientOperation::Indexing,
                format!("INSERT INTO sim.places (k, a) VALUES ({}, {})", row.key, row.value()),
            ),
            Task::Finding(row) => {
                (ClientOperation::Indexing, format!("SELECT k FROM sim.places WHERE a = {}", row.value()))
            }
        };
        self.tasks.insert(client, task);
        world.send_statement(client, node, operation, clients::plain(&text));
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        let Some((task, response)) = self.tasks.remove(&client).zip(response) else { return };
        match (task, response) {
            (Task::Altering, _) => {}
            (_, ClientResponse::Error(error @ (CqlError::Invalid(_) | CqlError::Syntax(_)))) => {
                world.violation(format!("a valid statement on sim.places has got the error \"{error}\""));
            }
            (Task::Writing(row), _) => {
                self.acknowledged.extend((clients::write_outcome(response) == Outcome::Acknowledged).then_some(row));
            }
            (Task::Finding(row), _) => match clients::read_value(response) {
                Ok(Some(key)) if key == row.key => self.checked += usize::from(world.phase == Phase::Final),
                Ok(found) => world.violation(format!("the index by_address finds {found:?} for {}", row.value())),
                Err(_) => {}
            },
        }
    }

    /// Lets nodes learn of new fields late.
    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        let is_altering = self.tasks.values().any(|task| matches!(task, Task::Altering));
        match message.step {
            Step::Log if is_altering && world.phase == Phase::Faults && world.random.one_in(4) => {
                Treatment::Delay(world.random.below(300_000))
            }
            _ => Treatment::Deliver,
        }
    }

    fn is_done(&self, _: &World) -> bool {
        self.checked >= FINAL_LOOKUPS.min(self.acknowledged.len())
    }
}
