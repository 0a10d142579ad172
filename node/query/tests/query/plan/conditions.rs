//! The conditions of IF clauses on each kind of column. The expected answers are those of Cassandra 5.0.

use bytes::Bytes;
use starling_query::plan::BoundValue::{self, Null, Unset};

use super::support::{Db, int, list_of_ints, text};

/// Row 1 has values, row 2 has nulls, row 3 does not exist, and row 4 has empty values.
fn db() -> Db {
    let mut db = Db::new(&[
        "CREATE TYPE u (a int, b text)",
        "CREATE TYPE ud (a int, d duration)",
        "CREATE TABLE t (k int PRIMARY KEY, v int, w text, de decimal, d duration, l list<int>, s set<int>, \
         m map<text, int>, fl frozen<list<int>>, fm frozen<map<text, int>>, u u, fu frozen<u>, tu tuple<int, text>, \
         ld list<duration>, td tuple<int, duration>, ud ud, ml map<int, frozen<list<int>>>, id uuid)",
    ]);
    db.run(
        "INSERT INTO t (k, v, w, de, d, l, s, m, fl, fm, u, fu, tu, ld, ml) VALUES (1, 1, 'a', 1.0, 1h, [1, 2], {1, 2}, \
         {'a': 1, 'b': -2}, [1, 2], {'a': 1, 'b': -2}, {a: 1, b: 'x'}, {a: 1}, (1, 'x'), [1h], {1: [1]})",
    );
    db.run("INSERT INTO t (k) VALUES (2)");
    db.run("INSERT INTO t (k, v, w, fl, fm, fu, tu) VALUES (4, blobAsInt(0x), '', [], {}, {a: null}, (null, null))");
    db
}

fn statement(k: i32, condition: &str) -> String {
    format!("UPDATE t SET l = l + [] WHERE k = {k} IF {condition}")
}

/// Checks for which rows each condition holds.
fn check(cases: &[(&str, &[i32])]) {
    let mut db = db();
    for (condition, expected) in cases {
        let mut holds = |k: &i32| db.attempt(&statement(*k, condition), &[]).expect(condition) == "true";
        assert_eq!((1..=4).filter(&mut holds).collect::<Vec<_>>(), *expected, "{condition}");
    }
}

#[test]
fn null_equals_null_and_has_no_order() {
    check(&[
        ("v = 1", &[1]),
        ("v != 1", &[2, 3, 4]),
        ("v < 1", &[4]),
        ("v <= 1", &[1, 4]),
        ("v > -1", &[1]),
        ("v >= 2", &[]),
        ("v = null", &[2, 3]),
        ("v != null", &[1, 4]),
        ("v = blobAsInt(0x)", &[4]),
        ("v IN ()", &[]),
        ("v IN (1, null)", &[1, 2, 3]),
        ("w < 'b'", &[1, 4]),
        ("de = 1.00", &[1]),
        ("d = 60m", &[1]),
        ("v = 0 + 1 AND w = 'a' AND v < 3", &[1]),
        ("v = 1 AND w = 'b'", &[]),
    ]);
}

#[test]
fn only_frozen_collections_tell_empty_from_null() {
    check(&[
        ("l = [1, 2]", &[1]),
        ("l = []", &[2, 3, 4]),
        ("l != []", &[1]),
        ("l < [1, 3]", &[1]),
        ("l >= [1]", &[1]),
        ("l IN (null, [1, 2])", &[1, 2, 3, 4]),
        ("s = {2, 1}", &[1]),
        ("s < {3}", &[1]),
        ("m = {}", &[2, 3, 4]),
        ("m < {'a': 1, 'b': 2}", &[1]),
        ("ld = [1h]", &[1]),
        ("fl = []", &[4]),
        ("fl = null", &[2, 3]),
        ("fl >= []", &[1, 4]),
        ("fm < {'a': 2}", &[1, 4]),
    ]);
}

#[test]
fn conditions_look_inside_collections() {
    check(&[
        ("l[1] > 1", &[1]),
        ("l[5] = null", &[1, 2, 3, 4]),
        ("l[0] IN (null, 3)", &[2, 3, 4]),
        ("fl[1] = 2", &[1]),
        ("m['a'] = 1", &[1]),
        // Cassandra compares this value in the order of the keys' type, and finds the condition false.
        ("m['b'] < 0", &[1]),
        ("fm['b'] <= -2", &[1]),
        ("ml[1] > []", &[1]),
        ("ml[2] = []", &[]),
        ("l CONTAINS 2", &[1]),
        ("s CONTAINS 9", &[]),
        ("m CONTAINS -2", &[1]),
        ("m CONTAINS KEY 'a'", &[1]),
        ("fm CONTAINS KEY 'q'", &[]),
        ("fl CONTAINS 1", &[1]),
        ("ml CONTAINS [1]", &[1]),
    ]);
}

#[test]
fn user_types_and_tuples_compare_by_field() {
    check(&[
        ("u = {a: 1, b: 'x'}", &[1]),
        ("u = {a: null}", &[]),
        ("u = null", &[2, 3, 4]),
        ("u >= {a: 1}", &[1]),
        ("u.b > 'a'", &[1]),
        ("u.b = null", &[2, 3, 4]),
        ("fu = {a: 1, b: null}", &[1]),
        ("fu < {a: 1}", &[4]),
        ("fu.a IN (1, 2)", &[1]),
        ("tu = (null, null)", &[4]),
        ("tu > (1)", &[1]),
    ]);
}

#[test]
fn invalid_conditions_are_refused_before_the_read() {
    let mut db = db();
    for (condition, message) in [
        ("v < null", "Invalid comparison with null for operator \"<\""),
        ("m CONTAINS KEY null", "Invalid comparison with null for operator \"CONTAINS KEY\""),
        ("s >= {}", "Invalid comparison with an empty set for operator \">=\""),
        ("l[-1] = 1", "Invalid negative list index -1"),
        ("l[null] = 1", "Invalid null value for list element access"),
        ("m[null] = 1", "Invalid null value for map element access"),
        ("v IN ?", "Invalid null list in IN condition"),
        ("d > 1h", "Slice conditions ( > ) are not supported on durations"),
        ("ud.d <= 1h", "Slice conditions ( <= ) are not supported on durations"),
        ("ld > [1h]", "Slice conditions are not supported on collections containing durations"),
        ("td > (1, 1h)", "Slice conditions are not supported on tuples containing durations"),
        ("ud > {a: 1}", "Slice conditions are not supported on UDTs containing durations"),
        ("s[1] = 1", "Invalid element access syntax for set column s"),
        ("v[1] = 1", "Invalid element access syntax for non-collection column v"),
        ("v.a = 1", "Invalid field access syntax for non-UDT column v"),
        ("u.q = 1", "Unknown field q for column u"),
        ("k = 1", "PRIMARY KEY column 'k' cannot have IF conditions"),
        ("q = 1", "Undefined column name q in table ks.t"),
        ("v CONTAINS 1", "Cannot use CONTAINS on non-collection column v"),
        ("l CONTAINS KEY 1", "Cannot use CONTAINS KEY on non-map column l"),
    ] {
        assert_eq!(db.error(&statement(1, condition)), message);
    }
}

#[test]
fn markers_have_the_names_and_types_of_the_compared_parts() {
    let conditions = "v IN ? AND l[?] = ? AND m[?] IN ? AND u.a > ? AND s CONTAINS ? AND m CONTAINS KEY ? AND w = :old";
    let prepared = db().prepare(&statement(1, conditions)).unwrap();
    let described: Vec<_> = prepared.variables.iter().map(|own| format!("{} {}", own.name, own.cql_type)).collect();
    assert_eq!(
        described.join(", "),
        "in(v) list<int>, idx(l) int, value(l) int, key(m) text, in(value(m)) list<int>, u.a int, value(s) int, \
         key(m) text, old text"
    );
    assert!(prepared.is_conditional() && prepared.columns.is_empty());
}

#[test]
fn bound_values_may_be_null_but_not_unset() {
    let mut db = db();
    let wire = |bytes: &'static [u8]| BoundValue::Value(Bytes::from_static(bytes));
    let unset = "Invalid 'unset' value in condition";
    for (k, condition, values, expected) in [
        (1, "v IN ?", vec![list_of_ints(&[0, 1])], "true"),
        (1, "v IN ?", vec![list_of_ints(&[])], "v false|1"),
        (2, "v IN ?", vec![wire(&[0, 0, 0, 1, 255, 255, 255, 255])], "true"),
        (1, "v IN ?", vec![wire(&[255, 255, 255, 255])], "Not enough bytes to read a list"),
        (1, "v IN ?", vec![wire(&[0, 0, 0, 1, 0, 0, 0, 1, 7])], "Expected 4 or 0 byte int (1)"),
        (1, "v IN (?, ?)", vec![Unset, int(1)], "true"),
        (2, "v IN (?, ?)", vec![Unset, int(1)], "v false|null"),
        (2, "v = ?", vec![Null], "true"),
        (2, "l = ?", vec![list_of_ints(&[])], "true"),
        (1, "s = ?", vec![list_of_ints(&[2, 1])], "true"),
        (1, "v = ?", vec![Unset], unset),
        (1, "v IN ?", vec![Unset], unset),
        (1, "m[?] = ?", vec![text("a"), Unset], unset),
        (1, "l[?] = 1", vec![Unset], "Invalid 'unset' value for list element access"),
    ] {
        let answer = db.attempt(&statement(k, condition), &values).unwrap_or_else(|error| error.to_string());
        assert_eq!(answer, expected, "{condition} with {values:?}");
    }
}
