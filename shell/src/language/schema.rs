//! Loads the names in the cluster's schema.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

pub(crate) use starling_cql_advice::complete::Kind;
use starling_cql_advice::names;
pub(crate) use starling_cql_advice::names::Keyspace;
use starling_driver::{ConsistencyLevel, DriverError, FromRow, NodeSession, QueryOptions};

pub(crate) const VIEWS: &str = "SELECT keyspace_name, view_name, base_table_name FROM system_schema.views";
/// Every role may run this query, unlike a query of `system_views.streams`. The flags exclude tables with counters or
/// COMPACT STORAGE, which accept `cdc = true` but get no stream.
pub(crate) const CAPTURED_TABLES: &str =
    "SELECT keyspace_name, table_name FROM system_schema.tables WHERE cdc = true AND flags = {'compound'}";

/// The end of the name of a change stream's table.
pub(crate) const CHANGES_SUFFIX: &str = "_changes";
/// The most used columns that such a table has beside the captured columns. `system_schema` does not list them.
const CHANGE_COLUMNS: &str = "shard sequence last_sequence complete_until operation change_id issued_at stamp";

#[derive(Debug, Default)]
pub(crate) struct Schema {
    /// Its tables include views and streams.
    pub names: names::Schema,
    /// The views and streams, by keyspace and name.
    derived: BTreeMap<(String, String), Kind>,
}

impl Schema {
    pub fn kind(&self, keyspace: &str, name: &str) -> Kind {
        self.derived.get(&(keyspace.to_owned(), name.to_owned())).copied().unwrap_or(Kind::Table)
    }

    fn keyspace(&mut self, name: String) -> &mut Keyspace {
        self.names.keyspace(name)
    }

    fn add_stream(&mut self, keyspace: String, table: &str) {
        let tables = &mut self.keyspace(keyspace.clone()).tables;
        let (name, mut columns) = (format!("{table}{CHANGES_SUFFIX}"), tables.get(table).cloned().unwrap_or_default());
        columns.extend(CHANGE_COLUMNS.split(' ').map(str::to_owned));
        if let Entry::Vacant(free) = tables.entry(name.clone()) {
            free.insert(columns);
            self.derived.insert((keyspace, name), Kind::Stream);
        }
    }
}

/// The keyspace, the name and the table of each materialized view.
pub(crate) async fn views(session: &mut NodeSession) -> Result<Vec<(String, String, String)>, DriverError> {
    all_rows(session, VIEWS).await
}

/// The keyspace and the name of each table with a change stream.
pub(crate) async fn captured_tables(session: &mut NodeSession) -> Result<Vec<(String, String)>, DriverError> {
    all_rows(session, &format!("{CAPTURED_TABLES} ALLOW FILTERING")).await
}

/// All rows of a query on the node's own tables.
pub(crate) async fn all_rows<T: FromRow>(session: &mut NodeSession, cql: &str) -> Result<Vec<T>, DriverError> {
    let (mut options, mut rows) = (QueryOptions::default().consistency(ConsistencyLevel::One), Vec::new());
    loop {
        let page = session.query(cql, &options).await?;
        for row in page.rows_as()? {
            rows.push(row?);
        }
        match page.paging_state() {
            Some(state) => options = options.paging_state(state.clone()),
            None => return Ok(rows),
        }
    }
}

pub(crate) async fn load(session: &mut NodeSession) -> Result<Schema, DriverError> {
    let mut schema = Schema::default();
    for (name,) in all_rows(session, "SELECT keyspace_name FROM system_schema.keyspaces").await? {
        schema.keyspace(name);
    }
    for source in ["system_schema", "system_virtual_schema"] {
        let query = format!("SELECT keyspace_name, table_name, column_name FROM {source}.columns");
        for (keyspace, table, column) in all_rows(session, &query).await? {
            schema.keyspace(keyspace).tables.entry(table).or_default().push(column);
        }
    }
    for (keyspace, name) in all_rows(session, "SELECT keyspace_name, type_name FROM system_schema.types").await? {
        schema.keyspace(keyspace).types.push(name);
    }
    for (keyspace, name) in all_rows(session, "SELECT keyspace_name, index_name FROM system_schema.indexes").await? {
        schema.keyspace(keyspace).indexes.push(name);
    }
    let views = views(session).await?.into_iter();
    schema.derived.extend(views.map(|(keyspace, name, _)| ((keyspace, name), Kind::View)));
    // Other servers may lack the column `cdc`.
    for (keyspace, table) in captured_tables(session).await.unwrap_or_default() {
        schema.add_stream(keyspace, &table);
    }
    Ok(schema)
}

#[cfg(test)]
pub(super) fn example() -> Schema {
    let mut schema = Schema::default();
    let shop = schema.keyspace("shop".to_owned());
    shop.tables.insert("orders".to_owned(), vec!["customer".to_owned(), "Total".to_owned(), "number".to_owned()]);
    shop.tables.insert("offers".to_owned(), vec!["price".to_owned()]);
    shop.types.push("address".to_owned());
    shop.indexes.push("by_number".to_owned());
    schema.keyspace("system".to_owned());
    schema
}

/// The same with a view and a change stream.
#[cfg(test)]
pub(super) fn example_with_derived() -> Schema {
    let mut schema = example();
    schema.keyspace("shop".to_owned()).tables.insert("orders_by_number".to_owned(), vec!["number".to_owned()]);
    schema.derived.insert(("shop".to_owned(), "orders_by_number".to_owned()), Kind::View);
    schema.add_stream("shop".to_owned(), "orders");
    schema
}
