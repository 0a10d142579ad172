//! Three promises of repair and of moving ranges. Later sessions and third replicas hide many faults from the check of convergence.
//!
//! - If a node reports that it was in sync with a peer at some time, then each of them has what the other had stored by that time.
//! - An acknowledged write is on the replicas of its token in the end, however the ranges have moved.
//! - A deleted row stays deleted, whichever members were away, and however `gc_grace_seconds` has changed.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_storage::model::TableRef;

use super::RepairTrouble;
use super::statements::Promise;
use crate::oracle::hints::Disk;
use crate::oracle::whole_partition;
use crate::world::{Phase, World};

pub(super) struct Oracle {
    trouble: RepairTrouble,
    /// For each machine, a time after each of its stored writes, in microseconds.
    stored_at_us: BTreeMap<usize, Vec<u64>>,
    /// For a table and two machines: how many of the first machine's writes were found on the second machine.
    checked: BTreeMap<(TableRef, usize, usize), usize>,
    /// The promises of all acknowledged statements.
    pub promises: Vec<Promise>,
    pub has_checked_rows: bool,
}

impl Oracle {
    pub fn new(trouble: RepairTrouble) -> Self {
        let (stored_at_us, checked, promises) = Default::default();
        Oracle { trouble, stored_at_us, checked, promises, has_checked_rows: false }
    }

    pub fn note_writes(&mut self, world: &World, node: usize) {
        self.stored_at_us.entry(node).or_default().resize(world.machines[node].applied.len(), world.now());
    }

    pub fn check(&mut self, world: &mut World) {
        let is_final = world.phase == Phase::Final && !std::mem::replace(&mut self.has_checked_rows, true);
        if self.trouble.destroys_rows() || world.machines.iter().any(|machine| machine.was_damaged) {
            return;
        }
        // A replica deletes the ranges that it gives away, and purges deleted rows.
        let drops_writes =
            world.shape.changes_members || self.trouble == RepairTrouble::Aborts || self.trouble.deletes_rows();
        let false_report = if drops_writes { None } else { self.false_report(world) };
        let lost_row = if is_final && !world.shape.loses_single_copies() { self.lost_row(world) } else { None };
        false_report.into_iter().chain(lost_row).for_each(|problem| world.violation(problem));
    }

    fn false_report(&mut self, world: &World) -> Option<String> {
        let running =
            world.machines.iter().enumerate().filter_map(|(node, machine)| Some((node, machine.life.as_ref()?)));
        running.into_iter().find_map(|(node, life)| {
            life.node.anti_entropy.status().pairs.into_iter().find_map(|(pair, status)| {
                let (peer, at_us) = (*world.by_host.get(&pair.peer)?, status.level_us?);
                let missing = [(node, peer), (peer, node)]
                    .into_iter()
                    .find_map(|machines| self.missing(world, pair.table, machines, at_us))?;
                Some(format!("node {node} reports that it was in sync with node {peer} at {at_us} us, but {missing}"))
            })
        })
    }

    /// The first write that the machine `from` had at a time, and that the machine `to` lacks although it is a replica.
    fn missing(&mut self, world: &World, table: TableRef, (from, to): (usize, usize), at_us: u64) -> Option<String> {
        world.view_of(to)?;
        let count = self.stored_at_us.get(&from)?.partition_point(|stored_us| *stored_us < at_us);
        let (checked, mut disk) = (self.checked.entry((table, from, to)).or_default(), Disk::of(&world.machines[to]));
        let unchecked = world.machines[from].applied.get(*checked..count)?;
        *checked = count;
        let write = unchecked.iter().find(|write| write.table == table && disk.lacks(write))?;
        Some(format!("node {to} lacks what node {from} had: {write:?}"))
    }

    fn lost_row(&self, world: &World) -> Option<String> {
        let view = (0..world.machines.len())
            .filter_map(|node| world.view_of(node))
            .max_by_key(|view| view.metadata.position)?;
        self.promises.iter().find_map(|promise| {
            let (number, key, is_stored) = match *promise {
                Promise::Stored { table, key } => (table, key, true),
                Promise::Deleted { key } => (0, key, false),
                Promise::FirstWrite { .. } | Promise::Nothing => return None,
            };
            let table = view.metadata.schema.table("sim", &format!("missed_{number}"))?.table;
            let key_bytes = Bytes::copy_from_slice(&key.to_be_bytes());
            let replica = *view.placement("sim")?.replicas(starling_ring::Token::from_key(&key_bytes)).first()?;
            let node = *world.by_host.get(&view.topology().member(replica)?.host_id)?;
            let held = world.machines[node].read(&whole_partition(table, true, key_bytes))?.ok()?;
            let has_row = held.partitions.iter().any(|held| held.deletion.is_none() && !held.rows.is_empty());
            let problem = if is_stored { "lacks the acknowledged row" } else { "lacks the deletion of the row" };
            (has_row != is_stored).then(|| format!("node {node} {problem} {key} of missed_{number}"))
        })
    }
}
