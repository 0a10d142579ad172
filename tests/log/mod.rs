//! The log of membership and schema in real processes: concurrent schema changes while nodes are killed, a lost
//! majority and the recovery from it, seeds without their disk, members that go and come.
//!
//! With STARLING_FULL_TESTS set, the long forms run: a thousand statements, and five rounds of each lost disk.

pub mod admin;
mod audit;
pub mod client;
mod datacenters;
mod ddl;
mod founding;
mod majority;
mod members;
pub mod object_store;
mod recovery;
mod snapshots;
mod statements;
mod two_clusters;

/// Whether the long forms are asked for.
fn is_full() -> bool {
    std::env::var_os("STARLING_FULL_TESTS").is_some()
}
