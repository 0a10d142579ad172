//! Adds a snapshot's roles and grants to the cluster's.

use std::sync::Arc;

use starling_assembly::restore::Selection;
use starling_catalog::auth::{Resource, Role, Roles};
use starling_cluster::Metadata;

/// Returns the cluster's roles with the `saved` roles added.
///
/// A role that exists already keeps its password, options and memberships, so that a restore cannot lock anybody out. It
/// only gets its saved grants on the restored keyspaces and tables.
pub(super) fn add_to(metadata: &Metadata, saved: &Roles, selection: &Selection) -> Roles {
    let mut next = Roles::clone(&metadata.roles);
    for (name, role) in &saved.by_name {
        let is_new = !next.by_name.contains_key(name);
        let new = || Role { created: metadata.position.next(), permissions: Default::default(), ..Role::clone(role) };
        let target = Arc::make_mut(next.by_name.entry(name.clone()).or_insert_with(|| Arc::new(new())));
        for (resource, permissions) in &role.permissions {
            let (resource, is_restored) = renamed(resource, selection);
            if is_new || is_restored {
                let granted = target.permissions.entry(resource).or_insert(*permissions);
                *granted = granted.or(*permissions);
            }
        }
    }
    // A certificate must not gain access to a role that the restore has not created.
    for (identity, role) in saved.identities.iter().filter(|(_, role)| metadata.roles.get(role).is_none()) {
        next.identities.entry(identity.clone()).or_insert_with(|| role.clone());
    }
    for (name, ranges) in &saved.cidr_groups {
        next.cidr_groups.entry(name.clone()).or_insert_with(|| ranges.clone());
    }
    next.forget_missing(&metadata.schema);
    next
}

/// The resource under the name that its keyspace is restored to, and whether the restore covers all of the resource.
fn renamed(resource: &Resource, selection: &Selection) -> (Resource, bool) {
    let Some((keyspace, name)) = resource.keyspace().and_then(|name| selection.target_of(name)) else {
        return (resource.clone(), false);
    };
    let is_whole = selection.has_whole_keyspaces();
    match resource {
        Resource::Table(_, table) if keyspace.tables.contains_key(table) => (Resource::table(name, table), true),
        Resource::Keyspace(_) => (Resource::Keyspace(name.to_owned()), is_whole),
        Resource::AllTables(_) => (Resource::AllTables(name.to_owned()), is_whole),
        Resource::AllFunctionsIn(_) => (Resource::AllFunctionsIn(name.to_owned()), is_whole),
        _ => (resource.clone(), false),
    }
}
