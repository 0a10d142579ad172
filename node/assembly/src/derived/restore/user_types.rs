//! Brings the user-defined types of restored tables into the target keyspace.

use starling_catalog::schema::{ColumnKind, Keyspace, Table};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

/// Adds the snapshot's types that `target` lacks. Unless `adds_all`, only the types that the selected tables use are added.
pub(super) fn add_types(target: &mut Keyspace, selected: &Keyspace, adds_all: bool) -> Result<(), CqlError> {
    let columns = || selected.tables.values().flat_map(|table| &table.columns);
    for (name, user_type) in selected.types.in_creation_order() {
        if adds_all || columns().any(|column| column.cql_type.uses_type(name)) {
            target.types.adopt(&target.name, name, user_type).map_err(CqlError::Invalid)?;
        }
    }
    Ok(())
}

/// A table of the snapshot with the types of `target`. ALTER TYPE may have added or renamed fields since.
pub(super) fn with_types_of(target: &Keyspace, table: &Table) -> Result<Table, CqlError> {
    let resolved = target.types.resolve_columns(table).map_err(CqlError::Invalid)?;
    for (was, now) in table.columns.iter().zip(&resolved.columns) {
        // A further field changes the bytes of a partition key, and a duration has no place in any key or index.
        let may_grow = match now.kind {
            ColumnKind::PartitionKey(_) => false,
            ColumnKind::Clustering { .. } => !now.cql_type.contains_duration(),
            ColumnKind::Static | ColumnKind::Regular => {
                table.indexes_on(now.id).next().is_none() || !now.cql_type.contains_duration()
            }
        };
        if !can_read(&now.cql_type, &was.cql_type, may_grow) {
            return Err(CqlError::Invalid(format!(
                "column {} of table {} has the type {}, which keyspace {} defines differently: restore into another \
                 keyspace (--into NAME)",
                was.name, table.name, was.cql_type, target.name
            )));
        }
    }
    Ok(resolved)
}

/// Whether values that were stored as `was` can be read as `now`.
fn can_read(now: &CqlType, was: &CqlType, may_grow: bool) -> bool {
    let (inner_now, inner_was) = (now.inner_types(), was.inner_types());
    let has_room = inner_now.len() == inner_was.len() || (may_grow && inner_now.len() > inner_was.len());
    // The text names user-defined types without their fields.
    now.to_string() == was.to_string()
        && has_room
        && inner_now.into_iter().zip(inner_was).all(|(now, was)| can_read(now, was, may_grow))
}
