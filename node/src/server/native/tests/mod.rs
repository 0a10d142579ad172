//! Tests of client connections against a node that keeps its data in memory.

mod access;
mod closing;
mod cluster_creation;
mod connections;
mod encryption;
pub(super) mod fixture;
mod framings;
mod gated_engine;
mod hostile;
mod large_rows;
mod overload;
mod permissions;
mod request_ids;
mod scans;
mod spread;
mod stamps;
mod statements;
