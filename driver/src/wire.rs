//! Encoding and decoding of native protocol frames, with the server's own codec.

use bytes::{Bytes, BytesMut};
use starling_cql_lite::protocol::client::{ResponseFrame, decode_response, encode_request_with_payload};
use starling_cql_lite::protocol::frame::{Direction, HEADER_BYTES};
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::{Header, Request, decode_header};

/// Version of the native protocol that the driver speaks.
const VERSION: u8 = 4;

/// First byte of a TLS alert, with which many servers answer a client without TLS. No response frame begins with it.
const TLS_ALERT: u8 = 21;

/// Longest frame body that is accepted, in bytes: the limit that the protocol sets.
const BODY_MAX_BYTES: usize = 256 << 20;

/// A response frame whose body is not decoded yet.
#[derive(Debug)]
pub(crate) struct RawReply {
    pub header: Header,
    body: Bytes,
}

/// The STARTUP request.
pub(crate) fn startup() -> Request<'static> {
    let driver = ("DRIVER_NAME", "starling-driver");
    Request::Startup(vec![("CQL_VERSION", "3.0.0"), driver, ("DRIVER_VERSION", env!("CARGO_PKG_VERSION"))])
}

/// Appends an encoded request to the buffer. On error the buffer is unchanged.
pub(crate) fn encode(request: &Request<'_>, stream: i16, payload: Payload, out: &mut BytesMut) -> Result<(), String> {
    encode_request_with_payload(out, VERSION, stream, false, payload, request).map_err(|error| error.to_string())
}

/// Takes the next complete frame off the buffer; `None` if more bytes are needed.
pub(crate) fn take_reply(read: &mut BytesMut) -> Result<Option<RawReply>, String> {
    if read.first() == Some(&TLS_ALERT) {
        return Err("the server requires TLS, and this connection is not encrypted".to_owned());
    }
    let header = decode_header(read, Direction::Response, BODY_MAX_BYTES).map_err(|error| error.to_string())?;
    let Some(header) = header else { return Ok(None) };
    let frame_bytes = HEADER_BYTES + header.body_length_bytes;
    if read.len() < frame_bytes {
        return Ok(None);
    }
    let body = read.split_to(frame_bytes).freeze().slice(HEADER_BYTES..);
    Ok(Some(RawReply { header, body }))
}

impl RawReply {
    /// Decodes the body.
    pub fn decode(&self) -> Result<ResponseFrame, String> {
        decode_response(&self.header, &self.body).map_err(|error| error.to_string())
    }
}
