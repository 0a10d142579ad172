//! Takes a snapshot while faults are injected, and checks it at the end of the run. Together, the nodes' checkpoints
//! must contain every write that was acknowledged or read before the snapshot was requested. They must contain no write
//! that started after the snapshot was complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_cluster::snapshots::NewSnapshot;
use starling_cluster::{ChangeRequest, LogPosition, MemberState};

use crate::oracle::snapshots;
use crate::world::{Event, Phase, World};

const NAME: &str = "simulated";
/// Interval between checks whether all nodes have their checkpoints, in microseconds.
const POLL_INTERVAL_US: u64 = 50_000;

/// Progress of the snapshot. `floors` holds, for each key, the oldest timestamp that the snapshot may have: the newest
/// write that was acknowledged or read before the request.
#[derive(Debug, Default)]
pub(crate) enum SnapshotRun {
    /// Not requested yet.
    #[default]
    None,
    /// Requested at `node`. `life` counts that node's starts, so that a restart is noticed.
    Requested { node: usize, life: u32, floors: BTreeMap<i32, i64>, position: Arc<Mutex<Option<LogPosition>>> },
    /// Complete: these machines have their checkpoints. Later writes have timestamps after `last_timestamp`.
    Taken { machines: Vec<usize>, floors: BTreeMap<i32, i64>, last_timestamp: i64 },
    /// The node that was asked has stopped since, so it is unknown whether the snapshot was taken.
    Unknown,
}

impl World {
    /// Requests the snapshot, or checks whether it is complete.
    pub(crate) fn snapshot_step(&mut self) {
        match std::mem::take(&mut self.snapshot) {
            SnapshotRun::None if self.phase == Phase::Faults => self.request_snapshot(),
            SnapshotRun::Requested { node, life, floors, position } => {
                self.snapshot = if !self.is_life(node, life) {
                    SnapshotRun::Unknown
                } else if let Some(machines) =
                    position.lock().and_then(|position| self.machines_with_checkpoint(node, position))
                {
                    SnapshotRun::Taken { machines, floors, last_timestamp: self.last_timestamp }
                } else {
                    self.after(POLL_INTERVAL_US, Event::Snapshot);
                    SnapshotRun::Requested { node, life, floors, position: position.clone() }
                };
            }
            other => self.snapshot = other,
        }
    }

    fn request_snapshot(&mut self) {
        self.after(POLL_INTERVAL_US, Event::Snapshot);
        let can_be_taken = self.newest_metadata().is_some_and(|metadata| metadata.can_move_ranges());
        let Some(node) = (0..self.machines.len()).find(|node| can_be_taken && self.machines[*node].is_ready()) else {
            return;
        };
        let position: Arc<Mutex<Option<LogPosition>>> = Arc::default();
        let floors = (0..=self.shape.keys).map(|key| (key, self.oracle.registers.floor(key))).collect();
        let reported = position.clone();
        if let Some(life) = &self.machines[node].life {
            let done = move |outcome: Result<_, _>| {
                let metadata: Option<Arc<starling_cluster::Metadata>> = outcome.ok();
                *reported.lock() = metadata.and_then(|metadata| Some(metadata.snapshots.last()?.position));
            };
            let new = NewSnapshot { name: NAME.into(), ..NewSnapshot::default() };
            life.node.clone().log.change(ChangeRequest::take_snapshot(new), Box::new(done));
        }
        self.snapshot = SnapshotRun::Requested { node, life: self.machines[node].lives, floors, position };
        self.carry_out(node);
    }

    /// The machines that have their checkpoints. `None` until every member that `node` sees as alive has its
    /// checkpoint.
    fn machines_with_checkpoint(&self, node: usize, position: LogPosition) -> Option<Vec<usize>> {
        let log = &self.machines[node].life.as_ref()?.node.log;
        let nodes = log.status()?.nodes;
        let members = nodes
            .iter()
            .filter(|node| matches!(node.standing, MemberState::Normal | MemberState::Leaving | MemberState::Lost));
        let has_checkpoint = |host| log.gossiped_snapshot(host) >= Some(position);
        if members.clone().any(|member| member.alive && !has_checkpoint(member.host_id)) {
            return None;
        }
        Some(
            members
                .filter(|member| has_checkpoint(member.host_id))
                .filter_map(|m| self.by_host.get(&m.host_id).copied())
                .collect(),
        )
    }

    /// Checks the combined contents of all checkpoints.
    pub(crate) fn check_snapshot(&mut self) {
        let SnapshotRun::Taken { machines, floors, last_timestamp } = std::mem::take(&mut self.snapshot) else {
            return;
        };
        // A lost disk takes its checkpoint with it, and a missing checkpoint may have held the only copy of a write.
        let has_all_checkpoints = machines.len() == self.machines.len() && !self.has_lost_disk();
        for (key, floor) in floors {
            let newest = snapshots::newest_us(&self.machines, &machines, NAME, key);
            let is_late = newest > Some(last_timestamp);
            if is_late || has_all_checkpoints && floor > 0 && newest < Some(floor) {
                self.violation(format!(
                    "the snapshot has timestamp {newest:?} for key {key}, expected {floor} to {last_timestamp}"
                ));
            }
        }
    }
}
