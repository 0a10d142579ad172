//! Lets the links between nodes deliver their messages to a [`Node`].

use std::net::SocketAddr;

use starling_message::{Inbox, Stamped};
use starling_ring::HostId;
use uuid::Uuid;

use crate::Node;

impl Inbox for Node {
    fn on_peer_message(&self, from: HostId, message: Stamped) {
        Node::on_peer_message(self, from, message);
    }

    fn on_cluster_heard(&self, cluster_id: Uuid) {
        self.log.on_cluster_heard(cluster_id);
    }

    fn internode_address(&self, host: HostId) -> Option<SocketAddr> {
        self.log.internode_address(host)
    }

    fn is_in_other_datacenter(&self, host: HostId) -> Option<bool> {
        let view = self.view()?;
        let datacenter = view.topology().datacenter_of(view.topology().index_of(host)?)?;
        Some(datacenter != view.local_datacenter_index())
    }
}
