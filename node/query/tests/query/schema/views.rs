//! CREATE, ALTER and DROP MATERIALIZED VIEW, and the changes of a base table.

use super::session::{ALREADY_EXISTS, CONFIG, INVALID, SYNTAX, Session, assert_refused};

const KEYS: &str = "p IS NOT NULL AND c IS NOT NULL";

fn with_view() -> Session {
    let mut session = Session::new();
    session.run("CREATE TYPE u (a int)");
    session.run("CREATE TABLE t (p int, c text, v int, w frozen<u>, s set<int>, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC)");
    session.run("CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE w IS NOT NULL AND p IN (1, 2) AND c > 'it''s' PRIMARY KEY (w, p, c)");
    session
}

fn described(session: &Session, name: &str) -> String {
    session.describe(&format!("DESCRIBE MATERIALIZED VIEW {name}")).unwrap().remove(0).remove(3)
}

#[test]
fn definitions_that_cassandra_refuses_are_refused() {
    let mut session = with_view();
    session.run("CREATE TABLE n (p int, c int, v counter, PRIMARY KEY (p, c))");
    session.run("CREATE TABLE st (p int, c int, v int STATIC, PRIMARY KEY (p, c))");
    session.run("CREATE TABLE g (p int, c int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0");
    for (definition, code, message) in [
        ("* FROM n WHERE KEYS PRIMARY KEY (c, p)", INVALID, "counter tables"),
        ("* FROM st WHERE KEYS PRIMARY KEY (c, p)", INVALID, "static column 'v'"),
        ("* FROM g WHERE KEYS PRIMARY KEY (c, p)", INVALID, "gc_grace_seconds of 0"),
        ("* FROM mv WHERE KEYS PRIMARY KEY (c, p)", INVALID, "other materialized views"),
        ("* FROM other.t WHERE KEYS PRIMARY KEY (c, p)", INVALID, "different keyspace"),
        ("p AS q, c FROM t WHERE KEYS PRIMARY KEY (c, p)", INVALID, "aliases"),
        ("p, c, ttl(v) FROM t WHERE KEYS PRIMARY KEY (c, p)", INVALID, "columns by name"),
        ("p FROM t WHERE KEYS PRIMARY KEY (c, p)", INVALID, "Unknown column 'c'"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c)", INVALID, "without primary key columns p"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c, p, c)", INVALID, "Duplicate column 'c'"),
        ("* FROM t WHERE KEYS PRIMARY KEY (v, w, c, p)", INVALID, "more than one non-primary key column"),
        ("* FROM t WHERE KEYS PRIMARY KEY (s, c, p)", INVALID, "non-frozen collection"),
        ("* FROM t WHERE KEYS PRIMARY KEY (v, c, p)", INVALID, "Primary key columns v must be restricted"),
        ("* FROM t WHERE KEYS AND v = 1 PRIMARY KEY (v, c, p)", INVALID, "only be restricted with 'IS NOT NULL'"),
        ("* FROM t WHERE KEYS AND token(p) > 1 PRIMARY KEY (c, p)", INVALID, "token relation"),
        ("* FROM t WHERE KEYS AND p = 'a' PRIMARY KEY (c, p)", INVALID, "Invalid STRING constant"),
        ("* FROM t WHERE KEYS AND p = blobAsInt(uuidAsBlob(uuid())) PRIMARY KEY (c, p)", INVALID, "cannot call uuid()"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c, p) WITH CLUSTERING ORDER BY (c ASC)", INVALID, "must exactly match"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c, p) WITH default_time_to_live = 1", INVALID, "default_time_to_live"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c, p) WITH COMPACT STORAGE", SYNTAX, "COMPACT STORAGE"),
        ("* FROM t WHERE KEYS PRIMARY KEY (c, p) WITH crc_check_chance = 2", CONFIG, "crc_check_chance"),
    ] {
        let statement = format!("CREATE MATERIALIZED VIEW x AS SELECT {}", definition.replace("KEYS", KEYS));
        assert_refused(&mut session, &statement, code, message);
    }
}

#[test]
fn a_view_limits_what_can_be_done_to_its_table_and_its_name() {
    let mut session = with_view();
    let create =
        |name: &str| format!("CREATE MATERIALIZED VIEW {name} AS SELECT * FROM t WHERE {KEYS} PRIMARY KEY (c, p)");
    for (statement, code, message) in [
        (&*create("mv"), ALREADY_EXISTS, "mv"),
        (&create("t"), INVALID, "same name"),
        ("CREATE TABLE mv (k int PRIMARY KEY)", ALREADY_EXISTS, "mv"),
        ("CREATE INDEX ON mv (v)", INVALID, "indexes on materialized views"),
        ("ALTER TABLE IF EXISTS mv ADD x int", INVALID, "ALTER MATERIALIZED VIEW"),
        ("DROP TABLE IF EXISTS mv", INVALID, "DROP MATERIALIZED VIEW"),
        ("DROP TABLE t", INVALID, "still depend on it (mv)"),
        ("ALTER TABLE t DROP s", INVALID, "with materialized views"),
        ("ALTER TABLE t WITH gc_grace_seconds = 0", INVALID, "base table"),
        ("ALTER MATERIALIZED VIEW mv WITH gc_grace_seconds = 0", INVALID, "to 0"),
        ("ALTER MATERIALIZED VIEW t WITH comment = ''", INVALID, "doesn't exist"),
        ("ALTER TYPE u ADD b int", INVALID, "partition key by the following tables: mv"),
    ] {
        assert_refused(&mut session, statement, code, message);
    }
    session.run("CREATE TABLE copy LIKE t");
    assert!(session.table("copy").views.is_empty());
    session.run("DROP MATERIALIZED VIEW mv");
    session.run("DROP TABLE t");
}

#[test]
fn a_description_creates_the_same_view_after_its_table_has_changed() {
    let mut session = with_view();
    for change in ["RENAME c TO \"C c\"", "ADD later int", "ADD shared int STATIC"] {
        session.run(&format!("ALTER TABLE t {change}"));
    }
    session.run("ALTER MATERIALIZED VIEW mv WITH comment = 'altered'");
    let statement = described(&session, "mv");
    let expected = "SELECT w, p, \"C c\", later, v, s\n    FROM ks.t\n    WHERE w IS NOT NULL AND p IN (1, 2) AND \"C c\" > 'it''s'\n    \
                    PRIMARY KEY (w, p, \"C c\")\n WITH CLUSTERING ORDER BY (p ASC, \"C c\" DESC)";
    assert!(statement.contains(expected) && statement.contains("comment = 'altered'"), "{statement}");
    session.run("DROP MATERIALIZED VIEW mv");
    assert!(session.run(&statement).warnings.is_empty());
    assert_eq!(described(&session, "mv"), statement);
    assert_eq!(session.describe("DESCRIBE TABLE t").unwrap()[1][3], statement);
}

#[test]
fn a_field_that_a_where_clause_names_cannot_be_renamed() {
    let mut session = Session::new();
    session.run("CREATE TYPE u (a int)");
    session.run("CREATE TABLE t (p int, c frozen<u>, PRIMARY KEY (p, c))");
    session.run("CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE p IS NOT NULL AND c > {a: 1} PRIMARY KEY (c, p)");
    assert_refused(&mut session, "ALTER TYPE u RENAME a TO b", INVALID, "materialized view 'mv' would become invalid");
}
