//! Column constraints: their definitions, and the writes that they refuse.

use bytes::Bytes;
use starling_catalog::schema::{Schema, SchemaDelta};
use starling_cql_lite::ast::BatchKind;
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_format::{FormatVersion, codec};
use starling_query::plan::{BindContext, BoundValue, BoundValues, Operation, Prepared, bind_batch, prepare};
use starling_storage::model::ReadResult;

use super::session::{INVALID, Session, assert_refused};

const CONTEXT: BindContext = BindContext {
    now_us: 1_000_000,
    now_s: 1,
    client_timestamp_us: None,
    stamp: 1_000_000,
    entropy: 0,
    page_size: None,
    paging_state: None,
};

fn with_table(columns: &str) -> Session {
    let mut session = Session::new();
    session.run(&format!("CREATE TABLE t ({columns})"));
    session
}

fn prepared(session: &Session, cql: &str) -> Result<Prepared, CqlError> {
    prepare(&session.schema, Some("ks"), parse_statement(cql).unwrap())
}

/// Computes the mutations of a write to an empty table.
fn write(session: &Session, cql: &str, values: &[BoundValue]) -> Result<(), CqlError> {
    let operation = prepared(session, cql)?.bind(BoundValues::Positional(values.to_vec()), &CONTEXT)?;
    if let Operation::ReadThenWrite(mut pending) = operation {
        while pending.next_command().is_some() {
            pending.feed(&ReadResult::default())?;
        }
        pending.finish(CONTEXT.stamp)?;
    }
    Ok(())
}

#[track_caller]
fn assert_violates(result: Result<(), CqlError>, message: &str) {
    let error = result.expect_err(message);
    assert!(error.code() == INVALID && error.to_string().contains(message), "{message}: {error}");
}

#[test]
fn each_constraint_separates_good_values_from_bad_ones() {
    for (definition, good, bad, message) in [
        ("int CHECK v > -5 AND v <= 7 AND v != 0", &["-4", "7"][..], &["-5", "8", "0"][..], "It should be v "),
        ("decimal CHECK v = 1.50", &["1.5"], &["1.51"], "It should be v = 1.50"),
        ("double CHECK v >= 0.5 AND v < 2", &["0.5"], &["0.4", "2", "NaN"], "It should be v "),
        ("date CHECK v < '2020-01-01'", &["'2019-12-31'"], &["'2020-01-01'"], "v < '2020-01-01'"),
        ("text CHECK LENGTH() <= 2", &["''", "'éé'", "'😀'"], &["'abc'", "'😀a'"], "length of 3 and it should be <= 2"),
        ("text CHECK OCTET_LENGTH(v) <= 2", &["'é'"], &["'éa'"], "length of 3"),
        ("blob CHECK length() > 1", &["0x0000"], &["0xff", "0x"], "it should be > 1"),
        (
            "text CHECK JSON",
            &["'{\"a\": [1e999]}'", "'5'"],
            &["'{\"a\": 5'", "'abc'", "''", "'{} x'"],
            "not a valid JSON",
        ),
        ("text CHECK REGEXP() = 'a|a\\d+'", &["'a'", "'a12'"], &["'xa'", "'a1x'"], "does not match"),
        ("ascii CHECK REGEXP() != 'a.'", &["'abc'"], &["'ab'"], "does match"),
        ("frozen<list<int>> NOT NULL", &["[]"], &["null"], "as it is null"),
        ("int CHECK v < 5", &[], &["null"], "as it is null"),
        ("int CHECK v < 5", &[], &["blob_as_int(0x)"], "as it is empty"),
    ] {
        let session = with_table(&format!("k int PRIMARY KEY, v {definition}"));
        let insert = |value: &str| write(&session, &format!("INSERT INTO t (k, v) VALUES (1, {value})"), &[]);
        good.iter().for_each(|value| insert(value).unwrap());
        bad.iter().for_each(|value| assert_violates(insert(value), message));
    }
}

const EVERY_KIND: &str = "p int CHECK p > 0, q int CHECK q > 0, c int CHECK c > 0, s int static CHECK s > 0, v int CHECK v > 0, \
    l list<int>, PRIMARY KEY ((p, q), c)";

#[test]
fn every_way_of_writing_is_checked() {
    let session = with_table(EVERY_KIND);
    let update = "UPDATE t SET s = $s, v = $v WHERE p = $p AND q = $q AND c = $c";
    for template in [
        "INSERT INTO t (p, q, c, s, v) VALUES ($p, $q, $c, $s, $v)".to_owned(),
        "INSERT INTO t (p, q, c, s, v) VALUES ($p, $q, $c, $s, $v) IF NOT EXISTS".to_owned(),
        r#"INSERT INTO t JSON '{"p": $p, "q": $q, "c": $c, "s": $s, "v": $v}'"#.to_owned(),
        "UPDATE t SET s = $s, v = $v WHERE p IN (5, $p) AND q IN (5, $q) AND c IN (5, $c)".to_owned(),
        update.replace("SET", "SET l = l - [1],"),
        format!("{update} IF v = 3"),
        format!("BEGIN BATCH DELETE FROM t WHERE p = 1 AND q = 1; {update}; APPLY BATCH"),
        format!("BEGIN BATCH {update} IF EXISTS; APPLY BATCH"),
    ] {
        let with_zero_in = |zero: &str| {
            let fill = |cql: String, name: &str| cql.replace(&format!("${name}"), if name == zero { "0" } else { "1" });
            write(&session, &["p", "q", "c", "s", "v"].into_iter().fold(template.clone(), fill), &[])
        };
        with_zero_in("").unwrap();
        for name in ["p", "q", "c", "s", "v"] {
            assert_violates(with_zero_in(name), &format!("column '{name}'"));
        }
    }
    let statement = prepared(&session, "UPDATE t SET v = ? WHERE p = 1 AND q = 1 AND c = 1").unwrap();
    let zero = vec![BoundValue::Value(Bytes::from_static(&[0; 4]))];
    assert_violates(bind_batch(BatchKind::Logged, vec![(&statement, zero)], &CONTEXT).map(drop), "column 'v'");
}

#[test]
fn deletions_and_omitted_columns_are_not_checked() {
    let session = with_table(EVERY_KIND);
    for cql in [
        "DELETE FROM t WHERE p = 0 AND q = 0 AND c = 0",
        "DELETE s, v FROM t WHERE p = 0 AND q = 0 AND c = 0",
        "INSERT INTO t (p, q, c) VALUES (1, 1, 1)",
    ] {
        write(&session, cql, &[]).unwrap();
    }
    write(&session, "INSERT INTO t (p, q, c, v) VALUES (1, 1, 1, ?)", &[BoundValue::Unset]).unwrap();
}

#[test]
fn a_not_null_column_must_be_inserted_and_cannot_be_deleted() {
    let session = with_table("k int, c int, s int static NOT NULL, v text CHECK NOT NULL, w int, PRIMARY KEY (k, c)");
    for (cql, values, message) in [
        ("INSERT INTO t (k, c, s) VALUES (1, 1, 1)", &[][..], "'v' has to be specified"),
        ("INSERT INTO t (k, c, s, v) VALUES (1, 1, 1, ?)", &[BoundValue::Unset], "'v' has to be specified"),
        ("INSERT INTO t (k, c, s, v) VALUES (1, 1, ?, '')", &[BoundValue::Unset], "'s' has to be specified"),
        (r#"INSERT INTO t JSON '{"k": 1, "c": 1, "s": 1}' DEFAULT UNSET"#, &[], "'v' has to be specified"),
        ("UPDATE t SET v = ? WHERE k = 1 AND c = 1", &[BoundValue::Null], "'v' as it is null"),
        ("DELETE w, v FROM t WHERE k = 1 AND c = 1", &[], "'v' can not be set to null"),
    ] {
        assert_violates(write(&session, cql, values), message);
    }
    for cql in [
        "INSERT INTO t (k, c, s, v) VALUES (1, 1, 1, '')",
        "UPDATE t SET w = 1 WHERE k = 1 AND c = 1",
        "DELETE FROM t WHERE k = 1",
    ] {
        write(&session, cql, &[]).unwrap();
    }
}

#[test]
fn alter_table_replaces_and_drops_constraints() {
    let mut session = with_table("k int PRIMARY KEY, v int CHECK v > 5");
    let zero = |session: &Session| write(session, "UPDATE t SET v = 0 WHERE k = 1", &[]).is_ok();
    for (change, accepts_zero) in [
        ("ALTER v CHECK v < 5", true),
        ("ALTER v CHECK v < 0", false),
        ("ALTER v DROP CHECK", true),
        ("ADD w text NOT NULL CHECK REGEXP() = 'it''s' AND JSON() AND LENGTH() > 1 AND OCTET_LENGTH() != 3", true),
        ("ALTER k CHECK k > 1", false),
    ] {
        let before = session.schema.clone();
        session.run(&format!("ALTER TABLE t {change}"));
        assert_eq!(zero(&session), accepts_zero, "{change}");
        assert_ne!(before.fingerprint(), session.schema.fingerprint(), "{change}");
        let delta = codec::encode(&SchemaDelta::between(&before, &session.schema)).unwrap();
        assert_eq!(codec::decode::<SchemaDelta>(&delta).unwrap().apply(&before).unwrap(), session.schema, "{change}");
        assert_eq!(codec::decode::<Schema>(&codec::encode(&session.schema).unwrap()).unwrap(), session.schema);
    }
    assert_eq!(session.schema.feature_newer_than(FormatVersion::new(5).unwrap()), Some("Constraints"));
    assert!(session.run("ALTER TABLE t ALTER IF EXISTS nope DROP CHECK").change().is_none());
    assert_refused(&mut session, "ALTER TABLE t ALTER nope CHECK JSON", INVALID, "'nope' doesn't exist");
}

#[test]
fn describe_writes_the_constraints_under_the_present_column_name() {
    let mut session = with_table(
        "k int CHECK k != 0 PRIMARY KEY, v text NOT NULL MASKED WITH DEFAULT CHECK json(v) AND length() < 9 AND regexp() = '''.*'",
    );
    session.run("ALTER TABLE t RENAME k TO \"K\"");
    let cql = session.describe("DESCRIBE TABLE t").unwrap()[0][3].clone();
    assert!(cql.contains("\"K\" int CHECK \"K\" != 0 PRIMARY KEY,"), "{cql}");
    assert!(cql.contains("mask_default() CHECK NOT NULL AND JSON AND LENGTH() < 9 AND REGEXP() = '''.*'\n"), "{cql}");
    let mut again = Session::new();
    again.run(&cql);
    assert_eq!(again.table("t").columns, session.table("t").columns);
}

#[test]
fn wrong_constraints_are_refused() {
    let mut session = Session::new();
    for (definition, message) in [
        ("int CHECK k > 1", "cannot refer to the column 'k'"),
        ("text CHECK LENGTH(k) > 1", "cannot refer to the column 'k'"),
        ("text CHECK v > 'a'", "cannot be used for column 'v' of type text"),
        ("int CHECK LENGTH() > 1", "cannot be used for"),
        ("blob CHECK JSON", "cannot be used for"),
        ("tinyint CHECK v > 300", "cannot be compared with 300"),
        ("text CHECK LENGTH() > 1.5", "must be compared with an int"),
        ("text CHECK LENGTH(1) > 1", "does not accept any arguments"),
        ("text CHECK LENGTH", "needs an operator"),
        ("text CHECK JSON() = 1", "takes no operator"),
        ("text CHECK REGEXP() > 'a'", "needs = or !="),
        ("text CHECK REGEXP() = 'a)|(b'", "not a valid regular expression"),
        ("text CHECK REGEXP() = '(a{1000}){1000}'", "not a valid regular expression"),
        ("text CHECK nope()", "Unrecognized constraint function: NOPE"),
        ("list<int> NOT NULL", "Constraint cannot be defined"),
        ("counter CHECK v > 0", "Constraint cannot be defined"),
        ("int NOT NULL CHECK NOT NULL", "duplicate"),
        ("int CHECK v > 1 AND v > 2", "duplicate"),
        ("int CHECK v > 1 AND v >= 2", "not supported"),
        ("int CHECK v = 1 AND v < 2", "not supported"),
        ("int CHECK v > 5 AND v <= 5", "not satisfiable"),
        ("text CHECK LENGTH() < 2 AND LENGTH() > 3", "not satisfiable"),
    ] {
        assert_refused(&mut session, &format!("CREATE TABLE t (k int PRIMARY KEY, v {definition})"), INVALID, message);
    }
    assert_refused(&mut session, "CREATE TABLE t (k int NOT NULL PRIMARY KEY)", INVALID, "partition key column 'k'");
    session.run("CREATE TABLE t (k int PRIMARY KEY, check int CHECK check >= 5 AND check <= 5)");
}
