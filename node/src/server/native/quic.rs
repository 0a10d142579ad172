//! CQL clients over QUIC. After the handshake, such a connection is served like one over TCP.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use quinn::{Endpoint, Incoming};
use rustls::pki_types::CertificateDer;
use starling_cql_quic::{Reader, Writer};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connection::{ConnectionGauge, Peer, serve_stream};
use super::{NativeServer, ServerState, TLS_TIMEOUT, encryption};
use crate::server::machine::process::supervision::spawn_essential;

/// Where QUIC clients connect, and how many may.
pub(in crate::server) struct QuicListener {
    /// `None` if QUIC is not enabled.
    pub address: Option<SocketAddr>,
    pub connections_max: usize,
    /// One permit for each connection. Its buffers are in this process, and not in the kernel as those of TCP are.
    pub places: Arc<Semaphore>,
}

impl NativeServer {
    /// Listens for QUIC clients, if that is enabled.
    pub(super) fn open_quic(self: &Arc<Self>) -> Result<()> {
        let Some(address) = self.quic.address else { return Ok(()) };
        let config = self.quic_config().context("native_transport_quic needs client_encryption_options.enabled")?;
        let endpoint = starling_cql_quic::endpoint(address, Some(quinn::ServerConfig::clone(&config)))
            .with_context(|| format!("listening on UDP {address} (CQL over QUIC)"))?;
        spawn_essential("QUIC client connections", self.clone().accept_quic(endpoint));
        Ok(())
    }

    /// The configuration with the current certificate.
    fn quic_config(&self) -> Option<Arc<quinn::ServerConfig>> {
        self.tls.read().as_ref().map(|tls| tls.quic.clone())
    }

    async fn accept_quic(self: Arc<Self>, endpoint: Endpoint) {
        let mut state = self.state.subscribe();
        loop {
            let incoming = tokio::select! {
                incoming = endpoint.accept() => incoming,
                _ = state.wait_for(|state| *state == ServerState::Closed && self.is_closed_for_good()) => None,
            };
            let Some(incoming) = incoming else { return };
            if self.is_closed() {
                incoming.refuse();
            } else if !incoming.remote_address_validated() {
                // The client has to prove its address first, so that forged packets cannot take the places.
                let _ = incoming.retry();
            } else if let Some(place) = self.take_quic_place() {
                tokio::spawn(self.clone().serve_quic(incoming, ConnectionGauge::new(self.clone(), Some(place))));
            } else {
                self.figures.refused.fetch_add(1, Ordering::Relaxed);
                incoming.refuse();
            }
        }
    }

    fn take_quic_place(&self) -> Option<OwnedSemaphorePermit> {
        let has_room = self.figures.connections.load(Ordering::Relaxed) < self.limits.connections;
        self.quic.places.clone().try_acquire_owned().ok().filter(|_| has_room)
    }

    async fn serve_quic(self: Arc<Self>, incoming: Incoming, counted: Arc<ConnectionGauge>) {
        // Quinn drives a connection in the runtime that has accepted it, so the handshake cannot run on the login thread.
        let Ok(Ok((peer, halves))) = tokio::time::timeout(TLS_TIMEOUT, self.quic_handshake(incoming)).await else {
            self.figures.tls_failures.fetch_add(1, Ordering::Relaxed);
            return;
        };
        self.figures.tls_accepted.fetch_add(1, Ordering::Relaxed);
        self.logins.handle.spawn(serve_stream(self.clone(), counted, peer, halves, Handle::current()));
    }

    async fn quic_handshake(&self, incoming: Incoming) -> Result<(Peer, (Reader, Writer))> {
        let connection = incoming.accept_with(self.quic_config().context("TLS is not enabled")?)?.await?;
        let chain = connection.peer_identity().and_then(|chain| chain.downcast::<Vec<CertificateDer<'static>>>().ok());
        let identities = chain.and_then(|chain| chain.first().map(encryption::identities)).unwrap_or_default();
        let peer = Peer { identities, ..Peer::at(Some(connection.remote_address()), "quic") };
        Ok((peer, starling_cql_quic::server_halves(connection).await?))
    }
}
