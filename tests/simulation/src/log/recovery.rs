//! Loss of a majority: most voters are lost for good, the operator recovers the log on a survivor, and some lost
//! members come back.

use starling_cluster::{ChangeRequest, LogPosition, MemberState, RecoverError, majority};
use starling_ring::HostId;

use super::world::{Event, LogWorld, Phase};

/// State of a recovery.
pub struct Recovery {
    /// The node where the operator recovers the log. It stays the same after the first attempt: two recoveries would
    /// make two logs.
    survivor: usize,
    doomed: Vec<usize>,
    began_us: u64,
    /// The newest position before the loss.
    before: LogPosition,
    is_done: bool,
}

impl Recovery {
    /// Whether it has not succeeded yet.
    pub fn is_open(&self) -> bool {
        !self.is_done
    }
}

/// Time after which the survivors count the lost members as dead, in microseconds.
const SEEN_DEAD_AFTER_US: u64 = 9_000_000;
/// Time after which a majority that is still alive ends the recovery, in microseconds.
const GIVEN_UP_AFTER_US: u64 = 40_000_000;

impl LogWorld {
    /// The next step of the operator.
    pub(super) fn tick_recovery(&mut self) {
        let pause_us = self.random.between(400_000, 1_500_000);
        self.after(pause_us, Event::Recover);
        match &self.recovery {
            None if self.phase == Phase::Faults => self.lose_majority(),
            None => {}
            Some(recovery) if recovery.is_done => self.return_lost_members(),
            Some(recovery) if self.now_us < recovery.began_us + SEEN_DEAD_AFTER_US => {}
            Some(_) => self.try_recovery(),
        }
    }

    fn lose_majority(&mut self) {
        let Some(newest) = self.oracle.history.newest().cloned() else { return };
        if newest.members.len() < 3 || newest.deciders.len() < 3 {
            return;
        }
        let mut deciders: Vec<HostId> = newest.deciders.clone();
        for at in 0..deciders.len() {
            let other = at + self.random.below((deciders.len() - at) as u64) as usize;
            deciders.swap(at, other);
        }
        let lost = self.random.between(majority(deciders.len()) as u64, deciders.len() as u64) as usize;
        deciders.truncate(lost.min(newest.members.len() - 1));
        let doomed: Vec<usize> = deciders.iter().filter_map(|host| self.machine_of(*host)).collect();
        let survivors = newest.members.iter().filter_map(|member| self.machine_of(member.host_id));
        // Only a node that knows itself as a member can recover the log.
        let is_in = |node: usize| {
            let own = self.machines[node].life.as_ref().and_then(|life| life.metadata());
            self.machines[node].is_ready && own.is_some_and(|own| own.member(self.machines[node].host()).is_some())
        };
        let survivors: Vec<usize> = survivors.filter(|node| !doomed.contains(node) && is_in(*node)).collect();
        if survivors.is_empty() {
            return;
        }
        let survivor = survivors[self.random.below(survivors.len() as u64) as usize];
        self.trace_event(12, survivor as u64, doomed.len() as u64);
        for &node in &doomed {
            self.faults += 1;
            self.crash(node);
            if self.random.one_in(2) {
                self.machines[node].is_wiped = true;
            } else {
                self.machines[node].is_held = true;
            }
        }
        let (began_us, before) = (self.now_us, newest.position);
        self.recovery = Some(Recovery { survivor, doomed, began_us, before, is_done: false });
    }

    fn try_recovery(&mut self) {
        let Some(recovery) = &self.recovery else { return };
        let (node, before) = (recovery.survivor, recovery.before);
        let is_hopeless = self.now_us > recovery.began_us + GIVEN_UP_AFTER_US;
        let now_ms = self.now_ms();
        if !self.machines[node].is_ready {
            return;
        }
        let outcome = self.machines[node].recover(now_ms);
        let position = self.machines[node].life.as_ref().map_or(LogPosition::ZERO, |life| life.position());
        let lives = self.carry_out(node);
        let is_new = position.generation > before.generation;
        self.trace_event(13, node as u64, u64::from(outcome.is_ok()));
        let is_done = match outcome {
            Ok(_) => lives,
            // An earlier attempt may have succeeded, with its response lost in a crash.
            Err(RecoverError::MajorityAlive { .. }) => is_new || is_hopeless,
            Err(RecoverError::OtherKnowsMore { host, .. }) => {
                let other = self.machine_of(host);
                if let (Some(other), Some(recovery)) = (other.filter(|_| !is_new), &mut self.recovery)
                    && !recovery.doomed.contains(&other)
                {
                    recovery.survivor = other;
                }
                false
            }
            Err(RecoverError::NoMember) => false,
            Err(RecoverError::Failed(reason)) => return self.violation(format!("recovery failed: {reason}")),
        };
        if let Some(recovery) = &mut self.recovery {
            recovery.is_done = is_done;
        }
    }

    /// Starts lost machines whose disks are intact, and readmits some of them.
    fn return_lost_members(&mut self) {
        let Some(recovery) = &self.recovery else { return };
        let (doomed, survivor) = (recovery.doomed.clone(), recovery.survivor);
        for node in doomed {
            if self.machines[node].is_held && (self.phase != Phase::Faults || self.random.one_in(4)) {
                self.machines[node].is_held = false;
                self.power_on(node);
            }
        }
        let Some(newest) = self.oracle.history.newest().cloned() else { return };
        for node in 0..self.machines.len() {
            // A node may learn of its removal after it was readmitted.
            let is_in = newest.member_state(self.machines[node].host()) == MemberState::Normal;
            if is_in && self.machines[node].ended.is_some() && newest.continues(self.machines[node].shown) {
                self.machines[node].ended = None;
                self.power_on(node);
            }
        }
        let is_stuck = self.phase != Phase::Faults
            && self.machines[survivor].life.as_ref().is_some_and(|life| !life.has_majority());
        if is_stuck && self.machines[survivor].is_ready {
            // Members that the recovery counted as alive are dead: recover once more.
            let now_ms = self.now_ms();
            // An error says that it was not necessary.
            let outcome = self.machines[survivor].recover(now_ms);
            self.trace_event(14, survivor as u64, u64::from(outcome.is_ok()));
            self.carry_out(survivor);
            return;
        }
        let lost: Vec<HostId> = newest.lost.iter().copied().collect();
        if self.phase != Phase::Faults || lost.is_empty() || !self.random.one_in(4) {
            return;
        }
        let host = lost[self.random.below(lost.len() as u64) as usize];
        let is_good =
            self.machine_of(host).is_some_and(|node| !self.machines[node].is_wiped && !self.machines[node].is_held);
        if is_good && let Some(node) = self.some_node_of(newest.position) {
            self.request_member_change(node, host, "readmitted", ChangeRequest::readmit(host));
        }
    }

    /// A ready node of this generation of the log.
    fn some_node_of(&mut self, position: LogPosition) -> Option<usize> {
        let open: Vec<usize> = self.open_nodes();
        let stands = |&&node: &&usize| {
            self.machines[node].life.as_ref().is_some_and(|life| life.position().generation == position.generation)
        };
        let fitting: Vec<usize> = open.iter().filter(stands).copied().collect();
        if fitting.is_empty() { None } else { Some(fitting[self.random.below(fitting.len() as u64) as usize]) }
    }

    /// A member was readmitted: starts it again.
    pub(super) fn readmitted(&mut self, host: HostId) {
        let Some(node) = self.machine_of(host) else { return };
        let is_in = self.oracle.history.newest().is_some_and(|m| m.member_state(host) == MemberState::Normal);
        if is_in && self.machines[node].life.is_none() {
            self.machines[node].ended = None;
            self.after(100_000, Event::Start { node });
        }
    }
}
