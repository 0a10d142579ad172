//! Plain and conditional writes on the same rows. Plain writes set the column `paid` of an order, and often reach only one
//! replica. Serial reads, reads at QUORUM and the conditions of conditional writes all read that column, and none may go back.

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::{self, One, Quorum, Serial};

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::{Outcome, Registers};
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Phase, World};

/// The number of orders.
const KEYS: i32 = 3;

#[derive(Clone, Copy)]
enum Task {
    /// A plain write whose timestamp is its value.
    Paying { timestamp: i64, level: ConsistencyLevel },
    /// A read that must return at least `floor`.
    Reading { floor: i64 },
    /// A conditional write that expects `paid` to be `expected`.
    Shipping { floor: i64, expected: i64 },
}

#[derive(Default)]
pub(super) struct Orders {
    paid: Registers,
    /// The key and the task of each client's request.
    tasks: BTreeMap<usize, (i32, Task)>,
    /// The last value that was written to each order.
    latest: BTreeMap<i32, i64>,
    /// The number of orders that have had their final read.
    checked: i32,
}

impl Orders {
    pub fn drawn(random: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::<Orders>::default(), random.between(1, 3) as usize)
    }

    fn draw(&mut self, world: &mut World, key: i32) -> (Task, String, ConsistencyLevel) {
        let (floor, select) = (self.paid.floor(key), format!("SELECT paid FROM sim.orders WHERE k = {key}"));
        match (world.phase, world.random.below(8), self.latest.get(&key).copied()) {
            (Phase::Faults, 0 | 1, _) => {
                let (timestamp, level) = (world.next_timestamp(), world.random.pick(&[One, One, Quorum]));
                self.paid.write_begins(key, timestamp, false);
                self.latest.insert(key, timestamp);
                let text =
                    format!("UPDATE sim.orders USING TIMESTAMP {timestamp} SET paid = {timestamp} WHERE k = {key}");
                (Task::Paying { timestamp, level }, text, level)
            }
            (Phase::Faults, 2, Some(expected)) => {
                let text = format!("UPDATE sim.orders SET shipped = {expected} WHERE k = {key} IF paid = {expected}");
                (Task::Shipping { floor, expected }, text, Quorum)
            }
            (_, 3, _) => (Task::Reading { floor }, select, Quorum),
            _ => (Task::Reading { floor }, select, Serial),
        }
    }
}

/// The value of `paid` that the result of a conditional write shows; `None` for an error.
fn paid_in(response: &ClientResponse, expected: i64) -> Option<Option<i64>> {
    let ClientResponse::Rows { page, .. } = response else { return None };
    if page.cells.first()?.as_deref() == Some(&[1]) {
        return Some(Some(expected));
    }
    Some(page.cells.get(1).and_then(|cell| Some(i64::from_be_bytes(cell.as_deref()?.try_into().ok()?))))
}

impl Workload for Orders {
    fn feature(&self) -> Feature {
        Feature::PlainAndConditional
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        vec!["CREATE TABLE sim.orders (k int PRIMARY KEY, paid bigint, shipped bigint)".into()]
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let key = match world.phase {
            Phase::Faults => Some(world.random.below(KEYS as u64) as i32),
            Phase::Final if world.is_first_client(client) && self.checked < KEYS => Some(self.checked),
            _ => None,
        };
        let Some((key, node)) = key.zip(world.pick_node(client)).filter(|_| !world.skips_operation()) else {
            return world.idle(client);
        };
        let (task, text, level) = self.draw(world, key);
        self.tasks.insert(client, (key, task));
        let parameters = Parameters::new(level, BoundValues::NONE);
        world.send_statement(client, node, ClientOperation::Transacting, ClientRequest::Query { text, parameters });
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        let Some(((key, task), response)) = self.tasks.remove(&client).zip(response) else { return };
        let (floor, value) = match task {
            Task::Paying { timestamp, level } => {
                // A read at a quorum may miss a write at ONE.
                let outcome = clients::write_outcome(response);
                let is_weak = level == One && outcome == Outcome::Acknowledged;
                self.paid.write_ends(key, timestamp, if is_weak { Outcome::Unknown } else { outcome });
                return;
            }
            Task::Reading { floor } => (floor, clients::read_value(response).ok()),
            Task::Shipping { floor, expected } => (floor, paid_in(response, expected)),
        };
        let Some(value) = value else { return };
        self.checked += i32::from(world.phase == Phase::Final);
        if let Some(problem) = self.paid.read_ends(key, floor, value, true) {
            world.violation(format!("sim.orders, {problem}"));
        }
    }

    /// Loses half of the messages of writes at ONE.
    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        let is_weak = |(client, (_, task)): (&usize, &(i32, Task))| {
            world.clients[*client].node == message.from && matches!(task, Task::Paying { level: One, .. })
        };
        let may_be_lost = world.phase == Phase::Faults && message.step == Step::Write && !message.is_answer;
        if may_be_lost && self.tasks.iter().any(is_weak) && world.random.one_in(2) {
            Treatment::Drop
        } else {
            Treatment::Deliver
        }
    }

    fn is_done(&self, _: &World) -> bool {
        self.checked >= KEYS
    }
}
