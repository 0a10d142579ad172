//! The connections to each node, and messages that wait for a connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_format::FormatVersion;
use starling_message::{Destination, Lane, Stamped};

use super::connection::Link;
use super::lane::{Frames, LaneError};

/// Maximum size of the messages for one node that wait for a connection, in bytes; further ones are dropped. From one
/// gossip message to the machine's memory divided by the number of nodes.
pub(super) const PENDING_MAX_BYTES: usize = 8 << 20;
/// Maximum number of connections per node; there can be several if both nodes connect at once.
const LINKS_PER_PEER_MAX: usize = 4;
/// Pause after a failed attempt to connect: handshakes are expensive, and a node may refuse them quickly.
const DIAL_PAUSE: Duration = Duration::from_millis(100);

struct Peer {
    links: Vec<Arc<Link>>,
    dialing: bool,
    not_before: Option<Instant>,
    /// Messages that wait for a connection, by lane.
    kept: [Frames; Lane::ALL.len()],
}

/// What happens to a message.
pub enum Route {
    /// Send it on this connection.
    Link(Arc<Link>),
    /// The message waits for a connection.
    Kept {
        /// Whether the caller has to start connecting.
        dial: bool,
    },
    /// The message is dropped.
    Dropped(RouteError),
}

/// Why a message is dropped if there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    /// Too many bytes wait for the connection.
    #[error("too much waits for a link that is being made")]
    Full,
    /// The last attempt to connect failed a moment ago.
    #[error("the last attempt failed a moment ago")]
    Paused,
    /// The message cannot be encoded.
    #[error(transparent)]
    Lane(#[from] LaneError),
}

/// The messages that waited for a connection, by lane.
type Kept = [(Lane, Frames); Lane::ALL.len()];

/// The connections and waiting messages of each destination.
#[derive(Default)]
pub struct Peers(HashMap<Destination, Peer>);

impl Peers {
    /// Decides what to do with a message for `to`. If it has to wait, it is encoded and stored here.
    pub fn route(&mut self, to: Destination, message: &Stamped, now: Instant) -> Route {
        if let Some(link) = self.open_link(to) {
            return Route::Link(link);
        }
        let peer = self.0.entry(to).or_default();
        if peer.not_before.is_some_and(|at| now < at) {
            return Route::Dropped(RouteError::Paused);
        }
        match peer.keep(message) {
            Ok(()) => Route::Kept { dial: !std::mem::replace(&mut peer.dialing, true) },
            Err(error) => Route::Dropped(error),
        }
    }

    /// The newest open connection to a node, among the preferred ones if there are any.
    pub fn open_link(&self, to: Destination) -> Option<Arc<Link>> {
        self.0.get(&to)?.links.iter().filter(|link| link.is_open()).max_by_key(|link| link.is_preferred()).cloned()
    }

    /// All open connections to a node.
    pub fn open_links(&self, to: Destination) -> Vec<Arc<Link>> {
        self.0.get(&to).iter().flat_map(|peer| &peer.links).filter(|link| link.is_open()).cloned().collect()
    }

    /// Whether to reconnect to a node after its connection was lost. Not if there is another connection, an attempt in
    /// progress, or one that failed a moment ago.
    pub fn may_dial_again(&mut self, to: Destination, now: Instant) -> bool {
        let peer = self.0.entry(to).or_default();
        let is_linked = peer.links.iter().any(|link| link.is_open());
        let is_paused = peer.not_before.is_some_and(|at| now < at);
        !is_linked && !is_paused && !std::mem::replace(&mut peer.dialing, true)
    }

    /// Notes the end of an attempt to connect; returns the number of messages that were dropped because it failed.
    pub fn dialled(&mut self, to: Destination, made: bool, now: Instant) -> u64 {
        let Some(peer) = self.0.get_mut(&to) else { return 0 };
        peer.dialing = false;
        if made || !peer.links.is_empty() {
            return 0;
        }
        peer.not_before = Some(now + DIAL_PAUSE);
        peer.take_kept().iter().map(|(_, frames)| frames.count()).sum()
    }

    /// Adds a connection; returns the messages that waited for it. Connections that it replaces are added to
    /// `superseded`.
    pub fn add(&mut self, to: Destination, link: &Arc<Link>, superseded: &mut Vec<Arc<Link>>) -> Kept {
        let peer = self.0.entry(to).or_default();
        // Connections from before the other node's restart are dead.
        let is_old = |l: &Arc<Link>| l.host_id == link.host_id && l.generation < link.generation;
        superseded.extend(peer.links.extract_if(.., |l| is_old(l)));
        peer.links.push(link.clone());
        if peer.links.len() > LINKS_PER_PEER_MAX {
            superseded.push(peer.links.remove(0));
        }
        peer.not_before = None;
        peer.take_kept()
    }

    /// Whether a connection to `to` is open.
    pub fn is_linked(&self, to: Destination) -> bool {
        self.0.get(&to).is_some_and(|peer| peer.links.iter().any(|link| link.is_open()))
    }

    /// Removes a connection that has ended.
    pub fn remove(&mut self, link: &Arc<Link>) {
        self.0.retain(|_, peer| {
            peer.links.retain(|l| !Arc::ptr_eq(l, link));
            !peer.links.is_empty() || peer.dialing
        });
    }

    /// Largest size of waiting messages for a single node, in bytes.
    pub fn most_kept_bytes(&self) -> usize {
        self.0.values().map(|peer| peer.kept_bytes()).max().unwrap_or(0)
    }

    /// All connections, each once.
    pub fn all(&self) -> Vec<Arc<Link>> {
        let mut links: Vec<Arc<Link>> = self.0.values().flat_map(|peer| peer.links.iter().cloned()).collect();
        links.sort_unstable_by_key(Arc::as_ptr);
        links.dedup_by_key(|link| Arc::as_ptr(link));
        links
    }
}

impl Default for Peer {
    fn default() -> Self {
        // Encoded in the newest format version, which can represent every message and which most connections use.
        let kept = Lane::ALL.map(|_| Frames::new(FormatVersion::NEWEST));
        Peer { links: Vec::new(), dialing: false, not_before: None, kept }
    }
}

impl Peer {
    fn keep(&mut self, message: &Stamped) -> Result<(), RouteError> {
        if self.kept_bytes() >= PENDING_MAX_BYTES {
            return Err(RouteError::Full);
        }
        Ok(self.kept[message.message.lane() as usize].push(message)?)
    }

    fn kept_bytes(&self) -> usize {
        self.kept.iter().map(Frames::size_bytes).sum()
    }

    fn take_kept(&mut self) -> Kept {
        Lane::ALL
            .map(|lane| (lane, std::mem::replace(&mut self.kept[lane as usize], Frames::new(FormatVersion::NEWEST))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_dialled_again_once() {
        let to = Destination::Host(starling_ring::HostId(uuid::Uuid::from_u128(1)));
        let (mut peers, now) = (Peers::default(), Instant::now());
        assert!(peers.may_dial_again(to, now));
        assert!(!peers.may_dial_again(to, now), "an attempt is under way");
        assert_eq!(peers.dialled(to, false, now), 0);
        assert!(!peers.may_dial_again(to, now), "one failed a moment ago");
        assert!(peers.may_dial_again(to, now + DIAL_PAUSE));
    }
}
