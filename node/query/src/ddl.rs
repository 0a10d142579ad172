//! Applies schema changes. The catalog computes the new schema, and the planner checks its column masks and views.

use starling_catalog::schema::{ChangeContext, Schema, SchemaOutcome, apply_with_masks};
use starling_cql_lite::ast::Statement;
use starling_cql_lite::protocol::error::CqlError;

use crate::plan::{PlannerMasks, check_views};

/// Applies a statement to a schema, which may lack the system keyspaces.
///
/// # Errors
/// `Invalid`, `Config`, `Syntax`, `AlreadyExists` and `Unauthorized`, in the same cases as Cassandra; `Invalid` for
/// features that are not supported yet.
pub fn apply(
    schema: &Schema,
    current_keyspace: Option<&str>,
    statement: &Statement,
    context: &ChangeContext<'_>,
) -> Result<SchemaOutcome, CqlError> {
    let outcome = apply_with_masks(schema, current_keyspace, statement, context, &PlannerMasks)?;
    check_views(schema, &outcome.schema)?;
    Ok(outcome)
}
