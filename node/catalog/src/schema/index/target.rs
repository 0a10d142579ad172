//! Checks which columns, and which parts of them, can be indexed.

use starling_cql_lite::ast::{self, IndexTargetKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::IndexTarget;
use crate::schema::error::invalid;
use crate::schema::{Column, ColumnKind, Table};

/// The column and the part of it that a statement names.
pub(super) fn resolve<'a>(table: &'a Table, given: &ast::IndexTarget) -> Result<(&'a Column, IndexTarget), CqlError> {
    let name = &given.column;
    let column = table
        .column(&name.name)
        .ok_or_else(|| invalid(format!("Undefined column name {name} in table {}.{}", table.keyspace, table.name)))?;
    check_column(table, column)?;
    let cql_type = &column.cql_type;
    let is_frozen_collection = cql_type.is_collection() && !cql_type.is_multi_cell();
    let (target, function) = match given.kind {
        IndexTargetKind::Simple if !cql_type.is_collection() => (IndexTarget::Value, ""),
        IndexTargetKind::Simple | IndexTargetKind::Values => (IndexTarget::Values, "values"),
        IndexTargetKind::Keys => (IndexTarget::Keys, "keys"),
        IndexTargetKind::Entries => (IndexTarget::Entries, "entries"),
        IndexTargetKind::Full => (IndexTarget::Full, "full"),
    };
    Err(invalid(match target {
        IndexTarget::Full if is_frozen_collection => return Ok((column, target)),
        IndexTarget::Full => "full() indexes can only be created on frozen collections".to_owned(),
        IndexTarget::Value if cql_type.is_multi_cell() => {
            format!("Cannot create index on non-frozen UDT column {name}")
        }
        IndexTarget::Value => return Ok((column, target)),
        _ if is_frozen_collection => format!(
            "Cannot create {function}() index on frozen column {name}. Frozen collections are immutable and must be fully \
             indexed by using the 'full({name})' modifier"
        ),
        _ if !cql_type.is_collection() => {
            format!("Cannot create {function}() index on {name}. Non-collection columns only support simple indexes")
        }
        IndexTarget::Keys | IndexTarget::Entries if !matches!(cql_type, CqlType::Map(..)) => {
            format!("Cannot create index on {function} of column {name} with non-map type")
        }
        IndexTarget::Keys | IndexTarget::Entries | IndexTarget::Values => return Ok((column, target)),
    }))
}

fn check_column(table: &Table, column: &Column) -> Result<(), CqlError> {
    let unsupported = |what: &str| Err(invalid(format!("Secondary indexes are not supported on {what}")));
    if column.cql_type.contains_duration() {
        return unsupported(match column.cql_type.unfrozen() {
            CqlType::Duration => "duration columns",
            CqlType::Tuple(_) => "tuples containing durations",
            CqlType::Udt { .. } => "UDTs containing durations",
            _ => "collections containing durations",
        });
    }
    if table.is_compact && column.kind.is_primary_key() {
        return unsupported("PRIMARY KEY columns in COMPACT STORAGE tables");
    }
    if table.is_compact && table.has_clustering() {
        return unsupported("compact value column of COMPACT STORAGE tables");
    }
    if matches!(column.kind, ColumnKind::PartitionKey(_)) && table.partition_key().len() == 1 {
        return Err(invalid(format!("Cannot create secondary index on the only partition key column {}", column.name)));
    }
    Ok(())
}
