//! System and virtual tables: their columns with kind and type.

use starling_driver::{QueryOptions, Session};

use super::lists::{broken, entries};

/// Reads the columns of all system keyspaces.
pub async fn check(session: &Session) -> Vec<String> {
    let mut columns = Vec::new();
    for source in ["system_schema", "system_virtual_schema"] {
        let query = format!("SELECT keyspace_name, table_name, column_name, kind, type FROM {source}.columns");
        columns.extend(session.query(&query, &[], &QueryOptions::default()).await.unwrap().into_rows());
    }
    let text = |row: &starling_driver::Row, name: &str| row.get::<String>(name).unwrap();
    let of_system = columns.iter().filter(|row| text(row, "keyspace_name").starts_with("system"));
    let offered = entries(of_system.map(|row| {
        let name = ["keyspace_name", "table_name", "column_name"].map(|part| text(row, part)).join(".");
        (name, format!("{} {}", text(row, "kind"), text(row, "type")))
    }));
    broken("tables", &offered, |_, _, _| false)
}
