//! Explains why a query needs ALLOW FILTERING.

use starling_cql_lite::ast::Statement;
use starling_cql_lite::parser::parse_statement;

use crate::indexes::{self, Definition, Index};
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

/// Names the table's primary key, and proposes indexes for the query. It assumes that every column can be indexed, so prefer
/// [`advice_in_keyspace`].
pub fn advice(query: &[Word<'_>], keyspace: &str, table: &str, columns: &Columns) -> String {
    key_of("table", columns) + &proposal(keyspace, table, indexes::needed(query, columns))
}

/// Names the primary key of a table or a view. Proposes indexes only if the server accepts them, and the query then needs no
/// ALLOW FILTERING. `described` has the statements that DESCRIBE KEYSPACE returns.
pub fn advice_in_keyspace(
    query: &[Word<'_>],
    keyspace: &str,
    table: &str,
    columns: &Columns,
    described: &[String],
) -> String {
    let schema: Vec<Statement> =
        described.iter().filter_map(|text| Some(parse_statement(text).ok()?.statement)).collect();
    let view = schema.iter().find_map(|statement| match statement {
        Statement::CreateView(view) if view.name.name.name == table => Some(view),
        _ => None,
    });
    if let Some(view) = view {
        let key = key_of("view", columns);
        return format!("{key} A view cannot have an index: add ALLOW FILTERING, or query its table {}.", view.table);
    }
    let definition = Definition::find(&schema, table);
    let missing = definition.as_ref().and_then(|table| table.missing(indexes::needed(query, columns)?, columns));
    let sought =
        indexes::sought_words(query).filter(|(column, _)| missing.is_some() && columns.others.contains(column));
    let by_words = sought.zip(definition).map_or_else(String::new, |((column, words), definition)| {
        let (has_index, [keyspace, table, column]) = (definition.has_text_index(&column), [keyspace, table, &column].map(quoted));
        match has_index {
            true => format!(" To find whole words with the text index, search with {column} : '{words}'"),
            false => format!(
                "\nTo find whole words, a text index is faster: CREATE INDEX ON {keyspace}.{table} ({column}) USING 'sai' WITH OPTIONS = \
                 {{'index_analyzer': 'standard'}}; Then search with {column} : '{words}'"
            ),
        }
    });
    key_of("table", columns) + &proposal(keyspace, table, missing) + &by_words
}

fn list(names: &[String], separator: &str) -> String {
    names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(separator)
}

fn key_of(noun: &str, Columns { partition_key, clustering, .. }: &Columns) -> String {
    let then = if clustering.is_empty() { String::new() } else { format!(", and then by {}", list(clustering, ", ")) };
    format!("The {noun} finds rows by {}{then}.", list(partition_key, " and "))
}

fn proposal(keyspace: &str, table: &str, indexes: Option<Vec<Index>>) -> String {
    let Some(indexes) = indexes.filter(|indexes| !indexes.is_empty()) else { return String::new() };
    let mut names: Vec<String> = indexes.iter().map(|index| index.column.clone()).collect();
    names.dedup();
    let create = |index: &Index| format!("CREATE INDEX ON {}.{} ({index});", quoted(keyspace), quoted(table));
    let statements: Vec<String> = indexes.iter().map(create).collect();
    format!(" To search by {} without a scan: {}", list(&names, " and "), statements.join(" "))
}
