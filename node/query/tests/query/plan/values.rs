//! Numbers, empty values, conversions and the names of result columns. The expected values are the answers of Apache
//! Cassandra 5.0.9, except where a comment says otherwise.

use super::support::Db;

fn db() -> Db {
    let mut db =
        Db::new(&["CREATE TABLE t (k int, c int, n int, big bigint, v varint, a decimal, b decimal, d double, \
         f float, s text, at timestamp, of_day time, l list<double>, PRIMARY KEY (k, c))"]);
    db.run("INSERT INTO t (k, c, n, big, s, f) VALUES (1, 0, 5, 1700000000000, 'x', 1.1)");
    db
}

fn select(db: &Db, selectors: &str) -> String {
    db.rows(&format!("SELECT {selectors} FROM t WHERE k = 1")).concat()
}

fn set(db: &mut Db, assignments: &str) {
    db.run(&format!("UPDATE t SET {assignments} WHERE k = 1 AND c = 0"));
}

#[test]
fn decimal_arithmetic_keeps_its_digits() {
    let mut db = db();
    for (a, operator, b, expected) in [
        ("200000", '/', "3", "66666.66666666666666666666666666666667"),
        ("-2", '/', "3", "-0.66666666666666666666666666666667"),
        ("2", '/', "3000000", "6.6666666666666666666666666666667E-7"),
        ("1e20", '/', "7", "14285714285714285714.28571428571428571428571428571429"),
        ("0.1234567890123456789012345678901234567890", '/', "1.1", "0.1122334445566778899102132435364758698082"),
        ("100", '/', "1", "1E+2"),
        ("1e-990", '/', "3e20", "0"),
        ("1.50", '*', "1.0", "1.500"),
        ("5", '-', "0.00", "5.00"),
        ("1000", '%', "0.1", "0"),
        ("7.5", '%', "-2", "1.5"),
    ] {
        set(&mut db, &format!("a = {a}, b = {b}"));
        assert_eq!(select(&db, &format!("to_json(a {operator} b)")), format!("'{expected}'"), "{a} {operator} {b}");
    }
    assert_eq!(select(&db, "cast(f AS decimal), -(double)0.0"), "1.1|-0.0");
}

#[test]
fn sums_of_floats_are_compensated_and_means_do_not_overflow() {
    for (values, expected) in [
        (&["0.1"; 10][..], "1.0|0.1"),
        (&["0.1", "0.2", "0.3"], "0.6|0.19999999999999998"),
        (&["1e308"; 3], "Infinity|1e308"),
        (&["-1e308"; 7], "-Infinity|-1e308"),
        (&["Infinity", "1"], "Infinity|Infinity"),
        (&["Infinity", "-Infinity"], "NaN|NaN"),
    ] {
        let mut db = db();
        for (c, value) in values.iter().enumerate() {
            db.run(&format!("INSERT INTO t (k, c, d) VALUES (2, {c}, {value})"));
        }
        set(&mut db, &format!("l = [{}]", values.join(", ")));
        assert_eq!(db.rows("SELECT sum(d), avg(d) FROM t WHERE k = 2"), [expected]);
        assert_eq!(select(&db, "collection_sum(l), collection_avg(l)"), expected);
    }
}

#[test]
fn json_numbers_keep_all_their_digits() {
    let mut db = db();
    for (column, given, shown) in [
        ("a", "18446744073709551616", "18446744073709551616"),
        ("v", "-123456789012345678901234567890", "-123456789012345678901234567890"),
        // Cassandra rounds these three to a double.
        ("a", "0.1234567890123456789012345", "0.1234567890123456789012345"),
        ("a", "10.50", "10.50"),
        ("a", "1e400", "1E+400"),
        ("big", "9223372036854775807", "9223372036854775807"),
        ("n", "-0", "0"),
        ("n", "\"\"", "\"\""),
        ("d", "18446744073709551616", "1.8446744073709552E19"),
        ("d", "0.0001", "1.0E-4"),
        ("f", "1e7", "1.0E7"),
        ("l", "[1e-7, 2]", "[1.0E-7, 2.0]"),
    ] {
        let expected = format!("'{{\"{column}\": {shown}}}'");
        for number in [given, shown] {
            db.run(&format!("INSERT INTO t JSON '{{\"k\": 1, \"c\": 0, \"{column}\": {number}}}'"));
            assert_eq!(select(&db, &format!("JSON {column}")), expected);
            set(&mut db, &format!("{column} = from_json(' {number} ')"));
            assert_eq!(select(&db, &format!("JSON {column}")), expected);
        }
    }
}

#[test]
fn from_json_fails_as_a_function() {
    let mut db = db();
    for assignment in
        ["n = from_json('\"seven\"')", "n = fromJson('{')", "big = from_json('1.5')", "l = from_json('[null]')"]
    {
        let error = db.write(&format!("UPDATE t SET {assignment} WHERE k = 1 AND c = 0"), &[]).unwrap_err();
        assert_eq!(error.code(), 0x1400, "{assignment}: {error}");
    }
}

#[test]
fn an_empty_value_is_not_null() {
    let mut db = db();
    assert_eq!(select(&db, "s + '', '' + s, blob_as_ascii(0x)"), "'x'|'x'|''");
    set(&mut db, "s = blob_as_text(0x), n = blob_as_int(0x), at = blobAsTimestamp(0x)");
    assert_eq!(select(&db, "s, s + s, count(n), int_as_blob(n), timestamp_as_blob(at)"), "''|''|1|0x|0x");
    assert_eq!(select(&db, "to_json(s), to_json(n), abs(n), n + 1, to_date(at)"), "'\"\"'|'null'|null|null|null");
    assert_eq!(select(&db, "token(n)"), i64::MIN.to_string());
    for without_empty_value in ["tinyint", "smallint", "date", "time", "duration"] {
        assert!(db.select(&format!("SELECT blob_as_{without_empty_value}(0x) FROM t")).is_err());
    }
}

#[test]
fn compatible_types_stand_for_each_other() {
    let mut db = db();
    assert_eq!(select(&db, "minTimeuuid(big), to_date(big)"), "04afc000-833b-11ee-8080-808080808080|'2023-11-14'");
    assert_eq!(
        select(&db, "(varint)big, (blob)n, to_date('2015-07-14 10:00')"),
        "1700000000000|0x00000005|'2015-07-14'"
    );
    set(
        &mut db,
        "at = toUnixTimestamp((date)'1970-01-02'), big = toTimestamp((date)'1970-01-03'), v = (int)-3, d = abs(-5)",
    );
    assert_eq!(select(&db, "(bigint)at, big, v, d"), "86400000|172800000|-3|5.0");
    set(&mut db, "of_day = (bigint)5");
    for wrong in ["of_day = (bigint)-5", "at = (int)5", "big = (varint)5"] {
        assert_eq!(db.write(&format!("UPDATE t SET {wrong} WHERE k = 1 AND c = 0"), &[]).unwrap_err().code(), 0x2200);
    }
}

#[test]
fn result_columns_are_named_as_in_cassandra() {
    let db = db();
    for (selector, name, value) in [
        ("(n + 1) * 2", "(n + 1) * 2", "12"),
        ("-(n + 1)", "-(n + 1)", "-6"),
        ("abs((n - 7))", "system.abs((n - 7))", "2"),
        ("(n) - 1", "(n) - 1", "4"),
        ("(int) -1", "(int)-1", "-1"),
        ("(double) -1.5 + n", "(double)-1.5 + n", "3.5"),
        ("(duration) -1h", "(duration)-1h", "-1h"),
        ("(int)(1 + 2)", "(int)(1 + 2)", "3"),
        ("(varchar)'a'", "(varchar)'a'", "'a'"),
        ("cast(n AS int)", "n", "5"),
        ("count(2)", "count", "1"),
        ("count_rows()", "count", "1"),
        ("to_json(ttl(l))", "system.to_json(ttl(l))", "'null'"),
    ] {
        let rows =
            db.select(&format!("SELECT {selector} FROM t")).unwrap_or_else(|error| panic!("{selector}: {error}"));
        assert_eq!((rows.names(), rows.text()), (vec![name], vec![value.to_owned()]));
    }
    assert_eq!(select(&db, "JSON (n + 1) * 2, n + 1 * 2"), "'{\"(n + 1) * 2\": 12, \"n + 1 * 2\": 7}'");
}

#[test]
fn types_that_contain_a_duration_have_no_order() {
    for (cql_type, value) in [
        ("frozen<list<duration>>", "[45d]"),
        ("tuple<int, duration>", "(1, 45d)"),
        ("frozen<map<int, list<duration>>>", "{1: [45d]}"),
        // Cassandra overlooks durations in vectors and sets, and compares their bytes.
        ("vector<duration, 1>", "[45d]"),
        ("frozen<set<tuple<int, duration>>>", "{(1, 45d)}"),
    ] {
        let mut db = Db::new(&[&format!("CREATE TABLE job (k int PRIMARY KEY, w {cql_type})")]);
        db.run(&format!("INSERT INTO job (k, w) VALUES (1, {value})"));
        assert_eq!(db.rows(&format!("SELECT k FROM job WHERE w = {value} ALLOW FILTERING")), ["1"]);
        for operator in ["<", "<=", ">", ">="] {
            let error = db.error(&format!("SELECT k FROM job WHERE w {operator} {value} ALLOW FILTERING"));
            assert!(error.starts_with("Slice restrictions are not supported"), "{error}");
        }
    }
}
