//! CREATE TYPE, ALTER TYPE and DROP TYPE.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_cql_lite::ast::{AlterType, CreateType, DropObject, Identifier, TypeChange, TypeName};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::change::{ChangeType, SchemaOutcome, target_keyspace, with_keyspace};
use super::column_type::{check_supported, normalised};
use super::error::invalid;
use super::name::COLUMN_NAME_BYTES;
use super::user_types::{Definition, definition};
use super::{Column, ColumnKind, Keyspace, Schema, Table};

pub(super) fn create(schema: &Schema, current: Option<&str>, create: &CreateType) -> Result<SchemaOutcome, CqlError> {
    let (keyspace, name) = (target_keyspace(current, &create.name)?, create.name.name.as_str());
    let before = schema.keyspace(keyspace).ok_or_else(|| invalid(format!("Keyspace '{keyspace}' doesn't exist")))?;
    if before.types.get(name).is_some() {
        if create.if_not_exists {
            return Ok(SchemaOutcome::nothing(schema));
        }
        return Err(invalid(format!("A user type with name '{name}' already exists")));
    }
    check_name(name)?;
    let field =
        |(field, type_name): &(Identifier, TypeName)| Ok((field.name.clone(), field_type(before, field, type_name)?));
    let fields = create.fields.iter().map(field).collect::<Result<_, CqlError>>()?;
    let after = redefined(before, (name.to_owned(), fields))?;
    Ok(SchemaOutcome::user_type(
        with_keyspace(schema, keyspace, |old| *old = after),
        ChangeType::Created,
        keyspace,
        name,
    ))
}

pub(super) fn alter(schema: &Schema, current: Option<&str>, alter: &AlterType) -> Result<SchemaOutcome, CqlError> {
    let (keyspace, name) = (target_keyspace(current, &alter.name)?, alter.name.name.as_str());
    let Some((before, old)) = find(schema, keyspace, name) else {
        return missing(schema, keyspace, name, alter.if_exists);
    };
    let (_, mut fields) = definition(name, old);
    match &alter.change {
        TypeChange::Add { if_not_exists: true, field, .. } if old.field(&field.name).is_some() => {}
        TypeChange::Add { field, .. } if old.field(&field.name).is_some() => {
            return Err(invalid(format!(
                "Cannot add field {field} to type {name}: a field with name {field} already exists"
            )));
        }
        TypeChange::Add { field, type_name, .. } => {
            let text = field_type(before, field, type_name)?;
            check_new_field(before, name, field, &before.types.parse(&text).map_err(invalid)?)?;
            fields.push((field.name.clone(), text));
        }
        TypeChange::Rename { if_exists, names } => {
            for (from, to) in names {
                match old.field(&from.name).and_then(|(position, _)| fields.get_mut(position)) {
                    Some((field, _)) => field.clone_from(&to.name),
                    None if *if_exists => {}
                    None => return Err(invalid(format!("Unknown field {from} in user type {name}"))),
                }
            }
        }
        TypeChange::AlterType { .. } => return Err(invalid("Altering field types is no longer supported")),
    }
    let after = redefined(before, (name.to_owned(), fields))?;
    if after == *before {
        return Ok(SchemaOutcome::nothing(schema));
    }
    Ok(SchemaOutcome::user_type(
        with_keyspace(schema, keyspace, |old| *old = after),
        ChangeType::Updated,
        keyspace,
        name,
    ))
}

pub(super) fn drop(schema: &Schema, current: Option<&str>, drop: &DropObject) -> Result<SchemaOutcome, CqlError> {
    let (keyspace, name) = (target_keyspace(current, &drop.name)?, drop.name.name.as_str());
    let Some((before, _)) = find(schema, keyspace, name) else {
        return missing(schema, keyspace, name, drop.if_exists);
    };
    let types = before.types.iter().filter(|(other, ty)| *other != name && ty.uses_type(name));
    let types: Vec<String> = types.map(|(other, _)| other.to_owned()).collect();
    for (kind, users) in [("user types", types), ("tables", tables_using(before, name, |_| true))] {
        if !users.is_empty() {
            return Err(invalid(format!(
                "Cannot drop user type '{keyspace}.{name}' as it is still used by {kind} {}",
                users.join(", ")
            )));
        }
    }
    let next = with_keyspace(schema, keyspace, |changed| changed.types.remove(name));
    Ok(SchemaOutcome::user_type(next, ChangeType::Dropped, keyspace, name))
}

fn find<'a>(schema: &'a Schema, keyspace: &str, name: &str) -> Option<(&'a Keyspace, &'a CqlType)> {
    let keyspace = schema.keyspace(keyspace)?;
    Some((keyspace, keyspace.types.get(name)?))
}

fn missing(schema: &Schema, keyspace: &str, name: &str, if_exists: bool) -> Result<SchemaOutcome, CqlError> {
    if if_exists {
        Ok(SchemaOutcome::nothing(schema))
    } else {
        Err(invalid(format!("Type '{keyspace}.{name}' doesn't exist")))
    }
}

/// The protocol has 16 bits for the length of a name.
fn check_name(name: &str) -> Result<(), CqlError> {
    if name.is_empty() || name.len() > COLUMN_NAME_BYTES {
        return Err(invalid(format!("Names of types and fields must have 1 to {COLUMN_NAME_BYTES} bytes")));
    }
    Ok(())
}

/// The type of a new field, as CQL.
fn field_type(keyspace: &Keyspace, field: &Identifier, type_name: &TypeName) -> Result<String, CqlError> {
    match normalised(&keyspace.name, &keyspace.types, type_name)? {
        CqlType::Counter => Err(invalid("A user type cannot contain counters")),
        CqlType::Udt { .. } => Err(invalid("A user type cannot contain non-frozen UDTs")),
        found => check_supported(&field.name, type_name).map(|()| found.to_string()),
    }
}

/// Refuses a field with which the type would contain itself, or would no longer fit a key or an index.
fn check_new_field(keyspace: &Keyspace, name: &str, field: &Identifier, new: &CqlType) -> Result<(), CqlError> {
    let refused =
        |why: String| Err(invalid(format!("Cannot add new field {field} of type {new} to user type {name} as {why}")));
    if new.uses_type(name) {
        return refused("it would create a circular reference".into());
    }
    // A further field changes the bytes of a key, and with them its token.
    let keyed = tables_using(keyspace, name, |column| matches!(column.kind, ColumnKind::PartitionKey(_)));
    if !keyed.is_empty() {
        return refused(format!(
            "the type is being used in partition key by the following tables: {}",
            keyed.join(", ")
        ));
    }
    let ordered = tables_using(keyspace, name, |column| column.kind.is_primary_key());
    if new.contains_duration() && !ordered.is_empty() {
        return refused(format!(
            "durations have no order, and the type is in the primary key of {}",
            ordered.join(", ")
        ));
    }
    let has_type = |table: &Table, id| table.column_by_id(id).is_some_and(|column| column.cql_type.uses_type(name));
    let mut tables = keyspace.tables.values();
    let indexed = tables.find_map(|table| table.indexes.iter().find(|index| has_type(table, index.column)));
    if let Some(index) = indexed.filter(|_| new.contains_duration()) {
        return refused(format!("durations cannot be indexed, and the type is in the index {}", index.name));
    }
    Ok(())
}

/// The tables and views that have the type in a column for which `is_wanted` holds.
fn tables_using(keyspace: &Keyspace, name: &str, is_wanted: impl Fn(&Column) -> bool) -> Vec<String> {
    let has_type = |column: &Column| is_wanted(column) && column.cql_type.uses_type(name);
    let views: Vec<Table> = keyspace.view_tables().collect();
    let tables = keyspace.tables.values().map(Arc::as_ref).chain(&views);
    tables.filter(|table| table.columns.iter().any(has_type)).map(|table| table.name.clone()).collect()
}

/// A keyspace with a new or changed type, and with the types and tables that use it brought up to date.
fn redefined(before: &Keyspace, (name, fields): Definition) -> Result<Keyspace, CqlError> {
    let mut names = BTreeSet::new();
    for (field, _) in &fields {
        check_name(field)?;
        if !names.insert(field) {
            return Err(invalid(format!("Duplicate field name '{field}' in type '{name}'")));
        }
    }
    let mut after = before.clone();
    after.types.define(&before.name, (name.clone(), fields)).map_err(invalid)?;
    if before.types.get(&name).is_none() {
        return Ok(after);
    }
    for (other, ty) in before.types.in_creation_order() {
        if other != name && ty.uses_type(&name) {
            after.types.define(&before.name, definition(other, ty)).map_err(invalid)?;
        }
    }
    for table in after.tables.values_mut() {
        if table.columns.iter().any(|column| column.cql_type.uses_type(&name)) {
            *table = Arc::new(after.types.resolve_columns(table).map_err(invalid)?);
        }
    }
    Ok(after)
}
