//! The scenario `indexes`: queries by index and vector searches under faults, while indexes are created and dropped.
//!
//! `table` describes the table of a seed, and `write` and `query` draw the statements. `model` knows the values that each cell
//! may have, and `check` compares a query's result with the model. `clients` sends the statements and makes replicas miss
//! writes. `replicas` checks each node's index entries, and `ending` repeats queries after all indexes were dropped.

mod check;
mod clients;
mod ending;
mod model;
mod profile;
mod query;
mod replicas;
mod table;
mod write;

#[cfg(test)]
mod tests;

pub(crate) use clients::Indexes;
pub(crate) use profile::Profile;

/// Counts of the completed operations in the scenario `indexes`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Queries that were answered up to their last page, vector searches included.
    pub queries: u64,
    /// The queries for which the model allowed only one set of matching rows.
    pub exact_queries: u64,
    /// Vector searches that were answered.
    pub vector_searches: u64,
    /// The queries among them that match or rank by words.
    pub text_searches: u64,
    /// Lookups that replicas have answered from index entries, since their last start.
    pub lookups: u64,
    /// Vector searches that replicas have answered from their lists, since their last start.
    pub approximations: u64,
    /// Rows that queries have returned.
    pub rows: u64,
    /// Acknowledged writes that one replica was made to miss.
    pub missed_writes: u64,
    /// Acknowledged CREATE INDEX and DROP INDEX statements during the load.
    pub index_changes: u64,
    /// Acknowledged TRUNCATE statements.
    pub truncations: u64,
}
