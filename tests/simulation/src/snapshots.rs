//! A snapshot during the faults. In the end its parts together are looked at: they have what was acknowledged or read before
//! it was asked for, and nothing that was begun after it was there.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_cluster::snapshots::NewSnapshot;
use starling_cluster::{ChangeRequest, LogPosition, MemberState};

use crate::oracle::snapshots;
use crate::world::{Event, Phase, World};

const NAME: &str = "simulated";
/// Time between two looks whether all parts are there, in microseconds.
const LOOK_US: u64 = 50_000;

/// How far the snapshot is.
#[derive(Debug, Default)]
pub(crate) enum SnapshotRun {
    /// Not asked for yet.
    #[default]
    None,
    /// Asked for at a node, in its life of that number.
    Asked { node: usize, life: u32, floors: BTreeMap<i32, i64>, position: Arc<Mutex<Option<LogPosition>>> },
    /// It is there, and these machines have their part. Later writes have later timestamps than the last one.
    Taken { machines: Vec<usize>, floors: BTreeMap<i32, i64>, last_timestamp: i64 },
    /// Whether it was taken is not known.
    Unknown,
}

impl World {
    /// Asks for the snapshot, or looks whether it is there.
    pub(crate) fn snapshot_step(&mut self) {
        match std::mem::take(&mut self.snapshot) {
            SnapshotRun::None if self.phase == Phase::Faults => self.ask_for_snapshot(),
            SnapshotRun::Asked { node, life, floors, position } => {
                self.snapshot = if !self.is_life(node, life) {
                    SnapshotRun::Unknown
                } else if let Some(machines) = position.lock().and_then(|position| self.parts_of(node, position)) {
                    SnapshotRun::Taken { machines, floors, last_timestamp: self.last_timestamp }
                } else {
                    self.after(LOOK_US, Event::Snapshot);
                    SnapshotRun::Asked { node, life, floors, position: position.clone() }
                };
            }
            other => self.snapshot = other,
        }
    }

    fn ask_for_snapshot(&mut self) {
        self.after(LOOK_US, Event::Snapshot);
        let can_be_taken = self.newest_metadata().is_some_and(|metadata| metadata.can_move_ranges());
        let Some(node) = (0..self.machines.len()).find(|node| can_be_taken && self.machines[*node].is_ready()) else {
            return;
        };
        let position: Arc<Mutex<Option<LogPosition>>> = Arc::default();
        let floors = (0..=self.shape.keys).map(|key| (key, self.oracle.registers.floor(key))).collect();
        let told = position.clone();
        if let Some(life) = &self.machines[node].life {
            let done = move |outcome: Result<_, _>| {
                let metadata: Option<Arc<starling_cluster::Metadata>> = outcome.ok();
                *told.lock() = metadata.and_then(|metadata| Some(metadata.snapshots.last()?.position));
            };
            let new = NewSnapshot { name: NAME.into(), ..NewSnapshot::default() };
            life.node.clone().log.change(ChangeRequest::take_snapshot(new), Box::new(done));
        }
        self.snapshot = SnapshotRun::Asked { node, life: self.machines[node].lives, floors, position };
        self.carry_out(node);
    }

    /// The machines that have their part, once all have it that a node sees alive.
    fn parts_of(&self, node: usize, position: LogPosition) -> Option<Vec<usize>> {
        let log = &self.machines[node].life.as_ref()?.node.log;
        let nodes = log.status()?.nodes;
        let members = nodes
            .iter()
            .filter(|node| matches!(node.standing, MemberState::Normal | MemberState::Leaving | MemberState::Lost));
        let has_part = |host| log.gossiped_snapshot(host) >= Some(position);
        if members.clone().any(|member| member.alive && !has_part(member.host_id)) {
            return None;
        }
        Some(
            members
                .filter(|member| has_part(member.host_id))
                .filter_map(|m| self.by_host.get(&m.host_id).copied())
                .collect(),
        )
    }

    /// Looks at the parts together.
    pub(crate) fn check_snapshot(&mut self) {
        let SnapshotRun::Taken { machines, floors, last_timestamp } = std::mem::take(&mut self.snapshot) else {
            return;
        };
        // With a disk its part is lost, and with a part missing what that one alone had.
        let is_whole = machines.len() == self.machines.len() && !self.has_lost_disk();
        for (key, floor) in floors {
            let newest = snapshots::newest_us(&self.machines, &machines, NAME, key);
            let is_late = newest > Some(last_timestamp);
            if is_late || is_whole && floor > 0 && newest < Some(floor) {
                self.violation(format!(
                    "the snapshot has {newest:?} for key {key}: it was {floor} before, and {last_timestamp} afterwards"
                ));
            }
        }
    }
}
