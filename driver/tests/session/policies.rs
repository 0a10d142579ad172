//! Retry policies, speculative execution, and the choice of the least busy node.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use starling_cql_lite::protocol::WriteType;
use starling_driver::{
    Batch, BatchKind, ConsistencyLevel, CqlError, DriverError, FailedAttempt, RetryDecision, Session, SessionBuilder,
    StandardRetries,
};

use crate::stub::{Action, Stub};
use crate::{TOKENS, default};

fn builder(stub: &Stub) -> SessionBuilder {
    Session::builder([stub.contact_point()]).defaults(default().timeout_ms(60_000))
}

fn overloaded() -> Action {
    Action::Error(CqlError::Overloaded("busy".to_owned()))
}

fn timed_out() -> Action {
    let (message, consistency) = (String::new(), ConsistencyLevel::One);
    let write_type = WriteType::Simple;
    Action::Error(CqlError::WriteTimeout {
        message,
        consistency,
        received: 0,
        block_for: 1,
        write_type,
        contentions: 0,
    })
}

/// Servers that give these answers to the first requests, whichever server gets them, and then succeed.
async fn answering(answers: &'static [fn() -> Action]) -> Stub {
    let count = AtomicUsize::new(0);
    Stub::start(TOKENS, move |_, _| {
        answers.get(count.fetch_add(1, Ordering::SeqCst)).map_or(Action::Void, |answer| answer())
    })
    .await
}

#[tokio::test]
async fn errors_are_retried_only_with_a_policy() {
    let stub = answering(&[overloaded, overloaded, overloaded]).await;
    assert!(builder(&stub).connect().await.unwrap().cql("INSERT", ()).run().await.is_err());
    let session = builder(&stub).retry_policy(StandardRetries).connect().await.unwrap();
    session.cql("INSERT", ()).run().await.unwrap();
    let metrics = session.metrics();
    assert_eq!((stub.count("QUERY"), metrics.requests, metrics.retries, metrics.errors), (4, 1, 2, 0));
    assert!(metrics.latency(0.5).is_some());
}

#[tokio::test]
async fn no_policy_repeats_a_write_that_may_have_been_made_unless_it_is_idempotent() {
    let stub = Stub::start(TOKENS, |_, _| timed_out()).await;
    let session = builder(&stub).retry_policy(|_: FailedAttempt<'_>| RetryDecision::SameNode).connect().await.unwrap();
    assert!(session.cql("INSERT", ()).run().await.unwrap_err().is_outcome_unknown());
    assert_eq!(stub.count("QUERY INSERT"), 1);
    assert!(session.cql("UPDATE", ()).idempotent().run().await.unwrap_err().is_outcome_unknown());
    assert!((0..3).any(|node| stub.asked(node).iter().filter(|text| *text == "QUERY UPDATE").count() == 11));
    assert_eq!(session.metrics().errors, 2);
}

#[tokio::test]
async fn only_starling_is_trusted_to_refuse_a_batch_before_it_writes() {
    let (message, consistency) = (String::new(), ConsistencyLevel::One);
    let refusal = CqlError::Unavailable { message, consistency, required: 1, alive: 0 };
    let mut batch = Batch::new(BatchKind::Unlogged);
    batch.push("UPDATE");
    let script = move |_: usize, _: &str| Action::Error(refusal.clone());
    let starling = Stub::start_telling(TOKENS, &[0, 0, 0], script.clone()).await;
    for (stub, is_starling) in [(starling, true), (Stub::start(TOKENS, script).await, false)] {
        let session = builder(&stub).retry_policy(StandardRetries).connect().await.unwrap();
        let errors = [
            session.batch(&batch, &default()).await.unwrap_err(),
            session.cql("UPDATE t SET l = l + [1] WHERE k IN (1, 2)", ()).run().await.unwrap_err(),
        ];
        assert!(errors.iter().all(|error| error.is_outcome_unknown() != is_starling), "{errors:?}");
        assert_eq!(session.metrics().retries, if is_starling { 2 } else { 0 });
    }
}

#[tokio::test]
async fn a_refusal_after_a_timeout_does_not_claim_that_nothing_was_written() {
    let stub = answering(&[timed_out, overloaded, overloaded]).await;
    let session = builder(&stub).retry_policy(StandardRetries).connect().await.unwrap();
    let error = session.cql("INSERT", ()).idempotent().run().await.unwrap_err();
    assert!(matches!(error, DriverError::OutcomeUnknown { .. }), "{error}");
}

#[tokio::test]
async fn a_slow_read_goes_to_further_nodes_and_a_write_does_not() {
    let speculating =
        async |stub: &Stub| builder(stub).speculative_execution(Duration::from_millis(5), 2).connect().await.unwrap();
    let stub = answering(&[|| Action::Silence, || Action::Silence]).await;
    let session = speculating(&stub).await;
    session.cql("SELECT", ()).run().await.unwrap();
    assert_eq!(session.metrics().speculative_executions, 2);

    let stub = answering(&[|| Action::Silence]).await;
    let session = speculating(&stub).await;
    assert!(session.cql("INSERT", ()).options(default().idempotent().timeout_ms(200)).run().await.is_err());
    assert_eq!(session.metrics().speculative_executions, 0);
}

#[tokio::test]
async fn a_node_with_unanswered_requests_is_avoided() {
    let stub = Stub::start(TOKENS, |_, text| if text == "QUERY slow" { Action::Silence } else { Action::Void }).await;
    let session = builder(&stub).connect().await.unwrap();
    let waiting = session.clone();
    tokio::spawn(async move { waiting.cql("slow", ()).run().await });
    while stub.count("QUERY slow") == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for _ in 0..12 {
        session.cql("quick", ()).run().await.unwrap();
    }
    let busy = (0..3).find(|node| stub.asked(*node).contains(&"QUERY slow".to_owned())).unwrap();
    assert_eq!((stub.asked(busy).len(), session.metrics().in_flight), (1, 1));
}
