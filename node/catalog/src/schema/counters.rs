//! The rules for counter tables, whose static and regular columns are all counters.

use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::error::{config, invalid};
use super::{Column, Table};

fn is_counter(column: &Column) -> bool {
    matches!(column.cql_type, CqlType::Counter)
}

impl Table {
    /// Whether this is a counter table. It stays one even if all its counters are dropped.
    pub fn is_counter(&self) -> bool {
        self.columns.last().is_some_and(is_counter) || !self.dropped_counters.is_empty()
    }
}

/// Refuses a new table that mixes counters with other values, or whose counters would expire.
pub(super) fn check_new_table(table: &Table) -> Result<(), CqlError> {
    let mut values = table.columns.iter().filter(|column| !column.kind.is_primary_key());
    if values.any(|column| is_counter(column) != table.is_counter()) {
        return Err(invalid("Cannot mix counter and non counter columns in the same table"));
    }
    check_options(table)
}

/// Refuses a default TTL for a counter table.
pub(super) fn check_options(table: &Table) -> Result<(), CqlError> {
    if table.is_counter() && table.options.default_ttl_s > 0 {
        return Err(invalid("Cannot set default_time_to_live on a table with counters"));
    }
    Ok(())
}

/// Checks a column that was just added. `was_counter`: whether the table was a counter table before.
pub(super) fn check_added(table: &Table, was_counter: bool, name: &str) -> Result<(), CqlError> {
    let Some(column) = table.column(name) else { return Ok(()) };
    let misplaced = |column: &str, kind: &str| {
        config(format!(
            "{}.{}: Cannot have a {column} column (\"{name}\") in a {kind} table",
            table.keyspace, table.name
        ))
    };
    match (table.dropped_counters.contains(name), was_counter, is_counter(column)) {
        (true, _, true) => Err(invalid(format!("Cannot re-add previously dropped counter column {name}"))),
        (true, _, false) => Err(invalid(format!(
            "Cannot add a column '{name}' of type {}, incompatible with previously dropped column '{name}' of type counter",
            column.cql_type
        ))),
        (false, true, false) => Err(misplaced("non counter", "counter")),
        (false, false, true) => Err(misplaced("counter", "non counter")),
        (false, _, _) => Ok(()),
    }
}
