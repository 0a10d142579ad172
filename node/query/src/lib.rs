//! Statements: plans reads and writes, applies schema changes, and computes the rows of system tables. Pure.

pub mod ddl;
pub mod plan;
pub mod system;
