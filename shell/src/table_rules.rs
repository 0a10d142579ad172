//! The parts of a table's definition that decide which statements COPY and `migrate` can write its rows with.

use starling_cql_lite::ast::{Constraint, Property, PropertyValue, Statement};
use starling_cql_lite::parser::parse_statement;
use starling_driver::{CqlError, DriverError, Session};

#[derive(Clone, Debug, Default)]
pub(crate) struct TableRules {
    /// The columns that have constraints. They refuse a written null.
    pub constrained: Vec<String>,
    /// The columns that are NOT NULL. Every INSERT has to set them.
    pub required: Vec<String>,
    /// A row of a compact table may lack its last clustering columns.
    pub is_compact: bool,
    /// A table with `transactional_mode` refuses USING TIMESTAMP.
    pub is_transactional: bool,
}

impl TableRules {
    /// `table` is the full name of a table or a view in a statement. Only DESCRIBE shows constraints.
    pub async fn read(session: &Session, table: &str) -> Result<TableRules, DriverError> {
        let described = match session.query(&format!("DESCRIBE {table}"), &[], &Default::default()).await {
            // A server without DESCRIBE has no constraints.
            Err(DriverError::Server(CqlError::Syntax(_))) => return Ok(TableRules::default()),
            described => described?,
        };
        let text: Option<String> = described.rows().first().map(|row| row.get("create_statement")).transpose()?;
        Ok(TableRules::of(&text.unwrap_or_default()))
    }

    /// The rules of a CREATE TABLE.
    pub fn of(statement: &str) -> TableRules {
        let Ok(Statement::CreateTable(table)) = parse_statement(uncommented(statement)).map(|parsed| parsed.statement)
        else {
            return TableRules::default();
        };
        let names = |is_wanted: fn(&[Constraint]) -> bool| {
            let columns = table.columns.iter().filter(|column| is_wanted(&column.constraints));
            columns.map(|column| column.name.name.clone()).collect()
        };
        TableRules {
            constrained: names(|constraints| !constraints.is_empty()),
            required: names(|constraints| constraints.contains(&Constraint::NotNull)),
            is_compact: table.compact_storage,
            is_transactional: table.properties.iter().any(enables_transactions),
        }
    }
}

fn enables_transactions(Property { name, value }: &Property) -> bool {
    name.name == "transactional_mode" && matches!(value, PropertyValue::Constant(mode) if mode.to_string() != "'off'")
}

/// Cassandra describes a compact table inside a comment.
pub(crate) fn uncommented(described: &str) -> &str {
    let inside = described.strip_prefix("/*").and_then(|text| text.get(text.find("CREATE TABLE")?..text.rfind("*/")?));
    inside.unwrap_or(described)
}
