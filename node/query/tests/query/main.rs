//! Tests of planning, schema changes and system tables.

mod plan;
mod schema;
mod system;
