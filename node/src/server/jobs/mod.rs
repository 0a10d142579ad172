//! Background jobs.

pub mod indexing;
pub mod maintenance;
pub mod purging;
