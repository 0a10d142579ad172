//! What conditional writes need from a connection: request ids, the serial consistency, and results with metadata.

use bytes::{Bytes, BytesMut};
use starling_assembly::NodeConfig;
use starling_assembly::client::{ClientRequest, ClientResponse, ColumnMetadata, Parameters, RowsMetadata};
use starling_cql_lite::protocol::client::{Response, decode_response, encode_request_with_payload};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::frame::{Direction, HEADER_BYTES, Header, decode_header};
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request::{
    Batch, BatchKind, QueryParameters, Request, decode_request, decode_request_with_payload,
};
use starling_cql_lite::protocol::response::ResponseHead;
use starling_cql_lite::types::CqlType;
use starling_query::plan::{Page, ResultColumn};
use starling_ring::ConsistencyLevel::{self, LocalSerial, One, Serial};

use super::fixture::{query, serve};
use crate::server::native::{requests, responses};

const ID: u128 = 0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10;

fn split(frame: BytesMut, direction: Direction) -> (Header, Bytes) {
    let header = decode_header(&frame, direction, usize::MAX).expect("a header").expect("a whole header");
    (header, frame.freeze().slice(HEADER_BYTES..))
}

fn encode(payload: Payload, request: &Request<'_>) -> (Header, Bytes) {
    let mut frame = BytesMut::new();
    encode_request_with_payload(&mut frame, 4, 1, false, payload, request).expect("a short request");
    split(frame, Direction::Request)
}

/// The parameters with which QUERY, EXECUTE and BATCH reach the node.
fn received(payload: Payload, serial_consistency: Option<ConsistencyLevel>) -> [Parameters; 3] {
    let parameters = QueryParameters { serial_consistency, ..QueryParameters::new(One) };
    let batch = Batch {
        kind: BatchKind::Logged,
        statements: Vec::new(),
        consistency: One,
        serial_consistency,
        timestamp_us: None,
        keyspace: None,
        now_s: None,
    };
    let execute = Request::Execute { id: b"id", result_metadata_id: &[], parameters: parameters.clone() };
    [Request::Query { query: "Q", parameters }, execute, Request::Batch(batch)].map(|request| {
        let (header, body) = encode(payload, &request);
        let (frame, payload) = decode_request_with_payload(&header, &body).expect("a request");
        match requests::to_client_request(4, &body, payload, frame.request) {
            Some(
                ClientRequest::Query { parameters, .. }
                | ClientRequest::Execute { parameters, .. }
                | ClientRequest::Batch { parameters, .. },
            ) => parameters,
            other => panic!("{other:?}"),
        }
    })
}

#[test]
fn the_request_id_and_the_serial_consistency_reach_the_node() {
    for stamp in [None, Some(5)] {
        for parameters in received(Payload { stamp, request_id: Some(ID), trace_parent: None }, Some(LocalSerial)) {
            assert_eq!((parameters.request_id, parameters.stamp), (Some(ID), stamp));
            assert_eq!(parameters.serial_consistency, LocalSerial);
        }
    }
    for parameters in received(Payload::default(), None) {
        assert_eq!((parameters.request_id, parameters.serial_consistency), (None, Serial));
    }
}

#[test]
fn a_request_id_has_exactly_16_bytes() {
    let (header, body) = encode(Payload { request_id: Some(ID), ..Payload::default() }, &query("Q"));
    let payload = |value: &[u8]| [b"\0\x01\0\x13starling-request-id\0\0\0", &[value.len() as u8][..], value].concat();
    let rest = body.strip_prefix(&payload(&ID.to_be_bytes())[..]).expect("the documented bytes");
    for length in [0, 15, 17] {
        let body = [&payload(&vec![1; length])[..], rest].concat();
        let Err(CqlError::Protocol(message)) = decode_request(&header, &body) else { panic!("{length} bytes") };
        assert!(message.contains(&format!("'starling-request-id', has {length} bytes where 16")), "{message}");
    }
}

#[tokio::test]
async fn supported_announces_request_ids() {
    let served = serve(NodeConfig::default()).await;
    let Response::Supported(options) = served.unstarted().await.ask(&Request::Options).await else {
        panic!("no SUPPORTED")
    };
    assert!(options.contains(&("STARLING_REQUEST_ID".to_owned(), vec!["1".to_owned()])), "{options:?}");
}

#[tokio::test]
async fn the_result_of_a_conditional_write_is_not_a_read_and_always_describes_its_columns() {
    let served = serve(NodeConfig::default()).await;
    let table = served
        .server
        .node
        .cluster_state()
        .expect("a cluster state")
        .schema()
        .table("ks", "t")
        .expect("the table")
        .clone();
    for descriptions in [ColumnMetadata::Omitted, ColumnMetadata::Changed([7; 16])] {
        let columns = vec![ResultColumn { name: "[applied]".to_owned(), cql_type: CqlType::Boolean }];
        let page = Page { width: 1, cells: vec![Some(Bytes::from_static(&[1]))], paging_state: None };
        let rows =
            ClientResponse::Rows { metadata: RowsMetadata::Conditional(table.clone(), columns), page, descriptions };
        let response = rows.with_warnings(vec!["a warning".to_owned()]);
        assert!(!response.is_of_a_read());
        let mut out = BytesMut::new();
        responses::write(&mut out, &ResponseHead { stamp: Some(9), ..ResponseHead::new(5, 1) }, &response);
        let (header, body) = split(out, Direction::Response);
        let frame = decode_response(&header, &body).expect("a response");
        let Response::Rows(rows) = frame.response else { panic!("no rows") };
        assert_eq!((frame.stamp, rows.metadata.new_metadata_id), (Some(9), None));
        let column = &rows.metadata.columns.expect("column metadata")[0];
        assert_eq!((&*column.keyspace, &*column.table, &*column.name), ("ks", "t", "[applied]"));
    }
}
