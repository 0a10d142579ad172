//! Reads that ask an index for candidates: the answers are united, and never repaired.

use std::sync::Arc;

use bytes::Bytes;
use starling_coordinate::{Latencies, ReadCoordination, plan_read};
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::index::{IndexId, Lookup, Narrowing, nomination};
use starling_storage::model::{Partition, Position, ReadCommand, ReadResult, ReadTarget};

use crate::layout::Layout;
use crate::reads::{DEADLINE_MS, Reading, at, command};

const SPECULATION_MS: u64 = 30;

/// A read at QUORUM of three replicas, which asks each replica for two candidates.
fn start() -> Reading {
    let layout = Layout::new(&[3]);
    let requirement = layout.for_read(ConsistencyLevel::Quorum);
    let (mut orders, latencies) = (Vec::new(), Latencies::default());
    let plan = plan_read(&layout.topology, &[0, 1, 2], 0, &requirement, &latencies, 0, &|_| true).expect("all are up");
    let narrowing = Narrowing::Candidates { index: IndexId(2), lookup: Lookup::Containing(Bytes::new()) };
    let scan = command(ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
    let command = Arc::new(ReadCommand { row_limit: 2, narrowing: Some(Arc::new(narrowing)), ..scan });
    let read = ReadCoordination::start(command, plan, requirement, at(0), DEADLINE_MS, SPECULATION_MS, &mut orders);
    Reading { read, orders, latencies }
}

/// An answer with these pairs of token and rank, which ends at the token `truncated_at`.
fn nominating(candidates: &[(u8, i64)], truncated_at: Option<u8>) -> ReadResult {
    let position = |token: u8| Position { token: Token(token.into()), key: vec![token].into(), clustering: None };
    let partition = |&(token, rank): &(u8, i64)| {
        let Position { token, key, .. } = position(token);
        Partition { rows: vec![(Bytes::new(), nomination(rank))], ..Partition::empty(token, key) }
    };
    let partitions = candidates.iter().map(partition).collect();
    ReadResult { partitions, cuts: Vec::new(), truncated_at: truncated_at.map(position) }
}

#[test]
fn the_union_keeps_the_highest_ranks_and_may_exceed_the_row_limit() {
    let mut reading = start();
    let asked = reading.asked();
    assert_eq!(reading.answer(1, asked[0], &nominating(&[(1, 5), (2, -7)], None)), None);
    let united = reading.answer(2, asked[1], &nominating(&[(2, -3), (3, 9)], None));
    assert_eq!(united, Some(Ok(nominating(&[(1, 5), (2, -3), (3, 9)], None))));
    assert!(reading.orders.is_empty() && !reading.read.mismatched);
}

#[test]
fn the_union_ends_where_the_shortest_answer_ends() {
    let mut reading = start();
    let asked = reading.asked();
    assert_eq!(reading.answer(1, asked[0], &nominating(&[(1, 0), (9, 0)], Some(9))), None);
    assert_eq!(reading.answer(2, asked[1], &nominating(&[], Some(4))), Some(Ok(nominating(&[(1, 0)], Some(4)))));
}

#[test]
fn a_spare_nominates_in_place_of_a_slow_replica() {
    let mut reading = start();
    let asked = reading.asked();
    assert_eq!(reading.answer(1, asked[0], &nominating(&[(1, 0)], None)), None);
    assert_eq!(reading.time(SPECULATION_MS), None);
    let spare = *reading.asked().last().expect("a spare is asked");
    let united = reading.answer(SPECULATION_MS + 1, spare, &nominating(&[(2, 0)], None));
    assert_eq!(united, Some(Ok(nominating(&[(1, 0), (2, 0)], None))));
    assert_eq!(reading.asked(), [asked[1]], "nothing is repaired");
}
