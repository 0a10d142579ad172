//! The entry of a custom payload that says whether the condition of a transaction held.

#![allow(clippy::unwrap_used)]

use bytes::BytesMut;
use starling_cql_lite::protocol::client::{ResponseFrame, decode_response};
use starling_cql_lite::protocol::frame::{Direction, HEADER_BYTES};
use starling_cql_lite::protocol::response::{ResponseHead, write_error, write_set_keyspace, write_void};
use starling_cql_lite::protocol::{CqlError, applied, decode_header};
use uuid::Uuid;

fn decode(frame: &[u8]) -> (ResponseFrame, Option<bool>) {
    let header = decode_header(frame, Direction::Response, 1 << 20).unwrap().unwrap();
    assert_eq!(HEADER_BYTES + header.body_length_bytes, frame.len());
    let body = frame[HEADER_BYTES..].to_vec().into();
    (decode_response(&header, &body).unwrap(), applied::read(&header, &body))
}

#[test]
fn the_entry_leaves_the_rest_of_a_response_as_it_is() {
    let (stamped, warnings) = (ResponseHead { stamp: Some(7), ..ResponseHead::new(5, 1) }, ["careful".to_owned()]);
    let with_all = ResponseHead { tracing_id: Some(Uuid::from_u128(9)), warnings: &warnings, ..stamped };
    for (head, is_applied) in [(stamped, true), (stamped, false), (with_all, true), (with_all, false)] {
        let mut out = BytesMut::from(&b"earlier"[..]);
        write_set_keyspace(&mut out, &head, "shop");
        let (before, none) = decode(&out[7..]);
        applied::add(&mut out, 7, is_applied);
        assert_eq!((&out[..7], none), (&b"earlier"[..], None));
        assert_eq!(decode(&out[7..]), (before, Some(is_applied)));
    }
}

#[test]
fn errors_and_responses_without_a_stamp_get_no_entry() {
    let (mut unstamped, mut error) = (BytesMut::new(), BytesMut::new());
    write_void(&mut unstamped, &ResponseHead::new(4, 1));
    write_error(&mut error, &ResponseHead { stamp: Some(7), ..ResponseHead::new(4, 1) }, &CqlError::invalid("no"));
    for mut frame in [unstamped, error] {
        let before = frame.clone();
        applied::add(&mut frame, 0, true);
        assert_eq!(frame, before);
    }
}
