//! Records when each node and each link had a fault. Times are simulated microseconds.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_planted::{Limit, limit};

use crate::machine::Machine;
use crate::world::{Event, Phase, World};

/// The time that the manual gives the cluster to notice the beginning or the end of a fault.
pub(super) const DETECTION_US: u64 = 10_000_000;
const SAMPLE_INTERVAL_US: u64 = 100_000;
/// A simulated disk takes about a quarter of a second for so many batches.
const QUEUED_BATCHES_MAX: usize = 400;

/// The faults of a run so far.
#[derive(Default)]
pub(crate) struct Health {
    /// The last time at which the link between two nodes had a fault, by the lower and the higher node. A node's link to itself
    /// stands for the node.
    faulty_us: BTreeMap<(usize, usize), u64>,
    /// The last time at which a healthy node or link got a fault.
    began_us: Option<u64>,
    /// The last time at which any fault was injected, or a message was lost or delayed on purpose.
    pub(super) injected_us: u64,
    /// The last time at which each node's clock was wrong. Such a node still counts as a replica.
    wrong_clock_us: BTreeMap<usize, u64>,
    /// The number of requests that had to succeed while another node or link had a fault.
    pub judged: u64,
}

impl Health {
    fn note(&mut self, a: usize, b: usize, now_us: u64) {
        if self.can_reach(a, b, now_us) {
            self.began_us = Some(now_us);
        }
        self.faulty_us.insert((a.min(b), a.max(b)), now_us);
    }

    /// Records a short fault between two nodes, or of one node.
    pub fn note_injected(&mut self, a: usize, b: usize, now_us: u64) {
        self.injected_us = now_us;
        self.note(a, b, now_us);
    }

    /// Whether two nodes and their link have been healthy since `since_us`, and for the detection time before that.
    pub(super) fn can_reach(&self, a: usize, b: usize, since_us: u64) -> bool {
        let is_good = |link| self.faulty_us.get(&link).is_none_or(|at_us| at_us + DETECTION_US <= since_us);
        [(a, a), (b, b), (a.min(b), a.max(b))].into_iter().all(is_good)
    }

    /// Whether a node can be a coordinator, which also needs a right clock.
    pub(super) fn is_healthy(&self, node: usize, since_us: u64) -> bool {
        self.can_reach(node, node, since_us)
            && self.wrong_clock_us.get(&node).is_none_or(|at_us| at_us + DETECTION_US <= since_us)
    }

    pub(super) fn had_wrong_clock(&self) -> bool {
        !self.wrong_clock_us.is_empty()
    }

    fn note_wrong_clock(&mut self, node: usize, now_us: u64) {
        if self.wrong_clock_us.insert(node, now_us).is_none_or(|at_us| at_us + DETECTION_US <= now_us) {
            self.began_us = Some(now_us);
        }
    }

    /// Whether the cluster had the time to notice all faults before `since_us`, and no fault has begun since.
    pub(super) fn is_detected(&self, since_us: u64) -> bool {
        self.began_us.is_none_or(|at_us| at_us + DETECTION_US <= since_us)
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.faulty_us.is_empty() || self.had_wrong_clock()
    }
}

fn has_wrong_clock(machine: &Machine) -> bool {
    machine.clock.ahead_us.load(Ordering::Relaxed).unsigned_abs() > machine.max_clock_skew_us() / 2
}

/// Whether a burst of writes has overloaded a committer whose batches the seed has made small. The manual promises nothing under overload.
fn is_overloaded(machine: &Machine) -> bool {
    let queued = machine.life.as_ref().map_or(0, |life| life.platform.commits.get());
    queued / limit(Limit::CommitBatch, usize::MAX) > QUEUED_BATCHES_MAX
}

impl World {
    /// Samples the faults at intervals.
    pub(crate) fn watch_health(&mut self) {
        if self.phase == Phase::Faults {
            self.sample_health();
            self.after(SAMPLE_INTERVAL_US, Event::WatchHealth);
        }
    }

    /// Samples the faults right after an injection, which may last for less than an interval.
    pub(crate) fn note_injection(&mut self) {
        self.health.injected_us = self.now();
        self.sample_health();
    }

    fn sample_health(&mut self) {
        let (now_us, metadata) = (self.now(), self.newest_metadata());
        for (node, machine) in self.machines.iter().enumerate() {
            if has_wrong_clock(machine) {
                self.health.note_wrong_clock(node, now_us);
            }
            let is_faulty = !machine.is_resynced()
                || machine.paused_until_us > now_us
                || machine.is_disk_faulty()
                || machine.disk_delay_us > 0
                || is_overloaded(machine)
                || machine.was_damaged
                || self.network.is_poor(node)
                || metadata.as_ref().is_none_or(|metadata| metadata.member(machine.host_id).is_none());
            if is_faulty {
                self.health.note(node, node, now_us);
            }
        }
        self.network.cuts().for_each(|(from, to)| self.health.note(from, to, now_us));
    }
}
