//! Request ids: which requests carry one, and how those requests are retried.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;

use bytes::Bytes;
use starling_cql_lite::protocol::error::WriteType;
use starling_driver::ConsistencyLevel::{LocalSerial, Serial};
use starling_driver::{
    Batch, BatchKind, CqlError, CqlType, DriverError, RequestId, Session, TransactionOutcome, Value,
};

use crate::stub::{Action, Received, Stub, column};
use crate::{TOKENS, connect, default, owner};

const INSERT: &str = "INSERT INTO t (k) VALUES (1) IF NOT EXISTS";
const INCREMENT: &str = "UPDATE t SET c = c + ? WHERE k = ?";
const APPEND: &str = "UPDATE t SET l = l + ? WHERE k = ?";
const ALL_NODES: &[usize] = &[0, 1, 2];

/// Starts three servers, of which `id_takers` support request ids. Whichever server gets the next statement reacts with
/// the next of `actions`, and with `then` once they are used up.
async fn start(id_takers: &[usize], actions: Vec<Action>, then: fn() -> Action) -> (Stub, Session) {
    let actions = Mutex::new(VecDeque::from(actions));
    let stub = Stub::start_telling(TOKENS, &[1, 1, 1], move |_, text| {
        let operand = match text.strip_prefix("PREPARE ") {
            Some(INCREMENT) => CqlType::Counter,
            Some(_) => CqlType::List(Box::new(CqlType::Int)),
            None => return actions.lock().unwrap().pop_front().unwrap_or_else(then),
        };
        Action::Prepared(b"id".to_vec(), vec![column("c", operand), column("k", CqlType::Int)], vec![1])
    });
    let stub = stub.await;
    stub.take_request_ids(id_takers);
    let session = connect(&stub).await;
    (stub, session)
}

fn applied() -> Action {
    Action::Rows(vec![column("[applied]", CqlType::Boolean)], vec![vec![true.into()]], None)
}

fn timeout() -> Action {
    Action::Error(CqlError::write_timeout(Serial, 1, 2, WriteType::Cas))
}

fn unavailable() -> Action {
    Action::Error(CqlError::unavailable(Serial, 2, 1))
}

fn overloaded() -> Action {
    Action::Error(CqlError::Overloaded("busy".to_owned()))
}

fn unprepared() -> Action {
    Action::Error(CqlError::Unprepared { message: "unknown".to_owned(), id: Bytes::from_static(b"id") })
}

fn ids(received: &[Received]) -> BTreeSet<Option<u128>> {
    received.iter().map(|request| request.request_id).collect()
}

#[track_caller]
fn assert_attempts_share_an_id(received: &[Received], attempts: usize) {
    assert_eq!(received.len(), attempts, "{received:?}");
    assert!(received[0].request_id.is_some() && ids(received).len() == 1, "{received:?}");
}

#[tokio::test]
async fn each_conditional_write_and_counter_update_gets_a_new_id() {
    let (stub, session) = start(ALL_NODES, vec![], applied).await;
    let increment = session.prepare(INCREMENT).await.unwrap();
    let values = [Value::Counter(1), Value::Int(1)];
    let options = default().serial_consistency(LocalSerial);
    session.query(INSERT, &[], &options).await.unwrap();
    session.query("UPDATE t SET c = c + 1 WHERE k = 1", &[], &options).await.unwrap();
    session.query(INCREMENT, &values, &options).await.unwrap();
    session.execute(&increment, &values, &options).await.unwrap();
    let mut conditional = Batch::new(BatchKind::Logged);
    session.batch(conditional.push("DELETE FROM t WHERE k = 1").push(INSERT), &options).await.unwrap();
    session.batch(Batch::new(BatchKind::Counter).push_prepared(&increment, &values), &options).await.unwrap();
    let received = stub.take_received();
    assert!(ids(&received).len() == 6 && !ids(&received).contains(&None), "{received:?}");
    assert!(received.iter().all(|request| request.serial_consistency == Some(LocalSerial)), "{received:?}");
}

#[tokio::test]
async fn a_list_append_has_no_id_and_is_not_retried() {
    let (stub, session) = start(ALL_NODES, vec![timeout()], || Action::Close).await;
    let values = [Value::List(vec![1.into()]), Value::Int(1)];
    let error = session.query(APPEND, &values, &default()).await.unwrap_err();
    assert!(matches!(error.server(), Some(CqlError::WriteTimeout { .. })), "{error}");
    let mut batch = Batch::new(BatchKind::Logged);
    let error = session.batch(batch.push("UPDATE t SET l = l + [1] WHERE k = 1"), &default()).await.unwrap_err();
    assert!(matches!(error, DriverError::OutcomeUnknown { .. }), "{error}");
    let received = stub.take_received();
    assert_eq!((received.len(), ids(&received)), (2, [None].into()));
}

#[tokio::test]
async fn a_request_is_retried_with_its_id_until_the_outcome_is_known() {
    let failures = vec![timeout(), Action::Close, overloaded(), unavailable(), Action::Silence, unavailable()];
    let (stub, session) = start(ALL_NODES, failures, applied).await;
    assert!(session.query(INSERT, &[], &default()).await.unwrap().was_applied().unwrap());
    let received = stub.take_received();
    assert_attempts_share_an_id(&received, 7);
    assert_eq!(received[..3].iter().map(|request| request.node).collect::<BTreeSet<_>>().len(), 3);
}

#[tokio::test]
async fn the_id_survives_preparing_again_and_sending_as_text() {
    let failures = vec![timeout(), unprepared(), unprepared(), unprepared(), unprepared()];
    let (stub, session) = start(ALL_NODES, failures, || Action::Void).await;
    session.query(INCREMENT, &[1_i64.into(), 1.into()], &default()).await.unwrap();
    let received = stub.take_received();
    assert_attempts_share_an_id(&received, 6);
    assert_eq!(received[5].text, format!("QUERY {INCREMENT}"));
    assert_eq!(received[0].node, owner(1));
}

#[tokio::test]
async fn unavailable_is_reported_after_each_node_was_asked_once() {
    let (stub, session) = start(ALL_NODES, vec![], unavailable).await;
    let error = session.query(INSERT, &[], &default()).await.unwrap_err();
    assert!(matches!(error.server(), Some(CqlError::Unavailable { .. })), "{error}");
    assert_attempts_share_an_id(&stub.take_received(), 3);
}

#[tokio::test]
async fn overload_is_waited_out() {
    let (stub, session) = start(ALL_NODES, (0..7).map(|_| overloaded()).collect(), applied).await;
    session.query(INSERT, &[], &default()).await.unwrap();
    assert_attempts_share_an_id(&stub.take_received(), 8);
}

#[tokio::test]
async fn unavailable_after_an_unknown_outcome_is_reported_as_unknown_at_the_deadline() {
    let (stub, session) = start(ALL_NODES, vec![timeout()], unavailable).await;
    let error = session.query(INSERT, &[], &default().timeout_ms(3_000)).await.unwrap_err();
    assert!(matches!(error, DriverError::OutcomeUnknown { .. }), "{error}");
    assert!(error.to_string().contains("Cannot achieve consistency level"), "{error}");
    let attempts = stub.take_received().len();
    assert!((4..=45).contains(&attempts), "{attempts} attempts");
}

#[tokio::test]
async fn a_refusal_is_final_but_does_not_hide_an_unknown_outcome() {
    let invalid = || Action::Error(CqlError::invalid("no such table"));
    let (stub, session) = start(ALL_NODES, vec![invalid(), Action::Close], invalid).await;
    let values = [1_i64.into(), 1.into()];
    let error = session.query(INCREMENT, &values, &default()).await.unwrap_err();
    assert!(matches!(error.server(), Some(CqlError::Invalid(_))), "{error}");
    assert_attempts_share_an_id(&stub.take_received(), 1);
    let error = session.query(INCREMENT, &values, &default()).await.unwrap_err();
    assert!(matches!(&error, DriverError::OutcomeUnknown { reason, .. } if reason.contains("no such")), "{error}");
    assert_attempts_share_an_id(&stub.take_received(), 2);
}

#[tokio::test]
async fn nothing_is_retried_without_ids() {
    for id_takers in [&[], ALL_NODES] {
        let (stub, session) = start(id_takers, vec![timeout()], applied).await;
        let session = if id_takers.is_empty() { session } else { session.without_request_ids() };
        let error = session.query(INSERT, &[], &default()).await.unwrap_err();
        assert!(matches!(error.server(), Some(CqlError::WriteTimeout { .. })), "{error}");
        let received = stub.take_received();
        assert_eq!((received.len(), ids(&received)), (1, [None].into()));
    }
}

#[tokio::test]
async fn a_retry_never_goes_to_a_node_that_ignores_ids() {
    let (stub, session) = start(&[owner(1)], vec![timeout(), timeout()], || Action::Void).await;
    session.query(INCREMENT, &[1_i64.into(), 1.into()], &default()).await.unwrap();
    let received = stub.take_received();
    assert_attempts_share_an_id(&received, 3);
    assert!(received.iter().all(|request| request.node == owner(1)), "{received:?}");
}

#[tokio::test]
async fn an_id_can_be_set_by_hand() {
    let (stub, session) = start(ALL_NODES, vec![timeout()], applied).await;
    let id = RequestId(7);
    session.with_request_id(id).query(INSERT, &[], &default()).await.unwrap();
    session.with_request_id(id).query(INCREMENT, &[1_i64.into(), 1.into()], &default()).await.unwrap();
    session.with_request_id(id).batch(Batch::new(BatchKind::Logged).push(INSERT), &default()).await.unwrap();
    let received = stub.take_received();
    assert_eq!((received.len(), ids(&received)), (4, [Some(7)].into()));

    let plain = session.with_request_id(id).query("INSERT INTO t (k) VALUES (1)", &[], &default()).await.unwrap_err();
    assert!(matches!(plain.server(), Some(CqlError::Invalid(_))), "{plain}");
    assert!(stub.take_received().is_empty());
}

#[tokio::test]
async fn an_id_set_by_hand_is_never_ignored() {
    let (stub, session) = start(&[], vec![], applied).await;
    let error = session.with_request_id(RequestId::random()).query(INSERT, &[], &default()).await.unwrap_err();
    assert!(matches!(error, DriverError::NoHostAvailable { .. }), "{error}");
    assert!(error.to_string().contains("does not support request ids"), "{error}");
    assert!(stub.take_received().is_empty());
}

#[tokio::test]
async fn was_applied_reads_the_result_of_a_conditional_write() {
    let columns = vec![column("[applied]", CqlType::Boolean), column("v", CqlType::Int)];
    let refused = Action::Rows(columns, vec![vec![false.into(), 3.into()]], None);
    let (_stub, session) = start(ALL_NODES, vec![refused], || Action::Void).await;
    let result = session.query(INSERT, &[], &default()).await.unwrap();
    assert!(!result.was_applied().unwrap());
    assert_eq!(result.first().unwrap().get::<i32>("v").unwrap(), 3);
    let plain = session.query("INSERT INTO t (k) VALUES (1)", &[], &default()).await.unwrap();
    assert!(matches!(plain.was_applied(), Err(DriverError::Column(_))));
}

#[tokio::test]
async fn a_transaction_is_never_taken_as_applied_unless_the_server_says_so() {
    let transaction = "begin /* all */ transaction DELETE FROM t WHERE k = 1; COMMIT TRANSACTION";
    let refusal = Action::Error(CqlError::invalid("no such table"));
    let (stub, session) = start(ALL_NODES, vec![Action::Void, refusal], timeout).await;
    let run = async |cql: &str| session.cql(cql, ()).options(default().timeout_ms(1_000)).transaction().await;
    assert!(matches!(run(transaction).await, Ok(TransactionOutcome::Unreported(_))));
    assert!(matches!(run(transaction).await, Err(DriverError::Server(CqlError::Invalid(_)))));
    assert_eq!(stub.take_received().len(), 2);
    for other in [INSERT, "BEGIN BATCH DELETE FROM t WHERE k = 1 APPLY BATCH", ""] {
        assert!(matches!(run(other).await, Err(DriverError::Server(CqlError::Invalid(_)))), "{other}");
    }
    assert!(stub.take_received().is_empty());
    assert!(matches!(run(transaction).await, Ok(TransactionOutcome::Unknown(_))));
}
