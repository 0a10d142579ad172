//! One client connection: its requests under way, within limits, and its responses, which are sent in any order.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use starling_assembly::client::{ClientRequest, ClientResponse, ClientSink, Session};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::event::Event;
use starling_cql_lite::protocol::response::{ResponseHead, write_error, write_event};
use starling_links::wakeups;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use super::budget::{Budget, has_little_unread};
use super::outgoing::{Batch, Form, Outgoing};
use super::reader::Reader;
use super::{NativeServer, responses};

/// Maximum number of requests under way per connection; beyond it nothing more is read from the connection.
const REQUESTS_UNDER_WAY_MAX: usize = 4_096;
/// Maximum size of a connection's requests under way, in bytes; beyond it nothing more is read from the connection. A
/// single request may be larger.
const REQUEST_BYTES_UNDER_WAY_MAX: usize = 8 << 20;
/// Size of unread responses, with an estimate for requests under way, from which on nothing more is read from the
/// connection, in bytes.
const UNREAD_BYTES_SOFT_MAX: usize = 8 << 20;
/// First and longest interval between checks whether other connections have returned memory. A longer one delays
/// waiting clients; a shorter one takes more CPU time while many wait.
const LOOK_AGAIN_MIN: Duration = Duration::from_millis(2);
const LOOK_AGAIN_MAX: Duration = Duration::from_millis(100);
/// How long a connection with large responses waits for memory before it may send a single request anyway.
const ONE_AT_A_TIME_AFTER: Duration = Duration::from_secs(1);
/// A client that reads nothing of its responses for this long is disconnected.
const WRITE_STALL: Duration = Duration::from_secs(60);

/// Who is at the other end of a connection.
#[derive(Clone, Debug, Default)]
pub(in crate::server) struct Peer {
    pub(in crate::server) address: Option<IpAddr>,
    /// Identities of the client's certificate.
    pub(in crate::server) identities: Vec<String>,
}

/// A client connection, shared by its reader, its writer and the requests under way.
pub struct Connection {
    server: Arc<NativeServer>,
    outgoing: Mutex<Outgoing>,
    /// Notified when there is something to write.
    wake: Arc<Notify>,
    /// Protocol version of the responses; before STARTUP, the version for errors.
    version: AtomicU8,
    under_way: AtomicUsize,
    bytes_under_way: AtomicUsize,
    /// Estimated size of the next response in bytes: that of the largest recent one, which decays slowly.
    answer_bytes_guess: AtomicUsize,
    pub(super) peer: Peer,
    /// Ids of the traces of requests under way, by stream id.
    traces: Mutex<HashMap<i16, Uuid>>,
    /// Notified when a request has ended, so that there may be room for more.
    room: Notify,
    /// Set once nothing can be sent to the client any more.
    broken: watch::Sender<bool>,
}

/// Intervals between the checks for memory, which grow.
pub(super) struct Backoff {
    next: Duration,
    waited: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Backoff { next: LOOK_AGAIN_MIN, waited: Duration::ZERO }
    }
}

impl Backoff {
    pub(super) fn next(&mut self) -> Duration {
        let now = self.next;
        self.next = (now * 2).min(LOOK_AGAIN_MAX);
        self.waited += now;
        now
    }
}

/// Counts a connection in the metrics until both reader and writer have ended.
pub(super) struct Counted(Arc<NativeServer>);

impl Counted {
    pub(super) fn new(server: Arc<NativeServer>) -> Arc<Self> {
        server.figures.connections.fetch_add(1, Ordering::Relaxed);
        server.figures.accepted.fetch_add(1, Ordering::Relaxed);
        Arc::new(Counted(server))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.figures.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Ends a connection's responses when its reader ends, also by a panic.
pub(super) struct Finish(Arc<Connection>);

impl Drop for Finish {
    fn drop(&mut self) {
        self.0.finish();
    }
}

/// Serves a connection: here until the client may send requests, and from then on in `runtime`.
pub(super) async fn serve_stream<R, W>(
    server: Arc<NativeServer>,
    counted: Arc<Counted>,
    peer: Peer,
    (mut read, write): (R, W),
    runtime: Handle,
) where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let connection = Arc::new(Connection::new(server.clone(), peer));
    let (finish, mut broken) = (Finish(connection.clone()), connection.broken.subscribe());
    let mut reader = Reader::new(server, connection.clone(), finish);
    let mut writing = Box::pin(async move {
        tokio::select! {
            ended = write_out(connection, write) => ended,
            // Ends the writer even if the client reads nothing.
            _ = broken.wait_for(|broken| *broken) => None,
        }
    });
    let mut buffer = BytesMut::new();
    let is_admitted = tokio::select! {
        is_admitted = reader.run(&mut read, &mut buffer) => is_admitted,
        _ = &mut writing => return,
    };
    if !is_admitted {
        drop(reader);
        return shut_down(writing.await).await;
    }
    tokio::select! {
        biased;
        _ = &mut writing => return,
        // The response that lets the client in is written here, if the socket takes it.
        () = std::future::ready(()) => {}
    }
    let (here, writer_counted) = (Handle::current(), counted.clone());
    runtime.spawn({
        let here = here.clone();
        async move {
            let ended = writing.await;
            here.spawn(async move {
                shut_down(ended).await;
                drop(writer_counted);
            });
        }
    });
    runtime.spawn(async move {
        wakeups::gather_in_turns(reader.run(&mut read, &mut buffer)).await;
        here.spawn(async move { drop((reader, read, counted)) });
    });
}

/// Closes the writing half, once all was written.
async fn shut_down<W: AsyncWrite + Unpin>(stream: Option<W>) {
    if let Some(mut stream) = stream {
        let _ = tokio::time::timeout(WRITE_STALL, stream.shutdown()).await;
    }
}

/// What the writer has to do next.
enum ToWrite {
    Batch(Batch),
    Nothing,
    End,
}

/// Writes until all is written, and returns the stream; `None` if it is broken.
async fn write_out<W: AsyncWrite + Unpin>(connection: Arc<Connection>, mut stream: W) -> Option<W> {
    loop {
        connection.wake.notified().await;
        loop {
            let batch = match connection.next_batch() {
                ToWrite::Batch(batch) => batch,
                ToWrite::Nothing => break,
                ToWrite::End => return Some(stream),
            };
            let size_bytes = batch.frames_bytes();
            let encoded = batch.encode();
            connection.server.figures.sent_bytes.fetch_add(encoded.len() as u64, Ordering::Relaxed);
            let is_written = write_all(&mut stream, encoded).await;
            connection.written(size_bytes);
            if !is_written {
                connection.break_off();
                return None;
            }
        }
    }
}

async fn write_all<W: AsyncWrite + Unpin>(stream: &mut W, mut bytes: BytesMut) -> bool {
    while !bytes.is_empty() {
        match tokio::time::timeout(WRITE_STALL, stream.write_buf(&mut bytes)).await {
            Ok(Ok(count)) if count > 0 => {}
            _ => return false,
        }
    }
    // A TLS stream may have buffered some bytes.
    matches!(tokio::time::timeout(WRITE_STALL, stream.flush()).await, Ok(Ok(())))
}

impl Drop for Connection {
    /// Returns the memory of requests that were never answered, as after a panic of the reader, and of responses that
    /// were never written.
    fn drop(&mut self) {
        self.server.world.listeners.forget(self);
        self.server.under_way.fetch_sub(*self.under_way.get_mut(), Ordering::Relaxed);
        let budget = &self.server.budget;
        budget.end(*self.bytes_under_way.get_mut());
        budget.written(self.outgoing.get_mut().unread_bytes());
    }
}

impl Connection {
    fn new(server: Arc<NativeServer>, peer: Peer) -> Self {
        Connection {
            server,
            outgoing: Mutex::default(),
            wake: Arc::default(),
            version: AtomicU8::new(0),
            under_way: AtomicUsize::new(0),
            bytes_under_way: AtomicUsize::new(0),
            answer_bytes_guess: AtomicUsize::new(0),
            peer,
            traces: Mutex::default(),
            room: Notify::new(),
            broken: watch::Sender::new(false),
        }
    }

    fn next_batch(&self) -> ToWrite {
        let mut outgoing = self.outgoing.lock();
        match (outgoing.is_empty(), outgoing.is_closed) {
            (false, _) => ToWrite::Batch(outgoing.take()),
            (true, false) => ToWrite::Nothing,
            (true, true) => ToWrite::End,
        }
    }

    fn budget(&self) -> &Budget {
        &self.server.budget
    }

    /// Adds a response that is small or must be sent.
    pub(super) fn append(&self, write: impl FnOnce(&mut BytesMut)) {
        self.append_and(write, |_| {});
    }

    fn append_and(&self, write: impl FnOnce(&mut BytesMut), then: impl FnOnce(&mut Outgoing)) {
        let mut outgoing = self.outgoing.lock();
        if outgoing.is_closed {
            return;
        }
        let was_empty = outgoing.is_empty();
        let before = outgoing.frames().len();
        write(outgoing.frames());
        let added = outgoing.frames().len() - before;
        then(&mut outgoing);
        // Counted before the writer can have written it.
        self.budget().answer(added);
        drop(outgoing);
        if was_empty {
            wakeups::wake(&self.wake);
        }
    }

    /// Adds the response to STARTUP; everything after it uses `form`.
    pub(super) fn start(&self, version: u8, form: Form, write: impl FnOnce(&mut BytesMut)) {
        self.version.store(version, Ordering::Relaxed);
        self.server.figures.sessions[form.index()].fetch_add(1, Ordering::Relaxed);
        self.append_and(write, |outgoing| outgoing.switch_to(form));
    }

    /// Adds a response, or an OVERLOADED error if it is one to a read and would take too much memory. Drivers repeat a request
    /// that was answered so; a write has been carried out.
    fn append_answer(&self, head: &ResponseHead<'_>, response: &ClientResponse) {
        let mut outgoing = self.outgoing.lock();
        if outgoing.is_closed {
            return;
        }
        let (was_empty, held) = (outgoing.is_empty(), outgoing.unread_bytes());
        let frames = outgoing.frames();
        let before = frames.len();
        responses::write(frames, head, response);
        let mut added = frames.len() - before;
        let guess = self.answer_bytes_guess.load(Ordering::Relaxed);
        self.answer_bytes_guess.store(added.max(guess - guess / 16), Ordering::Relaxed);
        if !response.is_of_a_read() {
            self.budget().answer(added);
        } else if !self.budget().try_answer(held, added) {
            frames.truncate(before);
            let message = "Too many bytes of answers wait to be read from this node: this one was dropped";
            write_error(frames, head, &CqlError::Overloaded(message.to_owned()));
            added = frames.len() - before;
            self.budget().answer(added);
            self.server.figures.answers_dropped.fetch_add(1, Ordering::Relaxed);
        }
        drop(outgoing);
        if was_empty {
            wakeups::wake(&self.wake);
        }
    }

    /// Notes that a batch was written to the socket, or failed.
    fn written(&self, size_bytes: usize) {
        let mut outgoing = self.outgoing.lock();
        outgoing.in_writing_bytes = 0;
        drop(outgoing);
        self.budget().written(size_bytes);
        self.room.notify_one();
    }

    /// Accepts no more responses; those already queued are still sent.
    fn finish(&self) {
        self.outgoing.lock().is_closed = true;
        self.wake.notify_one();
    }

    /// Drops the queued responses and ends reader and writer, because nothing reaches the client any more.
    fn break_off(&self) {
        let unsent = {
            let mut outgoing = self.outgoing.lock();
            outgoing.is_closed = true;
            std::mem::take(outgoing.frames())
        };
        self.budget().written(unsent.len());
        drop(unsent);
        self.broken.send_replace(true);
        self.room.notify_one();
    }

    /// Sends an event. If the client does not read them, closes the connection, since it must not miss an event
    /// unnoticed.
    pub fn send_event(&self, event: &Event) {
        let held = self.outgoing.lock().unread_bytes();
        if !has_little_unread(held) && !self.budget().has_room_for_answers(held) {
            return self.break_off();
        }
        let version = self.version.load(Ordering::Relaxed);
        self.append(|out| write_event(out, version, event));
    }

    /// Becomes `true` when nothing can be sent to the client any more.
    pub(super) fn watch_broken(&self) -> watch::Receiver<bool> {
        self.broken.subscribe()
    }

    pub(super) fn is_broken(&self) -> bool {
        *self.broken.borrow()
    }

    /// Whether the connection's limits allow another request of this size.
    fn has_room(&self, size_bytes: usize, patience: &Backoff) -> bool {
        let under_way = self.under_way.load(Ordering::Acquire);
        let unread = self.outgoing.lock().unread_bytes();
        let guess = self.answer_bytes_guess.load(Ordering::Relaxed);
        // Each connection may always have one request under way; after large responses, only from time to time.
        if under_way == 0 && unread == 0 && (has_little_unread(guess) || patience.waited >= ONE_AT_A_TIME_AFTER) {
            return true;
        }
        let to_come = (under_way + 1).saturating_mul(guess);
        let answers = unread.saturating_add(to_come);
        let is_busy = under_way > 0 || unread > 0;
        if is_busy && answers >= UNREAD_BYTES_SOFT_MAX || !self.budget().has_room_for_answers(answers) {
            return false;
        }
        under_way == 0
            || under_way < REQUESTS_UNDER_WAY_MAX
                && !self.has_its_share()
                && self.bytes_under_way.load(Ordering::Acquire) + size_bytes <= REQUEST_BYTES_UNDER_WAY_MAX
    }

    /// Whether the node has all the requests that it takes, and this connection an equal share of them. More would wait in the
    /// replicas' queues, where they can only time out or fail half done; here they can still be refused.
    pub(super) fn has_its_share(&self) -> bool {
        let (server, limit) = (&self.server, self.server.limits.requests);
        server.under_way.load(Ordering::Relaxed) >= limit
            && self.requests_under_way() >= limit / server.figures.connections.load(Ordering::Relaxed).max(1)
    }

    /// Number of requests that have begun and are not answered.
    pub(super) fn requests_under_way(&self) -> usize {
        self.under_way.load(Ordering::Relaxed)
    }

    /// Whether the client reads its answers fast enough to be told what is refused.
    pub(super) fn has_room_for_refusals(&self) -> bool {
        let unread = self.outgoing.lock().unread_bytes();
        unread < UNREAD_BYTES_SOFT_MAX / 8 && self.budget().has_room_for_answers(unread)
    }

    /// Begins the trace of a request.
    pub(super) fn begin_trace(&self, stream: i16, session: &Session, request: &ClientRequest) {
        let id = self.server.node.queries.begin_trace_of(session.role(), self.peer.address, request);
        self.traces.lock().insert(stream, id);
    }

    /// Registers a request if the limits allow it; on `false`, the caller must not process it yet.
    pub(super) fn try_begin(&self, size_bytes: usize, patience: &Backoff) -> bool {
        let held_bytes = self.bytes_under_way.load(Ordering::Acquire);
        if !self.has_room(size_bytes, patience) || !self.budget().try_begin(held_bytes, size_bytes) {
            return false;
        }
        self.server.under_way.fetch_add(1, Ordering::Relaxed);
        self.under_way.fetch_add(1, Ordering::AcqRel);
        self.bytes_under_way.fetch_add(size_bytes, Ordering::AcqRel);
        true
    }

    /// Notes that a registered request has ended.
    pub(super) fn end(&self, size_bytes: usize) {
        self.budget().end(size_bytes);
        self.bytes_under_way.fetch_sub(size_bytes, Ordering::AcqRel);
        self.server.under_way.fetch_sub(1, Ordering::Relaxed);
        self.under_way.fetch_sub(1, Ordering::AcqRel);
        self.room.notify_one();
    }

    /// Waits until there may be room for another request. The interval between checks grows with `patience`.
    pub(super) async fn room_changed(&self, patience: &mut Backoff) {
        // Memory that other connections return does not notify this one.
        let _ = tokio::time::timeout(patience.next(), self.room.notified()).await;
    }

    pub(super) async fn wait_until_idle(&self) {
        while self.under_way.load(Ordering::Acquire) > 0 {
            self.room.notified().await;
        }
    }
}

/// Packs what a response needs to know about its request into a number: the stream id, whether the client wants a trace
/// and a timestamp, and the request's size, to return its memory.
pub(super) fn request_number(stream: i16, is_traced: bool, is_stamped: bool, size_bytes: usize) -> u64 {
    (size_bytes as u64) << 18 | u64::from(is_stamped) << 17 | u64::from(is_traced) << 16 | u64::from(stream as u16)
}

impl ClientSink for Connection {
    fn respond(&self, request: u64, response: ClientResponse) {
        let stream = request as u16 as i16;
        let mut head = ResponseHead::new(self.version.load(Ordering::Relaxed), stream);
        if request >> 16 & 1 == 1 {
            // If two requests use the same stream id, the trace of the later one is known.
            head.tracing_id = self.traces.lock().remove(&stream);
            if let Some(id) = head.tracing_id {
                self.server.node.queries.end_trace(id);
            }
        }
        if request >> 17 & 1 == 1 {
            // The clock's latest timestamp is not earlier than anything that the response reports.
            head.stamp = Some(self.server.node.clock().last_stamp());
        }
        self.append_answer(&head, &response);
        drop(response);
        self.end((request >> 18) as usize);
    }
}

#[cfg(test)]
mod tests {
    use starling_assembly::NodeConfig;
    use starling_assembly::client::{ColumnMetadata, RowsMetadata};
    use starling_cql_lite::protocol::frame::Opcode;
    use starling_query::plan::Page;

    use super::super::tests::fixture::serve;
    use super::*;

    const OPCODE: usize = 4;

    #[tokio::test]
    async fn the_response_to_a_write_is_never_replaced() {
        let connection = Connection::new(serve(NodeConfig::default()).await.server, Peer::default());
        connection.under_way.store(2, Ordering::Relaxed);
        // The client reads nothing, and no memory is left.
        connection.append(|out| out.resize(1 << 20, 0));
        connection.budget().answer(1 << 40);
        let page = Page { width: 0, cells: Vec::new(), paging_state: None };
        let metadata = RowsMetadata::Text(&[]);
        let rows = ClientResponse::Rows { metadata, page, descriptions: ColumnMetadata::Full };
        for (response, opcode) in [(ClientResponse::Void, Opcode::Result), (rows, Opcode::Error)] {
            let before = connection.outgoing.lock().unread_bytes();
            connection.respond(request_number(1, false, false, 0), response);
            assert_eq!(connection.outgoing.lock().frames()[before + OPCODE], opcode as u8);
        }
        connection.budget().written(1 << 40);
    }
}
