//! Increments of counters.

use anyhow::Result;
use scylla::client::session::Session;
use scylla::statement::prepared::PreparedStatement;

use super::{Data, Outcome, TableLoad, Workload, written};
use crate::args::BenchArgs;
use crate::connection;
use crate::keys::{self, KeyChooser};

const TABLE: &str = "$.totals (key bigint PRIMARY KEY, total counter)";
const INCREMENT: &str = "UPDATE $.totals SET total = total + 1 WHERE key = ?";

/// The statement, and how its keys are chosen.
pub struct Increments {
    session: Session,
    increment: PreparedStatement,
    rows: u64,
    keys: KeyChooser,
    data: Data,
}

impl Increments {
    /// Creates the table if it is missing, and prepares the statement.
    ///
    /// # Errors
    /// A statement is refused.
    pub async fn open(session: Session, args: &BenchArgs) -> Result<Increments> {
        connection::create_tables(&session, args.replication_factor, &[TABLE]).await?;
        let increment = connection::prepare(&session, INCREMENT).await?;
        let keys = KeyChooser::new(args.distribution, args.keys, args.zipf_exponent);
        Ok(Increments { session, increment, rows: args.keys, keys, data: Data { value_bytes: None, ..Data::of(args) } })
    }

    async fn increment(&self, key: u64) -> Outcome {
        Outcome { kind: 0, result: written(self.session.execute_unpaged(&self.increment, (key as i64,)).await) }
    }
}

impl Workload for Increments {
    fn shares(&self) -> Vec<(String, u64)> {
        vec![("increment".into(), 1)]
    }

    fn data(&self) -> Data {
        self.data
    }

    /// An increment reads the counter first, so all counters exist before the measurement.
    fn tables(&self) -> Vec<TableLoad> {
        vec![TableLoad { name: "totals".into(), rows: self.rows }]
    }

    async fn write_row(&self, _: usize, row: u64) -> Outcome {
        self.increment(row).await
    }

    async fn run(&self, seed: u64, index: u64) -> Outcome {
        self.increment(self.keys.choose(keys::random(seed, index))).await
    }

    fn session(&self) -> &Session {
        &self.session
    }
}
