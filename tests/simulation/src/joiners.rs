//! Aims crashes and snapshots at the short stages of a join, which faults at random times seldom hit.

use starling_cluster::Metadata;
use starling_ring::{HostId, Member};

use crate::focus::Focus;
use crate::world::{Event, Phase, World};

/// Range of the time for which a joining node stays down, in microseconds: mostly longer than it takes to expire.
const AWAY_US: (u64, u64) = (5_000_000, 45_000_000);

/// A stage of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The node is admitted and copies ranges.
    Copying,
    /// Requests for some range need the node and the old replicas.
    TakingOver,
    /// The node is a replica of some range, and not a member yet.
    Holding,
}

impl Stage {
    fn is_reached(self, metadata: &Metadata, host: HostId) -> bool {
        metadata.joiner(host).is_some()
            && match self {
                Stage::Copying => true,
                Stage::TakingOver => metadata.all_movements().any(|(_, m)| m.is_joint && m.is_new_at(host)),
                Stage::Holding => metadata.holds_data(host),
            }
    }
}

/// Something that happens when a joining node reaches a stage.
#[derive(Debug)]
pub(crate) struct JoinTrigger {
    joiner: usize,
    stage: Stage,
    /// Whether the node crashes. Otherwise a snapshot is taken.
    crashes: bool,
}

impl World {
    /// Draws what happens during the join of a new machine.
    pub(crate) fn plan_join(&mut self, joiner: usize) {
        if self.shape.focus == Some(Focus::Joiners) {
            let crashes = self.random.one_in(2);
            return self.join_triggers.push(JoinTrigger { joiner, stage: Stage::Holding, crashes });
        }
        for crashes in [false, true] {
            let stages = [Stage::Copying, Stage::TakingOver, Stage::Holding, Stage::Holding];
            if let Some(stage) = stages.get(self.random.below(if crashes { 7 } else { 4 }) as usize) {
                self.join_triggers.push(JoinTrigger { joiner, stage: *stage, crashes });
            }
        }
    }

    /// Fires the triggers whose stage `node` has just learnt of.
    pub(crate) fn fire_join_triggers(&mut self, node: usize, metadata: &Metadata) {
        if self.phase != Phase::Faults {
            return;
        }
        let machines = &self.machines;
        let is_due = |trigger: &mut JoinTrigger| trigger.stage.is_reached(metadata, machines[trigger.joiner].host_id);
        for trigger in self.join_triggers.extract_if(.., is_due).collect::<Vec<_>>() {
            let event = match trigger.crashes {
                true => Event::CrashJoiner { node: trigger.joiner },
                false => Event::Snapshot { node: Some(node) },
            };
            self.after(0, event);
        }
    }

    pub(crate) fn crash_joiner(&mut self, node: usize) {
        let away_us = self.random.between(AWAY_US.0, AWAY_US.1) / self.shape.pace;
        self.faults += 1;
        if !self.options.skipped_faults.contains(&self.faults) {
            let (now, number) = (self.now(), self.faults);
            self.trace.add_line(now, format_args!("fault {number}: joining node {node} is down for {away_us} us"));
            self.power_cycle(&[node], away_us);
        }
    }

    /// Whether a node stops because it was forgotten while it was joining. If it took data with it, the oracles of the
    /// clients' reads report that.
    pub(crate) fn has_expired(&self, node: usize, reason: &str) -> bool {
        self.shape.changes_members && node >= self.shape.nodes && reason.contains("is not a member")
    }

    /// Whether a replacing node was down for so long that the cluster has dropped it, and still has the member with its address.
    pub(crate) fn has_replacement_expired(&self, node: usize, reason: &str) -> bool {
        let machine = &self.machines[node];
        let is_former =
            |member: &Member| member.listen_address == machine.address.ip() && member.host_id != machine.host_id;
        let is_unreplaced = self.newest_metadata().is_some_and(|metadata| metadata.members.iter().any(is_former));
        self.shape.changes_members && machine.replaces && is_unreplaced && reason.contains("is not a member")
    }
}
