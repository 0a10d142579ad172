//! Connections between nodes, over QUIC: one endpoint, a connection per node, and a stream (lane) per class of traffic.

pub mod authority;
mod compression;
mod congestion;
mod connection;
mod delivery;
pub mod figures;
pub mod hello;
pub mod lane;
mod node_certificate;
mod peers;
#[doc(hidden)]
pub mod private_addresses;
mod reset;
mod runtime;
pub mod tls;
#[doc(hidden)]
pub mod traffic;
pub mod wakeups;
pub mod writers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use starling_format::FormatVersion;
use starling_message::{Destination, Location, MESSAGE_KINDS, Stamped};
use starling_ring::HostId;
use starling_settings::{InternodeCompression, ServerEncryptionOptions};
use starling_sharded_lock::ShardedLock;
use tokio::runtime::Handle;
use uuid::Uuid;

use connection::{Link, NotNow};
use hello::Greeting;
use peers::{Peers, Route};
use private_addresses::PrivateAddresses;
use tls::Credentials;
use traffic::Traffic;

pub use starling_message::Inbox;

/// Number of simultaneous incoming handshakes from which on clients must prove their address first, and from which on
/// further ones are ignored.
const HANDSHAKES_UNPROVEN_MAX: usize = 64;
const HANDSHAKES_MAX: usize = 256;
/// Size of the socket's buffers in bytes. While a machine that is gone does not tell its hardware address, Linux holds up to 208 KiB of
/// packets for it for three seconds, which count against the socket: with no more than that, nobody else would get any either.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// How long a closing node waits until the other nodes have received its last messages.
const CLOSE_PATIENCE: Duration = Duration::from_millis(300);
/// Minimum interval between warnings about refused connections.
const WARNING_PAUSE: Duration = Duration::from_secs(1);

/// Counters of all connections between nodes.
#[derive(Default)]
pub struct LinkMetrics {
    /// Messages added to a send queue.
    pub sent: AtomicU64,
    /// Messages to be sent by kind, including those that were dropped.
    pub offered: [AtomicU64; MESSAGE_KINDS.len()],
    /// Messages received, by kind.
    pub received: [AtomicU64; MESSAGE_KINDS.len()],
    /// Bytes of messages received, by kind.
    pub received_bytes: [AtomicU64; MESSAGE_KINDS.len()],
    /// Messages dropped because the other node could not be reached or the queue was full.
    pub dropped: AtomicU64,
    /// Connections that ended because the other node was restarted and did not know them any more.
    pub reset: AtomicU64,
    /// Bytes of messages that were compressed.
    pub compression_input_bytes: AtomicU64,
    /// Their size after compression, in bytes.
    pub compression_output_bytes: AtomicU64,
}

/// What connecting to other nodes needs.
#[derive(Clone)]
struct Dialling {
    config: quinn::ClientConfig,
    /// Names that nodes' certificates must have, if there are any.
    node_names: Arc<[String]>,
    /// When the own certificate expires, in seconds since 1970.
    certificate_expiry_s: Option<i64>,
    /// Whether the development authority has signed the own certificate.
    is_for_development: bool,
}

impl Dialling {
    fn new(config: quinn::ClientConfig, credentials: &Credentials) -> Self {
        let (node_names, certificate_expiry_s) = (credentials.node_names().into(), credentials.expiry_s());
        Dialling { config, node_names, certificate_expiry_s, is_for_development: credentials.is_for_development }
    }
}

/// All connections of this node to other nodes.
pub struct Links {
    endpoint: quinn::Endpoint,
    /// How to connect to others, which changes with the certificate.
    dialling: Mutex<Dialling>,
    greeting: Mutex<Greeting>,
    compression: Mutex<InternodeCompression>,
    compresses_between_racks: AtomicBool,
    private_addresses: Mutex<PrivateAddresses>,
    traffic: Mutex<BTreeMap<Location, Traffic>>,
    runtime: Handle,
    inbox: OnceLock<Weak<dyn Inbox>>,
    delivery_tasks: OnceLock<delivery::DeliveryTasks>,
    peers: ShardedLock<Peers>,
    handshakes: Arc<()>,
    warned: Mutex<Option<Instant>>,
    /// Counters for the metrics page.
    pub figures: LinkMetrics,
}

impl Links {
    /// Opens the endpoint; `start` begins to accept connections.
    pub fn bind(address: SocketAddr, greeting: Greeting, options: &ServerEncryptionOptions) -> Result<Arc<Self>> {
        Self::bind_with(address, greeting, &Credentials::load(options)?)
    }

    /// Like [`Links::bind`], with credentials that are loaded already.
    pub fn bind_with(address: SocketAddr, greeting: Greeting, credentials: &Credentials) -> Result<Arc<Self>> {
        let (server, client) = credentials.quic(greeting.newest_format)?;
        let socket = std::net::UdpSocket::bind(address).with_context(|| format!("listening on UDP {address}"))?;
        enlarge_buffers(&socket);
        let mut config = credentials.reset().endpoint(socket.local_addr()?);
        config.max_udp_payload_size(tls::PACKET_BYTES_MAX)?;
        let endpoint = quinn::Endpoint::new(config, Some(server), socket, Arc::new(runtime::Runtime))?;
        let dialling = Dialling::new(client, credentials);
        Ok(Arc::new(Links {
            endpoint,
            dialling: Mutex::new(dialling),
            greeting: Mutex::new(greeting),
            compression: Mutex::default(),
            compresses_between_racks: AtomicBool::new(false),
            private_addresses: Mutex::default(),
            traffic: Mutex::default(),
            runtime: Handle::current(),
            inbox: OnceLock::new(),
            delivery_tasks: OnceLock::new(),
            peers: ShardedLock::default(),
            handshakes: Arc::new(()),
            warned: Mutex::new(None),
            figures: LinkMetrics::default(),
        }))
    }

    /// Uses other credentials for all connections from now on; those that there are go on.
    ///
    /// # Errors
    /// If the certificate does not fit its key.
    pub fn renew(&self, credentials: &Credentials) -> Result<()> {
        let newest = self.greeting.lock().newest_format;
        let (server, client) = credentials.quic(newest)?;
        self.endpoint.set_server_config(Some(server));
        *self.dialling.lock() = Dialling::new(client, credentials);
        Ok(())
    }

    /// Sets which of the connections that are made from now on are compressed.
    pub fn set_compression(&self, compression: InternodeCompression) {
        *self.compression.lock() = compression;
    }

    /// Makes [`InternodeCompression::Dc`] also compress the messages to other racks.
    #[doc(hidden)]
    pub fn set_compression_between_racks(&self, is_on: bool) {
        self.compresses_between_racks.store(is_on, Ordering::Relaxed);
    }

    /// When the node's own certificate expires, in seconds since 1970.
    pub fn certificate_expiry_s(&self) -> Option<i64> {
        self.dialling.lock().certificate_expiry_s
    }

    /// Begins to accept connections, and to deliver messages to `inbox`.
    pub fn start(self: &Arc<Self>, inbox: Weak<dyn Inbox>) {
        let _ = self.inbox.set(inbox);
        let links = self.clone();
        self.runtime.spawn(async move {
            while let Some(incoming) = links.endpoint.accept().await {
                links.admit(incoming);
            }
        });
    }

    /// Sets this node's cluster, and the format version that its nodes have to know, for all greetings from now on.
    /// Closes connections to other clusters and older releases, and those on which neither node has named a cluster.
    pub fn set_cluster(&self, cluster_id: Uuid, format: FormatVersion) {
        let mut greeting = self.greeting.lock();
        if (greeting.cluster_id, greeting.cluster_format) == (Some(cluster_id), format) {
            return;
        }
        greeting.cluster_id = Some(cluster_id);
        greeting.cluster_format = format;
        drop(greeting);
        let links = self.peers.read().all();
        links.iter().for_each(|link| link.check_cluster(cluster_id, format));
    }

    fn admit(self: &Arc<Self>, incoming: quinn::Incoming) {
        let under_way = Arc::strong_count(&self.handshakes) - 1;
        if under_way >= HANDSHAKES_MAX {
            return incoming.ignore();
        }
        if under_way >= HANDSHAKES_UNPROVEN_MAX && !incoming.remote_address_validated() {
            // The address is not validated yet, so that a retry is allowed.
            let _ = incoming.retry();
            return;
        }
        let (links, counted) = (self.clone(), self.handshakes.clone());
        self.runtime.spawn(async move {
            if let Err(error) = links.accept(incoming).await {
                links.warn_seldom("a connection between nodes was not accepted", &error);
            }
            drop(counted);
        });
    }

    /// Sends the queued messages, then closes all connections and the endpoint.
    pub async fn close(&self) {
        let open = self.peers.read().all();
        open.iter().for_each(|link| link.finish());
        let written = async {
            while !open.iter().all(|link| link.is_written()) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_PATIENCE, written).await;
        self.endpoint.close(0u32.into(), b"shutdown");
        let _ = tokio::time::timeout(CLOSE_PATIENCE, self.endpoint.wait_idle()).await;
    }

    fn inbox(&self) -> Option<Arc<dyn Inbox>> {
        self.inbox.get().and_then(Weak::upgrade)
    }

    /// Sends a message, and connects first if necessary. Messages that cannot be sent are dropped and counted; requests
    /// that need an answer have timeouts.
    pub fn send(self: &Arc<Self>, to: Destination, message: Stamped) {
        self.figures.offered[message.message.kind()].fetch_add(1, Ordering::Relaxed);
        let link = self.peers.read().open_link(to);
        let route = link.map_or_else(|| self.peers.write().route(to, &message, Instant::now()), Route::Link);
        match route {
            Route::Link(link) => match link.lane(message.message.lane()).push(&message) {
                Ok(()) => self.count_sent(1),
                Err(error) => self.count_dropped(1, &error),
            },
            Route::Kept { dial } => {
                if dial {
                    self.spawn_dial(to);
                }
            }
            Route::Dropped(error) => self.count_dropped(1, &error),
        }
    }

    fn count_sent(&self, count: u64) {
        self.figures.sent.fetch_add(count, Ordering::Relaxed);
    }

    fn count_dropped(&self, count: u64, why: &dyn std::fmt::Display) {
        if count > 0 {
            tracing::debug!("{count} messages dropped: {why}");
            self.figures.dropped.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Reconnects to a node whose restart has ended the connection, so that the next message is not lost. Tries once;
    /// after a failure, the next message starts a new attempt.
    fn dial_again(self: &Arc<Self>, host: HostId) {
        let to = Destination::Host(host);
        if self.peers.write().may_dial_again(to, Instant::now()) {
            self.spawn_dial(to);
        }
    }

    fn spawn_dial(self: &Arc<Self>, to: Destination) {
        let links = self.clone();
        self.runtime.spawn(async move {
            let outcome = links.dial(to).await;
            let lost = links.peers.write().dialled(to, outcome.is_ok(), Instant::now());
            if let Err(error) = outcome {
                links.count_dropped(lost, &format!("{error:#}"));
                links.warn_seldom("a connection to another node was not made", &error);
            }
        });
    }

    /// Registers a connection under the other node's host id, and under the address that was used to reach a seed.
    fn register(&self, destinations: &[Destination], link: &Arc<Link>) {
        let mut superseded = Vec::new();
        let mut kept = Vec::new();
        let mut peers = self.peers.write();
        for destination in destinations {
            kept.extend(peers.add(*destination, link, &mut superseded));
        }
        drop(peers);
        superseded.iter().for_each(|link| _ = link.close());
        for (lane, frames) in kept {
            match link.lane(lane).push_frames(&frames) {
                Ok(()) => self.count_sent(frames.count()),
                Err(error) => self.count_dropped(frames.count(), &error),
            }
        }
    }

    fn forget(&self, link: &Arc<Link>) {
        self.count_traffic(link);
        self.peers.write().remove(link);
    }

    /// Bytes queued in all lanes of all connections.
    pub fn queued_bytes(&self) -> usize {
        self.peers.read().all().iter().map(|link| link.queued_bytes()).sum()
    }

    /// Whether a connection that was made to this address, such as a seed's, is open.
    pub fn is_connected_to(&self, address: SocketAddr) -> bool {
        self.peers.read().is_linked(Destination::Address(address))
    }

    /// The address that the endpoint is bound to.
    #[doc(hidden)]
    pub fn local_address(&self) -> std::io::Result<SocketAddr> {
        self.endpoint.local_addr()
    }

    /// Number of open connections.
    pub fn open_links(&self) -> usize {
        self.peers.read().all().len()
    }

    /// Logs refused connections as warnings, at a limited rate. Nodes that do not answer are left to failure detection.
    fn warn_seldom(&self, what: &str, error: &anyhow::Error) {
        let mut warned = self.warned.lock();
        let now = Instant::now();
        if !is_refusal(error) || warned.is_some_and(|at| now < at + WARNING_PAUSE) {
            tracing::debug!("{what}: {error:#}");
        } else {
            *warned = Some(now);
            let advice = match is_from_other_authority(error) {
                false => "",
                true if self.dialling.lock().is_for_development => {
                    ". This node uses the development CA of its own machine, and the other node uses another CA: set \
                     server_encryption_options on all nodes, as `starling setup` does"
                }
                true => {
                    ". The two nodes do not trust each other's CA: compare their server_encryption_options. A node without \
                     that setting uses a development CA"
                }
            };
            tracing::warn!("{what}: {error:#}{advice}");
        }
    }
}

/// Asks for larger buffers of the socket, of which the system grants as much as it allows.
fn enlarge_buffers(socket: &std::net::UdpSocket) {
    let Ok(state) = quinn::udp::UdpSocketState::new(socket.into()) else { return };
    let granted = [
        state.set_send_buffer_size(socket.into(), SOCKET_BUFFER_BYTES),
        state.set_recv_buffer_size(socket.into(), SOCKET_BUFFER_BYTES),
    ];
    for error in granted.into_iter().filter_map(Result::err) {
        tracing::debug!("the buffers of the socket for other nodes stay as they are: {error}");
    }
}

/// Whether either node has refused the other's certificate because of its issuer. All development authorities have one name,
/// so between two of them it is the signature that fails.
fn is_from_other_authority(error: &anyhow::Error) -> bool {
    use quinn::ConnectionError::{ConnectionClosed, TransportError};
    use rustls::AlertDescription::{DecryptError, UnknownCA};
    let codes = [UnknownCA, DecryptError].map(|alert| quinn::TransportErrorCode::crypto(alert.into()));
    error.chain().any(|cause| match cause.downcast_ref() {
        Some(TransportError(own)) => codes.contains(&own.code),
        Some(ConnectionClosed(close)) => codes.contains(&close.error_code),
        _ => false,
    })
}

fn is_refusal(error: &anyhow::Error) -> bool {
    use quinn::ConnectionError::{ApplicationClosed, ConnectionClosed, LocallyClosed, Reset, TimedOut};
    !error.chain().any(|cause| {
        let silent = matches!(cause.downcast_ref(), Some(LocallyClosed | Reset | TimedOut));
        let shutdown =
            matches!(cause.downcast_ref(), Some(ApplicationClosed(close)) if close.error_code == 0u32.into());
        // An attempt that the other node gave up, because another one was faster or for good.
        let given_up = matches!(cause.downcast_ref(), Some(ConnectionClosed(close))
            if close.error_code == quinn::TransportErrorCode::APPLICATION_ERROR);
        // Only a node that is closing its endpoint refuses a connection before the handshake.
        let closing = matches!(cause.downcast_ref(), Some(ConnectionClosed(close))
            if close.error_code == quinn::TransportErrorCode::CONNECTION_REFUSED);
        silent
            || closing
            || shutdown
            || given_up
            || cause.is::<NotNow>()
            || cause.is::<tokio::time::error::Elapsed>()
            || cause.is::<quinn::ConnectError>()
    })
}
