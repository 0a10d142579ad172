//! An index needs the permission to alter its table, and a query by index reveals nothing that a mask hides.

use starling_driver::{CqlError, Credentials, DriverError, QueryOptions, Session, SessionOptions};

use crate::harness::{Cluster, HANG_GUARD};

const PASSWORD: &str = "of the superuser";

async fn log_in(host: &str, role: &str, password: &str) -> Session {
    let credentials = Some(Credentials::new(role, password));
    let options =
        SessionOptions { credentials, connect_timeout_ms: HANG_GUARD.as_millis() as u64, ..Default::default() };
    Session::connect([host], options).await.unwrap()
}

/// The first value of each row of a statement's result; `None` if the statement is not authorized.
async fn ask(session: &Session, statement: &str) -> Option<String> {
    match session.query(statement, &[], &QueryOptions::default()).await {
        Ok(result) => Some(result.rows().iter().map(|row| row.values()[0].to_literal()).collect()),
        Err(DriverError::Server(CqlError::Unauthorized(_))) => None,
        Err(error) => panic!("{statement}: {error}"),
    }
}

#[tokio::test]
async fn indexes_obey_permissions_and_masks() {
    let mut cluster = Cluster::new("indexes-access");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_AUTHENTICATOR", "PasswordAuthenticator");
    node.set_environment("STARLING_AUTH_SUPERUSER_PASSWORD", PASSWORD);
    let host = cluster.add_prepared(node).address.to_string();
    let superuser = log_in(&host, "cassandra", PASSWORD).await;
    for statement in [
        "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE app.people (id int PRIMARY KEY, age int, name text MASKED WITH mask_inner(1, 1), \
         face vector<float, 2> MASKED WITH mask_null(), notes text MASKED WITH mask_null())",
        "CREATE INDEX ON app.people (notes) USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}",
        "CREATE INDEX ON app.people (name)",
        "CREATE INDEX ON app.people (face) USING 'sai'",
        "INSERT INTO app.people (id, age, name, face, notes) VALUES (1, 36, 'Alice', [1, 2], 'likes tea')",
        "CREATE ROLE clerk WITH PASSWORD = 'of the clerk' AND LOGIN = true",
    ] {
        ask(&superuser, statement).await.unwrap();
    }
    let clerk = log_in(&host, "clerk", "of the clerk").await;
    let by_name = "SELECT name FROM app.people WHERE name = 'Alice'";
    let by_face = "SELECT name FROM app.people ORDER BY face ANN OF [1, 1] LIMIT 1";
    let by_word = "SELECT name FROM app.people WHERE notes : 'tea'";
    let by_rank = "SELECT name FROM app.people ORDER BY notes BM25 OF 'tea' LIMIT 1";
    let changes = ["CREATE INDEX by_age ON app.people (age)", "DROP INDEX app.people_name_idx"];
    for (permission, expected) in
        [("MODIFY", None), ("SELECT", None), ("SELECT_MASKED", Some("'A***e'")), ("UNMASK", Some("'Alice'"))]
    {
        ask(&superuser, &format!("GRANT {permission} ON app.people TO clerk")).await.unwrap();
        for query in [by_name, by_face, by_word, by_rank] {
            assert_eq!(ask(&clerk, query).await.as_deref(), expected, "{query}, with {permission}");
        }
    }
    for change in changes {
        assert_eq!(ask(&clerk, change).await, None, "{change}");
    }
    ask(&superuser, "GRANT ALTER ON app.people TO clerk").await.unwrap();
    for change in changes {
        assert!(ask(&clerk, change).await.is_some(), "{change}");
    }
}
