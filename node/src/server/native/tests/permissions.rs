//! Tests every statement against every permission. Each permission is granted alone, and the statement must be refused
//! unless that permission is the one it needs. Each statement is also run as a prepared statement and inside a batch,
//! and again after the permission is revoked.

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::request::{Batch, BatchKind, BatchQuery, BatchStatement, QueryParameters, Request};
use starling_ring::ConsistencyLevel;
use starling_settings::{Authenticator, Secret, Settings};

use super::fixture::{Client, TestNode, query, serve};

const PERMISSIONS: [&str; 11] = [
    "ALL",
    "CREATE",
    "ALTER",
    "DROP",
    "SELECT",
    "MODIFY",
    "AUTHORIZE",
    "DESCRIBE",
    "EXECUTE",
    "UNMASK",
    "SELECT_MASKED",
];
/// Each resource, with the parent resources that contain it.
const RESOURCES: [(&str, &[&str]); 12] = [
    ("ALL KEYSPACES", &[]),
    ("KEYSPACE ks", &["ALL KEYSPACES"]),
    ("ALL TABLES IN KEYSPACE ks", &["KEYSPACE ks", "ALL KEYSPACES"]),
    ("TABLE ks.t", &["ALL TABLES IN KEYSPACE ks", "KEYSPACE ks", "ALL KEYSPACES"]),
    ("KEYSPACE other", &["ALL KEYSPACES"]),
    ("TABLE other.t", &["KEYSPACE other", "ALL KEYSPACES"]),
    ("KEYSPACE system_views", &[]),
    ("ALL ROLES", &[]),
    ("ROLE someone", &["ALL ROLES"]),
    ("ROLE another", &["ALL ROLES"]),
    ("ALL FUNCTIONS", &[]),
    ("ALL MBEANS", &[]),
];

struct Case {
    statement: &'static str,
    /// The permissions that the statement needs, with their resources. Only a grant of ALL can cover more than one
    /// permission.
    needs: &'static [(&'static str, &'static str)],
    /// Statements that a superuser runs to undo the statement's effects.
    undo: &'static [&'static str],
}

const fn case(statement: &'static str, needs: &'static [(&'static str, &'static str)]) -> Case {
    Case { statement, needs, undo: &[] }
}

const NOBODY: &[(&str, &str)] = &[("never granted", "")];
const DROP_NEW_TABLE: &[&str] = &["DROP TABLE IF EXISTS ks.new"];
const TABLE: &str = "CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, v blob)";

const CASES: &[Case] = &[
    case("SELECT * FROM ks.t", &[("SELECT", "TABLE ks.t")]),
    case("SELECT count(*) FROM ks.t WHERE k = 1", &[("SELECT", "TABLE ks.t")]),
    case("SELECT writetime(v) FROM ks.t WHERE token(k) > 0 LIMIT 1", &[("SELECT", "TABLE ks.t")]),
    case("SELECT toJson(v), blobAsText(v), token(k) FROM ks.t", &[("SELECT", "TABLE ks.t")]),
    case("SELECT max(k), CAST(sum(k) AS text) FROM ks.t", &[("SELECT", "TABLE ks.t")]),
    case("SELECT * FROM other.t", &[("SELECT", "TABLE other.t")]),
    case("SELECT * FROM system.local", &[]),
    case("SELECT * FROM system_schema.tables", &[]),
    case("SELECT * FROM system_views.settings", &[("SELECT", "KEYSPACE system_views")]),
    case("SELECT * FROM system_auth.roles", NOBODY),
    case("SELECT * FROM system_auth.role_permissions", NOBODY),
    case("INSERT INTO ks.t (k, v) VALUES (1, 0x01)", &[("MODIFY", "TABLE ks.t")]),
    case("UPDATE ks.t SET v = 0x02 WHERE k = 1", &[("MODIFY", "TABLE ks.t")]),
    case("DELETE FROM ks.t WHERE k = 1", &[("MODIFY", "TABLE ks.t")]),
    case("INSERT INTO ks.t JSON '{\"k\": 1}'", &[("MODIFY", "TABLE ks.t")]),
    case(
        "BEGIN UNLOGGED BATCH INSERT INTO ks.t (k) VALUES (1); INSERT INTO other.t (k) VALUES (1); APPLY BATCH",
        &[("MODIFY", "TABLE ks.t"), ("MODIFY", "TABLE other.t")],
    ),
    case("TRUNCATE ks.t", &[("MODIFY", "TABLE ks.t")]),
    Case {
        statement: "CREATE KEYSPACE new WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        needs: &[("CREATE", "ALL KEYSPACES")],
        undo: &["DROP KEYSPACE new"],
    },
    case("ALTER KEYSPACE ks WITH durable_writes = true", &[("ALTER", "KEYSPACE ks")]),
    Case {
        statement: "DROP KEYSPACE other",
        needs: &[("DROP", "KEYSPACE other")],
        undo: &[
            "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE other.t (k int PRIMARY KEY, w int)",
        ],
    },
    Case {
        statement: "CREATE TABLE ks.new (k int PRIMARY KEY)",
        needs: &[("CREATE", "ALL TABLES IN KEYSPACE ks")],
        undo: DROP_NEW_TABLE,
    },
    case("ALTER TABLE ks.t WITH comment = 'x'", &[("ALTER", "TABLE ks.t")]),
    case("ALTER TABLE ks.t ALTER v MASKED WITH DEFAULT", &[("ALTER", "TABLE ks.t")]),
    Case { statement: "DROP TABLE ks.t", needs: &[("DROP", "TABLE ks.t")], undo: &[TABLE] },
    Case {
        statement: "CREATE ROLE new WITH PASSWORD = 'x'",
        needs: &[("CREATE", "ALL ROLES")],
        undo: &["DROP ROLE new"],
    },
    case("CREATE ROLE new WITH SUPERUSER = true", NOBODY),
    case("ALTER ROLE someone WITH PASSWORD = 'x'", &[("ALTER", "ROLE someone")]),
    case("ALTER ROLE cassandra WITH PASSWORD = 'x'", NOBODY),
    case("ALTER ROLE someone WITH SUPERUSER = true", NOBODY),
    case("ALTER ROLE tester WITH SUPERUSER = true", NOBODY),
    Case { statement: "DROP ROLE someone", needs: &[("DROP", "ROLE someone")], undo: &["CREATE ROLE someone"] },
    case("GRANT cassandra TO tester", NOBODY),
    case("GRANT SELECT ON TABLE ks.t TO someone", &[("AUTHORIZE", "TABLE ks.t"), ("SELECT", "TABLE ks.t")]),
    case("REVOKE SELECT ON TABLE ks.t FROM someone", &[("AUTHORIZE", "TABLE ks.t"), ("SELECT", "TABLE ks.t")]),
];

/// Whether one grant covers all that a statement needs.
fn covers((permission, resource): (&str, &str), needs: &[(&str, &str)]) -> bool {
    needs.iter().all(|(needed, on)| {
        let parents = RESOURCES.iter().find(|(name, _)| name == on).map_or(&[][..], |(_, parents)| parents);
        (permission == "ALL" || permission == *needed) && (resource == *on || parents.contains(&resource))
    })
}

struct Tester {
    client: Client,
    prepared: Option<Vec<u8>>,
}

fn parameters() -> QueryParameters<'static> {
    QueryParameters::new(ConsistencyLevel::One)
}

impl Tester {
    /// Returns whether the statement is allowed, and asserts that all ways of sending it agree. `superuser` undoes the
    /// statement's effects and repeats the `grant`, which may have been dropped together with its resource.
    async fn runs(&mut self, case: &Case, superuser: &mut Client, grant: Option<&str>) -> bool {
        let mut answers = vec![self.client.ask(&query(case.statement)).await];
        undo_effects(superuser, case, &answers, grant).await;
        if let Some(id) = &self.prepared {
            let execute = Request::Execute { id, result_metadata_id: &[], parameters: parameters() };
            answers.push(self.client.ask(&execute).await);
            undo_effects(superuser, case, &answers[1..], grant).await;
        }
        if ["INSERT", "UPDATE", "DELETE"].contains(&case.statement.split(' ').next().expect("a word")) {
            let statements = vec![BatchStatement { query: BatchQuery::Text(case.statement), values: Vec::new() }];
            let batch = Batch {
                kind: BatchKind::Unlogged,
                statements,
                consistency: ConsistencyLevel::One,
                serial_consistency: None,
                timestamp_us: None,
                keyspace: None,
                now_s: None,
            };
            answers.push(self.client.ask(&Request::Batch(batch)).await);
        }
        let is_allowed = |answer: &Response| match answer {
            Response::Error(CqlError::Unauthorized(_)) => false,
            Response::Error(error) => panic!("{}: {error}", case.statement),
            _ => true,
        };
        let allowed: Vec<bool> = answers.iter().map(is_allowed).collect();
        assert!(allowed.iter().all(|one| *one == allowed[0]), "{}: {answers:?}", case.statement);
        allowed[0]
    }
}

async fn undo_effects(superuser: &mut Client, case: &Case, answers: &[Response], grant: Option<&str>) {
    if !case.undo.is_empty() && !matches!(answers, [Response::Error(_), ..]) {
        for statement in case.undo.iter().copied().chain(grant) {
            superuser.query(statement).await;
        }
    }
}

/// Starts a node that requires logins, and returns it with a superuser's connection.
async fn serve_with_logins() -> (TestNode, Client) {
    let authenticator = Some(Authenticator::Password);
    let auth_superuser_password = Some(Secret("cassandra".into()));
    let settings = Settings { authenticator, auth_superuser_password, ..Settings::default() };
    let served = serve(NodeConfig::from(settings)).await;
    let superuser = served.log_in("cassandra", "cassandra").await.expect("the first superuser");
    (served, superuser)
}

#[tokio::test]
async fn each_statement_needs_its_permission() {
    let (served, mut superuser) = serve_with_logins().await;
    for statement in
        ["CREATE ROLE someone", "CREATE ROLE another", "CREATE ROLE tester WITH PASSWORD = 'x' AND LOGIN = true"]
    {
        superuser.query(statement).await;
    }
    let mut tester =
        Tester { client: served.log_in("tester", "x").await.expect("the password is right"), prepared: None };
    let (mut tried, mut allowed) = (0, 0);
    for case in CASES {
        let prepare = Request::Prepare { query: case.statement, keyspace: None };
        tester.prepared = match tester.client.ask(&prepare).await {
            Response::Prepared(prepared) => Some(prepared.id.to_vec()),
            other => panic!("{}: {other:?}", case.statement),
        };
        assert_eq!(
            tester.runs(case, &mut superuser, None).await,
            case.needs.is_empty(),
            "{} without any permission",
            case.statement
        );
        for (resource, _) in RESOURCES {
            for permission in PERMISSIONS {
                let grant = format!("GRANT {permission} ON {resource} TO tester");
                // Not every permission can be granted on everything.
                if matches!(superuser.ask(&query(&grant)).await, Response::Error(_)) {
                    continue;
                }
                let expected = covers((permission, resource), case.needs);
                let is_allowed = tester.runs(case, &mut superuser, Some(&grant)).await;
                assert_eq!(is_allowed, expected, "{} after {grant}", case.statement);
                let revoke = format!("REVOKE {permission} ON {resource} FROM tester");
                superuser.query(&revoke).await;
                if expected && !case.needs.is_empty() {
                    assert!(!tester.runs(case, &mut superuser, None).await, "{} after {revoke}", case.statement);
                    allowed += 1;
                }
                tried += 1;
            }
        }
    }
    assert!(tried > 40 * CASES.len() && allowed > 2 * CASES.len(), "{tried} tried, {allowed} allowed");
}

/// A paging state does not let a client fetch further pages of a table that it may not read.
#[tokio::test]
async fn later_pages_need_the_permission_too() {
    let (served, mut superuser) = serve_with_logins().await;
    superuser.query("CREATE ROLE tester WITH PASSWORD = 'x' AND LOGIN = true").await;
    for key in 0..3 {
        superuser.query(&format!("INSERT INTO ks.t (k, v) VALUES ({key}, 0x01)")).await;
    }
    let mut tester = served.log_in("tester", "x").await.expect("the password is right");
    for text in
        ["SELECT * FROM ks.t", "SELECT k FROM ks.t WHERE k IN (0, 1, 2)", "SELECT k, count(*) FROM ks.t GROUP BY k"]
    {
        let page = |state| {
            let parameters = QueryParameters { page_size: Some(1), paging_state: state, ..parameters() };
            Request::Query { query: text, parameters }
        };
        let Response::Rows(first) = superuser.ask(&page(None)).await else { panic!("{text} has rows") };
        let state = first.metadata.paging_state.expect("there are three rows");
        let next = page(Some(&state));
        assert!(matches!(tester.ask(&next).await, Response::Error(CqlError::Unauthorized(_))), "{text}");
        superuser.query("GRANT SELECT ON TABLE ks.t TO tester").await;
        assert!(matches!(tester.ask(&next).await, Response::Rows(_)), "{text}");
        superuser.query("REVOKE SELECT ON TABLE ks.t FROM tester").await;
        assert!(matches!(tester.ask(&next).await, Response::Error(CqlError::Unauthorized(_))), "{text}");
    }
}
