//! Schema metadata: keyspaces, tables, columns, user-defined types, indexes and views, read from `system_schema` on demand.

use std::collections::BTreeMap;

use starling_ring::ConsistencyLevel;

use crate::{DriverError, FromRow, Session};

/// Large enough that most results are a single page, whatever the session's default page size is.
const PAGE_ROWS: u32 = 5_000;

/// A keyspace with its tables and types; from [`Session::keyspace_metadata`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceMetadata {
    /// The keyspace's name, without quotes.
    pub name: String,
    /// The option `durable_writes`.
    pub durable_writes: bool,
    /// The option `replication`: the strategy's `class`, and the replication factors.
    pub replication: BTreeMap<String, String>,
    /// The tables by name, without the materialized views.
    pub tables: BTreeMap<String, TableMetadata>,
    /// The materialized views by name.
    pub views: BTreeMap<String, ViewMetadata>,
    /// The user-defined types by name.
    pub types: BTreeMap<String, UserTypeMetadata>,
}

/// A table with its columns and indexes; from [`Session::table_metadata`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableMetadata {
    /// The table's name, without quotes.
    pub name: String,
    /// The partition key and the clustering columns in key order, then the static and the regular columns by name.
    pub columns: Vec<ColumnMetadata>,
    /// The indexes, sorted by name.
    pub indexes: Vec<IndexMetadata>,
}

impl TableMetadata {
    /// The column with this name.
    pub fn column(&self, name: &str) -> Option<&ColumnMetadata> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// The columns of the partition key, in key order.
    pub fn partition_key(&self) -> impl Iterator<Item = &ColumnMetadata> {
        self.columns.iter().filter(|column| column.kind == ColumnKind::PartitionKey)
    }

    /// The clustering columns, in key order.
    pub fn clustering_key(&self) -> impl Iterator<Item = &ColumnMetadata> {
        self.columns.iter().filter(|column| column.kind == ColumnKind::Clustering)
    }
}

/// A materialized view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ViewMetadata {
    /// The view's name and columns.
    pub table: TableMetadata,
    /// The name of its base table, without quotes.
    pub base_table: String,
    /// Its WHERE clause as CQL, without that keyword.
    pub where_clause: String,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ColumnMetadata {
    /// The column's name, without quotes.
    pub name: String,
    /// The type as CQL text, such as `map<text, frozen<address>>`.
    pub cql_type: String,
    /// The column's role in the table.
    pub kind: ColumnKind,
    /// The index within the partition key or among the clustering columns, from 0. `None` for other columns.
    pub position: Option<usize>,
    /// The sort order of a clustering column. `None` for other columns.
    pub clustering_order: Option<ClusteringOrder>,
}

/// The role of a column in its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ColumnKind {
    /// A part of the partition key.
    PartitionKey,
    /// A clustering column.
    Clustering,
    /// A column with one value per partition.
    Static,
    /// A column with one value per row.
    Regular,
}

/// The sort order of a clustering column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusteringOrder {
    /// `ASC`.
    Ascending,
    /// `DESC`.
    Descending,
}

/// A secondary index.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexMetadata {
    /// The index's name, without quotes.
    pub name: String,
    /// `CUSTOM` for an index with a class, such as SAI. Otherwise `COMPOSITES` or `KEYS`.
    pub kind: String,
    /// The options, including `target` and the `class_name` of a custom index.
    pub options: BTreeMap<String, String>,
}

impl IndexMetadata {
    /// The indexed column as CQL text, such as `price` or `keys(labels)`. A custom index may have no target.
    pub fn target(&self) -> Option<&str> {
        self.options.get("target").map(String::as_str)
    }
}

/// A user-defined type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserTypeMetadata {
    /// The type's name, without quotes.
    pub name: String,
    /// The name of each field and its type as CQL text, in the order of the definition.
    pub fields: Vec<(String, String)>,
}

const COLUMNS: &str = "table_name, column_name, type, kind, position, clustering_order FROM system_schema.columns";
type ColumnRow = (String, String, String, String, i32, String);

const INDEXES: &str = "table_name, index_name, kind, options FROM system_schema.indexes";
type IndexRow = (String, String, String, BTreeMap<String, String>);

impl Session {
    /// Reads the sorted names of all keyspaces, including system keyspaces but not virtual keyspaces.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn keyspace_names(&self) -> Result<Vec<String>, DriverError> {
        let rows: Vec<(String,)> = self.schema_rows("keyspace_name FROM system_schema.keyspaces", &[]).await?;
        let mut names: Vec<String> = rows.into_iter().map(|(name,)| name).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Reads a keyspace with its tables and user-defined types; `None` if the keyspace does not exist. The name is
    /// case-sensitive and has no quotes.
    ///
    /// Each call runs several queries, and nothing is cached. If another client changes the schema during the call, the
    /// result may show only a part of that change.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn keyspace_metadata(&self, keyspace: &str) -> Result<Option<KeyspaceMetadata>, DriverError> {
        // Servers refuse an empty partition key.
        if keyspace.is_empty() {
            return Ok(None);
        }
        let key = [keyspace];
        let mut found = self.schema_rows("durable_writes, replication FROM system_schema.keyspaces", &key).await?;
        let Some((durable_writes, replication)) = found.pop() else { return Ok(None) };
        let types: Vec<(String, Vec<String>, Vec<String>)> =
            self.schema_rows("type_name, field_names, field_types FROM system_schema.types", &key).await?;
        let views: Vec<(String, String, String)> =
            self.schema_rows("view_name, base_table_name, where_clause FROM system_schema.views", &key).await?;
        let mut tables = self.read_tables(&key, views.iter().map(|(name, ..)| (name.clone(),)).collect()).await?;
        let views = views.into_iter().filter_map(|(name, base_table, where_clause)| {
            Some((name.clone(), ViewMetadata { table: tables.remove(&name)?, base_table, where_clause }))
        });
        let views = views.collect();
        let types = types.into_iter().map(|(name, field_names, field_types)| {
            (name.clone(), UserTypeMetadata { name, fields: field_names.into_iter().zip(field_types).collect() })
        });
        let (name, types) = (keyspace.to_owned(), types.collect());
        Ok(Some(KeyspaceMetadata { name, durable_writes, replication, tables, views, types }))
    }

    /// As [`Session::keyspace_metadata`], for a single table; `None` if the keyspace or the table does not exist.
    ///
    /// ```no_run
    #[doc = include_str!("../examples/documented/table_metadata.rs")]
    /// ```
    ///
    /// # Errors
    /// As [`Session::query`].
    pub async fn table_metadata(&self, keyspace: &str, table: &str) -> Result<Option<TableMetadata>, DriverError> {
        if keyspace.is_empty() {
            return Ok(None);
        }
        Ok(self.read_tables(&[keyspace, table], Vec::new()).await?.remove(table))
    }

    /// Reads the tables that `key` selects, and the views with these names.
    async fn read_tables(
        &self,
        key: &[&str],
        mut names: Vec<(String,)>,
    ) -> Result<BTreeMap<String, TableMetadata>, DriverError> {
        names.extend(self.schema_rows::<(String,)>("table_name FROM system_schema.tables", key).await?);
        let columns = self.schema_rows(COLUMNS, key).await?;
        assemble_tables(names, columns, self.schema_rows(INDEXES, key).await?)
    }

    /// Runs `SELECT {selection}`. `key` is empty, or restricts the rows to a keyspace, or to a keyspace and a table.
    async fn schema_rows<T: FromRow>(&self, selection: &str, key: &[&str]) -> Result<Vec<T>, DriverError> {
        let restriction = match key {
            [] => "",
            [_] => " WHERE keyspace_name = ?",
            _ => " WHERE keyspace_name = ? AND table_name = ?",
        };
        let select = format!("SELECT {selection}{restriction}");
        self.cql(&select, key).consistency(ConsistencyLevel::One).page_size(PAGE_ROWS).all().await
    }
}

/// Joins the rows of three queries. Columns without a table are ignored: they belong to a materialized view, or to a
/// table that was created between the queries. A table without columns was dropped between the queries.
fn assemble_tables(
    names: Vec<(String,)>,
    columns: Vec<ColumnRow>,
    indexes: Vec<IndexRow>,
) -> Result<BTreeMap<String, TableMetadata>, DriverError> {
    let empty = |name: String| (name.clone(), TableMetadata { name, columns: Vec::new(), indexes: Vec::new() });
    let mut tables: BTreeMap<_, _> = names.into_iter().map(|(name,)| empty(name)).collect();
    for row in columns {
        if let Some(table) = tables.get_mut(&row.0) {
            table.columns.push(parse_column(row)?);
        }
    }
    for (table, name, kind, options) in indexes {
        if let Some(table) = tables.get_mut(&table) {
            table.indexes.push(IndexMetadata { name, kind, options });
        }
    }
    tables.retain(|_, table| !table.columns.is_empty());
    for table in tables.values_mut() {
        // The rows arrive sorted by name, and this sort is stable.
        table.columns.sort_by_key(|column| (column.kind, column.position));
    }
    Ok(tables)
}

fn parse_column((table, name, cql_type, kind, position, order): ColumnRow) -> Result<ColumnMetadata, DriverError> {
    let kind = match kind.as_str() {
        "partition_key" => ColumnKind::PartitionKey,
        "clustering" => ColumnKind::Clustering,
        "static" => ColumnKind::Static,
        "regular" => ColumnKind::Regular,
        _ => return Err(DriverError::Column(format!("{name} of the table {table} has the unknown kind {kind:?}"))),
    };
    let clustering_order = match order.as_str() {
        "asc" => Some(ClusteringOrder::Ascending),
        "desc" => Some(ClusteringOrder::Descending),
        _ => None,
    };
    // Columns outside the primary key have the position -1.
    Ok(ColumnMetadata { name, cql_type, kind, position: usize::try_from(position).ok(), clustering_order })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(table: &str, name: &str, kind: &str, position: i32) -> ColumnRow {
        (table.to_owned(), name.to_owned(), "int".to_owned(), kind.to_owned(), position, "none".to_owned())
    }

    #[test]
    fn materialized_views_and_dropped_tables_are_left_out() {
        let names = vec![("dropped".to_owned(),), ("t".to_owned(),)];
        let columns = vec![row("t", "k", "partition_key", 0), row("view", "k", "partition_key", 0)];
        let indexes = vec![("new".to_owned(), "i".to_owned(), "CUSTOM".to_owned(), BTreeMap::new())];
        let tables = assemble_tables(names, columns, indexes).unwrap();
        assert_eq!(tables.keys().collect::<Vec<_>>(), ["t"]);
        assert_eq!((tables["t"].columns.len(), tables["t"].indexes.len()), (1, 0));
    }

    #[test]
    fn an_unknown_column_kind_is_an_error() {
        let error = parse_column(row("t", "c", "hidden", -1)).unwrap_err();
        assert_eq!(error.to_string(), "column c of the table t has the unknown kind \"hidden\"");
    }
}
