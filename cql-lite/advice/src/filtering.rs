//! Explains why a query needs ALLOW FILTERING.

use crate::{Word, quoted};

/// The columns of a table. The columns of the primary key are in their order.
#[derive(Debug, Default)]
pub struct Columns {
    /// The columns of the partition key.
    pub partition_key: Vec<String>,
    /// The clustering columns.
    pub clustering: Vec<String>,
    /// The regular and static columns.
    pub others: Vec<String>,
}

/// Whether this is the server's message about a query that needs ALLOW FILTERING.
pub fn is_refusal(message: &str) -> bool {
    message.contains("might involve data filtering")
}

/// Names the table's primary key, and proposes an index on a column that the query restricts.
pub fn advice(query: &[Word<'_>], keyspace: &str, table: &str, columns: &Columns) -> String {
    let list = |names: &[String], separator| names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(separator);
    let Columns { partition_key, clustering, others } = columns;
    let then = if clustering.is_empty() { String::new() } else { format!(", and then by {}", list(clustering, ", ")) };
    let mut advice = format!("The table finds rows by {}{then}.", list(partition_key, " and "));
    let restricted: Vec<String> = query.iter().skip_while(|word| !word.is("where")).filter_map(Word::name).collect();
    if let Some(name) = others.iter().chain(clustering).find(|name| restricted.contains(name)) {
        let [keyspace, table, name] = [keyspace, table, name].map(quoted);
        advice += &format!(" To search by {name} without a scan: CREATE INDEX ON {keyspace}.{table} ({name});");
    }
    advice
}
