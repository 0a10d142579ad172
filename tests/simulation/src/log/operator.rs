//! The operator: starts new nodes, removes members, and replaces lost ones.

use std::net::SocketAddr;
use std::sync::Arc;

use starling_cluster::{ChangeError, ChangeRequest, Metadata, majority};
use starling_ring::HostId;

use super::shape::{MemberFault, losable_members};
use super::world::{Event, LogWorld, Phase};

/// A change of members under way.
pub struct MemberRequest {
    pub host: HostId,
    /// The kind of its log entry.
    pub kind: &'static str,
    pub node: usize,
    pub until_us: u64,
}

/// Time limit for a response, in microseconds: more than all requests that can be queued before it.
const ANSWERED_WITHIN_US: u64 = 120_000_000;

impl LogWorld {
    /// Draws and executes the next action of the operator.
    pub(super) fn operator_step(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause_us = self.random.between(500_000, 6_000_000);
        self.after(pause_us, Event::Operator);
        if self.skips_operation() {
            return;
        }
        let is_recovering = self.recovery.is_some();
        match (self.shape.member_fault, self.random.below(3)) {
            (_, 0) if !is_recovering => self.start_new_node(),
            (MemberFault::Leaves, 1) => self.request_leave(),
            (MemberFault::Losses, 1) => self.lose_member(),
            (MemberFault::Losses, 2) => self.replace_lost_member(),
            _ => {}
        }
    }

    /// Addresses of the members that are not lost.
    pub(super) fn member_addresses(&self) -> Vec<SocketAddr> {
        let Some(newest) = self.oracle.history.newest() else { return Vec::new() };
        let places = newest.members.iter().filter_map(|member| self.machine_of(member.host_id));
        let there = places.filter(|&node| !self.is_lost(node));
        there.map(|node| self.machines[node].address()).collect()
    }

    fn start_new_node(&mut self) {
        let seeds = self.member_addresses();
        if self.shape.later == 0 || seeds.is_empty() {
            return;
        }
        self.shape.later -= 1;
        let node = self.add_machine(seeds);
        self.after(0, Event::Start { node });
    }

    fn request_leave(&mut self) {
        let Some(newest) = self.oracle.history.newest().cloned() else { return };
        let members = newest.members.len();
        let candidate = &newest.members[self.random.below(members as u64) as usize];
        if let Some(node) = self.some_open_node() {
            self.members_asked_to_leave += 1;
            self.request_member_change(
                node,
                candidate.host_id,
                "leaving",
                ChangeRequest::begin_leave(candidate.host_id),
            );
        }
    }

    /// Requests a change of a member, unless the same one is under way or was requested before: the outcomes could not
    /// be told apart.
    pub(super) fn request_member_change(
        &mut self,
        node: usize,
        host: HostId,
        kind: &'static str,
        change: ChangeRequest,
    ) {
        if self.member_requests.values().any(|request| request.host == host)
            || !self.oracle.is_new_member_request(host, kind)
        {
            return;
        }
        self.next_request += 1;
        let ticket = self.next_request;
        self.trace_event(8, ticket, node as u64);
        self.trace_line(format_args!("request {ticket} at node {node}: {kind} of {host}"));
        self.oracle.member_request_begins(host, kind);
        let until_us = self.now_us + ANSWERED_WITHIN_US;
        self.member_requests.insert(ticket, MemberRequest { host, kind, node, until_us });
        let now_ms = self.now_ms();
        if let Some(life) = &mut self.machines[node].life {
            life.request_change(now_ms, ticket, change);
        }
        self.carry_out(node);
    }

    pub(super) fn end_member_request(&mut self, ticket: u64, outcome: Result<Arc<Metadata>, ChangeError>) {
        let Some(request) = self.member_requests.remove(&ticket) else { return };
        self.trace_event(9, ticket, u64::from(outcome.is_ok()));
        self.operations += 1;
        match outcome {
            Ok(metadata) => {
                self.acknowledged += 1;
                let is_made = match request.kind {
                    "leaving" | "removing" => {
                        metadata.leaving.contains(&request.host) || metadata.member(request.host).is_none()
                    }
                    _ => !metadata.lost.contains(&request.host),
                };
                if !is_made {
                    self.violation(format!("{} of {} is done, and is not", request.kind, request.host));
                }
                if request.kind == "readmitted" {
                    self.readmitted(request.host);
                }
            }
            Err(ChangeError::Unknown { .. }) => {}
            Err(_) => self.oracle.member_request_refused(self.now_us, request.host, request.kind),
        }
    }

    /// Members that have lost their disks or are kept off.
    pub(super) fn lost_members(&self) -> Vec<usize> {
        let Some(newest) = self.oracle.history.newest() else { return Vec::new() };
        let places = newest.members.iter().filter_map(|member| self.machine_of(member.host_id));
        places.filter(|&node| self.is_lost(node)).collect()
    }

    fn is_lost(&self, node: usize) -> bool {
        self.machines[node].is_wiped || self.machines[node].is_held
    }

    /// Whether the log keeps a majority of its voters without `node`. Counts the voters as of the last entry that
    /// another node has, as the newest may be known to `node` alone.
    fn can_go_on_without(&self, node: usize) -> bool {
        let is_left = |other: usize| other != node && !self.is_lost(other);
        let left = (0..self.machines.len()).filter(|&other| is_left(other));
        let known = left.map(|other| self.machines[other].shown).max().unwrap_or_default();
        self.oracle.history.at(known).is_some_and(|last| {
            let deciders = last.deciders.iter().filter_map(|host| self.machine_of(*host));
            deciders.filter(|&other| is_left(other)).count() >= majority(last.deciders.len())
        })
    }

    /// A member loses its disk or stays off for good, but never so many that the log loses its majority.
    fn lose_member(&mut self) {
        let Some(newest) = self.oracle.history.newest().cloned() else { return };
        if self.lost_members().len() >= losable_members(newest.members.len()) {
            return;
        }
        let member = &newest.members[self.random.below(newest.members.len() as u64) as usize];
        let Some(node) = self.machine_of(member.host_id) else { return };
        if self.is_lost(node) || !self.can_go_on_without(node) {
            return;
        }
        self.faults += 1;
        self.trace_event(10, node as u64, 0);
        self.crash(node);
        if self.random.one_in(3) {
            self.machines[node].is_held = true;
        } else {
            self.machines[node].is_wiped = true;
        }
        if self.machines[node].is_wiped && self.random.one_in(2) {
            // It is started again with an empty disk, by mistake.
            self.start_under_address_of(node, false);
        }
    }

    fn replace_lost_member(&mut self) {
        let lost = self.lost_members();
        if lost.is_empty() {
            return;
        }
        let node = lost[self.random.below(lost.len() as u64) as usize];
        // A replacement that was refused because the old node did not count as dead yet is started again.
        let at = self.machines[node].address().ip();
        let earlier = self.machines.iter().position(|m| m.identity.replaces == Some(at) && m.ended.is_some());
        match earlier {
            Some(earlier) if self.machines[earlier].observed == Default::default() => {
                self.machines[earlier].ended = None;
                self.after(0, Event::Start { node: earlier });
            }
            Some(_) => {}
            None if self.machines.iter().any(|machine| machine.identity.replaces == Some(at)) => {}
            None => self.start_under_address_of(node, true),
        }
    }

    /// Starts a new machine at the address of an old one, or as its replacement (`replaces`).
    fn start_under_address_of(&mut self, old: usize, replaces: bool) {
        let at = self.machines[old].address();
        let seeds: Vec<SocketAddr> = self.member_addresses().into_iter().filter(|seed| *seed != at).collect();
        if seeds.is_empty() {
            return;
        }
        let node = self.add_machine(seeds);
        let place = self.machines[old].identity.member.clone();
        let member = &mut self.machines[node].identity.member;
        (member.datacenter, member.rack) = (place.datacenter, place.rack);
        if replaces {
            self.machines[node].identity.replaces = Some(at.ip());
        }
        // A machine that is only off may come back at its own address.
        if self.machines[old].is_wiped && (!replaces || self.random.one_in(2)) {
            self.move_to(node, at);
        }
        self.trace_event(11, node as u64, old as u64);
        let delay_us = self.random.below(10_000_000);
        self.after(delay_us, Event::Start { node });
    }
}
