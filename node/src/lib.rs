//! The server: runs a node with real clocks, sockets, threads and disks.
//!
//! The layers below the server are crates of their own, in the directories under `node/`. This crate re-exports them
//! at the paths that earlier releases had.

mod former_names;
pub mod server;

pub use starling_assembly as assembly;
pub use starling_catalog::auth;
pub use starling_cluster as cluster;
pub use starling_coordinate as coordinate;
pub use starling_message as message;
pub use starling_ordering::{paxos, time};
pub use starling_query::{plan, system};
pub use starling_settings as settings;
pub use starling_settings::audit;

/// Keyspaces, tables and columns, and the statements that change them.
pub mod schema {
    pub use starling_catalog::schema::*;
    pub use starling_query::ddl::apply;

    /// Schema changes.
    pub mod change {
        pub use starling_catalog::schema::change::*;
        pub use starling_query::ddl::apply;
    }
}
