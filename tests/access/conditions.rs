//! Conditional writes return data, so they need the permissions of a read, and they obey masks.

use starling_driver::{Batch, BatchKind, CqlError, Credentials, DriverError, QueryOptions, Session, SessionOptions};

use super::{PASSWORD, node_with_logins};
use crate::harness::{Cluster, HANG_GUARD};

async fn log_in(host: &str, role: &str, password: &str) -> Session {
    let credentials = Some(Credentials::new(role, password));
    let options =
        SessionOptions { credentials, connect_timeout_ms: HANG_GUARD.as_millis() as u64, ..Default::default() };
    Session::connect([host], options).await.unwrap()
}

async fn run(session: &Session, statement: &str) {
    session
        .query(statement, &[], &QueryOptions::default())
        .await
        .unwrap_or_else(|error| panic!("{statement}: {error}"));
}

/// Sends a statement as text, prepared, in a BATCH statement and in a BATCH message. Each answer must contain `expected` in
/// its last value or in its refusal.
async fn check(session: &Session, statement: &str, expected: &str) {
    let options = QueryOptions::default();
    // The last statement has no masked result of its own, which must not unmask the result of the batch.
    let other = "UPDATE app.people SET age = 0 WHERE id = 1";
    let mut message = Batch::new(BatchKind::Logged);
    message.push(statement).push(other);
    let answers = [
        session.query(statement, &[], &options).await,
        session.execute(&session.prepare(statement).await.unwrap(), &[], &options).await,
        session.query(&format!("BEGIN BATCH {statement}; {other} APPLY BATCH"), &[], &options).await,
        session.batch(&message, &options).await,
    ];
    for (way, answer) in answers.into_iter().enumerate() {
        let shown = match answer {
            Ok(result) => result.rows()[0].values().last().unwrap().to_literal(),
            Err(DriverError::Server(CqlError::Unauthorized(message))) => message,
            Err(error) => panic!("{statement}: {error}"),
        };
        assert!(shown.contains(expected), "{statement}, sent in way {way}: {shown}");
    }
}

#[tokio::test]
async fn conditions_need_select_and_show_masked_values() {
    let mut cluster = Cluster::new("conditions");
    let host = cluster.add_prepared(node_with_logins(&cluster)).address.to_string();
    let superuser = log_in(&host, "cassandra", PASSWORD).await;
    for statement in [
        "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE app.people (id int PRIMARY KEY, age int, name text MASKED WITH mask_inner(1, 1))",
        "INSERT INTO app.people (id, age, name) VALUES (1, 36, 'Alice')",
        "CREATE ROLE clerk WITH PASSWORD = 'of the clerk' AND LOGIN = true",
    ] {
        run(&superuser, statement).await;
    }
    let clerk = log_in(&host, "clerk", "of the clerk").await;
    let insert = "INSERT INTO app.people (id) VALUES (1) IF NOT EXISTS";
    let guess = "DELETE FROM app.people WHERE id = 1 IF name > 'B'";
    for (change, of_insert, of_guess) in [
        ("GRANT SELECT ON app.people TO clerk", "no MODIFY permission", "no MODIFY permission"),
        ("GRANT MODIFY ON app.people TO clerk", "'A***e'", "cannot query masked columns [name]"),
        ("GRANT SELECT_MASKED ON app.people TO clerk", "'A***e'", "'A***e'"),
        ("GRANT UNMASK ON app.people TO clerk", "'Alice'", "'Alice'"),
        ("REVOKE SELECT ON app.people FROM clerk", "no SELECT permission", "no SELECT permission"),
    ] {
        run(&superuser, change).await;
        check(&clerk, insert, of_insert).await;
        check(&clerk, guess, of_guess).await;
    }
}

#[tokio::test]
async fn transactions_need_permissions_and_obey_masks() {
    let mut cluster = Cluster::new("transaction-masks");
    let host = cluster.add_prepared(node_with_logins(&cluster)).address.to_string();
    let superuser = log_in(&host, "cassandra", PASSWORD).await;
    for statement in [
        "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE app.people (id int PRIMARY KEY, note text, name text MASKED WITH mask_inner(1, 1) CHECK LENGTH() < 9) WITH transactional_mode = 'full'",
        "INSERT INTO app.people (id, name) VALUES (1, 'Alice')",
        "CREATE ROLE clerk WITH PASSWORD = 'of the clerk' AND LOGIN = true",
    ] {
        run(&superuser, statement).await;
    }
    let clerk = log_in(&host, "clerk", "of the clerk").await;
    let (show, test, copy) = (
        "SELECT a.name;",
        "SELECT a.id; IF a.name = 'Bob' THEN DELETE FROM app.people WHERE id = 2; END IF",
        "SELECT a.id; UPDATE app.people SET note = a.name WHERE id = 2;",
    );
    for (granted, rest, expected) in [
        ("ALTER", show, "no SELECT permission"),
        ("SELECT", show, "'A***e'"),
        ("SELECT", "SELECT name FROM app.people WHERE id = 1;", "'A***e'"),
        ("SELECT", test, "no MODIFY permission"),
        ("MODIFY", test, "SELECT_MASKED"),
        ("MODIFY", "SELECT a.id; UPDATE app.people SET name += 'a' WHERE id = 1;", "SELECT_MASKED"),
        ("SELECT_MASKED", test, "1"),
        ("SELECT_MASKED", copy, "needs the UNMASK permission"),
        ("UNMASK", copy, "1"),
        ("UNMASK", show, "'Alice'"),
    ] {
        run(&superuser, &format!("GRANT {granted} ON app.people TO clerk")).await;
        let statement =
            format!("BEGIN TRANSACTION LET a = (SELECT * FROM app.people WHERE id = 1); {rest} COMMIT TRANSACTION");
        let shown = match clerk.query(&statement, &[], &QueryOptions::default()).await {
            Ok(result) => result.rows()[0].values()[0].to_literal(),
            Err(DriverError::Server(CqlError::Unauthorized(message))) => message,
            Err(error) => panic!("{statement}: {error}"),
        };
        assert!(shown.contains(expected), "{statement}: {shown}");
    }
}
