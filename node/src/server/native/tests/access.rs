//! Roles and permissions over connections.
//!
//! `access.txt` contains statements of several users with the expected responses. Unless a comment says otherwise, the
//! responses are those of Apache Cassandra 5.0.9 with `PasswordAuthenticator` and `CassandraAuthorizer`.

use std::collections::BTreeMap;
use std::path::Path;

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::{Response, ResponseFrame, Rows};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::value::Value;
use starling_settings::{Authenticator, Authorizer, Secret, Settings};

use super::fixture::{Client, TestNode, query, serve};

fn config_with_logins() -> NodeConfig {
    let authenticator = Some(Authenticator::Password);
    let auth_superuser_password = Some(Secret("cassandra".into()));
    Settings { authenticator, auth_superuser_password, password_length_warn_threshold: 0, ..Settings::default() }.into()
}

fn error_line(error: &CqlError) -> String {
    format!("{:04x} {error}", error.code())
}

/// Formats a response as lines of text.
fn lines(frame: &ResponseFrame) -> Vec<String> {
    let warnings = frame.warnings.iter().map(|warning| format!("warning: {warning}"));
    let answer = match &frame.response {
        Response::Error(error) => vec![error_line(error)],
        Response::Rows(rows) => table(rows),
        _ if frame.warnings.is_empty() => vec!["ok".to_owned()],
        _ => Vec::new(),
    };
    warnings.chain(answer).collect()
}

fn table(rows: &Rows) -> Vec<String> {
    let columns = rows.metadata.columns.as_ref().expect("columns");
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let row = |cells: &Vec<Option<bytes::Bytes>>| {
        let shown = cells.iter().zip(columns).map(|(cell, column)| {
            let value = Value::decode(&column.cql_type, cell.as_deref()).expect("a value");
            value.to_json(1 << 20).expect("short").replace('"', "")
        });
        shown.collect::<Vec<_>>().join(" | ")
    };
    std::iter::once(names.join(" | ")).chain(rows.rows.iter().map(row)).collect()
}

/// One client per user. The pseudo-user `login` logs in explicitly with `user/password`. Every other user logs in at
/// its first statement, with its name as the password.
struct Users<'a> {
    served: &'a TestNode,
    clients: BTreeMap<String, Client>,
}

impl Users<'_> {
    async fn run(&mut self, user: &str, statement: &str) -> Vec<String> {
        if user == "login" {
            let (user, password) = statement.split_once('/').expect("user/password");
            return match self.served.log_in(user, password).await {
                Ok(client) => {
                    self.clients.insert(user.to_owned(), client);
                    vec!["ok".to_owned()]
                }
                Err(error) => vec![error_line(&error)],
            };
        }
        if !self.clients.contains_key(user) {
            match self.served.log_in(user, user).await {
                Ok(client) => _ = self.clients.insert(user.to_owned(), client),
                Err(error) => return vec![error_line(&error)],
            }
        }
        let client = self.clients.get_mut(user).expect("logged in");
        client.send(&query(statement)).await;
        lines(&client.frame().await.1)
    }
}

/// With `AllowAllAuthorizer`, a user that has logged in may do everything except change roles and see other users'
/// password hashes.
#[tokio::test]
async fn without_an_authorizer_users_need_no_permissions() {
    let mut config = config_with_logins();
    config.settings.authorizer = Some(Authorizer::AllowAll);
    let served = serve(config).await;
    let mut superuser = served.log_in("cassandra", "cassandra").await.expect("the first superuser");
    superuser.query("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true").await;
    let mut ann = served.log_in("ann", "ann").await.expect("her password");
    ann.query("CREATE TABLE ks.own (k int PRIMARY KEY)").await;
    ann.query("INSERT INTO ks.own (k) VALUES (1)").await;
    ann.query("DROP TABLE ks.t").await;
    assert!(matches!(ann.ask(&query("CREATE ROLE bob")).await, Response::Error(CqlError::Unauthorized(_))));
    let Response::Rows(hashes) = ann.query("SELECT salted_hash FROM system_auth.roles").await else {
        panic!("no rows")
    };
    assert!(hashes.rows.iter().all(|row| row[0].is_none()), "{hashes:?}");
}

#[tokio::test]
async fn statements_are_answered_as_by_cassandra() {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").expect("set by cargo");
    let path = Path::new(&package).join("src/server/native/tests/access.txt");
    let expected = std::fs::read_to_string(&path).expect("readable");
    let served = serve(config_with_logins()).await;
    let mut users = Users { served: &served, clients: BTreeMap::new() };
    let mut actual = String::new();
    for line in expected.lines().filter(|line| !line.starts_with("    ")) {
        actual += &format!("{line}\n");
        if let Some((user, statement)) = line.split_once(": ").filter(|_| !line.starts_with('#')) {
            users.run(user, statement).await.iter().for_each(|line| actual += &format!("    {line}\n"));
        }
    }
    if std::env::var_os("STARLING_BLESS").is_some() {
        std::fs::write(&path, &actual).expect("writable");
    }
    for (line, (actual, expected)) in actual.lines().zip(expected.lines()).enumerate() {
        assert_eq!(actual, expected, "line {}", line + 1);
    }
    assert_eq!(actual.lines().count(), expected.lines().count());
}
