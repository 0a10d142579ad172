//! The first two requests of a connection, OPTIONS and STARTUP, which choose the protocol version and the compression.

use bytes::BytesMut;
use starling_cql_lite::protocol::Request;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::payload::{CLOSE_NOTICE_OPTION, CLOSE_NOTICE_VERSION};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::wire::{Decoder, Extras, Framing};
use crate::builder::{Compression, ProtocolVersion, Tuning};
use crate::request_id::takes_request_ids;
use crate::stamp::takes_stamps;

/// What client and server have agreed on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Agreement {
    pub framing: Framing,
    /// Whether the server supports stamps, the clock values for causal consistency.
    pub takes_stamps: bool,
    pub takes_request_ids: bool,
    pub needs_login: bool,
}

/// Performs the handshake. Afterwards `decoder` expects the agreed framing.
pub(crate) async fn handshake(
    read: &mut (impl AsyncRead + Unpin),
    write: &mut (impl AsyncWrite + Unpin),
    decoder: &mut Decoder,
    tuning: &Tuning,
) -> Result<Agreement, String> {
    send(write, Framing::INITIAL, &Request::Options).await?;
    let Response::Supported(supported) = receive(read, decoder).await? else {
        return Err("the server did not answer OPTIONS with SUPPORTED".to_owned());
    };
    let framing = choose(&supported, tuning)?;
    let mut options = vec![
        ("CQL_VERSION", "3.0.0"),
        ("DRIVER_NAME", "starling-driver"),
        ("DRIVER_VERSION", env!("CARGO_PKG_VERSION")),
    ];
    options.extend(framing.is_compressed.then_some(("COMPRESSION", "lz4")));
    if supported.iter().any(|(name, _)| name == CLOSE_NOTICE_OPTION) {
        options.push((CLOSE_NOTICE_OPTION, CLOSE_NOTICE_VERSION));
    }
    send(write, Framing { is_compressed: false, ..framing }, &Request::Startup(options)).await?;
    // The answer to STARTUP may be compressed, but is never wrapped in a segment.
    decoder.framing.is_compressed = framing.is_compressed;
    let needs_login = match receive(read, decoder).await? {
        Response::Ready => false,
        Response::Authenticate(_) => true,
        _ => return Err("the server did not start the protocol".to_owned()),
    };
    decoder.framing = framing;
    let (takes_stamps, takes_request_ids) = (takes_stamps(&supported), takes_request_ids(&supported));
    Ok(Agreement { framing, takes_stamps, takes_request_ids, needs_login })
}

fn choose(supported: &[(String, Vec<String>)], tuning: &Tuning) -> Result<Framing, String> {
    let offers = |option: &str, value: &str| {
        supported.iter().any(|(name, values)| name == option && values.iter().any(|offered| offered == value))
    };
    let version = match (tuning.protocol_version, offers("PROTOCOL_VERSIONS", "5/v5")) {
        (Some(ProtocolVersion::V4), _) | (None, false) => 4,
        (Some(ProtocolVersion::V5) | None, true) => 5,
        (Some(ProtocolVersion::V5), false) => return Err("the server does not offer protocol version 5".to_owned()),
    };
    let is_compressed = tuning.compression == Compression::Lz4;
    if is_compressed && !offers("COMPRESSION", "lz4") {
        return Err("the server does not offer LZ4 compression".to_owned());
    }
    Ok(Framing { version, is_compressed })
}

async fn send(write: &mut (impl AsyncWrite + Unpin), framing: Framing, request: &Request<'_>) -> Result<(), String> {
    let mut frame = BytesMut::new();
    framing.encode(request, 0, Extras::default(), &mut frame)?;
    write.write_all(&frame).await.map_err(|error| error.to_string())?;
    write.flush().await.map_err(|error| error.to_string())
}

async fn receive(read: &mut (impl AsyncRead + Unpin), decoder: &mut Decoder) -> Result<Response, String> {
    loop {
        if let Some(reply) = decoder.next_reply()? {
            return match reply.decode()?.response {
                Response::Error(error) => Err(error.to_string()),
                response => Ok(response),
            };
        }
        if read.read_buf(&mut decoder.buffer).await.map_err(|error| error.to_string())? == 0 {
            return Err("the server closed the connection".to_owned());
        }
    }
}
