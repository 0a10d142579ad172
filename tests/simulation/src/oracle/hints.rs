//! After the faults every replica has the writes that were hinted for it. Its disk is checked before any client reads, as reads
//! would repair it.

use std::collections::HashMap;

use bytes::Bytes;
use starling_repair::reconcile;
use starling_ring::HostId;
use starling_storage::model::{Mutation, Partition, ReadResult, TableRef};

use super::whole_partition;
use crate::clients::GC_GRACE_S;
use crate::machine::Machine;
use crate::moved_ranges::MovedRanges;

/// The first hints for live members that are not delivered yet.
pub fn undelivered(machines: &[Machine], by_host: &HashMap<HostId, usize>) -> Option<String> {
    machines.iter().enumerate().find_map(|(number, machine)| {
        let pending = machine.life.as_ref()?.node.handoff.pending();
        let open = pending.iter().find(|pending| by_host.contains_key(&pending.target))?;
        Some(format!("node {number} still keeps {} hints for {}", open.summary.count, open.target))
    })
}

/// The first hint that was on disk and whose replica lacks the write.
pub fn missing(machines: &[Machine], by_host: &HashMap<HostId, usize>, moved_ranges: &MovedRanges) -> Option<String> {
    // Hints on a lost disk are lost. A node that leaves gives them to the other replicas if the right one is down.
    let holders = machines.iter().filter(|machine| !machine.is_wiped && !machine.has_left);
    let mut disks: HashMap<usize, Disk<'_>> = HashMap::new();
    let kept = || holders.clone().flat_map(|machine| &machine.kept_hints);
    kept().find_map(|(hint, position)| {
        let target = *by_host.get(&hint.target)?;
        let mutation = Mutation::decode(&hint.mutation).ok();
        let view = machines[target].life.as_ref().and_then(|life| life.node.cluster_state());
        let table = view.as_ref().zip(mutation.as_ref()).and_then(|(view, mutation)| view.table(mutation.table.id));
        if table.is_some_and(|table| moved_ranges.has_begun_since(target, &table.keyspace, hint.token, *position)) {
            return None;
        }
        let disk = disks.entry(target).or_insert_with(|| Disk::of(&machines[target]));
        // A periodic commit log can lose a delivered hint. A resync brings it back only if the other replicas have the write by then.
        // If they have missed it too, repair has to, and the check of convergence covers that.
        let is_left_to_repair = || {
            let is_missed_by_other =
                kept().any(|(other, _)| other.target != hint.target && other.mutation == hint.mutation);
            machines[target].is_periodic && machines[target].lives > 1 && is_missed_by_other
        };
        (mutation.as_ref().is_none_or(|mutation| disk.lacks(mutation)) && !is_left_to_repair())
            .then(|| format!("node {target} lacks what was kept for it since {} ms: {mutation:?}", hint.created_ms))
    })
}

/// What a machine has on disk, each partition read once.
pub struct Disk<'a> {
    machine: &'a Machine,
    partitions: HashMap<(TableRef, Bytes), Option<ReadResult>>,
}

impl<'a> Disk<'a> {
    pub fn of(machine: &'a Machine) -> Self {
        Disk { machine, partitions: HashMap::new() }
    }

    /// Whether a replica lacks a write.
    pub fn lacks(&mut self, mutation: &Mutation) -> bool {
        let Some(view) = self.machine.life.as_ref().and_then(|life| life.node.cluster_state()) else { return false };
        // The table may have been dropped or truncated meanwhile.
        let table = view.table(mutation.table.id).filter(|table| table.table == mutation.table);
        let Some(table) = table else { return false };
        // The write may have expired before its replica was back. The sweep may have removed an entry of a
        // materialized view, and the oracle of views checks the entries that must stay.
        if table.options.gc_grace_s <= 2 * GC_GRACE_S || table.base.is_some() {
            return false;
        }
        let token = mutation.partition.token;
        let replicas = view.placement(&table.keyspace).map(|placement| placement.replicas(token)).unwrap_or_default();
        if !replicas.contains(&view.local_index) {
            return false;
        }
        !self.holds(table.has_clustering(), mutation)
    }

    /// Whether a write is there, or what has replaced it. Also if it cannot be read.
    pub fn holds(&mut self, has_clustering: bool, mutation: &Mutation) -> bool {
        let (machine, key) = (self.machine, &mutation.partition.key);
        let command = whole_partition(mutation.table, has_clustering, key.clone());
        let held = self.partitions.entry((mutation.table, key.clone()));
        let Some(held) = held.or_insert_with(|| machine.read(&command)?.ok()) else { return true };
        let missed = ReadResult { partitions: vec![mutation.partition.clone()], ..ReadResult::default() };
        let partitions = held.partitions.iter().map(|held| rows_of(held, &mutation.partition)).collect();
        let reconciled =
            reconcile(&command, vec![(0, ReadResult { partitions, ..ReadResult::default() }), (1, missed)]);
        !reconciled.diffs.iter().any(|(replica, _)| *replica == 0)
    }
}

/// A copy of a partition with only the rows that a write names. Comparing all rows for each write would take quadratic time.
fn rows_of(held: &Partition, written: &Partition) -> Partition {
    let places = written.rows.iter().filter_map(|(key, _)| held.rows.binary_search_by(|row| row.0.cmp(key)).ok());
    Partition {
        rows: places.map(|place| held.rows[place].clone()).collect(),
        static_row: held.static_row.clone(),
        deletion: held.deletion,
        range_tombstones: held.range_tombstones.clone(),
        ..Partition::empty(held.token, held.key.clone())
    }
}
