//! The answers to LIST ROLES, LIST USERS, LIST SUPERUSERS and LIST PERMISSIONS, with the columns of Apache Cassandra 5.0.

use bytes::Bytes;
use starling_cql_lite::ast::{ListPermissions, ListRoles, Permission, Statement};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::change::set;
use super::{Grants, PermissionSet, Resource, Role, Roles, permission};
use crate::schema::Schema;
use crate::system::wire::{boolean, text, text_map};

/// A table of results.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// The table in `system_auth` that the columns are attributed to.
    pub table: &'static str,
    /// Names and types of the columns.
    pub columns: Vec<(&'static str, CqlType)>,
    /// The rows, with values in wire format.
    pub rows: Vec<Vec<Bytes>>,
}

/// Answers a LIST statement for a role with these grants. `keyspace`: the one set by USE.
///
/// # Errors
/// `Unauthorized` for what the role may not see; `Invalid` for what does not exist.
pub fn list(
    roles: &Roles,
    schema: &Schema,
    reader: &Grants,
    statement: &Statement,
    keyspace: Option<&str>,
) -> Result<Listing, CqlError> {
    let sees_all = reader.on(&Resource::AllRoles).contains(Permission::Describe);
    match statement {
        Statement::ListRoles(list) => {
            let shown = shown_roles(roles, reader, list, sees_all)?;
            Ok(of_roles(shown.into_iter()))
        }
        Statement::ListUsers => {
            let all = ListRoles { role: None, recursive: true };
            let shown = shown_roles(roles, reader, &all, sees_all)?;
            Ok(of_users(roles, shown.into_iter().filter(|(_, role)| role.can_login)))
        }
        Statement::ListSuperusers => {
            reader.check_role(Permission::Describe, &Resource::AllRoles)?;
            let all = roles.by_name.iter().map(|(name, role)| (name.as_str(), &**role));
            let shown = all.filter(|(name, _)| roles.is_superuser(name)).map(|(name, _)| vec![text(name)]);
            Ok(Listing { table: "roles", columns: vec![("role", CqlType::Text)], rows: shown.collect() })
        }
        Statement::ListPermissions(list) => permissions(roles, schema, reader, list, keyspace),
        other => Err(CqlError::Server(format!("{} lists nothing", other.name()))),
    }
}

/// The roles that LIST ROLES shows, in order of their names.
fn shown_roles<'a>(
    roles: &'a Roles,
    reader: &'a Grants,
    list: &'a ListRoles,
    sees_all: bool,
) -> Result<Vec<(&'a str, &'a Role)>, CqlError> {
    let wanted = list.role.as_ref().map(|role| role.name.as_str());
    if let Some(missing) = wanted.filter(|name| roles.get(name).is_none()) {
        return Err(CqlError::invalid(format!("<role {missing}> doesn't exist")));
    }
    let of = match wanted {
        None if sees_all => return Ok(roles.by_name.iter().map(|(name, role)| (name.as_str(), &**role)).collect()),
        None => reader.role.as_str(),
        Some(name) if sees_all || reader.roles.contains(name) => name,
        Some(name) => {
            return Err(CqlError::Unauthorized(format!("You are not authorized to view roles granted to {name} ")));
        }
    };
    let direct = roles.get(of).map(|role| &role.member_of);
    let is_direct = |name: &str| name == of || direct.is_some_and(|direct| direct.contains(name));
    Ok(roles.closure(of).into_iter().filter(|(name, _)| list.recursive || is_direct(name)).collect())
}

fn of_roles<'a>(shown: impl Iterator<Item = (&'a str, &'a Role)>) -> Listing {
    let options = CqlType::Map(Box::new(CqlType::Text), Box::new(CqlType::Text));
    let row = |(name, role): (&str, &Role)| {
        let options = text_map([].into_iter());
        vec![text(name), boolean(role.is_superuser), boolean(role.can_login), options, text(&datacenters(role))]
    };
    Listing {
        table: "roles",
        columns: vec![
            ("role", CqlType::Text),
            ("super", CqlType::Boolean),
            ("login", CqlType::Boolean),
            ("options", options),
            ("datacenters", CqlType::Text),
        ],
        rows: shown.map(row).collect(),
    }
}

fn of_users<'a>(roles: &Roles, shown: impl Iterator<Item = (&'a str, &'a Role)>) -> Listing {
    let row =
        |(name, role): (&str, &Role)| vec![text(name), boolean(roles.is_superuser(name)), text(&datacenters(role))];
    Listing {
        table: "users",
        columns: vec![("name", CqlType::Text), ("super", CqlType::Boolean), ("datacenters", CqlType::Text)],
        rows: shown.map(row).collect(),
    }
}

fn datacenters(role: &Role) -> String {
    match role {
        Role { can_login: false, .. } => "n/a".into(),
        Role { datacenters, .. } if datacenters.is_empty() => "ALL".into(),
        Role { datacenters, .. } => datacenters.iter().cloned().collect::<Vec<_>>().join(", "),
    }
}

fn permissions(
    roles: &Roles,
    schema: &Schema,
    reader: &Grants,
    list: &ListPermissions,
    keyspace: Option<&str>,
) -> Result<Listing, CqlError> {
    let resource = list.resource.as_ref().map(|named| Resource::of(named, keyspace)).transpose()?;
    if let Some(missing) = resource.as_ref().filter(|resource| !resource.exists(schema, roles)) {
        return Err(CqlError::invalid(format!("{missing} doesn't exist")));
    }
    let role = list.role.as_ref().map(|role| role.name.as_str());
    if let Some(missing) = role.filter(|name| roles.get(name).is_none()) {
        return Err(CqlError::invalid(format!("<role {missing}> doesn't exist")));
    }
    let described = role.map_or(Resource::AllRoles, |name| Resource::Role(name.to_owned()));
    let is_own = role.is_some_and(|name| reader.roles.contains(name));
    if !is_own && !reader.on(&described).contains(Permission::Describe) {
        let whose = role.unwrap_or("everyone");
        return Err(CqlError::Unauthorized(format!("You are not authorized to view {whose}'s permissions")));
    }
    let chain: Option<Vec<Resource>> = resource.map(|resource| match list.recursive {
        true => resource.chain().collect(),
        false => vec![resource],
    });
    let is_wanted = |resource: &Resource| chain.as_ref().is_none_or(|chain| chain.contains(resource));
    let shown: Vec<(&str, &Role)> = match role {
        Some(name) => roles.closure(name).into_iter().collect(),
        None => roles.by_name.iter().map(|(name, role)| (name.as_str(), &**role)).collect(),
    };
    let mut rows = Vec::new();
    for (name, role) in shown {
        let mut held: Vec<(String, &Resource, PermissionSet)> = Vec::new();
        for (resource, granted) in role.permissions.iter().filter(|(resource, _)| is_wanted(resource)) {
            held.push((resource.name(), resource, granted.and(set(&list.permissions))));
        }
        held.sort_by(|(a, ..), (b, ..)| a.cmp(b));
        for (_, resource, granted) in held {
            let row = |permission| {
                vec![text(name), text(name), text(&resource.to_string()), text(permission::name(permission))]
            };
            rows.extend(granted.iter().map(row));
        }
    }
    let columns = ["role", "username", "resource", "permission"].map(|name| (name, CqlType::Text)).to_vec();
    Ok(Listing { table: "permissions", columns, rows })
}
