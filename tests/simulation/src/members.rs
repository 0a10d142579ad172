//! The operator: starts new nodes, and lets members leave, while the cluster serves its data.

use starling_cluster::{ChangeRequest, MemberState, Metadata};

use crate::features::Feature;
use crate::machine::Machine;
use crate::world::{Event, Phase, World};

/// Time between two steps of the operator, in microseconds.
const PAUSE_US: (u64, u64) = (4_000_000, 20_000_000);
/// Number of machines that are added, at most.
const ADDED_MAX: usize = 3;

impl World {
    /// Draws and carries out the operator's next step.
    pub(crate) fn operator_step(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause_us = self.random.between(PAUSE_US.0, PAUSE_US.1) / self.shape.pace;
        self.after(pause_us, Event::Operator);
        self.operations_begun += 1;
        // Before all nodes are upgraded, a cluster with tables cannot change its members.
        let can_change = self.newest_metadata().is_some_and(|metadata| metadata.can_move_ranges());
        if !can_change || self.options.skipped_operations.contains(&self.operations_begun) {
            return;
        }
        if self.machines.len() < self.shape.nodes + ADDED_MAX && self.random.one_in(2) {
            self.plan_join(self.machines.len());
            self.add_machine();
        } else {
            self.let_leave();
        }
    }

    pub(crate) fn add_machine(&mut self) {
        let node = self.machines.len();
        let machine = Machine::new(node, &mut self.random, &self.shape);
        self.by_host.insert(machine.host_id, node);
        self.machines.push(machine);
        self.after(0, Event::Start { node });
    }

    /// Lets a member leave whose datacenter keeps as many as there are replicas.
    fn let_leave(&mut self) {
        let Some(metadata) = self.newest_metadata() else { return };
        let stays = |member: &&starling_ring::Member| !metadata.leaving.contains(&member.host_id);
        let staying: Vec<_> = metadata.members.iter().filter(stays).collect();
        let leaves = staying[self.random.below(staying.len() as u64) as usize];
        let left = staying.iter().filter(|member| member.datacenter == leaves.datacenter).count() - 1;
        let open: Vec<usize> = (0..self.machines.len()).filter(|node| self.machines[*node].is_ready()).collect();
        let replicas = self.shape.replicas_max().max(2);
        // A member that has lost its disk is replaced instead.
        let Some(leaving) = self.by_host.get(&leaves.host_id).filter(|_| left >= replicas && !open.is_empty()) else {
            return;
        };
        self.machines[*leaving].is_asked_to_leave = true;
        let node = open[self.random.below(open.len() as u64) as usize];
        let now = self.now();
        self.trace.add_line(now, format_args!("{} is to leave, says node {node}", leaves.host_id));
        if let Some(life) = &self.machines[node].life {
            life.node.clone().log.change(ChangeRequest::begin_leave_if_enough_stay(leaves.host_id), Box::new(|_| ()));
        }
        self.carry_out(node);
    }

    /// A running node's view of the cluster.
    pub(crate) fn view_of(&self, node: usize) -> Option<std::sync::Arc<starling_assembly::ClusterState>> {
        self.machines[node].life.as_ref()?.node.cluster_state()
    }

    /// Whether a node knows that the cluster has a format version with all features of the workloads.
    pub(crate) fn knows_upgrade(&self, node: usize) -> bool {
        self.view_of(node).is_some_and(|view| view.metadata.format_version.number() >= 7)
    }

    /// Restarts a node with the new release, unless it runs that release already.
    pub(crate) fn upgrade(&mut self, node: usize) {
        if self.machines[node].install_new_release() {
            self.note(Feature::Upgrade);
            self.power_cycle(&[node], 200_000);
        }
    }

    /// The newest metadata of all running nodes.
    pub(crate) fn newest_metadata(&self) -> Option<std::sync::Arc<Metadata>> {
        let known =
            self.machines.iter().filter_map(|machine| Some(machine.life.as_ref()?.node.epoch_log.status()?.metadata));
        known.max_by_key(|metadata| metadata.position)
    }

    /// Whether a node has left, or is leaving, as the newest log says.
    pub(crate) fn is_leaving(&self, node: usize) -> bool {
        let state = self.newest_metadata().map(|metadata| metadata.member_state(self.machines[node].host_id));
        matches!(state, Some(MemberState::Left))
    }

    /// A node that has left ends, and is not started again.
    pub(crate) fn note_left(&mut self, node: usize) {
        self.crash(node);
        self.machines[node].has_left = true;
        self.by_host.remove(&self.machines[node].host_id);
        // It may have been the seed of nodes that are still waiting to be let in: their operator names another one.
        let is_outside =
            |machine: &Machine| machine.life.as_ref().is_some_and(|life| life.node.epoch_log.status().is_none());
        for waiting in (0..self.machines.len()).filter(|other| is_outside(&self.machines[*other])).collect::<Vec<_>>() {
            self.crash(waiting);
            self.after(1_000_000, Event::Start { node: waiting });
        }
    }

    /// Whether no member is joining or leaving, and no range is moving.
    pub(crate) fn is_settled(&self) -> bool {
        self.movement_problem().is_none()
    }

    /// The first member that is joining or leaving, or the first range that is moving.
    pub(crate) fn movement_problem(&self) -> Option<String> {
        // A member that is down for good, and that nobody replaces, never gets the ranges that it is to have.
        let metadata = self.newest_metadata().filter(|_| !self.machines.iter().any(|machine| machine.is_wiped))?;
        let nodes = metadata.joining.iter().map(|joiner| joiner.member.host_id).chain(metadata.leaving.iter().copied());
        let moving = metadata.all_movements().next().map(|(_, movement)| format!("a range is moving: {movement:?}"));
        moving.or_else(|| nodes.map(|host| format!("{host} is joining or leaving")).next())
    }
}
