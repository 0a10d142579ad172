//! Finds the columns of a table that have constraints. They refuse a written null, so COPY and `migrate` have to write around them.

use starling_cql_lite::ast::{Constraint, Statement};
use starling_cql_lite::parser::parse_statement;
use starling_driver::{CqlError, DriverError, Session};

#[derive(Clone, Debug, Default)]
pub(crate) struct Constraints {
    pub columns: Vec<String>,
    /// Whether a column is NOT NULL. Every INSERT then has to set that column.
    pub has_required: bool,
}

impl Constraints {
    /// `table` is the name in a statement. Only DESCRIBE shows constraints.
    pub async fn read(session: &Session, table: &str) -> Result<Constraints, DriverError> {
        let described = match session.query(&format!("DESCRIBE TABLE {table}"), &[], &Default::default()).await {
            // A server without DESCRIBE has no constraints.
            Err(DriverError::Server(CqlError::Syntax(_))) => return Ok(Constraints::default()),
            described => described?,
        };
        let text: Option<String> = described.rows().first().map(|row| row.get("create_statement")).transpose()?;
        Ok(Constraints::of(&text.unwrap_or_default()))
    }

    /// The constraints of a CREATE TABLE.
    pub fn of(statement: &str) -> Constraints {
        let Ok(Statement::CreateTable(table)) = parse_statement(statement).map(|parsed| parsed.statement) else {
            return Constraints::default();
        };
        let constrained = table.columns.iter().filter(|column| !column.constraints.is_empty());
        Constraints {
            has_required: constrained.clone().any(|column| column.constraints.contains(&Constraint::NotNull)),
            columns: constrained.map(|column| column.name.name.clone()).collect(),
        }
    }
}
