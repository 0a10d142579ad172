//! Advice to write another statement.

use super::{assert_says, between};
use crate::harness::{admin_ok, http, wait_until};
use crate::shell::Shell;

const USERS: &str =
    "CREATE TABLE users (id int PRIMARY KEY, email text); INSERT INTO users (id, email) VALUES (1, 'ada')";
const ADA: &str = r#"{"id": 1, "email": "ada"}"#;

#[test]
fn the_cql_that_is_advised_for_sql_does_the_same() {
    let shell = Shell::start("advice-sql", USERS);
    shell.ok(&between(&shell.error("CREATE DATABASE name"), "is a keyspace: ", "\n"));
    shell
        .ok(&format!("CREATE KEYSPACE shop {}", between(&shell.error("CREATE KEYSPACE shop"), "replicas: add ", "\n")));
    for keyspace in ["name", "shop"] {
        assert_eq!(shell.rows(&format!("CONSISTENCY QUORUM; USE {keyspace}; {USERS}; SELECT * FROM users")), [ADA]);
    }
    shell.ok(&format!("{} name", between(&shell.error("DROP DATABASE name"), "keyspace: write ", ".")));
    shell.error("USE name");

    let key = between(&shell.error("CREATE TABLE t (v text)"), "as in (", ",");
    let check = between(&shell.error("CREATE TABLE t (v varchar(20))"), "To limit it, add ", ".");
    let id = between(&shell.error("CREATE TABLE t (id int AUTO_INCREMENT)"), "and insert ", ";");
    let name = between(&shell.error("CREATE TABLE order (id int PRIMARY KEY)"), "as in ", ".");
    let insert = |length| format!("INSERT INTO {name} (id, v) VALUES ({id}, '{}');", "x".repeat(length));
    shell.ok(&format!("CREATE TABLE {name} ({key}, v text {check}); {}{}", insert(20), insert(20)));
    shell.error(&insert(21));
    assert_eq!(shell.rows(&format!("SELECT * FROM {name}")).len(), 2);
    for sql in "integer long string bool datetime numeric real bytea serial".split(' ') {
        let cql = between(&shell.error(&format!("ALTER TABLE {name} ADD a {sql}")), "In CQL, write ", ".");
        shell.ok(&format!("ALTER TABLE {name} ADD a_{sql} {}", cql.split(',').next().unwrap()));
    }

    shell.ok("CREATE TABLE t (a int PRIMARY KEY, b int)");
    let insert = between(&shell.error("INSERT INTO t VALUES (1, 2)"), "in CQL: ", ".");
    let batch = between(&shell.error("BEGIN;"), "reading, use ", ",")
        .replace("...", "UPDATE t SET b = 5 WHERE a = 1; DELETE FROM t WHERE a = 3;");
    for (sql, advice, cql, rows) in [
        ("INSERT INTO t VALUES (1, 2)", "name its columns", &insert[..], "1,2"),
        (
            "INSERT INTO t (a) VALUES (1), (3)",
            "Repeat it",
            "INSERT INTO t (a) VALUES (1); INSERT INTO t (a) VALUES (3)",
            "1,2 3,",
        ),
        ("START TRANSACTION", "BEGIN BATCH", &batch, "1,5"),
        (
            "ALTER TABLE t ADD c int UNIQUE",
            "INSERT it IF NOT EXISTS",
            "INSERT INTO t (a, b) VALUES (1, 6) IF NOT EXISTS",
            "1,5",
        ),
        ("UPDATE t SET b = 7", "whole primary key", "UPDATE t SET b = 7 WHERE a = 1", "1,7"),
        ("ALTER TABLE t ADD COLUMN c int", "Leave out the word", "ALTER TABLE t ADD c int", "1,7,"),
        ("ALTER TABLE t ADD d int DEFAULT 8", "in each INSERT", "INSERT INTO t (a, c) VALUES (1, 8)", "1,7,8"),
        ("DELETE b FROM t", "whole primary key.\n", "DELETE b FROM t WHERE a = 1", "1,,8"),
        ("DELETE FROM t", "TRUNCATE deletes all rows", "TRUNCATE t", ""),
    ] {
        assert_says(&shell.error(sql), advice);
        shell.ok(cql);
        assert_eq!(
            shell.ok("FORMAT csv; SELECT * FROM t").lines().skip(1).collect::<Vec<_>>().join(" "),
            rows,
            "{cql}"
        );
    }
    shell.ok("CREATE TABLE hits (k int PRIMARY KEY, n counter)");
    let verb = between(&shell.error("INSERT INTO hits (k, n) VALUES (1, 2)"), ", use ", " instead");
    assert_eq!(shell.rows(&format!("{verb} hits SET n = n + 2 WHERE k = 1; SELECT n FROM hits")), [r#"{"n": 2}"#]);
    assert_eq!(shell.rows("SELECT * FROM users"), [ADA]);
}

#[test]
fn advice_about_views_works() {
    let shell = Shell::start("advice-views", USERS);
    let create = between(&shell.error("CREATE VIEW v AS SELECT * FROM users"), "primary key: ", "\n");
    assert_eq!(shell.rows(&format!("{create} SELECT id, email FROM by_email WHERE email = 'ada'")), [ADA]);
    for (wrong, start, end, right) in [
        ("DROP TABLE by_email", "Please use ", " instead", "_ by_email"),
        ("DROP VIEW by_email", "Write ", " in place", "DROP _ by_email"),
    ] {
        shell.ok(&right.replacen('_', &between(&shell.error(wrong), start, end), 1));
        assert_eq!(shell.rows(&format!("{create} SELECT * FROM users")), [ADA]);
    }
    let alter = between(&shell.error("ALTER TABLE by_email WITH comment = 'new'"), "; use ", " instead");
    assert_says(&shell.ok(&format!("{alter} by_email WITH comment = 'new'; DESCRIBE by_email")), "comment = 'new'");
    assert_says(&shell.error("ALTER TABLE by_email ADD age int"), "alter the view's table");
    shell.ok("ALTER TABLE users ADD age int; SELECT age FROM by_email");
    assert_says(&shell.run(&format!("{alter} by_email WITH cdc = true")).stderr, "set it on the base table");
    shell.ok("ALTER TABLE users WITH cdc = true; SELECT * FROM users_changes");

    let insert = |table: &str| format!("INSERT INTO {table} (id, email) VALUES (2, 'bob')");
    shell.ok(&insert(&between(&shell.error(&insert("by_email")), "write to its base table ", "\n")));
    assert_eq!(shell.rows("SELECT * FROM by_email").len(), 2);
    assert_says(&shell.error("TRUNCATE by_email"), "must truncate base table");
    assert!(shell.rows("TRUNCATE users; SELECT * FROM by_email").is_empty());
}

#[test]
fn advice_about_streams_works() {
    let shell = Shell::start("advice-streams", &format!("{USERS}; CREATE TABLE \"Order\" LIKE users"));
    let is_captured = |table: &str| {
        shell.ok(&format!("INSERT INTO \"{table}\" (id, email) VALUES (2, 'bob')"));
        wait_until("the change appears", || {
            shell.ok(&format!("SELECT email FROM \"{table}_changes\"")).contains("bob")
        });
    };
    shell
        .ok(&between(&admin_ok(shell.cluster.address(0), &["streams"]), "stream. ", " starts one")
            .replace("...", "users"));
    is_captured("users");
    shell.ok(&between(&shell.error("SELECT * FROM \"Order_changes\""), "To capture them, run ", "\n"));
    is_captured("Order");

    let reshard = "ALTER TABLE users WITH cdc = {'shards': 2}";
    shell.ok(&format!("ALTER TABLE users WITH {}; {reshard}", between(&shell.error(reshard), "first set ", ",")));
    is_captured("users");
    assert_eq!(shell.rows("SELECT shards FROM users_changes LIMIT 1"), [r#"{"shards": 2}"#]);
    assert_eq!(shell.rows("SELECT * FROM users WHERE id = 1"), [ADA]);

    shell.ok("CREATE TABLE hits (k int PRIMARY KEY, n counter); CREATE TABLE old (k int PRIMARY KEY, v int) WITH COMPACT STORAGE;
        CREATE TABLE mice (k int PRIMARY KEY); CREATE TABLE mice_cursors (k int PRIMARY KEY)");
    assert_eq!(shell.rows("ALTER TABLE hits WITH cdc = true; ALTER TABLE old WITH cdc = true; SHOW STREAMS").len(), 2);
    for table in ["hits", "old", "mice"] {
        let error = shell.error(&format!("SELECT * FROM {table}_changes"));
        assert!(error.contains("not captured") && !error.contains("ALTER"), "{error}");
    }
}

#[test]
fn advice_for_the_mistakes_of_a_first_hour_works() {
    let shell = Shell::start(
        "advice-first-hour",
        "CREATE TABLE \"Notes\" (k text PRIMARY KEY, total int, body text, id timeuuid, at timestamp, embedding vector<float, 2>);
        CREATE INDEX ON \"Notes\" (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'};
        CREATE INDEX ON \"Notes\" (embedding) USING 'sai';
        INSERT INTO \"Notes\" (k, total, body, embedding) VALUES ('ada', 5, 'some more words', [1, 1])",
    );
    let error = |statement: &str| shell.error(&statement.replace('@', "\"Notes\"").replace('~', "@"));
    let rows = |statement: &str| shell.rows(&statement.replace('@', "\"Notes\""));
    let ada = [r#"{"k": "ada"}"#];

    let keyspace = |name: &str, rest: &str| {
        format!("CREATE KEYSPACE {name} WITH replication = {{'class': 'NetworkTopologyStrategy', {rest}}}")
    };
    let refusal = error(&keyspace("a", "'dc1': 3"));
    shell.ok(&keyspace("a", &format!("{}: 1", between(&refusal, "has the datacenter ", "."))));
    shell.ok(&format!(
        "{}; CONSISTENCY ALL; USE b; {USERS}",
        keyspace("b", &between(&refusal, "datacenter, write ", "\n"))
    ));
    assert_says(
        &error(&keyspace("c", "'replication_factor': 1, 'dc1': 3").replace("NetworkTopology", "Simple")),
        "Only the class",
    );

    let relation = between(&error("SELECT k FROM @ WHERE body CONTAINS 'words'"), "in a text, write ", ".");
    assert_eq!(rows(&format!("SELECT k FROM @ WHERE {relation}")), ada);
    for (wrong, start, end) in [
        ("WHERE body MATCH 'words'", "in a text, write ", ". "),
        ("WHERE MATCH(body) AGAINST ('words')", "by them, write ", ".\n"),
        ("WHERE body ~~ 'words'", "in a text, write ", ". "),
        ("ORDER BY embedding <-> [1, 0] LIMIT 1", "vectors, write ", ". "),
        ("ORDER BY embedding <=> '[1, 0]' LIMIT 1", "vectors, write ", ". "),
        ("ORDER BY embedding <#> '[1, 0]' LIMIT 1", "vectors, write ", ". "),
    ] {
        let clause = between(&error(&format!("SELECT k FROM @ {wrong}")), start, end);
        assert_eq!(rows(&format!("SELECT k FROM @ {clause}")), ada, "{wrong}");
    }
    for ranking in ["SELECT k FROM @ ORDER BY body BM25 OF 'words'", "SELECT k FROM @ ORDER BY embedding ANN OF [1, 0]"]
    {
        assert_eq!(rows(&format!("{ranking} {}", between(&error(ranking), "rows: add ", " at the end"))), ada);
    }
    for (column, wrong) in [("id", "uuid()"), ("id", "current_timestamp()"), ("at", "now()")] {
        let update = |call: &str| format!("UPDATE @ SET {column} = {call} WHERE k = 'ada'");
        rows(&update(&between(&error(&update(wrong)), ", write ", ".")));
    }

    let add = "UPDATE @ SET total = total + 1 WHERE k = 'ada'";
    let conditional = between(&error(add), "with a condition: ", "\n");
    rows(&format!("UPDATE @ {}", conditional.replace("new", "6").replace("old", "5").replace("...", "k = 'ada'")));
    let transaction = format!("BEGIN TRANSACTION {add}; COMMIT TRANSACTION");
    assert_says(&shell.run(&between(&error(&transaction), "them, run ", ";")).stderr, "Transactions can use");
    shell.ok("CREATE TABLE sums (k text PRIMARY KEY, total int) WITH transactional_mode = 'full'; INSERT INTO sums (k, total) VALUES ('ada', 6)");
    let both = format!("{}; SELECT total FROM @; SELECT total FROM sums", transaction.replace('@', "sums"));
    assert_eq!(rows(&both), [r#"{"total": 6}"#, r#"{"total": 7}"#]);

    for (statement, advice) in [
        ("INSERT INTO @ (k) VALUES (\"ada\")", "single quotes"),
        ("INSERT INTO @ (total, k) VALUES (1, \"ada\")", "single quotes"),
        ("SELECT k FROM @ WHERE k IN ('a', \"b\")", "single quotes"),
        ("SELECT k FROM @ WHERE body : \"b\"", "single quotes"),
        ("SELECT k FROM @ WHERE k = ? AND body : :words", "no values for :words, ?."),
        (
            "BEGIN TRANSACTION UPDATE sums SET total -= :amount WHERE k = :payer; COMMIT TRANSACTION",
            "for :amount, :payer.",
        ),
        ("SELECT k FROM @ WHERE k = $1", "? and :name"),
        ("SELECT k FROM @ WHERE k = %s", "? and :name"),
        ("SELECT to_timestamp(uuid()) FROM @", "write now()"),
        ("LIST ROLES", "run LOGINS ON"),
        ("CREATE SERVICE LEVEL slow", "authenticator: PasswordAuthenticator"),
    ] {
        assert_says(&error(statement), advice);
    }
}

#[test]
fn the_web_console_has_the_same_advice() {
    let shell = Shell::start("advice-console", USERS);
    for statement in [
        "CREATE KEYSPACE a WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
        "INSERT INTO ks.users (id, email) VALUES (2, \"bob\")",
        "BEGIN TRANSACTION DELETE FROM ks.users WHERE id = 1; COMMIT TRANSACTION",
    ] {
        let body = serde_json::json!({ "statement": statement, "consistency": "ONE" }).to_string();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len() + 2);
        let (_, answer) = http(shell.cluster.address(0), "POST", "/v1/console", &headers).unwrap();
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        assert_says(&shell.error(statement), answer["advice"].as_str().unwrap());
    }
}
