//! Counters. The store keeps each increment as a cell of its own here, so every read has cells to add up.

use starling_cql_lite::ast::BatchKind;
use starling_cql_lite::protocol::error::WriteType;
use starling_cql_lite::types::CqlType;
use starling_query::plan::{BindContext, BoundValue, BoundValues, Operation, bind_batch};

use super::support::Db;

fn db() -> Db {
    let mut db = Db::new(&[
        "CREATE TABLE n (k int, c int, s counter static, a counter, b counter, PRIMARY KEY (k, c))",
        "CREATE TABLE t (k int PRIMARY KEY, v int)",
    ]);
    db.run("UPDATE n SET a = a + 1, b = b - 2, s = s + 5 WHERE k = 1 AND c = 1");
    db.run("UPDATE n SET a += 10, b -= -1 WHERE k = 1 AND c IN (1, 2, 2)");
    db.run("UPDATE n SET a = a + 1, a = a -4 WHERE k = 1 AND c = 3");
    db
}

fn amount(value: i64) -> BoundValue {
    BoundValue::Value(value.to_be_bytes().to_vec().into())
}

#[test]
fn reads_add_up_the_cells() {
    let mut db = db();
    assert_eq!(db.rows("SELECT c, s, a, b FROM n"), ["1|5|11|-1", "2|5|10|1", "3|5|-3|null"]);
    assert_eq!(db.rows("SELECT c FROM n WHERE a < 11 ALLOW FILTERING"), ["2", "3"]);
    assert_eq!(db.rows("SELECT c FROM n WHERE a IN (11, -3) ALLOW FILTERING"), ["1", "3"]);
    assert_eq!(db.rows("SELECT sum(a), avg(a), min(a), max(b), count(b) FROM n WHERE k = 1"), ["18|6|-3|1|2"]);
    assert_eq!(db.rows("SELECT JSON a, b FROM n WHERE k = 1 AND c = 3"), [r#"'{"a": -3, "b": null}'"#]);
    let computed = db.select("SELECT a + 1, cast(a AS double), ttl(a), writetime(a) FROM n LIMIT 1").unwrap();
    assert_eq!(computed.text(), [format!("12|11.0|null|{}", db.context().stamp - 1)]);
    assert_eq!(computed.columns[0].cql_type, CqlType::BigInt);
    db.write("UPDATE n SET a = a + ? WHERE k = 1 AND c = 2", &[amount(i64::MAX)]).unwrap();
    assert_eq!(db.rows("SELECT a FROM n WHERE k = 1 AND c = 2"), [(i64::MIN + 9).to_string()]);
    db.run("UPDATE n SET a = a -9223372036854775808 WHERE k = 1 AND c = 2");
    assert_eq!(db.rows("SELECT a FROM n WHERE k = 1 AND c = 2"), ["9"]);
}

#[test]
fn a_deletion_is_a_plain_write_that_ignores_the_timestamp_of_the_client() {
    let mut db = db();
    for cql in ["DELETE a FROM n WHERE k = 1 AND c IN (1, 3)", "DELETE FROM n WHERE k = 1 AND c = 2"] {
        let context = BindContext { client_timestamp_us: Some(1), ..db.context() };
        let deletion = db.prepare(cql).unwrap().bind(BoundValues::NONE, &context).unwrap();
        assert!(matches!(deletion, Operation::Write(_)));
        db.commit(&deletion);
    }
    assert_eq!(db.rows("SELECT c, a, b FROM n"), ["1|null|-1"]);
    db.run("UPDATE n SET a = a + 2 WHERE k = 1 AND c = 1");
    assert_eq!(db.rows("SELECT a FROM n"), ["2"]);
}

#[test]
fn a_batch_keeps_every_increment() {
    let mut db = db();
    let add = "UPDATE n SET a = a + 1 WHERE k = 2 AND c = 1;";
    db.run(&format!("BEGIN COUNTER BATCH {add} {add} DELETE FROM n WHERE k = 1 APPLY BATCH"));
    db.run(&format!("BEGIN UNLOGGED BATCH {add} {add} APPLY BATCH"));
    let prepared = db.prepare("UPDATE n SET a = a - ? WHERE k = 2 AND c = 1").unwrap();
    assert_eq!(prepared.variables[0].cql_type, CqlType::Counter);
    let statements = [amount(-5), amount(-5), BoundValue::Unset].map(|value| (&prepared, vec![value])).to_vec();
    let context = BindContext { stamp: db.context().stamp + 1, ..db.context() };
    assert!(bind_batch(BatchKind::Logged, statements.clone(), &context).is_err());
    let count = bind_batch(BatchKind::Counter, statements, &context).unwrap();
    assert!(matches!(&count, Operation::Count(write) if write.kind == WriteType::Counter));
    db.commit(&count);
    assert_eq!(db.rows("SELECT k, a FROM n"), ["2|14"]);
}

#[test]
fn counters_can_only_be_incremented_and_deleted() {
    let mut db = db();
    for (cql, message) in [
        ("INSERT INTO n (k, c) VALUES (1, 1)", "INSERT statements are not allowed on counter tables"),
        ("UPDATE n SET s = 1 WHERE k = 1", "Cannot set the value of counter column s"),
        ("UPDATE n SET s = 1 + s WHERE k = 1", "for non list column s"),
        ("UPDATE n SET s = s + ? WHERE k = 1", "Invalid null value for counter increment"),
        ("UPDATE n SET s = s + blobAsCounter(0x) WHERE k = 1", "Invalid empty value for counter increment"),
        ("UPDATE n SET s = s - -9223372036854775808 WHERE k = 1", "The negation of -9223372036854775808 overflows"),
        ("UPDATE n USING TTL 0 SET s += 1 WHERE k = 1", "Cannot provide custom TTL for counter updates"),
        ("DELETE FROM n USING TIMESTAMP 1 WHERE k = 1", "Cannot provide custom timestamp for counter updates"),
        ("UPDATE n SET s += 1 WHERE k = 1 IF s = 1", "Conditions on counters are not supported"),
        ("UPDATE n SET s += 1 WHERE k = 1 IF EXISTS", "Conditional updates are not supported on counter tables"),
    ] {
        let error = db.error(cql);
        assert!(error.contains(message), "{cql}: {error}");
    }
    let (counter, other) = ("DELETE FROM n WHERE k = 1;", "DELETE FROM t WHERE k = 1;");
    for (batch, message) in [
        (format!("BATCH {counter}"), "Cannot include a counter statement in a logged batch"),
        (format!("BATCH {counter} {other}"), "Counter and non-counter mutations cannot exist in the same batch"),
        (format!("COUNTER BATCH {counter} {other}"), "Cannot include non-counter statement in a counter batch"),
        ("COUNTER BATCH USING TIMESTAMP 1".to_owned(), "Cannot provide custom timestamp for counter BATCH"),
        (
            format!("UNLOGGED BATCH USING TIMESTAMP 1 {counter}"),
            "Cannot provide custom timestamp for a BATCH containing counters",
        ),
    ] {
        assert_eq!(db.error(&format!("BEGIN {batch} APPLY BATCH")), message);
    }
}
