//! How many PREPAREs follow UNPREPARED.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::future::join_all;
use starling_driver::{Batch, BatchKind, CqlError, PreparedStatement, Session};

use crate::stub::{Action, Stub};
use crate::{connect, default};

/// The statements that the node knows. A statement's id is its text.
type Known = Arc<Mutex<BTreeSet<String>>>;

/// One node that has forgotten the statements `a` and `b`.
async fn start() -> (Stub, Known, Session, [PreparedStatement; 2]) {
    let known = Known::default();
    let of_node = known.clone();
    let stub = Stub::start(&[0], move |_, text| {
        let mut known = of_node.lock().unwrap();
        if let Some(cql) = text.strip_prefix("PREPARE ") {
            if known.contains("dropped") {
                return Action::Error(CqlError::invalid("no such table"));
            }
            known.insert(cql.to_owned());
            return Action::Prepared(cql.into(), Vec::new(), Vec::new());
        }
        match text.split(' ').find(|word| ["a", "b"].contains(word) && !known.contains(*word)) {
            Some(id) => Action::Error(CqlError::unprepared(Bytes::from(id.to_owned()))),
            None => Action::Void,
        }
    });
    let stub = stub.await;
    let session = connect(&stub).await;
    let statements = [session.prepare("a").await.unwrap(), session.prepare("b").await.unwrap()];
    known.lock().unwrap().clear();
    (stub, known, session, statements)
}

fn batch_of(statements: &[PreparedStatement]) -> Batch {
    let mut batch = Batch::new(BatchKind::Unlogged);
    statements.iter().cycle().take(100).for_each(|statement| _ = batch.push_prepared(statement, &[]));
    batch
}

#[tokio::test]
async fn a_batch_prepares_each_distinct_statement_once() {
    let (stub, _, session, [a, b]) = start().await;
    session.batch(&batch_of(&[a.binding_bytes(), a, b]), &default()).await.unwrap();
    assert_eq!([stub.count("PREPARE a"), stub.count("PREPARE b"), stub.count("BATCH")], [2, 2, 2]);
}

#[tokio::test]
async fn concurrent_requests_share_one_prepare_each_time_that_the_node_forgets() {
    let (stub, known, session, statements) = start().await;
    let (batch, options) = (batch_of(&statements), default());
    for prepares in [2, 3, 4] {
        let batches = join_all((0..16).map(|_| session.batch(&batch, &options)));
        let singles = join_all((0..16).map(|_| session.execute(&statements[0], &[], &options)));
        let (batches, singles) = tokio::join!(batches, singles);
        assert!(batches.iter().chain(&singles).all(Result::is_ok));
        assert_eq!([stub.count("PREPARE a"), stub.count("PREPARE b"), stub.count("QUERY")], [prepares, prepares, 0]);
        known.lock().unwrap().clear();
    }
}

#[tokio::test]
async fn every_waiting_request_learns_that_the_statement_cannot_be_prepared() {
    let (_stub, known, session, [a, _]) = start().await;
    known.lock().unwrap().insert("dropped".to_owned());
    let options = default();
    for answer in join_all((0..8).map(|_| session.execute(&a, &[], &options))).await {
        assert_eq!(answer.unwrap_err().server(), Some(&CqlError::invalid("no such table")));
    }
    known.lock().unwrap().clear();
    session.execute(&a, &[], &options).await.unwrap();
}
