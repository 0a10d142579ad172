//! Checks the table in docs/manual/availability.md while faults last.
//!
//! [`health`] records which nodes and links have faults, from the simulated machines and not from the nodes' own opinions. [`probes`]
//! sends every kind of request, and [`table`] says which of them must succeed. [`incidents`] are faults that last long enough for that.

mod health;
mod incidents;
mod last_writes;
mod probes;
mod progress;
mod table;

pub(crate) use health::Health;
pub use incidents::Incident;
pub(crate) use incidents::Plan;
pub(crate) use probes::Probes;
