//! Clients' statements.
//!
//! The [`processor`] parses a statement, or finds it in the [`prepared`]-statement cache. It checks the client's permissions and the [`guardrails`], and binds
//! the values. Reads and writes then go to the coordinator. A [`schema_change`] and changes of [`roles`] go to the epoch log. A read of
//! a [`system_table`] is answered at once.

mod guardrails;
mod incomplete_tables;
mod one_replica;
mod prepared;
pub(crate) mod processor;
mod rate_limits;
mod rehearsal;
mod roles;
pub(crate) mod schema_change;
mod service_levels;
mod system_table;
mod transactions;
