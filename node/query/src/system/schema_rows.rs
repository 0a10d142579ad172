//! The tables of `system_schema`, which describe user keyspaces and most system keyspaces.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::property::PropertyValue;
use starling_catalog::schema::{
    CLIENT_TIMESTAMPS, ClientTimestamps, Column, ColumnKind, EMPTY_TYPE, Keyspace, Schema, Table, TableOptions,
    rate_limit,
};
use starling_catalog::system::is_virtual_only;
use starling_cql_lite::types::CqlType;
use starling_ring::Member;

use super::partitions::PartitionsBuilder;
use super::wire::{boolean, double, int, list, position, text, text_map, text_set, timestamp, uuid};

/// `system_schema.keyspaces`.
pub fn keyspaces(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for keyspace in listed(schema) {
        builder.row([
            ("keyspace_name", text(&keyspace.name)),
            ("durable_writes", boolean(keyspace.durable_writes)),
            ("replication", text_map(keyspace.replication.options().iter())),
        ]);
    }
}

/// `system_schema.tables`.
pub fn tables(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in listed(schema).flat_map(|keyspace| keyspace.tables.values()) {
        builder.row(table_row(table));
    }
}

/// `system_schema.views`.
pub fn views(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in listed(schema).flat_map(Keyspace::view_tables) {
        let Some((base, view)) = table.as_view() else { continue };
        let mut row = table_row(&table);
        row.retain(|(name, _)| !["table_name", "flags"].contains(name));
        row.extend([
            ("view_name", text(&view.name)),
            ("base_table_id", uuid(base.uuid)),
            ("base_table_name", text(&base.name)),
            ("include_all_columns", boolean(view.selected.is_none())),
            ("where_clause", text(&view.where_clause)),
        ]);
        builder.row(row);
    }
}

/// `system.built_views`.
pub fn built_views(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in schema.tables() {
        for view in table.views.iter().filter(|view| view.build.is_complete()) {
            builder.row([
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&view.name)),
                ("status_replicated", boolean(true)),
            ]);
        }
    }
}

/// `system_distributed.view_build_status`. A view is built for all nodes at once.
pub fn view_build_status(schema: &Schema, members: &[Member], builder: &mut PartitionsBuilder<'_>) {
    for (table, view) in schema.tables().flat_map(|table| table.views.iter().map(move |view| (table, view))) {
        for member in members {
            builder.row([
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&view.name)),
                ("host_id", uuid(member.host_id.0)),
                ("status", text(if view.build.is_complete() { "SUCCESS" } else { "STARTED" })),
            ]);
        }
    }
}

/// The tables that `system_schema` lists, each followed by its views.
fn tables_and_views(schema: &Schema) -> impl Iterator<Item = Arc<Table>> {
    let tables = listed(schema).flat_map(|keyspace| keyspace.tables.values());
    tables.flat_map(|table| std::iter::once(Arc::clone(table)).chain(table.view_tables().map(Arc::new)))
}

/// `system_schema.columns`.
pub fn columns(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in tables_and_views(schema) {
        for column in &table.listed_columns() {
            builder.row(column_row(&table, column));
        }
    }
}

/// `system_schema.dropped_columns`.
pub fn dropped_columns(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in listed(schema).flat_map(|keyspace| keyspace.tables.values()) {
        for column in table.dropped_columns() {
            builder.row([
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("column_name", text(column.name)),
                ("dropped_time", timestamp(column.dropped_us / 1_000)),
                ("kind", text(column.kind)),
                ("type", text(column.type_name)),
            ]);
        }
    }
}

/// `system_schema.indexes`.
pub fn indexes(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in listed(schema).flat_map(|keyspace| keyspace.tables.values()) {
        for index in &table.indexes {
            let mut options = index.options.clone();
            options.insert("target".to_owned(), index.target_text(table));
            options.extend(index.class_name.clone().map(|class| ("class_name".to_owned(), class)));
            builder.row([
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("index_name", text(&index.name)),
                ("kind", text(if index.class_name.is_some() { "CUSTOM" } else { "COMPOSITES" })),
                ("options", text_map(options.iter())),
            ]);
        }
    }
}

/// `system_schema.types`.
pub fn types(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for keyspace in listed(schema) {
        for (name, user_type) in keyspace.types.iter() {
            let fields = user_type.fields().unwrap_or_default();
            builder.row([
                ("keyspace_name", text(&keyspace.name)),
                ("type_name", text(name)),
                ("field_names", list(fields.iter().map(|(field, _)| text(field)))),
                ("field_types", list(fields.iter().map(|(_, cql_type)| text(&cql_type.to_string())))),
            ]);
        }
    }
}

/// `system_schema.column_masks`.
pub fn column_masks(schema: &Schema, builder: &mut PartitionsBuilder<'_>) {
    for table in tables_and_views(schema) {
        for (column, mask) in table.columns.iter().filter_map(|column| Some((column, column.mask.as_ref()?))) {
            let is_null = |argument: &String| argument == "null";
            let plain = |argument: &String| match argument.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
                Some(quoted) => quoted.replace("''", "'"),
                None if is_null(argument) => String::new(),
                None => argument.clone(),
            };
            builder.row([
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("column_name", text(&column.name)),
                ("function_keyspace", text("system")),
                ("function_name", text(&mask.function)),
                ("function_argument_nulls", list(mask.arguments.iter().map(|argument| boolean(is_null(argument))))),
                (
                    "function_argument_types",
                    list(mask.argument_types(&column.cql_type.to_string()).iter().map(|name| text(name))),
                ),
                ("function_argument_values", list(mask.arguments.iter().map(|argument| text(&plain(argument))))),
            ]);
        }
    }
}

/// The keyspaces that `system_schema` lists; `system_virtual_schema` has the others.
fn listed(schema: &Schema) -> impl Iterator<Item = &Keyspace> {
    schema.keyspaces.values().map(|keyspace| &**keyspace).filter(|keyspace| !is_virtual_only(&keyspace.name))
}

fn table_row(table: &Table) -> Vec<(&'static str, Bytes)> {
    let options = &table.options;
    let mut row = vec![
        ("keyspace_name", text(&table.keyspace)),
        ("table_name", text(&table.name)),
        ("comment", text(&options.comment)),
        // These options do not exist any more, but drivers expect the columns.
        ("dclocal_read_repair_chance", double(0.0)),
        ("read_repair_chance", double(0.0)),
        ("default_time_to_live", int(options.default_ttl_s)),
        ("extensions", extensions(options)),
        ("flags", text_set(table.flags().iter().map(|flag| (*flag).to_owned()))),
        ("gc_grace_seconds", int(options.gc_grace_s)),
        ("id", uuid(table.uuid)),
    ];
    for name in ["additional_write_policy", "read_repair", "speculative_retry"] {
        row.push((name, simple(options, name)));
    }
    row.push(("cdc", boolean(options.texts.contains_key("cdc"))));
    for name in ["allow_auto_snapshot", "incremental_backups"] {
        row.push((name, boolean(number(options, name, PropertyValue::as_bool))));
    }
    for name in ["bloom_filter_fp_chance", "crc_check_chance"] {
        row.push((name, double(number(options, name, PropertyValue::as_double))));
    }
    for name in ["max_index_interval", "memtable_flush_period_in_ms", "min_index_interval"] {
        row.push((name, int(number(options, name, PropertyValue::as_int))));
    }
    for name in ["caching", "compaction", "compression"] {
        let value = options.text_value(name);
        row.push((name, value.as_map(name).map(|map| text_map(map.iter())).unwrap_or_default()));
    }
    // Shown only if it differs from the default, as in Cassandra.
    if options.texts.contains_key("memtable") {
        row.push(("memtable", simple(options, "memtable")));
    }
    row
}

/// Options that Cassandra does not have. The column is a map of blobs, which has the same encoding as a map of texts.
fn extensions(options: &TableOptions) -> Bytes {
    let own = match options.client_timestamps() {
        ClientTimestamps::Honour => None,
        ClientTimestamps::Server => Some((CLIENT_TIMESTAMPS.to_owned(), "server".to_owned())),
    };
    let mode = options.texts.get_key_value(starling_catalog::schema::transactional::OPTION);
    let mode = mode.map(|(name, value)| (name.clone(), value.trim_matches('\'').to_owned()));
    text_map(
        own.iter()
            .chain(&mode)
            .map(|(name, value)| (name, value))
            .chain(options.texts.get_key_value(rate_limit::OPTION)),
    )
}

fn simple(options: &TableOptions, name: &'static str) -> Bytes {
    options.text_value(name).as_text(name).map(text).unwrap_or_default()
}

/// Parses an option's value, which was validated when it was set.
fn number<T: Default, E>(
    options: &TableOptions,
    name: &'static str,
    read: impl FnOnce(&PropertyValue, &str) -> Result<T, E>,
) -> T {
    read(&options.text_value(name), name).unwrap_or_default()
}

/// A row of the table `columns`, which `system_schema` and `system_virtual_schema` both have.
pub fn column_row(table: &Table, column: &Column) -> [(&'static str, Bytes); 8] {
    let (order, at) = match column.kind {
        ColumnKind::PartitionKey(at) => ("none", Some(at)),
        ColumnKind::Clustering { position, reversed: false } => ("asc", Some(position)),
        ColumnKind::Clustering { position, reversed: true } => ("desc", Some(position)),
        ColumnKind::Static | ColumnKind::Regular => ("none", None),
    };
    let type_name = match &column.cql_type {
        CqlType::Custom(class) if class == EMPTY_TYPE => "empty".to_owned(),
        other => other.to_string(),
    };
    [
        ("keyspace_name", text(&table.keyspace)),
        ("table_name", text(&table.name)),
        ("column_name", text(&column.name)),
        ("clustering_order", text(order)),
        ("column_name_bytes", text(&column.name)),
        ("kind", text(column.kind.name())),
        ("position", position(at)),
        ("type", text(&type_name)),
    ]
}
