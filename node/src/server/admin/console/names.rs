//! The names in the schema, for the console's completion, its advice and its list of tables.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde_json::{Value, json};
use starling_catalog::schema::{Column, ColumnKind, Keyspace, Schema, Table, TableRole};
use starling_catalog::system::is_system_keyspace;
use starling_cql_advice::complete::Kind;
use starling_cql_advice::{names, quoted};

use crate::server::admin::answer;
use crate::server::admin::reports::member_cluster_state;
use crate::server::management::reports::Reports;

pub(super) fn column_names(columns: &[Column]) -> Vec<String> {
    columns.iter().map(|column| column.name.to_string()).collect()
}

/// The tables of a keyspace, each followed by its views and the table of its change stream.
fn readable_tables(keyspace: &Keyspace) -> Vec<Arc<Table>> {
    let mut tables = Vec::new();
    for table in keyspace.tables.values() {
        tables.push(table.clone());
        let changes = table.stream_tables().filter(|part| part.role() == TableRole::ChangeLog);
        tables.extend(table.view_tables().chain(changes).map(Arc::new));
    }
    tables
}

pub(super) fn names_in(schema: &Schema) -> names::Schema {
    let mut known = names::Schema::default();
    for (name, keyspace) in &schema.keyspaces {
        let (names, tables) = (known.keyspace(name.clone()), readable_tables(keyspace));
        names.tables = tables.iter().map(|table| (table.name.clone(), column_names(&table.columns))).collect();
        names.types = keyspace.types.iter().map(|(name, _)| name.to_owned()).collect();
        let indexes = keyspace.tables.values().flat_map(|table| &table.indexes);
        names.indexes = indexes.map(|index| index.name.clone()).collect();
    }
    known
}

/// The kind of a table in [`names_in`].
pub(super) fn kind_in(schema: &Schema, keyspace: &str, name: &str) -> Kind {
    match schema.keyspaces.get(keyspace) {
        Some(keyspace) if keyspace.tables.contains_key(name) => Kind::Table,
        Some(keyspace) if keyspace.view(name).is_some() => Kind::View,
        _ => Kind::Stream,
    }
}

fn describe_column(column: &Column) -> Value {
    let kind = match column.kind {
        ColumnKind::PartitionKey(_) => "partition_key",
        ColumnKind::Clustering { .. } => "clustering",
        ColumnKind::Static => "static",
        ColumnKind::Regular => "regular",
    };
    json!({ "name": column.name, "cql": quoted(&column.name), "type": column.cql_type.to_string(), "kind": kind })
}

fn describe_table(table: &Table) -> Value {
    let kind = match table.role() {
        TableRole::ViewEntries => "view",
        TableRole::ChangeLog => "stream",
        _ => "table",
    };
    json!({
        "name": table.name,
        "cql": format!("{}.{}", quoted(&table.keyspace), quoted(&table.name)),
        "kind": kind,
        "columns": table.columns.iter().map(describe_column).collect::<Value>(),
    })
}

/// All keyspaces with their tables and columns. `cql` is a name as it is written in a statement.
pub(super) async fn list(State(reports): State<Arc<Reports>>) -> Response {
    let build = move || {
        let cluster = member_cluster_state(&reports)?;
        let keyspaces = cluster.schema().keyspaces.iter().map(|(name, keyspace)| {
            let tables: Value = readable_tables(keyspace).iter().map(|table| describe_table(table)).collect();
            json!({ "name": name, "is_system": is_system_keyspace(name), "tables": tables })
        });
        let keyspaces: Value = keyspaces.collect();
        Ok(json!({ "keyspaces": keyspaces }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}
