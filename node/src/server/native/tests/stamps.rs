//! The timestamp extension of the protocol. A client sends the latest timestamp that it has seen, and the node orders
//! the request after that timestamp. The response contains the node's latest timestamp.

use bytes::{Bytes, BytesMut};
use starling_cql_lite::protocol::client::{Response, ResponseFrame, decode_response, encode_stamped_request};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::{FLAG_CUSTOM_PAYLOAD, FLAG_TRACING, FLAG_WARNING, Header};
use starling_cql_lite::protocol::payload::{STAMP_KEY, STAMP_OPTION};
use starling_cql_lite::protocol::request::{
    Batch, BatchKind, BatchQuery, BatchStatement, BoundValue, QueryParameters, Request,
};
use starling_cql_lite::protocol::segment::SegmentFormat;
use starling_ordering::time::Stamp;
use starling_ring::ConsistencyLevel;
use starling_settings::{Duration, Settings};

use super::fixture::{TestNode, query, serve, until};
use super::framings::Client;
use crate::server::native::outgoing::Framing;

/// An offset beyond the allowed clock skew. The skew is set to an hour because tests may run slowly.
const TOO_FAR_US: u64 = 4_000_000_000;

async fn served() -> TestNode {
    let settings = Settings { max_clock_skew: Duration { ms: 3_600_000 }, ..Settings::default() };
    serve(settings.into()).await
}

async fn clients(served: &TestNode) -> [Client; 2] {
    let segments = Framing::Segments(SegmentFormat::Plain);
    [Client::started(served, 4, Framing::Plain).await, Client::started(served, 5, segments).await]
}

impl Client {
    async fn send_with(&mut self, version: u8, stream: i16, stamp: Option<Stamp>, request: &Request<'_>) {
        let mut frame = BytesMut::new();
        encode_stamped_request(&mut frame, version, stream, false, stamp, request).expect("short");
        self.send_frame(frame).await;
    }

    async fn ask_with(&mut self, version: u8, stamp: Option<Stamp>, request: &Request<'_>) -> ResponseFrame {
        self.send_with(version, 7, stamp, request).await;
        let (header, body) = self.raw_frame().await;
        let frame = decode_response(&header, &body).expect("a response");
        assert_eq!(header.flags & FLAG_CUSTOM_PAYLOAD != 0, frame.stamp.is_some());
        frame
    }

    /// The write timestamp of the row's value, as the server reports it.
    async fn write_time(&mut self, version: u8) -> u64 {
        let select = query("SELECT writetime(v) FROM ks.t WHERE k = 1");
        let Response::Rows(rows) = self.ask_with(version, None, &select).await.response else { panic!("no rows") };
        let cell: &[u8] = rows.rows[0][0].as_deref().expect("it was written");
        u64::from_be_bytes(cell.try_into().expect("a bigint"))
    }
}

/// A timestamp that is later than any the node has issued.
fn later(served: &TestNode) -> Stamp {
    let wall_us = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    (wall_us.as_micros() as u64).max(served.server.node.clock().last_stamp()) + 1_000_000
}

fn parameters() -> QueryParameters<'static> {
    QueryParameters::new(ConsistencyLevel::One)
}

#[tokio::test]
async fn requests_are_ordered_after_the_client_timestamp() {
    let served = served().await;
    for (mut client, version) in clients(&served).await.into_iter().zip([4, 5]) {
        let prepare = Request::Prepare { query: "INSERT INTO ks.t (k, v) VALUES (1, ?)", keyspace: None };
        let Response::Prepared(prepared) = client.ask_with(version, None, &prepare).await.response else {
            panic!("not prepared")
        };
        let values = || vec![BoundValue::Bytes(&[1])];
        let statement = BatchStatement { query: BatchQuery::Prepared(&prepared.id), values: values() };
        let writes = [
            query("INSERT INTO ks.t (k, v) VALUES (1, 0x02)"),
            Request::Execute {
                id: &prepared.id,
                result_metadata_id: &prepared.result_metadata_id,
                parameters: QueryParameters { values: values(), ..parameters() },
            },
            Request::Batch(Batch {
                kind: BatchKind::Unlogged,
                statements: vec![statement],
                consistency: ConsistencyLevel::One,
                serial_consistency: None,
                timestamp_us: None,
                keyspace: None,
                now_s: None,
            }),
        ];
        for write in writes {
            let stamp = later(&served);
            let frame = client.ask_with(version, Some(stamp), &write).await;
            assert_eq!(frame.response, Response::Void, "{write:?}");
            let written = client.write_time(version).await;
            assert!(written > stamp, "{write:?}");
            assert!(frame.stamp.expect("a timestamp") >= written, "{write:?}");
        }
        // A read with a timestamp advances the clock for later writes.
        let stamp = later(&served);
        let read = client.ask_with(version, Some(stamp), &query("SELECT * FROM ks.t")).await;
        assert!(read.stamp.expect("a timestamp") >= stamp);
        client.ask_with(version, None, &query("INSERT INTO ks.t (k, v) VALUES (1, 0x03)")).await;
        assert!(client.write_time(version).await > stamp);
        // A client that has not seen a timestamp yet sends 0.
        let first = client.ask_with(version, Some(0), &query("SELECT * FROM ks.t")).await;
        assert!(first.stamp.expect("a timestamp") > stamp);
    }
}

/// Two nodes without a connection: only the client carries timestamps from one to the other.
#[tokio::test]
async fn consecutive_writes_through_two_nodes_keep_their_order() {
    let (fast, slow) = (served().await, served().await);
    let mut at_slow = slow.client().await;
    let [mut at_fast_v4, _] = clients(&fast).await;
    let [mut at_slow_v4, mut at_slow_v5] = clients(&slow).await;
    // Move the clock of one node ahead by more than the duration of the test.
    let ahead = later(&fast) + 600_000_000;
    let insert = query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)");
    let returned = at_fast_v4.ask_with(4, Some(ahead), &insert).await.stamp.expect("a timestamp");
    let first = at_fast_v4.write_time(4).await;
    // If the client sends no timestamp, the write on the other node gets an earlier write time.
    at_slow.query("INSERT INTO ks.t (k, v) VALUES (1, 0x02)").await;
    assert!(at_slow_v4.write_time(4).await < first);
    let returned = at_slow_v5.ask_with(5, Some(returned), &insert).await.stamp.expect("a timestamp");
    let second = at_slow_v4.write_time(4).await;
    assert!(second > first);
    // The same in the other direction.
    at_fast_v4.ask_with(4, Some(returned), &insert).await;
    assert!(at_fast_v4.write_time(4).await > second);
}

#[tokio::test]
async fn errors_carry_a_timestamp_and_timestamps_too_far_ahead_are_not_adopted() {
    let served = served().await;
    for (mut client, version) in clients(&served).await.into_iter().zip([4, 5]) {
        let unprepared = Request::Execute { id: &[9; 16], result_metadata_id: &[9; 16], parameters: parameters() };
        for request in [query("SELEKT"), query("SELECT * FROM ks.none"), unprepared] {
            let stamp = later(&served);
            let frame = client.ask_with(version, Some(stamp), &request).await;
            assert!(matches!(frame.response, Response::Error(_)), "{request:?}");
            assert!(frame.stamp.expect("a timestamp") >= stamp, "{request:?}");
        }
        let before = served.server.node.clock().last_stamp();
        let stamp = later(&served) + TOO_FAR_US;
        let frame = client.ask_with(version, Some(stamp), &query("INSERT INTO ks.t (k, v) VALUES (9, 0x09)")).await;
        assert!(matches!(frame.response, Response::Void));
        let returned = frame.stamp.expect("a timestamp");
        assert!((before..stamp).contains(&returned));
        let found = client.ask_with(version, Some(stamp), &query("SELECT * FROM ks.t WHERE k = 9")).await.response;
        assert!(matches!(found, Response::Rows(rows) if rows.rows.len() == 1));
    }
}

/// Clients that send no timestamp get the same bytes as without this feature.
#[tokio::test]
async fn responses_are_unchanged_for_clients_that_send_no_timestamp() {
    let served = served().await;
    for (mut client, version) in clients(&served).await.into_iter().zip([4, 5]) {
        client.ask_with(version, None, &query("INSERT INTO ks.t (k, v) VALUES (1, 0x01)")).await;
        for text in ["SELECT * FROM ks.t", "SELECT count(*) FROM ks.t", "SELEKT", "USE ks"] {
            client.send_with(version, 7, None, &query(text)).await;
            let (plain, body) = client.raw_frame().await;
            assert_eq!(plain.flags & FLAG_CUSTOM_PAYLOAD, 0);
            client.send_with(version, 7, Some(later(&served)), &query(text)).await;
            let (stamped, stamped_body) = client.raw_frame().await;
            assert_eq!(stamped.flags, plain.flags | FLAG_CUSTOM_PAYLOAD);
            assert_eq!(
                Header { flags: plain.flags, body_length_bytes: plain.body_length_bytes, ..stamped },
                plain,
                "{text}"
            );
            // The payload has one entry: a key and a value of 8 bytes, with their lengths. It follows the warnings, if
            // there are any.
            let payload_bytes = 2 + 2 + STAMP_KEY.len() + 4 + 8;
            let warnings_bytes = match plain.flags & FLAG_WARNING {
                0 => 0,
                _ => 2 + 2 + "Aggregation query used without partition key".len(),
            };
            let rest = stamped_body.slice(warnings_bytes + payload_bytes..);
            let without: Bytes = [&stamped_body[..warnings_bytes], &rest].concat().into();
            assert_eq!(without, body, "{text}");
        }
        // The response to OPTIONS never has a timestamp. The response to PREPARE has a timestamp if the request has
        // one.
        let supported = client.ask_with(version, Some(5), &Request::Options).await;
        let Response::Supported(options) = supported.response else { panic!("SUPPORTED") };
        assert!(options.contains(&(STAMP_OPTION.to_owned(), vec!["1".to_owned()])));
        assert_eq!(supported.stamp, None);
        let prepare = Request::Prepare { query: "SELECT * FROM ks.t", keyspace: None };
        assert!(client.ask_with(version, Some(5), &prepare).await.stamp.is_some());
        assert_eq!(client.ask_with(version, None, &prepare).await.stamp, None);
    }
}

#[tokio::test]
async fn pipelined_requests_get_timestamps_and_traces_only_if_they_ask() {
    let served = served().await;
    for (mut client, version) in clients(&served).await.into_iter().zip([4, 5]) {
        for stream in 0..200 {
            let mut frame = BytesMut::new();
            let stamp = (stream % 2 == 1).then(|| later(&served));
            let request = query("SELECT * FROM ks.t WHERE k = 1");
            encode_stamped_request(&mut frame, version, stream, stream % 3 == 0, stamp, &request).expect("short");
            client.send_frame(frame).await;
        }
        for _ in 0..200 {
            let (header, body) = client.raw_frame().await;
            let frame = decode_response(&header, &body).expect("a response");
            assert!(matches!(frame.response, Response::Rows(_)));
            assert_eq!(frame.stamp.is_some(), header.stream % 2 == 1, "{}", header.stream);
            assert_eq!(header.flags & FLAG_TRACING != 0, header.stream % 3 == 0, "{}", header.stream);
        }
    }
    until("all memory is released", || served.server.budget.in_flight_bytes() == 0).await;
}

/// A QUERY whose custom payload has these entries.
fn with_payload(version: u8, entries: &[(&str, &[u8])]) -> BytesMut {
    let mut plain = BytesMut::new();
    encode_stamped_request(&mut plain, version, 7, false, None, &query("SELECT * FROM ks.t")).expect("short");
    let mut payload = (entries.len() as u16).to_be_bytes().to_vec();
    for (key, value) in entries {
        payload.extend_from_slice(&(key.len() as u16).to_be_bytes());
        payload.extend_from_slice(key.as_bytes());
        payload.extend_from_slice(&(value.len() as u32).to_be_bytes());
        payload.extend_from_slice(value);
    }
    let (header, body) = plain.split_at(9);
    let length = (payload.len() + body.len()) as u32;
    let head = [&header[..1], &[FLAG_CUSTOM_PAYLOAD], &header[2..5], &length.to_be_bytes()].concat();
    BytesMut::from(&[&head[..], &payload, body].concat()[..])
}

#[tokio::test]
async fn unknown_payload_keys_are_ignored_and_malformed_timestamps_refused() {
    let served = served().await;
    for (mut client, version) in clients(&served).await.into_iter().zip([4, 5]) {
        client.send_frame(with_payload(version, &[("request-id", b"7"), ("stamp", &[1; 8])])).await;
        let (header, body) = client.raw_frame().await;
        assert_eq!(header.flags, 0);
        assert!(matches!(decode_response(&header, &body).expect("a response").response, Response::Rows(_)));
        client.send_frame(with_payload(version, &[(STAMP_KEY, &[1; 7])])).await;
        let (header, body) = client.raw_frame().await;
        let refused = decode_response(&header, &body).expect("a response").response;
        let message = "Invalid custom payload: entry 1 at byte 2, 'starling-stamp', has 7 bytes where 8 are wanted";
        assert_eq!(refused, Response::Error(CqlError::Protocol(message.to_owned())));
        // The connection still works.
        client.ask_with(version, Some(later(&served)), &query("SELECT * FROM ks.t")).await;
    }
}
