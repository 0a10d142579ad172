//! Tables WITH COMPACT STORAGE.

use super::support::Db;

#[test]
fn a_row_exists_only_while_it_has_a_value() {
    let mut db = Db::new(&[
        "CREATE TABLE dense (k int, c int, v int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
        "CREATE TABLE flat (k int PRIMARY KEY, c int, v int) WITH COMPACT STORAGE",
    ]);
    db.run("INSERT INTO dense (k, c, v) VALUES (1, 1, 1)");
    db.run("INSERT INTO dense (k, c, v) VALUES (1, 2, 2)");
    db.run("DELETE v FROM dense WHERE k = 1 AND c = 1");
    assert_eq!(db.rows("SELECT * FROM dense"), ["1|2|2"]);
    db.run("INSERT INTO flat (k, v) VALUES (1, null)");
    db.run("INSERT INTO flat (k, v) VALUES (2, 2)");
    assert_eq!(db.rows("SELECT DISTINCT k, v FROM flat"), ["2|2"]);
    assert_eq!(
        db.error("INSERT INTO dense (k, c) VALUES (1, 1)"),
        "Column v is mandatory for this COMPACT STORAGE table"
    );
    assert!(db.error("INSERT INTO flat (k) VALUES (1)").contains("Column c or v is mandatory"));
}

#[test]
fn a_table_of_key_columns_holds_rows() {
    let mut db = Db::new(&["CREATE TABLE t (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE"]);
    db.run("INSERT INTO t (k, c) VALUES (1, 2)");
    assert_eq!(db.rows("SELECT * FROM t"), ["1|2"]);
}

fn with_short_keys() -> Db {
    let mut db = Db::new(&["CREATE TABLE t (k int, c int, e int, v int, PRIMARY KEY (k, c, e)) WITH COMPACT STORAGE"]);
    db.run("INSERT INTO t (k, c, v) VALUES (1, 1, 1)");
    db.run("INSERT INTO t (k, c, e, v) VALUES (1, 1, 1, 2)");
    db.run("UPDATE t SET v = 3 WHERE k = 1 AND c = 3");
    db
}

#[test]
fn the_last_clustering_columns_may_be_left_out() {
    let mut db = with_short_keys();
    assert_eq!(db.rows("SELECT c, e FROM t"), ["1|null", "1|1", "3|null"]);
    assert_eq!(db.rows("SELECT v FROM t WHERE k = 1 ORDER BY c DESC"), ["3", "2", "1"]);
    assert_eq!(db.rows("SELECT v FROM t WHERE k = 1 AND c = 1 AND e < 5"), ["1", "2"]);
    assert_eq!(db.rows("SELECT v FROM t WHERE k = 1 AND (c, e) > (1, 0)"), ["2", "3"]);
    assert_eq!(db.rows("SELECT count(*) FROM t WHERE k = 1 GROUP BY c"), ["2", "1"]);
    assert_eq!(db.rows("SELECT count(*) FROM t WHERE k = 1 GROUP BY c, e"), ["1", "1", "1"]);
    assert!(db.error("INSERT INTO t (k, v) VALUES (1, 0)").contains("Some clustering keys are missing: c, e"));
    assert!(db.error("DELETE v FROM t WHERE k = 1 AND c = 1").contains("Some clustering keys are missing: e"));
    db.run("DELETE FROM t WHERE k = 1 AND c = 1");
    assert_eq!(db.rows("SELECT v FROM t"), ["3"]);
}

#[test]
fn dropping_compact_storage_keeps_the_rows_and_lifts_the_rules() {
    let mut db = with_short_keys();
    db.ddl("ALTER TABLE t DROP COMPACT STORAGE");
    db.ddl("ALTER TABLE t ADD w int");
    db.run("INSERT INTO t (k, c, e) VALUES (1, 4, 4)");
    assert_eq!(db.rows("SELECT c, e, v FROM t"), ["1|null|1", "1|1|2", "3|null|3", "4|4|null"]);
    assert!(db.error("INSERT INTO t (k, c, v) VALUES (1, 1, 1)").contains("Some clustering keys are missing: e"));
}
