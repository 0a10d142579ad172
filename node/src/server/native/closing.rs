//! Closes the client connections of a node that stops or leaves.
//!
//! A driver cannot retry a write that is on the wire when its connection closes, because it does not know whether the write was
//! executed. The protocol cannot tell a driver to stop sending, and a driver may ignore the event DOWN while it has a connection.
//! So the node delays its last refusals. The client's threads come to wait for them, the connection falls quiet, and the refusals
//! then arrive together with the end of the connection.
//!
//! A client that has asked for the close notice needs no quiet moment: the notice refuses all its unanswered requests.
//!
//! Drivers differ in which refusal they retry for a request that is not idempotent; see [`LastRequests`].

use std::future::ready;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use starling_assembly::client::ClientEvent;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::request::Request;
use starling_cql_lite::protocol::response::{ResponseHead, write_error};
use starling_ring::ConsistencyLevel;
use tokio::io::AsyncRead;
use tokio::time::timeout;

use super::reader::{Close, READ_BYTES_MAX, READ_BYTES_MIN, Reader, read_some};
use super::{NativeServer, ServerState, requests};
use crate::server::lifecycle::drain::wait_until;

/// A connection is quiet if nothing has arrived for this long. It must exceed the latency of a busy cluster, because a thread
/// that waits for another node may send its next request here.
const QUIET: Duration = Duration::from_millis(500);
/// Maximum delay of the last refusals. It is half of the Java driver's default request timeout.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// Maximum time for which the responses to the last requests wait for each other.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// Maximum number of reads after the delay, so that a client cannot keep its connection open by sending more.
const LAST_READS_MAX: usize = 16;
/// Time that a client gets to read the last responses and close its side.
const LINGER: Duration = Duration::from_secs(1);
/// Time limit for closing a group of connections: more than `DELAY_MAX` and `LINGER` together.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

const REFUSAL: &str = "This node is being stopped or drained and accepts no more requests; nothing was done";

/// How a connection treats requests that arrive after the server has closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastRequests {
    /// They are refused with IS_BOOTSTRAPPING, after which most drivers try another node.
    Refuse,
    /// They are refused with UNAVAILABLE. That is the only refusal after which the Node.js driver retries every request.
    RefuseAsUnavailable,
    /// They are executed, and their responses arrive together with the end of the connection. gocql retries only idempotent
    /// requests. For other drivers a refusal is safer: during the retry, the driver notices that the connection has ended.
    Execute,
}

impl LastRequests {
    /// Chooses by the option DRIVER_NAME of STARTUP.
    pub(super) fn for_driver(name: &str) -> Self {
        match name.to_ascii_lowercase() {
            name if name.contains("node.js") => LastRequests::RefuseAsUnavailable,
            name if name.contains("gocql") => LastRequests::Execute,
            _ => LastRequests::Refuse,
        }
    }

    pub(super) fn refuses(self, request: &Request<'_>) -> bool {
        match self {
            LastRequests::Refuse => requests::is_for_node(request),
            // The Node.js driver does not retry a PREPARE that was refused.
            LastRequests::RefuseAsUnavailable => {
                requests::is_for_node(request) && !matches!(request, Request::Prepare { .. })
            }
            LastRequests::Execute => false,
        }
    }

    pub(super) fn refusal(self) -> CqlError {
        let (message, consistency) = (REFUSAL.into(), ConsistencyLevel::One);
        match self {
            LastRequests::RefuseAsUnavailable => CqlError::Unavailable { message, consistency, required: 1, alive: 0 },
            LastRequests::Refuse | LastRequests::Execute => CqlError::IsBootstrapping(message),
        }
    }
}

impl NativeServer {
    /// Stops accepting connections and requests.
    pub fn close(&self) {
        self.is_closed_for_good.store(true, Ordering::Relaxed);
        self.suspend();
    }

    /// Stops accepting connections and requests until [`NativeServer::resume`].
    pub(in crate::server) fn suspend(&self) {
        self.advance(ServerState::Draining);
    }

    /// Accepts clients again, unless [`NativeServer::close`] was called. Returns whether it does.
    pub(in crate::server) fn resume(&self) -> bool {
        self.state.send_if_modified(|state| {
            let may_open = !self.is_closed_for_good();
            if may_open {
                *state = ServerState::Open;
            }
            may_open
        })
    }

    /// Closes the connections once their responses are sent, and tells drivers that this node is down.
    pub async fn disconnect(&self) {
        let (open, listeners) = (|| self.figures.connections.load(Ordering::Relaxed), &self.world.listeners);
        self.advance(ServerState::Closing);
        // The event comes last, because a driver may react by closing its connections with requests in flight.
        wait_until("client connections to close", CLOSE_TIMEOUT, || open() <= listeners.count()).await;
        if let Some(view) = self.node.view()
            && let Some(own) = view.metadata.member(view.local)
        {
            listeners.publish(&ClientEvent::Down(own.rpc_address, own.native_transport_port));
        }
        self.advance(ServerState::Closed);
        wait_until("the last client connections to close", CLOSE_TIMEOUT, || open() == 0).await;
    }

    fn advance(&self, to: ServerState) {
        self.state.send_modify(|state| *state = to.max(*state));
    }
}

impl Reader {
    /// The state of the server in which this connection begins to close.
    pub(super) fn closes_at(&self) -> ServerState {
        match self.last_requests {
            _ if self.is_registered => ServerState::Closed,
            // The server stays in this state until no request is in flight.
            LastRequests::Execute => ServerState::Draining,
            LastRequests::Refuse | LastRequests::RefuseAsUnavailable => ServerState::Closing,
        }
    }

    /// Answers every request that has arrived, and ends the connection.
    pub(super) async fn close_in_order<R: AsyncRead + Unpin>(
        &mut self,
        stream: &mut R,
        buffer: &mut BytesMut,
    ) -> Result<(), Close> {
        self.drain_backlog().await?;
        self.connection.wait_until_idle().await;
        if let Some(version) = self.version.filter(|_| self.wants_close_notice) {
            self.connection
                .append(|out| write_error(out, &ResponseHead::new(version, -1), &LastRequests::Refuse.refusal()));
        } else {
            let executes = self.last_requests == LastRequests::Execute;
            // gocql has two connections to a node. If one closed earlier, the other would get its load and not fall quiet.
            let quiet = if executes { DELAY_MAX } else { QUIET };
            let _ = timeout(DELAY_MAX, read_until_quiet(stream, buffer, quiet)).await;
            if executes {
                self.execute_last_requests(stream, buffer).await?;
                self.last_requests = LastRequests::Refuse;
            }
            self.answer_last_requests(stream, buffer).await?;
        }
        // Frees the buffer while the connection lingers.
        *buffer = BytesMut::new();
        self.connection.finish();
        // Closing a socket with unread bytes resets the connection, and the client may then lose the last responses.
        let _ = timeout(LINGER, tokio::io::copy(stream, &mut tokio::io::sink())).await;
        Ok(())
    }

    /// Executes the last requests. Their responses are held back, because each response lets the client send again.
    async fn execute_last_requests<R: AsyncRead + Unpin>(
        &mut self,
        stream: &mut R,
        buffer: &mut BytesMut,
    ) -> Result<(), Close> {
        let connection = self.connection.clone();
        connection.hold_responses(true);
        let mut executing = pin!(self.answer_last_requests(stream, buffer));
        if let Ok(executed) = timeout(HOLD_MAX, &mut executing).await {
            return executed;
        }
        // The remaining requests may be waiting for the memory of the responses.
        connection.hold_responses(false);
        executing.await
    }

    /// Answers the requests in `buffer`, and any requests that arrive meanwhile.
    async fn answer_last_requests<R: AsyncRead + Unpin>(
        &mut self,
        stream: &mut R,
        buffer: &mut BytesMut,
    ) -> Result<(), Close> {
        for _ in 0..LAST_READS_MAX {
            self.take_frames(buffer).await?;
            self.drain_backlog().await?;
            self.connection.wait_until_idle().await;
            tokio::select! {
                biased;
                Ok(1..) = read_some(stream, buffer, READ_BYTES_MAX) => {}
                () = ready(()) => break,
            }
        }
        Ok(())
    }
}

/// Receives requests without answering them. If the buffer is full, further requests wait in the socket.
async fn read_until_quiet<R: AsyncRead + Unpin>(stream: &mut R, buffer: &mut BytesMut, quiet: Duration) {
    while let Ok(Ok(1..)) = timeout(quiet, read_some(stream, buffer, READ_BYTES_MIN)).await {
        if buffer.len() >= READ_BYTES_MAX {
            return tokio::time::sleep(DELAY_MAX).await;
        }
    }
}
