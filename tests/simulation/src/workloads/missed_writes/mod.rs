//! Replicas miss many writes, and only repair can bring them: nothing reads, no row is written more than twice, and only one trouble has hints.
//!
//! Each seed adds one [`RepairTrouble`]. The replicas have to converge, and the [`oracle`] checks each report that two replicas are in sync.

mod oracle;
mod statements;
mod trouble;

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse};
use starling_ring::ConsistencyLevel;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Event, Phase, World};
use oracle::Oracle;
use statements::{Promise, Statements};
pub use trouble::RepairTrouble;
use trouble::Troublemaker;

pub(crate) struct MissedWrites {
    trouble: Troublemaker,
    oracle: Oracle,
    statements: Statements,
    /// For each client, the [`Promise`] of its statement in flight.
    in_flight: BTreeMap<usize, Promise>,
}

impl MissedWrites {
    pub fn drawn(seed: u64, random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        let trouble = Troublemaker::drawn(RepairTrouble::of(seed), random, shape);
        let (oracle, statements) = (Oracle::new(trouble.kind), Statements::new(trouble.kind));
        (Box::new(MissedWrites { trouble, oracle, statements, in_flight: BTreeMap::new() }), 2)
    }
}

impl Workload for MissedWrites {
    fn feature(&self) -> Feature {
        Feature::Registers
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        self.statements.setup()
    }

    fn step(&mut self, world: &mut World, client: usize) {
        if world.phase != Phase::Faults {
            self.oracle.promises.extend(self.statements.finish());
        }
        self.oracle.check(world);
        let node = world.pick_node(client).filter(|_| world.phase == Phase::Faults && !world.skips_operation());
        let Some(node) = node else { return world.idle(client) };
        if let Some(life) = world.machines[node].life.as_ref().filter(|_| self.statements.count % 40 == 39) {
            life.node.anti_entropy.compare_now(|_| true);
        }
        let now_us = world.now();
        let (statement, promise) = self.statements.next(&mut world.random, now_us);
        let mut request = clients::plain(&statement);
        if let ClientRequest::Query { parameters, .. } = &mut request {
            parameters.consistency = ConsistencyLevel::One;
        }
        self.in_flight.insert(client, promise);
        world.send_statement(client, node, ClientOperation::Plain, request);
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        let is_acknowledged = response.is_some_and(|response| !matches!(response, ClientResponse::Error(_)));
        if let Some(promise) = self.in_flight.remove(&client).filter(|_| is_acknowledged) {
            self.statements.on_acknowledged(promise, world.now());
            self.oracle.promises.push(promise);
        }
        let pause_us = world.random.below(100_000);
        world.after(pause_us, Event::ClientStep { client });
        if world.phase == Phase::Faults {
            self.trouble.strike(world);
        }
    }

    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        self.oracle.note_writes(world, message.from);
        self.trouble.verify_after_faults(world);
        match message.step {
            _ if world.phase != Phase::Faults => Treatment::Deliver,
            Step::Write if !message.is_answer && world.random.one_in(4) => Treatment::Drop,
            _ => self.trouble.treat(world, message),
        }
    }

    fn is_done(&self, _: &World) -> bool {
        self.oracle.has_checked_rows
    }
}
