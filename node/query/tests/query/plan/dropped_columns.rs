//! A row whose only cells were in dropped columns does not exist.

use super::support::Db;

const TABLE: &str = "CREATE TABLE t (k int, c int, old int, kept int, l list<int>, old_static int STATIC, \
                     kept_static int STATIC, PRIMARY KEY (k, c))";

#[test]
fn a_row_of_a_dropped_column_is_invisible() {
    let mut db = Db::new(&["CREATE TABLE notes (id int PRIMARY KEY, draft text, body text)"]);
    db.run("UPDATE notes SET draft = 'x' WHERE id IN (1, 2, 3, 4, 5, 6, 7)");
    db.run("INSERT INTO notes (id, draft) VALUES (3, 'inserted')");
    db.ddl("ALTER TABLE notes DROP draft");
    assert_eq!(db.rows("SELECT * FROM notes LIMIT 1"), ["3|null"]);
    assert!(db.rows("SELECT * FROM notes WHERE id = 7").is_empty());
    db.ddl("ALTER TABLE notes ADD draft text");
    db.run("UPDATE notes SET draft = 'new' WHERE id = 6");
    assert_eq!(db.rows("SELECT id, draft FROM notes WHERE id IN (3, 6, 7)"), ["3|null", "6|'new'"]);
    assert_eq!(db.rows("SELECT count(*) FROM notes"), ["2"]);
}

/// Every query must answer as it does on a table to which the dropped columns were never written.
#[test]
fn queries_ignore_dropped_columns_in_limits_groups_and_pages() {
    let (mut dropped, mut clean) = (Db::new(&[TABLE]), Db::new(&[TABLE]));
    // The bits of the partition key say which of the four rows has a value that is kept.
    for k in 0..16 {
        for c in 0..4 {
            let old = if c % 2 == 0 { "old = 1" } else { "l = [1]" };
            dropped.run(&format!("UPDATE t SET {old}, old_static = 1 WHERE k = {k} AND c = {c}"));
            for db in [&mut dropped, &mut clean].into_iter().filter(|_| k & (1 << c) != 0) {
                db.run(&format!("UPDATE t SET kept = {c} WHERE k = {k} AND c = {c}"));
            }
        }
    }
    dropped.run("UPDATE t SET old_static = 1 WHERE k = 20");
    dropped.run("UPDATE t SET old = 1 WHERE k = 21 AND c IN (1, 2, 3)");
    for db in [&mut dropped, &mut clean] {
        db.run("UPDATE t SET kept_static = 1 WHERE k IN (8, 21)");
        db.ddl("ALTER TABLE t DROP (old, l, old_static)");
        db.ddl("ALTER TABLE t ADD (old int, old_static int STATIC)");
    }
    assert_eq!(dropped.rows("SELECT count(*) FROM t"), ["33"]);
    for query in [
        "* FROM t",
        "* FROM t LIMIT 3",
        "* FROM t PER PARTITION LIMIT 1",
        "* FROM t PER PARTITION LIMIT 2 LIMIT 9",
        "DISTINCT k FROM t",
        "DISTINCT k, kept_static FROM t LIMIT 7",
        "k, count(*) FROM t GROUP BY k",
        "* FROM t WHERE k = 8 LIMIT 1",
        "* FROM t WHERE k = 1 ORDER BY c DESC LIMIT 1",
        "* FROM t WHERE k IN (0, 20, 21)",
        "* FROM t WHERE k IN (1, 2, 3) ORDER BY c DESC LIMIT 2",
        "* FROM t WHERE c > 1 ALLOW FILTERING",
    ] {
        let cql = format!("SELECT {query}");
        assert_eq!(dropped.rows(&cql), clean.rows(&cql), "{cql}");
    }
}
