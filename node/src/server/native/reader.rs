//! The reading half of a client connection: receives frames, and passes their requests on.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use starling_assembly::client::{ClientSink, ClientTicket};
use starling_assembly::traces::TraceWish;
use starling_cql_lite::protocol::compression::{Compression, announced_length, decompress_body};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::event::Event;
use starling_cql_lite::protocol::frame::{FLAG_COMPRESSION, FrameError, Header, LOWEST_VERSION};
use starling_cql_lite::protocol::request::{Request, decode_request_with_payload};
use starling_cql_lite::protocol::response::{
    ResponseHead, write_auth_success, write_authenticate, write_error, write_frame_error, write_ready,
};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::watch;
use tokio::time::Instant;

use super::backlog::{Backlog, DEADLINE};
use super::budget::Reservation;
use super::closing::{KeptConnections, LastRequests};
use super::connection::{Backoff, Connection, FinishOnDrop};
use super::inbound::{Broken, Inbound, Next};
use super::outgoing::Framing;
use super::request_facts::RequestFacts;
use super::spread::Job;
use super::turns::{GatePlace, Turn};
use super::{NativeServer, ServerState, cluster_creation, handshake, login, requests};

/// Size of a read from a connection with little traffic, in bytes; an idle connection holds no larger buffer.
pub(super) const READ_BYTES_MIN: usize = 2 << 10;
/// Maximum size of a read from a connection with much traffic, in bytes.
pub(super) const READ_BYTES_MAX: usize = 64 << 10;
/// Frames up to this size are received without a memory reservation, in bytes.
pub(super) const SMALL_FRAME_BYTES: usize = 16 << 10;
/// Requests above this size are decoded and planned a few at a time, because that can take long and, for a moment, many
/// times their size in memory. In bytes.
const LARGE_REQUEST_BYTES: usize = 64 << 10;
/// Number of frames that a connection processes before it yields to other tasks. A request that is passed to the node
/// counts as `REQUEST_IN_FRAMES` additional frames.
const TURN_FRAMES: u32 = 512;
const REQUEST_IN_FRAMES: u32 = 8;
/// Time within which a client must send STARTUP.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time within which a partly received frame must advance by `PROGRESS_BYTES`. It also limits the wait for memory for
/// such a frame.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that must arrive within `PROGRESS_TIMEOUT`.
const PROGRESS_BYTES: usize = 64 << 10;

/// The reader of one connection.
pub(super) struct Reader {
    pub(super) server: Arc<NativeServer>,
    pub(super) connection: Arc<Connection>,
    inbound: Inbound,
    /// Protocol version of all frames, once STARTUP was received.
    pub(super) version: Option<u8>,
    /// Whether the node is known to belong to a cluster.
    has_cluster: bool,
    /// Whether the client has to log in before it may send requests.
    awaits_login: bool,
    /// The SASL token of an AUTH_RESPONSE that has not been checked yet.
    token: Option<Vec<u8>>,
    compression: Option<Compression>,
    throws_on_overload: bool,
    pub(super) wants_close_notice: bool,
    pub(super) last_requests: LastRequests,
    /// Present if the connection stays open while the node leaves.
    pub(super) kept: Option<KeptConnections>,
    /// Whether the connection ends as soon as the received requests are refused.
    pub(super) is_ending: bool,
    /// Whether the client has registered for events.
    pub(super) is_registered: bool,
    state: watch::Receiver<ServerState>,
    broken: watch::Receiver<bool>,
    /// Memory reserved for a partly received frame.
    reservation: Reservation,
    /// Requests that have not started yet, and the memory reserved for them.
    pub(super) backlog: Backlog,
    pub(super) backlog_reservation: Reservation,
    /// Backoff of the first queued request while it waits for memory or an in-flight slot.
    pub(super) backoff: Backoff,
    pub(super) gate_place: GatePlace,
    /// Whether more bytes had arrived behind the last frame, and that frame was large.
    pub(super) has_unread_requests: bool,
    /// Size of the next read, in bytes.
    pub(super) read_size_bytes: usize,
    /// Time by which more bytes must arrive.
    deadline: Option<Instant>,
    /// Bytes received since the deadline was set.
    progress_bytes: usize,
    /// Number of frames left before the connection yields to other tasks.
    turn_frames: u32,
    _finish: FinishOnDrop,
}

/// Signals that the connection has to be closed.
pub(super) struct Close;

impl Reader {
    pub(super) fn new(server: Arc<NativeServer>, connection: Arc<Connection>, finish: FinishOnDrop) -> Self {
        Reader {
            inbound: Inbound::plain(server.limits.frame_bytes),
            version: None,
            has_cluster: false,
            awaits_login: false,
            token: None,
            compression: None,
            throws_on_overload: false,
            wants_close_notice: false,
            last_requests: LastRequests::Refuse,
            kept: None,
            is_ending: false,
            is_registered: false,
            state: server.state.subscribe(),
            broken: connection.watch_broken(),
            reservation: Reservation::new(server.budget.clone()),
            backlog: Backlog::default(),
            backlog_reservation: Reservation::new(server.budget.clone()),
            backoff: Backoff::default(),
            gate_place: GatePlace::None,
            has_unread_requests: false,
            read_size_bytes: READ_BYTES_MIN,
            deadline: Some(Instant::now() + HANDSHAKE_TIMEOUT),
            progress_bytes: 0,
            turn_frames: TURN_FRAMES,
            server,
            connection,
            _finish: finish,
        }
    }

    /// Reads and processes frames. The first call returns `true` as soon as the client is admitted, which means that it
    /// has completed STARTUP and any login. The second call serves its requests. Returns `false` when the client
    /// disconnects or is refused, or the server closes. `buffer` holds the bytes that were received and not processed
    /// yet.
    pub(super) async fn run<R: AsyncRead + Unpin>(&mut self, stream: &mut R, buffer: &mut BytesMut) -> bool {
        let was_admitted = self.is_admitted();
        while self.take_frames(buffer).await.is_ok() {
            if self.is_admitted() != was_admitted {
                return true;
            }
            let state = *self.state.borrow_and_update();
            if self.closes_in(state) {
                // Boxed, to keep the tasks of open connections small.
                let _ = Box::pin(self.close_in_order(stream, buffer)).await;
                return false;
            }
            let Ok(turn) = self.take_turn().await else { return false };
            if !matches!(turn, Turn::Done) {
                // The rest of a partly received frame may be waiting in the socket, so do not time the client out.
                self.deadline = None;
                match self.read_ahead(&turn, stream, buffer).await {
                    Some(Ok(count @ 1..)) => self.note_read(count),
                    // Execute the requests that were received, even though the client has disconnected.
                    Some(_) => {
                        let _ = self.drain_backlog().await;
                        return false;
                    }
                    None => {}
                }
                continue;
            }
            let (deadline, read_size_bytes) = (self.deadline, self.read_size_bytes);
            let read = tokio::select! {
                read = read_some(stream, buffer, read_size_bytes) => read,
                _ = self.state.changed() => continue,
                _ = self.broken.wait_for(|broken| *broken) => return false,
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.server.figures.timeouts.fetch_add(1, Ordering::Relaxed);
                    return false;
                }
            };
            match read {
                Ok(0) | Err(_) => return false,
                Ok(count) => self.note_read(count),
            }
        }
        false
    }

    fn note_read(&mut self, count: usize) {
        self.server.figures.received_bytes.fetch_add(count as u64, Ordering::Relaxed);
        self.read_size_bytes = match count {
            _ if count >= self.read_size_bytes => (self.read_size_bytes * 4).min(READ_BYTES_MAX),
            _ if count < READ_BYTES_MIN => READ_BYTES_MIN,
            _ => self.read_size_bytes,
        };
        self.progress_bytes += count;
        if self.is_admitted() && self.progress_bytes >= PROGRESS_BYTES {
            self.deadline = None;
        }
    }

    /// Processes all complete frames in the buffer, but stops after the frame that admits the client.
    pub(super) async fn take_frames(&mut self, buffer: &mut BytesMut) -> Result<(), Close> {
        loop {
            match self.inbound.next(buffer, self.reservation.bytes().max(SMALL_FRAME_BYTES)) {
                Ok(Next::Frame(header, body)) => {
                    self.server.figures.requests.fetch_add(1, Ordering::Relaxed);
                    let (was_admitted, size_bytes) = (self.is_admitted(), body.len());
                    if was_admitted {
                        self.deadline = None;
                    }
                    self.has_unread_requests = size_bytes > SMALL_FRAME_BYTES && !buffer.is_empty();
                    self.enqueue(header, body);
                    if !was_admitted || size_bytes > SMALL_FRAME_BYTES || !self.reserve_for_backlog() {
                        self.drain_backlog().await?;
                    }
                    self.reservation.release();
                    if self.is_admitted() != was_admitted {
                        return Ok(());
                    }
                }
                Ok(Next::Memory { held_bytes, stream }) => {
                    self.drain_backlog().await?;
                    if self.reserve(held_bytes, stream, buffer).await? {
                        self.inbound.make_room();
                    }
                }
                Ok(Next::More { held_bytes, buffer_bytes, stream }) => {
                    if held_bytes > SMALL_FRAME_BYTES {
                        self.drain_backlog().await?;
                        if !self.reserve(held_bytes, stream, buffer).await? {
                            continue;
                        }
                    }
                    self.expect_more(buffer, buffer_bytes, held_bytes > 0);
                    return Ok(());
                }
                Ok(Next::Refused(error)) => {
                    self.drain_backlog().await?;
                    self.count_protocol_error();
                    let head = ResponseHead::new(self.version.unwrap_or(LOWEST_VERSION), error.stream());
                    self.connection.append(|out| write_error(out, &head, &error.to_cql_error()));
                    if !self.is_admitted() {
                        return Err(Close);
                    }
                }
                Err(Broken::Frame(error)) => {
                    self.drain_backlog().await?;
                    self.count_protocol_error();
                    self.connection.append(|out| match (&error, self.version) {
                        (FrameError::UnsupportedVersion { .. }, _) | (_, None) => write_frame_error(out, &error),
                        (_, Some(version)) => {
                            let head = ResponseHead::new(version, error.stream());
                            write_error(out, &head, &error.to_cql_error());
                        }
                    });
                    return Err(Close);
                }
                Err(Broken::Segment(error)) => {
                    self.drain_backlog().await?;
                    self.refuse(&ResponseHead::new(self.version.unwrap_or(5), 0), &error.to_string());
                    return Err(Close);
                }
            }
        }
    }

    /// Whether the client has completed STARTUP and any login, and so may send requests. Until then it has no reason to
    /// send a large frame.
    fn is_admitted(&self) -> bool {
        self.version.is_some() && !self.awaits_login
    }

    /// Counts one frame, and returns whether the connection must now yield to other tasks.
    pub(super) fn is_turn_over(&mut self) -> bool {
        self.turn_frames = self.turn_frames.saturating_sub(1);
        let is_over = self.turn_frames == 0;
        if is_over {
            self.turn_frames = TURN_FRAMES;
        }
        is_over
    }

    /// Prepares the buffer and the deadline for the rest of a partly received frame.
    fn expect_more(&mut self, buffer: &mut BytesMut, buffer_bytes: usize, is_mid_frame: bool) {
        if buffer.is_empty() {
            // Frees the buffer of an idle connection.
            *buffer = BytesMut::new();
        } else if buffer_bytes > SMALL_FRAME_BYTES && buffer.capacity() < buffer_bytes {
            let mut larger = BytesMut::with_capacity(buffer_bytes);
            larger.extend_from_slice(buffer);
            *buffer = larger;
        }
        if is_mid_frame && self.deadline.is_none() {
            self.deadline = Some(Instant::now() + PROGRESS_TIMEOUT);
            self.progress_bytes = 0;
        }
    }

    /// Reserves memory for a large frame. `false` if no memory was available and the frame was abandoned.
    async fn reserve(&mut self, held_bytes: usize, stream: i16, buffer: &mut BytesMut) -> Result<bool, Close> {
        let version = self.version.filter(|_| self.is_admitted()).ok_or(Close)?;
        let give_up_at = Instant::now() + PROGRESS_TIMEOUT;
        let (mut backoff, yields_until) = (Backoff::default(), Instant::now() + DEADLINE);
        let role_bytes = self.connection.gate.get().map(|gate| gate.frame_bytes.clone());
        if let Some(role_bytes) = role_bytes.filter(|_| self.reservation.bytes() == 0) {
            // One role's large frames must leave memory for those of other roles.
            let part_bytes = self.server.budget.receiving_limit_bytes() / 4;
            while role_bytes.load(Ordering::Relaxed) > part_bytes && Instant::now() < yields_until {
                tokio::time::sleep(backoff.next()).await;
                self.deadline = None;
            }
            self.reservation.count_in(role_bytes);
        }
        while !self.reservation.try_grow_to(held_bytes) {
            if self.connection.is_broken() {
                return Err(Close);
            }
            if self.throws_on_overload || Instant::now() >= give_up_at {
                self.overloaded(&ResponseHead::new(version, stream));
                self.reservation.release();
                return if self.inbound.give_up(buffer) { Ok(false) } else { Err(Close) };
            }
            tokio::time::sleep(backoff.next()).await;
            // The delay was not the client's fault.
            self.deadline = None;
        }
        Ok(true)
    }

    /// Starts a request. Hands the request back if the limits do not allow it to start yet.
    pub(super) async fn handle(&mut self, received: Header, body: Bytes) -> Result<Option<(Header, Bytes)>, Close> {
        let mut header = received;
        let head = ResponseHead::new(header.version, header.stream);
        if let Some(version) = self.version.filter(|version| *version != header.version) {
            let message = format!(
                "Invalid message version. Got {0}/v{0} but previous messages on this connection had version \
                 {version}/v{version}",
                header.version
            );
            self.refuse(&head, &message);
            return Err(Close);
        }
        let compression = self.compression.filter(|_| header.version < 5 && header.flags & FLAG_COMPRESSION != 0);
        if header.version >= 5 || compression.is_some() {
            // From version 5 on, segments are compressed instead of frames, and the flag has no meaning.
            header.flags &= !FLAG_COMPRESSION;
        }
        let limit_bytes = self.server.limits.frame_bytes;
        let size_bytes = match compression.map(|compression| announced_length(compression, &body, limit_bytes)) {
            None => body.len(),
            // The compressed body is freed before the request is processed.
            Some(Ok(length)) => length,
            Some(Err(error)) => {
                self.refuse(&head, &format!("The body cannot be decompressed: {error}"));
                return Ok(None);
            }
        };
        if !self.connection.try_begin(size_bytes, &self.backoff) {
            if self.connection.is_broken() {
                return Err(Close);
            }
            if self.throws_on_overload {
                self.overloaded(&head);
                return Ok(None);
            }
            return Ok(Some((received, body)));
        }
        self.backoff = Backoff::default();
        // The task awaits nothing else while it holds this permit, so the permit is released soon.
        let _permit = match size_bytes > LARGE_REQUEST_BYTES {
            true => self.server.large_requests.clone().acquire_owned().await.ok(),
            false => None,
        };
        let body = match compression.map(|compression| decompress_body(compression, &body, limit_bytes)) {
            None => body,
            Some(Ok(plain)) => Bytes::from(plain),
            Some(Err(error)) => {
                self.connection.end(size_bytes);
                self.refuse(&head, &format!("The body cannot be decompressed: {error}"));
                return Ok(None);
            }
        };
        self.has_cluster = self.has_cluster || !self.server.is_creating_cluster();
        if !self.has_cluster && !cluster_creation::can_answer_early(&header, &body) {
            self.await_cluster().await?;
        }
        // From here on, the frame's memory is charged to the budget for in-flight requests.
        self.reservation.release();
        self.answer(&header, &body, size_bytes)?;
        if let Some(token) = self.token.take() {
            self.log_in(&head, &token).await?;
        }
        Ok(None)
    }

    /// Waits until the node has created its cluster, if it is still waiting to see whether a cluster already exists.
    async fn await_cluster(&mut self) -> Result<(), Close> {
        let (mut state, mut broken) = (self.server.state.subscribe(), self.connection.watch_broken());
        tokio::select! {
            () = self.server.wait_for_cluster_creation() => Ok(()),
            _ = state.wait_for(|state| *state >= ServerState::Closing) => Err(Close),
            _ = broken.wait_for(|broken| *broken) => Err(Close),
        }
    }

    /// Checks a password. The client's later frames are not processed in the meantime.
    async fn log_in(&mut self, head: &ResponseHead<'_>, token: &[u8]) -> Result<(), Close> {
        let peer = &self.connection.peer;
        let (mut state, mut broken) = (self.server.state.subscribe(), self.connection.watch_broken());
        let outcome = tokio::select! {
            outcome = login::with_password(&self.server, &self.connection.session, peer, token) => outcome,
            _ = state.wait_for(|state| *state >= ServerState::Closing) => return Err(Close),
            _ = broken.wait_for(|broken| *broken) => return Err(Close),
        };
        if let Err(error) = outcome {
            return Err(self.refuse_login(head, &error));
        }
        self.server.note_login(&self.connection);
        self.awaits_login = false;
        self.deadline = None;
        self.connection.append(|out| write_auth_success(out, head, None));
        Ok(())
    }

    fn refuse_login(&self, head: &ResponseHead<'_>, error: &CqlError) -> Close {
        self.server.figures.logins_refused.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(address = ?self.connection.peer.address, "refused a client's login: {error}");
        self.connection.append(|out| write_error(out, head, error));
        Close
    }

    /// Answers a request that [`Connection::try_begin`] has registered, or passes it to the node.
    fn answer(&mut self, header: &Header, body: &Bytes, size_bytes: usize) -> Result<(), Close> {
        let head = ResponseHead::new(header.version, header.stream);
        let (frame, payload) = match decode_request_with_payload(header, body) {
            Ok(decoded) => decoded,
            Err(error) => {
                self.connection.end(size_bytes);
                self.count_protocol_error();
                self.connection.append(|out| write_error(out, &head, &error));
                return Ok(());
            }
        };
        let is_traced = frame.tracing;
        let outcome = match frame.request {
            request if self.refuses(&request) => {
                if let Some(refusal) = self.refusal(&request) {
                    self.connection.append(|out| write_error(out, &head, &refusal));
                }
                Ok(())
            }
            Request::AuthResponse(token) if self.awaits_login => {
                self.token = Some(token.unwrap_or_default().to_vec());
                Ok(())
            }
            Request::Options => {
                let role = self.connection.session.role().filter(|_| !self.server.is_unrestricted());
                self.connection.append(|out| handshake::write_options(out, &head, role.as_deref()));
                Ok(())
            }
            _ if self.awaits_login => {
                self.refuse(&head, "Unexpected message: this client has to log in first (AUTH_RESPONSE)");
                Err(Close)
            }
            request if self.version.is_some() && requests::is_for_node(&request) => {
                let sink: Arc<dyn ClientSink> = self.connection.clone();
                let (is_stamped, pass_tick) = (payload.stamp.is_some(), self.gate_place.use_pass());
                let (stream, request_bytes) = (header.stream, size_bytes);
                let facts = RequestFacts { stream, is_traced, is_stamped, pass_tick, is_applied: None, request_bytes };
                let ticket = ClientTicket { sink, request: facts.pack() };
                self.turn_frames = self.turn_frames.saturating_sub(REQUEST_IN_FRAMES).max(1);
                let request = requests::to_client_request(header.version, body, payload, request);
                if let Some(request) = request {
                    let wish = TraceWish { is_stored: is_traced, parent: payload.trace_parent };
                    let trace = self.connection.begin_trace(header.stream, &request, wish);
                    self.connection.facts.requests.fetch_add(1, Ordering::Relaxed);
                    self.start_or_spread(Job { ticket, request, trace });
                }
                return Ok(());
            }
            Request::Startup(_) if self.version.is_some() => {
                self.refuse(&head, "Unexpected message STARTUP, the connection is already initialized");
                Ok(())
            }
            Request::Startup(options) => self.start(&head, &options),
            Request::AuthResponse(_) => {
                self.refuse(&head, "Unexpected AUTH_RESPONSE: no login is pending on this connection");
                Ok(())
            }
            Request::Register(types) if self.version.is_some() => {
                self.register(&head, &types);
                Ok(())
            }
            _ => {
                self.refuse(&head, "Unexpected message: the connection has to begin with STARTUP or OPTIONS");
                Err(Close)
            }
        };
        self.connection.end(size_bytes);
        outcome
    }

    fn count_protocol_error(&self) {
        self.server.figures.protocol_errors.fetch_add(1, Ordering::Relaxed);
    }

    fn refuse(&self, head: &ResponseHead<'_>, message: &str) {
        self.count_protocol_error();
        let error = CqlError::Protocol(message.to_owned());
        self.connection.append(|out| write_error(out, head, &error));
    }

    fn overloaded(&self, head: &ResponseHead<'_>) {
        self.count_overload();
        let message = "Too many requests or request bytes are in flight on this node; nothing was done";
        self.connection.append(|out| write_error(out, head, &CqlError::Overloaded(message.to_owned())));
    }

    fn start(&mut self, head: &ResponseHead<'_>, options: &[(&str, &str)]) -> Result<(), Close> {
        let negotiated = handshake::negotiate(head.version, options).map_err(|message| {
            self.refuse(head, &message);
            Close
        })?;
        let next = login::begin(&self.server, &self.connection.session, &self.connection.peer);
        let next = next.map_err(|error| self.refuse_login(head, &error))?;
        match negotiated.framing {
            Framing::Plain => {}
            Framing::Compressed(compression) => self.compression = Some(compression),
            Framing::Segments(format) => self.inbound = Inbound::segments(format, self.server.limits.frame_bytes),
        }
        self.version = Some(head.version);
        self.connection.facts.note_startup(head.version, options);
        self.throws_on_overload = negotiated.throws_on_overload;
        self.wants_close_notice = negotiated.wants_close_notice;
        self.last_requests = negotiated.last_requests;
        self.kept = negotiated.leaves_removed_nodes.then(|| self.server.kept_connections.clone());
        match next {
            login::Next::Ready => {
                if self.server.needs_login() {
                    self.server.note_login(&self.connection);
                }
                self.deadline = None;
                self.connection.start(head.version, negotiated.framing, |out| write_ready(out, head));
            }
            login::Next::Password => {
                self.awaits_login = true;
                let class = login::PASSWORD_AUTHENTICATOR;
                self.connection.start(head.version, negotiated.framing, |out| write_authenticate(out, head, class));
            }
        }
        Ok(())
    }

    fn register(&mut self, head: &ResponseHead<'_>, types: &[&str]) {
        match types.iter().find(|name| !Event::is_type_name(&name.to_ascii_uppercase())) {
            Some(unknown) => self.refuse(head, &format!("Invalid value '{unknown}' for Type")),
            None => {
                let types = types.iter().map(|name| name.to_ascii_uppercase()).collect();
                self.server.listeners.register(&self.connection, types);
                // The driver has to learn from another node that this node has left.
                (self.is_registered, self.kept) = (true, None);
                self.connection.append(|out| write_ready(out, head));
            }
        }
    }
}

/// Reads the received bytes, about `read_size_bytes` at most. Cancellation loses no data.
pub(super) async fn read_some<R: AsyncRead + Unpin>(
    stream: &mut R,
    buffer: &mut BytesMut,
    read_size_bytes: usize,
) -> std::io::Result<usize> {
    if buffer.capacity() - buffer.len() < read_size_bytes {
        if read_size_bytes <= READ_BYTES_MIN {
            let mut chunk = [0; READ_BYTES_MIN];
            let count = stream.read(&mut chunk).await?;
            buffer.extend_from_slice(chunk.get(..count).unwrap_or_default());
            return Ok(count);
        }
        buffer.reserve(read_size_bytes);
    }
    stream.read_buf(buffer).await
}
