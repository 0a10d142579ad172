//! Checks the transactions after a rollback. Each partition has a prefix of its conditional writes, and goes on from there, whatever
//! the node that starts late has in its checkpoint. Batches are whole, and counters count each update once at most.

use std::collections::{BTreeMap, BTreeSet};

use starling_ring::ConsistencyLevel;

use super::calls::Call;
use super::load::home_of;
use super::model::{Answer, Contents, Operation};
use super::reply::Reply;
use super::request::{Increment, Request, Work};
use super::{batches, counters, partitions, restores};
use crate::clients::Client;
use crate::features::Feature;
use crate::world::World;

/// How often a final read is tried.
const ATTEMPTS: usize = 50;
/// The value that is written after the rollback. The load writes positive values.
const NEW_VALUE: i64 = -1;

/// The expected data after a rollback.
pub(crate) struct RolledBack {
    /// The calls of the run before the rollback.
    history: Vec<Call>,
    /// When the snapshot was requested, in simulated microseconds.
    requested_us: u64,
    /// The first contents that were read of each partition.
    first: BTreeMap<i32, Contents>,
    /// The contents that each of those partitions may have now.
    possible: BTreeMap<i32, Vec<Contents>>,
}

impl RolledBack {
    /// Begins a new record of calls. Updates of counters and batches that had not ended before the snapshot get unknown outcomes.
    pub fn new(world: &mut World, requested_us: u64) -> Self {
        let history = std::mem::take(&mut world.transactions.calls);
        let is_kept =
            |call: &&Call| matches!(call.request.work, Work::Count(_) | Work::Batch(..) | Work::DeletePart(..));
        world.transactions.calls = history.iter().filter(is_kept).cloned().collect();
        let attempts = world.transactions.calls.iter_mut().flat_map(|call| &mut call.attempts);
        for (at_us, reply) in attempts.filter_map(|attempt| attempt.end.as_mut()) {
            if *at_us >= requested_us && !reply.is_refusal() {
                *reply = Reply::Lost;
            }
        }
        RolledBack { history, requested_us, first: BTreeMap::new(), possible: BTreeMap::new() }
    }

    /// Reads and changes each partition, and updates each counter, while a node is still down. These requests may fail.
    pub fn use_early(&mut self, world: &mut World) {
        for key in self.keys() {
            let Some(contents) = read(world, on_partition(world, key, Operation::Read)) else { continue };
            let write = Operation::Swap(0, contents.value(0), NEW_VALUE);
            let mut changed = contents.clone();
            changed.apply(&write);
            let possible = match ask(world, on_partition(world, key, write)) {
                Some(Reply::Answer(Answer::Applied)) => vec![changed],
                Some(Reply::Answer(other)) => {
                    return world
                        .violation(format!("after the rollback, partition {key} has {contents:?}, then {other:?}"));
                }
                _ => vec![contents.clone(), changed],
            };
            self.first.insert(key, contents);
            self.possible.insert(key, possible);
        }
        let mut next_numbers: BTreeMap<i32, u32> = BTreeMap::new();
        for call in &self.history {
            let Work::Count(increments) = &call.request.work else { continue };
            for Increment { key, number } in increments {
                let next = next_numbers.entry(*key).or_default();
                *next = (number + 1).max(*next);
            }
        }
        for (key, number) in next_numbers {
            ask(world, Request::new(Work::Count(vec![Increment { key, number }])));
        }
    }

    /// Checks everything, once the cluster has recovered.
    pub fn check(mut self, world: &mut World) {
        let problem = self.partition_problem(world).or_else(|| other_problem(world));
        if let Some(problem) = problem.filter(|_| !world.has_failed()) {
            world.violation(format!("after the rollback, {problem}"));
        }
        world.transactions.calls = self.history;
    }

    fn partition_problem(&mut self, world: &mut World) -> Option<String> {
        for key in self.keys() {
            // The snapshot may have left the partition's datacenter without replicas.
            let serial = Request::new(Work::Partition(key, Operation::Read));
            let Some(contents) = (0..ATTEMPTS).find_map(|_| read(world, serial.clone())) else {
                return Some(format!("partition {key} cannot be read"));
            };
            if let Some(possible) = self.possible.get(&key).filter(|possible| !possible.contains(&contents)) {
                return Some(format!("partition {key} has {contents:?}, expected one of {possible:?}"));
            }
            self.first.entry(key).or_insert(contents);
        }
        let read = |key| Some(restores::snapshot_read(self.requested_us, self.first.get(&key)?.clone()));
        partitions::problem_after_rollback(&self.history, read)
    }

    fn keys(&self) -> BTreeSet<i32> {
        let key_of = |call: &Call| if let Work::Partition(key, _) = call.request.work { Some(key) } else { None };
        self.history.iter().filter_map(key_of).collect()
    }
}

/// Reads all counters and batches, and checks them as at the end of a run.
fn other_problem(world: &mut World) -> Option<String> {
    let first_final = world.transactions.calls.len();
    world.queue_final_reads(false);
    world.transactions.retries.clear();
    for Call { request, .. } in world.transactions.calls.split_off(first_final) {
        let is_answered = |_| ask(world, request.clone()).is_some_and(|reply| reply.is_success());
        // The table of counters may be younger than the snapshot.
        if !(0..ATTEMPTS).any(is_answered) && is_possible(world, &request) {
            return Some(format!("{request:?} does not succeed"));
        }
    }
    let calls = &world.transactions.calls;
    counters::problem(calls, first_final).or_else(|| batches::problem(calls, first_final))
}

fn on_partition(world: &World, key: i32, operation: Operation) -> Request {
    let is_read = operation == Operation::Read;
    let request = Request::new(Work::Partition(key, operation));
    match home_of(&world.shape, key) {
        Some(_) if is_read => request.at(ConsistencyLevel::LocalSerial),
        Some(_) => Request { serial_level: ConsistencyLevel::LocalSerial, ..request },
        None => request,
    }
}

fn read(world: &mut World, request: Request) -> Option<Contents> {
    if let Reply::Answer(Answer::Contents(contents)) = ask(world, request)? { Some(contents) } else { None }
}

/// Whether the table of a request exists.
fn is_possible(world: &World, request: &Request) -> bool {
    let has_counters = || {
        let metadata = world.newest_metadata()?;
        Some(metadata.schema.keyspaces.get("sim")?.tables.contains_key("counters"))
    };
    !matches!(request.work, Work::Count(_) | Work::ReadCounters(_)) || has_counters() == Some(true)
}

/// Sends a request to a random coordinator, and waits for the reply. `None` if it could not be sent.
fn ask(world: &mut World, request: Request) -> Option<Reply> {
    let home = if let Work::Partition(key, _) = request.work { home_of(&world.shape, key) } else { None };
    let fits = |node: &usize| world.is_open(*node) && home.is_none_or(|home| *node % world.shape.datacenters == home);
    let nodes: Vec<usize> = (0..world.machines.len()).filter(fits).collect();
    let workload = world.workloads.iter().position(|running| running.feature == Feature::Transactions)?;
    if nodes.is_empty() || !is_possible(world, &request) {
        return None;
    }
    let (node, call) = (world.random.pick(&nodes), world.transactions.add(request));
    world.clients.push(Client { is_scripted: true, workload, ..Client::new(&mut world.random) });
    world.attempt(world.clients.len() - 1, node, call);
    while world.transactions.calls[call].attempts[0].end.is_none() && !world.has_failed() && world.step() {}
    world.transactions.retries.clear();
    world.transactions.calls[call].attempts[0].end.clone().map(|(_, reply)| reply)
}
