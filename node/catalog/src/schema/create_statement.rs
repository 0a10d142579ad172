//! Writes the CREATE statements of keyspaces, types, tables, indexes and views, for DESCRIBE.

use std::fmt::Write;
use std::sync::Arc;

use starling_cql_lite::types::CqlType;

use super::name::{quote_name, quote_text};
use super::property::PropertyValue;
use super::table_options::{CLIENT_TIMESTAMPS, ClientTimestamps, TEXT_OPTIONS};
use super::{Column, ColumnKind, Index, Keyspace, MaterializedView, Table, TableRole, rate_limit};

/// The CREATE KEYSPACE statement of a keyspace; a CQL comment for system keyspaces.
pub fn create_keyspace(keyspace: &Keyspace) -> String {
    let name = quote_name(&keyspace.name);
    if keyspace.is_virtual {
        return format!(
            "/*\nWarning: Keyspace {name} is a system keyspace and cannot be recreated with CQL.\n\
             Structure, for reference:\nVIRTUAL KEYSPACE {name};\n*/"
        );
    }
    // Cassandra writes two spaces here.
    format!(
        "CREATE KEYSPACE {name} WITH replication = {}  AND durable_writes = {};",
        keyspace.replication, keyspace.durable_writes
    )
}

/// The CREATE TYPE statement of a user-defined type.
pub fn create_type(keyspace: &str, user_type: &CqlType) -> String {
    let fields = user_type.fields().unwrap_or_default().iter();
    let fields: Vec<String> = fields.map(|(name, ty)| format!("    {} {ty}", quote_name(name))).collect();
    format!("CREATE TYPE {}.{user_type} (\n{}\n);", quote_name(keyspace), fields.join(",\n"))
}

/// The CREATE TABLE statement of a table, which includes the table's id if `internals`; a CQL comment for system
/// tables.
pub fn create_table(table: &Table, internals: bool) -> String {
    let name = format!("{}.{}", quote_name(&table.keyspace), quote_name(&table.name));
    let is_virtual = crate::system::is_system_keyspace(&table.keyspace);
    let body = format!("{name} (\n{}) WITH {}", columns(table), options(table, internals, is_virtual));
    if is_virtual {
        return format!(
            "/*\nWarning: Table {name} is a virtual table and cannot be recreated with CQL.\n\
             Structure, for reference:\nVIRTUAL TABLE {body};\n*/"
        );
    }
    format!("CREATE TABLE {body};")
}

/// The CREATE INDEX statement of an index of `table`.
pub fn create_index(table: &Table, index: &Index) -> String {
    let (name, keyspace) = (quote_name(&index.name), quote_name(&table.keyspace));
    let body = format!("INDEX {name} ON {keyspace}.{} ({})", quote_name(&table.name), index.target_text(table));
    let Some(class) = index.class_name.as_deref().map(quote_text) else { return format!("CREATE {body};") };
    if index.options.is_empty() {
        return format!("CREATE CUSTOM {body} USING {class};");
    }
    format!("CREATE CUSTOM {body} USING {class} WITH OPTIONS = {};", PropertyValue::Map(index.options.clone()).to_cql())
}

/// The CREATE MATERIALIZED VIEW statement of a view of `base`, which includes the view's id if `internals`.
pub fn create_view(base: &Arc<Table>, view: &MaterializedView, internals: bool) -> String {
    let (table, keyspace) = (base.view_table(view), quote_name(&base.keyspace));
    let mut listed = table.columns.clone();
    listed.sort_by_key(|column| column.cql_type.is_multi_cell());
    // `SELECT *` cannot run again once the base table has got a static column.
    let selects_all = view.selected.is_none() && base.static_columns().next().is_none();
    format!(
        "CREATE MATERIALIZED VIEW {keyspace}.{} AS\n    SELECT {}\n    FROM {keyspace}.{}\n    WHERE {}\n    PRIMARY KEY ({})\n WITH {};",
        quote_name(&view.name),
        if selects_all { "*".to_owned() } else { names(&listed) },
        quote_name(&base.name),
        view.where_clause,
        primary_key(&table),
        options(&table, internals, false)
    )
}

fn columns(table: &Table) -> String {
    let single_key = match (table.partition_key(), table.has_clustering()) {
        ([only], false) => Some(only.id),
        _ => None,
    };
    // As in Cassandra, collections that are not frozen come last among the static and among the regular columns.
    let mut listed: Vec<&Column> = table.columns.iter().collect();
    listed.sort_by_key(|column| match column.kind {
        ColumnKind::PartitionKey(_) | ColumnKind::Clustering { .. } => (0, false),
        ColumnKind::Static => (1, column.cql_type.is_multi_cell()),
        ColumnKind::Regular => (2, column.cql_type.is_multi_cell()),
    });
    let mut lines: Vec<String> = listed
        .into_iter()
        .map(|column| {
            let is_static = if column.kind == ColumnKind::Static { " static" } else { "" };
            let mask = column.mask.as_ref().map(|mask| format!(" MASKED WITH {mask}")).unwrap_or_default();
            let check = check_clause(column);
            let is_key = if single_key == Some(column.id) { " PRIMARY KEY" } else { "" };
            format!("    {} {}{is_static}{mask}{check}{is_key}", quote_name(&column.name), column.cql_type)
        })
        .collect();
    if single_key.is_none() {
        lines.push(format!("    PRIMARY KEY ({})", primary_key(table)));
    }
    lines.join(",\n") + "\n"
}

/// The CHECK clause with a space before it; empty if the column has no constraints.
fn check_clause(column: &Column) -> String {
    let constraints: Vec<String> =
        column.constraints.iter().map(|constraint| constraint.to_cql(&column.name)).collect();
    if constraints.is_empty() { String::new() } else { format!(" CHECK {}", constraints.join(" AND ")) }
}

fn primary_key(table: &Table) -> String {
    let mut parts = vec![match table.partition_key() {
        [only] => quote_name(&only.name).into_owned(),
        several => format!("({})", names(several)),
    }];
    if table.has_clustering() {
        parts.push(names(table.clustering()));
    }
    parts.join(", ")
}

fn names(columns: &[Column]) -> String {
    columns.iter().map(|column| quote_name(&column.name)).collect::<Vec<_>>().join(", ")
}

/// The WITH clause. Virtual tables are not stored, so their only option is the comment.
fn options(table: &Table, internals: bool, is_virtual: bool) -> String {
    let mut parts = Vec::new();
    if internals {
        parts.push(format!("ID = {}", table.uuid));
    }
    if table.is_compact {
        parts.push("COMPACT STORAGE".to_owned());
    }
    let order: Vec<String> = table.clustering().iter().map(clustering_order).collect();
    if !order.is_empty() {
        parts.push(format!("CLUSTERING ORDER BY ({})", order.join(", ")));
    }
    let options = &table.options;
    let mut named = vec![("comment", PropertyValue::string(options.comment.clone()))];
    if !is_virtual {
        named.extend(TEXT_OPTIONS.iter().map(|name| (*name, options.text_value(name))));
        if options.client_timestamps() != ClientTimestamps::Honour {
            named.push((CLIENT_TIMESTAMPS, options.text_value(CLIENT_TIMESTAMPS)));
        }
        if options.texts.contains_key(rate_limit::OPTION) {
            named.push((rate_limit::OPTION, options.text_value(rate_limit::OPTION)));
        }
        if table.is_transactional() {
            named.push((super::transactional::OPTION, options.text_value(super::transactional::OPTION)));
        }
        if table.role() != TableRole::ViewEntries {
            named.push(("default_time_to_live", PropertyValue::bare(options.default_ttl_s.to_string())));
        }
        named.push(("gc_grace_seconds", PropertyValue::bare(options.gc_grace_s.to_string())));
    }
    // Cassandra lists the options by name, except that `memtable` follows `compression`.
    named.sort_by_key(|(name, _)| if *name == "memtable" { ("compression", 1) } else { (*name, 0) });
    parts.extend(named.into_iter().map(|(name, value)| format!("{name} = {}", value.to_cql())));
    let mut text = String::new();
    for (index, part) in parts.iter().enumerate() {
        let separator = if index == 0 { "" } else { "\n    AND " };
        // Writing to a String cannot fail.
        let _ = write!(text, "{separator}{part}");
    }
    text
}

fn clustering_order(column: &Column) -> String {
    let descending = matches!(column.kind, ColumnKind::Clustering { reversed: true, .. });
    format!("{} {}", quote_name(&column.name), if descending { "DESC" } else { "ASC" })
}
