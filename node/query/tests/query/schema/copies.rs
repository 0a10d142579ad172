//! CREATE TABLE ... LIKE.

use starling_catalog::auth::Grants;
use starling_catalog::auth::needed::check_schema_change;
use starling_catalog::schema::{ChangeType, SchemaDelta};
use starling_format::codec;

use super::roles;
use super::session::{ALREADY_EXISTS, CONFIG, INVALID, SYNTAX, Session, TABLES, UNAUTHORIZED, assert_refused, parse};

fn session() -> Session {
    let mut session = Session::new();
    session.run("CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    session
}

fn statements(session: &Session, table: &str) -> Vec<String> {
    session.describe(&format!("DESCRIBE TABLE {table}")).unwrap().into_iter().map(|row| row[3].clone()).collect()
}

#[test]
fn a_copy_has_the_description_of_its_source_and_its_own_ids() {
    let mut session = session();
    let guarded = "CREATE TABLE t9 (a int PRIMARY KEY, b text MASKED WITH DEFAULT CHECK LENGTH() < 9)";
    for cql in TABLES.iter().chain([&guarded]) {
        let name = cql.split(' ').nth(2).unwrap();
        session.run(cql);
        session.run(&format!("TRUNCATE {name}"));
        let before = session.schema.clone();
        let outcome = session.run(&format!("CREATE TABLE other.{name} LIKE {name}"));
        assert_eq!(outcome.change().unwrap().change_type, ChangeType::Created);
        assert_eq!(
            statements(&session, &format!("other.{name}"))[0].replace("other.", "ks."),
            statements(&session, name)[0]
        );
        assert_eq!(SchemaDelta::between(&before, &session.schema).apply(&before).unwrap(), session.schema);
        let (source, copy) =
            (session.table(name.trim_matches('"')), session.schema.table("other", name.trim_matches('"')).unwrap());
        assert!(copy.uuid != source.uuid && copy.table.id != source.table.id && copy.table.incarnation == 0);
    }
}

#[test]
fn options_can_be_overridden() {
    let mut session = session();
    session.run("CREATE TABLE t (k int PRIMARY KEY) WITH comment = 'kept' AND gc_grace_seconds = 1");
    let id = "5a1c395e-b41f-11e5-9f22-ba0be0483c18";
    session.run(&format!("CREATE TABLE u LIKE t WITH gc_grace_seconds = 2 AND id = {id}"));
    let copy = session.table("u");
    assert_eq!((copy.options.comment.as_str(), copy.options.gc_grace_s), ("kept", 2));
    assert_eq!(copy.uuid.to_string(), id);
}

#[test]
fn indexes_are_copied_only_on_request() {
    let mut session = session();
    for cql in [
        "CREATE TABLE t (k int PRIMARY KEY, a int, m map<int, int>, v text)",
        "ALTER TABLE t DROP a",
        "CREATE INDEX ON t (keys(m))",
        "CREATE INDEX ON t (m)",
        "CREATE INDEX named ON t (v) USING 'sai' WITH OPTIONS = {'ascii': 'true'}",
        "CREATE INDEX old ON t (v) USING 'org.apache.cassandra.index.sasi.SASIIndex'",
        "CREATE TABLE plain LIKE t",
    ] {
        session.run(cql);
    }
    assert!(session.table("plain").indexes.is_empty());
    let before = session.schema.clone();
    assert_eq!(
        session.run("CREATE TABLE u LIKE t WITH INDEXES AND comment = ''").warnings,
        ["SASI indexes are not copied: old"]
    );
    let expected = [
        "CREATE CUSTOM INDEX named_1 ON ks.u (v) USING 'sai' WITH OPTIONS = {'ascii': 'true'};",
        "CREATE INDEX u_m_idx ON ks.u (keys(m));",
        "CREATE INDEX u_m_idx_1 ON ks.u (values(m));",
    ];
    assert_eq!(statements(&session, "u")[1..], expected);
    assert_eq!(session.table("u").next_column_id, 3);
    let delta = codec::encode(&SchemaDelta::between(&before, &session.schema)).unwrap();
    assert_eq!(codec::decode::<SchemaDelta>(&delta).unwrap().apply(&before).unwrap(), session.schema);
}

#[test]
fn the_target_keyspace_needs_the_same_types() {
    let mut session = session();
    session.run("CREATE TYPE a (x int)");
    session.run("CREATE TYPE b (y frozen<a>)");
    session.run("CREATE TABLE t (k int PRIMARY KEY, v b)");
    let copy = "CREATE TABLE other.t LIKE t";
    assert_refused(&mut session, copy, INVALID, "UDTs a, b do not exist in target keyspace 'other'");
    session.run("CREATE TYPE other.a (z int)");
    session.run("CREATE TYPE other.b (y frozen<a>)");
    assert_refused(&mut session, copy, INVALID, "same UDT name 'a'");
    session.run("ALTER TYPE other.a RENAME z TO x");
    session.run(copy);
    let other = session.schema.keyspace("other").unwrap();
    assert_eq!(Some(&other.tables["t"].column("v").unwrap().cql_type), other.types.get("b"));
}

#[test]
fn wrong_copies_are_refused() {
    let mut session = session();
    session.run("CREATE TABLE t (k int PRIMARY KEY, v counter)");
    for (rest, code, message) in [
        ("t LIKE t", ALREADY_EXISTS, "already existing table"),
        ("u LIKE nope", INVALID, "Source Table 'ks.nope' doesn't exist"),
        ("u LIKE nope.t", INVALID, "Source Keyspace 'nope' doesn't exist"),
        ("nope.u LIKE t", INVALID, "Target Keyspace 'nope' doesn't exist"),
        ("u LIKE system.local", INVALID, "system table"),
        ("system.u LIKE t", UNAUTHORIZED, "not user-modifiable"),
        ("\"a b\" LIKE t", CONFIG, "Table name must not"),
        ("u LIKE t WITH default_time_to_live = 1", INVALID, "table with counters"),
        ("u LIKE t WITH nope = 1", SYNTAX, "nope"),
        ("u LIKE t WITH COMPACT STORAGE", SYNTAX, "STORAGE"),
    ] {
        assert_refused(&mut session, &format!("CREATE TABLE {rest}"), code, message);
    }
    assert!(session.run("CREATE TABLE IF NOT EXISTS t LIKE t").change().is_none());
}

#[test]
fn a_copy_needs_select_on_the_source_and_create_in_the_target() {
    let mut session = session();
    session.run("CREATE TABLE t (k int PRIMARY KEY)");
    let (select, create) = ("SELECT ON ks.t", "CREATE ON KEYSPACE other");
    for (granted, is_allowed) in [(&[select][..], false), (&[create], false), (&[select, create], true)] {
        let mut roles = roles::roles();
        roles::run_in(&session.schema, &mut roles, "CREATE ROLE dev").unwrap();
        for permission in granted {
            roles::run_in(&session.schema, &mut roles, &format!("GRANT {permission} TO dev")).unwrap();
        }
        let (grants, statement) = (Grants::of(&roles, "dev").unwrap(), parse("CREATE TABLE other.u LIKE t"));
        assert_eq!(check_schema_change(&grants, &session.schema, &statement, Some("ks")).is_ok(), is_allowed);
    }
}
