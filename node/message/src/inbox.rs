//! The interface through which the links between nodes hand over what they receive.

use std::net::SocketAddr;

use starling_ring::HostId;
use uuid::Uuid;

use crate::Stamped;

/// Receives messages. Called on the connection's task, so it must not block.
pub trait Inbox: Send + Sync {
    /// Takes a message from a node whose host id its greeting has named.
    fn on_peer_message(&self, from: HostId, message: Stamped);
    /// Notes that a node has greeted as a member of this cluster, even if its connection is then refused.
    fn on_cluster_heard(&self, cluster_id: Uuid);
    /// Address of a member for connections between nodes.
    fn internode_address(&self, host: HostId) -> Option<SocketAddr>;
    /// Whether a node is in another datacenter than this node. `None` while that is not known.
    fn is_in_other_datacenter(&self, _host: HostId) -> Option<bool> {
        None
    }
    /// Where a node is, which may be this node. `None` while that is not known.
    #[doc(hidden)]
    fn location_of(&self, _host: HostId) -> Option<Location> {
        None
    }
}

/// A rack of a datacenter.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    pub datacenter: String,
    pub rack: String,
}
