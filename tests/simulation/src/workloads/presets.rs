//! The workloads that also have a scenario of their own. Their clients and oracles are in `load`, `wide`, `transactions` and `indexes`.

use starling_assembly::client::ClientResponse;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{self, Envelope, Treatment};
use crate::world::World;
use crate::{indexes, wide};

/// Registers, lists, read-your-writes, TRUNCATE and changes of tables.
pub(crate) struct RegisterLoad;

impl RegisterLoad {
    pub(super) fn drawn(random: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::new(RegisterLoad), random.between(1, 4) as usize)
    }
}

impl Workload for RegisterLoad {
    fn feature(&self) -> Feature {
        Feature::Registers
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        clients::TABLES.map(str::to_owned).into()
    }

    fn step(&mut self, world: &mut World, client: usize) {
        world.register_step(client);
    }

    fn answered(
        &mut self,
        world: &mut World,
        client: usize,
        operation: ClientOperation,
        response: Option<&ClientResponse>,
    ) {
        world.register_answered(client, operation, response);
    }

    fn is_done(&self, world: &World) -> bool {
        world.registers_are_read()
    }
}

/// Wide partitions, each of which one client checks against a model.
pub(crate) struct WideLoad;

impl WideLoad {
    pub(super) fn drawn(random: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::new(WideLoad), random.between(1, 2) as usize)
    }
}

impl Workload for WideLoad {
    fn feature(&self) -> Feature {
        Feature::WidePartitions
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        // Clocks that are ahead shorten the grace.
        let gc_grace_s = i64::from(clients::GC_GRACE_S) + shape.clock_lead_s();
        wide::SETUP.iter().map(|table| format!("{table} AND gc_grace_seconds = {gc_grace_s}")).collect()
    }

    fn step(&mut self, world: &mut World, client: usize) {
        world.model_step(client);
    }

    fn answered(
        &mut self,
        world: &mut World,
        client: usize,
        operation: ClientOperation,
        response: Option<&ClientResponse>,
    ) {
        world.register_answered(client, operation, response);
    }

    fn is_done(&self, world: &World) -> bool {
        world.model_clients_are_done()
    }
}

/// Conditional writes, serial reads, counters and logged batches.
pub(crate) struct TransactionLoad;

impl TransactionLoad {
    pub(super) fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        let profile = transactions::Profile::mixed(random, shape);
        let clients = shape.transactions.insert(profile).clients;
        (Box::new(TransactionLoad), clients)
    }
}

impl Workload for TransactionLoad {
    fn feature(&self) -> Feature {
        Feature::Transactions
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        shape.transactions.iter().flat_map(|profile| profile.setup(shape)).collect()
    }

    fn step(&mut self, world: &mut World, client: usize) {
        world.transaction_step(client);
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.transaction_answered(client, response);
    }

    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        world.treat_for_transactions(message)
    }

    fn unfinished(&self, world: &World) -> Option<String> {
        world.unfinished_transactions()
    }

    fn is_done(&self, world: &World) -> bool {
        world.transactions_are_done()
    }
}

/// Queries by index and vector searches, while indexes are created and dropped.
pub(crate) struct IndexLoad;

impl IndexLoad {
    pub(super) fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        let profile = indexes::Profile::mixed(random, shape);
        let clients = shape.indexes.insert(profile).clients;
        (Box::new(IndexLoad), clients)
    }
}

impl Workload for IndexLoad {
    fn feature(&self) -> Feature {
        Feature::Indexes
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        shape.indexes.iter().flat_map(indexes::Profile::setup).collect()
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        world.index_step(client);
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.index_answered(client, response);
    }

    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        world.treat_for_indexes(message)
    }

    fn is_done(&self, world: &World) -> bool {
        world.indexes.as_ref().is_some_and(indexes::Indexes::is_done)
    }
}
