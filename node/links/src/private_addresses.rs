//! Connects to the nodes of this datacenter at their private addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use starling_message::Destination;
use starling_ring::HostId;

use super::Links;

/// The attempt at the public address begins this much later, so that a healthy private network gets no second connection.
const HEAD_START: Duration = Duration::from_millis(100);
/// Time between two attempts at the private address of a node that is connected at its public address.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The two addresses of a node. They have the same port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPair {
    /// The private address counts only while the cluster knows the node by this address. So a clone never contacts its original.
    pub public: IpAddr,
    /// The address within the datacenter.
    pub private: IpAddr,
}

/// The private addresses of other nodes.
#[derive(Default)]
pub(super) struct PrivateAddresses {
    pairs: BTreeMap<HostId, AddressPair>,
    detours: BTreeMap<HostId, Detour>,
}

/// The state of a node that has a private address, but is connected only at its public address.
struct Detour {
    next_attempt: Instant,
    has_warned: bool,
}

impl Links {
    /// Sets the private addresses of other nodes, and moves each node's messages to a connection at that address. Call it several times
    /// a second. A connection at the public address stays open as a fallback.
    #[doc(hidden)]
    pub fn follow_private_addresses(self: &Arc<Self>, pairs: &BTreeMap<HostId, AddressPair>) {
        self.private_addresses.lock().pairs.clone_from(pairs);
        let (mut detours, now) = (BTreeMap::new(), Instant::now());
        for &host in pairs.keys() {
            let Some(private) = self.private_address(host) else { continue };
            let open = self.peers.read().open_links(Destination::Host(host));
            open.iter().for_each(|link| link.set_preferred(link.remote_address() == private));
            if !open.is_empty() && !open.iter().any(|link| link.is_preferred()) {
                detours.insert(host, private);
            }
        }
        let mut addresses = self.private_addresses.lock();
        addresses.detours.retain(|host, _| detours.contains_key(host));
        for (host, private) in detours {
            let detour = addresses.detours.entry(host).or_insert(Detour { next_attempt: now, has_warned: false });
            if now >= detour.next_attempt {
                detour.next_attempt = now + RETRY_INTERVAL;
                self.runtime.spawn(self.clone().end_detour(host, private));
            }
        }
    }

    async fn end_detour(self: Arc<Self>, host: HostId, private: SocketAddr) {
        let Err(error) = self.dial_at(Destination::Host(host), private).await else { return };
        let mut addresses = self.private_addresses.lock();
        if addresses.detours.get_mut(&host).is_some_and(|detour| !std::mem::replace(&mut detour.has_warned, true)) {
            tracing::warn!(
                "node {host} is not reached at its private address, so its traffic uses the public one: {error:#}. If it is up, check \
                 its listen_address, its certificate and the firewall"
            );
        }
    }

    fn private_address(&self, host: HostId) -> Option<SocketAddr> {
        let pair = *self.private_addresses.lock().pairs.get(&host)?;
        let public = self.inbox()?.internode_address(host)?;
        (pair.public == public.ip()).then(|| SocketAddr::new(pair.private, public.port()))
    }

    /// Tries both addresses of a node at once, because either may not answer at all.
    pub(super) async fn dial_host(self: &Arc<Self>, host: HostId, public: SocketAddr) -> Result<()> {
        let to = Destination::Host(host);
        let Some(private) = self.private_address(host) else { return self.dial_at(to, public).await };
        let mut at_private = pin!(self.dial_at(to, private));
        let mut at_public = pin!(async {
            tokio::time::sleep(HEAD_START).await;
            self.dial_at(to, public).await
        });
        tokio::select! {
            outcome = &mut at_private => match outcome {
                Ok(()) => Ok(()),
                Err(error) => at_public.await.map_err(|_| error),
            },
            outcome = &mut at_public => match outcome {
                Ok(()) => Ok(()),
                Err(_) => at_private.await,
            },
        }
    }
}
