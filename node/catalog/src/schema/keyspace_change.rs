//! CREATE, ALTER and DROP KEYSPACE.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_cql_lite::ast::{AlterKeyspace, CreateKeyspace, DropKeyspace, Property};
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::placement::ReplicationStrategy;

use super::change::{ChangeContext, ChangeType, SchemaOutcome, with_keyspace};
use super::error::{config, invalid, keyspace_exists, not_modifiable, unknown_property};
use super::given_property::properties;
use super::name::{KEYSPACE_NAME_LENGTH, is_valid_name};
use super::property::Properties;
use super::replication::parse_replication;
use super::{Keyspace, Schema, UserTypes};
use crate::system::is_system_keyspace;

/// System keyspaces whose replication users set in Cassandra, each with where its data is kept here.
const REPLICATED_IN_CASSANDRA: [(&str, &str); 3] = [
    ("system_auth", "every node has all roles and permissions"),
    ("system_distributed", "it holds no replicated data"),
    ("system_traces", "each node keeps the traces of the requests that it coordinated"),
];

/// CREATE KEYSPACE.
pub(super) fn create(
    schema: &Schema,
    create: &CreateKeyspace,
    context: &ChangeContext<'_>,
) -> Result<SchemaOutcome, CqlError> {
    let name = create.name.name.as_str();
    if !is_valid_name(name, KEYSPACE_NAME_LENGTH) {
        return Err(invalid(format!(
            "Keyspace name must not be empty, more than {KEYSPACE_NAME_LENGTH} characters long, or contain \
             non-alphanumeric-underscore characters (got '{name}')"
        )));
    }
    if is_system_keyspace(name) {
        return Err(not_modifiable(name));
    }
    let properties = keyspace_properties(&create.properties)?;
    let replication = properties.get("replication").ok_or_else(|| invalid("Missing mandatory option 'replication'"))?;
    if schema.keyspace(name).is_some() {
        if create.if_not_exists {
            return Ok(SchemaOutcome::nothing(schema));
        }
        return Err(keyspace_exists(name));
    }
    let mut warnings = Vec::new();
    let options = replication.as_map("replication")?;
    let replication = parse_replication(name, options, None, context.datacenters, &mut warnings)?;
    let keyspace = Keyspace {
        name: name.to_owned(),
        replication,
        durable_writes: durable_writes(&properties, &mut warnings)?.unwrap_or(true),
        is_virtual: false,
        tables: BTreeMap::new(),
        types: UserTypes::default(),
    };
    let mut next = schema.clone();
    next.keyspaces.insert(name.to_owned(), Arc::new(keyspace));
    Ok(SchemaOutcome::keyspace(next, ChangeType::Created, name).with_warnings(warnings))
}

/// ALTER KEYSPACE.
pub(super) fn alter(
    schema: &Schema,
    alter: &AlterKeyspace,
    context: &ChangeContext<'_>,
) -> Result<SchemaOutcome, CqlError> {
    let name = alter.name.name.as_str();
    if let Some((_, reason)) = REPLICATED_IN_CASSANDRA.iter().find(|(system, _)| *system == name) {
        check_properties(name, &alter.properties, context)?;
        let warning = format!("ALTER KEYSPACE {name} is not needed and has no effect: {reason}");
        return Ok(SchemaOutcome::nothing(schema).with_warnings(vec![warning]));
    }
    if is_system_keyspace(name) {
        return Err(not_modifiable(name));
    }
    let properties = keyspace_properties(&alter.properties)?;
    let Some(keyspace) = schema.keyspace(name) else {
        return missing(schema, name, alter.if_exists);
    };
    let mut warnings = Vec::new();
    let mut replication = keyspace.replication.clone();
    if let Some(given) = properties.get("replication") {
        let options = given.as_map("replication")?;
        let before = Some(&keyspace.replication);
        replication = parse_replication(name, options, before, context.datacenters, &mut warnings)?;
        if adds_replicas(&keyspace.replication, &replication) {
            warnings.push(
                "The existing data is streamed to the new replicas automatically, and reads use the old replicas until \
                 then. `starling admin transfers` shows the progress."
                    .to_owned(),
            );
        }
    }
    let durable_writes = durable_writes(&properties, &mut warnings)?.unwrap_or(keyspace.durable_writes);
    let next = with_keyspace(schema, name, |changed| {
        changed.replication = replication;
        changed.durable_writes = durable_writes;
    });
    Ok(SchemaOutcome::keyspace(next, ChangeType::Updated, name).with_warnings(warnings))
}

/// Whether the replication factor rises, in total or in a datacenter.
fn adds_replicas(before: &ReplicationStrategy, after: &ReplicationStrategy) -> bool {
    use ReplicationStrategy::NetworkTopology;
    match (before, after) {
        (NetworkTopology { datacenters: before }, NetworkTopology { datacenters: after }) => {
            after.iter().any(|(name, factor)| before.get(name).is_none_or(|old| factor > old))
        }
        _ => after.replication_factor() > before.replication_factor(),
    }
}

/// Validates the properties of a statement that will have no effect.
fn check_properties(keyspace: &str, given: &[Property], context: &ChangeContext<'_>) -> Result<(), CqlError> {
    let properties = keyspace_properties(given)?;
    let mut unused_warnings = Vec::new();
    if let Some(replication) = properties.get("replication") {
        let options = replication.as_map("replication")?;
        parse_replication(keyspace, options, None, context.datacenters, &mut unused_warnings)?;
    }
    durable_writes(&properties, &mut unused_warnings).map(|_| ())
}

/// DROP KEYSPACE, with all its tables.
pub(super) fn drop(schema: &Schema, drop: &DropKeyspace) -> Result<SchemaOutcome, CqlError> {
    let name = drop.name.name.as_str();
    if is_system_keyspace(name) {
        return Err(not_modifiable(name));
    }
    if schema.keyspace(name).is_none() {
        return missing(schema, name, drop.if_exists);
    }
    let mut next = schema.clone();
    next.keyspaces.remove(name);
    Ok(SchemaOutcome::keyspace(next, ChangeType::Dropped, name))
}

fn missing(schema: &Schema, name: &str, if_exists: bool) -> Result<SchemaOutcome, CqlError> {
    if if_exists {
        return Ok(SchemaOutcome::nothing(schema));
    }
    Err(invalid(format!("Keyspace '{name}' doesn't exist")))
}

fn keyspace_properties(given: &[Property]) -> Result<Properties, CqlError> {
    let properties = properties(given)?;
    for name in properties.keys() {
        if name != "replication" && name != "durable_writes" {
            return Err(unknown_property(name));
        }
    }
    if let Some(replication) = properties.get("replication") {
        let options = replication.as_map("replication")?;
        if !options.contains_key("class") {
            return Err(config("Missing replication strategy class"));
        }
    }
    Ok(properties)
}

fn durable_writes(properties: &Properties, warnings: &mut Vec<String>) -> Result<Option<bool>, CqlError> {
    let given = properties.get("durable_writes").map(|value| value.as_bool("durable_writes")).transpose()?;
    if given == Some(false) {
        warnings.push(
            "The keyspace option durable_writes is stored but has no effect: all writes go to the commit log"
                .to_owned(),
        );
    }
    Ok(given)
}
