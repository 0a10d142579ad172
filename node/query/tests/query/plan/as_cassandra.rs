//! Answers that differential testing has found to differ. Each expected value is that of Cassandra 5.0.

use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::BoundValue;

use super::support::{Db, int};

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

#[test]
fn a_query_by_index_within_a_token_range_may_select_slices() {
    let mut db = db();
    db.ddl("CREATE INDEX ON t (v)");
    let query = |rest: &str| format!("SELECT c FROM t WHERE token(k) <= token(1) AND {rest}");
    assert!(db.prepare(&query("v = 10 AND c = 1")).is_ok());
    assert!(db.prepare(&query("v = 10 AND c > 1")).is_ok());
    for refused in ["c = 1", "v = 10 AND c = 1 AND name = 'abc'"] {
        assert!(db.error(&query(refused)).contains("ALLOW FILTERING"), "{refused}");
    }
}

#[test]
fn a_token_range_beside_a_partition_key_wraps_around() {
    let db = db();
    let count = |range: &str| db.rows(&format!("SELECT v FROM t WHERE k = 1 AND {range}")).len();
    // The token of 1 is -4069959284402364209.
    assert_eq!(count("token(k) > 5 AND token(k) < 0"), 1);
    assert_eq!(count("token(k) > 5 AND token(k) < token(1)"), 0);
    assert_eq!(count("token(k) <= -9223372036854775808"), 0);
}

#[test]
fn a_select_of_nothing_does_not_check_the_values_that_it_does_not_use() {
    let mut db = Db::new(&["CREATE TABLE t (k text, c int, v int, PRIMARY KEY (k, c))"]);
    for nothing in ["k = '' AND c > 1 AND c < 0", "k = 'a' AND c IN () AND v = null", "k IN () AND c = null"] {
        assert!(db.rows(&format!("SELECT v FROM t WHERE {nothing} ALLOW FILTERING")).is_empty());
    }
    assert!(db.error("SELECT v FROM t WHERE k = null AND c IN ()").contains("Invalid null value"));
    assert!(db.select_paged("SELECT v FROM t WHERE k IN () ORDER BY c", &[], Some(2)).unwrap().rows.is_empty());
}

#[test]
fn an_unset_value_is_skipped_in_a_filter_with_in_and_leaves_a_slice_open() {
    let db = db();
    let rows = |cql: &str, values: &[BoundValue]| db.select_paged(cql, values, None).map(|rows| rows.text());
    let values = [BoundValue::Unset, int(10)];
    assert_eq!(rows("SELECT c FROM t WHERE v IN (?, null, ?) ALLOW FILTERING", &values).unwrap(), ["1"]);
    assert_eq!(rows("SELECT fixed[? .. ?] FROM t", &values).unwrap(), ["{1, 3}"]);
    assert_eq!(rows("SELECT writetime(fixed[? .. ?]) FROM t", &values).unwrap(), ["5"]);
    assert!(rows("SELECT fixed[?], fixed[?] FROM t", &values).is_err());
}

#[test]
fn a_selected_list_or_map_may_contain_null() {
    let mut db = db();
    db.run("INSERT INTO t (k, c) VALUES (1, 2)");
    assert_eq!(db.rows("SELECT [c, v], {1: v} FROM t WHERE k = 1 AND c = 2"), ["[2, null]|{1: null}"]);
    assert_eq!(db.rows("SELECT JSON [c, v] FROM t WHERE k = 1 AND c = 1"), [r#"'{"[c, v]": [1, 10]}'"#]);
}

#[test]
fn a_column_named_json_has_elements() {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, json map<int, int>)"]);
    db.run("INSERT INTO t (k, json) VALUES (1, {2: 3})");
    assert_eq!(db.rows("SELECT json[2] FROM t"), ["3"]);
}

#[test]
fn names_of_columns_and_variables_are_those_of_cassandra() {
    let mut db = db();
    db.ddl("CREATE TYPE u (a int)");
    let prepared = db.prepare("SELECT (int) null, tags[:x], ttl(tags[? .. ]), (frozen<u>) {a: 1} FROM t").unwrap();
    let names: Vec<&str> = prepared.columns.iter().map(|column| column.name.as_str()).collect();
    assert_eq!(names, ["(int)NULL", "tags[?]", "ttl(tags[?..])", "(frozen<ks.u>){a: 1}"]);
    assert_eq!(prepared.variables[1].name, "value(tags)");
}

#[test]
fn a_null_field_does_not_delete_a_field_with_the_same_timestamp() {
    let mut db = Db::new(&["CREATE TYPE u (a int, b int)", "CREATE TABLE t (k int PRIMARY KEY, v u)"]);
    db.run("INSERT INTO t (k, v) VALUES (1, {a: 1, b: null}) USING TIMESTAMP 5");
    db.run("INSERT INTO t (k, v) VALUES (1, {b: 2}) USING TIMESTAMP 5");
    assert_eq!(db.rows("SELECT v.a, v.b FROM t"), ["1|2"]);
}

#[test]
fn a_decimal_in_a_set_keeps_its_trailing_zeros() {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, prices set<decimal>)"]);
    db.run("INSERT INTO t (k, prices) VALUES (1, {1.50, 2, 3.0})");
    db.run("UPDATE t SET prices = prices - {3} WHERE k = 1");
    assert_eq!(db.rows("SELECT prices, prices[1.5] FROM t"), ["{1.50, 2}|1.50"]);
}

#[test]
fn a_frozen_native_type_is_a_syntax_error() {
    let refused = db().prepare("CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY, v list<frozen<int>>)");
    assert!(matches!(refused, Err(CqlError::Syntax(message)) if message.contains("frozen<> is only allowed")));
}

#[test]
fn a_tuple_in_a_clustering_key_keeps_its_last_null_field() {
    let mut db = Db::new(&["CREATE TABLE t (k int, c tuple<int, int>, v tuple<int, int>, PRIMARY KEY (k, c))"]);
    db.run("INSERT INTO t (k, c, v) VALUES (1, (2, null), (2, null))");
    let row = db.select("SELECT c, v FROM t").unwrap().rows.remove(0);
    assert_eq!(row[0], row[1]);
}

#[test]
fn an_int_is_rounded_to_a_float_before_arithmetic_with_a_float() {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, f float)"]);
    db.run("INSERT INTO t (k, f) VALUES (2147483647, 1.5)");
    assert_eq!(db.rows("SELECT k % f FROM t"), ["0.5"]);
}

#[test]
fn json_quotes_names_with_any_capital_letter_and_gives_long_years_a_sign() {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, \"Ü\" date)"]);
    db.run("INSERT INTO t (k, \"Ü\") VALUES (1, 4294967295)");
    let json = db.select("SELECT JSON \"Ü\" FROM t").unwrap().rows.remove(0).remove(0).unwrap();
    assert_eq!(json, r#"{"\"Ü\"": "+5881580-07-11"}"#.as_bytes());
}

#[test]
fn min_and_max_compare_the_ttls_of_collections_in_which_some_elements_have_none() {
    let mut db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, s set<int>)"]);
    db.run("INSERT INTO t (k, s) VALUES (1, {1})");
    db.run("INSERT INTO t (k, s) VALUES (2, {1}) USING TTL 300");
    let ttls =
        |db: &mut Db, k| db.select(&format!("SELECT ttl(s) FROM t WHERE k = {k}")).unwrap().rows.remove(0).remove(0);
    let expected = [ttls(&mut db, 1), ttls(&mut db, 2)];
    assert_eq!(db.select("SELECT min(ttl(s)), max(ttl(s)) FROM t").unwrap().rows[0], expected);
}
