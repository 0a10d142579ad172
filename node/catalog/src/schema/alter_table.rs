//! ALTER TABLE.

use std::collections::BTreeSet;

use starling_cql_lite::ast::{AlterTable, ColumnDefinition, Identifier, Property, TableChange, Term, TermKind};
use starling_cql_lite::protocol::error::CqlError;

use super::change::{ChangeType, SchemaOutcome, target_keyspace, with_table};
use super::column_type::check_supported;
use super::constraint::set_constraints;
use super::create_table::{add_column, set_mask};
use super::error::{config, invalid};
use super::given_property::properties;
use super::materialized_view::change::check_is_no_view;
use super::name::COLUMN_NAME_BYTES;
use super::user_types::TableBudget;
use super::{ColumnKind, MaskFunctions, Schema, Table, UserTypes, compact_storage, counters, stream, table_options};

pub(super) fn alter(
    schema: &Schema,
    current_keyspace: Option<&str>,
    alter: &AlterTable,
    masks: &dyn MaskFunctions,
) -> Result<SchemaOutcome, CqlError> {
    let keyspace = target_keyspace(current_keyspace, &alter.name)?;
    let name = alter.name.name.name.as_str();
    let Some((owner, before)) = schema.keyspace(keyspace).zip(schema.table(keyspace, name)) else {
        check_is_no_view(
            schema,
            keyspace,
            name,
            "Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead",
        )?;
        if alter.if_exists {
            return Ok(SchemaOutcome::nothing(schema));
        }
        return Err(invalid(format!("Table '{keyspace}.{name}' doesn't exist")));
    };
    let mut table = Table::clone(before);
    let (mut warnings, mut next_table_id) = (Vec::new(), schema.next_table_id);
    match &alter.change {
        TableChange::Add { if_not_exists, columns } => add(&mut table, &owner.types, columns, *if_not_exists, masks)?,
        TableChange::Drop { if_exists, columns, timestamp } => {
            drop(&mut table, columns, *if_exists, timestamp.as_ref())?;
            compact_storage::check_after_drop(before, &table)?;
        }
        TableChange::Rename { if_exists, names } => rename(&mut table, names, *if_exists)?,
        TableChange::AlterType { .. } => {
            return Err(invalid("Altering column types is no longer supported"));
        }
        TableChange::AlterMask { if_exists, column, mask } => {
            if has_column(&table, &column.name, *if_exists)? {
                set_mask(&mut table, &column.name, mask.as_ref(), masks)?;
            }
        }
        TableChange::AlterConstraints { if_exists, column, constraints } => {
            if has_column(&table, &column.name, *if_exists)? {
                set_constraints(&mut table, &column.name, constraints)?;
            }
        }
        TableChange::DropCompactStorage if table.is_compact => table.is_compact = false,
        TableChange::DropCompactStorage => {
            return Err(invalid("Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE"));
        }
        TableChange::Properties(given) => warnings = set_options(schema, &mut table, given, &mut next_table_id)?,
    }
    if table == **before {
        return Ok(SchemaOutcome::nothing(schema).with_warnings(warnings));
    }
    let next = Schema { next_table_id, ..with_table(schema, table) };
    Ok(SchemaOutcome::table(next, ChangeType::Updated, keyspace, name).with_warnings(warnings))
}

/// Whether the column to alter exists. Without IF EXISTS, a missing column is an error.
fn has_column(table: &Table, name: &str, if_exists: bool) -> Result<bool, CqlError> {
    match table.column(name) {
        None if !if_exists => {
            Err(invalid(format!("Column with name '{name}' doesn't exist on table '{}'", table.name)))
        }
        found => Ok(found.is_some()),
    }
}

fn add(
    table: &mut Table,
    types: &UserTypes,
    columns: &[ColumnDefinition],
    if_not_exists: bool,
    masks: &dyn MaskFunctions,
) -> Result<(), CqlError> {
    let (mut budget, is_counter) = (TableBudget::left_in(table), table.is_counter());
    for definition in columns {
        if table.column(&definition.name.name).is_some() {
            if if_not_exists {
                continue;
            }
            return Err(invalid(format!("Column with name '{}' already exists", definition.name)));
        }
        if table.is_compact {
            return Err(invalid("Cannot add new column to a COMPACT STORAGE table"));
        }
        if definition.is_static && !table.has_clustering() {
            return Err(invalid(
                "Static columns are only useful (and thus allowed) if the table has at least one clustering column",
            ));
        }
        let kind = if definition.is_static { ColumnKind::Static } else { ColumnKind::Regular };
        add_column(table, (types, &mut budget), definition, kind)?;
        table.sort_columns();
        counters::check_added(table, is_counter, &definition.name.name)?;
        check_supported(&definition.name.name, &definition.type_name)?;
        set_mask(table, &definition.name.name, definition.mask.as_ref(), masks)?;
        set_constraints(table, &definition.name.name, &definition.constraints)?;
    }
    Ok(())
}

/// Drops columns. The id of a dropped column is never used again, so that its old values stay hidden even if a column
/// with the same name is added later.
///
/// All values are dropped, whatever the `timestamp` is: it only goes into the record of dropped columns. A node adds its own time to
/// a client's statement that has none.
fn drop(table: &mut Table, columns: &[Identifier], if_exists: bool, timestamp: Option<&Term>) -> Result<(), CqlError> {
    let dropped_us = timestamp.map(microseconds).transpose()?;
    let names: BTreeSet<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    for name in names {
        match table.column(name).cloned() {
            Some(column) if column.kind.is_primary_key() => {
                return Err(invalid(format!("Cannot drop PRIMARY KEY column {name}")));
            }
            Some(column) => {
                check_not_indexed(table, name, "drop")?;
                if !table.views.is_empty() {
                    return Err(invalid(format!(
                        "Cannot drop column {name} on base table {} with materialized views",
                        table.name
                    )));
                }
                if let Some(dropped_us) = dropped_us {
                    table.note_dropped(&column, dropped_us);
                }
                if table.is_counter() {
                    table.dropped_counters.insert(name.to_owned());
                }
                table.columns.retain(|column| column.name != name);
            }
            None if if_exists => {}
            None => {
                return Err(invalid(format!(
                    "Column {name} was not found in table '{}.{}'",
                    table.keyspace, table.name
                )));
            }
        }
    }
    Ok(())
}

fn microseconds(timestamp: &Term) -> Result<i64, CqlError> {
    let number = if let TermKind::Constant(constant) = &timestamp.kind { constant.text.parse().ok() } else { None };
    number.ok_or_else(|| invalid(format!("Invalid timestamp {timestamp}")))
}

fn rename(table: &mut Table, names: &[(Identifier, Identifier)], if_exists: bool) -> Result<(), CqlError> {
    for (old, new) in names {
        let full_name = format!("{}.{}", table.keyspace, table.name);
        let is_taken = table.column(&new.name).is_some();
        check_not_indexed(table, &old.name, "rename")?;
        let Some(column) = table.columns.iter_mut().find(|column| column.name == old.name) else {
            if if_exists {
                continue;
            }
            return Err(invalid(format!("Column {old} was not found in table {full_name}")));
        };
        if !column.kind.is_primary_key() {
            return Err(invalid(format!("Cannot rename non PRIMARY KEY column {old}")));
        }
        if is_taken {
            return Err(invalid(format!(
                "Cannot rename column {old} to {new} in table '{full_name}'; another column with that name already exists"
            )));
        }
        if new.name.len() > COLUMN_NAME_BYTES {
            return Err(invalid(format!("Column names must not be longer than {COLUMN_NAME_BYTES} bytes")));
        }
        column.name.clone_from(&new.name);
        table.rename_in_views(&old.name, &new.name)?;
    }
    Ok(())
}

fn check_not_indexed(table: &Table, name: &str, verb: &str) -> Result<(), CqlError> {
    let indexes = table.column(name).into_iter().flat_map(|column| table.indexes_on(column.id));
    let names: Vec<&str> = indexes.map(|index| index.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(invalid(format!(
        "Cannot {verb} column {name} because it has dependent secondary indexes ({})",
        names.join(", ")
    )))
}

/// Sets options, and returns the warnings for the client.
fn set_options(
    schema: &Schema,
    table: &mut Table,
    given: &[Property],
    next_table_id: &mut u32,
) -> Result<Vec<String>, CqlError> {
    let properties = properties(given)?;
    if properties.contains_key("id") {
        return Err(config("Cannot alter table id."));
    }
    table.options = table.options.with_properties(&properties)?;
    counters::check_options(table)?;
    table.check_base_options()?;
    let mut warnings = table_options::warnings(&properties, &table.options, table.window_s().is_some());
    // A table of an earlier release may have the option without a stream. Only a statement that names the option starts one.
    if properties.contains_key(stream::OPTION) {
        warnings.extend(stream::follow_option(schema, table, next_table_id)?);
    }
    Ok(warnings)
}
