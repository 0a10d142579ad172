//! Answers that differential testing has found to differ. Each expected value is that of Cassandra 5.0.

use super::support::Db;

fn db() -> Db {
    let mut db =
        Db::new(&["CREATE TABLE t (k int, c int, s int STATIC, v int, name text, at timeuuid, address inet, \
                            tags set<int>, fixed frozen<set<int>>, pair tuple<text>, PRIMARY KEY (k, c))"]);
    db.run(
        "INSERT INTO t (k, c, s, v, name, address, fixed, pair) VALUES (1, 1, 7, 10, 'abc', '::1', {1, 3}, ('b')) \
         USING TIMESTAMP 5",
    );
    db
}

#[test]
fn an_empty_in_leaves_static_columns_alone() {
    let mut db = db();
    db.run("UPDATE t SET s = 8, v = 0 WHERE k = 1 AND c IN ()");
    db.run("DELETE s, v FROM t WHERE k = 1 AND c IN ()");
    assert_eq!(db.rows("SELECT s, v FROM t"), ["7|10"]);
}

#[test]
fn from_json_gets_its_type_from_a_literal_or_call_around_it() {
    let mut db = db();
    db.run("UPDATE t SET tags = {1, fromJson('2')} WHERE k = 1 AND c = 1");
    assert_eq!(db.rows("SELECT tags FROM t WHERE token(k) = token(from_json('1'))"), ["{1, 2}"]);
}

#[test]
fn a_tuple_of_one_string_is_not_a_type_hint() {
    let db = db();
    assert_eq!(db.rows("SELECT v FROM t WHERE pair = ('b') GROUP BY k ALLOW FILTERING"), ["10"]);
    assert_eq!(db.rows("SELECT v FROM t WHERE pair = ('b') PER PARTITION LIMIT 1 ALLOW FILTERING"), ["10"]);
}

#[test]
fn ipv6_addresses_are_written_out_in_json_and_casts() {
    let rows = db().rows("SELECT to_json(address), CAST(address AS text) FROM t");
    assert_eq!(rows, ["'\"0:0:0:0:0:0:0:1\"'|'0:0:0:0:0:0:0:1'"]);
}

#[test]
fn an_integer_has_one_decimal_place_in_arithmetic_with_a_decimal() {
    assert_eq!(db().rows("SELECT CAST(v + (decimal) 3 AS text) FROM t"), ["'13.0'"]);
}

#[test]
fn masks_take_negative_lengths_as_zero_and_hide_a_timeuuid_as_1970() {
    let rows = db().rows("SELECT mask_inner(name, -1, 1), mask_outer(name, 1, -2), mask_default(at) FROM t");
    assert_eq!(rows, ["'**c'|'*bc'|13814000-1dd2-11b2-8080-808080808080"]);
}

#[test]
fn an_element_that_a_frozen_set_lacks_has_no_write_time() {
    let rows = db().rows("SELECT writetime(fixed[1]), writetime(fixed[2]), writetime(fixed[4 .. ]) FROM t");
    assert_eq!(rows, ["5|null|null"]);
}

#[test]
fn prepare_names_arguments_with_the_keyspace_of_their_function() {
    let prepared = db().prepare("SELECT v FROM t WHERE token(k) > token(?)").unwrap();
    assert_eq!(prepared.variables[0].name, "arg0(system.token)");
}

#[test]
fn the_last_marker_of_a_partition_key_column_routes_the_request() {
    let indices = |cql: &str| db().prepare(cql).unwrap().partition_key_indices;
    assert_eq!(indices("SELECT v FROM t WHERE k IN (?, ?)"), [1]);
    assert_eq!(indices("BEGIN BATCH DELETE FROM t WHERE k = 1; DELETE FROM t WHERE k = ?; APPLY BATCH"), [0]);
    assert!(indices("SELECT v FROM t WHERE k IN ?").is_empty());
}
