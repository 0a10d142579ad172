//! Takes snapshots while faults are injected and ranges move. Together, the nodes' checkpoints must contain every write
//! that was acknowledged or read before the snapshot was requested. They must contain no write that started after the
//! snapshot was complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_assembly::CheckpointProgress;
use starling_assembly::restore::TableReader;
use starling_catalog::schema::Table;
use starling_cluster::snapshots::NewSnapshot;
use starling_cluster::{ChangeRequest, LogPosition, Metadata};
use starling_storage::engine::EngineError;
use starling_storage::model::Partition;
use starling_storage::store::{Store, StoreError};

use crate::features::Feature;
use crate::oracle::snapshots::{self, Held};
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Event, Phase, World};

/// Interval between checks whether all nodes have their checkpoints, in microseconds.
const POLL_INTERVAL_US: u64 = 50_000;
/// A node learns of a snapshot up to so many microseconds late.
const LATE_US_MAX: u64 = 3_000_000;
/// The registers have the default `gc_grace_seconds`.
const REGISTERS_GC_GRACE_S: i64 = 864_000;

/// Progress of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotRun {
    /// Requested at `node`. `life` counts that node's starts, so that a restart is noticed. `floors` holds, for each key, the
    /// oldest timestamp that the snapshot may have: the newest write that was acknowledged or read before the request.
    Requested { node: usize, life: u32, floors: BTreeMap<i32, i64>, outcome: Arc<Mutex<Option<Option<LogPosition>>>> },
    /// Complete: these machines have their checkpoints. Later writes have timestamps after `last_timestamp`.
    Taken { machines: Vec<usize>, last_timestamp: i64 },
    /// The request has failed, or the node that was asked has stopped since.
    Unknown,
}

/// The checkpoints of a snapshot.
pub(crate) struct Restorable {
    pub name: String,
    /// When the snapshot was requested, in simulated microseconds.
    pub requested_us: u64,
    pub checkpoints: Vec<Store>,
    /// Whether no node's checkpoint is missing.
    pub is_complete: bool,
}

pub(crate) fn name_of(number: usize) -> String {
    format!("simulated-{number}")
}

/// The data that a restore of a table writes, in order. `None` if a disk fault has damaged the table in a checkpoint.
///
/// # Panics
/// On any other error, which is thereby a violation.
pub(crate) fn restored_parts(checkpoints: &[Store], table: &Table) -> Option<Vec<Partition>> {
    let tables = Vec::from_iter(table.transaction_state().into_iter().flatten().chain([table.table]));
    let next_id = tables.iter().map(|table| table.id.0 + 1).max()?;
    checkpoints.iter().for_each(|checkpoint| checkpoint.set_tables(&tables, next_id));
    let mut reader = TableReader::new(checkpoints, table).expect("no fault damages a batch log");
    if let Err(error) = reader.add_locked_parts(table) {
        let of_damage = StoreError::Engine(EngineError::Corrupt(String::new())).to_string();
        assert!(error.starts_with(&of_damage), "an undamaged checkpoint can be read: {error}");
        return None;
    }
    let (mut parts, mut position) = (Vec::new(), None);
    loop {
        let page = match reader.page(position) {
            // The simulated engine returns this error only for a value that a fault has damaged.
            Err(StoreError::Engine(EngineError::Corrupt(_))) => return None,
            page => page.expect("an undamaged checkpoint can be read"),
        };
        parts.extend(page.partitions);
        position = page.truncated_at;
        if position.is_none() {
            return Some(parts);
        }
    }
}

impl World {
    /// Requests a snapshot at `node`, or else at the first node that serves clients.
    pub(crate) fn request_snapshot(&mut self, node: Option<usize>) {
        if self.phase != Phase::Faults {
            return;
        }
        let can_be_taken = self.newest_metadata().is_some_and(|metadata| metadata.can_move_ranges());
        let mut candidates = node.into_iter().chain(0..self.machines.len());
        let Some(node) = candidates.find(|node| can_be_taken && self.machines[*node].is_ready()) else {
            return self.after(POLL_INTERVAL_US, Event::Snapshot { node: None });
        };
        let (number, outcome) = (self.snapshots.len(), Arc::<Mutex<Option<Option<LogPosition>>>>::default());
        let floors = (0..=self.shape.keys).map(|key| (key, self.oracle.registers.floor(key))).collect();
        let reported = outcome.clone();
        if let Some(life) = &self.machines[node].life {
            let done = move |outcome: Result<Arc<Metadata>, _>| {
                let position =
                    |m: Arc<Metadata>| Some(m.snapshots.iter().find(|s| s.name == name_of(number))?.position);
                *reported.lock() = Some(outcome.ok().and_then(position));
            };
            let new = NewSnapshot { name: name_of(number), ..NewSnapshot::default() };
            life.node.clone().log.change(ChangeRequest::take_snapshot(new), Box::new(done));
        }
        self.snapshots.push(SnapshotRun::Requested { node, life: self.machines[node].lives, floors, outcome });
        self.snapshot_requests_us.push(self.now());
        if self.shape.mix.is_some() && !self.random.one_in(4) {
            let late = self.random.below(self.machines.len() as u64) as usize;
            let until_us = self.now() + self.random.below(LATE_US_MAX);
            self.late_for_snapshot = (late != node).then_some((late, until_us));
        }
        self.after(POLL_INTERVAL_US, Event::PollSnapshot { number });
        self.carry_out(node);
    }

    /// Keeps the epoch log from the node that is to take its checkpoint late.
    pub(crate) fn treat_for_snapshots(&self, message: &Envelope) -> Option<Treatment> {
        let (late, until_us) = self.late_for_snapshot?;
        (message.step == Step::Log && message.to == late && self.now() < until_us)
            .then(|| Treatment::Delay(until_us - self.now()))
    }

    /// Checks whether a snapshot is complete, as the admin API does, and if so what it contains.
    pub(crate) fn poll_snapshot(&mut self, number: usize) {
        let SnapshotRun::Requested { node, life, floors, outcome } = &self.snapshots[number] else { return };
        let outcome = *outcome.lock();
        let running = self.machines[*node].life.as_ref().filter(|_| self.is_life(*node, *life));
        let Some(running) = running.filter(|_| outcome != Some(None)) else {
            self.snapshots[number] = SnapshotRun::Unknown;
            return;
        };
        let progress = outcome.flatten().and_then(|position| running.node.epoch_log.checkpoint_progress(position));
        let Some(progress) = progress.filter(|progress| !progress.missing.iter().any(|node| node.alive)) else {
            return self.after(POLL_INTERVAL_US, Event::PollSnapshot { number });
        };
        let CheckpointProgress { taken, missing } = progress;
        let machine_of = |host| self.machines.iter().position(|machine| machine.host_id == host);
        let machines: Vec<usize> = taken.iter().filter_map(|node| machine_of(node.host_id)).collect();
        // A lost disk takes its checkpoint with it, and a commit log that is synced periodically may have lost its end.
        let lost_copies = missing.len() + (taken.len() - machines.len()) + usize::from(self.shape.is_periodic);
        let needed = floors.iter().filter(|(key, floor)| **floor > 0 && lost_copies < self.shape.copies_of(**key));
        let held = snapshots::held(&self.machines, &machines, &name_of(number));
        let problem = needed.into_iter().find_map(|(key, floor)| {
            let Held { newest_us, is_damaged } = held(*key);
            let problem =
                format!("snapshot {number} has timestamp {newest_us:?} for key {key}, expected at least {floor}");
            // A clock that is ahead by more than `gc_grace_seconds` lets a replica purge a tombstone at once.
            let is_purged = newest_us.is_none()
                && self.shape.clock_lead_s() > REGISTERS_GC_GRACE_S
                && self.oracle.registers.may_be_deleted(*key, *floor);
            (newest_us < Some(*floor) && !is_damaged && !is_purged).then_some(problem)
        });
        problem.into_iter().for_each(|problem| self.violation(problem));
        self.note(Feature::Snapshot);
        self.snapshots[number] = SnapshotRun::Taken { machines, last_timestamp: self.last_timestamp };
    }

    /// Opens the checkpoints of each snapshot that a restore would accept. Nodes that were away have taken theirs by now.
    pub(crate) fn restorable_snapshots(&self) -> Vec<Restorable> {
        let Some(metadata) = self.newest_metadata() else { return Vec::new() };
        let open = |(number, requested_us): (usize, &u64)| {
            let snapshot = metadata.snapshots.iter().find(|snapshot| snapshot.name == name_of(number))?;
            let nodes = metadata.snapshot_nodes(snapshot);
            let machines = self.machines.iter().filter(|machine| nodes.contains(&machine.host_id));
            let checkpoints: Vec<Store> =
                machines.filter_map(|machine| snapshots::open(machine, &snapshot.name)).collect();
            // One checkpoint of three replicas may be missing, or may lack the end of its commit log.
            let lacking = nodes.len() - checkpoints.len() + usize::from(self.shape.is_periodic);
            let spare = usize::from(self.shape.replicas >= 3 && !self.shape.alters_replication);
            (lacking <= spare).then(|| Restorable {
                name: snapshot.name.clone(),
                requested_us: *requested_us,
                is_complete: checkpoints.len() == nodes.len(),
                checkpoints,
            })
        };
        self.snapshot_requests_us.iter().enumerate().filter_map(open).collect()
    }

    /// Checks that no checkpoint has got a write that began after its snapshot was complete.
    pub(crate) fn check_snapshots(&mut self) {
        for (number, run) in std::mem::take(&mut self.snapshots).iter().enumerate() {
            self.snapshots.push(SnapshotRun::Unknown);
            let SnapshotRun::Taken { machines, last_timestamp } = run else { continue };
            let held = snapshots::held(&self.machines, machines, &name_of(number));
            for key in 0..=self.shape.keys {
                let newest_us = held(key).newest_us;
                if newest_us > Some(*last_timestamp) {
                    self.violation(format!(
                        "snapshot {number} has timestamp {newest_us:?} for key {key}, expected at most {last_timestamp}"
                    ));
                }
            }
        }
    }
}
