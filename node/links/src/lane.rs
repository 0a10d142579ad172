//! A lane: one long-lived QUIC stream for one class of traffic. Messages that are queued together are written together.
//!
//! # Format
//!
//! A frame:
//!
//! | length | content |
//! | --- | --- |
//! | 4 | length of what follows, little-endian, from 1 byte to 4,095 MiB (64 MiB before version 6) |
//! | 1 | format version of the message, plus 4 |
//! | 1 to 9 | the sender's hybrid clock: the last stamp that it had issued or received (u64, microseconds since 1970) |
//! | rest | a `PeerMessage` |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use starling_format::{FormatError, FormatVersion, codec};
use starling_message::Stamped;
use tokio::sync::Notify;

use crate::compression::{CONTENT_MAX_BYTES, Compressor};
use crate::{LinkMetrics, wakeups, writers};

/// Size of a lane's send queue, with the messages being written, from which on further messages are refused, in bytes.
/// A larger queue absorbs longer bursts and takes more memory per node. From a burst of 1 MiB to the machine's memory.
/// The last message may exceed it, so that an idle lane takes even the largest one.
pub(super) const QUEUE_MAX_BYTES: usize = 32 << 20;
/// A buffer with more capacity is freed when it is empty, so that a burst does not keep its memory, in bytes.
pub(super) const BUFFER_KEPT_BYTES: usize = 1 << 20;
pub(super) const HEADER_BYTES: usize = 5;
/// How long a lane compresses before other tasks get the thread. With shorter turns than those of the clients that fill the lane, it
/// would fall behind.
const COMPRESSION_TURN: Duration = Duration::from_millis(4);

/// Why a message cannot be queued.
#[derive(Debug, thiserror::Error)]
pub enum LaneError {
    /// The connection is closed.
    #[error("the link is closed")]
    Closed,
    /// The queue is full.
    #[error("the link's queue is full")]
    Full,
    /// Messages that waited for the connection cannot be converted to its format version.
    #[error("messages that waited for the link were lost: {0}")]
    Recoded(FrameError),
    /// The message is larger than the other node accepts.
    #[error("a message of {0} bytes is above the limit")]
    TooLong(usize),
    /// The message cannot be encoded in the connection's format version.
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// Why a received frame is invalid.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The frame is longer than allowed.
    #[error("frame of {0} bytes is above the limit")]
    TooLong(usize),
    /// This node does not know the message's format version.
    #[error(
        "message version {0} is not spoken here, only {oldest} to {newest}",
        oldest = FormatVersion::OLDEST.to_byte(),
        newest = FormatVersion::NEWEST.to_byte()
    )]
    Version(u8),
    /// The message cannot be decoded.
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// Encoded messages in one buffer.
#[derive(Default)]
pub struct Frames {
    bytes: Vec<u8>,
    count: u64,
    version: FormatVersion,
}

impl Frames {
    /// An empty buffer for messages in format `version`.
    pub fn new(version: FormatVersion) -> Self {
        Frames { version, ..Frames::default() }
    }

    /// Encodes a message at the end; on an error, nothing is added.
    pub fn push(&mut self, message: &Stamped) -> Result<(), LaneError> {
        let start = self.bytes.len();
        let outcome = append_frame(self.version, message, &mut self.bytes);
        match outcome {
            Ok(()) => self.count += 1,
            Err(_) => self.bytes.truncate(start),
        }
        outcome
    }

    /// Number of messages.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Size of the messages, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Adds the messages of `others`, converted if they have another format version; on an error, none is added.
    fn append(&mut self, others: &Frames) -> Result<(), LaneError> {
        if others.version == self.version {
            self.bytes.extend_from_slice(&others.bytes);
            self.count += others.count;
            return Ok(());
        }
        let (start, count) = (self.bytes.len(), self.count);
        let encoded = others.messages().and_then(|all| all.iter().try_for_each(|message| self.push(message)));
        encoded.inspect_err(|_| {
            self.bytes.truncate(start);
            self.count = count;
        })
    }

    fn messages(&self) -> Result<Vec<Stamped>, LaneError> {
        let mut bytes = BytesMut::from(&self.bytes[..]);
        let mut next = || take_frame(&mut bytes).transpose();
        std::iter::from_fn(&mut next).collect::<Result<_, FrameError>>().map_err(LaneError::Recoded)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum QueueState {
    #[default]
    Open,
    /// Accepts no more messages; those already queued are still sent.
    Ending,
    Closed,
}

struct Queue {
    waiting: Frames,
    writing_bytes: usize,
    state: QueueState,
}

impl Queue {
    fn admit(&self) -> Result<(), LaneError> {
        if self.state != QueueState::Open {
            return Err(LaneError::Closed);
        }
        if self.depth_bytes() >= QUEUE_MAX_BYTES {
            return Err(LaneError::Full);
        }
        Ok(())
    }

    fn depth_bytes(&self) -> usize {
        self.waiting.size_bytes() + self.writing_bytes
    }
}

/// The send queue of a lane: any thread adds messages, one task writes them.
pub struct LaneQueue {
    queue: Mutex<Queue>,
    wake: Arc<Notify>,
}

impl LaneQueue {
    /// An empty queue for a connection with this format version.
    pub fn new(version: FormatVersion) -> Self {
        let queue = Queue { waiting: Frames::new(version), writing_bytes: 0, state: QueueState::Open };
        LaneQueue { queue: Mutex::new(queue), wake: Arc::default() }
    }

    /// Adds a message.
    pub fn push(&self, message: &Stamped) -> Result<(), LaneError> {
        let mut queue = self.queue.lock();
        queue.admit()?;
        let was_empty = queue.waiting.count == 0;
        queue.waiting.push(message)?;
        drop(queue);
        if was_empty {
            wakeups::wake(&self.wake);
        }
        Ok(())
    }

    /// Adds messages that were encoded before the connection existed.
    pub fn push_frames(&self, frames: &Frames) -> Result<(), LaneError> {
        let mut queue = self.queue.lock();
        queue.admit()?;
        queue.waiting.append(frames)?;
        drop(queue);
        self.wake.notify_one();
        Ok(())
    }

    /// Closes the queue and drops its messages.
    pub fn close(&self) {
        let mut queue = self.queue.lock();
        queue.state = QueueState::Closed;
        queue.waiting = Frames::new(queue.waiting.version);
        drop(queue);
        self.wake.notify_one();
    }

    /// Accepts no more messages; the writer ends when the other node has received those already queued.
    pub fn finish(&self) {
        let mut queue = self.queue.lock();
        if queue.state == QueueState::Open {
            queue.state = QueueState::Ending;
        }
        drop(queue);
        self.wake.notify_one();
    }

    /// Size of the messages that are queued or being written, in bytes.
    pub fn depth_bytes(&self) -> usize {
        self.queue.lock().depth_bytes()
    }

    /// Writes the queued messages until the lane is closed or finished, or the stream fails.
    pub async fn write_to(&self, stream: quinn::SendStream) {
        self.write_compressed_to(stream, || Some(false), &LinkMetrics::default()).await;
    }

    /// Like [`LaneQueue::write_to`]. Before each write, `compresses` is asked whether to compress the lane, until it knows.
    pub(super) async fn write_compressed_to(
        &self,
        mut stream: quinn::SendStream,
        compresses: impl Fn() -> Option<bool>,
        metrics: &LinkMetrics,
    ) {
        let (mut batch, mut is_compressed, mut compressor) = (Vec::new(), None, None);
        loop {
            let state = self.take(&mut batch);
            if state == QueueState::Closed {
                return;
            }
            if !batch.is_empty() {
                writers::before_batch(batch.len()).await;
                is_compressed = is_compressed.or_else(&compresses);
                let written = match is_compressed {
                    Some(true) => write_compressed(&mut stream, &mut compressor, &batch, metrics).await,
                    _ => stream.write_all(&batch).await.map_err(Into::into),
                };
                if written.is_err() {
                    return;
                }
            } else if state == QueueState::Ending {
                // Waits for the other node's acknowledgement; an error also ends the lane.
                if stream.finish().is_ok() {
                    let _ = stream.stopped().await;
                }
                return;
            } else {
                self.wake.notified().await;
            }
        }
    }

    /// Moves the queued messages to `batch`, whose old contents have been written.
    fn take(&self, batch: &mut Vec<u8>) -> QueueState {
        if batch.capacity() > BUFFER_KEPT_BYTES {
            *batch = Vec::new()
        } else {
            batch.clear()
        }
        let mut queue = self.queue.lock();
        std::mem::swap(&mut queue.waiting.bytes, batch);
        queue.waiting.count = 0;
        queue.writing_bytes = batch.len();
        queue.state
    }
}

async fn write_compressed(
    stream: &mut quinn::SendStream,
    compressor: &mut Option<Compressor>,
    batch: &[u8],
    metrics: &LinkMetrics,
) -> std::io::Result<()> {
    let compressor = match compressor {
        Some(compressor) => compressor,
        None => compressor.insert(Compressor::new()?),
    };
    let mut worked = Duration::ZERO;
    for content in batch.chunks(CONTENT_MAX_BYTES) {
        if worked >= COMPRESSION_TURN {
            worked = Duration::ZERO;
            writers::requeue().await;
        }
        let began = Instant::now();
        let frame = compressor.frame(content)?;
        worked += began.elapsed();
        metrics.compression_input_bytes.fetch_add(content.len() as u64, Ordering::Relaxed);
        metrics.compression_output_bytes.fetch_add(frame.len() as u64, Ordering::Relaxed);
        stream.write_all(frame).await?;
    }
    Ok(())
}

pub(super) fn append_frame(version: FormatVersion, message: &Stamped, out: &mut Vec<u8>) -> Result<(), LaneError> {
    let start = out.len();
    out.extend_from_slice(&[0, 0, 0, 0, version.to_byte()]);
    codec::encode_into_as(version, message, out)?;
    let length = out.len() - start - 4;
    if length > codec::message_size_max_bytes(version) {
        return Err(LaneError::TooLong(length));
    }
    out[start..start + 4].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(())
}

/// Removes the next complete message from `buffer`; `None` if more bytes have to arrive first.
pub fn take_frame(buffer: &mut BytesMut) -> Result<Option<Stamped>, FrameError> {
    let Some(header) = buffer.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
    let version = FormatVersion::from_byte(header[4]).filter(|version| version.is_known());
    let version = version.ok_or(FrameError::Version(header[4]))?;
    if length == 0 || length > codec::message_size_max_bytes(version) {
        return Err(FrameError::TooLong(length));
    }
    if buffer.len() < 4 + length {
        return Ok(None);
    }
    let message = codec::decode_as(version, &buffer[HEADER_BYTES..4 + length])?;
    buffer.advance(4 + length);
    Ok(Some(message))
}

#[cfg(test)]
mod tests {
    use starling_cluster::LogPosition;
    use starling_format::MESSAGE_SIZE_MAX_BYTES;
    use starling_message::{ClusterMessage, OperationId, Payload, PeerMessage, ReplicaAnswer, ReplyTo, SenderState};

    use super::*;

    fn message(epoch: u64) -> Stamped {
        let position = LogPosition { epoch, ..LogPosition::FIRST };
        let message = PeerMessage::Cluster(SenderState { cluster_id: None, position }, ClusterMessage::Fetch);
        Stamped { stamp: epoch, message }
    }

    fn data(size_bytes: usize) -> Stamped {
        let reply_to = ReplyTo { operation: OperationId(1), leg: 0 };
        let answer = ReplicaAnswer::Data(Payload(vec![7; size_bytes].into()));
        Stamped { stamp: 1, message: PeerMessage::Answer { reply_to, answer } }
    }

    #[test]
    fn frames_come_back_whole_however_they_are_cut() {
        let mut frames = Frames::new(FormatVersion::OLDEST);
        for epoch in [0, 300, u64::MAX] {
            frames.push(&message(epoch)).unwrap();
        }
        assert_eq!(frames.count(), 3);
        let mut buffer = BytesMut::new();
        let mut seen = Vec::new();
        for byte in frames.bytes {
            buffer.extend_from_slice(&[byte]);
            while let Some(message) = take_frame(&mut buffer).unwrap() {
                seen.push(message);
            }
        }
        assert_eq!(seen, vec![message(0), message(300), message(u64::MAX)]);
    }

    #[test]
    fn what_waited_for_a_link_is_encoded_anew_if_the_link_speaks_another_version() {
        let mut kept = Frames::new(FormatVersion::NEWEST);
        (1..=3).for_each(|epoch| kept.push(&message(epoch)).unwrap());
        let lane = LaneQueue::new(FormatVersion::OLDEST);
        lane.push_frames(&kept).unwrap();
        let mut expected = Frames::new(FormatVersion::OLDEST);
        (1..=3).for_each(|epoch| expected.push(&message(epoch)).unwrap());
        let waiting = &lane.queue.lock().waiting;
        assert_eq!((&waiting.bytes, waiting.count), (&expected.bytes, 3));
    }

    #[test]
    fn hostile_lengths_and_versions_are_refused() {
        let mut buffer = BytesMut::from(&[0xff, 0xff, 0xff, 0xff, FormatVersion::NEWEST.to_byte()][..]);
        assert!(matches!(take_frame(&mut buffer), Err(FrameError::TooLong(_))));
        let mut buffer = BytesMut::from(&[0, 0, 0, 0, FormatVersion::NEWEST.to_byte()][..]);
        assert!(matches!(take_frame(&mut buffer), Err(FrameError::TooLong(0))));
        let unknown = FormatVersion::NEWEST.to_byte() + 1;
        let mut buffer = BytesMut::from(&[1, 0, 0, 0, unknown, 0][..]);
        assert!(matches!(take_frame(&mut buffer), Err(FrameError::Version(version)) if version == unknown));
        let mut buffer = BytesMut::from(&[4, 0, 0, 0, FormatVersion::NEWEST.to_byte(), 0xff, 0xff, 0xff][..]);
        assert!(matches!(take_frame(&mut buffer), Err(FrameError::Format(_))));
    }

    #[test]
    fn a_full_lane_refuses_and_keeps_what_it_has() {
        let lane = LaneQueue::new(FormatVersion::NEWEST);
        let mut taken = 0;
        while lane.push(&data(1 << 20)).is_ok() {
            taken += 1;
        }
        assert_eq!(taken, QUEUE_MAX_BYTES >> 20);
        assert!(matches!(lane.push(&message(1)), Err(LaneError::Full)));
        // Bytes that are being written count too, so that a node that does not read cannot take twice the limit.
        let mut batch = Vec::new();
        lane.take(&mut batch);
        assert!(matches!(lane.push(&message(1)), Err(LaneError::Full)));
        lane.take(&mut batch);
        assert_eq!(lane.depth_bytes(), 0);
        lane.push(&message(1)).unwrap();
    }

    #[test]
    fn what_the_peer_would_refuse_is_not_sent() {
        LaneQueue::new(FormatVersion::NEWEST).push(&data(MESSAGE_SIZE_MAX_BYTES)).unwrap();
        let lane = LaneQueue::new(FormatVersion::new(5).unwrap());
        lane.push(&message(1)).unwrap();
        let before_bytes = lane.depth_bytes();
        assert!(matches!(lane.push(&data(MESSAGE_SIZE_MAX_BYTES)), Err(LaneError::TooLong(_))));
        assert_eq!(lane.depth_bytes(), before_bytes);
        lane.push(&data(MESSAGE_SIZE_MAX_BYTES - 100)).unwrap();
    }

    #[test]
    fn a_closed_lane_takes_nothing() {
        let lane = LaneQueue::new(FormatVersion::NEWEST);
        lane.push(&message(1)).unwrap();
        lane.finish();
        assert!(matches!(lane.push(&message(2)), Err(LaneError::Closed)));
        assert!(lane.depth_bytes() > 0);
        lane.close();
        assert_eq!(lane.depth_bytes(), 0);
        lane.finish();
        assert!(matches!(lane.push_frames(&Frames::default()), Err(LaneError::Closed)));
    }
}
