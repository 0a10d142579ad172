//! The rules for counter tables.

use starling_cql_lite::types::CqlType;

use super::session::{CONFIG, INVALID, Session, assert_refused};

const NO_TTL: &str = "Cannot set default_time_to_live on a table with counters";

#[test]
fn a_new_table_has_only_counters_or_none() {
    let mut session = Session::new();
    for (definition, message) in [
        ("(k int PRIMARY KEY, a counter, b int)", "Cannot mix counter and non counter columns in the same table"),
        ("(k int, c int, a int static, b counter, PRIMARY KEY (k, c))", "Cannot mix counter and non counter columns"),
        ("(k int PRIMARY KEY, a counter) WITH default_time_to_live = 1", NO_TTL),
    ] {
        assert_refused(&mut session, &format!("CREATE TABLE t {definition}"), INVALID, message);
    }
    session.run("CREATE TABLE t (k int, z int, a counter static, PRIMARY KEY (k, z)) WITH default_time_to_live = 0");
    session.run("CREATE TABLE compact (k int PRIMARY KEY, a counter) WITH COMPACT STORAGE");
    assert_eq!(session.table("t").flags(), ["compound", "counter"]);
    assert_eq!(session.table("compact").flags(), ["counter"]);
    assert_eq!(session.table("compact").listed_columns().pop().unwrap().cql_type, CqlType::Counter);
    assert!(session.describe("DESCRIBE TABLE t").unwrap()[0][3].contains("a counter static,"));
}

#[test]
fn a_counter_table_stays_one_and_dropped_counters_do_not_return() {
    let mut session = Session::new();
    session.run("CREATE TABLE plain (k int PRIMARY KEY)");
    let message = "ks.plain: Cannot have a counter column (\"a\") in a non counter table";
    assert_refused(&mut session, "ALTER TABLE plain ADD a counter", CONFIG, message);
    session.run("CREATE TABLE t (k int PRIMARY KEY, a counter)");
    session.run("ALTER TABLE t ADD b counter");
    session.run("ALTER TABLE t DROP (a, b)");
    for (change, code, message) in [
        ("ADD (c counter, d int)", CONFIG, "ks.t: Cannot have a non counter column (\"d\") in a counter table"),
        ("ADD a counter", INVALID, "Cannot re-add previously dropped counter column a"),
        ("ADD b bigint", INVALID, "incompatible with previously dropped column 'b' of type counter"),
        ("WITH default_time_to_live = 1", INVALID, NO_TTL),
    ] {
        assert_refused(&mut session, &format!("ALTER TABLE t {change}"), code, message);
    }
    session.run("ALTER TABLE t ADD c counter");
}
