//! Runs each node's background work on its indexes, and checks its index entries against its table.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_storage::engine::EngineError;
use starling_storage::store::{IndexStep, StoreError, StoreStats};

use crate::machine::Machine;
use crate::world::{Phase, World};

/// The name of an index that a machine has not finished building.
pub fn unbuilt(machine: &Machine) -> Option<String> {
    let indexes = machine.life.as_ref()?.node.indexes();
    indexes.into_iter().find(|local| !local.status.is_built).map(|local| local.index.name.clone())
}

/// The first index that lacks entries for rows that it counts as indexed. Data that cannot be read is left to the oracles of
/// disk faults.
pub fn incomplete(machine: &Machine, now_s: i64) -> Option<String> {
    let life = machine.life.as_ref()?;
    life.node.indexes().into_iter().find_map(|local| {
        let name = &local.index.name;
        match life.store.check_index(local.table.table, local.index.id, now_s) {
            Ok(check) => (check.missing > 0).then(|| format!("the index {name} lacks entries: {check:?}")),
            Err(error) => {
                (!is_excused(machine, &error)).then(|| format!("the index {name} cannot be checked: {error}"))
            }
        }
    })
}

/// A counter of a machine's store. It counts since the machine's last start.
pub fn count(machine: &Machine, counter: fn(&StoreStats) -> &AtomicU64) -> u64 {
    machine.life.as_ref().map_or(0, |life| counter(life.store.stats()).load(Ordering::Relaxed))
}

fn is_excused(machine: &Machine, error: &StoreError) -> bool {
    machine.is_disk_faulty() || matches!(error, StoreError::Engine(EngineError::Corrupt(_)))
}

impl World {
    /// Does some steps of building and sweeping. Under load they are few, so that queries and writes come between them.
    pub(crate) fn maintain_indexes(&mut self, node: usize) {
        let steps = if self.phase == Phase::Faults { self.random.pick(&[1, 2, 16]) } else { 64 };
        let machine = &self.machines[node];
        let Some(life) = &machine.life else { return };
        let mut outcomes = (0..steps).map(|_| life.node.maintain_indexes(false));
        let last = outcomes.find(|outcome| matches!(outcome, Ok(IndexStep::Idle) | Err(_)));
        if let Some(error) = last.and_then(Result::err).filter(|error| !is_excused(machine, error)) {
            self.violation(format!("node {node} cannot maintain its indexes: {error}"));
        }
    }
}
