//! The turns of a connection. In each it carries out a few of the requests that wait; then other connections have theirs, and it
//! looks what else has come. So a request that would wait for too long is refused at once, not when its turn comes.

use std::future::ready;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::Header;
use starling_cql_lite::protocol::response::{ResponseHead, write_error};
use tokio::io::AsyncRead;
use tokio::time::Instant;

use super::backlog::Waiting;
use super::reader::{Close, Reader, SMALL_FRAME_BYTES, read_some};

/// A turn ends after this time, however few requests it had. 0.2 to 5 ms.
const TURN: Duration = Duration::from_millis(1);

/// What there is to do after a turn.
pub(super) enum Turn {
    /// No request waits.
    Done,
    /// Other connections come first; more may wait here.
    Over,
    /// The next one needs memory or a place, which others have.
    Blocked,
}

impl Reader {
    /// Lets a request wait for its turn, or refuses it if that would take too long.
    pub(super) fn enqueue(&mut self, header: Header, body: Bytes) {
        let request = Waiting { header, body, came: Instant::now() };
        match request.is_work() && self.backlog.is_too_long(self.connection.requests_under_way()) {
            true => self.refuse_as_late(header),
            false => self.backlog.push(request),
        }
    }

    fn refuse_as_late(&self, header: Header) {
        self.server.figures.overloaded.fetch_add(1, Ordering::Relaxed);
        let message = "This node has more requests of this connection than it can answer in time; nothing was done";
        let head = ResponseHead::new(self.version.unwrap_or(header.version), header.stream);
        self.connection.append(|out| write_error(out, &head, &CqlError::Overloaded(message.to_owned())));
    }

    /// Whether there is memory for the requests that wait. A few need none: small ones take many times their size.
    pub(super) fn may_wait(&mut self) -> bool {
        let bytes = self.backlog.bytes();
        bytes <= SMALL_FRAME_BYTES || self.backlog_reservation.try_grow_to(bytes.next_multiple_of(SMALL_FRAME_BYTES))
    }

    /// Carries out some of the waiting requests.
    pub(super) async fn take_turn(&mut self) -> Result<Turn, Close> {
        let (mut turn, began) = (Turn::Done, Instant::now());
        while let Some(Waiting { header, body, came }) = self.backlog.pop() {
            if let Some((header, body)) = self.handle(header, body).await? {
                self.backlog.put_back(Waiting { header, body, came });
                if self.connection.has_its_share() {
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
        for header in self.backlog.measure(Instant::now(), self.connection.requests_under_way()) {
            self.refuse_as_late(header);
        }
        Ok(turn)
    }

    /// Carries out all waiting requests, before something that cannot wait beside them.
    pub(super) async fn work_off(&mut self) -> Result<(), Close> {
        loop {
            match self.take_turn().await? {
                Turn::Done => return Ok(()),
                Turn::Over => tokio::task::yield_now().await,
                Turn::Blocked => self.connection.room_changed(&mut self.patience).await,
            }
        }
    }

    /// Reads what has come while requests wait, for which it does not wait after a turn that is over. `None` if there is nothing,
    /// or no memory for it.
    pub(super) async fn look_ahead<R: AsyncRead + Unpin>(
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
            () = self.connection.room_changed(&mut self.patience) => None,
        }
    }
}
