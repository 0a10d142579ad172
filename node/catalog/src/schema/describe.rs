//! Server-side DESCRIBE: CREATE statements, and lists of keyspaces, types and tables.

use std::sync::Arc;

use starling_cql_lite::ast::{Describe, DescribeTarget, QualifiedName};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::create_statement::{create_index, create_keyspace, create_table, create_type, create_view};
use super::error::invalid;
use super::name::quote_name;
use super::{Column, Index, Keyspace, MaterializedView, Schema, Table};

/// The result of DESCRIBE CLUSTER.
#[derive(Clone, Copy, Debug)]
pub struct ClusterDescription<'a> {
    /// Name of the cluster.
    pub cluster_name: &'a str,
    /// Class name of the partitioner.
    pub partitioner: &'a str,
    /// Class name of the snitch.
    pub snitch: &'a str,
}

/// The result of a DESCRIBE statement, whose values are all text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// Names of the columns.
    pub columns: &'static [&'static str],
    /// The rows, with one value per column.
    pub rows: Vec<Vec<String>>,
}

const LIST_COLUMNS: &[&str] = &["keyspace_name", "type", "name"];
const ELEMENT_COLUMNS: &[&str] = &["keyspace_name", "type", "name", "create_statement"];
const CLUSTER_COLUMNS: &[&str] = &["cluster", "partitioner", "snitch"];

/// Executes DESCRIBE on a schema that includes the system keyspaces.
///
/// # Errors
/// `Invalid` if the described object does not exist.
pub fn describe(
    schema: &Schema,
    current_keyspace: Option<&str>,
    statement: &Describe,
    cluster: &ClusterDescription<'_>,
) -> Result<Description, CqlError> {
    use DescribeTarget as Target;
    let (columns, rows) = match &statement.target {
        Target::Cluster => {
            let row = [cluster.cluster_name, cluster.partitioner, cluster.snitch];
            (CLUSTER_COLUMNS, vec![row.map(str::to_owned).to_vec()])
        }
        Target::Keyspaces | Target::Tables | Target::Types | Target::Functions | Target::Aggregates => {
            (LIST_COLUMNS, list_rows(schema, current_keyspace, &statement.target)?)
        }
        _ => (ELEMENT_COLUMNS, element_rows(schema, current_keyspace, statement)?),
    };
    Ok(Description { columns, rows })
}

/// The names of keyspaces, types or tables. If there is a current keyspace, only its types and tables are listed.
fn list_rows(
    schema: &Schema,
    current_keyspace: Option<&str>,
    target: &DescribeTarget,
) -> Result<Vec<Vec<String>>, CqlError> {
    if *target == DescribeTarget::Keyspaces {
        let names = schema.keyspaces.keys();
        return Ok(names.map(|name| row(name, "keyspace", name, None)).collect());
    }
    let keyspaces = listed_keyspaces(schema, current_keyspace)?;
    if *target == DescribeTarget::Types {
        let rows = |of: &Keyspace| {
            let mut names: Vec<&str> = of.types.iter().map(|(name, _)| name).collect();
            names.sort_by_cached_key(|name| name.to_lowercase());
            names.into_iter().map(|name| row(&of.name, "type", name, None)).collect::<Vec<_>>()
        };
        return Ok(keyspaces.into_iter().flat_map(rows).collect());
    }
    if *target != DescribeTarget::Tables {
        // User-defined functions and aggregates are not supported yet.
        return Ok(Vec::new());
    }
    let tables = keyspaces.into_iter().flat_map(|keyspace| keyspace.tables.values());
    Ok(tables.map(|table| row(&table.keyspace, "table", &table.name, None)).collect())
}

/// The CREATE statements of the described objects.
fn element_rows(
    schema: &Schema,
    current_keyspace: Option<&str>,
    statement: &Describe,
) -> Result<Vec<Vec<String>>, CqlError> {
    use DescribeTarget as Target;
    let internals = statement.with_internals;
    match &statement.target {
        Target::Schema { full } => {
            let keyspaces = schema.keyspaces.values().filter(|keyspace| *full || !keyspace.is_virtual);
            Ok(keyspaces.flat_map(|keyspace| keyspace_rows(keyspace, internals)).collect())
        }
        Target::Keyspace { only, name } => {
            let given = name.as_ref().map(|name| name.name.as_str());
            let name =
                given.or(current_keyspace).ok_or_else(|| invalid("No keyspace specified and no current keyspace"))?;
            let keyspace = find_keyspace(schema, name)?;
            Ok(if *only { vec![keyspace_row(keyspace)] } else { keyspace_rows(keyspace, internals) })
        }
        Target::Table(name) => {
            let table = find_table(schema, current_keyspace, name)?;
            Ok(table_rows(table, internals))
        }
        Target::Any(name) => any_rows(schema, current_keyspace, name, internals),
        Target::Type(name) => {
            let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
            let found = keyspace.types.get(&name.name.name).ok_or_else(|| not_found(name, keyspace))?;
            Ok(vec![type_row(keyspace, &name.name.name, found)])
        }
        Target::Index(name) => {
            let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
            let (table, index) = keyspace.index(&name.name.name).ok_or_else(|| not_found(name, keyspace))?;
            Ok(vec![index_row(table, index)])
        }
        Target::View(name) => {
            let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
            let (base, view) = keyspace.view(&name.name.name).ok_or_else(|| not_found(name, keyspace))?;
            Ok(vec![view_row(base, view, internals)])
        }
        Target::Function(name) | Target::Aggregate(name) => {
            let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
            Err(not_found(name, keyspace))
        }
        Target::Cluster
        | Target::Keyspaces
        | Target::Tables
        | Target::Types
        | Target::Functions
        | Target::Aggregates => Ok(Vec::new()),
    }
}

/// A name without a keyspace means the keyspace of that name, or else a table, an index or a view.
fn any_rows(
    schema: &Schema,
    current_keyspace: Option<&str>,
    name: &QualifiedName,
    internals: bool,
) -> Result<Vec<Vec<String>>, CqlError> {
    if name.keyspace.is_none() {
        if let Some(keyspace) = schema.keyspace(&name.name.name) {
            return Ok(keyspace_rows(keyspace, internals));
        }
        if current_keyspace.is_none() {
            return Err(invalid(format!("'{}' not found in keyspaces", name.name.name)));
        }
    }
    let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
    match (keyspace.tables.get(&name.name.name), keyspace.index(&name.name.name)) {
        (Some(table), _) => Ok(table_rows(table, internals)),
        (None, Some((table, index))) => Ok(vec![index_row(table, index)]),
        (None, None) => {
            let (base, view) = keyspace.view(&name.name.name).ok_or_else(|| not_found(name, keyspace))?;
            Ok(vec![view_row(base, view, internals)])
        }
    }
}

fn named_keyspace<'a>(current_keyspace: Option<&'a str>, name: &'a QualifiedName) -> Result<&'a str, CqlError> {
    let given = name.keyspace.as_ref().map(|keyspace| keyspace.name.as_str());
    given.or(current_keyspace).ok_or_else(|| invalid("No keyspace specified and no current keyspace"))
}

fn find_keyspace<'a>(schema: &'a Schema, name: &str) -> Result<&'a Keyspace, CqlError> {
    let keyspace = schema.keyspace(name).ok_or_else(|| invalid(format!("'{name}' not found in keyspaces")))?;
    Ok(keyspace)
}

fn find_table<'a>(
    schema: &'a Schema,
    current_keyspace: Option<&str>,
    name: &QualifiedName,
) -> Result<&'a Arc<Table>, CqlError> {
    let keyspace = find_keyspace(schema, named_keyspace(current_keyspace, name)?)?;
    keyspace.tables.get(&name.name.name).ok_or_else(|| not_found(name, keyspace))
}

fn not_found(name: &QualifiedName, keyspace: &Keyspace) -> CqlError {
    invalid(format!("'{}' not found in keyspace '{}'", name.name.name, keyspace.name))
}

fn listed_keyspaces<'a>(schema: &'a Schema, current: Option<&str>) -> Result<Vec<&'a Keyspace>, CqlError> {
    match current {
        Some(name) => Ok(vec![find_keyspace(schema, name)?]),
        None => Ok(schema.keyspaces.values().map(|keyspace| &**keyspace).collect()),
    }
}

fn row(keyspace: &str, kind: &str, name: &str, statement: Option<String>) -> Vec<String> {
    let mut row = vec![quote_name(keyspace).into_owned(), kind.to_owned(), quote_name(name).into_owned()];
    row.extend(statement);
    row
}

fn keyspace_row(keyspace: &Keyspace) -> Vec<String> {
    row(&keyspace.name, "keyspace", &keyspace.name, Some(create_keyspace(keyspace)))
}

fn type_row(keyspace: &Keyspace, name: &str, user_type: &CqlType) -> Vec<String> {
    let mut described = user_type.clone();
    // ALTER TYPE can add a collection that is not frozen, but CREATE TABLE refuses such a type for a column that is not frozen. A
    // field is stored as one value in any case, so the frozen collection means the same.
    let is_open = |column: &Column| matches!(&column.cql_type, CqlType::Udt { name: own, .. } if own == name);
    if let CqlType::Udt { fields, .. } = &mut described
        && keyspace.tables.values().any(|table| table.columns.iter().any(is_open))
    {
        for (_, field) in fields.iter_mut().filter(|(_, field)| field.is_multi_cell()) {
            *field = field.clone().freeze();
        }
    }
    row(&keyspace.name, "type", name, Some(create_type(&keyspace.name, &described)))
}

fn index_row(table: &Table, index: &Index) -> Vec<String> {
    row(&table.keyspace, "index", &index.name, Some(create_index(table, index)))
}

fn view_row(base: &Arc<Table>, view: &MaterializedView, internals: bool) -> Vec<String> {
    row(&base.keyspace, "materialized_view", &view.name, Some(create_view(base, view, internals)))
}

/// A table, and then its indexes and its views.
fn table_rows(table: &Arc<Table>, internals: bool) -> Vec<Vec<String>> {
    let mut indexes: Vec<&Index> = table.indexes.iter().map(|index| &**index).collect();
    indexes.sort_by_cached_key(|index| index.name.to_lowercase());
    let own = row(&table.keyspace, "table", &table.name, Some(create_table(table, internals)));
    let mut views: Vec<&MaterializedView> = table.views.iter().map(Arc::as_ref).collect();
    views.sort_by_cached_key(|view| view.name.to_lowercase());
    let indexes = indexes.into_iter().map(|index| index_row(table, index));
    std::iter::once(own).chain(indexes).chain(views.into_iter().map(|view| view_row(table, view, internals))).collect()
}

fn keyspace_rows(keyspace: &Keyspace, internals: bool) -> Vec<Vec<String>> {
    let tables = keyspace.tables.values().flat_map(|table| table_rows(table, internals));
    let types = keyspace.types.in_creation_order().into_iter().map(|(name, ty)| type_row(keyspace, name, ty));
    std::iter::once(keyspace_row(keyspace)).chain(types).chain(tables).collect()
}
