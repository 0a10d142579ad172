//! Resolves the names in a statement: keyspace, table and columns.

use std::sync::Arc;

use starling_catalog::schema::name::quote_name;
use starling_catalog::schema::{Column, ColumnKind, Keyspace, Schema, StreamPart, Table, TableRole, UserTypes};
use starling_cql_lite::ast::{Identifier, QualifiedName};
use starling_cql_lite::protocol::error::CqlError;

use super::errors::{invalid, undefined_column};
use super::materialized_view::ViewPlan;

/// A table, with its columns grouped by kind.
#[derive(Clone, Debug)]
pub struct TableInfo {
    /// The table's definition.
    pub table: Arc<Table>,
    /// Whether the table is virtual: a system table whose rows are computed.
    pub is_virtual: bool,
    /// Indices into `table.columns` of the partition key's components, in their order.
    pub partition_key: Vec<usize>,
    /// Indices of the clustering columns, in their order.
    pub clustering: Vec<usize>,
    /// Indices of all columns, in the order of `SELECT *`.
    pub select_order: Vec<usize>,
    /// The user-defined types of the table's keyspace, which type hints can name.
    pub types: UserTypes,
    /// If the table is `NAME_changes`: the table whose changes it shows.
    pub captured: Option<Arc<TableInfo>>,
    /// Set if the table is a materialized view.
    pub view: Option<Arc<ViewPlan>>,
}

impl TableInfo {
    /// Groups the columns of a table.
    pub fn new(table: Arc<Table>, is_virtual: bool) -> TableInfo {
        let mut ranked: Vec<(u8, usize, &str, usize)> =
            table.columns.iter().enumerate().map(|(index, column)| rank(index, column)).collect();
        ranked.sort_unstable();
        let of_rank = |wanted: u8| ranked.iter().filter(|entry| entry.0 == wanted).map(|entry| entry.3).collect();
        TableInfo {
            partition_key: of_rank(0),
            clustering: of_rank(1),
            select_order: ranked.iter().map(|entry| entry.3).collect(),
            is_virtual,
            types: UserTypes::default(),
            captured: None,
            view: None,
            table: Arc::clone(&table),
        }
    }

    /// A column by its index in `table.columns`.
    ///
    /// # Panics
    /// If the index is not one of this table.
    pub fn column(&self, index: usize) -> &Column {
        &self.table.columns[index]
    }

    /// The index of a column, by its name in a statement.
    ///
    /// # Errors
    /// `Invalid` if the table has no such column.
    pub fn find(&self, name: &Identifier) -> Result<usize, CqlError> {
        self.position(&name.name)
            .ok_or_else(|| undefined_column(&name.to_string(), &self.table.keyspace, &self.table.name))
    }

    /// The index of a column, by its exact name.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.table.columns.iter().position(|column| column.name == name)
    }

    /// The names of columns, separated by ", ".
    pub fn names(&self, indices: &[usize]) -> String {
        let names: Vec<&str> = indices.iter().map(|&index| self.column(index).name.as_str()).collect();
        names.join(", ")
    }

    /// Whether the table has static columns.
    pub fn has_static(&self) -> bool {
        self.table.columns.iter().any(|column| column.kind == ColumnKind::Static)
    }
}

fn rank(index: usize, column: &Column) -> (u8, usize, &str, usize) {
    let name = column.name.as_str();
    match column.kind {
        ColumnKind::PartitionKey(position) => (0, position, name, index),
        ColumnKind::Clustering { position, .. } => (1, position, name, index),
        ColumnKind::Static => (2, 0, name, index),
        ColumnKind::Regular => (3, 0, name, index),
    }
}

/// Finds a table by its name in a statement; `session` is the keyspace of USE, for names without a keyspace.
///
/// # Errors
/// `Invalid` if the keyspace or table does not exist, or if no keyspace is given.
pub(crate) fn table(schema: &Schema, session: Option<&str>, name: &QualifiedName) -> Result<TableInfo, CqlError> {
    let keyspace_name = name.keyspace.as_ref().map(|keyspace| keyspace.name.as_str()).or(session).ok_or_else(|| {
        invalid("No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename")
    })?;
    let keyspace = schema
        .keyspaces
        .get(keyspace_name)
        .ok_or_else(|| invalid(format!("keyspace {keyspace_name} does not exist")))?;
    let (name, mut view) = (&name.name.name, None);
    let table = if let Some(table) = keyspace.tables.get(name) {
        Arc::clone(table)
    } else if let Some((base, definition)) = keyspace.view(name) {
        Arc::clone(&view.insert(Arc::new(ViewPlan::new(base, definition, &keyspace.types)?)).table)
    } else {
        Arc::new(keyspace.stream_table(name).ok_or_else(|| no_table(keyspace, name))?)
    };
    let owner = keyspace.tables.get(table.owner_name()).filter(|_| table.role() == TableRole::ChangeLog);
    let captured = owner.map(|owner| Arc::new(TableInfo::new(Arc::clone(owner), false)));
    Ok(TableInfo { types: keyspace.types.clone(), captured, view, ..TableInfo::new(table, keyspace.is_virtual) })
}

fn no_table(keyspace: &Keyspace, name: &str) -> CqlError {
    let owner = StreamPart::ALL.into_iter().find_map(|part| keyspace.tables.get(name.strip_suffix(part.suffix())?));
    let is_taken =
        |owner: &Table, part: StreamPart| keyspace.has_table_or_view(&format!("{}{}", owner.name, part.suffix()));
    match owner.filter(|_| !keyspace.is_virtual) {
        Some(owner) if owner.is_counter() || owner.is_compact => invalid(format!(
            "table {name} does not exist, because the changes of tables with counters or COMPACT STORAGE are not captured"
        )),
        Some(owner) if StreamPart::ALL.into_iter().any(|part| is_taken(owner, part)) => invalid(format!(
            "table {name} does not exist, because the changes of {} are not captured: another table has a name that its \
             stream needs",
            owner.name
        )),
        Some(owner) => invalid(format!(
            "table {name} does not exist, because the changes of {0}.{1} are not captured. To capture them, run ALTER TABLE \
             {0}.{1} WITH cdc = true",
            quote_name(&owner.keyspace),
            quote_name(&owner.name)
        )),
        None => invalid(format!("table {name} does not exist")),
    }
}
