//! Fair scheduling between connections.
//!
//! In one turn, a connection starts a few of its queued requests. It then yields to other connections and reads any new
//! requests from its socket. Reading ahead lets the node refuse a request that would wait too long as soon as it
//! arrives, instead of when it reaches the front of the queue.

use std::future::ready;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::Header;
use starling_cql_lite::protocol::response::{ResponseHead, write_error};
use tokio::io::AsyncRead;
use tokio::time::Instant;

use super::backlog::QueuedRequest;
use super::reader::{Close, Reader, SMALL_FRAME_BYTES, read_some};
use super::spread::Job;

/// A turn ends after this time, even if it started only a few requests. Sensible range: 0.2 to 5 ms.
const TURN: Duration = Duration::from_millis(1);

/// Why a turn ended.
pub(super) enum Turn {
    /// The queue is empty.
    Done,
    /// The turn is used up, and the connection must yield. More requests may be queued.
    Over,
    /// The next request cannot start until other requests release memory or an in-flight slot.
    Blocked,
}

impl Reader {
    /// Queues a request, or refuses it with OVERLOADED if it would wait too long.
    pub(super) fn enqueue(&mut self, header: Header, body: Bytes) {
        let request = QueuedRequest { header, body, arrived_at: Instant::now() };
        match request.can_be_shed() && self.backlog.is_too_long(self.connection.requests_in_flight()) {
            true => self.refuse_as_late(header),
            false => self.backlog.push(request),
        }
    }

    fn refuse_as_late(&self, header: Header) {
        self.server.figures.overloaded.fetch_add(1, Ordering::Relaxed);
        let message = "This connection has too many requests for the node to answer in time; nothing was done";
        let head = ResponseHead::new(self.version.unwrap_or(header.version), header.stream);
        self.connection.append(|out| write_error(out, &head, &CqlError::Overloaded(message.to_owned())));
    }

    /// Reserves memory for the queued requests; `false` if the budget has no room. A short queue needs no reservation.
    /// The queue must be accounted for because a small request takes many times its wire size in memory.
    pub(super) fn reserve_for_backlog(&mut self) -> bool {
        let bytes = self.backlog.bytes();
        bytes <= SMALL_FRAME_BYTES || self.backlog_reservation.try_grow_to(bytes.next_multiple_of(SMALL_FRAME_BYTES))
    }

    /// Starts queued requests until the queue is empty, the turn is used up, or a request is blocked.
    pub(super) async fn take_turn(&mut self) -> Result<Turn, Close> {
        let (mut turn, began) = (Turn::Done, Instant::now());
        while let Some(QueuedRequest { header, body, arrived_at }) = self.backlog.pop() {
            if let Some((header, body)) = self.handle(header, body).await? {
                self.backlog.put_back(QueuedRequest { header, body, arrived_at });
                if self.connection.has_fair_share() {
                    self.backlog.note_full_node();
                }
                turn = Turn::Blocked;
                break;
            }
            if self.connection.is_broken() {
                return Err(Close);
            }
            if self.is_turn_over() || began.elapsed() >= TURN {
                turn = Turn::Over;
                break;
            }
        }
        if self.backlog.is_empty() {
            self.backlog.shrink();
            self.backlog_reservation.release();
        }
        for header in self.backlog.measure(Instant::now(), self.connection.requests_in_flight()) {
            self.refuse_as_late(header);
        }
        Ok(turn)
    }

    /// Passes a request to the node: on this thread, or [on another](super::spread) if much work is queued behind it.
    pub(super) fn start_or_spread(&self, job: Job) {
        let (server, connection) = (&self.server, &self.connection);
        if self.backlog.is_empty() {
            return job.start(server, connection);
        }
        let kept = match connection.request_cost.is_worth_spreading(self.backlog.len() + 1) {
            true => server.spread(connection, job),
            false => Some(job),
        };
        if let Some(job) = kept {
            let began = Instant::now();
            job.start(server, connection);
            connection.request_cost.record(began.elapsed());
        }
    }

    /// Starts all queued requests, over as many turns as needed. Called before any step that must not overtake them or
    /// cannot be queued with them, such as a large frame, a protocol error or closing the connection.
    pub(super) async fn drain_backlog(&mut self) -> Result<(), Close> {
        loop {
            match self.take_turn().await? {
                Turn::Done => return Ok(()),
                Turn::Over => tokio::task::yield_now().await,
                Turn::Blocked => self.connection.wait_for_room(&mut self.backoff).await,
            }
        }
    }

    /// Reads from the socket while requests are queued. After [`Turn::Over`] it yields once and takes only the bytes
    /// that have already arrived. After [`Turn::Blocked`] it waits until bytes arrive or there may be room for the next
    /// request. `None` if nothing was read, also when there is no memory for more requests or for refusals.
    pub(super) async fn read_ahead<R: AsyncRead + Unpin>(
        &mut self,
        turn: &Turn,
        stream: &mut R,
        buffer: &mut BytesMut,
    ) -> Option<std::io::Result<usize>> {
        let size_bytes = self.read_size_bytes;
        let may_read = self.connection.has_room_for_refusals()
            && self.backlog_reservation.try_grow_to(self.backlog.bytes() + size_bytes);
        if matches!(turn, Turn::Over) {
            tokio::task::yield_now().await;
            return tokio::select! {
                biased;
                read = read_some(stream, buffer, size_bytes), if may_read => Some(read),
                () = ready(()) => None,
            };
        }
        tokio::select! {
            read = read_some(stream, buffer, size_bytes), if may_read => Some(read),
            () = self.connection.wait_for_room(&mut self.backoff) => None,
        }
    }
}
