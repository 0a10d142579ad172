//! Connects to the nodes of the own datacenter at their private addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use starling_message::Destination;
use starling_ring::HostId;

use super::Links;

/// The two addresses of a node. They have the same port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPair {
    /// The private address counts only while the cluster knows the node by this address. So a clone never contacts its original.
    pub public: IpAddr,
    /// The address within the datacenter.
    pub private: IpAddr,
}

impl Links {
    /// Sets the private addresses of other nodes. A node that is connected only by another address gets a new connection, which takes
    /// over the messages.
    #[doc(hidden)]
    pub fn set_private_addresses(self: &Arc<Self>, pairs: BTreeMap<HostId, AddressPair>) {
        let earlier = std::mem::replace(&mut *self.private_addresses.lock(), pairs.clone());
        for (host, _) in pairs.into_iter().filter(|(host, pair)| earlier.get(host) != Some(pair)) {
            let (to, links) = (Destination::Host(host), self.clone());
            let connected = self.peers.read().open_link(to).map(|link| link.remote_address());
            if let Some(private) = self.private_address(host).filter(|private| connected != Some(*private)) {
                self.runtime.spawn(async move {
                    if let Err(error) = links.dial_at(to, private).await {
                        links.warn_of_private_address(host, &error, connected.is_some());
                    }
                });
            }
        }
    }

    fn private_address(&self, host: HostId) -> Option<SocketAddr> {
        let (pair, public) = (*self.private_addresses.lock().get(&host)?, self.inbox()?.internode_address(host)?);
        (pair.public == public.ip()).then(|| SocketAddr::new(pair.private, public.port()))
    }

    /// Tries a node's private address first. A wrong private address must not cut the node off.
    pub(super) async fn dial_host(self: &Arc<Self>, host: HostId, public: SocketAddr) -> Result<()> {
        let to = Destination::Host(host);
        let Some(private) = self.private_address(host) else { return self.dial_at(to, public).await };
        let Err(error) = self.dial_at(to, private).await else { return Ok(()) };
        // The node may have connected by itself meanwhile, after a restart.
        if self.peers.read().is_linked(to) {
            return Ok(());
        }
        if self.dial_at(to, public).await.is_err() {
            return Err(error);
        }
        // The node may also have started between the two attempts.
        if let Err(error) = self.dial_at(to, private).await {
            self.warn_of_private_address(host, &error, true);
        }
        Ok(())
    }

    /// A node that answers at no address is left to failure detection.
    fn warn_of_private_address(&self, host: HostId, error: &anyhow::Error, is_connected: bool) {
        if is_connected {
            tracing::warn!(
                "node {host} is not reached at its private address, so its traffic uses the public one: {error:#}. Check its \
                 listen_address and its certificate, or turn prefer_local off"
            );
        }
    }
}
