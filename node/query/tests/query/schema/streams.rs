//! The table option `cdc`.

use super::session::{INVALID, Session};

#[test]
fn a_table_of_an_earlier_release_is_captured_only_when_its_option_is_set_again() {
    let mut session = Session::new();
    session.run("CREATE TABLE t (k int PRIMARY KEY) WITH cdc = true");
    assert!(session.schema.postpone_default_streams()[0].contains("are not captured"));
    session.run("ALTER TABLE t WITH comment = 'unrelated'");
    session.run("ALTER TABLE t ADD v int");
    assert!(session.table("t").stream.is_none());
    session.run("ALTER TABLE t WITH cdc = true");
    assert_eq!(session.table("t").stream.as_ref().map(|stream| (stream.shards, stream.ttl_s)), Some((16, 86_400)));
}

#[test]
fn a_new_stream_has_a_new_log_and_the_old_cursors() {
    let mut session = Session::new();
    let ids = |session: &Session| {
        (session.table("t").stream.as_ref().map(|stream| stream.id()), session.table("t").cursors_id)
    };
    session.run("CREATE TABLE t (k int PRIMARY KEY) WITH cdc = true");
    let (log, cursors) = ids(&session);
    session.run("ALTER TABLE t WITH cdc = false");
    assert_eq!(ids(&session), (None, cursors));
    session.run("ALTER TABLE t WITH cdc = true");
    assert!(ids(&session).0 > log && ids(&session).1 == cursors);
}

#[test]
fn a_compact_table_is_not_captured() {
    let mut session = Session::new();
    session.run("CREATE TABLE t (k int PRIMARY KEY, v int) WITH COMPACT STORAGE");
    assert!(session.run("ALTER TABLE t WITH cdc = true").warnings[0].contains("COMPACT STORAGE"));
    assert_eq!(session.try_run("ALTER TABLE t WITH cdc = {'ttl': 5}").unwrap_err().code(), INVALID);
    assert!(session.table("t").stream.is_none());
}
