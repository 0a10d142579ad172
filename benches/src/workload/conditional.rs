//! Conditional updates whose condition always holds: each on a partition of its own, or all on one partition.

use anyhow::Result;
use scylla::client::session::Session;
use scylla::errors::ExecutionError;
use scylla::response::query_result::QueryResult;
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::{Consistency, SerialConsistency};
use scylla::value::{CqlValue, Row};

use super::values::Values;
use super::{Data, Found, Outcome, TableLoad, Workload, message, written};
use crate::args::{BenchArgs, Level, Workload as Kind};
use crate::{connection, keys};

const TABLE: &str = "$.guarded (key bigint PRIMARY KEY, owner int, value blob)";
const INSERT: &str = "INSERT INTO $.guarded (key, owner, value) VALUES (?, 1, ?)";
const UPDATE: &str = "UPDATE $.guarded SET value = ? WHERE key = ? IF owner = 1";

/// The failure of an update that was not applied. It ends the run, because such updates cost less than applied ones.
pub const NOT_APPLIED: &str = "the condition should hold, but the update was not applied";

/// The statements, and the rows that they update.
pub struct Conditional {
    session: Session,
    insert: PreparedStatement,
    update: PreparedStatement,
    rows: u64,
    value_bytes: u32,
    values: Values,
}

impl Conditional {
    /// Creates the table if it is missing, and prepares the statements.
    ///
    /// # Errors
    /// A statement is refused.
    pub async fn open(session: Session, args: &BenchArgs) -> Result<Conditional> {
        connection::create_tables(&session, args.replication_factor, &[TABLE]).await?;
        let mut insert = connection::prepare(&session, INSERT).await?;
        // The conditions are checked by a quorum, which has to find the row whatever `--consistency` is.
        insert.set_consistency(Consistency::All);
        let mut update = connection::prepare(&session, UPDATE).await?;
        let is_local = matches!(args.consistency, Level::LocalOne | Level::LocalQuorum);
        let serial = if is_local { SerialConsistency::LocalSerial } else { SerialConsistency::Serial };
        update.set_serial_consistency(Some(serial));
        let rows = if args.workload == Kind::ConditionalContended { 1 } else { args.keys };
        let values = Values::new(args.seed, args.value_bytes);
        Ok(Conditional { session, insert, update, rows, value_bytes: args.value_bytes, values })
    }
}

impl Workload for Conditional {
    fn shares(&self) -> Vec<(String, u64)> {
        vec![("conditional".into(), 1)]
    }

    fn data(&self) -> Data {
        Data { keys: Some(self.rows), distribution: "Sequential", exponent: None, value_bytes: Some(self.value_bytes) }
    }

    fn tables(&self) -> Vec<TableLoad> {
        vec![TableLoad { name: "guarded".into(), rows: self.rows }]
    }

    async fn write_row(&self, _: usize, row: u64) -> Outcome {
        let result = self.session.execute_unpaged(&self.insert, (row as i64, self.values.of(row, 0))).await;
        Outcome { kind: 0, result: written(result) }
    }

    /// Takes the keys in turn, so that the operations in flight have different keys if there are enough.
    async fn run(&self, seed: u64, index: u64) -> Outcome {
        let key = (keys::below(keys::random(seed, 0), self.rows) + index) % self.rows;
        let result = self.session.execute_unpaged(&self.update, (self.values.of(key, index), key as i64)).await;
        Outcome { kind: 0, result: applied(result) }
    }

    fn session(&self) -> &Session {
        &self.session
    }
}

/// The result of a conditional write that should be applied.
fn applied(result: Result<QueryResult, ExecutionError>) -> Result<Found, String> {
    let rows = result.map_err(message)?.into_rows_result().map_err(message)?;
    match rows.first_row::<Row>().map_err(message)?.columns.first() {
        Some(Some(CqlValue::Boolean(true))) => Ok(Found::All),
        _ => Err(NOT_APPLIED.to_owned()),
    }
}
