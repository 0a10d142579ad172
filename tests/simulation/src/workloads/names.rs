//! Rows that are written once at LOCAL_QUORUM, and are read once, much later, in the same datacenter. One node of each
//! datacenter misses the writes and their hints, and no read repairs it, so each row stays on a bare quorum while
//! ranges move.

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::LocalQuorum;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Phase, World};

/// Maximum number of rows that are read in the end.
const FINAL_READS: usize = 10;

/// A row, and the datacenter that uses it.
#[derive(Clone, Copy)]
struct Name {
    key: i64,
    datacenter: usize,
}

enum Task {
    Writing(Name),
    Reading(Name),
}

#[derive(Default)]
pub(super) struct Names {
    /// The place of the node that misses writes, within each datacenter.
    stale: usize,
    /// Whether that node is not repaired either, until the faults end.
    misses_repairs: bool,
    tasks: BTreeMap<usize, Task>,
    /// The rows that were acknowledged, and are not read yet.
    unread: Vec<Name>,
    last_key: i64,
    /// The number of final reads that have succeeded.
    checked: usize,
}

impl Names {
    pub fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        let stale = random.below((shape.nodes / shape.datacenters) as u64) as usize;
        (Box::new(Names { stale, misses_repairs: random.one_in(2), ..Names::default() }), 2)
    }

    fn draw(&mut self, world: &mut World, datacenter: usize) -> Option<Task> {
        if world.phase == Phase::Faults && !world.random.one_in(3) {
            self.last_key += 1;
            return Some(Task::Writing(Name { key: self.last_key, datacenter }));
        }
        let is_reading = world.phase == Phase::Faults || world.phase == Phase::Final && !self.is_done(world);
        let local: Vec<usize> = (0..self.unread.len()).filter(|at| self.unread[*at].datacenter == datacenter).collect();
        (is_reading && !local.is_empty()).then(|| Task::Reading(self.unread.swap_remove(world.random.pick(&local))))
    }
}

impl Workload for Names {
    fn feature(&self) -> Feature {
        Feature::LocalQuorums
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        vec!["CREATE TABLE sim.names (k bigint PRIMARY KEY)".into()]
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let Some(node) = world.pick_node(client).filter(|_| !world.skips_operation()) else {
            return world.idle(client);
        };
        let Some(task) = self.draw(world, node % world.shape.datacenters) else { return world.idle(client) };
        let text = match task {
            Task::Writing(name) => format!("INSERT INTO sim.names (k) VALUES ({})", name.key),
            Task::Reading(name) => format!("SELECT k FROM sim.names WHERE k = {}", name.key),
        };
        self.tasks.insert(client, task);
        let parameters = Parameters::new(LocalQuorum, BoundValues::NONE);
        world.send_statement(client, node, ClientOperation::Plain, ClientRequest::Query { text, parameters });
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        match self.tasks.remove(&client) {
            Some(Task::Writing(name)) if response.map(clients::write_outcome) == Some(Outcome::Acknowledged) => {
                self.unread.push(name)
            }
            Some(Task::Reading(name)) => match response.and_then(|response| clients::read_value(response).ok()) {
                Some(Some(_)) => self.checked += usize::from(world.phase == Phase::Final),
                Some(None) => {
                    world.violation(format!("a read at LOCAL_QUORUM misses the row {} of sim.names", name.key))
                }
                None => self.unread.push(name),
            },
            _ => {}
        }
    }

    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        // With fewer than three replicas, most writes would fail.
        let has_spare = world.shape.replicas >= 3 || world.shape.alters_replication;
        let is_stale = |node: usize| node / world.shape.datacenters == self.stale;
        let is_missed = match message.step {
            Step::Hint => is_stale(message.to),
            Step::Write => is_stale(message.to) && self.tasks.values().any(|task| matches!(task, Task::Writing(_))),
            _ => self.misses_repairs && message.is_comparison && (is_stale(message.to) || is_stale(message.from)),
        };
        if world.phase == Phase::Faults && has_spare && is_missed && !message.is_answer {
            Treatment::Drop
        } else {
            Treatment::Deliver
        }
    }

    fn is_done(&self, _: &World) -> bool {
        self.checked >= FINAL_READS || self.unread.is_empty() && self.tasks.is_empty()
    }
}
