//! CQL: statements of every kind with what they give, and some that are refused, with their error codes.

use starling_driver::{Column, DriverError, QueryOptions, QueryResult, Session};

use super::cases;

/// Runs the statements of a list. A statement with bind markers is only prepared, and its metadata is compared.
pub async fn check(list: &str, session: &Session) -> Vec<String> {
    cases::check(list, async |statement| {
        let done = if statement.contains('?') || statement.contains(" :") {
            let prepared = session.prepare(statement).await;
            prepared.map(|s| format!("takes ({}), gives ({})", columns(&s.variables()), columns(&s.columns())))
        } else {
            session.query(statement, &[], &QueryOptions::default()).await.map(|result| shown(&result))
        };
        match done {
            Ok(outcome) => outcome.replace('\n', "\\n"),
            Err(DriverError::Server(error)) => format!("error 0x{:04X}", error.code()),
            Err(error) => panic!("{statement}: {error}"),
        }
    })
    .await
}

fn columns(columns: &[Column]) -> String {
    columns.iter().map(|column| format!("{} {}", column.name, column.cql_type)).collect::<Vec<_>>().join(", ")
}

fn shown(result: &QueryResult) -> String {
    if result.columns().is_empty() {
        return "done".to_owned();
    }
    let rows = result.rows().iter().map(|row| {
        let cells: Vec<String> = row.values().iter().map(|value| value.to_literal()).collect();
        format!(" ({})", cells.join(", "))
    });
    format!("{}:{}", columns(result.columns()), rows.collect::<String>())
}
