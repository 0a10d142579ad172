//! One connection to another node: connecting or accepting, and the exchange of greetings on each lane.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use starling_format::FormatVersion;
use starling_message::{Destination, Lane};
use starling_ring::HostId;
use starling_settings::InternodeCompression;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::Links;
use super::hello::{self, Greeting};
use super::lane::LaneQueue;
use super::node_certificate::NodeCertificate;
use super::tls::{CERTIFICATE_NAME, newest_format};
use super::traffic::{Counted, Traffic};
use crate::{wakeups, writers};

/// Time within which another node must complete its handshake and greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without an answer after which another attempt to connect starts in parallel; it doubles with each. QUIC doubles the
/// interval between its retransmissions, so that a node that comes up during an attempt would be reached up to a second late. A
/// shorter time connects sooner, but sends more packets, which the socket holds for seconds while a machine that is gone does not
/// tell its hardware address. From a round trip to `GREETING_TIMEOUT`.
const DIAL_AGAIN_AFTER: Duration = Duration::from_millis(300);
/// The first format version whose nodes read compressed frames.
const COMPRESSION_SINCE: u8 = 7;
const LANES: [Lane; 3] = Lane::ALL;
/// QUIC error code of a connection that was closed in order.
const ENDED: u32 = 0;
/// QUIC error code of a refused connection; its reason is sent along.
const REFUSED: u32 = 1;
/// The reason with which every release refuses a node that has its own host id.
const SAME_NODE: &str = "is this node itself";

/// Reasons why this node cannot connect that are not the other node's fault.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotNow {
    #[error("shutting down")]
    ShuttingDown,
    #[error("no address known for {0}")]
    NoAddress(HostId),
    #[error("a late packet of a handshake that was given up")]
    LatePacket,
}

/// Quinn says "authentication failed" if it cannot decrypt the first packet of a connection, which has nothing to do with
/// certificates. A node that was paused sends such packets, because it continues handshakes that this node has forgotten.
fn explain_handshake_error(error: quinn::ConnectionError) -> anyhow::Error {
    match error {
        quinn::ConnectionError::TransportError(cause)
            if cause.code == quinn::TransportErrorCode::PROTOCOL_VIOLATION
                && cause.reason == "authentication failed" =>
        {
            NotNow::LatePacket.into()
        }
        error => error.into(),
    }
}

/// An open connection to another node.
pub struct Link {
    /// Host id of the other node.
    pub host_id: HostId,
    /// Number of the other node's start.
    pub generation: u64,
    /// Id of the cluster that the other node has named in its greeting.
    cluster_id: Option<Uuid>,
    /// The newest format version that both nodes know, in which messages are encoded.
    format: FormatVersion,
    /// Whether this node's greeting named its cluster.
    is_told: bool,
    connection: quinn::Connection,
    /// One queue per lane.
    lanes: [LaneQueue; LANES.len()],
    closed: AtomicBool,
    /// Whether it leads to the other node's private address.
    is_preferred: AtomicBool,
    /// Number of lanes that the other node has not finished.
    reading: AtomicUsize,
    writing: AtomicUsize,
    pub(super) counted: Mutex<Counted>,
}

impl Link {
    fn new(connection: quinn::Connection, own: &Greeting, peer: &Greeting) -> Arc<Self> {
        let format = own.newest_format.min(peer.newest_format);
        Arc::new(Link {
            host_id: peer.host_id,
            generation: peer.generation,
            cluster_id: peer.cluster_id,
            format,
            is_told: own.cluster_id.is_some(),
            connection,
            lanes: LANES.map(|_| LaneQueue::new(format)),
            closed: AtomicBool::new(false),
            is_preferred: AtomicBool::new(false),
            reading: AtomicUsize::new(LANES.len()),
            writing: AtomicUsize::new(LANES.len()),
            counted: Mutex::default(),
        })
    }

    /// The send queue of a lane.
    pub fn lane(&self, lane: Lane) -> &LaneQueue {
        &self.lanes[lane as usize]
    }

    /// Round-trip time as measured by QUIC.
    pub fn round_trip(&self) -> Duration {
        self.connection.rtt()
    }

    pub(super) fn remote_address(&self) -> SocketAddr {
        self.connection.remote_address()
    }

    pub(super) fn is_preferred(&self) -> bool {
        self.is_preferred.load(Ordering::Relaxed)
    }

    pub(super) fn set_preferred(&self, is_preferred: bool) {
        self.is_preferred.store(is_preferred, Ordering::Relaxed);
    }

    pub(super) fn traffic(&self) -> Traffic {
        let stats = self.connection.stats();
        Traffic { sent_bytes: stats.udp_tx.bytes, received_bytes: stats.udp_rx.bytes }
    }

    /// Bytes that are queued or being sent.
    pub fn queued_bytes(&self) -> usize {
        self.lanes.iter().map(LaneQueue::depth_bytes).sum()
    }

    /// Whether the connection accepts messages.
    pub fn is_open(&self) -> bool {
        !self.closed.load(Ordering::Acquire)
    }

    /// Whether all queued messages have arrived, or are lost.
    pub fn is_written(&self) -> bool {
        self.writing.load(Ordering::Acquire) == 0
    }

    /// Stops accepting messages; those already queued are still sent.
    pub fn finish(&self) {
        self.closed.store(true, Ordering::Release);
        self.lanes.iter().for_each(LaneQueue::finish);
    }

    /// Closes the connection if the other node belongs to another cluster or does not know this cluster's format
    /// version. Also ends it if neither greeting named a cluster: the next one will.
    pub(super) fn check_cluster(&self, own: Uuid, format: FormatVersion) {
        match self.cluster_id {
            Some(theirs) if theirs != own => _ = self.end(REFUSED, &two_clusters(own, theirs)),
            _ if self.format < format => _ = self.end(REFUSED, &older_release(format, self.host_id, self.format)),
            // The greetings on the next connection will name the cluster.
            None if !self.is_told => self.finish(),
            _ => {}
        }
    }

    /// Closes the connection. Returns `true` for the first call if the connection had ended because the other node was
    /// restarted and did not know it any more.
    pub fn close(&self) -> bool {
        self.end(ENDED, "closed")
    }

    fn end(&self, code: u32, reason: &str) -> bool {
        // Must be checked before the connection is closed here, which would become the reason.
        let is_reset = matches!(self.connection.close_reason(), Some(quinn::ConnectionError::Reset));
        let is_first = !self.closed.swap(true, Ordering::AcqRel);
        self.lanes.iter().for_each(LaneQueue::close);
        self.connection.close(code.into(), reason.as_bytes());
        is_first && is_reset
    }
}

/// Removes a connection when one of its tasks ends, for whatever reason.
struct LaneTask {
    links: Arc<Links>,
    link: Arc<Link>,
    in_order: bool,
}

impl LaneTask {
    fn new(links: &Arc<Links>, link: &Arc<Link>) -> Self {
        LaneTask { links: links.clone(), link: link.clone(), in_order: false }
    }

    async fn write(mut self, lane: Lane, stream: quinn::SendStream) {
        // Higher priority for control traffic, then data, then bulk traffic. If the stream has ended, the next write
        // will fail.
        let _ = stream.set_priority(-(lane as i32));
        let may_compress = lane != Lane::Control && self.link.format.number() >= COMPRESSION_SINCE;
        let setting = if may_compress { *self.links.compression.lock() } else { InternodeCompression::None };
        let compresses = || match setting {
            InternodeCompression::All => Some(true),
            InternodeCompression::Dc if self.links.compresses_between_racks.load(Ordering::Relaxed) => {
                let (inbox, own) = (self.links.inbox()?, self.links.greeting.lock().host_id);
                Some(inbox.location_of(own)? != inbox.location_of(self.link.host_id)?)
            }
            InternodeCompression::Dc => self.links.inbox()?.is_in_other_datacenter(self.link.host_id),
            InternodeCompression::None => Some(false),
        };
        self.link.lane(lane).write_compressed_to(stream, compresses, &self.links.figures).await;
        self.in_order = !self.link.is_open();
        self.link.writing.fetch_sub(1, Ordering::AcqRel);
    }

    async fn read(mut self, stream: quinn::RecvStream) {
        match wakeups::gather_in_turns(self.links.read_lane(self.link.host_id, stream)).await {
            // The other node is closing the connection; its other lanes may still deliver messages.
            Ok(()) => self.in_order = self.link.reading.fetch_sub(1, Ordering::AcqRel) > 1,
            Err(error) => tracing::debug!(peer = %self.link.host_id, "link ended: {error:#}"),
        }
    }
}

impl Drop for LaneTask {
    fn drop(&mut self) {
        let restarted = !self.in_order && self.link.close();
        self.links.forget(&self.link);
        if restarted {
            self.links.figures.reset.fetch_add(1, Ordering::Relaxed);
            self.links.dial_again(self.link.host_id);
        }
    }
}

type Streams = Vec<(Lane, quinn::SendStream, quinn::RecvStream)>;

impl Links {
    pub(super) async fn dial(self: &Arc<Self>, to: Destination) -> Result<()> {
        match to {
            Destination::Address(address) => self.dial_at(to, address).await,
            Destination::Host(host) => {
                let public = self.inbox().ok_or(NotNow::ShuttingDown)?.internode_address(host);
                self.dial_host(host, public.ok_or(NotNow::NoAddress(host))?).await
            }
        }
    }

    pub(super) async fn dial_at(self: &Arc<Self>, to: Destination, address: SocketAddr) -> Result<()> {
        let connecting = tokio::time::timeout(GREETING_TIMEOUT, self.connect(address));
        let connection = connecting.await.context("no answer").flatten().with_context(|| address.to_string())?;
        refuse_on_error(&connection, self.check_certificate(&connection).await).with_context(|| address.to_string())?;
        let own = self.greeting_on(&connection);
        let greeted = tokio::time::timeout(GREETING_TIMEOUT, self.greet(&connection, &own, to));
        let (peer, streams) = refuse_on_error(&connection, greeted.await.context("no greeting").flatten())
            .with_context(|| address.to_string())?;
        self.run(connection, &own, &peer, streams, Some(to));
        Ok(())
    }

    /// Whether a node with this node's own host id answers at an address, or a node that does not share this node's CA.
    #[doc(hidden)]
    pub async fn has_twin_at(&self, address: SocketAddr) -> bool {
        let greet = async {
            let connection = self.connect(address).await?;
            let (own, (mut send, mut recv)) = (self.greeting_on(&connection), connection.open_bi().await?);
            hello::write(&mut send, Lane::Control, &own).await?;
            hello::read(&mut recv, own.newest_format).await
        };
        // Only its refusal tells who it is.
        let greeted = tokio::time::timeout(GREETING_TIMEOUT, greet).await;
        let is_twin = |error: String| error.contains(SAME_NODE) || error.contains("invalid peer certificate");
        greeted.is_ok_and(|greeted| greeted.is_err_and(|error| is_twin(format!("{error:#}"))))
    }

    /// Checks that the other side has a node's certificate.
    async fn check_certificate(&self, connection: &quinn::Connection) -> Result<()> {
        let chain = connection.peer_identity().and_then(|identity| identity.downcast::<Vec<CertificateDer<'_>>>().ok());
        let certificate = chain.as_ref().and_then(|chain| chain.first()).context("no certificate")?;
        let node_names = self.dialling.lock().node_names.clone();
        NodeCertificate::parse(certificate)?.check(connection.remote_address().ip().to_canonical(), &node_names).await
    }

    fn greeting_on(&self, connection: &quinn::Connection) -> Greeting {
        let own = self.greeting.lock().clone();
        Greeting { newest_format: newest_format(connection, own.newest_format), ..own }
    }

    async fn connect(&self, address: SocketAddr) -> Result<quinn::Connection> {
        let (mut attempts, mut patience) = (JoinSet::new(), DIAL_AGAIN_AFTER);
        loop {
            let config = self.dialling.lock().config.clone();
            let connecting = self.endpoint.connect_with(config, address, CERTIFICATE_NAME)?;
            attempts.spawn(connecting.into_future());
            if let Ok(Some(first)) = tokio::time::timeout(patience, attempts.join_next()).await {
                // Dropping the other attempts tells the other node that they are given up.
                return Ok(first??);
            }
            patience *= 2;
        }
    }

    async fn greet(
        &self,
        connection: &quinn::Connection,
        own: &Greeting,
        to: Destination,
    ) -> Result<(Greeting, Streams)> {
        let mut streams = Vec::new();
        let mut peer = None;
        for lane in LANES {
            let (mut send, mut recv) = connection.open_bi().await?;
            hello::write(&mut send, lane, own).await?;
            let (answered, greeting) = self.hear(&mut recv, own.newest_format).await?;
            if answered != lane || peer.as_ref().is_some_and(|p: &Greeting| *p != greeting) {
                bail!("the lanes of one link disagree about who answers");
            }
            check_peer(own, &greeting)?;
            if let Destination::Host(host) = to
                && host != greeting.host_id
            {
                bail!("{} is now here, not {host}", greeting.host_id);
            }
            peer = Some(greeting);
            streams.push((lane, send, recv));
        }
        Ok((peer.context("no lanes")?, streams))
    }

    pub(super) async fn accept(self: &Arc<Self>, incoming: quinn::Incoming) -> Result<()> {
        let address = incoming.remote_address();
        let connection = tokio::time::timeout(GREETING_TIMEOUT, incoming)
            .await
            .context("no handshake")?
            .map_err(explain_handshake_error)
            .with_context(|| address.to_string())?;
        refuse_on_error(&connection, self.check_certificate(&connection).await).with_context(|| address.to_string())?;
        let own = self.greeting_on(&connection);
        let greeted = tokio::time::timeout(GREETING_TIMEOUT, self.answer_greetings(&connection, &own));
        let (peer, streams) = refuse_on_error(&connection, greeted.await.context("no greeting").flatten())
            .with_context(|| address.to_string())?;
        self.run(connection, &own, &peer, streams, None);
        Ok(())
    }

    async fn answer_greetings(&self, connection: &quinn::Connection, own: &Greeting) -> Result<(Greeting, Streams)> {
        let mut streams: Streams = Vec::new();
        let mut peer: Option<Greeting> = None;
        while streams.len() < LANES.len() {
            let (mut send, mut recv) = connection.accept_bi().await?;
            let (lane, greeting) = self.hear(&mut recv, own.newest_format).await?;
            if streams.iter().any(|(l, _, _)| *l == lane) || peer.as_ref().is_some_and(|p| *p != greeting) {
                bail!("the lanes of one link disagree");
            }
            check_peer(own, &greeting)?;
            hello::write(&mut send, lane, own).await?;
            peer = Some(greeting);
            streams.push((lane, send, recv));
        }
        Ok((peer.context("no lanes")?, streams))
    }

    /// Reads a greeting. The cluster that it names is noted even if the connection is then refused.
    async fn hear(&self, stream: &mut quinn::RecvStream, newest: FormatVersion) -> Result<(Lane, Greeting)> {
        let (lane, greeting) = hello::read(stream, newest).await?;
        if let Some(cluster_id) = greeting.cluster_id
            && let Some(inbox) = self.inbox()
        {
            inbox.on_cluster_heard(cluster_id);
        }
        Ok((lane, greeting))
    }

    fn run(
        self: &Arc<Self>,
        connection: quinn::Connection,
        own: &Greeting,
        peer: &Greeting,
        streams: Streams,
        dialled: Option<Destination>,
    ) {
        let link = Link::new(connection, own, peer);
        let mut destinations = vec![Destination::Host(link.host_id)];
        destinations.extend(dialled.filter(|d| *d != Destination::Host(link.host_id)));
        // Registered before its tasks run, as a task that ends at once has to find it to remove it.
        self.register(&destinations, &link);
        // This node may have joined a cluster since its greeting.
        let now = self.greeting.lock().clone();
        if let Some(cluster_id) = now.cluster_id {
            link.check_cluster(cluster_id, now.cluster_format);
        }
        for (lane, send, recv) in streams {
            writers::spawn(&self.runtime, Box::pin(LaneTask::new(self, &link).write(lane, send)));
            tokio::spawn(LaneTask::new(self, &link).read(recv));
        }
    }
}

fn check_peer(own: &Greeting, peer: &Greeting) -> Result<()> {
    if peer.host_id == own.host_id {
        bail!("{} {SAME_NODE}", peer.host_id);
    }
    if let (Some(own), Some(theirs)) = (own.cluster_id, peer.cluster_id)
        && own != theirs
    {
        bail!(two_clusters(own, theirs));
    }
    for (cluster, node) in [(own, peer), (peer, own)] {
        if node.newest_format < cluster.cluster_format {
            bail!(older_release(cluster.cluster_format, node.host_id, node.newest_format));
        }
    }
    Ok(())
}

/// The message is shown on both nodes, so it must be correct for each.
fn older_release(needed: FormatVersion, host: HostId, newest: FormatVersion) -> String {
    format!(
        "the cluster writes format version {needed}, and node {host} knows versions up to {newest}: start a newer release \
         there"
    )
}

/// The message is shown on both nodes, so it must not say "this" or "the other".
fn two_clusters(one: Uuid, other: Uuid) -> String {
    format!("cluster {one} met cluster {other}: these are two clusters, whose nodes do not talk to each other")
}

/// Closes the connection if the greetings failed, and tells the other node why.
fn refuse_on_error<T>(connection: &quinn::Connection, greeted: Result<T>) -> Result<T> {
    greeted.inspect_err(|error| connection.close(REFUSED.into(), format!("{error:#}").as_bytes()))
}
