//! Schema changes: computes the next schema from a statement and the present schema. Errors are worded as in Apache
//! Cassandra 5.0.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_cql_lite::ast::{QualifiedName, Statement};
use starling_cql_lite::protocol::error::CqlError;
use uuid::Uuid;

use super::error::{invalid, not_modifiable, not_supported};
use super::materialized_view::change::{self as view_change, check_is_no_view};
use super::{
    Keyspace, MaskFunctions, Schema, Table, alter_table, copy_table, create_table, index, keyspace_change,
    transactional, type_change,
};
use crate::system::is_system_keyspace;

/// What a schema change depends on besides the statement and the schema.
#[derive(Clone, Copy, Debug)]
pub struct ChangeContext<'a> {
    /// A random UUID for a new table.
    pub new_uuid: Uuid,
    /// The datacenters of the cluster, with the number of nodes in each.
    pub datacenters: &'a BTreeMap<String, usize>,
}

/// The kind of a schema change, as in SCHEMA_CHANGE events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeType {
    /// The keyspace, table or type was created.
    Created,
    /// The keyspace, table or type was altered.
    Updated,
    /// The keyspace, table or type was dropped.
    Dropped,
}

/// What a schema change concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeTarget {
    /// A keyspace.
    Keyspace,
    /// A table.
    Table,
    /// A user-defined type.
    Type,
}

/// A schema change as it is reported to the client that requested it, and to clients that registered for events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaChange {
    /// Whether the target was created, altered or dropped.
    pub change_type: ChangeType,
    /// The kind of the target.
    pub target: ChangeTarget,
    /// Name of the keyspace.
    pub keyspace: String,
    /// Name of the table or type; `None` for a keyspace.
    pub name: Option<String>,
}

/// The effect of a statement on the schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaEffect {
    /// Nothing changed, because of IF EXISTS or IF NOT EXISTS. The client gets a RESULT of kind Void.
    Nothing,
    /// The schema changed, and clients are notified.
    Changed(SchemaChange),
    /// A table was truncated, which raises its incarnation. For clients this is no schema change.
    Truncated {
        /// Name of the keyspace.
        keyspace: String,
        /// Name of the table.
        table: String,
    },
}

/// The result of applying a statement to a schema.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaOutcome {
    /// The schema after the statement.
    pub schema: Schema,
    /// The effect of the statement.
    pub effect: SchemaEffect,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

impl SchemaOutcome {
    /// The change to notify clients of; `None` if nothing changed or a table was truncated.
    pub fn change(&self) -> Option<&SchemaChange> {
        match &self.effect {
            SchemaEffect::Changed(change) => Some(change),
            SchemaEffect::Nothing | SchemaEffect::Truncated { .. } => None,
        }
    }

    pub(super) fn nothing(schema: &Schema) -> Self {
        SchemaOutcome { schema: schema.clone(), effect: SchemaEffect::Nothing, warnings: Vec::new() }
    }

    pub(super) fn keyspace(schema: Schema, change_type: ChangeType, keyspace: &str) -> Self {
        let target = ChangeTarget::Keyspace;
        let change = SchemaChange { change_type, target, keyspace: keyspace.to_owned(), name: None };
        SchemaOutcome { schema, effect: SchemaEffect::Changed(change), warnings: Vec::new() }
    }

    pub(super) fn table(schema: Schema, change_type: ChangeType, keyspace: &str, name: &str) -> Self {
        let change = SchemaChange {
            change_type,
            target: ChangeTarget::Table,
            keyspace: keyspace.to_owned(),
            name: Some(name.to_owned()),
        };
        SchemaOutcome { schema, effect: SchemaEffect::Changed(change), warnings: Vec::new() }
    }

    pub(super) fn user_type(schema: Schema, change_type: ChangeType, keyspace: &str, name: &str) -> Self {
        let (keyspace, name) = (keyspace.to_owned(), Some(name.to_owned()));
        let change = SchemaChange { change_type, target: ChangeTarget::Type, keyspace, name };
        SchemaOutcome { schema, effect: SchemaEffect::Changed(change), warnings: Vec::new() }
    }

    pub(super) fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        self.warnings = warnings;
        self
    }
}

/// Applies a statement to a schema, which may lack the system keyspaces. `masks` checks the column masks that the
/// statement defines.
///
/// # Errors
/// `Invalid`, `Config`, `Syntax`, `AlreadyExists` and `Unauthorized`, in the same cases as Cassandra; `Invalid` for
/// features that are not supported yet.
pub fn apply_with_masks(
    schema: &Schema,
    current_keyspace: Option<&str>,
    statement: &Statement,
    context: &ChangeContext<'_>,
    masks: &dyn MaskFunctions,
) -> Result<SchemaOutcome, CqlError> {
    if let Some((kind, name, if_exists)) = absent_object(statement) {
        return answer_absent(schema, current_keyspace, kind, name, if_exists);
    }
    match statement {
        Statement::CreateKeyspace(create) => keyspace_change::create(schema, create, context),
        Statement::AlterKeyspace(alter) => keyspace_change::alter(schema, alter, context),
        Statement::DropKeyspace(drop) => keyspace_change::drop(schema, drop),
        Statement::CreateTable(create) => {
            with_transactions(schema, create_table::create(schema, current_keyspace, create, context, masks)?)
        }
        Statement::CopyTable(copy) => {
            with_transactions(schema, copy_table::copy(schema, current_keyspace, copy, context)?)
        }
        Statement::AlterTable(alter) => {
            with_transactions(schema, alter_table::alter(schema, current_keyspace, alter, masks)?)
        }
        Statement::DropTable(drop) => {
            let keyspace = target_keyspace(current_keyspace, &drop.name)?;
            drop_table(schema, keyspace, &drop.name.name.name, drop.if_exists)
        }
        Statement::CreateType(create) => type_change::create(schema, current_keyspace, create),
        Statement::AlterType(alter) => type_change::alter(schema, current_keyspace, alter),
        Statement::DropType(drop) => type_change::drop(schema, current_keyspace, drop),
        Statement::CreateIndex(create) => index::change::create(schema, current_keyspace, create),
        Statement::DropIndex(drop) => index::change::drop(schema, current_keyspace, drop),
        Statement::CreateView(create) => view_change::create(schema, current_keyspace, create, context),
        Statement::AlterView(alter) => view_change::alter(schema, current_keyspace, alter),
        Statement::DropView(drop) => view_change::drop(schema, current_keyspace, drop),
        Statement::Truncate(name) => truncate(schema, target_keyspace(current_keyspace, name)?, &name.name.name),
        other => Err(not_supported(other.name())),
    }
}

/// Follows the option `transactional_mode` of a table that was created or altered.
fn with_transactions(before: &Schema, mut outcome: SchemaOutcome) -> Result<SchemaOutcome, CqlError> {
    if let SchemaEffect::Changed(SchemaChange { keyspace, name: Some(name), .. }) = &outcome.effect {
        transactional::follow_option(before, &mut outcome.schema, keyspace, name)?;
    }
    Ok(outcome)
}

/// Whether a statement drops or alters a kind of object that cannot exist yet. Such a statement never changes the schema.
pub(crate) fn names_absent_object(statement: &Statement) -> bool {
    absent_object(statement).is_some()
}

/// For DROP or ALTER of a kind of object that cannot exist yet: the kind, the name, and whether there is IF EXISTS.
fn absent_object(statement: &Statement) -> Option<(&'static str, &QualifiedName, bool)> {
    Some(match statement {
        Statement::DropFunction(drop) => ("Function", &drop.name, drop.if_exists),
        Statement::DropAggregate(drop) => ("Aggregate", &drop.name, drop.if_exists),
        // With IF EXISTS, the table of the trigger need not exist either.
        Statement::DropTrigger(drop) if drop.if_exists => ("Trigger", &drop.table, true),
        _ => return None,
    })
}

fn answer_absent(
    schema: &Schema,
    current_keyspace: Option<&str>,
    kind: &str,
    name: &QualifiedName,
    if_exists: bool,
) -> Result<SchemaOutcome, CqlError> {
    let keyspace = target_keyspace(current_keyspace, name)?;
    if if_exists {
        return Ok(SchemaOutcome::nothing(schema));
    }
    Err(invalid(format!("{kind} '{keyspace}.{}' doesn't exist", name.name.name)))
}

/// The keyspace that a statement changes: the one that it names, or else the one set by USE.
///
/// # Errors
/// `Invalid` if there is neither; `Unauthorized` for system keyspaces.
pub(super) fn target_keyspace<'a>(
    current_keyspace: Option<&'a str>,
    name: &'a QualifiedName,
) -> Result<&'a str, CqlError> {
    let keyspace = named_keyspace(current_keyspace, name)?;
    if is_system_keyspace(keyspace) {
        return Err(not_modifiable(keyspace));
    }
    Ok(keyspace)
}

/// Like [`target_keyspace`], but the result may be a system keyspace.
pub(super) fn named_keyspace<'a>(
    current_keyspace: Option<&'a str>,
    name: &'a QualifiedName,
) -> Result<&'a str, CqlError> {
    let given = name.keyspace.as_ref().map(|keyspace| keyspace.name.as_str());
    given.or(current_keyspace).ok_or_else(|| {
        invalid("No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename")
    })
}

fn drop_table(schema: &Schema, keyspace: &str, name: &str, if_exists: bool) -> Result<SchemaOutcome, CqlError> {
    let Some(table) = schema.table(keyspace, name) else {
        check_is_no_view(
            schema,
            keyspace,
            name,
            "Cannot use DROP TABLE on a materialized view. Please use DROP MATERIALIZED VIEW instead.",
        )?;
        if if_exists {
            return Ok(SchemaOutcome::nothing(schema));
        }
        return Err(invalid(format!("Table '{keyspace}.{name}' doesn't exist")));
    };
    if !table.views.is_empty() {
        let views: Vec<&str> = table.views.iter().map(|view| view.name.as_str()).collect();
        return Err(invalid(format!(
            "Cannot drop a table when materialized views still depend on it ({})",
            views.join(", ")
        )));
    }
    let next = with_keyspace(schema, keyspace, |changed| {
        changed.tables.remove(name);
    });
    Ok(SchemaOutcome::table(next, ChangeType::Dropped, keyspace, name))
}

fn truncate(schema: &Schema, keyspace: &str, name: &str) -> Result<SchemaOutcome, CqlError> {
    if schema.keyspace(keyspace).is_none() {
        return Err(invalid(format!("Keyspace '{keyspace}' does not exist")));
    }
    let table = schema.table(keyspace, name).ok_or_else(|| invalid(format!("unconfigured table {name}")))?;
    let mut changed = Table::clone(table);
    changed.table.incarnation = changed
        .table
        .incarnation
        .checked_add(1)
        .ok_or_else(|| invalid(format!("Table '{keyspace}.{name}' cannot be truncated any more")))?;
    Ok(SchemaOutcome {
        schema: with_table(schema, changed),
        effect: SchemaEffect::Truncated { keyspace: keyspace.to_owned(), table: name.to_owned() },
        warnings: Vec::new(),
    })
}

/// A copy of `schema` in which `change` was applied to a keyspace, if that exists.
pub(super) fn with_keyspace(schema: &Schema, keyspace: &str, change: impl FnOnce(&mut Keyspace)) -> Schema {
    let mut next = schema.clone();
    if let Some(keyspace) = next.keyspaces.get_mut(keyspace) {
        change(Arc::make_mut(keyspace));
    }
    next
}

/// A copy of `schema` in which `table` was added or replaced.
pub(super) fn with_table(schema: &Schema, table: Table) -> Schema {
    let keyspace = table.keyspace.clone();
    with_keyspace(schema, &keyspace, |changed| {
        changed.tables.insert(table.name.clone(), Arc::new(table));
    })
}
