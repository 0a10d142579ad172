//! The linearizability checker accepts valid histories and rejects invalid ones.

use starling_simulation::transactions::linearizability::{Entry, Visibility, check};
use starling_simulation::transactions::model::Operation::{self, Append, Delete, Insert, Read, ReadValue, Swap};
use starling_simulation::transactions::model::{Answer, Contents, Row};

fn entry(began: u64, ended: u64, operation: Operation, answer: Answer) -> Entry {
    Entry { operation, began, ended: Some(ended), answer: Some(answer), visibility: Visibility::Quorum }
}

fn applied(began: u64, ended: u64, operation: Operation) -> Entry {
    entry(began, ended, operation, Answer::Applied)
}

fn not_applied(began: u64, ended: u64, operation: Operation, value: i64) -> Entry {
    entry(began, ended, operation, Answer::NotApplied(Row { value: Some(value), list: Vec::new() }))
}

fn unknown(began: u64, ended: Option<u64>, operation: Operation) -> Entry {
    Entry { operation, began, ended, answer: None, visibility: Visibility::Quorum }
}

fn reads(began: u64, ended: u64, value: Option<i64>) -> Entry {
    entry(began, ended, ReadValue(0), Answer::Value(value))
}

fn reads_list(began: u64, ended: u64, list: &[i64]) -> Entry {
    let rows = [(0, Row { value: Some(1), list: list.to_vec() })].into();
    entry(began, ended, Read, Answer::Contents(Contents { version: None, rows }))
}

#[track_caller]
fn accepts(history: &[Entry]) {
    assert_eq!(check(history), Ok(()));
}

#[track_caller]
fn rejects(history: &[Entry]) {
    assert!(check(history).is_err_and(|problem| problem.contains("is not linearizable")));
}

#[test]
fn only_one_of_two_inserts_wins() {
    accepts(&[not_applied(0, 9, Insert(0, 1), 2), applied(1, 8, Insert(0, 2))]);
    rejects(&[applied(0, 9, Insert(0, 1)), applied(1, 8, Insert(0, 2))]);
    rejects(&[not_applied(0, 9, Insert(0, 1), 2), not_applied(1, 8, Insert(0, 2), 1)]);
}

#[test]
fn a_lost_update_is_rejected() {
    let first = applied(0, 1, Insert(0, 1));
    accepts(&[first.clone(), applied(2, 9, Swap(0, Some(2), 3)), applied(3, 8, Swap(0, Some(1), 2))]);
    rejects(&[first, applied(2, 9, Swap(0, Some(1), 3)), applied(3, 8, Swap(0, Some(1), 2))]);
}

#[test]
fn reads_respect_real_time() {
    let write = applied(2, 9, Insert(0, 1));
    accepts(&[write.clone(), reads(3, 4, None), reads(5, 6, Some(1))]);
    rejects(&[write.clone(), reads(3, 4, Some(1)), reads(5, 6, None)]);
    rejects(&[write.clone(), reads(10, 11, None)]);
    rejects(&[reads(0, 1, Some(1)), write]);
}

#[test]
fn a_value_that_no_recorded_write_has_is_rejected() {
    rejects(&[reads(0, 1, Some(7))]);
}

#[test]
fn a_write_that_was_answered_as_not_applied_has_no_effect() {
    rejects(&[not_applied(0, 1, Insert(0, 1), 1), reads(2, 3, Some(1))]);
    rejects(&[applied(0, 1, Insert(0, 1)), not_applied(2, 3, Swap(0, Some(1), 2), 1)]);
}

#[test]
fn an_unknown_write_may_take_effect_or_not() {
    for ended in [Some(1), None] {
        accepts(&[unknown(0, ended, Insert(0, 1)), reads(2, 3, Some(1))]);
        accepts(&[unknown(0, ended, Insert(0, 1)), reads(2, 3, None)]);
        rejects(&[unknown(0, ended, Insert(0, 1)), reads(2, 3, Some(1)), reads(4, 5, None)]);
        rejects(&[unknown(0, ended, Swap(0, Some(5), 1)), reads(2, 3, Some(1))]);
    }
}

#[test]
fn an_unknown_write_takes_effect_late_only_while_its_coordinator_may_work_on_it() {
    let history = |ended| [unknown(0, ended, Insert(0, 1)), reads(2, 3, None), reads(4, 5, Some(1))];
    accepts(&history(None));
    accepts(&history(Some(2)));
    rejects(&history(Some(1)));
}

#[test]
fn an_unknown_write_takes_effect_once() {
    let (insert, delete) = (unknown(0, None, Insert(0, 1)), applied(2, 3, Delete(0, None)));
    accepts(&[insert.clone(), delete.clone(), reads(4, 5, None)]);
    rejects(&[insert, delete, reads(4, 5, Some(1))]);
    rejects(&[applied(0, 1, Insert(0, 1)), unknown(2, None, Append(0, 7)), reads_list(3, 4, &[7, 7])]);
}

#[test]
fn list_elements_are_in_the_order_of_their_writes() {
    let history = |second_began, list: &[i64]| {
        let (first, second) = (applied(2, 4, Append(0, 7)), applied(second_began, 6, Append(0, 8)));
        [applied(0, 1, Insert(0, 1)), first, second, reads_list(7, 8, list)]
    };
    accepts(&history(5, &[7, 8]));
    accepts(&history(3, &[8, 7]));
    rejects(&history(5, &[8, 7]));
    rejects(&history(3, &[8]));
}

#[test]
fn half_of_a_conditional_batch_is_rejected() {
    let batch = Operation::Batch { expected: None, version: 5, written: vec![0, 1], deleted: None };
    let history = |rows: &[i32]| {
        let rows = rows.iter().map(|row| (*row, Row { value: Some(5), list: Vec::new() })).collect();
        [applied(0, 9, batch.clone()), entry(1, 2, Read, Answer::Contents(Contents { version: Some(5), rows }))]
    };
    accepts(&history(&[0, 1]));
    rejects(&history(&[0]));
}

#[test]
fn a_plain_read_must_see_only_writes_that_were_committed_at_a_quorum() {
    let history = |visibility, value| {
        let read = Entry { visibility: Visibility::PlainRead, ..reads(2, 3, value) };
        [Entry { visibility, ..applied(0, 1, Insert(0, 1)) }, read]
    };
    accepts(&history(Visibility::Serial, None));
    accepts(&history(Visibility::Quorum, Some(1)));
    rejects(&history(Visibility::Quorum, None));
    rejects(&history(Visibility::Serial, Some(2)));
}

#[test]
fn one_stale_read_is_found_in_a_long_history_with_overlaps() {
    // Each write overlaps the next five, and competes with a write whose outcome is unknown.
    let mut history = vec![applied(0, 1, Insert(0, 0))];
    for n in 1..200 {
        let began = 10 * n as u64;
        history.push(unknown(began, Some(began + 55), Swap(0, Some(n - 1), -n)));
        history.push(applied(began, began + 55, Swap(0, Some(n - 1), n)));
    }
    accepts(&[&history[..], &[reads(1_500, 1_501, Some(146))]].concat());
    rejects(&[&history[..], &[reads(1_500, 1_501, Some(143))]].concat());
}
