//! Network and power faults, and the recovery after them.

use std::sync::Arc;

use starling_cluster::{LogPosition, MemberState, Metadata};
use starling_format::FormatVersion;
use starling_ring::HostId;

use super::machine::DAMAGED_MAX;
use super::oracle::Oracle;
use super::shape::MemberFault;
use super::world::{Event, HEALING_US, LogWorld, Phase};
use crate::nemesis::{self, Fault};
use crate::network::Weather;

impl LogWorld {
    /// Draws and injects the next fault.
    pub(super) fn nemesis(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause_us = self.random.between(self.shape.fault_pause_us.0, self.shape.fault_pause_us.1);
        self.after(pause_us, Event::Nemesis);
        let focused = self.options.focus.and_then(|focus| focus.fault(&mut self.random, self.machines.len()));
        let fault = focused.unwrap_or_else(|| nemesis::draw_links_and_power(&mut self.random, self.machines.len()));
        if self.skips_fault() {
            return;
        }
        self.trace_event(4, self.faults, 0);
        self.trace.add_line(self.now_us, format_args!("fault {}: {fault:?}", self.faults));
        match fault {
            Fault::Partition { side, one_way } => {
                let others: Vec<usize> = (0..self.machines.len()).filter(|n| !side.contains(n)).collect();
                self.network.partition(&side, &others, one_way);
            }
            Fault::Heal => self.network.heal(),
            Fault::Weather(weather) => self.network.weather = weather,
            Fault::Crash { node, .. } => self.power_cycle(node),
            Fault::CrashMany { nodes, .. } => nodes.into_iter().for_each(|node| self.power_cycle(node)),
            Fault::Cut { a, b, one_way } => self.network.partition(&[a], &[b], one_way),
            Fault::Slow { node, by_us } => self.network.slow_down(node, by_us),
            Fault::Pause { .. }
            | Fault::DiskError { .. }
            | Fault::DiskFull { .. }
            | Fault::DiskSlow { .. }
            | Fault::Damage { .. }
            | Fault::Wipe { .. }
            | Fault::WrongClocks { .. }
            | Fault::Newcomer { .. }
            | Fault::Clock { .. } => unreachable!("links and power alone are drawn"),
        }
    }

    fn power_cycle(&mut self, node: usize) {
        if self.machines[node].life.is_some() {
            let position = self.machines[node].life.as_ref().map(|life| life.position());
            self.crash(node);
            // A seed damages only one log. With a focus, it waits until another node lacks an entry that this node has.
            let is_ahead =
                self.machines.iter().flat_map(|machine| &machine.life).any(|life| Some(life.position()) < position);
            if (is_ahead || self.options.focus.is_none()) && self.damage_log(node) {
                self.cut_off_nodes_from(position);
            }
            // Some stay away for so long that other members become voters in their place.
            let long = if self.random.one_in(4) { 30_000_000 } else { 4_000_000 };
            let delay_us = self.random.between(50_000, long) / self.shape.restart_pace;
            self.after(delay_us, Event::Start { node });
        }
    }

    /// Removes the end of one machine's log, once per seed, and only in seeds where members do not change otherwise.
    /// Returns whether it has.
    fn damage_log(&mut self, node: usize) -> bool {
        let may_be =
            !self.has_damaged && self.shape.member_fault == MemberFault::None && self.machines[node].has_writes();
        // With fewer members the log could not reach a majority without it.
        let is_many = self.machines.iter().filter(|machine| machine.is_member).count() >= 3;
        let is_damaged = may_be && is_many && self.machines[node].is_member && self.random.one_in(3);
        if is_damaged {
            self.has_damaged = true;
            let writes = self.random.between(1, DAMAGED_MAX as u64) as usize;
            self.trace_line(format_args!("node {node} has lost its last {writes} writes"));
            self.machines[node].crash_and_damage(writes);
        }
        is_damaged
    }

    /// Leaves a node that has lost entries alone with the nodes that never had them, if there are any. Together they may be
    /// a majority of the voters, and must still not decide these entries again.
    fn cut_off_nodes_from(&mut self, position: Option<LogPosition>) {
        let position_of = |node: &usize| self.machines[*node].life.as_ref().map(|life| life.position());
        let (ahead, others): (Vec<usize>, Vec<usize>) =
            (0..self.machines.len()).partition(|node| position_of(node) >= position);
        if others.len() > 1 {
            self.trace_line(format_args!("the nodes {ahead:?} are cut off"));
            self.network.heal();
            self.network.partition(&ahead, &others, false);
        }
    }

    /// Sometimes turns a node off for good that the log has admitted, before the node hears of that.
    pub(super) fn maybe_lose_joiner(&mut self, node: usize) {
        let machine = &self.machines[node];
        let may_be = self.phase == Phase::Faults && self.shape.member_fault == MemberFault::Leaves;
        if !may_be || node < self.shape.first || machine.life.is_none() || machine.shown != LogPosition::ZERO {
            return;
        }
        let is_joining = |newest: &Arc<Metadata>| newest.joining.iter().any(|one| one.member.host_id == machine.host());
        if self.oracle.history.newest().is_some_and(is_joining) && self.random.one_in(4) && !self.skips_fault() {
            self.trace_line(format_args!("node {node} stays off for good"));
            self.crash(node);
            self.machines[node].is_held = true;
        }
    }

    /// Ends all faults and starts all machines that can start.
    pub(super) fn begin_healing(&mut self) {
        self.phase = Phase::Healing;
        self.trace_line(format_args!("the world heals"));
        self.network.heal();
        self.network.weather = Weather::calm();
        for node in 0..self.machines.len() {
            let machine = &self.machines[node];
            let generation = self.oracle.history.newest().map(|newest| newest.position.generation);
            let is_astray = machine.life.as_ref().is_some_and(|life| Some(life.position().generation) != generation);
            let is_old = machine.newest_format < FormatVersion::NEWEST;
            if is_astray || is_old || !machine.is_member {
                self.crash(node);
            }
            self.power_on(node);
        }
    }

    /// Starts a machine that is off. Its seeds may be gone by now, so it gets the addresses of the present members.
    pub(super) fn power_on(&mut self, node: usize) {
        let members = self.member_addresses();
        if self.machines[node].life.is_none() && !members.is_empty() {
            self.machines[node].identity.seeds = members;
        }
        self.after(0, Event::Start { node });
    }

    /// A node has stopped by itself. That is a violation unless it had a reason.
    pub(super) fn node_stopped(&mut self, node: usize, reason: String) {
        self.trace_event(5, node as u64, 0);
        self.trace_line(format_args!("node {node} gives up: {reason}"));
        if !self.may_stop(node) {
            self.violation(format!("node {node} gave up: {reason}"));
        }
        self.crash(node);
        self.machines[node].ended = Some(reason);
    }

    fn may_stop(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let Some(newest) = self.oracle.history.newest() else { return false };
        let standing = newest.member_state(machine.host());
        // A node that finds on its own disk that it was removed stops before it has any metadata.
        let own = machine.life.as_ref().and_then(|life| life.metadata());
        let from = own.map_or(machine.shown, |own| own.position);
        // It may learn of its removal late, when it has been readmitted or admitted again.
        let was_lost = self.oracle.history.was_since(machine.host(), from, &[MemberState::Lost]);
        let is_put_out = was_lost || matches!(standing, MemberState::Left | MemberState::Replaced | MemberState::Lost);
        match from {
            LogPosition::ZERO => {
                let at = machine.identity.member.listen_address;
                // The node that refused it may lack the last entries.
                let was_address_taken = self.oracle.history.was_taken_since(at, machine.host(), machine.began_at);
                let may_be_refused = was_address_taken || machine.identity.replaces.is_some();
                is_put_out || may_be_refused || self.oracle.history.had_fixed_members
            }
            // A node that has not joined yet may have been forgotten.
            _ => {
                let was_forgotten = self.oracle.history.was_since(machine.host(), from, &[MemberState::Unknown]);
                let is_forgotten = was_forgotten && !machine.is_member;
                is_put_out || is_forgotten || !newest.continues(from)
            }
        }
    }

    /// Checks the time limits, and after the faults whether the cluster has recovered.
    pub(super) fn check_recovery(&mut self) {
        self.check_answers();
        if self.phase == Phase::Faults {
            return;
        }
        if self.now_us >= self.end_us + HEALING_US {
            let problem = self.health_problem().unwrap_or_else(|| "the last change is not made".into());
            return self.violation(format!("after all faults had ended, it did not come good: {problem}"));
        }
        if self.health_problem().is_some() {
            return self.remove_lost_members();
        }
        match self.phase {
            Phase::Healing => self.request_final_change(),
            Phase::FinalChange { request } if self.oracle.is_made(request) => {
                let nodes: Vec<Arc<Metadata>> =
                    self.machines.iter().filter_map(|m| m.life.as_ref()?.metadata().cloned()).collect();
                self.oracle.finish(self.now_us, &nodes);
                self.phase = Phase::Over;
            }
            _ => {}
        }
    }

    fn has_fixed_members(&self) -> bool {
        self.oracle.history.newest().is_some_and(|newest| newest.has_user_tables() && !newest.can_move_ranges())
    }

    /// The first thing that has not recovered yet.
    fn health_problem(&self) -> Option<String> {
        for (node, machine) in self.machines.iter().enumerate() {
            match &machine.life {
                // While a cluster with tables writes an old format nobody joins it.
                Some(life) if life.metadata().is_none() && self.has_fixed_members() => {}
                Some(life) if !machine.is_ready => {
                    let reason = life.waiting_reason().unwrap_or("no reason");
                    let moving = life.metadata().and_then(|m| m.all_movements().next().map(|(_, m)| m.clone()));
                    return Some(format!("node {node} has not opened at {} ({reason}; {moving:?})", life.position()));
                }
                None if machine.may_start() => return Some(format!("node {node} is not up")),
                _ => {}
            }
        }
        if self.recovery.as_ref().is_some_and(|recovery| recovery.is_open()) {
            return Some("the log is not recovered".into());
        }
        if self.clients.iter().any(Option::is_some) || !self.member_requests.is_empty() {
            return Some("somebody waits for an answer".into());
        }
        let positions: Vec<LogPosition> =
            self.machines.iter().filter_map(|m| m.life.as_ref()?.metadata()).map(|m| m.position).collect();
        if !Oracle::is_one_position(positions.iter().copied()) {
            let all: Vec<String> = positions.iter().map(ToString::to_string).collect();
            return Some(format!("the nodes stand on {}", all.join(", ")));
        }
        let metadata = self.machines.iter().find_map(|m| m.life.as_ref()?.metadata().cloned())?;
        // The format version is raised only once all admitted members run the new release.
        let lives = |host: HostId| self.machine_of(host).is_some_and(|node| self.machines[node].life.is_some());
        let all_live = metadata.admitted().all(|member| lives(member.host_id));
        if all_live && metadata.format_version < FormatVersion::NEWEST {
            return Some(format!("format version {} is written still", metadata.format_version));
        }
        if let Some((_, movement)) = metadata.all_movements().next() {
            return Some(format!("ranges are moving still: {movement:?}"));
        }
        let is_moving = !(metadata.joining.is_empty() && metadata.leaving.is_empty());
        is_moving.then(|| "nodes are joining or leaving still".into())
    }
}
