//! A load of one's own, from a file.

mod column;
mod file;
pub mod shapes;

use anyhow::{Context, Result, ensure};
use scylla::client::session::Session;
use scylla::statement::prepared::PreparedStatement;
use scylla::value::CqlValue;
use serde_saphyr::Spanned;

use super::{Data, Outcome, TableLoad, Workload, found, written};
use crate::{connection, keys};
use column::Maker;
pub use file::File;
use file::Load;

/// The load with its statements.
pub struct Own {
    session: Session,
    makers: Vec<Maker>,
    statements: Vec<Statement>,
    shares: Vec<u64>,
    fills: Vec<Fill>,
}

struct Statement {
    name: String,
    prepared: PreparedStatement,
    /// The columns of its bind markers, by their places among the makers.
    markers: Vec<usize>,
    rows: usize,
}

impl Statement {
    async fn prepare(session: &Session, name: &str, described: &file::Statement, file: &File) -> Result<Statement> {
        let mut prepared = connection::prepare_exactly(session, &described.cql).await?;
        if let Some(level) = described.consistency {
            prepared.set_consistency(level.consistency());
        }
        let mut markers = Vec::new();
        for marker in prepared.get_variable_col_specs().iter() {
            let name = marker.name();
            let found = file.columns.iter().enumerate().find(|(_, (known, _))| *known == name);
            let (place, (_, column)) =
                found.with_context(|| format!("it needs a column `{name}`, which is not described"))?;
            let (kind, server) = (column.value.kind, marker.typ());
            ensure!(column.value.fits(server), "column `{name}` is {server:?} there and {kind:?} in the file");
            markers.push(place);
        }
        Ok(Statement { name: name.to_owned(), prepared, markers, rows: described.rows as usize })
    }
}

/// A statement that runs once for each combination of some columns' values.
struct Fill {
    statement: usize,
    /// These columns with their numbers of values.
    every: Vec<(usize, u64)>,
}

impl Fill {
    fn new(load: &Load, statements: &[Statement], file: &File) -> Result<Fill> {
        let statement = statements.iter().position(|statement| statement.name == load.statement);
        let statement = statement.with_context(|| format!("there is no statement `{}`", load.statement))?;
        let mut every = Vec::new();
        for name in &load.every {
            let column = file.columns.iter().enumerate().find(|(_, (known, _))| *known == name);
            let column = column.and_then(|(place, (_, column))| Some((place, column.value.distinct?)));
            let column = column.with_context(|| format!("column `{name}` has no number of `distinct` values"))?;
            let has_marker = statements[statement].markers.contains(&column.0);
            ensure!(has_marker, "statement `{}` has no marker for `{name}`", load.statement);
            every.push(column);
        }
        Ok(Fill { statement, every })
    }

    fn rows(&self) -> u64 {
        self.every.iter().map(|(_, distinct)| *distinct).fold(1, u64::saturating_mul)
    }

    /// The number of this column's value in combination `row`; `None` if the column is not counted through.
    fn number(&self, column: usize, mut row: u64) -> Option<u64> {
        for (counted, distinct) in &self.every {
            if *counted == column {
                return Some(row % distinct);
            }
            row /= distinct;
        }
        None
    }
}

impl Own {
    /// Makes the file's schema and prepares its statements.
    ///
    /// # Errors
    /// A statement is refused, or does not fit the columns.
    pub async fn open(session: Session, file: &File) -> Result<Own> {
        connection::change_schema(&session, &file.schema).await?;
        let mut statements = Vec::new();
        for (name, described) in &file.statements {
            let statement = Statement::prepare(&session, name, &described.value, file).await;
            statements
                .push(statement.with_context(|| format!("line {}: statement `{name}`", described.referenced.line()))?);
        }
        let fill = |load: &Spanned<Load>| {
            Fill::new(&load.value, &statements, file).with_context(|| format!("line {}", load.referenced.line()))
        };
        Ok(Own {
            fills: file.load.iter().map(fill).collect::<Result<_>>()?,
            makers: file.columns.values().map(|column| Maker::new(column.value.clone())).collect(),
            shares: file.statements.values().map(|statement| statement.value.share.into()).collect(),
            session,
            statements,
        })
    }

    async fn execute(&self, kind: usize, number: impl Fn(usize) -> u64) -> Outcome {
        let statement = &self.statements[kind];
        let values: Vec<CqlValue> =
            statement.markers.iter().map(|column| self.makers[*column].value(number(*column))).collect();
        let result = self.session.execute_unpaged(&statement.prepared, values).await;
        let result = if statement.rows == 0 { written(result) } else { found(result, statement.rows) };
        Outcome { kind, result }
    }
}

impl Workload for Own {
    fn shares(&self) -> Vec<(String, u64)> {
        self.statements.iter().zip(&self.shares).map(|(statement, share)| (statement.name.clone(), *share)).collect()
    }

    fn data(&self) -> Data {
        Data { keys: None, distribution: "Own", exponent: None, value_bytes: None }
    }

    fn tables(&self) -> Vec<TableLoad> {
        let table = |fill: &Fill| TableLoad { name: self.statements[fill.statement].name.clone(), rows: fill.rows() };
        self.fills.iter().map(table).collect()
    }

    async fn write_row(&self, table: usize, row: u64) -> Outcome {
        let fill = &self.fills[table];
        let number = |column: usize| {
            fill.number(column, row)
                .unwrap_or_else(|| self.makers[column].choose(keys::random(row, column as u64), row))
        };
        self.execute(fill.statement, number).await
    }

    async fn run(&self, seed: u64, index: u64) -> Outcome {
        let random = keys::random(seed, index);
        let kind = keys::place(random, &self.shares);
        let number = |column: usize| self.makers[column].choose(keys::random(random, column as u64), index);
        self.execute(kind, number).await
    }

    fn session(&self) -> &Session {
        &self.session
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_gets_every_combination_once() {
        let fill = Fill { statement: 0, every: vec![(4, 3), (1, 5)] };
        assert_eq!(fill.rows(), 15);
        let mut rows: Vec<_> =
            (0..15).map(|row| (fill.number(4, row).unwrap(), fill.number(1, row).unwrap())).collect();
        rows.sort_unstable();
        rows.dedup();
        assert_eq!((rows.len(), rows[0], rows[14]), (15, (0, 0), (2, 4)));
        assert_eq!(fill.number(2, 7), None);
    }
}
