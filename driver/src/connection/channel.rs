//! The state that requests share with a connection's two tasks, and those tasks: one writes, the other reads and sends
//! heartbeats.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::segment::put_segments;
use starling_cql_lite::protocol::{CqlError, Request};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::streams::{ReplyResult, Streams};
use super::wire::{Decoder, Extras, Framing};
use crate::builder::Heartbeat;

/// Write buffers larger than this are freed after use, in bytes.
const BUFFER_KEPT_BYTES: usize = 1 << 20;

/// The protocol has 32,768 stream ids. One is kept for the heartbeat.
const REQUESTS_MAX: usize = 32_767;

/// Time to read what has arrived before a connection counts as dead: this process may have been the one that stalled.
const LAST_CHANCE: Duration = Duration::from_millis(100);

pub(crate) struct Channel {
    pub framing: Framing,
    streams: Mutex<Streams>,
    /// One permit for each request that may be in flight. Closed with the connection.
    pub permits: Arc<Semaphore>,
    permit_count: usize,
    /// Encoded frames that the writer task has yet to write.
    outgoing: Mutex<BytesMut>,
    wake_writer: Notify,
    /// A request timed out, and nothing has been received since.
    pub silent: AtomicBool,
    /// The server has sent the close notice. Over QUIC, answers can still follow it.
    has_close_notice: AtomicBool,
    /// The connection has reached its end after the close notice, so the server has executed no unanswered request.
    pub is_drained: AtomicBool,
    opened: Instant,
    /// When bytes were last received, in milliseconds after `opened`.
    received_ms: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Channel {
    pub fn new(framing: Framing, max_in_flight: usize) -> Channel {
        let permit_count = max_in_flight.clamp(1, REQUESTS_MAX);
        Channel {
            framing,
            streams: Mutex::default(),
            permits: Arc::new(Semaphore::new(permit_count)),
            permit_count,
            outgoing: Mutex::default(),
            wake_writer: Notify::new(),
            silent: AtomicBool::new(false),
            has_close_notice: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
            opened: Instant::now(),
            received_ms: AtomicU64::new(0),
        }
    }

    /// Queues a request for the writer. Only the heartbeat has no permit. On error nothing is sent.
    pub fn submit(
        &self,
        request: &Request<'_>,
        extras: Extras,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<oneshot::Receiver<ReplyResult>, String> {
        let (stream, answer) = lock(&self.streams).take(permit)?;
        let encoded = self.framing.encode(request, stream, extras, &mut lock(&self.outgoing));
        if let Err(reason) = encoded {
            lock(&self.streams).give_back(stream);
            return Err(reason);
        }
        self.wake_writer.notify_one();
        Ok(answer)
    }

    /// The number of requests that have not been answered.
    pub fn in_flight(&self) -> usize {
        self.permit_count.saturating_sub(self.permits.available_permits())
    }

    pub fn close(&self, reason: &str) {
        self.permits.close();
        lock(&self.streams).close(reason);
        self.wake_writer.notify_one();
    }

    /// Writes the queued frames until the connection is closed. Frames that wait are written together.
    pub async fn write_requests(self: Arc<Self>, mut socket: impl AsyncWrite + Unpin) {
        let (mut frames, mut segments) = (BytesMut::new(), BytesMut::new());
        while !self.permits.is_closed() {
            std::mem::swap(&mut frames, &mut *lock(&self.outgoing));
            if frames.is_empty() {
                self.wake_writer.notified().await;
                continue;
            }
            let bytes = match self.framing.segments() {
                Some(format) => {
                    put_segments(&mut segments, format, &frames);
                    &segments
                }
                None => &frames,
            };
            // An encrypted connection may keep some bytes back until it is flushed.
            let written = async {
                socket.write_all(bytes).await?;
                socket.flush().await
            };
            if let Err(error) = written.await {
                return self.close(&error.to_string());
            }
            for buffer in [&mut frames, &mut segments] {
                if buffer.capacity() > BUFFER_KEPT_BYTES {
                    *buffer = BytesMut::new();
                }
                buffer.clear();
            }
        }
    }

    /// Passes answers to their requests until the connection breaks or is dead, and then closes it. Each event that the
    /// server pushes sends a message to `events`.
    pub async fn read_answers(
        self: Arc<Self>,
        socket: impl AsyncRead + Unpin,
        decoder: Decoder,
        events: Option<mpsc::Sender<()>>,
        heartbeat: Option<Heartbeat>,
    ) {
        let reading = self.read_until_error(socket, decoder, events);
        let reason = match heartbeat {
            None => reading.await,
            Some(heartbeat) => tokio::select! {
                biased;
                reason = reading => reason,
                reason = self.beat_until_dead(heartbeat) => reason,
            },
        };
        tracing::debug!(reason, "a connection has closed");
        self.close(&reason);
    }

    async fn read_until_error(
        &self,
        mut socket: impl AsyncRead + Unpin,
        mut decoder: Decoder,
        events: Option<mpsc::Sender<()>>,
    ) -> String {
        loop {
            if let Err(reason) = self.dispatch(&mut decoder, events.as_ref()) {
                return reason;
            }
            match socket.read_buf(&mut decoder.buffer).await {
                Ok(0) if self.has_close_notice.load(Ordering::Relaxed) => {
                    self.is_drained.store(true, Ordering::Release);
                    return "the node is being stopped or drained".to_owned();
                }
                Ok(0) => return "the server closed the connection".to_owned(),
                Ok(_) => self.silent.store(false, Ordering::Relaxed),
                Err(error) => return error.to_string(),
            }
            self.received_ms.store(self.opened.elapsed().as_millis() as u64, Ordering::Relaxed);
        }
    }

    /// Takes all complete replies from the decoder, and passes each to the request that waits for it.
    fn dispatch(&self, decoder: &mut Decoder, events: Option<&mpsc::Sender<()>>) -> Result<(), String> {
        while let Some(reply) = decoder.next_reply()? {
            let stream = reply.header.stream;
            if stream < 0
                && matches!(
                    reply.decode().map(|frame| frame.response),
                    Ok(Response::Error(CqlError::IsBootstrapping(_)))
                )
            {
                self.has_close_notice.store(true, Ordering::Relaxed);
            } else if stream < 0 {
                // If the channel is full, the receiver will look for changes anyway.
                let _ = events.map(|events| events.try_send(()));
            } else if !lock(&self.streams).complete(stream, reply) {
                return Err(format!("the server answered on stream {stream}, where nothing was asked"));
            }
        }
        Ok(())
    }

    fn last_received(&self) -> Instant {
        self.opened + Duration::from_millis(self.received_ms.load(Ordering::Relaxed))
    }

    /// Sends OPTIONS whenever nothing has been received for a while. Any received byte shows that the server is alive.
    async fn beat_until_dead(&self, heartbeat: Heartbeat) -> String {
        loop {
            while self.last_received().elapsed() < heartbeat.interval {
                sleep_until(self.last_received() + heartbeat.interval).await;
            }
            let mut answer = match self.submit(&Request::Options, Extras::default(), None) {
                Ok(answer) => answer,
                Err(reason) => return reason,
            };
            let mut waiting_since = Instant::now();
            while timeout_at(waiting_since + heartbeat.timeout, &mut answer).await.is_err() {
                sleep(LAST_CHANCE).await;
                if self.last_received() <= waiting_since && answer.is_empty() {
                    return format!("no answer to a heartbeat within {} ms", heartbeat.timeout.as_millis());
                }
                waiting_since = self.last_received();
            }
        }
    }
}
