//! Transactions and logged batches at the limits of queues and messages.

use std::cell::Cell;
use std::rc::Rc;

use starling_planted::{Limit, shrink_limits};
use starling_ring::ConsistencyLevel::One;
use starling_simulation::transactions::model::Operation;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment, Work};

use super::{APPLIED, cql, on_key};

#[test]
fn a_round_that_has_begun_ends_although_its_stripe_is_full() {
    let mut script = Script::new(Layout::of(3));
    shrink_limits(&[(Limit::PartitionRequests, 1)]);
    assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1))), APPLIED);
    script.finish();
}

#[test]
fn a_batch_that_is_too_large_to_wait_for_its_last_replicas_leaves_the_log() {
    let mut script = Script::new(Layout::of(3));
    shrink_limits(&[(Limit::SettlingBytes, 1)]);
    assert_eq!(script.ask(0, Request::new(Work::Batch(7, vec![0, 3])).at(One)), Reply::Done);
    script.finish();
}

#[test]
fn a_large_batch_is_sent_to_the_log_once_although_that_takes_long() {
    let mut script = Script::new(Layout::of(3));
    for table in ["a", "b"] {
        assert!(script.ask(0, cql(&format!("CREATE TABLE sim.{table} (k int PRIMARY KEY, v text)"))).is_success());
    }
    let sent = Rc::new(Cell::new(0));
    let counted = sent.clone();
    script.intercept(move |message| {
        let is_copy = message.step == Step::StoreBatch && !message.is_answer;
        counted.set(counted.get() + usize::from(is_copy));
        if is_copy { Treatment::Delay(400_000) } else { Treatment::Deliver }
    });
    let insert = |table: &str| format!("INSERT INTO sim.{table} (k, v) VALUES (0, '{}');", "x".repeat(450_000));
    assert_eq!(script.ask(0, cql(&format!("BEGIN BATCH {} {} APPLY BATCH", insert("a"), insert("b")))), Reply::Done);
    assert_eq!(sent.get(), 1);
}
