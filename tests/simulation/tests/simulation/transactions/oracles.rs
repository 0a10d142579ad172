//! The oracles of counters and logged batches accept what an outcome allows, and nothing else.

use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_ring::ConsistencyLevel::{One, Quorum};
use starling_simulation::transactions::calls::{Attempt, Call};
use starling_simulation::transactions::{Reply, Request, Work, batches, counters};

use super::{KEY, increment};

/// A call whose attempts follow each other from the time `began` on.
fn call(began: u64, request: Request, replies: &[Reply]) -> Call {
    let times = (began..).step_by(2);
    let attempts = times.zip(replies).map(|(began, reply)| Attempt { began, end: Some((began + 1, reply.clone())) });
    Call { request, attempts: attempts.collect() }
}

fn refused() -> Reply {
    Reply::Error(CqlError::Overloaded(String::new()))
}

fn timeout(write_type: WriteType) -> Reply {
    Reply::Error(CqlError::write_timeout(Quorum, 0, 2, write_type))
}

/// The values from 0 to 16 that a read may return after an update by 4.
fn allowed_values(update: &Call, is_final: bool) -> Vec<i64> {
    let is_allowed = |value: &i64| {
        let read = call(50, Request::new(Work::ReadCounters(KEY)), &[Reply::Values([(0, *value)].into())]);
        counters::problem(&[update.clone(), read], if is_final { 1 } else { 2 }).is_none()
    };
    (0..=16).filter(is_allowed).collect()
}

#[test]
fn a_counter_update_counts_as_often_as_its_outcome_allows() {
    let allowed = |replies: &[Reply]| allowed_values(&call(0, increment(1), replies), false);
    assert_eq!(allowed(&[Reply::Done]), [4]);
    assert_eq!(allowed(&[refused()]), [0]);
    assert_eq!(allowed(&[timeout(WriteType::Counter)]), [0, 4]);
    assert_eq!(allowed(&[Reply::Lost, refused()]), [0, 4]);
    assert_eq!(allowed(&[Reply::Lost, Reply::Done, Reply::Done]), [4]);
    assert_eq!(allowed_values(&call(90, increment(1), &[Reply::Done]), false), [0], "it began after the read");
}

#[test]
fn a_counter_update_at_one_must_count_in_the_end() {
    let update = call(0, increment(1).at(One), &[Reply::Done]);
    assert_eq!(allowed_values(&update, false), [0, 4]);
    assert_eq!(allowed_values(&update, true), [4]);
}

/// Which of the places 0 and 1 may have the row of a batch in the end. `deletion` is the reply to a deletion from place 0.
fn allowed_places(reply: Reply, deletion: Option<Reply>) -> Vec<&'static str> {
    let mut writes = vec![call(0, Request::new(Work::Batch(7, vec![0, 1])), &[reply])];
    writes.extend(deletion.map(|reply| call(5, Request::new(Work::DeletePart(7, 0)), &[reply])));
    let is_allowed = |present: &&str| {
        let reads = (0..2).map(|place| {
            let rows = present.contains(&place.to_string()).then_some((7, 7));
            call(9, Request::new(Work::ReadPlace(place)), &[Reply::Values(rows.into_iter().collect())])
        });
        batches::problem(&writes.iter().cloned().chain(reads).collect::<Vec<_>>(), writes.len()).is_none()
    };
    ["", "0", "1", "01"].into_iter().filter(is_allowed).collect()
}

#[test]
fn a_batch_is_whole_or_absent_as_its_outcome_allows() {
    assert_eq!(allowed_places(Reply::Done, None), ["01"]);
    assert_eq!(allowed_places(timeout(WriteType::Batch), None), ["01"]);
    assert_eq!(allowed_places(timeout(WriteType::BatchLog), None), ["", "01"]);
    assert_eq!(allowed_places(Reply::Lost, None), ["", "01"]);
    assert_eq!(allowed_places(refused(), None), [""]);
}

#[test]
fn a_deleted_row_of_a_batch_stays_deleted() {
    assert_eq!(allowed_places(Reply::Done, Some(Reply::Done)), ["1"]);
    assert_eq!(allowed_places(Reply::Done, Some(Reply::Lost)), ["1", "01"]);
    assert_eq!(allowed_places(Reply::Done, Some(refused())), ["01"]);
}
