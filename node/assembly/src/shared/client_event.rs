//! Changes of the cluster that clients are told about.

use std::net::IpAddr;

use starling_catalog::schema::change::SchemaChange;

/// Events that clients can register for.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientEvent {
    /// A node joined the cluster (`NEW_NODE`), with its address and port for clients.
    NewNode(IpAddr, u16),
    /// A node left the cluster (`REMOVED_NODE`).
    RemovedNode(IpAddr, u16),
    /// A node is up (`UP`).
    Up(IpAddr, u16),
    /// A node is down (`DOWN`).
    Down(IpAddr, u16),
    /// The schema changed (`SCHEMA_CHANGE`).
    Schema(SchemaChange),
}
