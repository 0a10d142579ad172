//! Protocol versions, segments and compression, from the client's point of view.

use bytes::{Buf, Bytes, BytesMut};
use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::assembler::FrameAssembler;
use starling_cql_lite::protocol::client::{
    PreparedStatement, Response, ResponseFrame, decode_response, encode_request,
};
use starling_cql_lite::protocol::compression::{Compression, compress_frame, decompress_body};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::{Direction, FLAG_COMPRESSION, HEADER_BYTES, Header, decode_header};
use starling_cql_lite::protocol::request::{BoundValue, QueryParameters, Request};
use starling_cql_lite::protocol::segment::{SegmentFormat, put_segments, read_segment};
use starling_ring::ConsistencyLevel;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fixture::{TestNode, query, serve, until};
use crate::server::native::outgoing::Framing;

const LIMIT: usize = 64 << 20;

/// A client for any encoding of frames.
pub(super) struct Client {
    stream: TcpStream,
    version: u8,
    framing: Framing,
    read: BytesMut,
    assembler: FrameAssembler,
    was_compressed: bool,
}

impl Client {
    async fn connect(served: &TestNode, version: u8) -> Client {
        let stream = TcpStream::connect(served.address).await.expect("the listener accepts");
        let assembler = FrameAssembler::new(Direction::Response, LIMIT);
        Client { stream, version, framing: Framing::Plain, read: BytesMut::new(), assembler, was_compressed: false }
    }

    pub(super) async fn started(served: &TestNode, version: u8, framing: Framing) -> Client {
        let mut client = Client::connect(served, version).await;
        let mut options = vec![("CQL_VERSION", "3.0.0")];
        match framing {
            Framing::Compressed(Compression::Lz4) | Framing::Segments(SegmentFormat::Lz4) => {
                options.push(("COMPRESSION", "LZ4"));
            }
            Framing::Compressed(Compression::Snappy) => options.push(("COMPRESSION", "snappy")),
            Framing::Plain | Framing::Segments(SegmentFormat::Plain) => {}
        }
        assert_eq!(client.ask(&Request::Startup(options)).await, Response::Ready);
        client.framing = framing;
        client
    }

    async fn send(&mut self, request: &Request<'_>, tracing: bool) {
        let mut frame = BytesMut::new();
        encode_request(&mut frame, self.version, 7, tracing, request).expect("short");
        self.send_frame(frame).await;
    }

    /// Sends a frame in the encoding that was chosen in STARTUP.
    pub(super) async fn send_frame(&mut self, mut frame: BytesMut) {
        let mut bytes = BytesMut::new();
        match self.framing {
            Framing::Plain => bytes = frame,
            Framing::Compressed(compression) => {
                compress_frame(&mut frame, 0, compression);
                bytes = frame;
            }
            Framing::Segments(format) => put_segments(&mut bytes, format, &frame),
        }
        self.stream.write_all(&bytes).await.expect("the server reads");
    }

    fn take_frame(&mut self) -> Option<(Header, Bytes)> {
        if let Framing::Segments(format) = self.framing {
            loop {
                if let Some(frame) = self.assembler.next_frame().expect("frames") {
                    return Some(frame);
                }
                let segment = read_segment(format, &mut self.read).expect("a segment")?;
                self.assembler.push(segment).expect("fits");
            }
        }
        let header = decode_header(&self.read, Direction::Response, LIMIT).expect("a header")?;
        if self.read.len() < HEADER_BYTES + header.body_length_bytes {
            return None;
        }
        self.read.advance(HEADER_BYTES);
        Some((header, self.read.split_to(header.body_length_bytes).freeze()))
    }

    async fn frame(&mut self) -> ResponseFrame {
        let (header, body) = self.raw_frame().await;
        decode_response(&header, &body).expect("a response")
    }

    /// Receives the next frame, and decompresses its body.
    pub(super) async fn raw_frame(&mut self) -> (Header, Bytes) {
        loop {
            if let Some((mut header, mut body)) = self.take_frame() {
                assert_eq!(header.version, self.version);
                self.was_compressed = header.flags & FLAG_COMPRESSION != 0;
                if let (Framing::Compressed(compression), true) = (self.framing, self.was_compressed) {
                    header.flags &= !FLAG_COMPRESSION;
                    body = Bytes::from(decompress_body(compression, &body, LIMIT).expect("compressed"));
                }
                return (header, body);
            }
            let count = self.stream.read_buf(&mut self.read).await.expect("the server writes");
            assert!(count > 0, "the server closed the connection");
        }
    }

    async fn ask(&mut self, request: &Request<'_>) -> Response {
        self.send(request, false).await;
        self.frame().await.response
    }

    async fn prepare(&mut self, query: &str, keyspace: Option<&str>) -> PreparedStatement {
        match self.ask(&Request::Prepare { query, keyspace }).await {
            Response::Prepared(prepared) => prepared,
            other => panic!("{query}: {other:?}"),
        }
    }

    async fn is_closed(&mut self) -> bool {
        self.stream.read_buf(&mut self.read).await.is_ok_and(|count| count == 0)
    }
}

fn parameters() -> QueryParameters<'static> {
    QueryParameters::new(ConsistencyLevel::One)
}

fn rows(response: Response) -> Vec<Vec<Option<Bytes>>> {
    match response {
        Response::Rows(rows) => rows.rows,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn every_framing_carries_small_and_large_requests_and_responses() {
    let served = serve(NodeConfig::default()).await;
    let framings = [
        (4, Framing::Plain),
        (4, Framing::Compressed(Compression::Lz4)),
        (4, Framing::Compressed(Compression::Snappy)),
        (5, Framing::Segments(SegmentFormat::Plain)),
        (5, Framing::Segments(SegmentFormat::Lz4)),
    ];
    for (version, framing) in framings {
        let mut client = Client::started(&served, version, framing).await;
        for length in [10, 3_000, 400_000] {
            let value: Vec<u8> = (0..length).map(|i| (i / 100) as u8).collect();
            let values = vec![BoundValue::Bytes(&value)];
            let write = QueryParameters { values, ..parameters() };
            let insert = Request::Query { query: "INSERT INTO ks.t (k, v) VALUES (1, ?)", parameters: write };
            assert_eq!(client.ask(&insert).await, Response::Void, "{framing:?} {length}");
            let read = client.ask(&query("SELECT v FROM ks.t WHERE k = 1")).await;
            assert_eq!(rows(read), [[Some(Bytes::from(value))]], "{framing:?} {length}");
            assert_eq!(
                client.was_compressed,
                matches!(framing, Framing::Compressed(_)) && length > 10,
                "{framing:?} {length}"
            );
        }
        // Many requests at once.
        for _ in 0..100 {
            client.send(&query("SELECT k FROM ks.t WHERE k = 1"), false).await;
        }
        for _ in 0..100 {
            assert_eq!(rows(client.frame().await.response).len(), 1);
        }
    }
    // The last response may arrive before the reader has finished its turn.
    let budget = &served.server.budget;
    until("all memory is released", || (budget.in_flight_bytes(), budget.receiving_bytes()) == (0, 0)).await;
}

#[tokio::test]
async fn unsupported_compression_or_a_version_change_closes_the_connection() {
    let served = serve(NodeConfig::default()).await;
    let cases: [(u8, &str, &str); 3] = [
        (5, "snappy", "Snappy compression is not supported from protocol version 5 on; use lz4"),
        (5, "zstd", "Unknown compression algorithm: zstd"),
        (4, "deflate", "Unknown compression algorithm: deflate"),
    ];
    for (version, compression, message) in cases {
        let mut client = Client::connect(&served, version).await;
        let options = vec![("CQL_VERSION", "3.0.0"), ("COMPRESSION", compression)];
        let refused = client.ask(&Request::Startup(options)).await;
        assert_eq!(refused, Response::Error(CqlError::Protocol(message.to_owned())));
        assert!(client.is_closed().await);
    }
    let mut client = Client::started(&served, 4, Framing::Plain).await;
    client.version = 5;
    let refused = client.ask(&Request::Options).await;
    assert!(
        matches!(&refused, Response::Error(CqlError::Protocol(m)) if m.contains("previous messages")),
        "{refused:?}"
    );
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn a_damaged_segment_is_refused_and_the_connection_closed() {
    let served = serve(NodeConfig::default()).await;
    let mut client = Client::started(&served, 5, Framing::Segments(SegmentFormat::Plain)).await;
    let (mut frame, mut bytes) = (BytesMut::new(), BytesMut::new());
    encode_request(&mut frame, 5, 7, false, &Request::Options).expect("short");
    put_segments(&mut bytes, SegmentFormat::Plain, &frame);
    bytes[8] ^= 1;
    client.stream.write_all(&bytes).await.expect("the server reads");
    let refused = client.frame().await.response;
    let is_refused = matches!(&refused, Response::Error(CqlError::Protocol(m)) if m.contains("payload checksum"));
    assert!(is_refused, "{refused:?}");
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn a_request_can_set_its_keyspace_and_current_time() {
    let served = serve(NodeConfig::default()).await;
    let mut client = Client::started(&served, 5, Framing::Segments(SegmentFormat::Plain)).await;
    let unqualified = "INSERT INTO t (k, v) VALUES (5, 0x01) USING TTL 100";
    let refused = client.ask(&query(unqualified)).await;
    assert!(matches!(refused, Response::Error(CqlError::Invalid(_))), "{refused:?}");
    let now_s = 1_700_000_000;
    let of_ks = QueryParameters { keyspace: Some("ks"), now_s: Some(now_s), ..parameters() };
    let insert = Request::Query { query: unqualified, parameters: of_ks.clone() };
    assert_eq!(client.ask(&insert).await, Response::Void);
    for (later_s, left) in [(0, 1), (99, 1), (100, 0)] {
        let parameters = QueryParameters { now_s: Some(now_s + later_s), ..of_ks.clone() };
        let select = Request::Query { query: "SELECT ttl(v) FROM t WHERE k = 5", parameters };
        let read = rows(client.ask(&select).await);
        assert_eq!(read.iter().filter(|row| row[0].is_some()).count(), left, "{later_s}");
    }
    let (one, other) =
        (client.prepare("SELECT * FROM t", Some("ks")).await, client.prepare("SELECT * FROM t", Some("other")).await);
    assert_ne!(one.id, other.id);
    assert_ne!(one.result_metadata_id, other.result_metadata_id);
}

#[tokio::test]
async fn changed_result_metadata_is_resent_with_a_new_id() {
    let served = serve(NodeConfig::default()).await;
    let mut client = Client::started(&served, 5, Framing::Segments(SegmentFormat::Lz4)).await;
    let prepared = client.prepare("SELECT * FROM other.t", None).await;
    assert_eq!(prepared.result_metadata_id.len(), 16);
    let execute = |id: Bytes| {
        let parameters = QueryParameters { skip_metadata: true, ..parameters() };
        (id, parameters)
    };
    let (known, parameters) = execute(prepared.result_metadata_id.clone());
    let request = Request::Execute { id: &prepared.id, result_metadata_id: &known, parameters: parameters.clone() };
    let Response::Rows(read) = client.ask(&request).await else { panic!("rows") };
    assert_eq!((read.metadata.columns, read.metadata.new_metadata_id), (None, None));

    served.client().await.query("ALTER TABLE other.t ADD x text").await;
    let Response::Rows(read) = client.ask(&request).await else { panic!("rows") };
    let new_id = read.metadata.new_metadata_id.expect("a new id");
    assert_eq!(read.metadata.columns.map(|columns| columns.len()), Some(3));
    let again = Request::Execute { id: &prepared.id, result_metadata_id: &new_id, parameters };
    let Response::Rows(read) = client.ask(&again).await else { panic!("rows") };
    assert_eq!((read.metadata.columns, read.metadata.new_metadata_id), (None, None));
}

#[tokio::test]
async fn traced_requests_get_a_trace_id() {
    let served = serve(NodeConfig::default()).await;
    let mut client = Client::started(&served, 4, Framing::Plain).await;
    client.send(&query("SELECT * FROM ks.t"), true).await;
    let first = client.frame().await.tracing_id.expect("an id");
    client.send(&query("SELECT * FROM ks.t"), true).await;
    assert_ne!(client.frame().await.tracing_id.expect("an id"), first);
    client.send(&query("SELECT * FROM ks.t"), false).await;
    assert_eq!(client.frame().await.tracing_id, None);
}
