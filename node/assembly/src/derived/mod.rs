//! Data that is derived from the rows of tables, and the background work on that data.

pub mod change_streams;
pub mod materialized_views;
pub mod restore;
