//! CREATE, ALTER and DROP TYPE, and the types' way through DESCRIBE and the epoch log.

use starling_catalog::schema::{ChangeTarget, Schema, SchemaDelta, SchemaEffect};
use starling_format::{FormatVersion, codec};

use super::session::{INVALID, Session, assert_refused};

/// The names sort in another order than the one in which the types depend on each other.
const STATEMENTS: &[&str] = &[
    "CREATE TYPE z (x int, y text)",
    r#"CREATE TYPE "select" ("Q""q" frozen<z>, l list<int>, t tuple<int, ks.z>)"#,
    r#"CREATE TYPE a (s set<frozen<"select">>)"#,
    "CREATE TYPE id (n int)",
    "CREATE TYPE place (n int)",
    "CREATE TABLE t (k frozen<id>, c frozen<place>, open z, whole frozen<list<a>>, PRIMARY KEY (k, c))",
];

fn session() -> Session {
    let mut session = Session::new();
    STATEMENTS.iter().for_each(|cql| _ = session.run(cql));
    session
}

#[test]
fn wrong_definitions_are_refused() {
    let mut session = session();
    for (cql, message) in [
        ("CREATE TYPE z (a int)", "A user type with name 'z' already exists"),
        ("CREATE TYPE n (a int, a text)", "Duplicate field name 'a' in type 'n'"),
        ("CREATE TYPE n (a z)", "cannot contain non-frozen UDTs"),
        ("CREATE TYPE n (a counter)", "cannot contain counters"),
        ("CREATE TYPE n (a frozen<n>)", "Unknown type ks.n"),
        ("CREATE TYPE n (a frozen<other.z>)", "cannot refer to a user type in keyspace other"),
        ("CREATE TYPE other.n (a int)", "Keyspace 'other' doesn't exist"),
        ("CREATE TABLE n (k z PRIMARY KEY)", "Invalid non-frozen user-defined type z for PRIMARY KEY"),
        ("CREATE TABLE n (k int PRIMARY KEY, v list<z>)", "Non-frozen UDTs are not allowed inside collections"),
        ("ALTER TABLE t ADD v a", "Non-frozen UDTs with nested non-frozen collections"),
        ("ALTER TYPE z ADD x int", "a field with name x already exists"),
        ("ALTER TYPE z ADD a frozen<a>", "circular reference"),
        ("ALTER TYPE id ADD m int", "in partition key by the following tables: t"),
        ("ALTER TYPE place ADD d duration", "durations have no order"),
        ("ALTER TYPE z RENAME x TO y", "Duplicate field name 'y'"),
        ("ALTER TYPE z RENAME w TO v", "Unknown field w"),
        ("ALTER TYPE z ALTER x TYPE blob", "no longer supported"),
        ("ALTER TYPE n ADD a int", "Type 'ks.n' doesn't exist"),
        ("DROP TYPE z", "still used by user types a, select"),
        ("DROP TYPE a", "still used by tables t"),
    ] {
        assert_refused(&mut session, cql, INVALID, message);
    }
}

#[test]
fn if_exists_and_if_not_exists_change_nothing() {
    let mut session = session();
    for cql in [
        "CREATE TYPE IF NOT EXISTS z (other int)",
        "ALTER TYPE IF EXISTS n ADD a int",
        "ALTER TYPE z ADD IF NOT EXISTS x blob",
        "ALTER TYPE z RENAME IF EXISTS w TO v",
        "DROP TYPE IF EXISTS n",
    ] {
        assert_eq!(session.run(cql).effect, SchemaEffect::Nothing, "{cql}");
    }
}

#[test]
fn every_change_reaches_other_nodes_and_changes_the_schema_version() {
    let (mut session, changes) = (
        Session::new(),
        ["ALTER TYPE z ADD n frozen<id>", "ALTER TYPE z RENAME x TO y AND y TO x", "DROP TABLE t", "DROP TYPE a"],
    );
    for cql in STATEMENTS.iter().chain(&changes) {
        let before = session.schema.clone();
        let outcome = session.run(cql);
        assert_eq!(outcome.change().unwrap().target == ChangeTarget::Type, cql.contains("TYPE"), "{cql}");
        assert_ne!(before.fingerprint(), session.schema.fingerprint(), "{cql}");
        let delta = codec::encode(&SchemaDelta::between(&before, &session.schema)).unwrap();
        assert_eq!(codec::decode::<SchemaDelta>(&delta).unwrap().apply(&before).unwrap(), session.schema, "{cql}");
        let whole = codec::encode(&session.schema).unwrap();
        assert_eq!(codec::decode::<Schema>(&whole).unwrap(), session.schema, "{cql}");
    }
    assert_eq!(session.schema.feature_newer_than(FormatVersion::new(5).unwrap()), Some("User-defined types"));
    assert_eq!(session.schema.feature_newer_than(FormatVersion::NEWEST), None);
}

#[test]
fn the_description_of_a_keyspace_creates_it_again() {
    let mut session = session();
    session.run("ALTER TYPE z ADD n frozen<id>");
    let (described, mut copy) = (session.describe("DESCRIBE KEYSPACE ks").unwrap(), Session::new());
    described.iter().skip(1).for_each(|row| _ = copy.run(&row[3]));
    assert_eq!(copy.schema.keyspaces["ks"].types, session.schema.keyspaces["ks"].types);
    assert_eq!(copy.table("t").columns, session.table("t").columns);
    let expected = "CREATE TYPE ks.z (\n    x int,\n    y text,\n    n frozen<id>\n);";
    assert_eq!(session.describe("DESCRIBE TYPE z").unwrap(), [["ks", "type", "z", expected]]);
    assert_eq!(session.describe("DESCRIBE TYPES").unwrap().len(), 5);
}

#[test]
fn types_that_double_or_deepen_at_each_level_are_refused_in_time() {
    let refusal = |fields: &dyn Fn(usize) -> String| {
        let mut session = Session::new();
        session.run("CREATE TYPE t0 (a int)");
        let create = |level: usize| session.try_run(&format!("CREATE TYPE t{} ({})", level + 1, fields(level))).err();
        (0..40).find_map(create).unwrap().to_string()
    };
    assert!(refusal(&|inner| format!("a frozen<t{inner}>, b frozen<t{inner}>")).contains("is too large"));
    assert!(refusal(&|inner| format!("a frozen<t{inner}>")).contains("levels deep"));
}

#[test]
fn a_table_cannot_multiply_a_large_type() {
    let mut session = Session::new();
    let fields = |count: usize, of: &str| (0..count).map(|n| format!("f{n} {of}")).collect::<Vec<_>>().join(", ");
    session.run("CREATE TYPE small (a int)");
    session.run(&format!("CREATE TYPE large ({})", fields(5_000, "int")));
    let wide = format!("CREATE TABLE t (k int PRIMARY KEY, {})", fields(1_000, "large"));
    assert_refused(&mut session, &wide, INVALID, "Table t is too large");
    session.run(&wide.replace("large", "small"));
    assert_refused(&mut session, "ALTER TYPE small ADD b frozen<large>", INVALID, "Table t is too large");
}
