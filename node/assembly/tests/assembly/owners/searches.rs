//! A search runs in steps, and stops when its request has timed out.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_assembly::client::ClientResponse;
use starling_message::{Fence, OperationId, Payload, PeerMessage, ReplicaRequest, ReplyTo};
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::index::{Lookup, Narrowing, nomination};
use starling_storage::model::{Mutation, Partition, ReadCommand, ReadTarget};
use starling_storage::range_read::RangeRead;

use super::node::{Lone, host, unstamped};

/// The node's rows have tokens up to this one, in its own range.
const LAST_TOKEN: i64 = i64::MIN + 20_000;

/// A node whose index is not built, so that a lookup has to scan its many rows.
fn with_rows() -> Lone {
    let mut lone = Lone::start();
    lone.decide("CREATE INDEX ON k.t (b)");
    let table = lone.metadata.schema.keyspaces["k"].tables["t"].table;
    let write = |token: i64| {
        let empty = Partition::empty(Token(token), Bytes::copy_from_slice(&token.to_be_bytes()));
        Mutation { table, issue_stamp: 0, partition: Partition { rows: vec![(Bytes::new(), nomination(1))], ..empty } }
    };
    lone.store.commit(&(i64::MIN + 1..LAST_TOKEN).map(write).collect::<Vec<_>>(), Durability::NoSync).unwrap();
    lone.sent();
    lone
}

/// Begins a search for this node's client, and one for another coordinator.
fn begin_searches(lone: &Lone) {
    lone.ask(&format!("SELECT a FROM k.t WHERE token(a) <= {LAST_TOKEN} AND b = 1"), Vec::new(), 1);
    let table = &lone.metadata.schema.keyspaces["k"].tables["t"];
    let narrowing = Narrowing::Candidates { index: table.indexes[0].id, lookup: Lookup::Containing(Bytes::new()) };
    let scan = ReadCommand::of_stored(
        table.table,
        false,
        ReadTarget::TokenRange { start: Token::MIN, end: Token(LAST_TOKEN) },
    );
    let read = RangeRead::whole(Arc::new(ReadCommand { narrowing: Some(Arc::new(narrowing)), ..scan }), true).unwrap();
    let request = PeerMessage::Request {
        coordinator: host(2),
        reply_to: ReplyTo { operation: OperationId(7), leg: 0 },
        fence: Fence { position: lone.metadata.position, ..Fence::default() },
        request: ReplicaRequest::ReadRanges(Payload(read.encode())),
    };
    lone.node.on_peer_message(host(2), unstamped(request));
}

fn answers_to_peers(lone: &Lone) -> usize {
    lone.sent().iter().filter(|(_, message)| matches!(message, PeerMessage::Answer { .. })).count()
}

#[test]
fn a_long_search_queues_up_again_after_each_step() {
    let lone = with_rows();
    begin_searches(&lone);
    let steps = std::iter::repeat_with(|| lone.step_searches()).take_while(|searches| *searches == 2).count();
    assert!(steps >= 5, "{steps}");
    assert!(matches!(lone.answers()[..], [(1, ClientResponse::Rows { .. } | ClientResponse::EncodedRows { .. })]));
    assert_eq!(answers_to_peers(&lone), 1);
}

#[test]
fn a_search_stops_when_its_request_has_timed_out() {
    let lone = with_rows();
    begin_searches(&lone);
    assert_eq!(lone.step_searches(), 2);
    lone.pass_ms(lone.node.settings().range_request_timeout.ms);
    assert!(matches!(lone.answers()[..], [(1, ClientResponse::Error(_))]));
    assert_eq!([lone.step_searches(), lone.step_searches(), answers_to_peers(&lone)], [2, 0, 0]);
    assert_eq!(lone.node.metrics().late_reads.load(Ordering::Relaxed), 2);
}
