//! Rolls the cluster back to a snapshot after the final checks, as the manual describes. One node starts late. The cluster must
//! recover by itself from whatever the snapshot has interrupted, and `transactions/rollback.rs` checks its data.

use starling_cluster::{StoredLog, journal};

use crate::features::Feature;
use crate::moved_ranges::MovedRanges;
use crate::oracle;
use crate::snapshots::Restorable;
use crate::transactions::RolledBack;
use crate::world::{Event, Phase, World};

/// Time within which the cluster must recover, in microseconds.
const RECOVERY_US: u64 = 180_000_000;
/// How long the nodes run without the late node before clients use them, in microseconds.
const WITHOUT_LATE_US: u64 = 4_000_000;
/// Interval between two repairs of all replicas, in microseconds.
const REPAIR_INTERVAL_US: u64 = 5_000_000;

impl World {
    /// Rolls the cluster back, if the seed has drawn that and all nodes of some snapshot still have their checkpoints.
    pub(crate) fn roll_back_if_drawn(&mut self) {
        if !self.shape.mix.as_ref().is_some_and(|mix| mix.rolls_back) || self.has_failed() {
            return;
        }
        let mut complete = self.restorable_snapshots();
        complete.retain(|snapshot| self.can_roll_back_to(snapshot));
        if complete.is_empty() {
            return;
        }
        let snapshot = complete.swap_remove(self.random.below(complete.len() as u64) as usize);
        let nodes = self.replace_disks(&snapshot.name);
        let (late, mut data) = (self.random.pick(&nodes), RolledBack::new(self, snapshot.requested_us));
        nodes.iter().filter(|node| **node != late).for_each(|node| self.start(*node));
        self.run_for(WITHOUT_LATE_US);
        data.use_early(self);
        self.start(late);
        self.await_recovery();
        if let Some(problem) = self.stored_bank_problem().filter(|_| !self.has_failed()) {
            self.violation(format!("after the rollback, {problem}"));
        }
        data.check(self);
        self.features.insert(Feature::Rollback);
    }

    /// Whether every member has its checkpoint. The server refuses to start from a damaged checkpoint. A joining node may lack
    /// its checkpoint if that node expires soon. It never expires once it is a replica of some range.
    fn can_roll_back_to(&self, snapshot: &Restorable) -> bool {
        let has_checkpoint = |host| {
            let machine = self.machines.iter().find(|machine| machine.host_id == host);
            machine
                .is_some_and(|machine| !machine.was_damaged && machine.engine.open_checkpoint(&snapshot.name).is_some())
        };
        snapshot.is_complete
            && snapshot.checkpoints.iter().all(|checkpoint| {
                let records = checkpoint.scan_meta(journal::PREFIX, None, usize::MAX).ok();
                records.and_then(|records| StoredLog::load(records).ok()?.metadata).is_some_and(|metadata| {
                    let mut joiners = metadata.joining.iter().map(|joiner| joiner.member.host_id);
                    let expires = |host| self.shape.changes_members && !metadata.holds_data(host);
                    metadata.members.iter().all(|member| has_checkpoint(member.host_id))
                        && joiners.all(|host| has_checkpoint(host) || expires(host))
                })
            })
    }

    /// Stops all nodes, and gives them their checkpoints as disks. Returns the machines that have a checkpoint.
    fn replace_disks(&mut self, snapshot: &str) -> Vec<usize> {
        let now = self.now();
        self.trace.add_line(now, format_args!("the cluster is rolled back to {snapshot}"));
        (0..self.machines.len()).for_each(|node| self.crash(node));
        self.forget_events();
        self.clients.clear();
        self.join_triggers.clear();
        (self.moved_ranges, self.wiretap, self.end_us) = (MovedRanges::default(), None, u64::MAX);
        // No workload acts in this phase, and the operator accepts the clocks again if the snapshot has future timestamps.
        self.phase = Phase::Convergence;
        self.after(0, Event::AcceptClocks(None));
        for machine in &mut self.machines {
            // The server refuses a damaged checkpoint, so such a joining node stays down.
            (machine.has_left, machine.is_wiped) = (!machine.roll_back(snapshot) || machine.was_damaged, false);
        }
        let nodes: Vec<usize> = (0..self.machines.len()).filter(|node| !self.machines[*node].has_left).collect();
        self.by_host = nodes.iter().map(|node| (self.machines[*node].host_id, *node)).collect();
        nodes
    }

    fn await_recovery(&mut self) {
        let until_us = self.now() + RECOVERY_US;
        while let Some(problem) = self.recovery_problem().filter(|_| !self.has_failed()) {
            if self.now() > until_us {
                return self.violation(format!("after the rollback, it did not come good: {problem}"));
            }
            let running = self.machines.iter().filter_map(|machine| machine.life.as_ref());
            running.for_each(|life| _ = life.node.anti_entropy.compare_now(|_| true));
            self.run_for(REPAIR_INTERVAL_US);
        }
        self.check_index_entries(0..self.machines.len());
    }

    fn recovery_problem(&self) -> Option<String> {
        self.health_problem()
            .or_else(|| self.movement_problem())
            .or_else(|| self.unready_node())
            .or_else(|| oracle::hints::undelivered(&self.machines, &self.by_host))
            .or_else(|| self.unfinished_transactions())
            .or_else(|| self.unbuilt_index())
            .or_else(|| oracle::convergence::problem(&self.machines))
    }

    /// Handles the events of so many microseconds, or until a violation.
    pub(crate) fn run_for(&mut self, duration_us: u64) {
        let until_us = self.now() + duration_us;
        while self.now() < until_us && !self.has_failed() && self.step() {}
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.oracle.violations.all().is_empty()
    }
}
