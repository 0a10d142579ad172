//! What a load does: the kinds of operations, the tables that they need, and how each operation is chosen and run.

pub mod conditional;
pub mod increments;
mod insertions;
pub mod own;
pub mod points;
pub mod time_series;
pub mod transfers;
mod values;
pub mod ycsb;

use std::future::Future;

use anyhow::Result;
use scylla::client::session::Session;
use scylla::response::query_result::QueryResult;

use crate::args::{BenchArgs, Distribution};
use crate::failure;

/// A load. Which operation has which number follows from the seed, whatever the order in which they end.
pub trait Workload: Send + Sync + 'static {
    /// The kinds of operations, by which they are counted, with their shares.
    fn shares(&self) -> Vec<(String, u64)>;

    /// The size and the distribution of its data.
    fn data(&self) -> Data;

    /// The tables to fill before the operations.
    fn tables(&self) -> Vec<TableLoad>;

    /// Writes a row of one of these tables, the first of which has the number 0.
    fn write_row(&self, table: usize, row: u64) -> impl Future<Output = Outcome> + Send;

    /// Chooses operation number `index` for this seed, and runs it.
    fn run(&self, seed: u64, index: u64) -> impl Future<Output = Outcome> + Send;

    /// The session with the servers.
    fn session(&self) -> &Session;
}

/// The size and the distribution of a workload's data, as far as it has one of each.
#[derive(Clone, Copy, Debug)]
pub struct Data {
    /// Number of keys.
    pub keys: Option<u64>,
    /// How keys are chosen.
    pub distribution: &'static str,
    /// Exponent of that distribution.
    pub exponent: Option<f64>,
    /// Size of a value in bytes.
    pub value_bytes: Option<u32>,
}

impl Data {
    /// What the arguments say.
    fn of(args: &BenchArgs) -> Data {
        let (distribution, exponent) = match args.distribution {
            Distribution::Uniform => ("Uniform", None),
            Distribution::Zipfian => ("Zipfian", Some(args.zipf_exponent)),
        };
        Data { keys: Some(args.keys), distribution, exponent, value_bytes: Some(args.value_bytes) }
    }
}

/// A table to fill before the measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableLoad {
    /// Name of the table.
    pub name: String,
    /// Number of rows.
    pub rows: u64,
}

/// How an operation ended.
pub struct Outcome {
    /// The place of its kind in [`Workload::shares`].
    pub kind: usize,
    /// Whether it found what it should, or a short message by which failures are counted.
    pub result: Result<Found, String>,
}

/// Whether a read returned all rows that it should.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// All rows, or the operation was a write.
    All,
    /// Some rows are missing.
    RowsMissing,
}

/// Shares as people write them: `read=95,insert=5`.
pub fn mix(shares: &[(String, u64)]) -> String {
    let shares: Vec<String> =
        shares.iter().filter(|(_, share)| *share > 0).map(|(kind, share)| format!("{kind}={share}")).collect();
    shares.join(",")
}

/// The result of a write.
fn written<E: std::error::Error>(result: Result<QueryResult, E>) -> Result<Found, String> {
    result.map(|_| Found::All).map_err(message)
}

/// The result of a read that should find at least as many rows.
fn found<E: std::error::Error>(result: Result<QueryResult, E>, rows: usize) -> Result<Found, String> {
    Ok(if rows_in(result)? < rows { Found::RowsMissing } else { Found::All })
}

fn rows_in<E: std::error::Error>(result: Result<QueryResult, E>) -> Result<usize, String> {
    Ok(result.map_err(message)?.into_rows_result().map_err(message)?.rows_num())
}

fn message(error: impl std::error::Error) -> String {
    failure::kind(&error.to_string())
}
