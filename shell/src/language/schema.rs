//! Loads the names in the cluster's schema.

pub(crate) use starling_cql_advice::names::{Keyspace, Schema};
use starling_driver::{ConsistencyLevel, DriverError, FromRow, NodeSession, QueryOptions};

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
