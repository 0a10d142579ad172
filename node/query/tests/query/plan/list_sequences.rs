//! Several operations on one list in one statement. The expected lists are the answers of Apache Cassandra 5.0.9.

use starling_query::plan::BoundValue;

use super::support::Db;

fn db() -> Db {
    let mut db = Db::new(&["CREATE TABLE q (k int, c int, l list<int>, s list<int> STATIC, PRIMARY KEY (k, c))"]);
    db.run("INSERT INTO q (k, c, l, s) VALUES (1, 1, [10, 20, 30, 40], [10, 20, 30, 40])");
    db
}

#[test]
fn each_list_operation_sees_the_result_of_the_one_before() {
    for (statement, expected) in [
        ("UPDATE q SET # = # - [10], #[0] = 99", "[99, 30, 40]"),
        ("UPDATE q SET #[0] = 99, # = # - [10]", "[99, 20, 30, 40]"),
        ("UPDATE q SET #[0] = 99, # = # - [99]", "[20, 30, 40]"),
        ("UPDATE q SET #[0] = null, #[0] = null", "[30, 40]"),
        ("UPDATE q SET # = # + [5, 10], # = # - [10]", "[20, 30, 40, 5]"),
        ("UPDATE q SET # = # + [5], #[4] = 7", "[10, 20, 30, 40, 7]"),
        ("UPDATE q SET # = [6, 7] + #, #[2] = 1", "[6, 7, 1, 20, 30, 40]"),
        // Cells of one statement have the same timestamp, so the greater value wins.
        ("UPDATE q SET #[0] = 99, #[0] = 1, # = # - [1]", "[99, 20, 30, 40]"),
        // A deletion that is older than the element does not shift the indices.
        ("UPDATE q USING TIMESTAMP 5 SET #[0] = null, #[3] = 1", "[10, 20, 30, 40]"),
        ("DELETE #[0], #[1] FROM q", "[20, 40]"),
    ] {
        for (column, row) in [("l", "k = 1 AND c = 1"), ("s", "k = 1")] {
            let mut db = db();
            db.run(&format!("{} WHERE {row}", statement.replace('#', column)));
            assert_eq!(db.rows(&format!("SELECT {column} FROM q")), [expected], "{statement} on {column}");
        }
    }
}

#[test]
fn list_indices_are_checked_against_the_changed_list() {
    let mut db = db();
    assert_eq!(
        db.error("DELETE l[3], l[3] FROM q WHERE k = 1 AND c = 1"),
        "List index 3 out of bound, list has size 3"
    );
    assert!(db.error("DELETE l, l[0] FROM q WHERE k = 1 AND c = 1").ends_with("a list which is null"));
    db.write("DELETE l[?] FROM q WHERE k = 1 AND c = 1", &[BoundValue::Unset]).unwrap();
    db.run("UPDATE q SET l = l + [1], l[0] = 50 WHERE k = 1 AND c IN (1, 2)");
    assert_eq!(db.rows("SELECT l FROM q"), ["[50, 20, 30, 40, 1]", "[50]"]);
}
