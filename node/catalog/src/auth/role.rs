//! All roles of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starling_ordering::LogPosition;

use super::{AddressRange, PermissionSet, Resource};
use crate::schema::Schema;

/// A role: a user, or a group of permissions that can be granted to others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Role {
    /// Position of the log entry that created it. Tells it from an earlier one of the same name, whose sessions must not
    /// become those of this one.
    pub created: LogPosition,
    /// Whether clients can log in as this role.
    pub can_login: bool,
    /// Whether it has all permissions.
    pub is_superuser: bool,
    /// Hash of its password (argon2, or bcrypt if it comes from Cassandra); without one it cannot log in with a password.
    pub password_hash: Option<String>,
    /// The roles that were granted to it.
    pub member_of: BTreeSet<String>,
    /// The permissions that were granted to it.
    pub permissions: BTreeMap<Resource, PermissionSet>,
    /// The datacenters whose nodes it may use; empty for all.
    pub datacenters: BTreeSet<String>,
    /// Where it may log in from: names of groups of address ranges, or ranges; empty for everywhere.
    pub cidrs: BTreeSet<String>,
}

/// All roles, and what leads to them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Roles {
    /// Roles by name.
    pub by_name: BTreeMap<String, Arc<Role>>,
    /// Roles by the identities of client certificates.
    pub identities: BTreeMap<String, String>,
    /// Groups of address ranges by name.
    pub cidr_groups: BTreeMap<String, BTreeSet<AddressRange>>,
}

impl Roles {
    /// The role with this name.
    pub fn get(&self, name: &str) -> Option<&Role> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    /// A role and all roles that it has, also indirectly. Empty if it does not exist.
    pub fn closure(&self, name: &str) -> BTreeMap<&str, &Role> {
        let mut found = BTreeMap::new();
        let mut open = vec![name];
        while let Some(next) = open.pop() {
            let Some((name, role)) = self.by_name.get_key_value(next) else { continue };
            if found.insert(name.as_str(), &**role).is_none() {
                open.extend(role.member_of.iter().map(String::as_str));
            }
        }
        found
    }

    /// Whether a role has all permissions, by itself or by a role that it has.
    pub fn is_superuser(&self, name: &str) -> bool {
        self.closure(name).values().any(|role| role.is_superuser)
    }

    /// Whether somebody can log in who has all permissions.
    pub fn has_superuser(&self) -> bool {
        self.by_name.iter().any(|(name, role)| role.can_login && self.is_superuser(name))
    }

    /// Whether the role may log in from this address.
    pub fn allows_address(&self, role: &Role, address: IpAddr) -> bool {
        let is_in = |range: &AddressRange| range.contains(address);
        role.cidrs.is_empty()
            || role.cidrs.iter().any(|name| match self.cidr_groups.get(name) {
                Some(group) => group.iter().any(is_in),
                None => name.parse().is_ok_and(|range| is_in(&range)),
            })
    }

    /// A copy in which a role was changed; the same if it does not exist.
    #[must_use]
    pub fn with_role(&self, name: &str, change: impl FnOnce(&mut Role)) -> Roles {
        let mut next = self.clone();
        if let Some(role) = next.by_name.get_mut(name) {
            change(Arc::make_mut(role));
        }
        next
    }

    /// Takes back all permissions on what does not exist (any more).
    pub fn forget_missing(&mut self, schema: &Schema) {
        let before = self.clone();
        for role in self.by_name.values_mut() {
            if !role.permissions.keys().all(|resource| resource.exists(schema, &before)) {
                Arc::make_mut(role).permissions.retain(|resource, _| resource.exists(schema, &before));
            }
        }
    }

    /// Gives a role all permissions on something that it has created.
    pub fn give_to_creator(&mut self, creator: &str, created: Resource) {
        if let Some(role) = self.by_name.get_mut(creator) {
            let applicable = created.applicable();
            Arc::make_mut(role).permissions.insert(created, applicable);
        }
    }
}
