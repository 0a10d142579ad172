//! Injects the faults that the nemesis draws, and ends them.

use std::sync::atomic::Ordering;

use starling_planted::shrink_limits;

use crate::features::Feature;
use crate::nemesis::{self, Fault};
use crate::network::Weather;
use crate::world::{Event, Phase, World};

/// How much longer a machine is away that misses deletions for more than `gc_grace_seconds`, in microseconds.
const LONG_AWAY_US: u64 = 75_000_000;

impl World {
    pub(crate) fn nemesis(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let (least_us, most_us) = self.shape.fault_pause_us;
        let pause_us = self.random.between(least_us, most_us);
        self.after(pause_us, Event::Nemesis);
        let fault = nemesis::draw(&mut self.random, &self.shape, self.machines.len()).at_pace(self.shape.pace);
        self.cause(fault);
    }

    /// Gives a fault its number, and injects it unless `--skip-faults` leaves it out.
    pub(crate) fn cause(&mut self, fault: Fault) {
        self.faults += 1;
        if self.phase != Phase::Faults || self.options.skipped_faults.contains(&self.faults) {
            return;
        }
        fault.feature().into_iter().for_each(|feature| self.note(feature));
        self.trace_event(4, self.faults, 0);
        let (now, number) = (self.now(), self.faults);
        self.trace.add_line(now, format_args!("fault {number}: {fault:?}"));
        self.inject_fault(fault);
        self.note_injection();
    }

    fn inject_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Partition { side, one_way } => {
                let others: Vec<usize> = (0..self.machines.len()).filter(|n| !side.contains(n)).collect();
                self.network.partition(&side, &others, one_way);
            }
            Fault::Cut { a, b, one_way } => self.network.partition(&[a], &[b], one_way),
            Fault::Heal => self.network.heal(),
            Fault::Weather(weather) => self.network.weather = weather,
            Fault::Slow { node, by_us } => self.network.slow_down(node, by_us),
            Fault::Pause { node, for_us } => {
                let until_us = self.now() + for_us;
                let machine = &mut self.machines[node];
                machine.paused_until_us = machine.paused_until_us.max(until_us);
            }
            Fault::Crash { node, back_after_us } => self.power_cycle(&[node], back_after_us),
            Fault::CrashMany { nodes, back_after_us } => self.power_cycle(&nodes, back_after_us),
            Fault::DiskError { node, back_after_us } if self.machines[node].life.is_some() => {
                self.machines[node].fail_disk();
                // The operator notices the disk error and restarts the node.
                let life = self.machines[node].lives;
                self.after(back_after_us, Event::Restart { node, life });
            }
            Fault::DiskFull { node, for_us } if self.machines[node].life.is_some() => {
                self.machines[node].set_full(true);
                self.after(for_us, Event::SpaceAgain { node });
            }
            Fault::DiskSlow { node, by_us, for_us } => {
                self.machines[node].disk_delay_us = by_us;
                self.after(for_us, Event::DiskFast { node });
            }
            Fault::Damage { node } => self.machines[node].damage(),
            Fault::Wipe { node, back_after_us } if self.may_wipe(node) => self.wipe(node, back_after_us),
            Fault::WrongClocks { nodes, ahead_us, for_us } => {
                let (restarts, spread_us) = (self.random.one_in(3), self.random.pick(&[1, 500_000, 3_000_000]));
                for node in nodes {
                    self.machines[node].clock.ahead_us.store(ahead_us, Ordering::Relaxed);
                    let delay_us = for_us + self.random.below(spread_us);
                    self.after(delay_us, Event::CorrectClock { node, restarts });
                }
            }
            Fault::Clock { node, ahead_us } => {
                self.forget_expired_hints(node);
                self.machines[node].clock.ahead_us.store(ahead_us, Ordering::Relaxed);
            }
            Fault::Newcomer { ahead_us } if self.newest_metadata().is_some_and(|known| known.can_move_ranges()) => {
                self.add_machine();
                self.machines[self.machines.len() - 1].clock.ahead_us.store(ahead_us, Ordering::Relaxed);
            }
            Fault::DiskError { .. } | Fault::DiskFull { .. } | Fault::Wipe { .. } | Fault::Newcomer { .. } => {}
        }
    }

    /// Sets a machine's clock to the true time, perhaps while its node is down.
    pub(crate) fn correct_clock(&mut self, node: usize, restarts: bool) {
        let now = self.now();
        self.trace.add_line(now, format_args!("the clock of node {node} is corrected"));
        self.forget_expired_hints(node);
        if restarts && matches!(self.phase, Phase::Setup | Phase::Faults) {
            self.power_cycle(&[node], 300_000);
        }
        self.machines[node].clock.ahead_us.store(0, Ordering::Relaxed);
    }

    /// One disk may be lost. In the scenario `mixed` its node must be a member that can be replaced.
    fn may_wipe(&self, node: usize) -> bool {
        let host = self.machines[node].host_id;
        let can_replace = |metadata: std::sync::Arc<starling_cluster::Metadata>| {
            metadata.can_move_ranges() && metadata.member(host).is_some() && !self.machines[node].is_asked_to_leave
        };
        let is_possible = self.shape.mix.is_none() || self.newest_metadata().is_some_and(can_replace);
        self.shape.may_lose_disk && !self.has_lost_disk() && is_possible
    }

    /// Replaces a machine's disk by an empty one. The node that starts there replaces the last one, or must be refused.
    pub(crate) fn wipe(&mut self, node: usize, back_after_us: u64) {
        // Before all nodes are upgraded, a cluster with tables cannot change its members. This node may be the only one that runs.
        let can_change = self.newest_metadata().is_some_and(|metadata| metadata.can_move_ranges());
        if self.machines[node].life.is_some() {
            self.crash(node);
        }
        self.note(Feature::LostDisk);
        self.by_host.remove(&self.machines[node].host_id);
        self.machines[node].wipe(&mut self.random, self.shape.replaces_lost && can_change);
        self.by_host.insert(self.machines[node].host_id, node);
        self.after(back_after_us, Event::Start { node });
    }

    /// Whether a machine has lost its disk for good.
    pub(crate) fn has_lost_disk(&self) -> bool {
        self.machines.iter().any(|machine| machine.has_lost_disk)
    }

    pub(crate) fn power_cycle(&mut self, nodes: &[usize], back_after_us: u64) {
        for &node in nodes {
            if self.machines[node].life.is_some() {
                self.crash(node);
                let longer_us = if self.phase != Phase::Setup && std::mem::take(&mut self.shape.stays_away) {
                    LONG_AWAY_US
                } else {
                    0
                };
                self.after(back_after_us + longer_us / self.shape.pace, Event::Start { node });
            }
        }
    }

    pub(crate) fn begin_healing(&mut self) {
        self.phase = Phase::Healing;
        let now = self.now();
        self.trace.add_line(now, format_args!("the world heals"));
        if let Some(mix) = &self.shape.mix {
            let of_searches = self.shape.indexes.iter().flat_map(|profile| profile.limits.clone());
            shrink_limits(&Vec::from_iter(mix.limits.after_faults().into_iter().chain(of_searches)));
        }
        self.network.heal();
        self.network.weather = Weather::calm();
        for node in 0..self.machines.len() {
            // After a failed write the store takes no more writes until a restart.
            if self.machines[node].is_disk_faulty() {
                self.crash(node);
            }
            self.machines[node].restore();
            if !self.machines[node].is_wiped && !self.machines[node].has_left {
                self.after(0, Event::Start { node });
            }
        }
    }
}
