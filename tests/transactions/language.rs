//! What single transactions do. tests/differential/transactions.py compares many more with Cassandra 6.

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::Quorum;

use crate::harness::{Cluster, admin_ok};
use crate::log::client::{Client, Failure};

fn start(name: &str) -> (Cluster, Client) {
    let cluster = Cluster::with_long_timeouts(name).with_nodes(1);
    let mut client = Client::connect(cluster.address(0));
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "USE ks",
        "CREATE TABLE t (k int, c int, s int STATIC, n int, m map<int, text>, l list<int>, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'",
        "CREATE TABLE events (a timeuuid, b uuid, n int, PRIMARY KEY ((a, b))) WITH transactional_mode = 'full'",
        "INSERT INTO t (k, c, n, m, l) VALUES (1, 1, 10, {1: 'one'}, [4])",
    ] {
        client.query(statement, Quorum).unwrap();
    }
    (cluster, client)
}

/// The rows of the result as JSON, or the reason for the refusal.
fn run(client: &mut Client, body: &str) -> String {
    let body = body.replace("ROW", "WHERE k = 1 AND c = 1");
    match client.query(&format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION"), Quorum) {
        Ok(rows) => rows.iter().flatten().flatten().map(|cell| String::from_utf8_lossy(cell)).collect(),
        Err(Failure::Error(CqlError::Invalid(reason) | CqlError::Syntax(reason))) => reason,
        Err(failure) => panic!("{body:.200}: {failure:?}"),
    }
}

#[test]
fn writes_to_one_row_all_count_or_are_refused() {
    let (_cluster, mut client) = start("transaction-writes");
    for (body, expected) in [
        ("UPDATE t SET n += 1, l += [5] ROW; UPDATE t SET n -= 3, l += [6] ROW;", r#""n": 8, "l": [4, 5, 6]"#),
        ("UPDATE t SET l[0] = 1 ROW; UPDATE t SET l[1] = 2 ROW; DELETE l[2] FROM t ROW;", r#""l": [1, 2]"#),
        ("UPDATE t SET l[0] = 3 ROW; UPDATE t SET l[0] = 2 ROW;", "multiple updates"),
        ("UPDATE t SET n += 1 ROW; DELETE FROM t ROW;", r#""n": 9, "l": null"#),
        ("LET a = (SELECT * FROM t ROW); IF a.l != [1] THEN UPDATE t SET n = 0 ROW; END IF", r#""n": 9"#),
        (
            r#"INSERT INTO t JSON '{"k":1,"c":1,"n":2,"s":1}' DEFAULT UNSET; INSERT INTO t JSON '{"k":1,"c":2}' DEFAULT UNSET;"#,
            r#""n": 2"#,
        ),
        ("UPDATE t SET l += [4] ROW; UPDATE t SET l -= [4] ROW;", "multiple updates"),
        ("UPDATE t SET m += {5: 'b'} ROW; UPDATE t SET m += {5: 'a'} ROW;", "multiple updates"),
        ("UPDATE t SET m += {5: 'b'} ROW; UPDATE t SET m -= {5} ROW;", "multiple updates"),
        ("UPDATE t SET m[5] = 'b' ROW; UPDATE t SET m[2 + 3] = 'a' ROW;", "multiple updates"),
        ("UPDATE t SET m[5] = 'b' ROW; UPDATE t SET m = {6: 'a'} ROW;", "multiple updates"),
        ("LET a = (SELECT m FROM t ROW); UPDATE t SET m += a.m ROW; UPDATE t SET m[5] = 'a' ROW;", "multiple updates"),
        (
            "UPDATE t SET m += {5: 'b', 6: 'c'} ROW; UPDATE t SET m[3 + 4] = 'd' ROW; UPDATE t SET m -= {8} ROW;",
            r#""m": {"5": "b", "6": "c", "7": "d"}"#,
        ),
        ("UPDATE t SET m -= {5, 6} ROW; DELETE m[6] FROM t ROW; UPDATE t SET m += {7: 'e'} ROW;", r#""m": {"7": "e"}"#),
        ("LET a = (SELECT n + 1 FROM t ROW); SELECT a.n;", "plain columns"),
        ("LET a = (SELECT n FROM t); SELECT a.n;", "needs WHERE"),
    ] {
        let answer = run(&mut client, body) + &run(&mut client, "SELECT JSON n, l, m FROM t ROW;");
        assert!(answer.contains(expected), "{body}: {answer}");
    }
}

#[test]
fn explain_names_the_level_of_a_read_in_the_mode_full() {
    let (_cluster, mut client) = start("transaction-explain");
    for (condition, level) in [("WHERE k = 1", "SERIAL"), ("", "QUORUM")] {
        let plan = client.query(&format!("EXPLAIN SELECT n FROM t {condition}"), Quorum).unwrap();
        assert_eq!(String::from_utf8_lossy(plan[0][0].as_ref().unwrap()).trim_end(), format!("Read ks.t at {level}"));
    }
}

#[test]
fn a_transaction_at_the_limits_commits() {
    let (_cluster, client) = start("transaction-largest");
    let mut client = client.with_request_id(7);
    let (text, keys) = ("x".repeat(40_000), Vec::from_iter((0..100).map(|key| key.to_string())).join(", "));
    let writes = format!("UPDATE t SET m[2] = '{text}' WHERE k IN ({keys}) AND c = 2;");
    assert_eq!(run(&mut client, &writes), "");
    assert_eq!(client.query("SELECT k FROM t WHERE c = 2 ALLOW FILTERING", Quorum).unwrap().len(), 100);
}

#[test]
fn a_request_id_holds_although_each_attempt_has_other_keys() {
    let (_cluster, client) = start("transaction-random-keys");
    let mut client = client.with_request_id(7);
    (0..2).for_each(|_| assert_eq!(run(&mut client, "INSERT INTO events (a, b, n) VALUES (now(), uuid(), 1);"), ""));
    assert_eq!(client.query("SELECT n FROM events", Quorum).unwrap().len(), 1);
}

#[test]
fn repeated_work_is_limited_and_guardrails_apply() {
    let (cluster, mut client) = start("transaction-limits");
    assert_eq!(run(&mut client, &format!("UPDATE t SET m[2] = '{}' ROW;", "x".repeat(900_000))), "");
    let lets =
        |count: usize| String::from_iter((0..count).map(|name| format!("LET a{name} = (SELECT n, m FROM t ROW);")));
    let elements = |count: usize| vec!["a0.m[1]"; count].join(", ");
    assert_eq!(run(&mut client, &format!("{} SELECT {};", lets(30), elements(30))), "one".repeat(30));
    for (let_count, element_count) in [(40, 1), (1, 40)] {
        assert!(
            run(&mut client, &format!("{} SELECT {};", lets(let_count), elements(element_count))).contains("too large")
        );
    }
    admin_ok(cluster.address(0), &["set", "guardrails_enforced", "true"]);
    admin_ok(cluster.address(0), &["set", "items_per_collection_fail_threshold", "2"]);
    let refusal = run(&mut client, "LET a = (SELECT n FROM t ROW); UPDATE t SET n = a.n, l = [1, 2, 3] ROW;");
    assert!(refusal.contains("items_per_collection"), "{refusal}");
    admin_ok(cluster.address(0), &["set", "allow_filtering_enabled", "false"]);
    for filtering in 0..3 {
        let [a, b, c] = [0, 1, 2].map(|index| if index == filtering { "AND n = 10 ALLOW FILTERING" } else { "" });
        let body =
            format!("LET a = (SELECT n FROM t ROW {a}); LET b = (SELECT n FROM t ROW {b}); SELECT n FROM t ROW {c};");
        let refusal = run(&mut client, &body);
        assert!(refusal.contains("Guardrail allow_filtering"), "{body}: {refusal}");
    }
}
