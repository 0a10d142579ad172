//! The definitions that all nodes share: keyspaces and tables, roles and permissions, and the system tables. Pure.

pub mod auth;
pub mod schema;
pub mod system;
