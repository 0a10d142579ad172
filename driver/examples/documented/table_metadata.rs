use starling_driver::{DriverError, Session};

pub async fn columns(session: &Session, keyspace: &str, table: &str) -> Result<Vec<String>, DriverError> {
    let Some(table) = session.table_metadata(keyspace, table).await? else { return Ok(Vec::new()) };
    Ok(table.columns.iter().map(|column| format!("{} {} ({:?})", column.name, column.cql_type, column.kind)).collect())
}
