//! Responses that wait to be written, and their encoding on the connection.

use bytes::{BufMut, BytesMut};
use starling_cql_lite::protocol::compression::{Compression, compress_frame};
use starling_cql_lite::protocol::frame::HEADER_BYTES;
use starling_cql_lite::protocol::segment::{SegmentFormat, put_segments};

/// Maximum size that a buffer gets before its responses are known, in bytes.
const RESERVED_BYTES_MAX: usize = 256 << 10;

/// Encoding of frames on a connection, as chosen in STARTUP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Framing {
    /// Plain frames.
    #[default]
    Plain,
    /// Frames with compressed bodies (protocol version 4).
    Compressed(Compression),
    /// Frames within segments (protocol version 5).
    Segments(SegmentFormat),
}

/// Protocol version and compression of each encoding, for the metrics page.
pub(in crate::server) const FRAMINGS: [(&str, &str); 5] =
    [("4", "none"), ("4", "lz4"), ("4", "snappy"), ("5", "none"), ("5", "lz4")];

impl Framing {
    /// Index of the encoding in [`FRAMINGS`].
    pub(super) fn index(self) -> usize {
        match self {
            Framing::Plain => 0,
            Framing::Compressed(Compression::Lz4) => 1,
            Framing::Compressed(Compression::Snappy) => 2,
            Framing::Segments(SegmentFormat::Plain) => 3,
            Framing::Segments(SegmentFormat::Lz4) => 4,
        }
    }
}

/// The frames that wait to be written.
#[derive(Default)]
pub(super) struct Outgoing {
    frames: BytesMut,
    /// Number of leading bytes that are sent as plain frames: everything up to and including the response to STARTUP.
    plain_bytes: usize,
    framing: Framing,
    /// Size of the last batch, in bytes.
    last_batch_bytes: usize,
    /// Bytes that the writer has taken but not yet written to the socket.
    pub(super) in_writing_bytes: usize,
    /// The part of the waiting frames that is an oversized response, in bytes. The budget counts it separately.
    pub(super) oversized_bytes: usize,
    /// The same for the frames that the writer has taken.
    pub(super) oversized_in_writing_bytes: usize,
    /// Whether no more frames are accepted.
    pub(super) is_closed: bool,
}

/// Frames that the writer has taken.
pub(super) struct Batch {
    frames: BytesMut,
    plain_bytes: usize,
    framing: Framing,
}

impl Outgoing {
    /// The buffer to which frames are added.
    pub(super) fn frames(&mut self) -> &mut BytesMut {
        &mut self.frames
    }

    /// Makes an empty buffer as large as the last batch was, so that large responses are not copied while it grows.
    pub(super) fn expect_like_last_batch(&mut self) {
        if self.frames.is_empty() {
            self.frames.reserve(self.last_batch_bytes.min(RESERVED_BYTES_MAX));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Number of bytes that are not written to the socket yet.
    pub(super) fn unread_bytes(&self) -> usize {
        self.frames.len() + self.in_writing_bytes
    }

    /// Sets the encoding of all frames that are added from now on.
    pub(super) fn switch_to(&mut self, framing: Framing) {
        self.plain_bytes = self.frames.len();
        self.framing = framing;
    }

    /// Takes all frames for the writer.
    pub(super) fn take(&mut self) -> Batch {
        let frames = std::mem::take(&mut self.frames);
        (self.in_writing_bytes, self.last_batch_bytes) = (frames.len(), frames.len());
        self.oversized_in_writing_bytes = std::mem::take(&mut self.oversized_bytes);
        Batch { frames, plain_bytes: std::mem::take(&mut self.plain_bytes), framing: self.framing }
    }
}

impl Batch {
    /// Size of the frames before encoding, in bytes.
    pub(super) fn frames_bytes(&self) -> usize {
        self.frames.len()
    }

    /// Encodes the frames for the connection.
    pub(super) fn encode(mut self) -> BytesMut {
        let rest = self.frames.split_off(self.plain_bytes);
        let mut out = self.frames;
        match self.framing {
            Framing::Plain if out.is_empty() => return rest,
            Framing::Plain => out.extend_from_slice(&rest),
            Framing::Segments(format) => {
                out.reserve(rest.len() + (rest.len() >> 10) + 64);
                put_segments(&mut out, format, &rest);
            }
            Framing::Compressed(compression) => {
                let mut rest = &rest[..];
                while let Some(length) = rest.get(5..HEADER_BYTES) {
                    let length = length.iter().fold(0_usize, |sum, byte| sum << 8 | usize::from(*byte));
                    let (frame, after) = rest.split_at((HEADER_BYTES + length).min(rest.len()));
                    let start = out.len();
                    out.put_slice(frame);
                    compress_frame(&mut out, start, compression);
                    rest = after;
                }
            }
        }
        out
    }
}
