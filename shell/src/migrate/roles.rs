//! Reads roles with their password hashes, memberships, restrictions and permissions.

use std::collections::{BTreeMap, BTreeSet};

use starling_driver::{CqlError, DriverError, Session, Value};

use super::objects::{Id, Kind, Object};
use super::plan::Plan;
use crate::language::quoted;

/// The superuser of a new Cassandra cluster. Its password is often still the well-known one.
const DEFAULT_SUPERUSER: &str = "cassandra";

pub(super) fn literal(text: &str) -> String {
    Value::Text(text.to_owned()).to_literal()
}

/// Adds the roles and their grants to the plan.
pub(super) async fn read(source: &Session, plan: &mut Plan) -> Result<(), String> {
    read_roles(source, plan)
        .await
        .map_err(|error| format!("cannot read the source's roles: {error}. Log in as a superuser, or use --no-roles"))
}

async fn read_roles(source: &Session, plan: &mut Plan) -> Result<(), DriverError> {
    type Role = (String, Option<bool>, Option<bool>, Option<String>);
    let query = "SELECT role, can_login, is_superuser, salted_hash FROM system_auth.roles";
    let all: Vec<Role> = source.cql(query, ()).all().await?;
    let datacenters = sets_by_role(source, "SELECT role, dcs FROM system_auth.network_permissions").await?;
    let cidr_groups = sets_by_role(source, "SELECT role, cidr_groups FROM system_auth.cidr_permissions").await?;
    let mut names = BTreeSet::new();
    for (name, can_login, is_superuser, hash) in all {
        if name == DEFAULT_SUPERUSER {
            plan.left_out.push(format!("role {name}: the default superuser is never copied"));
            continue;
        }
        let (can_login, is_superuser) = (can_login == Some(true), is_superuser == Some(true));
        let mut statement = format!(
            "CREATE ROLE IF NOT EXISTS {} WITH LOGIN = {can_login} AND SUPERUSER = {is_superuser}",
            literal(&name)
        );
        match hash {
            Some(hash) => statement += &format!(" AND HASHED PASSWORD = {}", literal(&hash)),
            None if can_login => plan.left_out.push(format!("the password of role {name}: the source shows none")),
            None => {}
        }
        statement
            .extend(datacenters.get(&format!("roles/{name}")).map(|set| format!(" AND ACCESS TO DATACENTERS {set}")));
        statement.extend(cidr_groups.get(&name).map(|set| format!(" AND ACCESS FROM CIDRS {set}")));
        plan.objects.push(Object { id: (Kind::Role, name.clone()), statement, needs: Vec::new() });
        names.insert(name);
    }
    let members: Vec<(String, String)> =
        source.cql("SELECT role, member FROM system_auth.role_members", ()).all().await?;
    for (role, member) in members.into_iter().filter(|(_, member)| names.contains(member)) {
        match names.contains(&role) {
            true => plan.objects.push(grant(&literal(&role), Some((Kind::Role, role)), &member)),
            false => plan.left_out.push(format!("the membership of {member} in {role}")),
        }
    }
    let query = "SELECT role, resource, permissions FROM system_auth.role_permissions";
    let grants: Vec<(String, String, Option<BTreeSet<String>>)> = source.cql(query, ()).all().await?;
    for (role, resource, permissions) in grants.into_iter().filter(|(role, ..)| names.contains(role)) {
        match resource_in_cql(&resource, plan, &names) {
            Some((on, id)) => plan.objects.extend(
                permissions.iter().flatten().map(|granted| grant(&format!("{granted} ON {on}"), id.clone(), &role)),
            ),
            None => plan.left_out.push(format!(
                "the permissions of {role} on {}, which is not copied",
                resource.trim_start_matches("data/").replace('/', ".")
            )),
        }
    }
    // Cassandra has no service levels, and refuses the statement.
    let levels: Vec<(String, String)> = match source.cql("LIST ALL ATTACHED SERVICE LEVELS", ()).all().await {
        Err(DriverError::Server(CqlError::Syntax(_) | CqlError::Invalid(_) | CqlError::Unauthorized(_))) => Vec::new(),
        levels => levels?,
    };
    plan.left_out.extend(levels.iter().map(|(role, level)| format!("the service level {level} of role {role}")));
    let identities = sets_by_role(source, "SELECT role, {identity} FROM system_auth.identity_to_role").await?;
    plan.left_out
        .extend(identities.keys().map(|role| format!("the certificate identities of {role}: use ADD IDENTITY")));
    Ok(())
}

/// `object` is the role, keyspace or table that `granted` names.
fn grant(granted: &str, object: Option<Id>, role: &str) -> Object {
    let needs = object.into_iter().chain([(Kind::Role, role.to_owned())]).collect();
    Object { id: (Kind::Grant, role.to_owned()), statement: format!("GRANT {granted} TO {}", literal(role)), needs }
}

/// The sets that are not empty, as literals. Versions before Cassandra 5.0 lack some of these tables.
async fn sets_by_role(source: &Session, query: &str) -> Result<BTreeMap<String, String>, DriverError> {
    let rows: Vec<(String, Option<BTreeSet<String>>)> = match source.cql(query, ()).all().await {
        Err(DriverError::Server(CqlError::Invalid(message))) if message.contains("does not exist") => Vec::new(),
        rows => rows?,
    };
    let as_literal = |set: BTreeSet<String>| Value::Set(set.into_iter().map(Value::Text).collect()).to_literal();
    Ok(rows
        .into_iter()
        .filter_map(|(role, set)| Some((role, as_literal(set.filter(|set| !set.is_empty())?))))
        .collect())
}

/// A resource of `system_auth.role_permissions` as GRANT spells it, and its object; `None` if the target will not have it.
fn resource_in_cql(resource: &str, plan: &Plan, roles: &BTreeSet<String>) -> Option<(String, Option<Id>)> {
    if let Some(role) = resource.strip_prefix("roles/") {
        return roles.contains(role).then(|| (format!("ROLE {}", literal(role)), Some((Kind::Role, role.to_owned()))));
    }
    let in_keyspace = |words: &str, keyspace: &str| {
        let copied = plan.keyspaces.iter().find(|copied| *copied == keyspace)?;
        Some((format!("{words} {}", quoted(copied)), Some((Kind::Keyspace, copied.clone()))))
    };
    match resource.split('/').collect::<Vec<_>>()[..] {
        ["roles"] => Some(("ALL ROLES".to_owned(), None)),
        ["data"] => Some(("ALL KEYSPACES".to_owned(), None)),
        ["functions"] => Some(("ALL FUNCTIONS".to_owned(), None)),
        ["functions", keyspace] => in_keyspace("ALL FUNCTIONS IN KEYSPACE", keyspace),
        ["data", keyspace] => in_keyspace("KEYSPACE", keyspace),
        ["data", keyspace, "*"] => in_keyspace("ALL TABLES IN KEYSPACE", keyspace),
        ["data", keyspace, table] => {
            let name = &plan.tables.iter().find(|copied| copied.name.is(keyspace, table))?.name;
            Some((format!("TABLE {}", name.cql()), Some((Kind::Table, name.to_string()))))
        }
        _ => None,
    }
}
