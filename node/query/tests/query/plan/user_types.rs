//! Values of user-defined types: literals, fields, keys and JSON.

use starling_query::plan::BoundValue;

use super::support::{Db, int};

fn db() -> Db {
    Db::new(&[
        "CREATE TYPE a (x int, y text)",
        r#"CREATE TYPE b (p frozen<a>, "L" list<int>)"#,
        "CREATE TABLE t (k int PRIMARY KEY, u a, f frozen<a>, n frozen<b>, m map<frozen<a>, frozen<a>>)",
    ])
}

#[test]
fn fields_are_set_selected_and_deleted_one_by_one() {
    let mut db = db();
    db.run("UPDATE t USING TIMESTAMP 10 SET u = {x: 1, y: 'a'}, f = {y: 'b'}, n = {p: {x: 2}} WHERE k = 1");
    db.run("UPDATE t USING TIMESTAMP 20 AND TTL 100 SET u.y = 'new' WHERE k = 1");
    assert_eq!(db.rows("SELECT u, f, u.x, f.x, n.p.x FROM t"), ["{x: 1, y: 'new'}|{x: null, y: 'b'}|1|null|2"]);
    let times =
        "writetime(u), ttl(u), maxwritetime(u), writetime(u.y), writetime(f.y), writetime(f.x), writetime(n.p.x)";
    assert_eq!(db.rows(&format!("SELECT {times} FROM t")), ["[10, 20]|[null, 100]|20|20|10|null|10"]);
    db.run("DELETE u.x FROM t WHERE k = 1");
    assert_eq!(db.rows("SELECT u, writetime(u) FROM t"), ["{x: null, y: 'new'}|[null, 20]"]);
    db.now_s += 100;
    assert_eq!(db.rows("SELECT u FROM t"), ["null"]);
}

#[test]
fn a_literal_replaces_all_fields() {
    let mut db = db();
    db.run("UPDATE t SET u.x = 1, u.y = 'a' WHERE k = 1");
    db.run("UPDATE t SET u = (a){y: 'b'}, f = {x: null} WHERE k = 1");
    assert_eq!(db.rows("SELECT u, f FROM t"), ["{x: null, y: 'b'}|{x: null, y: null}"]);
    db.run("UPDATE t SET u = {x: null} WHERE k = 1");
    assert_eq!(db.rows("SELECT u, ((frozen<ks.a>){x: k}).x FROM t"), ["null|1"]);
}

#[test]
fn fields_can_be_bound_and_unset() {
    let mut db = db();
    let names: Vec<String> = db
        .prepare("UPDATE t SET u.x = ?, n = {p: {y: ?}} WHERE k = 1")
        .unwrap()
        .variables
        .into_iter()
        .map(|v| v.name)
        .collect();
    assert_eq!(names, ["u.x", "n.p.y"]);
    db.write("UPDATE t SET u = {x: ?, y: ?} WHERE k = 1", &[int(1), BoundValue::Unset]).unwrap();
    db.write("UPDATE t SET u.x = ? WHERE k = 1", &[BoundValue::Unset]).unwrap();
    assert_eq!(db.rows("SELECT u FROM t"), ["{x: 1, y: null}"]);
    let refused = db.write("UPDATE t SET f = {x: ?} WHERE k = 1", &[BoundValue::Unset]).unwrap_err();
    assert_eq!(refused.to_string(), "Invalid unset value for field 'x' of user defined type a");
}

#[test]
fn keys_and_elements_stay_the_same_when_a_field_is_added() {
    let mut db = Db::new(&[
        "CREATE TYPE c (x int)",
        "CREATE TABLE t (k int, c frozen<c>, s set<frozen<c>>, f frozen<c>, PRIMARY KEY (k, c))",
    ]);
    db.run("INSERT INTO t (k, c, s, f) VALUES (0, {x: 2}, {{x: 1}}, {x: 7})");
    db.run("INSERT INTO t (k, c) VALUES (0, {x: -2})");
    db.ddl("ALTER TYPE c ADD y text");
    db.run("UPDATE t SET s = s + {{x: 1}, {x: 1, y: 'a'}} WHERE k = 0 AND c = {x: 2}");
    db.run("INSERT INTO t (k, c) VALUES (0, {x: 2, y: 'a'})");
    let expected = ["-2|null|null", "2|null|{{x: 1, y: null}, {x: 1, y: 'a'}}", "2|'a'|null"];
    assert_eq!(db.rows("SELECT c.x, c.y, s FROM t"), expected);
    assert_eq!(db.rows("SELECT c.y FROM t WHERE k = 0 AND c > {x: 2}"), ["'a'"]);
    assert_eq!(db.rows("SELECT f, f.y FROM t WHERE f = {x: 7} ALLOW FILTERING"), ["{x: 7, y: null}|null"]);
}

#[test]
fn documents_go_in_and_come_out() {
    let mut db = db();
    db.run(r#"INSERT INTO t JSON '{"k": 1, "u": {"X": 1}, "n": {"\"L\"": [2]}, "m": {"{\"x\": 3}": {"y": "q"}}}'"#);
    let expected = r#"'{"u": {"x": 1, "y": null}, "n": {"p": null, "\"L\"": [2]}, "m": {"{\"x\": 3, \"y\": null}": {"x": null, "y": "q"}}}'"#;
    assert_eq!(db.rows("SELECT JSON u, n, m FROM t"), [expected]);
    assert_eq!(db.rows("SELECT mask_default(u) FROM t"), ["{x: 0, y: '****'}"]);
}

#[test]
fn wrong_uses_are_refused() {
    let mut db = db();
    for (cql, message) in [
        ("UPDATE t SET f.x = 1 WHERE k = 1", "for frozen UDT column f"),
        ("UPDATE t SET m.x = 1 WHERE k = 1", "for non-UDT column m"),
        ("UPDATE t SET u.z = 1 WHERE k = 1", "UDT column u does not have a field named z"),
        ("UPDATE t SET u = {z: 1} WHERE k = 1", "Unknown field 'z' in value of user defined type a"),
        ("UPDATE t SET u = {x: 'a'} WHERE k = 1", "field x is not of type int"),
        ("UPDATE t SET f = (b){p: null} WHERE k = 1", "Cannot assign value"),
        ("DELETE f.x FROM t WHERE k = 1", "Invalid field deletion operation for frozen UDT column f"),
        (r#"INSERT INTO t JSON '{"k": 1, "u": {"z": 1}}'"#, "Unknown field 'z'"),
        ("SELECT u.z FROM t", "u of type a has no field z"),
        ("SELECT k.z FROM t", "k of type int is not a user type"),
        ("SELECT {x: k} FROM t", "Cannot infer type"),
        ("SELECT k FROM t WHERE u = {x: 1} ALLOW FILTERING", "Non-frozen UDT column 'u' (a) cannot be restricted"),
    ] {
        let error = db.error(cql);
        assert!(error.contains(message), "{cql}: {error}");
    }
}
