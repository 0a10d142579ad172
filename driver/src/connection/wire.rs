//! Encoding and decoding of native protocol frames, with the server's own codec.

use bytes::{Bytes, BytesMut};
use starling_cql_lite::protocol::client::{Response, ResponseFrame, decode_response, encode_request_with_payload};
use starling_cql_lite::protocol::compression::{compress_frame, decompress_body};
use starling_cql_lite::protocol::frame::{Direction, FLAG_COMPRESSION, HEADER_BYTES};
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request::QueryParameters;
use starling_cql_lite::protocol::segment::read_segment;
use starling_cql_lite::protocol::{
    Compression, FrameAssembler, Header, Request, SegmentFormat, applied, decode_header,
};
use uuid::Uuid;

use crate::CqlError;
use crate::error::names_rate_limit;

/// First byte of a TLS alert, with which many servers answer a client without TLS. No response frame begins with it.
const TLS_ALERT: u8 = 21;

/// Longest frame body that is accepted, in bytes: the limit that the protocol sets.
const BODY_MAX_BYTES: usize = 256 << 20;

/// Size of the buffer for received bytes.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// The protocol version and the compression of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Framing {
    pub version: u8,
    /// Whether LZ4 is used.
    pub is_compressed: bool,
}

impl Framing {
    /// How a connection begins. Every supported server understands it.
    pub const INITIAL: Framing = Framing { version: 4, is_compressed: false };

    /// The format of the segments that wrap the frames; `None` before version 5.
    pub fn segments(self) -> Option<SegmentFormat> {
        (self.version >= 5).then_some(if self.is_compressed { SegmentFormat::Lz4 } else { SegmentFormat::Plain })
    }

    /// Appends a request as a frame. On error the buffer is unchanged.
    pub fn encode(self, request: &Request<'_>, stream: i16, extras: Extras, out: &mut BytesMut) -> Result<(), String> {
        // Version 4 cannot say that a statement's columns have changed, so its results must always name them.
        if let (4, Request::Execute { id, parameters, .. }) = (self.version, request)
            && parameters.skip_metadata
        {
            let parameters = QueryParameters { skip_metadata: false, ..parameters.clone() };
            return self.encode(&Request::Execute { id, result_metadata_id: &[], parameters }, stream, extras, out);
        }
        let start = out.len();
        encode_request_with_payload(out, self.version, stream, extras.is_traced, extras.payload, request)
            .map_err(|error| error.to_string())?;
        if self.is_compressed && self.segments().is_none() {
            compress_frame(out, start, Compression::Lz4);
        }
        Ok(())
    }
}

/// The optional parts of a request's frame.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extras {
    pub payload: Payload,
    /// Asks the server to record a trace.
    pub is_traced: bool,
}

/// A decoded response frame.
#[derive(Debug)]
pub(crate) struct Reply {
    pub tracing_id: Option<Uuid>,
    pub warnings: Vec<String>,
    /// The clock value of the node.
    pub stamp: Option<u64>,
    /// Whether the condition of a transaction held, if the node reports that.
    pub is_applied: Option<bool>,
    pub response: Response,
}

/// A response frame whose body is not decoded yet.
#[derive(Debug)]
pub(crate) struct RawReply {
    pub header: Header,
    body: Bytes,
}

impl RawReply {
    /// Decodes the body.
    pub fn decode(&self) -> Result<Reply, String> {
        let mut frame = decode_response(&self.header, &self.body).map_err(|error| error.to_string())?;
        // A node can report a rate limit as Invalid, for the sake of other drivers. Such a request may still be sent again.
        if let Response::Error(CqlError::Invalid(message)) = &mut frame.response
            && names_rate_limit(message)
        {
            frame.response = Response::Error(CqlError::Overloaded(std::mem::take(message)));
        }
        let ResponseFrame { tracing_id, warnings, stamp, response } = frame;
        Ok(Reply { tracing_id, warnings, stamp, is_applied: applied::read(&self.header, &self.body), response })
    }
}

/// Splits received bytes into replies.
pub(crate) struct Decoder {
    pub framing: Framing,
    /// Received bytes that have not been decoded yet.
    pub buffer: BytesMut,
    assembler: FrameAssembler,
}

impl Decoder {
    pub fn new() -> Decoder {
        Decoder {
            framing: Framing::INITIAL,
            buffer: BytesMut::with_capacity(READ_BUFFER_BYTES),
            assembler: FrameAssembler::new(Direction::Response, BODY_MAX_BYTES),
        }
    }

    /// The next complete reply; `None` if more bytes are needed.
    pub fn next_reply(&mut self) -> Result<Option<RawReply>, String> {
        let Some(format) = self.framing.segments() else { return self.next_frame() };
        loop {
            if let Some((header, body)) = self.assembler.next_frame().map_err(|error| error.to_string())? {
                return Ok(Some(RawReply { header, body }));
            }
            match read_segment(format, &mut self.buffer).map_err(|error| error.to_string())? {
                Some(segment) => self.assembler.push(segment).map_err(|error| error.to_string())?,
                None => return Ok(None),
            }
        }
    }

    /// Takes a frame that is not wrapped in a segment.
    fn next_frame(&mut self) -> Result<Option<RawReply>, String> {
        if self.buffer.first() == Some(&TLS_ALERT) {
            return Err("the server requires TLS, and this connection is not encrypted".to_owned());
        }
        let header = decode_header(&self.buffer, Direction::Response, BODY_MAX_BYTES);
        let Some(mut header) = header.map_err(|error| error.to_string())? else { return Ok(None) };
        let frame_bytes = HEADER_BYTES + header.body_length_bytes;
        if self.buffer.len() < frame_bytes {
            return Ok(None);
        }
        let mut body = self.buffer.split_to(frame_bytes).freeze().slice(HEADER_BYTES..);
        if self.framing.is_compressed && header.flags & FLAG_COMPRESSION != 0 {
            body = decompress_body(Compression::Lz4, &body, BODY_MAX_BYTES).map_err(|error| error.to_string())?.into();
            header.flags &= !FLAG_COMPRESSION;
        }
        Ok(Some(RawReply { header, body }))
    }
}
