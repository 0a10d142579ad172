//! Tests of planning, schema changes and system tables.

mod plan;
mod released_traits;
mod schema;
mod system;
