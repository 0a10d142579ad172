//! Runs the nodes' jobs for repair, change streams and materialized views, as the server's threads do.

use starling_assembly::Node;
use starling_assembly::background::{NodeJob, Step};

use crate::machine::Machine;
use crate::world::{Phase, World};

/// The job of a node takes at most this many steps at a time.
const STEPS_MAX: usize = 4;
/// Anti-entropy steps of a node per tick, at most.
pub(crate) const SYNC_STEPS: u32 = 64;

/// Runs anti-entropy until it has nothing to do, for `steps` steps at most.
pub(crate) fn run_anti_entropy(node: &Node, steps: u32) {
    let _ = (0..steps).take_while(|_| node.anti_entropy.tick() == 0).count();
}

impl Machine {
    /// The size of its node's captured writes that are not published yet, in bytes.
    pub fn outbox_bytes(&self) -> u64 {
        self.life
            .as_ref()
            .map_or(0, |life| life.store.outboxes().all().values().map(|outbox| outbox.size_bytes()).sum())
    }
}

impl World {
    /// Lets a node publish, and answer publishers. Even an idle stream writes to its log. So nothing is published while the replicas
    /// converge, unless a node has to empty its outbox to leave.
    pub(crate) fn publish_changes(&mut self, node: usize) {
        let is_paused =
            self.phase == Phase::Convergence && self.view_of(node).is_none_or(|view| view.metadata.leaving.is_empty());
        let Some(life) = self.machines[node].life.as_ref().filter(|_| !is_paused) else { return };
        let _ = (0..STEPS_MAX).take_while(|_| matches!(life.node.step(NodeJob::Streams), Step::Worked { .. })).count();
    }

    /// Lets a node build, sweep and check its views. The sweep writes, so it rests while the replicas converge.
    pub(crate) fn maintain_views(&mut self, node: usize) {
        let Some(life) = self.machines[node].life.as_ref().filter(|_| self.phase != Phase::Convergence) else { return };
        let _ = (0..STEPS_MAX).take_while(|_| matches!(life.node.step(NodeJob::Views), Step::Worked { .. })).count();
    }

    /// The part of a node's tick for change streams. It purges the captured tables about once a second.
    pub(crate) fn tick_streams(&mut self, node: usize) {
        self.publish_changes(node);
        let view = self.view_of(node).filter(|view| view.captured_tables().next().is_some());
        if view.is_some() && self.random.one_in(10) {
            // The periodic purge of all tables reports errors.
            let _ = self.machines[node].purge_where(|table| table.stream.is_some());
        }
    }
}
