//! Range movements: nodes that are to become replicas report that they have got the data, and the operator removes dead
//! members, without which some movements cannot end.

use std::collections::BTreeSet;

use starling_cluster::movements::{MovedRanges, RangeMovement};
use starling_cluster::{ChangeRequest, Metadata};
use starling_ring::{HostId, Token};

use super::world::LogWorld;

/// The outcomes of these reports are not awaited. Tickets of other requests are lower.
pub const REPORT_TICKET: u64 = 1 << 40;
/// One tick in this many reports, so that getting the data takes some time.
const REPORT_ONE_IN: u64 = 12;

/// Time after the last fault until the operator removes dead members, in microseconds. By then the log has its majority.
const REMOVED_AFTER_US: u64 = 20_000_000;

impl LogWorld {
    /// Reports some of the ranges that a node is to become a replica of as complete.
    pub(super) fn report_filled(&mut self, node: usize) {
        let host = self.machines[node].host();
        let Some(metadata) = self.machines[node].life.as_ref().and_then(|life| life.metadata().cloned()) else {
            return;
        };
        let mut ranges = MovedRanges::new();
        for (keyspace, movement) in metadata.all_movements().filter(|(_, m)| m.incomplete.contains(&host)) {
            ranges.entry(keyspace.to_owned()).or_default().push(movement.range());
        }
        if ranges.is_empty() || !self.random.one_in(REPORT_ONE_IN) {
            return;
        }
        let is_partial = self.random.one_in(3);
        for of_keyspace in ranges.values_mut().filter(|_| is_partial) {
            of_keyspace.truncate(of_keyspace.len().div_ceil(2));
        }
        let now_ms = self.now_ms();
        if let Some(life) = &mut self.machines[node].life {
            life.request_change(now_ms, REPORT_TICKET, ChangeRequest::fill_ranges(host, ranges));
        }
    }

    /// After the faults, removes the members that are lost for good: their ranges cannot move to others otherwise.
    pub(super) fn remove_lost_members(&mut self) {
        let Some(newest) = self.oracle.history.newest().cloned() else { return };
        let is_early = self.now_us < self.end_us + REMOVED_AFTER_US;
        if is_early || !newest.can_move_ranges() || !newest.has_user_tables() {
            return;
        }
        self.remove_lost_joiners(&newest);
        let mut lost: BTreeSet<HostId> =
            self.lost_members().into_iter().map(|node| self.machines[node].host()).collect();
        lost.extend(&newest.lost);
        // So are those that have stopped by themselves, as their logs do not fit any more.
        lost.extend(self.machines.iter().filter(|machine| machine.ended.is_some()).map(|machine| machine.host()));
        for host in lost {
            let is_needed = newest.all_movements().any(|(_, movement)| movement.involves(host));
            if let Some(node) = self.some_open_node().filter(|_| is_needed && !newest.leaving.contains(&host)) {
                self.request_member_change(node, host, "removing", ChangeRequest::begin_removal(host));
            }
        }
    }

    /// Removes the joining nodes that are off for good and do not expire: they are replicas already, or one of their
    /// sources is off for good too.
    fn remove_lost_joiners(&mut self, newest: &Metadata) {
        for host in newest.joining.iter().map(|joiner| joiner.member.host_id) {
            let is_lost = |host: HostId| self.machine_of(host).is_some_and(|node| self.machines[node].is_held);
            let received = newest.all_movements().filter(|(_, movement)| movement.is_new_at(host));
            let mut sources = received.flat_map(|(_, movement)| movement.sources(host, |old| newest.is_gone(old)));
            let needs_removal = is_lost(host) && (newest.holds_data(host) || sources.any(is_lost));
            drop(sources);
            if !needs_removal {
                continue;
            }
            let (Some(node), now_ms) = (self.some_open_node(), self.now_ms()) else { return };
            if let Some(life) = &mut self.machines[node].life {
                life.request_change(now_ms, REPORT_TICKET, ChangeRequest::begin_removal(host));
            }
            self.carry_out(node);
        }
    }
}

/// What is wrong with the range movements of this metadata.
pub fn problem_of(metadata: &Metadata) -> Option<String> {
    for (keyspace, movements) in &metadata.movements {
        let problem = |movement: &RangeMovement, what: &str| Some(format!("{keyspace} {:?}: {what}", movement.range()));
        let mut reached = Token::MIN;
        for movement in movements {
            if movement.start >= movement.end || movement.start < reached {
                return problem(movement, "it overlaps");
            }
            reached = movement.end;
            let set = |hosts: &[HostId]| hosts.iter().copied().collect::<BTreeSet<_>>();
            let (from, to, incomplete) =
                (set(&movement.from.hosts), set(&movement.to.hosts), set(&movement.incomplete));
            if movement.incomplete.is_empty() && !movement.is_joint {
                return problem(movement, "nobody has to get anything");
            }
            if from == to || from.is_empty() || to.is_empty() || !incomplete.is_subset(&to) {
                return problem(movement, "it leads nowhere");
            }
            let is_same_replication = movement.from.replication == movement.to.replication;
            if is_same_replication && to.difference(&from).count() > 1 && from.difference(&to).count() > 0 {
                return problem(movement, "several replicas are replaced at once");
            }
        }
    }
    None
}
