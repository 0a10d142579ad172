//! A permission that is granted and taken away, again and again: once the answer is that it is taken away, no node lets a client
//! use it any more, except those that the answer names.

use std::sync::Arc;

use starling_catalog::auth::{PermissionSet, Resource, Role, Roles};
use starling_cluster::{ChangeError, ChangeRequest, Metadata};
use starling_cql_lite::ast::Permission;

use super::world::{Event, LogWorld, Phase};
use crate::random::Random;

const ROLE: &str = "app";

/// Who changes the permission.
pub struct Officer {
    /// Of its own, so that other seeds stay as they are.
    pub random: Random,
    /// The request under way, whether it takes the permission away, and the node.
    pending: Option<(u64, bool, usize)>,
    grants: bool,
}

impl Officer {
    /// In one of four seeds.
    pub fn of(seed: u64) -> Option<Officer> {
        (seed % 4 == 2).then(|| Officer { random: Random::new(seed ^ 0x0FF1_CE12), pending: None, grants: false })
    }
}

/// Grants the permission, or takes it away.
fn changed(metadata: &Metadata, grants: bool) -> Roles {
    let mut roles = Roles::clone(&metadata.roles);
    let created = metadata.position.next();
    let role = roles.by_name.entry(ROLE.into()).or_insert_with(|| Arc::new(Role { created, ..Role::default() }));
    let permissions = &mut Arc::make_mut(role).permissions;
    if grants {
        permissions.insert(Resource::AllKeyspaces, PermissionSet::of(&[Permission::Select]));
    } else {
        permissions.clear();
    }
    roles
}

impl LogWorld {
    pub(super) fn permission_step(&mut self) {
        let open = self.open_nodes();
        let Some(officer) = self.officer.as_mut().filter(|_| self.phase == Phase::Faults) else { return };
        let delay_us = officer.random.between(200_000, 2_000_000);
        let node = open.get(officer.random.below(open.len().max(1) as u64) as usize).copied();
        let node = node.filter(|_| officer.pending.is_none());
        self.after(delay_us, Event::PermissionStep);
        let Some(node) = node.filter(|_| !self.skips_operation()) else { return };
        let (now_ms, ticket) = (self.now_ms(), self.next_request + 1);
        let Some(life) = &mut self.machines[node].life else { return };
        if !life.metadata().is_some_and(|metadata| metadata.can_have_roles()) {
            return;
        }
        self.next_request = ticket;
        let Some(officer) = &mut self.officer else { return };
        officer.grants = !officer.grants;
        let grants = officer.grants;
        officer.pending = Some((ticket, !grants, node));
        let summary = if grants { "GRANT" } else { "REVOKE" };
        life.request_change(
            now_ms,
            ticket,
            ChangeRequest::roles(summary, !grants, move |known| Ok(changed(known, grants))),
        );
        self.trace_line(format_args!("request {ticket} at node {node}: {summary}"));
        self.carry_out(node);
    }

    /// Checks the answer, if the request is one of these.
    pub(super) fn end_permission_request(&mut self, ticket: u64, outcome: &Result<Arc<Metadata>, ChangeError>) -> bool {
        let pending = self.officer.as_mut().and_then(|officer| officer.pending.take_if(|(own, ..)| *own == ticket));
        let Some((_, takes_away, _)) = pending else { return false };
        self.operations += 1;
        let away = match outcome {
            Ok(_) => "",
            Err(ChangeError::Unconfirmed { away }) => away,
            Err(_) => return true,
        };
        self.acknowledged += 1;
        if takes_away {
            self.check_taken_away(away);
        }
        true
    }

    /// A node has died, and the request with it.
    pub(super) fn forget_permission_request(&mut self, node: usize) {
        if let Some(officer) = &mut self.officer {
            officer.pending.take_if(|(.., own)| *own == node);
        }
    }

    fn check_taken_away(&mut self, away: &str) {
        let is_named = |address: String| away.split(", ").any(|named| named == address);
        let mut late = None;
        for node in self.open_nodes() {
            let machine = &self.machines[node];
            let Some(metadata) = machine.life.as_ref().and_then(|life| life.metadata()) else { continue };
            // Whoever has left the cluster and does not know it yet is not asked.
            let newest = self.oracle.history.newest();
            let is_member = newest.is_none_or(|newest| newest.member(machine.host()).is_some());
            let allows = metadata.roles.get(ROLE).is_some_and(|role| !role.permissions.is_empty());
            if allows && is_member && !is_named(machine.identity.member.listen_address.to_string()) {
                late = Some((node, metadata.position));
            }
        }
        if let Some((node, position)) = late {
            self.violation(format!("node {node} stands on {position} and allows what was taken away (away: {away})"));
        }
    }
}
